//! A child process that does not outlive its test.

use crate::wait::wait_until;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

const EXIT_TIMEOUT: Duration = Duration::from_secs(90);

/// A process that is killed when this is dropped or the test process ends, even by a signal.
pub struct Process {
    /// For its pipes.
    pub child: Child,
    _kill: Watchdog,
}

impl Process {
    /// Starts a command with the standard streams that it has been given.
    pub fn spawn(command: &mut Command) -> Result<Process> {
        let child = command
            .spawn()
            .with_context(|| format!("{} could not be started", command.get_program().display()))?;
        let _kill = Watchdog::start("kill -KILL", child.id().to_string())?;
        Ok(Process { child, _kill })
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process exists, paused or not.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Closes its input and waits for it to exit.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        self.child.stdin = None;
        wait_until(EXIT_TIMEOUT, || {
            self.child.try_wait()?.context("the process still runs")
        })
    }

    /// Sends SIGTERM and waits for it to exit.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        signal(self.pid(), "TERM")?;
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Sends a signal such as `STOP` to a process.
pub fn signal(pid: u32, name: &str) -> Result<()> {
    let kill = format!("kill -{name} {pid}");
    let status = Command::new("sh").args(["-c", &kill]).status()?;
    ensure!(status.success(), "`{kill}` failed");
    Ok(())
}

/// Waits for the first line of a process's output. The thread collects the rest.
pub fn first_line(
    pipe: Option<impl Read + Send + 'static>,
) -> Result<(String, JoinHandle<String>)> {
    let mut pipe = BufReader::new(pipe.context("the output is not piped")?);
    let (mut line, mut rest) = (String::new(), Vec::new());
    pipe.read_line(&mut line)?;
    let reader = std::thread::spawn(move || {
        pipe.read_to_end(&mut rest).ok();
        String::from_utf8_lossy(&rest).into_owned()
    });
    Ok((line, reader))
}

/// A shell that runs a command if this process ends without dropping it.
pub(crate) struct Watchdog(Child);

impl Watchdog {
    pub(crate) fn start(command: &str, argument: impl AsRef<std::ffi::OsStr>) -> Result<Watchdog> {
        let child = Command::new("sh")
            .args(["-c", &format!("read -r _; {command} \"$0\"")])
            .arg(argument)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .context("sh could not be started")?;
        Ok(Watchdog(child))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}
