//! Formatting, lints, documentation, and what the repository promises about itself.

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
    report.step("floors", || check_layers(workspace));
    report.step("every mutant finds its text", || {
        crate::mutants::check_patterns(workspace)
    });
    report.step("docs/status.md and docs/configuration.md are fresh", || {
        crate::status::check_up_to_date(workspace)
    });
}

/// The floors, bottom to top: a crate may use its own floor and those below.
const LAYERS: [&str; 10] = [
    "base", "wire", "core", "storage", "client", "cluster", "server", "sim", "tools", "app",
];

/// No crate depends on a floor above its own (dev-dependencies may: tests bring a made-up world).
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
            "crates that use a floor above their own:\n{}",
            violations.join("\n")
        );
    }
    Ok(())
}
