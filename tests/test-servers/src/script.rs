//! Command lines of the script `oracle/cluster`.

use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// A command that becomes the process of `task`.
pub(crate) fn command(task: &str, directory: &Path, fast_start: bool) -> Command {
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../oracle/cluster");
    let mut command = Command::new(script);
    command.arg(task).arg(directory).env("FOREGROUND", "1");
    command.env_remove("PULSAR_VERSION");
    if fast_start {
        command.env("FAST_START", "1");
    }
    command
}

/// Whether a command is one of the script.
pub(crate) fn is_run_by(command: &Command) -> bool {
    Path::new(command.get_program()).ends_with("oracle/cluster")
}

/// A directory for one process.
pub(crate) fn directory(task: &str) -> Result<TempDir> {
    TempDir::with_prefix(format!("hulse-test-{task}-")).context("no temporary directory")
}

/// Runs a task to its end and returns its standard output.
pub(crate) fn run(task: &str, arguments: &[&str]) -> Result<String> {
    run_with(task, arguments, &[])
}

/// Runs a Java source file with Apache's jars and these environment variables, and returns its
/// output. Its argument configures a BookKeeper client with metadata in memory.
pub fn run_java_program(source: &str, environment: &[(&str, &str)]) -> Result<String> {
    run_with("program", &["memory:local", source], environment)
}

pub(crate) fn run_with(
    task: &str,
    arguments: &[&str],
    environment: &[(&str, &str)],
) -> Result<String> {
    let directory = directory(task)?;
    let output = command(task, directory.path(), true)
        .args(arguments)
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .output()
        .context("oracle/cluster could not be run")?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(
        output.status.success(),
        "oracle/cluster {task} {} ended with {}:\n{printed}\n{}",
        arguments.join(" "),
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(printed)
}
