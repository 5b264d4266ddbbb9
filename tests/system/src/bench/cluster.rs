//! `cargo xtask bench cluster`: measures two Hulse brokers and two Apache Pulsar brokers alternately,
//! with the same ZooKeeper, bookies and Java client.
//!
//! Apache's brokers keep their metadata in a chroot, because the two cannot share topics. They run
//! with 512 MB of heap and 512 MB of direct memory. CPU and memory are measured first, after a round
//! of warm-up, because a restart makes a JVM cold again. The medians are reported.

mod whole;

use super::monitor::{Monitor, memory_mib};
use super::runner::{self, PULSAR_AND_HULSE, Round, Runner, WARM_UP};
use super::syncs;
use crate::support::cluster::{Store, initialize, service_url};
use crate::support::java::{self, Program};
use crate::support::{admin, eventually};
use anyhow::{Context, Result};
use hulse_test_servers::{Broker, Metadata, MetadataKind, Server};
use serde_json::json;
use std::path::Path;
use xtask::report::Report;
use xtask::workspace::Workspace;

/// Whether the producer batches, and its messages per second.
const LOADS: [(&str, u32); 2] = [("unbatched", 5_000), ("batched", 40_000)];

const TOPIC: &str = "public/bench/t";

/// Options of `cargo xtask bench cluster`.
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
}

/// The brokers of one implementation and their client.
struct Side {
    client: Program,
    brokers: Vec<Broker>,
}

/// Measures both and prints a table.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if let Err(reason) = Store::Zookeeper.check_programs() {
        report.skip("bench cluster", &format!("{reason:#}"));
        return Ok(());
    }
    let hulse = workspace.hulse()?;
    if options.whole_cluster {
        report.step("whole clusters of Apache Pulsar and Hulse", || {
            runner::compare(PULSAR_AND_HULSE, |runner| {
                whole::run(workspace, &hulse, options, runner)
            })
        });
        return Ok(());
    }
    let class_path = java::build(workspace)?;
    report.step("Apache Pulsar and Hulse on the same bookies", || {
        runner::compare(PULSAR_AND_HULSE, |runner| {
            run(&hulse, &class_path, options, runner)
        })
    });
    Ok(())
}

fn run(hulse: &Path, class_path: &str, options: &Options, runner: &mut Runner) -> Result<()> {
    let start = hulse_test_servers::Options {
        proxied: false,
        for_benchmark: true,
        release: None,
    };
    let metadata = Metadata::start_with(MetadataKind::ZooKeeper, 1, start)?;
    initialize(hulse, &metadata)?;
    let bookies = metadata.start_bookies(3, &["zkTimeout=30000"])?;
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
        Side::new(vec![start_apache()?, start_apache()?], class_path)?,
        Side::new(vec![start_hulse()?, start_hulse()?], class_path)?,
    ];

    let pids = Vec::from_iter(bookies.iter().map(Server::pid));
    for (name, side) in PULSAR_AND_HULSE.iter().zip(&sides) {
        syncs::verify_broker(name, &pids, hulse, &["--url", &side.brokers[0].url])?;
    }
    runner.alternate(WARM_UP..=options.rounds, |round| {
        let side = &mut sides[round.side];
        (LOADS.iter())
            .try_for_each(|(load, rate)| side.publish(load, *rate, options.seconds, round))
    })?;
    // The first unload loads classes in both of Apache's brokers.
    runner.alternate(WARM_UP..=options.rounds, |round| {
        sides[round.side].gap("unload", round, |brokers, owner| {
            admin::transfer(brokers, TOPIC, 1 - owner)
        })
    })?;
    runner.alternate(1..=options.restarts, |round| {
        let side = &mut sides[round.side];
        side.gap("rolling restart", round, rolling_restart)?;
        let name = format!("kill -9 of the owner, session timeout {timeout} ms");
        side.gap(&name, round, |brokers, owner| brokers[owner].server.kill())?;
        for broker in &mut side.brokers {
            if !broker.server.is_running() {
                broker.server.restart()?;
            }
        }
        admin::wait_until_joined(&side.brokers)
    })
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
    fn new(brokers: Vec<Broker>, class_path: &str) -> Result<Side> {
        admin::wait_until_joined(&brokers)?;
        admin::create_namespace(&brokers[0], "public/bench", 1, json!({}))?;
        let url = service_url(&brokers);
        Ok(Side {
            client: Program::start(class_path, &["-Xmx1g", "BenchClient", &url, TOPIC])?,
            brokers,
        })
    }

    fn publish(
        &mut self,
        load: &str,
        rate: u32,
        seconds: u32,
        round: &mut Round<'_>,
    ) -> Result<()> {
        let pid = self.brokers[admin::owner(&self.brokers, TOPIC)?]
            .server
            .pid();
        let count = u64::from(rate) * u64::from(seconds);
        let monitor = Monitor::start(pid);
        let reached = self
            .client
            .request(&format!("publish {load} {rate} {count}"));
        let cpu = monitor.finish().micros_each(count);
        let name = |what: &str| format!("1 KiB at 3/3/2, {load}, {rate}/s offered: {what}");
        round.add(&name("rate"), reached?.parse()?, "messages/s");
        round.add(&name("broker CPU"), cpu, "µs/message");
        round.add(&name("broker memory"), memory_mib(pid, "VmRSS:")?, "MiB");
        Ok(())
    }

    /// Records the longest gap between two receipts, and the failed sends, around `event`.
    /// `event` gets the index of the topic's owner.
    fn gap(
        &mut self,
        name: &str,
        round: &mut Round<'_>,
        event: impl FnOnce(&mut [Broker], usize) -> Result<()>,
    ) -> Result<()> {
        self.client.request("start")?;
        let owner = admin::owner(&self.brokers, TOPIC)?;
        event(&mut self.brokers, owner)?;
        let result = self.client.request("stop")?;
        let (gap, failed) = result.split_once(' ').context("expected two numbers")?;
        round.add(&format!("{name}: longest receipt gap"), gap.parse()?, "ms");
        // A median would hide the failures of one round.
        round.add_with(
            runner::sum,
            &format!("{name}: failed"),
            failed.parse()?,
            "sends",
        );
        Ok(())
    }
}
