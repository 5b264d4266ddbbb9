//! `cargo xtask bench transactions`: the cost of a transaction beside Apache Pulsar's, the time to
//! load a topic with many of them, and what the coordinator costs plain messages.
//!
//! A transaction acknowledges one message and sends one of 1 KiB. `pulsar-perf transaction` does
//! not time its commits, so `TransactionLoad.java` does, with one transaction at a time.

use super::monitor::Monitor;
use super::runner::{self, PULSAR_AND_HULSE, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs;
use crate::support::admin::create_topic;
use crate::support::broker::{Broker, RestartableBroker};
use crate::support::java::{self, Program};
use crate::support::pulsar::{self, Endpoints, Pulsar};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::time::Instant;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const ENABLED: &str = "transactionCoordinatorEnabled=true";
const SCRATCH: &str = "transactions-bench";
/// More input than the consumers of `pulsar-perf` prefetch, so that none of them runs dry.
const SPARE_MESSAGES: u64 = 1000;
const PLAIN_MESSAGES: u64 = 50_000;

/// Options of `cargo xtask bench transactions`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Transactions of `pulsar-perf` per round; 0 skips the comparison with Apache Pulsar.
    #[arg(long, default_value_t = 10_000)]
    transactions: u64,
    /// Timed commits per round.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    commits: u64,
    /// Aborted transactions in the loaded topic, each followed by a plain message; 0 skips that.
    #[arg(long, default_value_t = 1_000_000)]
    aborted: u64,
    /// MiB behind an open transaction in the loaded topic; 0 skips that.
    #[arg(long, default_value_t = 1024)]
    megabytes: u64,
    /// Rounds with plain messages; 0 skips them.
    #[arg(long, default_value_t = 31)]
    plain_rounds: u32,
}

/// Measures and prints a table for each part.
pub fn measure(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if !pulsar::can_run("bench transactions", report) {
        return Ok(());
    }
    let client = &mut Program::start(&java::build_transactions(workspace)?, &["TransactionLoad"])?;
    if options.transactions > 0 {
        report.step("transactions beside Apache Pulsar", || {
            beside_pulsar(workspace, options, client)
        });
        workspace.scratch("oracle-pulsar")?;
    }
    for (task, count, what) in [
        ("abort", options.aborted, "aborted transactions"),
        (
            "hold",
            options.megabytes * 1024,
            "KiB behind an open transaction",
        ),
    ] {
        if count > 0 {
            report.step(&format!("loading a topic, by {what}"), || {
                loading(workspace, options, client, task, count)
            });
        }
    }
    if options.plain_rounds > 0 {
        report.step("plain messages", || plain(workspace, options));
    }
    workspace.scratch(SCRATCH).map(drop)
}

fn beside_pulsar(workspace: &Workspace, options: &Options, client: &mut Program) -> Result<()> {
    let tool = workspace.hulse()?;
    let settings = [
        ENABLED,
        "journalSyncData=true",
        "managedLedgerNewEntriesCheckDelayInMillis=0",
    ];
    let pulsar = Pulsar::start_for_benchmark(workspace, pulsar::REFERENCE, &settings)?;
    pulsar.wait_for_coordinator()?;
    let directory = workspace.scratch(SCRATCH)?;
    let hulse = Broker::start_with(&tool, &directory.join("data"), &[ENABLED])?;
    let sides = [
        (pulsar.endpoints(), pulsar.pid()?),
        (hulse.endpoints(), hulse.pid()),
    ];
    for (name, (broker, pid)) in PULSAR_AND_HULSE.iter().zip(&sides) {
        syncs::verify_broker(name, &[*pid], &tool, &["--url", &broker.url])?;
    }
    runner::compare(PULSAR_AND_HULSE, |runner| {
        runner.alternate(WARM_UP..=options.rounds, |round| {
            let _suspended = SuspendGuard::suspend(sides[1 - round.side].1)?;
            let (broker, pid) = &sides[round.side];
            let Endpoints { url, web } = broker;
            let topic =
                |name| create_topic(broker, &format!("{name}-{}", round.number), 1, &["sub"]);
            let (input, output) = (topic("in")?, topic("out")?);
            let messages = options.transactions + options.commits + SPARE_MESSAGES;
            client.request(&format!("fill {url} {input} {messages}"))?;
            let latency = client.request(&format!(
                "commit {url} {input} {} {output}",
                options.commits
            ))?;
            round.add("commit, p50", latency.parse()?, "ms");

            let mut perf = pulsar.perf(url, web);
            // It logs its totals, and leaves a histogram in its working directory.
            perf.env("LOG_LEVEL", "info").current_dir(&directory);
            perf.args(["transaction", "-threads", "4", "-q", "100", "-tto", "120"]);
            perf.args(["--topics-c", &input, "--topics-p", &output]);
            perf.args(["-ntxn", &options.transactions.to_string()]);
            let monitor = Monitor::start(*pid);
            let log = run_checked(&mut perf, LONG_TIMEOUT);
            let each = monitor.finish().micros_each(committed(&log?)?);
            round.add("pulsar-perf, broker CPU", each, "µs/transaction");
            Ok(())
        })
    })
}

/// The commits in the totals of `pulsar-perf`, which exits with 0 after failures too.
fn committed(log: &str) -> Result<u64> {
    let total = |label: &str| -> Result<u64> {
        let number = log
            .split("---")
            .find_map(|it| it.trim().strip_suffix(label)?.trim().parse().ok());
        number.with_context(|| format!("pulsar-perf did not report \"{label}\":\n{log}"))
    };
    for label in ["transaction open failed", "transaction end failed"] {
        ensure!(total(label)? == 0, "pulsar-perf: {label}:\n{log}");
    }
    total("transaction end successfully")
}

/// Compares `count` with a thousandth of it. Only the first load replays what the kill interrupted,
/// so it has a row of its own.
fn loading(
    workspace: &Workspace,
    options: &Options,
    client: &mut Program,
    task: &str,
    count: u64,
) -> Result<()> {
    let counts = [count.div_ceil(1000), count].map(|it| it.to_string());
    runner::compare(&[&counts[0], &counts[1]], |runner| {
        for (side, count) in counts.iter().enumerate() {
            let mut broker = RestartableBroker::start(workspace, SCRATCH, &[ENABLED])?;
            let topic = create_topic(&broker.endpoints(), "loaded", 1, &["sub"])?;
            let target = format!("{} {topic}", broker.endpoints().url);
            client.request(&format!("{task} {target} {count}"))?;
            runner.alone(side, 1..=options.rounds + 1, |round| {
                let started = Instant::now();
                broker.kill_and_start(&[])?;
                round.add(
                    "kill and start",
                    started.elapsed().as_secs_f64() * 1e3,
                    "ms",
                );
                let time = client.request(&format!("load {target}"))?.parse()?;
                let which = if round.number == 1 { "first" } else { "later" };
                round.add(&format!("{which} load, with one send"), time, "ms");
                Ok(())
            })?;
        }
        Ok(())
    })
}

/// The difference is far below the noise of one round, so it takes many short ones.
fn plain(workspace: &Workspace, options: &Options) -> Result<()> {
    let (tool, directory) = (workspace.hulse()?, workspace.scratch(SCRATCH)?);
    let brokers = [
        Broker::start(&tool, &directory.join("off"))?,
        Broker::start_with(&tool, &directory.join("on"), &[ENABLED])?,
    ];
    let payload = "x".repeat(100);
    runner::compare(&["Coordinator off", "Coordinator on"], |runner| {
        runner.alternate(WARM_UP..=options.plain_rounds, |round| {
            let broker = &brokers[round.side];
            let topic = create_topic(
                &broker.endpoints(),
                &format!("t{}", round.number),
                1,
                &["sub"],
            )?;
            for arguments in [["produce", "-m", &payload], ["consume", "-s", "sub"]] {
                let mut client = Command::new(&tool);
                client.args(arguments).args([
                    &topic,
                    "-n",
                    &PLAIN_MESSAGES.to_string(),
                    "--url",
                    &broker.endpoints().url,
                ]);
                let monitor = Monitor::start(broker.pid());
                run_checked(&mut client, LONG_TIMEOUT)?;
                round.add(
                    &format!("{}, broker CPU", arguments[0]),
                    monitor.finish().micros_each(PLAIN_MESSAGES),
                    "µs/message",
                );
            }
            Ok(())
        })
    })
}
