//! `cargo xtask bench topics`: what many topics cost, each with a subscription and one message.
//!
//! The clusters have three of Hulse's bookies and a 3/3/2 quorum. Every figure is from one run on
//! newly started servers.

mod client;

use super::monitor::{Monitor, memory_mib};
use super::runner::{self, PULSAR_AND_HULSE, Round};
use super::syncs;
use crate::support::broker::Broker as Standalone;
use crate::support::cluster::{Store, initialize};
use crate::support::pulsar::{self, Pulsar};
use crate::support::{admin, eventually};
use anyhow::{Context, Result, ensure};
use client::{Client, Connected};
use hulse_test_servers::{Broker, Metadata, Server, free_port, wait_until_every};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};
use xtask::report::Report;
use xtask::workspace::Workspace;

const BROKER_SETTINGS: [&str; 6] = [
    "managedLedgerDefaultEnsembleSize=3",
    "managedLedgerDefaultWriteQuorum=3",
    "managedLedgerDefaultAckQuorum=2",
    "loadBalancerSheddingEnabled=false",
    "loadBalancerAutoBundleSplitEnabled=false",
    "metadataStoreSessionTimeoutMillis=10000",
];

/// Options of `cargo xtask bench topics`.
#[derive(clap::Args)]
pub struct Options {
    /// The parts to run.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "zookeeper,etcd,repair,metrics"
    )]
    only: Vec<Part>,
    /// The number of topics, instead of each part's own.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    topics: Option<u64>,
    /// Let both brokers close the ledgers of topics that are idle for this long, and wait for that
    /// before the kill.
    #[arg(long, default_value_t = 0)]
    inactive_seconds: u64,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Part {
    /// Creation and fail-over of 4,000 topics, beside Apache Pulsar 4.0.8's broker.
    Zookeeper,
    /// The same for Hulse alone, with the requests that etcd gets.
    Etcd,
    /// The repair of the ledgers of 15,000 topics after a bookie is lost.
    Repair,
    /// The size of `/metrics` with 10,000 topics, beside Apache Pulsar 5.0.1's standalone.
    Metrics,
}

/// Runs the parts and prints a table for each.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if let Err(reason) = Store::Etcd.check_programs() {
        report.skip("bench topics", &format!("{reason:#}"));
        return Ok(());
    }
    let hulse = &workspace.hulse()?;
    let topics = |default| options.topics.unwrap_or(default);
    for part in &options.only {
        report.step(&format!("many topics: {part:?}"), || match part {
            Part::Zookeeper => runner::compare(PULSAR_AND_HULSE, |runner| {
                runner.alternate(1..=1, |round| {
                    let storage = Storage::start(hulse, Store::Zookeeper, options)?;
                    storage.fail_over(round.side == 0, topics(4000), round)
                })
            }),
            Part::Etcd => runner::once(|round| {
                Storage::start(hulse, Store::Etcd, options)?.fail_over(false, topics(4000), round)
            }),
            Part::Repair => runner::once(|round| {
                Storage::start(hulse, Store::Etcd, options)?.repair(topics(15_000), round)
            }),
            Part::Metrics => metrics(workspace, hulse, topics(10_000)),
        });
    }
    Ok(())
}

struct Storage<'a> {
    hulse: &'a Path,
    store: Store,
    inactive_seconds: u64,
    bookies: Vec<Server>,
    /// The bookies' HTTP addresses.
    web: Vec<String>,
    metadata: Metadata,
}

impl<'a> Storage<'a> {
    fn start(hulse: &'a Path, store: Store, given: &Options) -> Result<Storage<'a>> {
        let options = hulse_test_servers::Options {
            proxied: false,
            for_benchmark: true,
            release: None,
        };
        let metadata = Metadata::start_with(store.kind(), 1, options)?;
        initialize(hulse, &metadata)?;
        let mut storage = Storage {
            hulse,
            store,
            inactive_seconds: given.inactive_seconds,
            bookies: Vec::new(),
            web: Vec::new(),
            metadata,
        };
        (0..3).try_for_each(|_| storage.add_bookie())?;
        Ok(storage)
    }

    fn add_bookie(&mut self) -> Result<()> {
        let port = free_port()?;
        let settings = ["httpServerEnabled=true", &format!("httpServerPort={port}")];
        let started = self.metadata.start_hulse_bookies(self.hulse, 1, &settings);
        self.bookies.extend(started?);
        self.web.push(format!("http://127.0.0.1:{port}"));
        Ok(())
    }

    fn start_broker(&self, is_apache: bool) -> Result<Broker> {
        let seconds = self.inactive_seconds;
        let inactivity = format!("managedLedgerInactiveLedgerRolloverTimeSeconds={seconds}");
        let settings = [&BROKER_SETTINGS[..], &[&inactivity]].concat();
        match is_apache {
            true => self.metadata.start_apache_broker(&settings),
            false => (self.metadata).start_hulse_broker(self.hulse, &settings),
        }
    }

    fn fail_over(&self, is_apache: bool, topics: u64, round: &mut Round<'_>) -> Result<()> {
        let mut brokers = vec![self.start_broker(is_apache)?];
        let (pids, url) = (self.bookies.iter().map(Server::pid), &brokers[0].url);
        syncs::verify_broker(
            "the broker",
            &Vec::from_iter(pids),
            self.hulse,
            &["--url", url],
        )?;
        let _connection = self.use_topics("creation", &brokers[0], topics, round)?;
        if self.inactive_seconds > 0 {
            self.wait_for_closed_ledgers(&brokers[0], topics)?;
        }
        brokers.push(self.start_broker(is_apache)?);
        admin::wait_until_joined(&brokers)?;
        brokers.remove(0).server.kill()?;
        admin::wait_until_joined(&brokers)?;
        let name = "fail-over after the session's end";
        self.use_topics(name, &brokers[0], topics, round).map(drop)
    }

    /// Waits until no topic writes to the ledger that has its message.
    fn wait_for_closed_ledgers(&self, broker: &Broker, topics: u64) -> Result<()> {
        let timeout = Duration::from_secs(self.inactive_seconds + 300);
        (0..topics).try_for_each(|topic| {
            let path = format!("/admin/v2/persistent/public/default/topic-{topic}/internalStats");
            wait_until_every(Duration::from_millis(200), timeout, || {
                let stats = admin::call(broker, "GET", &path, "")?;
                let is_closed =
                    stats["state"] == "ClosedLedger" || stats["currentLedgerEntries"] == 0;
                ensure!(is_closed, "the ledger of topic-{topic} is open");
                Ok(())
            })
        })
    }

    fn use_topics(
        &self,
        name: &str,
        broker: &Broker,
        topics: u64,
        round: &mut Round<'_>,
    ) -> Result<Connected> {
        let requests = || (self.store == Store::Etcd).then(|| self.metadata.requests());
        let before = requests().transpose()?;
        let monitors = [
            ("broker", &broker.server),
            ("first bookie", &self.bookies[0]),
            ("metadata store", &self.metadata.servers[0]),
        ];
        let monitors = monitors.map(|(role, server)| (role, Monitor::start(server.pid())));
        let started = Instant::now();
        let connection = Client::connect(&broker.url)?.use_topics(topics)?;
        round.add(name, started.elapsed().as_secs_f64(), "s");
        for (role, monitor) in monitors {
            let cpu = monitor.finish().micros_each(topics);
            round.add(&format!("{name}: CPU of the {role}"), cpu, "µs/topic");
        }
        let memory = memory_mib(broker.server.pid(), "VmHWM:")?;
        round.add(&format!("{name}: the broker's peak memory"), memory, "MiB");
        if let Some((after, before)) = requests().transpose()?.zip(before) {
            let each = (after - before) as f64 / topics as f64;
            round.add(&format!("{name}: etcd requests"), each, "per topic");
        }
        Ok(connection)
    }

    fn repair(mut self, topics: u64, round: &mut Round<'_>) -> Result<()> {
        let mut broker = self.start_broker(false)?;
        Client::connect(&broker.url)?.use_topics(topics)?;
        // This closes the ledgers.
        ensure!(
            broker.server.terminate()?,
            "the broker did not stop cleanly"
        );
        self.add_bookie()?;
        let before = self.metadata.requests()?;
        // Its registration ends at once.
        self.bookies.remove(0).terminate()?;
        self.web.remove(0);
        let started = Instant::now();
        let ledgers: f64 = eventually(|| {
            let logs = String::from_iter(self.bookies.iter().map(Server::log));
            let (_, rest) = logs
                .split_once("is gone; its ")
                .context("nothing is marked")?;
            Ok(rest.split(' ').next().unwrap_or_default().parse()?)
        })?;
        wait_until_every(
            Duration::from_millis(200),
            Duration::from_secs(1800),
            || {
                let repaired = self.sum("hulse_auto_recovery_repaired_ledgers_total")?;
                ensure!(repaired >= ledgers, "{repaired} of {ledgers} are repaired");
                Ok(())
            },
        )?;
        round.add("ledgers", ledgers, "");
        round.add("repair", started.elapsed().as_secs_f64(), "s");
        let requests = (self.metadata.requests()? - before) as f64;
        round.add("etcd requests", requests / ledgers, "per ledger");
        Ok(())
    }

    /// A metric's sum over the bookies.
    fn sum(&self, metric: &str) -> Result<f64> {
        let value = |web: &String| -> Result<f64> {
            let (_, text) = admin::get(web, "/metrics")?;
            let line = text.lines().find(|line| line.starts_with(metric));
            let value = line.and_then(|line| line.rsplit(' ').next());
            Ok(value.with_context(|| format!("no {metric}"))?.parse()?)
        };
        self.web.iter().map(value).sum()
    }
}

/// Scrapes each standalone with and without series for topics, while all topics have clients.
fn metrics(workspace: &Workspace, hulse: &Path, topics: u64) -> Result<()> {
    let scrape = |level: &str, (url, http, pid): (&str, &str, u32), round: &mut Round<'_>| {
        let _connection = Client::connect(url)?.use_topics(topics)?;
        let (before, started) = (memory_mib(pid, "VmHWM:")?, Instant::now());
        let bytes = discard_metrics(http)?;
        round.add(
            &format!("{level}: scrape"),
            started.elapsed().as_secs_f64(),
            "s",
        );
        round.add(&format!("{level}: size"), bytes as f64 / 1e6, "MB");
        let growth = memory_mib(pid, "VmHWM:")? - before;
        round.add(
            &format!("{level}: growth of the peak memory"),
            growth,
            "MiB",
        );
        Ok(())
    };
    runner::compare(PULSAR_AND_HULSE, |runner| {
        for (level, is_on) in [("topic level", true), ("namespace level", false)] {
            let setting = format!("exposeTopicLevelMetricsInPrometheus={is_on}");
            runner.alone(0, 1..=1, |round| {
                let it = Pulsar::start_for_benchmark(workspace, pulsar::CURRENT, &[&setting])?;
                scrape(
                    level,
                    (&it.url, &format!("http://{}", it.web), it.pid()?),
                    round,
                )
            })?;
            runner.alone(1, 1..=1, |round| {
                let data = workspace.scratch("many-topics")?;
                let it = Standalone::start_with(hulse, &data, &[&setting])?;
                scrape(level, (&it.url, &it.http, it.pid()), round)
            })?;
        }
        workspace.scratch("many-topics").map(drop)
    })
}

/// Returns the size of a scrape. Keeping its text would take this program longer than the broker needs.
fn discard_metrics(http: &str) -> Result<u64> {
    let address = http.trim_start_matches("http://");
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(60)))?;
    socket.write_all(format!("GET /metrics/ HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut response = BufReader::with_capacity(1 << 20, socket);
    let mut head = (&mut response).lines();
    let status = head.next().context("/metrics/ did not answer")??;
    ensure!(status.contains(" 200 "), "/metrics/ answered {status}");
    for header in head {
        if header?.is_empty() {
            break;
        }
    }
    Ok(io::copy(&mut response, &mut io::sink())?)
}
