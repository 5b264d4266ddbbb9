//! The part `full-stores` of `cargo xtask test recovery`: fills the bookies and frees them again
//! without a writable ledger, then does what a full etcd still allows.

use super::Cluster;
use crate::support::cluster::set_no_space_alarm;
use crate::support::{admin, eventually};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::{Process, free_port};
use serde_json::{Value, json};
use std::io::{Seek, Write};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;
use xtask::run::{Outcome, run_captured, run_checked};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const NAMESPACE: &str = "public/full";
const NO_BOOKIES: &str = "not enough bookies";
const NO_SPACE: &str = "the metadata store is full";

/// Small frames allow small segments.
const BOOKIE_SETTINGS: [&str; 3] = [
    "nettyMaxFrameSizeBytes=200000",
    "hulse.diskSpaceMb=16",
    "diskCheckInterval=100",
];

/// Ledgers do not roll over, so all of a topic's space is in its last one.
const BROKER_SETTINGS: [&str; 4] = [
    "backlogQuotaCheckIntervalInSeconds=1",
    "metadataStoreSessionTimeoutMillis=4000",
    "brokerDeleteInactiveTopicsEnabled=false",
    "brokerDeduplicationEnabled=true",
];

/// The messages that fill the bookies: more than they hold.
const FILLERS: usize = 400;
const FILLER_BYTES: usize = 50_000;

/// A topic, and an admin call on it that must leave it without a ledger.
const WAYS_TO_FREE: [(&str, &str, &str); 10] = [
    ("ttl", "POST", "/messageTTL?messageTTL=1"),
    ("quota", "POST", "/backlogQuota"),
    ("retained", "DELETE", "/retention"),
    ("compacted", "POST", "/subscription/sub/skip_all"),
    ("skipped", "POST", "/subscription/sub/skip/10"),
    ("cleared", "POST", "/subscription/sub/skip_all"),
    ("expired", "POST", "/subscription/sub/expireMessages/1"),
    (
        "reset",
        "POST",
        "/subscription/sub/resetcursor/9000000000000",
    ),
    ("unsubscribed", "DELETE", "/subscription/sub"),
    ("truncated", "DELETE", "/truncate"),
];

pub(super) fn run(cluster: &mut Cluster) -> Result<()> {
    cluster.add_hulse_bookie(&BOOKIE_SETTINGS)?;
    cluster.add_hulse_bookie(&BOOKIE_SETTINGS)?;
    start_broker_with_topics(cluster)?;
    full_bookies(cluster)?;
    full_metadata_store(cluster)
}

/// Apache's bookies are switched to read-only instead of being filled.
pub(super) fn run_on_apache_bookies(cluster: &mut Cluster) -> Result<()> {
    let ports = [free_port()?, free_port()?];
    for port in ports {
        cluster.add_apache_bookie(&[
            "httpServerEnabled=true",
            "httpServerClass=org.apache.bookkeeper.http.vertx.VertxHttpServer",
            "httpServerHost=127.0.0.1",
            &format!("httpServerPort={port}"),
        ])?;
    }
    let set_read_only = |is_read_only: bool| {
        let body = json!({"readOnly": is_read_only}).to_string();
        ports.iter().try_for_each(|port| {
            let url = format!("http://127.0.0.1:{port}/api/v1/bookie/state/readonly");
            eventually(|| admin::call_url(url.clone(), "PUT", &body)).map(drop)
        })
    };
    start_broker_with_topics(cluster)?;
    set_read_only(true)?;
    free_topics(cluster)?;
    set_read_only(false)?;
    produce(cluster, "acked", 10..12)?;
    consume(cluster, "acked", "sub", 10..12)
}

fn start_broker_with_topics(cluster: &mut Cluster) -> Result<()> {
    let broker = (cluster.metadata).start_hulse_broker(&cluster.hulse, &BROKER_SETTINGS)?;
    admin::create_namespace(&broker, NAMESPACE, 1, json!({}))?;
    cluster.broker = Some(broker);
    call_with(cluster, "PUT", "split", "/partitions", json!(2))?;
    let freed = WAYS_TO_FREE.map(|(topic, ..)| topic);
    for topic in freed.iter().chain(&["idle", "acked", "deleted", "split"]) {
        call(cluster, "PUT", topic, "/subscription/sub")?;
        produce(cluster, topic, 0..10)?;
    }
    let retention = json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": -1});
    call_with(cluster, "POST", "retained", "/retention", retention)?;
    call(cluster, "PUT", "compacted", "/compaction")?;
    eventually(|| {
        let status = call(cluster, "GET", "compacted", "/compaction")?;
        ensure!(status["status"] == "SUCCESS", "{status}");
        Ok(())
    })?;
    consume(cluster, "idle", "sub", 0..10)?;
    consume(cluster, "acked", "sub", 0..2)?;
    Ok(())
}

/// Empties each topic of [`start_broker_with_topics`] in its own way, while no bookie is writable.
fn free_topics(cluster: &mut Cluster) -> Result<()> {
    wait_for_reason(cluster, "idle", "no-new-ledger", NO_BOOKIES)?;
    expect_blocked(cluster, "notEnoughBookies", NO_BOOKIES)?;
    // The cursor's open ledger and the consumed open ledger take no more writes.
    consume(cluster, "acked", "sub", 2..4)?;
    wait_until_empty(cluster, "idle")?;

    // The new owner has to recover the open ledgers on full bookies.
    restart_broker(cluster)?;
    wait_for_reason(cluster, "acked", "no-new-ledger", NO_BOOKIES)?;
    consume(cluster, "acked", "new", 0..10)?;
    consume(cluster, "acked", "sub", 4..6)?;
    call(cluster, "PUT", "acked", "/unload")?;
    consume(cluster, "acked", "sub", 6..10)?;
    call(cluster, "DELETE", "deleted", "?force=true")?;
    call(cluster, "DELETE", "split", "/truncate")?;
    consume(cluster, "retained", "sub", 0..10)?;
    for (topic, method, path) in WAYS_TO_FREE {
        let quota = json!({"limitSize": 1, "policy": "consumer_backlog_eviction"});
        let body = if topic == "quota" { quota } else { Value::Null };
        call_with(cluster, method, topic, path, body)?;
    }
    // Without subscriptions, a topic keeps its data for the next one.
    call(cluster, "DELETE", "unsubscribed", "/truncate")?;
    // Loading checks the TTL at once.
    call(cluster, "PUT", "ttl", "/unload")?;
    let freed = WAYS_TO_FREE.map(|(topic, ..)| topic);
    for topic in freed
        .iter()
        .chain(&["acked", "split-partition-0", "split-partition-1"])
    {
        wait_until_empty(cluster, topic)?;
    }
    Ok(())
}

fn full_bookies(cluster: &mut Cluster) -> Result<()> {
    call(cluster, "PUT", "large", "/subscription/sub")?;
    let mut filler = Filler::start(cluster)?;
    wait_for_reason(cluster, "large", "no-new-ledger", NO_BOOKIES)?;
    eventually(|| {
        let errors = std::fs::read_to_string(filler.errors.path())?;
        ensure!(errors.contains(NO_BOOKIES), "the producer says: {errors}");
        Ok(())
    })?;

    free_topics(cluster)?;
    let status = cluster.status()?.to_string();
    ensure!(status.contains("read-only"), "none is full: {status}");

    // Acknowledging frees the bookies, so the producer can send the rest.
    let received = receive(cluster, "large", "sub", FILLERS)?;
    let numbers = received.lines().map(|line| line.trim().parse().ok());
    ensure!(numbers.eq((0..FILLERS).map(Some)), "messages are missing");
    ensure!(filler.process.wait()?.success(), "the producer has failed");
    wait_until_unblocked(cluster, "large")
}

fn full_metadata_store(cluster: &mut Cluster) -> Result<()> {
    for topic in ["open", "closed", "unloaded"] {
        call(cluster, "PUT", topic, "/subscription/sub")?;
    }
    call(cluster, "PUT", "open", "/subscription/late")?;
    call(cluster, "PUT", "unloaded", "/unload")?;
    produce(cluster, "open", 0..5)?;
    consume(cluster, "open", "sub", 0..2)?;

    set_no_space_alarm(&cluster.metadata, true)?;
    expect_blocked(cluster, "metadataStoreNotWritable", NO_SPACE)?;
    wait_for_reason(cluster, "closed", "no-new-ledger", NO_SPACE)?;
    wait_for_reason(cluster, "unloaded", "cannot-open", NO_SPACE)?;
    // Open ledgers need no metadata, but a cursor without one cannot be stored.
    produce(cluster, "open", 5..10)?;
    consume(cluster, "open", "sub", 2..8)?;
    let errors = try_receive(cluster, "open", "late", 1)?.errors;
    ensure!(errors.contains(NO_SPACE), "the consumer says: {errors}");
    wait_for_reason(cluster, "open", "acks-not-stored", NO_SPACE)?;

    set_no_space_alarm(&cluster.metadata, false)?;
    for topic in ["open", "closed", "unloaded"] {
        wait_until_unblocked(cluster, topic)?;
    }
    produce(cluster, "closed", 0..1)?;
    call(cluster, "PUT", "open", "/unload")?;
    consume(cluster, "open", "sub", 8..10)
}

/// A producer of the topic `large`, which runs in the background.
struct Filler {
    process: Process,
    errors: tempfile::NamedTempFile,
}

impl Filler {
    fn start(cluster: &Cluster) -> Result<Filler> {
        let (mut input, errors) = (tempfile::tempfile()?, tempfile::NamedTempFile::new()?);
        let padding = " ".repeat(FILLER_BYTES);
        for number in 0..FILLERS {
            writeln!(input, "{number}{padding}")?;
        }
        input.rewind()?;
        let mut command = client(cluster, "produce", "large")?;
        command.stdin(input).stdout(Stdio::null());
        let process = Process::spawn(command.stderr(errors.reopen()?))?;
        Ok(Filler { process, errors })
    }
}

fn restart_broker(cluster: &mut Cluster) -> Result<()> {
    let broker = cluster.broker.as_mut().context("no broker runs")?;
    broker.server.kill()?;
    broker.server.restart()
}

fn client(cluster: &Cluster, verb: &str, topic: &str) -> Result<Command> {
    cluster.client(verb, &format!("{NAMESPACE}/{topic}"))
}

fn produce(cluster: &Cluster, topic: &str, numbers: Range<usize>) -> Result<()> {
    let mut command = client(cluster, "produce", topic)?;
    command.args(numbers.map(|number| format!("-m{number}")));
    run_checked(&mut command, COMMAND_TIMEOUT).map(drop)
}

fn try_receive(
    cluster: &Cluster,
    topic: &str,
    subscription: &str,
    count: usize,
) -> Result<Outcome> {
    let mut command = client(cluster, "consume", topic)?;
    command.args(["-p", "earliest", "-s", subscription, &format!("-n{count}")]);
    run_captured(&mut command, COMMAND_TIMEOUT)
}

/// Fails unless every acknowledgement gets its receipt.
fn receive(cluster: &Cluster, topic: &str, subscription: &str, count: usize) -> Result<String> {
    let outcome = try_receive(cluster, topic, subscription, count)?;
    let is_confirmed = outcome.success && !outcome.errors.contains("rejected");
    ensure!(is_confirmed, "{topic}: {}", outcome.errors);
    Ok(outcome.output)
}

fn consume(
    cluster: &Cluster,
    topic: &str,
    subscription: &str,
    numbers: Range<usize>,
) -> Result<()> {
    let output = receive(cluster, topic, subscription, numbers.len())?;
    let expected: String = numbers.map(|number| format!("{number}\n")).collect();
    ensure!(output == expected, "{topic} has returned {output:?}");
    Ok(())
}

fn call(cluster: &Cluster, method: &str, topic: &str, path: &str) -> Result<Value> {
    call_with(cluster, method, topic, path, Value::Null)
}

fn call_with(
    cluster: &Cluster,
    method: &str,
    topic: &str,
    path: &str,
    body: Value,
) -> Result<Value> {
    let path = format!("/admin/v2/persistent/{NAMESPACE}/{topic}{path}");
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    admin::call(cluster.broker()?, method, &path, &body)
}

fn wait_until_empty(cluster: &Cluster, topic: &str) -> Result<()> {
    eventually(|| {
        let stats = call(cluster, "GET", topic, "/internalStats")?;
        ensure!(stats["totalSize"] == 0, "{topic} is not empty: {stats}");
        Ok(())
    })
}

fn why(cluster: &Cluster, topic: &str) -> Result<Vec<Value>> {
    let path = format!("/hulse/why/persistent/{NAMESPACE}/{topic}");
    let all = admin::call(cluster.broker()?, "GET", &path, "")?;
    Ok(serde_json::from_value(all)?)
}

fn wait_for_reason(cluster: &Cluster, topic: &str, reason: &str, cause: &str) -> Result<()> {
    eventually(|| {
        let all = why(cluster, topic)?;
        let is_match =
            |it: &Value| it["reason"] == reason && it["text"].to_string().contains(cause);
        ensure!(all.iter().any(is_match), "{topic}: {all:?}");
        Ok(())
    })
}

fn wait_until_unblocked(cluster: &Cluster, topic: &str) -> Result<()> {
    eventually(|| {
        let all = why(cluster, topic)?;
        let is_fine = |it: &Value| it["reason"] == "caught-up" || it["reason"] == "no-consumer";
        ensure!(all.iter().all(is_fine), "{topic}: {all:?}");
        Ok(())
    })
}

/// Waits until `hulse cluster status` and the health check name the problem.
fn expect_blocked(cluster: &Cluster, kind: &str, cause: &str) -> Result<()> {
    eventually(|| {
        let problem = cluster.status()?["problems"][0].take();
        ensure!(
            problem["kind"] == kind && problem["blocksWrites"] == true,
            "{problem}"
        );
        for path in ["health", "health?details=true"] {
            let answer = admin::call(
                cluster.broker()?,
                "GET",
                &format!("/admin/v2/brokers/{path}"),
                "",
            );
            let answer = format!("{answer:?}");
            ensure!(
                answer.contains(": 503 ") && answer.contains(cause),
                "{answer}"
            );
        }
        Ok(())
    })
}
