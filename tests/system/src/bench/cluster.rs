//! `cargo xtask cluster-bench`: measures two Hulse brokers and two Apache Pulsar brokers alternately,
//! with the same ZooKeeper, bookies and Java client.
//!
//! Apache's brokers keep their metadata in a chroot, because the two cannot share topics. They run
//! with 512 MB of heap and 512 MB of direct memory. CPU and memory are measured first, after a round
//! of warm-up, because a restart makes a JVM cold again. The medians are reported.

use super::java::{self, Program};
use super::{Store, admin, eventually, initialize, service_url, whole_bench};
use crate::pulsar_bench::monitor::Monitor;
use crate::pulsar_bench::results::Results;
use crate::report::Report;
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use hulse_test_servers::{Broker, Metadata, MetadataKind};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Whether the producer batches, and its messages per second.
const LOADS: [(&str, u32); 2] = [("unbatched", 5_000), ("batched", 40_000)];

const TOPIC: &str = "public/bench/t";

/// Options of `cargo xtask cluster-bench`.
#[derive(clap::Args)]
pub struct Options {
    /// Measured rounds of publishing, and of unloads.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Compares whole clusters under `pulsar-perf` instead: Apache's broker, bookies and ZooKeeper,
    /// then Hulse's broker and bookies on etcd.
    #[arg(long)]
    whole_cluster: bool,
    /// With `--whole-cluster`, the messages of 1 KiB in a round.
    #[arg(long, default_value_t = 500_000, requires = "whole_cluster")]
    messages: u64,
    /// Seconds of each load in a round.
    #[arg(long, default_value_t = 6)]
    seconds: u32,
    /// Rounds of one kill and one rolling restart.
    #[arg(long, default_value_t = 3)]
    restarts: u32,
    /// The brokers' `metadataStoreSessionTimeoutMillis`.
    #[arg(long, default_value_t = 4000)]
    session_timeout_ms: u32,
    /// Use this binary instead of a release build.
    #[arg(long)]
    hulse: Option<PathBuf>,
}

/// The brokers of one implementation and their client.
struct Side {
    /// The column in [`Results`].
    index: usize,
    client: Program,
    brokers: Vec<Broker>,
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if let Err(reason) = Store::Zookeeper.check_programs() {
        report.skip("cluster-bench", &format!("{reason:#}"));
        return Ok(());
    }
    let hulse = workspace.hulse(options.hulse.as_deref())?;
    if options.whole_cluster {
        report.step("whole clusters of Apache Pulsar and Hulse", || {
            whole_bench::run(workspace, &hulse, options.rounds, options.messages)
        });
        return Ok(());
    }
    let class_path = java::build(workspace)?;
    report.step("Apache Pulsar and Hulse on the same bookies", || {
        let mut results = Results::default();
        let outcome = run(&hulse, &class_path, options, &mut results);
        print!("{}", results.table());
        outcome
    });
    Ok(())
}

fn run(hulse: &Path, class_path: &str, options: &Options, results: &mut Results) -> Result<()> {
    let start = hulse_test_servers::Options {
        proxied: false,
        for_benchmark: true,
    };
    let metadata = Metadata::start_with(MetadataKind::ZooKeeper, 1, start)?;
    initialize(hulse, &metadata)?;
    let _bookies = metadata.start_bookies(3, &["zkTimeout=30000"])?;
    let (chroot, ledgers) = metadata.initialize_chroot("apache")?;
    let timeout = options.session_timeout_ms;
    let session = format!("metadataStoreSessionTimeoutMillis={timeout}");
    let settings = [
        "managedLedgerDefaultEnsembleSize=3",
        "managedLedgerDefaultWriteQuorum=3",
        "managedLedgerDefaultAckQuorum=2",
        "loadBalancerSheddingEnabled=false",
        "loadBalancerAutoBundleSplitEnabled=false",
        &session,
    ];
    let start_apache = || chroot.start_apache_broker(&[&settings[..], &[&ledgers]].concat());
    let start_hulse = || metadata.start_hulse_broker(hulse, &settings);
    let mut sides = [
        Side::new(0, vec![start_apache()?, start_apache()?], class_path)?,
        Side::new(1, vec![start_hulse()?, start_hulse()?], class_path)?,
    ];

    for round in 0..=options.rounds {
        for (load, rate) in LOADS {
            for side in &mut sides {
                let mut warm_up = Results::default();
                let results = if round == 0 {
                    &mut warm_up
                } else {
                    &mut *results
                };
                side.publish(load, rate, options.seconds, results)?;
            }
        }
    }
    // The first unload loads classes in both of Apache's brokers.
    for round in 0..=options.rounds {
        for side in &mut sides {
            let gap = side.gap(|brokers, owner| admin::transfer(brokers, TOPIC, 1 - owner))?;
            if round > 0 {
                side.add_gap("unload", gap, results);
            }
        }
    }
    for _ in 0..options.restarts {
        for side in &mut sides {
            let gap = side.gap(rolling_restart)?;
            side.add_gap("rolling restart", gap, results);
            let gap = side.gap(|brokers, owner| brokers[owner].server.kill())?;
            let name = format!("kill -9 of the owner, session timeout {timeout} ms");
            side.add_gap(&name, gap, results);
            for broker in &mut side.brokers {
                if !broker.server.is_running() {
                    broker.server.restart()?;
                }
            }
            admin::wait_until_joined(&side.brokers)?;
        }
    }
    Ok(())
}

/// Restarts the owner and then the other broker, which has taken the topic over.
fn rolling_restart(brokers: &mut [Broker], owner: usize) -> Result<()> {
    for index in [owner, 1 - owner] {
        brokers[index].server.terminate()?;
        brokers[index].server.restart()?;
        admin::wait_until_joined(brokers)?;
        // The topic is loaded again before the next stop.
        let stats = format!("/admin/v2/persistent/{TOPIC}/stats");
        eventually(|| {
            let stats = admin::call(&brokers[index], "GET", &stats, "")?;
            stats["publishers"].get(0).map(drop).context("no producer")
        })?;
    }
    Ok(())
}

impl Side {
    fn new(index: usize, brokers: Vec<Broker>, class_path: &str) -> Result<Side> {
        admin::wait_until_joined(&brokers)?;
        admin::create_namespace(&brokers[0], "public/bench", 1, json!({}))?;
        let url = service_url(&brokers);
        Ok(Side {
            index,
            client: Program::start(class_path, &["-Xmx1g", "BenchClient", &url, TOPIC])?,
            brokers,
        })
    }

    fn add(&self, name: String, value: f64, unit: &str, results: &mut Results) {
        let side = ["Apache Pulsar", "Hulse"][self.index];
        println!("{side}: {name}: {value:.1} {unit}");
        results.add(self.index, (name, value, unit.to_owned()));
    }

    fn publish(
        &mut self,
        load: &str,
        rate: u32,
        seconds: u32,
        results: &mut Results,
    ) -> Result<()> {
        let pid = self.brokers[admin::owner(&self.brokers, TOPIC)?]
            .server
            .pid();
        let count = u64::from(rate) * u64::from(seconds);
        let monitor = Monitor::start(pid);
        let reached = self
            .client
            .request(&format!("publish {load} {rate} {count}"));
        let cpu = monitor.finish().server.as_secs_f64() * 1e6 / count as f64;
        let name = |what: &str| format!("1 KiB at 3/3/2, {load}, {rate}/s offered: {what}");
        self.add(name("rate"), reached?.parse()?, "messages/s", results);
        self.add(name("broker CPU"), cpu, "µs/message", results);
        self.add(name("broker memory"), resident_mib(pid)?, "MiB", results);
        Ok(())
    }

    /// The longest gap between two receipts in milliseconds, and the failed sends, around `event`.
    /// `event` gets the index of the topic's owner.
    fn gap(&mut self, event: impl FnOnce(&mut [Broker], usize) -> Result<()>) -> Result<[f64; 2]> {
        self.client.request("start")?;
        let owner = admin::owner(&self.brokers, TOPIC)?;
        event(&mut self.brokers, owner)?;
        let result = self.client.request("stop")?;
        let (gap, failed) = result.split_once(' ').context("expected two numbers")?;
        Ok([gap.parse()?, failed.parse()?])
    }

    fn add_gap(&self, event: &str, [gap, failed]: [f64; 2], results: &mut Results) {
        self.add(format!("{event}: longest receipt gap"), gap, "ms", results);
        // A median would hide the failures of one round.
        results.add_to_total(
            self.index,
            (format!("{event}: failed sends"), failed, String::new()),
        );
    }
}

pub(super) fn resident_mib(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.context("no VmRSS")?.trim_end_matches("kB").trim();
    Ok(kib.parse::<f64>()? / 1024.0)
}
