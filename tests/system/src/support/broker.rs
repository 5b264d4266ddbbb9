//! Runs a broker process for a test.

use super::pulsar::Endpoints;
use anyhow::{Context, Result, bail};
use hulse_test_servers::{Process, first_line, free_port, signal};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use xtask::workspace::Workspace;

/// A running `hulse standalone` on free ports; killed when dropped.
pub struct Broker {
    process: Process,
    /// The broker's process id. `process` may be a wrapper such as strace.
    pid: u32,
    /// `pulsar://127.0.0.1:PORT`
    pub url: String,
    /// `http://127.0.0.1:PORT`
    pub http: String,
    /// Collects stdout after the ready line.
    output: Option<JoinHandle<String>>,
}

impl Broker {
    /// Starts a broker and waits for its ready line.
    pub fn start(binary: &Path, data: &Path) -> Result<Broker> {
        Broker::start_with(binary, data, &[])
    }

    /// Starts a broker with extra settings.
    pub fn start_with(binary: &Path, data: &Path, settings: &[&str]) -> Result<Broker> {
        let mut command = on_free_ports(binary, data);
        for setting in settings {
            command.args(["--set", setting]);
        }
        Broker::start_command(&mut command)
    }

    /// Starts a broker with a configuration file.
    pub fn start_from(binary: &Path, data: &Path, file: &Path) -> Result<Broker> {
        Broker::start_command(on_free_ports(binary, data).arg("-c").arg(file))
    }

    /// Starts a broker under a wrapper such as strace. The wrapper does not forward signals, so
    /// they go to the broker, and the wrapper exits with it.
    pub fn start_under(command: &mut Command, log: &Path) -> Result<Broker> {
        let log = std::fs::File::create(log).with_context(|| log.display().to_string())?;
        let mut broker = Broker::spawn(command.stderr(log))?;
        let children = format!("/proc/{0}/task/{0}/children", broker.pid);
        let children = std::fs::read_to_string(&children)
            .with_context(|| format!("{children} cannot be read"))?;
        let first = children.split_whitespace().next();
        broker.pid = first.context("the broker process was not found")?.parse()?;
        Ok(broker)
    }

    /// Like [`Broker::start_command`], and writes the broker's log to a file.
    pub fn start_logged(command: &mut Command, log: &Path) -> Result<Broker> {
        let file = std::fs::File::create(log).with_context(|| log.display().to_string())?;
        Broker::spawn(command.stderr(file))
            .with_context(|| std::fs::read_to_string(log).unwrap_or_default())
    }

    /// Starts a broker with a prepared command.
    pub fn start_command(command: &mut Command) -> Result<Broker> {
        Broker::spawn(command.stderr(Stdio::null()))
    }

    /// Starts a broker with a prepared command that also says where stderr goes.
    pub fn spawn(command: &mut Command) -> Result<Broker> {
        let mut process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
        let (line, output) = first_line(process.child.stdout.take())?;
        let url = |scheme: &str| {
            line.split_whitespace()
                .find(|word| word.starts_with(scheme))
                .map(|word| word.trim_end_matches([',', '/']).to_owned())
        };
        match (url("pulsar"), url("http")) {
            (Some(pulsar), Some(http)) => Ok(Broker {
                pid: process.pid(),
                process,
                url: pulsar,
                http,
                output: Some(output),
            }),
            _ => {
                bail!("expected the broker's ready line, got {line:?}")
            }
        }
    }

    /// Its addresses.
    pub fn endpoints(&self) -> Endpoints {
        Endpoints::new(&self.url, &self.http)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(self) -> Result<()> {
        self.stop_with_output().map(drop)
    }

    /// Like [`Broker::stop`], and returns what the broker printed after its ready line.
    pub fn stop_with_output(mut self) -> Result<String> {
        signal(self.pid, "TERM")?;
        let status = self.process.wait()?;
        if !status.success() {
            bail!("the broker ended with {status} after SIGTERM");
        }
        let output = self.output.take().and_then(|output| output.join().ok());
        Ok(output.unwrap_or_default())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if self.pid != self.process.pid() && self.process.is_running() {
            signal(self.pid, "KILL").ok();
        }
    }
}

/// A `hulse standalone` that keeps its ports and data across kills.
pub struct RestartableBroker {
    running: Option<Broker>,
    binary: PathBuf,
    directory: PathBuf,
    settings: Vec<String>,
    endpoints: Endpoints,
}

impl RestartableBroker {
    /// Starts a broker with its data and `broker.log` in the scratch directory `name`.
    pub fn start(workspace: &Workspace, name: &str, settings: &[&str]) -> Result<Self> {
        let [port, web] = [free_port()?, free_port()?];
        let mut all = vec![
            format!("brokerServicePort={port}"),
            format!("webServicePort={web}"),
        ];
        all.extend(settings.iter().map(|it| (*it).to_owned()));
        let mut broker = RestartableBroker {
            running: None,
            binary: workspace.hulse()?,
            directory: workspace.scratch(name)?,
            settings: all,
            endpoints: Endpoints::new(
                &format!("pulsar://127.0.0.1:{port}"),
                &format!("127.0.0.1:{web}"),
            ),
        };
        broker.kill_and_start(&[])?;
        Ok(broker)
    }

    /// Kills it until the next start.
    pub fn kill(&mut self) {
        drop(self.running.take());
    }

    /// Kills it and deletes its data. The log stays.
    pub fn delete_data(&mut self) -> Result<()> {
        self.kill();
        Ok(std::fs::remove_dir_all(self.directory.join("data"))?)
    }

    /// Sends SIGKILL and starts it again, with `extra` settings until the next kill.
    pub fn kill_and_start(&mut self, extra: &[&str]) -> Result<()> {
        drop(self.running.take());
        let mut command = on_free_ports(&self.binary, &self.directory.join("data"));
        command.args(self.settings.iter().flat_map(|it| ["--set", it]));
        command.args(extra.iter().flat_map(|it| ["--set", it]));
        let path = self.directory.join("broker.log");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&path)?;
        let started = Broker::spawn(command.stderr(log));
        self.running = Some(started.with_context(|| format!("see {}", path.display()))?);
        Ok(())
    }

    /// Its addresses.
    pub fn endpoints(&self) -> Endpoints {
        self.endpoints.clone()
    }
}

/// `hulse standalone` on free loopback ports.
pub fn on_free_ports(binary: &Path, data: &Path) -> Command {
    let mut command = Command::new(binary);
    command.arg("standalone").arg("--data-dir").arg(data);
    for setting in [
        "brokerServicePort=0",
        "webServicePort=0",
        "bindAddress=127.0.0.1",
        "advertisedAddress=127.0.0.1",
    ] {
        command.args(["--set", setting]);
    }
    command
}

/// `hulse standalone` with its data at `url`. It must not create `directory/data`.
pub fn on_nats(hulse: &Path, directory: &Path, url: &str) -> Command {
    let mut command = on_free_ports(hulse, &directory.join("data"));
    command.args(["--set", &format!("hulse.storage={url}")]);
    command
}
