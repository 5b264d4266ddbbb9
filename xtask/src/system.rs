//! Calls the program in `tests/system`.

use crate::report::Report;
use crate::run::run_cargo;
use crate::workspace::{TEST_BUILD_VARIABLE, Workspace};
use anyhow::{Result, ensure};
use std::ffi::OsString;
use std::process::Command;

/// The package and its program.
pub const PACKAGE: &str = "hulse-system-tests";
/// Names the file in which the program leaves its report.
pub const REPORT_VARIABLE: &str = "XTASK_REPORT";

/// Gives the program this process's command line, of which it does its part, and adds its results
/// to the report. If the program only prints its usage, this process ends with it.
pub fn run(workspace: &Workspace, report: &mut Report) -> Result<()> {
    run_with(workspace, std::env::args_os().skip(1), report)
}

/// Like [`run`], with another command line.
pub fn run_with(
    workspace: &Workspace,
    words: impl IntoIterator<Item = OsString>,
    report: &mut Report,
) -> Result<()> {
    let directory = workspace.scratch(&format!("calls/{}", std::process::id()))?;
    let (artifacts, results) = (directory.join("artifacts"), directory.join("report"));
    let mut command = Command::new(workspace.target.join("debug").join(PACKAGE));
    match workspace.finished_test_build() {
        Some(build) => {
            std::fs::write(&artifacts, &build.messages)?;
            command.env(TEST_BUILD_VARIABLE, artifacts);
        }
        // With its tests, it has the features of the test build.
        None => run_cargo(
            workspace,
            &["build", "--locked", "--all-targets", "--package", PACKAGE],
            &[],
        )?,
    }
    command.args(words);
    let status = command.env(REPORT_VARIABLE, &results).status()?;
    let results = Report::load(&results);
    std::fs::remove_dir_all(directory)?;
    if let (Err(_), Some(code @ (0 | 2)), true) = (&results, status.code(), report.is_empty()) {
        std::process::exit(code);
    }
    ensure!(status.success(), "{PACKAGE} ended with {status}");
    report.merge(results?);
    Ok(())
}
