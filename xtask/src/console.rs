//! The Node.js tools of `server/console`.

use crate::report::Report;
use crate::run::{LONG_TIMEOUT, is_installed, run_captured, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Runs the type checker and eslint.
pub fn lint(workspace: &Workspace, report: &mut Report) {
    const NAME: &str = "tsc and eslint on the console";
    if has_programs(NAME, &["node", "npm"], report) {
        report.step(NAME, || {
            let mut npm = command(workspace, "npm")?;
            run_script(npm.args(["run", "--silent", "lint"]))
        });
    }
}

/// Whether the programs are installed; if not, the report says why the step is skipped.
pub fn has_programs(step: &str, programs: &[&str], report: &mut Report) -> bool {
    let missing = programs.iter().find(|program| !is_installed(program));
    if let Some(program) = missing {
        report.skip(step, &format!("{program} is not on the PATH"));
    }
    missing.is_none()
}

/// Runs a script and prints its output in one piece.
pub fn run_script(command: &mut Command) -> Result<()> {
    let outcome = run_captured(command, LONG_TIMEOUT)?;
    print!("{}", outcome.output);
    ensure!(outcome.success, "see the output above. {}", outcome.errors);
    Ok(())
}

/// A command in the console's directory, where the pinned packages have been installed.
pub fn command(workspace: &Workspace, program: &str) -> Result<Command> {
    // Stages run on several threads.
    static INSTALLING: Mutex<()> = Mutex::new(());
    let _guard = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = workspace.root.join("server/console");
    let lock = std::fs::read_to_string(directory.join("package-lock.json"))?;
    let done = directory.join("node_modules/.complete");
    if std::fs::read_to_string(&done).ok().as_ref() != Some(&lock) {
        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
        run_checked(npm.current_dir(&directory), LONG_TIMEOUT)
            .context("the console's test tools could not be installed with npm")?;
        std::fs::write(done, lock)?;
    }
    let mut command = Command::new(program);
    command.current_dir(directory);
    Ok(command)
}
