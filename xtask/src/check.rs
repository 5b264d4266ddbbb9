//! Formatting, lints, documentation and repository consistency checks.

pub mod client_dependencies;
mod commands;
mod layers;
mod layout;
mod links;
mod markdown;

use crate::report::Report;
use crate::run::{
    BUILD_TIMEOUT, LONG_TIMEOUT, at_low_priority, cargo, is_installed, run_cargo, run_checked,
    run_shown,
};
use crate::workspace::Workspace;
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::process::Command;
use std::time::UNIX_EPOCH;

/// The text of each file by its path in the repository. It is empty for a binary file.
type Files = BTreeMap<String, String>;

/// `cargo xtask check`.
pub fn all(workspace: &Workspace, report: &mut Report) {
    without_compiling(workspace, report);
    protobuf(workspace, report);
    clippy(workspace, report);
    rustdoc(workspace, report);
}

/// The checks that compile nothing.
pub fn without_compiling(workspace: &Workspace, report: &mut Report) {
    report.step("cargo fmt", || {
        run_cargo(workspace, &["fmt", "--all", "--check"], &[])
    });
    lint_shell_scripts(workspace, report);
    crate::console::lint(workspace, report);
    licenses(workspace, report);
    report.step("cargo package --no-verify", || {
        package(workspace, &["--no-verify"])
    });
    report.step("layers", || layers::check(workspace));
    report.step("hulse-client's dependencies", || {
        client_dependencies::check(workspace)
    });
    report.step("every mutant pattern matches", || {
        crate::mutants::check_patterns(workspace)
    });
    report.step("generated files are up to date", || {
        crate::generate::check_up_to_date(workspace)
    });
    report.step("links and paths exist", || {
        check_files(workspace, links::problems)
    });
    report.step("documented xtask commands exist", || {
        check_files(workspace, commands::problems)
    });
    report.step("the layout of modules and tests", || {
        check_files(workspace, layout::problems)
    });
}

fn licenses(workspace: &Workspace, report: &mut Report) {
    let step = "the licenses of the dependencies";
    match crate::prepare::cargo_deny() {
        Ok(program) => report.step(step, || {
            let mut command = Command::new(program);
            command.args(["--workspace", "--locked", "check", "licenses"]);
            run_checked(command.current_dir(&workspace.root), LONG_TIMEOUT).map(drop)
        }),
        Err(reason) => report.skip(step, &format!("{reason:#}")),
    }
}

fn check_files(workspace: &Workspace, problems: fn(&Files) -> Vec<String>) -> Result<()> {
    let read = |path: String| {
        let text = std::fs::read_to_string(workspace.root.join(&path));
        (path, text.unwrap_or_default())
    };
    let problems = problems(&workspace.files()?.into_iter().map(read).collect());
    ensure!(problems.is_empty(), "\n{}", problems.join("\n"));
    Ok(())
}

/// Compares the committed protobuf code and the page of warnings with what their sources generate.
pub fn protobuf(workspace: &Workspace, report: &mut Report) {
    report.step(
        "the protobuf code and the page of warnings are up to date",
        || crate::generate::protobuf(workspace, &["--check"]),
    );
}

/// Runs clippy at low priority.
pub fn clippy(workspace: &Workspace, report: &mut Report) {
    let mut command = cargo();
    command.args(["clippy", "--locked", "--workspace", "--all-targets"]);
    command
        .args(["--", "-D", "warnings"])
        .current_dir(&workspace.root);
    report.step("cargo clippy", || run_shown(&mut at_low_priority(&command)));
}

/// Runs rustdoc at low priority.
pub fn rustdoc(workspace: &Workspace, report: &mut Report) {
    let mut command = cargo();
    command.args(["doc", "--locked", "--workspace", "--no-deps"]);
    command
        .arg("--document-private-items")
        .env("RUSTDOCFLAGS", "-D warnings")
        .current_dir(&workspace.root);
    report.step("cargo doc", || run_shown(&mut at_low_priority(&command)));
}

/// Runs `cargo package --workspace` with additional options.
pub fn package(workspace: &Workspace, options: &[&str]) -> Result<()> {
    run_cargo(workspace, &["fetch", "--locked", "--quiet"], &[])?;
    // Cargo caches the unpacked crates by target directory and version. A new directory keeps it
    // from building the sources of an earlier run.
    let scratch = workspace.scratch("package")?;
    let target = scratch.join(UNIX_EPOCH.elapsed()?.as_secs().to_string());
    let mut command = cargo();
    command.args([
        "package",
        "--workspace",
        "--locked",
        "--offline",
        "--allow-dirty",
    ]);
    // It depends on xtask, which is in no registry.
    command.args(["--exclude", crate::system::PACKAGE]);
    command.args(options).arg("--target-dir").arg(target);
    run_checked(command.current_dir(&workspace.root), BUILD_TIMEOUT)?;
    Ok(std::fs::remove_dir_all(scratch)?)
}

/// The shell scripts that shellcheck lints, as shell patterns.
const SHELL_SCRIPTS: &str = ".ci/run oracle/cluster xtask/packaging/image/* xtask/packaging/deb/p* \
     deploy/*.sh xtask/src/dist/pgo-cc app/hulse/src/cluster/generate/templates/*.sh \
     tests/system/src/support/machines/boot tests/system/src/support/machines/s*";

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

#[cfg(test)]
mod tests;
