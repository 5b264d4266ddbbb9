//! `cargo xtask test churn`: tenants, topics, schemas and clients come and go for hours, while the live
//! data stays the same. No process may keep growing.

mod growth;
mod workload;

use crate::support::broker::{Broker, on_free_ports};
use crate::support::cluster::{Cluster, Store, initialize};
use anyhow::{Context, Result};
use growth::{Growth, Resource};
use hulse_test_servers::{CLUSTER_NAME, Metadata, MetadataKind};
use std::path::Path;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, timeout};
use workload::Workload;
use xtask::report::Report;
use xtask::workspace::Workspace;

const BROKER_SETTINGS: [&str; 6] = [
    "transactionCoordinatorEnabled=true",
    "brokerDeduplicationEnabled=true",
    "forceDeleteNamespaceAllowed=true",
    // A message must fit a quarter of a segment.
    "maxMessageSize=500000",
    "brokerDeleteInactiveTopicsEnabled=true",
    // Otherwise it takes 10,000 rounds to reach the limit on remembered producers.
    "brokerDeduplicationProducerInactivityTimeoutMinutes=1",
];

/// With the defaults, the first segment would still be filling when the run ends.
const SEGMENT_SIZE: &str = "hulse.segmentSizeMb=4";
const BOOKIE_SETTINGS: [&str; 3] = [
    SEGMENT_SIZE,
    "nettyMaxFrameSizeBytes=1000000",
    "gcWaitTime=30000",
];

const ROUND_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `cargo xtask test churn`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of rounds, each with a new tenant, client and topics.
    #[arg(long, default_value_t = 7200, value_parser = clap::value_parser!(u32).range(100..))]
    rounds: u32,
    /// The least time between the starts of two rounds, in milliseconds.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    interval: u64,
    /// Only this deployment.
    #[arg(long, value_parser = ["standalone", "cluster"])]
    only: Option<String>,
}

/// Runs both deployments side by side.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let hulse = workspace.hulse()?;
    let is_selected = |name: &&str| options.only.as_deref().is_none_or(|only| only == *name);
    let deployments = ["standalone", "cluster"].into_iter().filter(is_selected);
    report.in_parallel(Vec::from_iter(deployments), |deployment, report| {
        let name = format!("nothing grows in a {deployment} under churn");
        if deployment == "standalone" {
            report.step(&name, || on_standalone(workspace, &hulse, options));
        } else if let Err(reason) = Store::Etcd.check_programs() {
            report.skip(&name, &format!("{reason:#}"));
        } else {
            report.step(&name, || on_cluster(workspace, &hulse, options));
        }
    });
    Ok(())
}

fn on_standalone(workspace: &Workspace, hulse: &Path, options: &Options) -> Result<()> {
    let directory = workspace.scratch("churn-standalone")?;
    let data = directory.join("data");
    let mut command = on_free_ports(hulse, &data);
    for setting in BROKER_SETTINGS.into_iter().chain([SEGMENT_SIZE]) {
        command.args(["--set", setting]);
    }
    let broker = Broker::start_logged(&mut command, &directory.join("broker.log"))?;
    let mut growth = Growth::new(&directory.join("samples.tsv"))?;
    growth.watch_process("standalone", broker.pid());
    growth.watch("standalone", Resource::Disk(data));
    let workload = Workload::new(&broker.url, &broker.http, "standalone");
    churn(&workload, options, &mut growth)?;
    broker.stop()
}

fn on_cluster(workspace: &Workspace, hulse: &Path, options: &Options) -> Result<()> {
    let directory = workspace.scratch("churn-cluster")?;
    let metadata = Metadata::start(MetadataKind::Etcd, 1)?;
    initialize(hulse, &metadata)?;
    let bookies = metadata.start_hulse_bookies(hulse, 2, &BOOKIE_SETTINGS)?;
    let mut cluster = Cluster::new(hulse.to_owned(), metadata, bookies);
    cluster.start_brokers(2, &BROKER_SETTINGS)?;
    let mut growth = Growth::new(&directory.join("samples.tsv"))?;
    for (name, server) in cluster.servers() {
        if name.starts_with("metadata") {
            growth.watch(&name, Resource::EtcdKeys(server.address().to_owned()));
        } else {
            growth.watch_process(&name, server.pid());
        }
        if name.starts_with("bookie") {
            growth.watch(&name, Resource::Disk(server.directory().join("data")));
        }
    }
    let broker = &cluster.brokers[0];
    let workload = Workload::new(&broker.url, &broker.http, CLUSTER_NAME);
    let result = churn(&workload, options, &mut growth);
    for (name, server) in cluster.servers() {
        std::fs::write(directory.join(format!("{name}.log")), server.log())?;
    }
    result.with_context(|| format!("the servers' logs are in {}", directory.display()))?;
    cluster.stop_brokers()
}

fn churn(workload: &Workload, options: &Options, growth: &mut Growth) -> Result<()> {
    const SAMPLES: u32 = 100;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut ticks = interval(Duration::from_millis(options.interval));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for round in 1..=options.rounds {
            ticks.tick().await;
            let finished = timeout(ROUND_TIMEOUT, workload.round(round)).await;
            finished
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
                .with_context(|| format!("round {round}"))?;
            if round % (options.rounds / SAMPLES) == 0 {
                growth.sample(round)?;
            }
        }
        growth.judge()
    })
}
