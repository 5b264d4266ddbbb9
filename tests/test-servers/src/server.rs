//! A server process that can be killed, paused and restarted.

use crate::proxy::Proxy;
use anyhow::{Context, Result, bail, ensure};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Allows for a download of the jars.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Tells from the output of the current process, or by a request, whether a server is ready.
pub(crate) type ReadyCheck = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// A server process and its temporary directory. Both are removed on drop.
pub struct Server {
    address: String,
    command: Command,
    is_ready: ReadyCheck,
    process: Option<Process>,
    /// Where the output of the latest process begins in the log.
    log_start: usize,
    proxies: Vec<Proxy>,
    _remove_directory: Watchdog,
    directory: TempDir,
}

struct Process {
    child: Child,
    _kill: Watchdog,
}

/// A shell that runs a command if this process ends without dropping it.
struct Watchdog(Child);

impl Watchdog {
    fn start(command: &str, argument: impl AsRef<std::ffi::OsStr>) -> Result<Watchdog> {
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

impl Server {
    /// Starts the process and does not wait for it, so that several can start in parallel.
    pub(crate) fn spawn(
        command: Command,
        directory: TempDir,
        address: String,
        proxies: Vec<Proxy>,
        is_ready: ReadyCheck,
    ) -> Result<Server> {
        let mut server = Server {
            address,
            command,
            is_ready,
            process: None,
            log_start: 0,
            proxies,
            _remove_directory: Watchdog::start("sleep 1; rm -rf", directory.path())?,
            directory,
        };
        server.spawn_again()?;
        Ok(server)
    }

    /// Starts any program in a temporary directory. It counts as ready at once.
    pub fn of_command(command: Command, address: String) -> Result<Server> {
        let directory = crate::script::directory("process")?;
        Server::spawn(command, directory, address, Vec::new(), Box::new(|_| true))
    }

    /// The working directory of the process.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn command(&self) -> &Command {
        &self.command
    }

    /// Gives one of Hulse's or Apache's servers a `key=value` setting from its next start on.
    pub fn set(&mut self, setting: &str) {
        if !crate::script::is_run_by(&self.command) {
            self.command.arg("--set");
        }
        self.command.arg(setting);
    }

    /// Like [`Server::restart`], without waiting until the server is ready.
    pub fn spawn_again(&mut self) -> Result<()> {
        self.kill()?;
        self.log_start = self.log().len();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path())?;
        let child = (self.command.current_dir(self.directory.path()))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .with_context(|| format!("{:?} could not be started", self.command))?;
        let _kill = Watchdog::start("kill -KILL", child.id().to_string())?;
        self.process = Some(Process { child, _kill });
        Ok(())
    }

    /// Waits until the server serves requests. If it ends instead, the error has its last output.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        let started = Instant::now();
        loop {
            let is_running = self.is_running();
            let log = self.log();
            let log = log.get(self.log_start..).unwrap_or(&log);
            if is_running && (self.is_ready)(log) {
                return Ok(());
            }
            if !is_running || started.elapsed() > START_TIMEOUT {
                let lines: Vec<&str> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(40)..].join("\n");
                bail!("{:?} did not become ready:\n{end}", self.command);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the output of the latest process contains `text`.
    pub fn wait_for_output(&mut self, text: &str) -> Result<()> {
        let started = Instant::now();
        loop {
            let may_print = self.is_running() && started.elapsed() < STOP_TIMEOUT;
            let log = self.log();
            let log = log.get(self.log_start..).unwrap_or(&log);
            if log.contains(text) {
                return Ok(());
            }
            ensure!(may_print, "{} did not print {text:?}:\n{log}", self.address);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// `HOST:PORT` for clients. It is the same after a restart.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The process id.
    ///
    /// # Panics
    ///
    /// If the server was killed or terminated and not restarted.
    pub fn pid(&self) -> u32 {
        let process = self.process.as_ref().expect("the server is running");
        process.child.id()
    }

    /// Whether the process exists, paused or not.
    pub fn is_running(&mut self) -> bool {
        let process = self.process.as_mut();
        process.is_some_and(|process| matches!(process.child.try_wait(), Ok(None)))
    }

    /// The proxies in front of the server's ports, with [`crate::Options::proxied`].
    pub fn proxies(&self) -> &[Proxy] {
        &self.proxies
    }

    /// Sends SIGKILL and waits until the process is gone.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.child.kill()?;
            process.child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM, waits until the process is gone and returns whether its exit code was 0.
    pub fn terminate(&mut self) -> Result<bool> {
        self.signal("TERM")?;
        let started = Instant::now();
        while self.is_running() {
            ensure!(
                started.elapsed() < STOP_TIMEOUT,
                "{} still runs {STOP_TIMEOUT:?} after SIGTERM",
                self.address
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        let mut process = self.process.take().context("the server is not running")?;
        Ok(process.child.wait()?.success())
    }

    /// Sends SIGSTOP.
    pub fn pause(&self) -> Result<()> {
        self.signal("STOP")
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Kills the process if it runs, starts it with the same ports and data, and waits until it is
    /// ready.
    pub fn restart(&mut self) -> Result<()> {
        self.spawn_again()?;
        self.wait_until_ready()
    }

    /// Standard output and error of all runs.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log_path()).unwrap_or_default()).into_owned()
    }

    /// The file that [`Server::log`] reads.
    pub fn log_path(&self) -> PathBuf {
        self.directory.path().join("out.log")
    }

    fn signal(&self, name: &str) -> Result<()> {
        let process = self.process.as_ref().context("the server is not running")?;
        let kill = format!("kill -{name} {}", process.child.id());
        let status = Command::new("sh").args(["-c", &kill]).status()?;
        ensure!(status.success(), "`{kill}` failed for {}", self.address);
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill().ok();
    }
}

/// Waits for servers that start in parallel.
pub(crate) fn all_ready(mut servers: Vec<Server>) -> Result<Vec<Server>> {
    servers.iter_mut().try_for_each(Server::wait_until_ready)?;
    Ok(servers)
}
