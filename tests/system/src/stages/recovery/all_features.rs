//! Restores the metadata store by the manual's steps, after every feature has moved on from the backup.

use super::operators::{broker, check, expect_intact, wait_for_problem};
use super::{BROKER_SETTINGS, Cluster};
use crate::support::{admin, eventually, with_client};
use anyhow::{Context, Result, ensure};
use hulse_client::{Client, InitialPosition, TransactionId};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use xtask::prepare;

const NAMESPACE: &str = "public/all";
const HOUR: Duration = Duration::from_secs(3600);

pub(super) fn run(cluster: &mut Cluster) -> Result<()> {
    let (etcdctl, objects) = (prepare::etcdctl()?, tempfile::tempdir()?);
    let features = [
        "transactionCoordinatorEnabled=true",
        "brokerDeduplicationEnabled=true",
        "brokerDeduplicationEntriesInterval=5",
        "managedLedgerOffloadDriver=filesystem",
        "managedLedgerOffloadDeletionLagMs=0",
        &format!("fileSystemURI=file://{}", objects.path().display()),
    ];
    (0..2).try_for_each(|_| cluster.add_hulse_bookie(&[]))?;
    let settings = [&BROKER_SETTINGS[..], &features].concat();
    cluster.broker = Some(
        cluster
            .metadata
            .start_hulse_broker(&cluster.hulse, &settings)?,
    );
    admin::create_namespace(cluster.broker()?, NAMESPACE, 1, json!({}))?;
    for topic in ["orders", "cold", "unused"] {
        call(cluster, "PUT", topic, "")?;
    }
    for topic in ["orders", "cold"] {
        call(cluster, "PUT", &format!("{topic}/subscription/old"), "")?;
    }
    transact(cluster, 0..6)?;
    call(cluster, "PUT", "orders/unload", "")?;
    add_schema(cluster, "id")?;
    publish(cluster, "cold", 0..220)?;
    publish(cluster, "table", 0..219)?;
    compact(cluster)?;
    publish(cluster, "deleted", 0..3)?;

    let backup = cluster.metadata.back_up(&etcdctl)?;
    call(cluster, "DELETE", "deleted?force=true", "")?;
    add_schema(cluster, "refund")?;
    publish(cluster, "cold", 220..300)?;
    publish(cluster, "table", 219..220)?;
    compact(cluster)?;
    offload(cluster)?;
    // From here on, the bookies keep what is trimmed, so the restore brings it back.
    for bookie in &mut cluster.bookies {
        bookie.set("gcWaitTime=3600000");
        bookie.restart()?;
    }
    for round in 1..=3 {
        broker(cluster)?.restart()?;
        transact(cluster, 6 + 20 * (round - 1)..6 + 20 * round)?;
    }
    call(cluster, "POST", "orders/subscription/old/skip_all", "")?;
    eventually(|| {
        let ledgers = call(cluster, "GET", "orders/internalStats", "")?["ledgers"].take();
        ensure!(ledgers.get(2).is_none(), "not trimmed: {ledgers}");
        Ok(())
    })?;
    let open = with_client(cluster.broker()?, async |client| send(client, 66).await)?;
    publish(cluster, "unused", 0..3)?;
    publish(cluster, "newer", 0..3)?;
    publish(cluster, "orders-old-DLQ", 0..3)?;

    broker(cluster)?.kill()?;
    cluster.bookies.iter_mut().try_for_each(|it| it.kill())?;
    cluster.metadata.restore(&etcdctl, &backup)?;
    cluster.run(&["begin-restore"])?;
    for bookie in &mut cluster.bookies {
        cluster.metadata.restart_bookie(bookie)?;
    }
    let report = eventually(|| cluster.run(&["accept-restore"]))?;
    ensure!(!report.contains("lost"), "{report}");
    ensure!(report.contains("persistent://public/all/newer"), "{report}");
    ensure!(report.contains("persistent/deleted): skipped"), "{report}");
    broker(cluster)?.restart()?;
    verify(cluster, open).with_context(|| format!("after the report {report}"))
}

fn verify(cluster: &Cluster, open: TransactionId) -> Result<()> {
    // Retention keeps the entries that have come back, of which none may be aborted.
    let retention = json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": -1});
    let path = format!("/admin/v2/namespaces/{NAMESPACE}/retention");
    admin::call(cluster.broker()?, "POST", &path, &retention.to_string())?;
    with_client(cluster.broker()?, async |client| {
        Ok(client.resume_transaction(open).commit().await?)
    })?;
    transact(cluster, 67..69)?;
    expect(cluster, "orders", "old", [66, 68])?;
    expect(cluster, "orders", "new", (0..69).step_by(2))?;
    expect(cluster, "unused", "new", 0..3)?;
    expect(cluster, "newer", "new", 0..3)?;
    expect(cluster, "orders-old-DLQ", "new", 0..3)?;
    // Deduplication knows the newer messages too.
    publish(cluster, "cold", 0..310)?;
    expect(cluster, "cold", "old", 0..310)?;
    let keys = with_client(cluster.broker()?, async |client| {
        Ok(client
            .table_view(name("table"))
            .open()
            .await?
            .snapshot()?
            .len())
    })?;
    ensure!(keys == 220, "the table has {keys} keys");
    add_schema(cluster, "charge")?;
    for (version, field) in ["id", "refund", "charge"].iter().enumerate() {
        let path = format!("/admin/v2/schemas/{NAMESPACE}/cold/schema/{version}");
        let schema = admin::call(cluster.broker()?, "GET", &path, "")?;
        ensure!(schema["data"].to_string().contains(field), "{schema}");
    }
    wait_for_problem(cluster, "underReplicated", false)?;
    admin::call(cluster.broker()?, "GET", "/admin/v2/brokers/health", "")?;
    expect_intact(cluster)
}

fn name(topic: &str) -> String {
    format!("persistent://{NAMESPACE}/{topic}")
}

fn call(cluster: &Cluster, method: &str, path: &str, body: &str) -> Result<Value> {
    let path = format!("/admin/v2/persistent/{NAMESPACE}/{path}");
    admin::call(cluster.broker()?, method, &path, body)
}

/// Each number is the key, the payload and the sequence id of a message.
fn publish(cluster: &Cluster, topic: &str, numbers: Range<u64>) -> Result<()> {
    with_client(cluster.broker()?, async |client| {
        let producer = client.producer(name(topic)).name("p").create().await?;
        for number in numbers {
            let message = producer.message(number.to_string()).key(number.to_string());
            message.sequence_id(number).send().await?;
        }
        Ok(())
    })
}

/// Sends a number in a transaction that stays open.
async fn send(client: &Client, number: u64) -> Result<TransactionId> {
    let transaction = client.transaction(HOUR).await?;
    let producer = client.producer(name("orders")).create().await?;
    producer
        .message(number.to_string())
        .transaction(&transaction)
        .send()
        .await?;
    producer.close().await?;
    Ok(transaction.id())
}

/// Commits the even numbers, and aborts the others.
fn transact(cluster: &Cluster, numbers: Range<u64>) -> Result<()> {
    with_client(cluster.broker()?, async |client| {
        for number in numbers {
            let transaction = client.resume_transaction(send(client, number).await?);
            match number % 2 {
                0 => transaction.commit().await?,
                _ => transaction.abort().await?,
            }
        }
        Ok(())
    })
}

fn add_schema(cluster: &Cluster, field: &str) -> Result<()> {
    let field = json!({"name": field, "type": "int", "default": 0});
    let record = json!({"type": "record", "name": "R", "fields": [field]});
    let body = json!({"type": "AVRO", "schema": record.to_string(), "properties": {}});
    let path = format!("/admin/v2/schemas/{NAMESPACE}/cold/schema");
    admin::call(cluster.broker()?, "POST", &path, &body.to_string()).map(drop)
}

fn run_to_success(cluster: &Cluster, path: &str, body: &str) -> Result<()> {
    call(cluster, "PUT", path, body)?;
    eventually(|| {
        let status = call(cluster, "GET", path, "")?;
        ensure!(status["status"] == "SUCCESS", "{path}: {status}");
        Ok(())
    })
}

fn compact(cluster: &Cluster) -> Result<()> {
    run_to_success(cluster, "table/compaction", "")
}

/// Waits until only the object store has the backlog.
fn offload(cluster: &Cluster) -> Result<()> {
    let end = json!({"ledgerId": i64::MAX, "entryId": 0});
    run_to_success(cluster, "cold/offload", &end.to_string())?;
    eventually(|| {
        let ledgers = call(cluster, "GET", "cold/internal-info", "")?["ledgers"].take();
        ensure!(ledgers[8]["bookkeeperDeleted"] == true, "{ledgers}");
        let orphans = check(cluster, &[])?.1["orphanedOnBookies"].take();
        ensure!(orphans == json!([]), "{orphans}");
        Ok(())
    })
}

/// Checks what a subscription gets, up to the last of these numbers.
fn expect(
    cluster: &Cluster,
    topic: &str,
    subscription: &str,
    all: impl IntoIterator<Item = u64>,
) -> Result<()> {
    let all = Vec::from_iter(all.into_iter().map(|it| it.to_string()));
    let received = with_client(cluster.broker()?, async |client| {
        let consumer = client.consumer(subscription).topic(name(topic));
        let consumer = consumer
            .initial_position(InitialPosition::Earliest)
            .subscribe()
            .await?;
        let mut received = Vec::new();
        while received.last() != all.last() {
            received.push(String::from_utf8(
                consumer.receive().await?.payload().to_vec(),
            )?);
        }
        Ok(received)
    })?;
    ensure!(
        received == all,
        "{subscription} of {topic} has got {received:?}"
    );
    Ok(())
}
