//! Formatting, lints, documentation and repository consistency checks.

use crate::report::Report;
use crate::run::{BUILD_TIMEOUT, LONG_TIMEOUT, is_installed, run_cargo, run_checked};
use crate::workspace::{Workspace, cargo, metadata};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

/// The checks that compile nothing.
pub fn all(workspace: &Workspace, report: &mut Report) {
    report.step("cargo fmt", || {
        run_cargo(workspace, &["fmt", "--all", "--check"], &[])
    });
    lint_shell_scripts(workspace, report);
    crate::console::lint(workspace, report);
    report.step("cargo package --no-verify", || {
        package(workspace, &["--no-verify"])
    });
    report.step("layers", || check_layers(workspace));
    report.step("hulse-client's dependencies", || {
        crate::client_dependencies::check(workspace)
    });
    report.step("every mutant pattern matches", || {
        crate::mutants::check_patterns(workspace)
    });
    report.step(
        "docs/reference/status.md and docs/reference/configuration.md are up to date",
        || crate::status::check_up_to_date(workspace),
    );
}

/// Runs clippy and rustdoc.
pub fn lints(workspace: &Workspace, report: &mut Report) {
    report.step("cargo clippy", || {
        let arguments = [
            "clippy",
            "--locked",
            "--workspace",
            "--all-targets",
            "--",
            "-D",
            "warnings",
        ];
        run_cargo(workspace, &arguments, &[])
    });
    report.step("cargo doc", || {
        let arguments = [
            "doc",
            "--locked",
            "--workspace",
            "--no-deps",
            "--document-private-items",
        ];
        run_cargo(workspace, &arguments, &[("RUSTDOCFLAGS", "-D warnings")])
    });
}

/// Runs `cargo package --workspace` with additional options.
pub fn package(workspace: &Workspace, options: &[&str]) -> Result<()> {
    run_cargo(workspace, &["fetch", "--locked", "--quiet"], &[])?;
    // Cargo caches the unpacked crates by target directory and version. A new directory keeps it
    // from building the sources of an earlier run.
    let scratch = workspace.scratch("package")?;
    let target = scratch.join(UNIX_EPOCH.elapsed()?.as_secs().to_string());
    let mut command = Command::new(cargo());
    command.args([
        "package",
        "--workspace",
        "--locked",
        "--offline",
        "--allow-dirty",
    ]);
    command.args(options).arg("--target-dir").arg(target);
    run_checked(command.current_dir(&workspace.root), BUILD_TIMEOUT)?;
    Ok(std::fs::remove_dir_all(scratch)?)
}

/// The shell scripts that shellcheck lints, as shell patterns.
const SHELL_SCRIPTS: &str =
    ".ci/run oracle/cluster xtask/rustc-with-clippy xtask/packaging/image/* xtask/packaging/deb/p*";

fn lint_shell_scripts(workspace: &Workspace, report: &mut Report) {
    if !is_installed("shellcheck") {
        return report.skip("shellcheck", "shellcheck is not on the PATH");
    }
    report.step("shellcheck", || {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("shellcheck {SHELL_SCRIPTS}")]);
        run_checked(command.current_dir(&workspace.root), LONG_TIMEOUT).map(drop)
    });
}

/// The layers, bottom to top. A crate may depend on its own layer and those below.
const LAYERS: [&str; 12] = [
    "base", "wire", "core", "storage", "client", "cluster", "server", "tools", "sim", "app",
    "tests", "xtask",
];

/// Checks that no crate depends on a higher layer. Dev-dependencies are exempt, because tests use
/// simulated I/O.
fn check_layers(workspace: &Workspace) -> Result<()> {
    let layer_of = |path: &Value| {
        let path = Path::new(path.as_str()?)
            .strip_prefix(&workspace.root)
            .ok()?;
        LAYERS.iter().position(|layer| path.starts_with(layer))
    };
    let metadata = metadata(&workspace.root)?;
    let mut violations = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let layer = layer_of(&package["manifest_path"])
            .with_context(|| format!("{} is in no layer's folder", package["name"]))?;
        for used in package["dependencies"].as_array().into_iter().flatten() {
            if used["kind"] != "dev" && layer_of(&used["path"]) > Some(layer) {
                violations.push(format!("{} uses {}", package["name"], used["name"]));
            }
        }
    }
    if !violations.is_empty() {
        bail!(
            "crates that depend on a higher layer:\n{}",
            violations.join("\n")
        );
    }
    Ok(())
}
