//! `cargo xtask cluster-bench --whole-cluster`: `pulsar-perf` against ZooKeeper, three Apache bookies
//! and Apache's broker, and then against etcd, three Hulse bookies and Hulse's broker.
//!
//! Both sync every entry and use a 3/3/2 quorum. The first round is a warm-up, and the medians of
//! the others are reported.

use super::bench::resident_mib;
use super::{BookieKind, Store, admin, initialize};
use crate::pulsar_bench::Measurement;
use crate::pulsar_bench::monitor::Monitor;
use crate::pulsar_bench::results::Results;
use crate::run::{LONG_TIMEOUT, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use hulse_test_servers::{Broker, Metadata, Server};
use std::path::Path;
use std::process::Command;

const BROKER_SETTINGS: [&str; 4] = [
    "managedLedgerDefaultEnsembleSize=3",
    "managedLedgerDefaultWriteQuorum=3",
    "managedLedgerDefaultAckQuorum=2",
    "loadBalancerAutoBundleSplitEnabled=false",
];

/// The rate, in messages per second, at which latency is measured, and the seconds of that run.
const LATENCY_LOAD: (u64, u64) = (1000, 8);

/// Measures both clusters and prints a table.
pub fn run(workspace: &Workspace, hulse: &Path, rounds: u32, messages: u64) -> Result<()> {
    Store::Etcd.check_programs()?;
    let mut results = Results::default();
    let sides = [
        (Store::Zookeeper, BookieKind::Apache),
        (Store::Etcd, BookieKind::Hulse),
    ];
    for (side, (store, kind)) in sides.into_iter().enumerate() {
        let options = hulse_test_servers::Options {
            proxied: false,
            for_benchmark: true,
        };
        let metadata = Metadata::start_with(store.kind(), 1, options)?;
        initialize(hulse, &metadata)?;
        let session = ["zkTimeout=30000"];
        let bookies = kind.start(hulse, &metadata, 3, [&session, &session])?;
        let broker = match kind {
            BookieKind::Hulse => metadata.start_hulse_broker(hulse, &BROKER_SETTINGS)?,
            _ => metadata.start_apache_broker(&BROKER_SETTINGS)?,
        };
        let pids = |servers: &[Server]| servers.iter().map(Server::pid).collect();
        let cluster = Cluster {
            workspace,
            roles: [
                ("broker", vec![broker.server.pid()]),
                ("bookies", pids(&bookies)),
                ("metadata store", pids(&metadata.servers)),
            ],
            broker,
        };
        for round in 0..=rounds {
            for measurement in cluster.measure(round, messages)? {
                let (name, value, unit) = &measurement;
                println!("{}, round {round}: {name}: {value:.1} {unit}", store.name());
                if round > 0 || rounds == 0 {
                    results.add(side, measurement);
                }
            }
        }
    }
    print!("{}", results.table());
    Ok(())
}

struct Cluster<'a> {
    workspace: &'a Workspace,
    broker: Broker,
    roles: [(&'static str, Vec<u32>); 3],
}

impl Cluster<'_> {
    fn perf(&self, arguments: &[&str], topic: &str, messages: u64) -> Result<String> {
        let mut command = Command::new(self.workspace.root.join("oracle/pulsar"));
        command
            .arg("perf")
            .arg(self.workspace.scratch("whole-bench")?);
        command.args(arguments).args(["-m", &messages.to_string()]);
        command.arg(format!("persistent://public/default/{topic}"));
        command
            .env("URL", &self.broker.url)
            .env("WEB", &self.broker.http);
        run_checked(
            command.env("HEAP", "1g").env("LOG_LEVEL", "info"),
            LONG_TIMEOUT,
        )
    }

    fn measure(&self, round: u32, messages: u64) -> Result<Vec<Measurement>> {
        let topic = format!("whole-{round}");
        // Messages without a subscription need not be retained.
        let path = format!("/admin/v2/persistent/public/default/{topic}");
        admin::call(&self.broker, "PUT", &path, "")?;
        admin::call(
            &self.broker,
            "PUT",
            &format!("{path}/subscription/s"),
            "\"earliest\"",
        )?;
        let produce = [
            "produce", "-r", "10000000", "-s", "1024", "-n", "2", "-o", "10000",
        ];
        let consume = [
            "consume", "-ss", "s", "-sp", "Earliest", "-st", "Shared", "-n", "2",
        ];
        let mut all = Vec::new();
        let mut add =
            |name: String, value: f64, unit: &str| all.push((name, value, unit.to_owned()));
        for (task, arguments) in [("publish", produce), ("consume + ack", consume)] {
            let start = |pids: &[u32]| pids.iter().map(|pid| Monitor::start(*pid)).collect();
            let monitors: Vec<Vec<Monitor>> =
                self.roles.iter().map(|(_, pids)| start(pids)).collect();
            self.perf(&arguments, &topic, messages)?;
            let (mut total, mut share) = (0.0, 0.0);
            for ((role, _), monitors) in self.roles.iter().zip(monitors) {
                let mut cpu = 0.0;
                for usage in monitors.into_iter().map(Monitor::finish) {
                    cpu += usage.server.as_secs_f64() * 1e6 / messages as f64;
                    share = usage.share_per_second;
                }
                add(format!("{task}: CPU of the {role}"), cpu, "µs/message");
                total += cpu;
            }
            add(format!("{task}: CPU of all servers"), total, "µs/message");
            // pulsar-perf's own rate includes its wait for the next report.
            add(
                format!("{task}: rate"),
                messages as f64 * share,
                "messages/s",
            );
        }
        let mut total = 0.0;
        for (role, pids) in &self.roles {
            let memory = pids.iter().map(|pid| resident_mib(*pid));
            let memory = memory.sum::<Result<f64>>()?;
            add(format!("memory of the {role}"), memory, "MiB");
            total += memory;
        }
        add("memory of all servers".to_owned(), total, "MiB");
        let (rate, seconds) = LATENCY_LOAD;
        let paced = ["produce", "-r", &rate.to_string(), "-s", "1024", "-db"];
        let output = self.perf(
            &paced,
            &format!("paced-{round}"),
            messages.min(rate * seconds),
        )?;
        let summary = output
            .lines()
            .find(|line| line.contains("Aggregated latency stats"));
        let summary = summary.with_context(|| format!("no latency in {output}"))?;
        for (name, label) in [("p50", "med:"), ("p99", "99pct:")] {
            let value = summary
                .split_whitespace()
                .skip_while(|it| *it != label)
                .nth(1);
            let value = value.with_context(|| format!("no {label} in {summary}"))?;
            add(
                format!("unbatched, {rate}/s: receipt {name}"),
                value.parse()?,
                "ms",
            );
        }
        Ok(all)
    }
}
