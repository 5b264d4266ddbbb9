//! Helpers for running child processes.

use crate::workspace::Workspace;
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

/// The cargo that started xtask, without the variables that describe xtask's package. Build scripts
/// watch those, so their crates would be rebuilt here and again by the next plain `cargo`.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    for (key, _) in std::env::vars_os() {
        let name = key.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&key);
        }
    }
    command
}

/// Runs cargo with its output shown; anything but success is an error.
pub fn run_cargo(
    workspace: &Workspace,
    arguments: &[&str],
    environment: &[(&str, &str)],
) -> Result<()> {
    let mut command = cargo();
    command.args(arguments).envs(environment.iter().copied());
    run_shown(command.current_dir(&workspace.root))
}

/// The same command at the lowest priority, for running beside tests that have timeouts.
pub fn at_low_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"])
        .arg(command.get_program())
        .args(command.get_args());
    for (key, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(key, value),
            None => nice.env_remove(key),
        };
    }
    nice.current_dir(command.get_current_dir().unwrap_or(Path::new(".")));
    nice
}

/// Runs a command with its output shown; anything but success is an error.
pub fn run_shown(command: &mut Command) -> Result<()> {
    let words = [command.get_program()]
        .into_iter()
        .chain(command.get_args());
    let line = Vec::from_iter(words.map(OsStr::to_string_lossy)).join(" ");
    let status = command
        .status()
        .with_context(|| format!("{line} could not be run"))?;
    if !status.success() {
        bail!("{line} ended with {status}");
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
