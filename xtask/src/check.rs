//! Formatting, lints, documentation and repository consistency checks.

use crate::report::Report;
use crate::run::{run_cargo, run_checked};
use crate::workspace::Workspace;
use anyhow::{Result, bail};
use std::process::Command;
use std::time::Duration;

/// All checks.
pub fn all(workspace: &Workspace, report: &mut Report) {
    report.step("cargo fmt", || {
        run_cargo(workspace, &["fmt", "--all", "--check"], &[])
    });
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
    report.step("layers", || check_layers(workspace));
    report.step("every mutant pattern matches", || {
        crate::mutants::check_patterns(workspace)
    });
    report.step(
        "docs/status.md and docs/configuration.md are up to date",
        || crate::status::check_up_to_date(workspace),
    );
}

/// The layers, bottom to top. A crate may depend on its own layer and those below.
const LAYERS: [&str; 10] = [
    "base", "wire", "core", "storage", "client", "cluster", "server", "sim", "tools", "app",
];

/// Checks that no crate depends on a higher layer. Dev-dependencies are exempt, because tests use
/// simulated I/O.
fn check_layers(workspace: &Workspace) -> Result<()> {
    let mut command = Command::new(crate::workspace::cargo());
    command.args([
        "tree",
        "--workspace",
        "--edges",
        "normal,build",
        "--prefix",
        "depth",
        "--format",
        " {p}",
    ]);
    command.args(["--depth", "1"]).current_dir(&workspace.root);
    let tree = run_checked(&mut command, Duration::from_secs(60))?;
    let root = workspace.root.to_string_lossy().into_owned();
    let layer_of = |line: &str| {
        let path = line.split(&format!("({root}/")).nth(1)?;
        let folder = path.split('/').next()?;
        LAYERS.iter().position(|layer| *layer == folder)
    };
    let mut dependent = None;
    let mut violations = Vec::new();
    for line in tree.lines() {
        if line.starts_with('0') {
            dependent = layer_of(line).map(|layer| (layer, line.to_owned()));
        } else if let (Some((user, name)), Some(used)) = (&dependent, layer_of(line))
            && used > *user
        {
            violations.push(format!("{name} uses {line}"));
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
