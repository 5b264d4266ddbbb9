//! Kills NATS and Hulse while a producer sends numbered messages. With deduplication, a consumer
//! must then receive each number once and in order.

use crate::support::admin::call_url;
use crate::support::broker::{self, Broker};
use crate::support::eventually;
use anyhow::{Context, Result, anyhow, ensure};
use hulse_test_servers::{Nats, Process, free_port};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use xtask::run::{LONG_TIMEOUT, run_checked};

const TOPIC: &str = "/admin/v2/persistent/public/default/t";

/// The messages that must be stored between two faults.
const PROGRESS: u64 = 1000;

/// Spreads the load, so that the run does not need more messages on a faster machine.
const MESSAGES_PER_MILLISECOND: usize = 5;

pub fn single_server(hulse: &Path, directory: &Path) -> Result<()> {
    let mut nats = Nats::start()?;
    let mut setup = Setup::start(hulse, directory, &nats.url(), 1)?;
    let count = setup.produce_during(|setup| {
        nats.server.restart()?;
        setup.wait_for_progress()?;
        setup.restart_broker()?;
        setup.wait_for_progress()?;
        nats.server.terminate()?;
        nats.server.restart()?;
        setup.wait_for_progress()?;
        nats.server.kill()?;
        setup.broker = None;
        nats.server.restart()?;
        setup.restart_broker()
    })?;
    setup.consume(0..count / 2)?;
    // The cursor survives as well.
    nats.server.restart()?;
    setup.restart_broker()?;
    setup.consume(count / 2..count)?;
    setup.check_drained()
}

pub fn cluster(hulse: &Path, directory: &Path) -> Result<()> {
    let ports = [free_port()?, free_port()?, free_port()?];
    let routes = ports
        .map(|port| format!("nats://127.0.0.1:{port}"))
        .join(",");
    let start = |port: &u16| {
        Nats::start_with(&format!(
            "server_name: n{port}\njetstream {{ store_dir: data }}\n\
             cluster {{ name: c, listen: 127.0.0.1:{port}, routes: {:?} }}",
            routes.split(',').collect::<Vec<_>>()
        ))
    };
    let mut servers: Vec<Nats> = ports.iter().map(start).collect::<Result<_>>()?;
    let url = servers.iter().map(Nats::url).collect::<Vec<_>>().join(",");
    // The servers elect a leader first.
    let mut setup = eventually(|| Setup::start(hulse, directory, &url, 3))?;
    let count = setup.produce_during(|setup| {
        for nats in &mut servers {
            nats.server.kill()?;
            setup.wait_for_progress()?;
            nats.server.restart()?;
            setup.wait_for_progress()?;
        }
        Ok(())
    })?;
    eventually(|| setup.restart_broker())?;
    setup.consume(0..count)?;
    setup.check_drained()
}

struct Setup {
    hulse: PathBuf,
    /// Starts the broker on the same ports each time.
    command: Command,
    log: PathBuf,
    broker: Option<Broker>,
    url: String,
    http: String,
}

impl Setup {
    fn start(hulse: &Path, directory: &Path, url: &str, replicas: u32) -> Result<Setup> {
        let (port, web_port) = (free_port()?, free_port()?);
        let mut command = broker::on_nats(hulse, directory, url);
        for setting in [
            format!("brokerServicePort={port}"),
            format!("webServicePort={web_port}"),
            format!("hulse.natsReplicas={replicas}"),
            "brokerDeduplicationEnabled=true".to_owned(),
            "managedLedgerMaxEntriesPerLedger=700".to_owned(),
            "managedLedgerMinLedgerRolloverTimeMinutes=0".to_owned(),
        ] {
            command.args(["--set", &setting]);
        }
        let mut setup = Setup {
            hulse: hulse.to_owned(),
            command,
            log: directory.join(format!("kills-{replicas}.log")),
            broker: None,
            url: format!("pulsar://127.0.0.1:{port}"),
            http: format!("http://127.0.0.1:{web_port}"),
        };
        setup.restart_broker()?;
        call_url(format!("{}{TOPIC}/subscription/s", setup.http), "PUT", "")?;
        Ok(setup)
    }

    /// Kills the broker and starts it again.
    fn restart_broker(&mut self) -> Result<()> {
        self.broker = None;
        let mut log = std::fs::File::options();
        self.command
            .stderr(log.create(true).append(true).open(&self.log)?);
        let started = Broker::spawn(&mut self.command);
        self.broker = Some(started.with_context(|| format!("see {}", self.log.display()))?);
        Ok(())
    }

    fn backlog(&self) -> Result<u64> {
        let url = format!("{}{TOPIC}/stats?getPreciseBacklog=true", self.http);
        let stats = call_url(url, "GET", "")?;
        let backlog = stats["subscriptions"]["s"]["msgBacklog"].as_u64();
        backlog.with_context(|| format!("no backlog in {stats}"))
    }

    fn wait_for_progress(&self) -> Result<()> {
        let wanted = eventually(|| self.backlog())? + PROGRESS;
        eventually(|| {
            ensure!(self.backlog()? >= wanted, "the producer is stalled");
            Ok(())
        })
    }

    /// Returns the number of messages, all of which have a receipt.
    fn produce_during(&mut self, faults: impl FnOnce(&mut Setup) -> Result<()>) -> Result<usize> {
        let mut command = Command::new(&self.hulse);
        command.args(["produce", "t", "--url", &self.url]);
        let mut producer = Process::spawn(command.stdin(Stdio::piped()))?;
        let mut input = producer.child.stdin.take().context("no standard input")?;
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let feeder = scope.spawn(move || {
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) && writeln!(input, "{}", text(count)).is_ok()
                {
                    count += 1;
                    if count.is_multiple_of(MESSAGES_PER_MILLISECOND) {
                        std::thread::sleep(Duration::from_millis(1));
                    }
                }
                count
            });
            let result = (self.wait_for_progress())
                .and_then(|()| faults(self))
                .and_then(|()| self.wait_for_progress());
            is_over.store(true, Ordering::Relaxed);
            let status = result.and_then(|()| producer.wait());
            drop(producer);
            ensure!(status?.success(), "the producer failed");
            feeder.join().map_err(|_| anyhow!("the feeder panicked"))
        })
    }

    fn consume(&self, numbers: std::ops::Range<usize>) -> Result<()> {
        let mut command = Command::new(&self.hulse);
        command.args(["consume", "t", "-s", "s", "--url", &self.url]);
        command.args(["-n", &numbers.len().to_string()]);
        let output = run_checked(&mut command, LONG_TIMEOUT)?;
        let mut lines = output.lines();
        for number in numbers {
            let line = lines.next().unwrap_or_default();
            ensure!(line == text(number), "expected {number}, got {line:?}");
        }
        Ok(())
    }

    fn check_drained(&self) -> Result<()> {
        let backlog = self.backlog()?;
        ensure!(backlog == 0, "{backlog} messages too many");
        Ok(())
    }
}

fn text(number: usize) -> String {
    format!("{number:0>200}")
}
