//! `cargo xtask bench kafka`: Apache Kafka under its own load tools, with and without syncs, and Hulse
//! under `pulsar-perf`.
//!
//! In each turn, one producer publishes full batches to one partition, and then one consumer takes
//! them. The other two servers are suspended.

mod server;

use super::monitor::{self, Monitor};
use super::runner::{self, Round, WARM_UP};
use super::suspend::SuspendGuard;
use super::syncs::{self, SENDS};
use crate::support::admin::call_v2;
use crate::support::broker::Broker;
use anyhow::{Context, Result, ensure};
use server::Kafka;
use std::path::Path;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const SIDES: [&str; 3] = ["Kafka, synced", "Kafka, not synced", "Hulse"];

const MESSAGE_BYTES: usize = 1024;
/// The default of Pulsar's client, and eight times that of Kafka's.
const BATCH_BYTES: usize = 128 * 1024;
/// Long enough to fill a batch.
const BATCH_MILLIS: u32 = 100;
/// Makes Kafka's producer send a message only when the one before is confirmed.
const ONE_AT_A_TIME: &str = "batch.size=0 linger.ms=0 max.in.flight.requests.per.connection=1";

/// What each side may keep on disk after its turn.
const KEPT_MIB: [u64; 3] = [512, 512, super::pulsar::HULSE_KEPT_MIB];

/// Options of `cargo xtask bench kafka`.
#[derive(clap::Args)]
pub struct Options {
    /// Number of measured rounds.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Messages of 1 KiB that are published, consumed and deleted in each turn.
    #[arg(long, default_value_t = 1_000_000)]
    messages: u64,
    /// Messages that Kafka first stores and delivers one by one. A round of batches has too few
    /// requests for the JVM to optimize their code.
    #[arg(long, default_value_t = 10_000)]
    warm_up_requests: u64,
}

/// Measures all three and prints a table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    let tool = workspace.hulse()?;
    let scratch = tempfile::tempdir_in(workspace.scratch("bench-kafka")?)?;
    let data = ["synced", "default", "hulse"].map(|name| scratch.path().join(name));
    let kafkas = [
        Kafka::start(workspace, &data[0], "log.flush.interval.messages=1")?,
        Kafka::start(workspace, &data[1], "")?,
    ];
    let hulse = Broker::start(&tool, &data[2])?;
    let pids = [kafkas[0].server.pid(), kafkas[1].server.pid(), hulse.pid()];
    syncs::verify_broker(SIDES[2], &[hulse.pid()], &tool, &["--url", &hulse.url])?;
    for (side, kafka) in kafkas.iter().enumerate() {
        let requests = options.warm_up_requests;
        produce(kafka, "single", requests, "batch.size=0 linger.ms=0")?;
        consume(kafka, "single", requests, &["--fetch-size=1500"])?;
        verify_syncs(SIDES[side], kafka, &data[side], side == 0)?;
    }
    runner::compare(&SIDES, |runner| {
        runner.alternate(WARM_UP..=options.rounds, |round| {
            let _suspended = SuspendGuard::all_but(&pids, round.side)?;
            let batch = match kafkas.get(round.side) {
                Some(kafka) => kafka_turn(kafka, options.messages, round)?,
                None => hulse_turn(workspace, &hulse, scratch.path(), options.messages, round)?,
            };
            round.add("mean batch", batch, "messages");
            let peak = monitor::memory_mib(pids[round.side], "VmHWM:")?;
            round.add_with(runner::highest, "peak memory", peak, "MiB");
            monitor::wait_until_smaller(&data[round.side], KEPT_MIB[round.side])
        })
    })
}

fn verify_syncs(name: &str, kafka: &Kafka, data: &Path, should_sync: bool) -> Result<()> {
    // Kafka also syncs its metadata log, on a timer.
    let segment = data.join("data/single-0/00000000000000000000.log");
    let send = || produce(kafka, "single", SENDS as u64, ONE_AT_A_TIME).map(drop);
    let count = syncs::count(&[kafka.server.pid()], Some(&segment), send)?[0];
    let seen = format!("{name}: {count} syncs for {SENDS} sequential sends");
    match should_sync {
        true => ensure!(count >= SENDS, "{seen} are too few"),
        false => ensure!(count == 0, "{seen} are too many"),
    }
    println!("{seen}");
    Ok(())
}

/// Returns the mean number of messages in a batch.
fn kafka_turn(kafka: &Kafka, messages: u64, round: &mut Round<'_>) -> Result<f64> {
    let (pid, topic) = (kafka.server.pid(), &format!("t{}", round.number));
    let admin = |verb| run_checked(kafka.tool("TopicCommand", topic).arg(verb), LONG_TIMEOUT);
    admin("--create")?;
    let batches = format!("batch.size={BATCH_BYTES} linger.ms={BATCH_MILLIS}");
    let batch = record(round, "publish", pid, messages, || {
        produce(kafka, topic, messages, &batches)
    })?;
    record(round, "consume", pid, messages, || {
        consume(kafka, topic, messages, &[])
    })?;
    admin("--delete")?;
    Ok(batch)
}

/// Returns the mean number of messages in a request.
fn produce(kafka: &Kafka, topic: &str, messages: u64, properties: &str) -> Result<f64> {
    // Without a file, the tool spends its time on a random payload for each message.
    let payload = kafka.server.directory().join("payload");
    std::fs::write(&payload, "x".repeat(MESSAGE_BYTES))?;
    let mut tool = kafka.tool("ProducerPerformance", topic);
    tool.arg(format!("--num-records={messages}"));
    tool.arg("--payload-file").arg(payload);
    tool.args(["--throughput=-1", "--print-metrics", "--command-property"]);
    let output = run_checked(tool.args(properties.split(' ')), LONG_TIMEOUT)?;
    let errors = metric(&output, "record-error-total")?;
    ensure!(errors == 0.0, "{errors} sends failed");
    metric(&output, "records-per-request-avg")
}

fn consume(kafka: &Kafka, topic: &str, messages: u64, options: &[&str]) -> Result<()> {
    let mut tool = kafka.tool("ConsumerPerformance", topic);
    tool.arg(format!("--num-records={messages}"));
    tool.args(["--timeout=60000", "--print-metrics"]);
    let output = run_checked(tool.args(options), LONG_TIMEOUT)?;
    let count = metric(&output, "records-consumed-total")?;
    ensure!(count >= messages as f64, "only {count} messages arrived");
    Ok(())
}

/// Reads a line `GROUP:NAME:{TAGS} : VALUE`. Kafka's tools exit with success also if messages fail.
fn metric(output: &str, name: &str) -> Result<f64> {
    let line = output.lines().find(|it| it.split(':').nth(1) == Some(name));
    let value = line.and_then(|it| it.rsplit(' ').next()?.replace(',', ".").parse().ok());
    value.with_context(|| format!("the tool did not print {name}:\n{output}"))
}

/// Like [`kafka_turn`].
fn hulse_turn(
    workspace: &Workspace,
    hulse: &Broker,
    scratch: &Path,
    messages: u64,
    round: &mut Round<'_>,
) -> Result<f64> {
    let topic = format!("t{}", round.number);
    let admin = |method, rest| {
        let path = format!("persistent/public/default/{topic}{rest}");
        call_v2(&hulse.endpoints(), method, &path, "")
    };
    admin("PUT", "")?;
    admin("PUT", "/subscription/s")?;
    let produce = format!(
        "produce -r 10000000 -o 10000 -s {MESSAGE_BYTES} -bb {BATCH_BYTES} -b {BATCH_MILLIS}"
    );
    for (phase, arguments) in [("publish", &*produce), ("consume", "consume -ss s")] {
        let mut perf = Command::new(workspace.root.join("oracle/pulsar"));
        perf.arg("perf").arg(scratch).args(arguments.split(' '));
        perf.args(["-m", &messages.to_string(), &topic]);
        perf.envs([("URL", &*hulse.url), ("WEB", &hulse.http), ("HEAP", "2g")]);
        record(round, phase, hulse.pid(), messages, || {
            run_checked(&mut perf, LONG_TIMEOUT)
        })?;
    }
    let entries = admin("GET", "/internalStats")?["entriesAddedCounter"].as_f64();
    admin("DELETE", "?force=true")?;
    Ok(messages as f64 / entries.context("the topic has no count of entries")?)
}

/// Records a server's figures while a client runs.
fn record<T>(
    round: &mut Round<'_>,
    phase: &str,
    pid: u32,
    messages: u64,
    client: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (before, monitor) = (monitor::compiler_time(pid)?, Monitor::start(pid));
    let output = client()?;
    let mut usage = monitor.finish();
    round.add(
        phase,
        messages as f64 * usage.share_per_second,
        "messages/s",
    );
    let name = format!("{phase}, server CPU");
    round.add(&name, usage.micros_each(messages), "µs/message");
    let compiling = monitor::compiler_time(pid)? - before;
    usage.server = usage.server.saturating_sub(compiling);
    let name = format!("{name} without the JVM's compilers");
    round.add(&name, usage.micros_each(messages), "µs/message");
    Ok(output)
}
