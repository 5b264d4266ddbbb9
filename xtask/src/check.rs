//! Formatting, lints, documentation and repository consistency checks.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::{Workspace, metadata};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::Path;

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
    "base", "wire", "core", "storage", "client", "cluster", "server", "sim", "app", "xtask",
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
