//! Helpers for running child processes.

use crate::workspace::{Workspace, cargo};
use anyhow::{Context, Result, bail};
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Timeout of downloads and builds.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// Timeout of a build of the whole workspace from scratch.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Runs cargo with its output shown; anything but success is an error.
pub fn run_cargo(
    workspace: &Workspace,
    arguments: &[&str],
    environment: &[(&str, &str)],
) -> Result<()> {
    let mut command = Command::new(cargo());
    command.args(arguments).current_dir(&workspace.root);
    if workspace.uses_test_build {
        // A separate `cargo clippy` would check all dependencies once more, which takes minutes.
        let wrapper = workspace.root.join("xtask/rustc-with-clippy");
        command.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    }
    for (key, value) in environment {
        command.env(key, value);
    }
    let status = command.status().context("cargo could not be run")?;
    if !status.success() {
        bail!("cargo {} ended with {status}", arguments.join(" "));
    }
    Ok(())
}

/// What a program printed, and whether it succeeded.
pub struct Outcome {
    /// Standard output.
    pub output: String,
    /// Standard error.
    pub errors: String,
    /// Whether the exit code was 0.
    pub success: bool,
    /// Whether the process was terminated by a signal.
    pub has_crashed: bool,
}

/// Runs a command and captures its output. Kills it after `limit`.
pub fn run_captured(command: &mut Command, limit: Duration) -> Result<Outcome> {
    let name = command.get_program().to_string_lossy().into_owned();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("{name} could not be started"))?;
    let output = drain(child.stdout.take());
    let errors = drain(child.stderr.take());
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if started.elapsed() > limit {
            child.kill().ok();
            child.wait().ok();
            let shown = output.join().unwrap_or_default();
            bail!(
                "{name} timed out after {} s; output:\n{shown}",
                limit.as_secs()
            );
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    let output = output.join().unwrap_or_default();
    let errors = errors.join().unwrap_or_default();
    Ok(Outcome {
        output,
        errors,
        success: status.success(),
        has_crashed: status.signal().is_some(),
    })
}

/// Like [`run_captured`], but a failure becomes an error that includes the output.
pub fn run_checked(command: &mut Command, limit: Duration) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let outcome = run_captured(command, limit)?;
    if !outcome.success {
        bail!("{name} failed:\n{}\n{}", outcome.output, outcome.errors);
    }
    Ok(outcome.output)
}

/// Unpacks an archive with the system's `tar`.
pub fn untar(archive: &Path, into: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xf"])
        .arg(archive)
        .arg("-C")
        .arg(into);
    run_checked(&mut tar, LONG_TIMEOUT).map(drop)
}

/// Whether a program can be executed.
pub fn is_installed(program: impl AsRef<OsStr>) -> bool {
    Command::new(program)
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok()
}

/// Runs `make` unless the marker file `done` exists, then creates it.
pub fn once(done: &Path, make: impl FnOnce() -> Result<()>) -> Result<()> {
    if !done.exists() {
        make()?;
        std::fs::write(done, "")
            .with_context(|| format!("{} cannot be written", done.display()))?;
    }
    Ok(())
}

/// Reads a pipe to its end on another thread.
pub fn drain(pipe: Option<impl Read + Send + 'static>) -> std::thread::JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            pipe.read_to_end(&mut bytes).ok();
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}
