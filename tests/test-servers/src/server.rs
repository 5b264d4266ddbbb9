//! A server process that can be killed, paused and restarted.

use crate::process::{Process, Watchdog, signal};
use crate::proxy::Proxy;
use crate::wait::wait_until;
use anyhow::{Context, Result, bail, ensure};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Allows for a download of the jars.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(90);

/// Tells from the output of the current process, or by a request, whether a server is ready.
pub(crate) type ReadyCheck = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// A server process and its temporary directory. Both are removed on drop.
pub struct Server {
    address: String,
    command: Command,
    is_ready: ReadyCheck,
    /// Dropped before the directory.
    process: Option<Process>,
    /// Where the output of the latest process begins in the log.
    log_start: usize,
    proxies: Vec<Proxy>,
    _remove_directory: Watchdog,
    directory: TempDir,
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
        (self.command.current_dir(self.directory.path()))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0);
        self.process = Some(Process::spawn(&mut self.command)?);
        Ok(())
    }

    /// Waits until the server serves requests. If it ends instead, the error has its last output.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        let waited = wait_until(START_TIMEOUT, || {
            !self.is_running() || (self.is_ready)(&self.latest_log())
        });
        if waited.is_err() || !self.is_running() {
            let log = self.latest_log();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(40)..].join("\n");
            bail!("{:?} did not become ready:\n{end}", self.command);
        }
        Ok(())
    }

    /// Waits until the output of the latest process contains `text`.
    pub fn wait_for_output(&mut self, text: &str) -> Result<()> {
        wait_until(OUTPUT_TIMEOUT, || {
            !self.is_running() || self.latest_log().contains(text)
        })
        .ok();
        let log = self.latest_log();
        ensure!(
            log.contains(text),
            "{} did not print {text:?}:\n{log}",
            self.address
        );
        Ok(())
    }

    fn latest_log(&self) -> String {
        let log = self.log();
        log.get(self.log_start..).unwrap_or(&log).to_owned()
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
        process.pid()
    }

    /// Whether the process exists, paused or not.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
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
        let mut process = self.process.take().context("the server is not running")?;
        let status = process
            .terminate()
            .with_context(|| format!("{} did not stop on SIGTERM", self.address))?;
        Ok(status.success())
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
        signal(process.pid(), name)
    }
}

/// Waits for servers that start in parallel.
pub(crate) fn all_ready(mut servers: Vec<Server>) -> Result<Vec<Server>> {
    servers.iter_mut().try_for_each(Server::wait_until_ready)?;
    Ok(servers)
}
