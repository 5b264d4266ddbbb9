//! `cargo xtask bench cluster --whole-cluster`: `pulsar-perf` against ZooKeeper, three Apache bookies
//! and Apache's broker, and then against etcd, three Hulse bookies and Hulse's broker.
//!
//! Both sync every entry and use a 3/3/2 quorum. The first round is a warm-up, and the medians of
//! the others are reported.

use super::Options;
use crate::bench::monitor::{Monitor, memory_mib};
use crate::bench::runner::{PULSAR_AND_HULSE, Round, Runner, WARM_UP};
use crate::bench::syncs;
use crate::support::admin;
use crate::support::cluster::{BookieKind, Store, initialize};
use anyhow::{Context, Result};
use hulse_test_servers::{Broker, Metadata, Server};
use std::path::Path;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const BROKER_SETTINGS: [&str; 4] = [
    "managedLedgerDefaultEnsembleSize=3",
    "managedLedgerDefaultWriteQuorum=3",
    "managedLedgerDefaultAckQuorum=2",
    "loadBalancerAutoBundleSplitEnabled=false",
];

/// The rate, in messages per second, at which latency is measured, and the seconds of that run.
const LATENCY_LOAD: (u64, u64) = (1000, 8);

/// Measures both clusters.
pub fn run(
    workspace: &Workspace,
    hulse: &Path,
    options: &Options,
    runner: &mut Runner,
) -> Result<()> {
    Store::Etcd.check_programs()?;
    let Options {
        rounds, messages, ..
    } = *options;
    let rounds = if rounds == 0 { 1..=1 } else { WARM_UP..=rounds };
    let sides = [
        (Store::Zookeeper, BookieKind::Apache),
        (Store::Etcd, BookieKind::Hulse),
    ];
    for (side, (store, kind)) in sides.into_iter().enumerate() {
        let options = hulse_test_servers::Options {
            proxied: false,
            for_benchmark: true,
            release: None,
        };
        let metadata = Metadata::start_with(store.kind(), 1, options)?;
        initialize(hulse, &metadata)?;
        let session = ["zkTimeout=30000"];
        let bookies = kind.start(hulse, &metadata, 3, [&session, &session])?;
        let broker = match kind {
            BookieKind::Hulse => metadata.start_hulse_broker(hulse, &BROKER_SETTINGS)?,
            _ => metadata.start_apache_broker(&BROKER_SETTINGS)?,
        };
        let pids = |servers: &[Server]| Vec::from_iter(servers.iter().map(Server::pid));
        syncs::verify_broker(
            PULSAR_AND_HULSE[side],
            &pids(&bookies),
            hulse,
            &["--url", &broker.url],
        )?;
        let cluster = Cluster {
            workspace,
            roles: [
                ("broker", vec![broker.server.pid()]),
                ("bookies", pids(&bookies)),
                ("metadata store", pids(&metadata.servers)),
            ],
            broker,
        };
        runner.alone(side, rounds.clone(), |round| {
            cluster.measure(round, messages)
        })?;
    }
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

    fn measure(&self, round: &mut Round<'_>, messages: u64) -> Result<()> {
        let topic = format!("whole-{}", round.number);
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
        for (task, arguments) in [("publish", produce), ("consume + ack", consume)] {
            let start = |pids: &[u32]| pids.iter().map(|pid| Monitor::start(*pid)).collect();
            let monitors: Vec<Vec<Monitor>> =
                self.roles.iter().map(|(_, pids)| start(pids)).collect();
            self.perf(&arguments, &topic, messages)?;
            let (mut total, mut share) = (0.0, 0.0);
            for ((role, _), monitors) in self.roles.iter().zip(monitors) {
                let mut cpu = 0.0;
                for usage in monitors.into_iter().map(Monitor::finish) {
                    cpu += usage.micros_each(messages);
                    share = usage.share_per_second;
                }
                round.add(&format!("{task}: CPU of the {role}"), cpu, "µs/message");
                total += cpu;
            }
            round.add(&format!("{task}: CPU of all servers"), total, "µs/message");
            // pulsar-perf's own rate includes its wait for the next report.
            round.add(
                &format!("{task}: rate"),
                messages as f64 * share,
                "messages/s",
            );
        }
        let mut total = 0.0;
        for (role, pids) in &self.roles {
            let memory = pids.iter().map(|pid| memory_mib(*pid, "VmRSS:"));
            let memory = memory.sum::<Result<f64>>()?;
            round.add(&format!("memory of the {role}"), memory, "MiB");
            total += memory;
        }
        round.add("memory of all servers", total, "MiB");
        let (rate, seconds) = LATENCY_LOAD;
        let paced = ["produce", "-r", &rate.to_string(), "-s", "1024", "-db"];
        let output = self.perf(
            &paced,
            &format!("paced-{}", round.number),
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
            round.add(
                &format!("unbatched, {rate}/s: receipt {name}"),
                value.parse()?,
                "ms",
            );
        }
        Ok(())
    }
}
