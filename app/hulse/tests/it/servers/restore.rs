//! Ledgers that were open at a backup have gone on. What they say must agree with what survives.

use crate::servers::support::*;
use hulse_auto_recovery::{Store, ledger};
use hulse_client::Client;
use hulse_metadata_store::Expect;
use hulse_model::paths::ledgers;
use hulse_test_servers::{Broker, Metadata, MetadataKind};
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;

pub const TOPIC: &str = "pulsar/system/evolving";

/// Returns the last sequence id that the broker knew before.
pub fn publish(broker: &Broker, numbers: Range<u64>) -> Option<u64> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let producer = client.producer(TOPIC).name("p").create().await.unwrap();
        let known = producer.last_sequence_id();
        for number in numbers {
            let message = producer.message(number.to_string()).sequence_id(number);
            message.send().await.unwrap();
        }
        client.close().await;
        known
    })
}

fn add_schema(broker: &Broker, field: &str) {
    let field = json!({"name": field, "type": "int", "default": 0});
    let record = json!({"type": "record", "name": "R", "fields": [field]});
    let body = json!({"type": "AVRO", "schema": record.to_string(), "properties": {}});
    let path = format!("/admin/v2/schemas/{TOPIC}/schema");
    let (status, text) = http(&broker.http, "POST", &path, &body.to_string());
    assert!(status < 300, "{text}");
}

#[test]
#[ignore = "needs ZooKeeper"]
fn newer_messages_are_not_stored_again_and_no_schema_version_is_used_twice() {
    let mut store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let settings = [
        "brokerDeduplicationEnabled=true",
        "brokerDeduplicationEntriesInterval=1",
        "managedLedgerMaxEntriesPerLedger=20",
        "managedLedgerMinLedgerRolloverTimeMinutes=0",
        "metadataStoreSessionTimeoutMillis=4000",
    ];
    let mut bookie = spawn_bookie(&store, &["zkTimeout=4000"]);
    let mut broker = spawn_broker(&store, &settings);
    wait_until_ready([&mut bookie, &mut broker.server]);
    let subscription = format!("/admin/v2/persistent/{TOPIC}/subscription/s");
    assert_eq!(http(&broker.http, "PUT", &subscription, "").0, 204);
    publish(&broker, 0..10);
    add_schema(&broker, "id");
    // ZooKeeper needs no tool for this.
    let backup = store.back_up(Path::new("")).unwrap();
    add_schema(&broker, "refund");
    publish(&broker, 10..50);
    broker.server.kill().unwrap();
    bookie.kill().unwrap();

    store.restore(Path::new(""), &backup).unwrap();
    let run = |command| hulse(&["cluster", command, "--metadata-store", store.url()]);
    eventually(|| run("begin-restore").is_ok());
    bookie.restart().unwrap();
    eventually(|| run("accept-restore").is_ok());
    broker.server.restart().unwrap();
    wait_until_healthy(&broker.http);

    assert_eq!(publish(&broker, 0..60), Some(49));
    let received = hulse(&["consume", TOPIC, "-ss", "-n60", "--url", &broker.url]).unwrap();
    assert!(
        received.lines().eq((0..60).map(|it| it.to_string())),
        "{received}"
    );
    add_schema(&broker, "charge");
    for (version, field) in ["id", "refund", "charge"].iter().enumerate() {
        let path = format!("/admin/v2/schemas/{TOPIC}/schema/{version}");
        let (_, schema) = http(&broker.http, "GET", &path, "");
        assert!(schema.contains(&format!(r#"\"{field}\""#)), "{schema}");
    }
    run("check").unwrap();
}

/// Makes the store look like a backup from the moment at which the newest ledger of the schema had its id, but
/// no metadata yet. `create_later_ledger` creates one with a higher id.
async fn back_up_while_adding_schema(
    store: &Metadata,
    add_schema: impl FnOnce(),
    create_later_ledger: impl FnOnce(),
) {
    let options = hulse_remote_metadata::Options::default();
    let remote = hulse_remote_metadata::connect(store.url(), &options).await;
    let keys = Store::new(remote.unwrap(), ledgers::ROOT);
    let path = format!("/schemas/{TOPIC}");
    let (locator, before) = (keys.get(&path).await.unwrap(), ledger::ids(&keys).await);
    add_schema();
    let mut added = ledger::ids(&keys).await.unwrap();
    added.retain(|id| !before.as_ref().unwrap().contains(id));
    create_later_ledger();

    let suspension = hulse_auto_recovery::restore::suspend(&keys, "test", None).await;
    suspension.unwrap();
    for id in added {
        let path = ledgers::ledger_path(id);
        assert!(keys.delete(&path, Expect::Anything).await.unwrap());
    }
    match locator {
        Some((value, _)) => _ = keys.write(&path, value, Expect::Anything).await.unwrap(),
        None => _ = keys.delete(&path, Expect::Anything).await.unwrap(),
    }
}

#[test]
#[ignore = "needs ZooKeeper"]
fn a_schema_version_that_was_being_stored_during_the_backup_is_kept() {
    let store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let mut bookie = spawn_bookie(&store, &["zkTimeout=4000"]);
    let mut broker = spawn_broker(&store, &["metadataStoreSessionTimeoutMillis=4000"]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    publish(&broker, 0..1);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // The first version has no history that it could continue.
    for (version, field) in ["id", "refund"].into_iter().enumerate() {
        runtime.block_on(back_up_while_adding_schema(
            &store,
            || add_schema(&broker, field),
            || produce(&broker, field, "m"),
        ));
        broker.server.kill().unwrap();
        let accept = ["cluster", "accept-restore", "--metadata-store", store.url()];
        eventually(|| hulse(&accept).is_ok());
        broker.server.restart().unwrap();
        wait_until_healthy(&broker.http);
        let path = format!("/admin/v2/schemas/{TOPIC}/schema/{version}");
        let (_, schema) = http(&broker.http, "GET", &path, "");
        assert!(schema.contains(&format!(r#"\"{field}\""#)), "{schema}");
    }
}

/// The backup has a TTL of a second and no retention, which were changed before the messages came.
#[test]
#[ignore = "needs ZooKeeper"]
fn the_policies_of_the_backup_delete_nothing_until_the_restore_is_finished() {
    let mut store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let mut bookie = spawn_bookie(&store, &["zkTimeout=4000"]);
    let mut broker = spawn_broker(&store, &["metadataStoreSessionTimeoutMillis=4000"]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    let change = |method, path: &str, body| {
        let (status, text) = http(&broker.http, method, &format!("/admin/v2/{path}"), body);
        assert!(status < 300, "{text}");
    };
    change("PUT", "namespaces/pulsar/other", "{}");
    for topic in [TOPIC, "pulsar/other/t"] {
        change("PUT", &format!("persistent/{topic}/subscription/s"), "");
    }
    change("POST", "namespaces/pulsar/system/messageTTL", "1");
    let backup = store.back_up(Path::new("")).unwrap();
    change("DELETE", "namespaces/pulsar/system/messageTTL", "");
    publish(&broker, 0..10);
    broker.server.kill().unwrap();
    bookie.kill().unwrap();

    store.restore(Path::new(""), &backup).unwrap();
    let run = |arguments: &[&str]| {
        hulse(&[&["cluster"], arguments, &["--metadata-store", store.url()]].concat())
    };
    eventually(|| run(&["begin-restore"]).is_ok());
    assert!(
        run(&["finish-restore"])
            .unwrap_err()
            .contains("not accepted")
    );
    bookie.restart().unwrap();
    eventually(|| run(&["accept-restore"]).is_ok());
    broker.server.restart().unwrap();
    wait_until_healthy(&broker.http);

    let backlog = || {
        let path = format!("/admin/v2/persistent/{TOPIC}/stats");
        let (_, stats) = http(&broker.http, "GET", &path, "");
        serde_json::from_str::<Value>(&stats).unwrap()["subscriptions"]["s"]["msgBacklog"].clone()
    };
    let held_namespaces = || {
        let status: Value = serde_json::from_str(&run(&["status", "--json"]).unwrap()).unwrap();
        let holds = status["holds"].as_array().unwrap().iter();
        Vec::from_iter(holds.map(|hold| hold["namespace"].as_str().unwrap().to_owned()))
    };
    assert_eq!(backlog(), 10);
    let (_, metrics) = http(&broker.http, "GET", "/metrics", "");
    assert!(metrics.contains("hulse_topic_held{"), "{metrics}");
    assert_eq!(held_namespaces(), ["pulsar/other", "pulsar/system"]);
    let mistyped = run(&["finish-restore", "--namespace", "pulsar/othre"]);
    assert!(mistyped.unwrap_err().contains("pulsar/othre"));
    run(&["finish-restore", "--namespace", "pulsar/other"]).unwrap();
    assert_eq!(held_namespaces(), ["pulsar/system"]);
    assert_eq!(backlog(), 10);
    run(&["finish-restore"]).unwrap();
    assert!(held_namespaces().is_empty());
    let unload = format!("/admin/v2/persistent/{TOPIC}/unload");
    assert_eq!(http(&broker.http, "PUT", &unload, "").0, 204);
    eventually(|| backlog() == 0);
}

/// Sends the numbers to a topic, and acknowledges the first `acked` of its backlog on the subscription `s`.
fn send_and_ack(broker: &Broker, topic: &str, numbers: Range<u64>, acked: usize) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let consumer = client.consumer("s").topic(topic).subscribe().await.unwrap();
        let producer = client.producer(topic).create().await.unwrap();
        for number in numbers {
            producer.message(number.to_string()).send().await.unwrap();
        }
        for _ in 0..acked {
            consumer.ack(&consumer.receive().await.unwrap()).unwrap();
        }
        consumer.flush().await.unwrap();
        client.close().await;
    });
}

#[test]
#[ignore = "needs ZooKeeper"]
fn topics_partitions_and_subscriptions_that_are_newer_than_the_backup_are_kept() {
    let mut store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let mut bookie = spawn_bookie(&store, &["zkTimeout=4000"]);
    let mut broker = spawn_broker(&store, &["metadataStoreSessionTimeoutMillis=4000"]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    let address = broker.http.clone();
    let call = |method, path: &str, body| {
        let (status, text) = http(&address, method, &format!("/admin/v2/{path}"), body);
        assert!(status < 300, "{method} {path}: {text}");
        serde_json::from_str(&text).unwrap_or(Value::Null)
    };
    let topic = |name: &str| format!("persistent/pulsar/system/{name}");
    call("PUT", &topic("grown/partitions"), "1");
    call("PUT", &topic("grown/subscription/idle"), "");
    call("PUT", &topic("merged/partitions"), "2");
    call("PUT", &topic("shrunk/partitions"), "3");
    call("PUT", &topic("same/partitions"), "2");
    for name in ["recreated", "split", "merged", "shrunk", "same"] {
        send_and_ack(&broker, &format!("pulsar/system/{name}"), 0..4, 1);
    }
    call("POST", &topic("recreated/messageTTL?messageTTL=3600"), "");
    call(
        "POST",
        &topic("recreated/permissions/guest"),
        r#"["consume"]"#,
    );
    let backup = store.back_up(Path::new("")).unwrap();

    call("PUT", "namespaces/pulsar/newer", "{}");
    call("PUT", &topic("parts/partitions"), "5");
    call("POST", &topic("grown/partitions"), "3");
    for path in [
        "recreated",
        "split",
        "merged/partitions",
        "shrunk/partitions",
        "same/partitions",
    ] {
        call("DELETE", &topic(&format!("{path}?force=true")), "");
    }
    for name in ["split", "shrunk", "same"] {
        call("PUT", &topic(&format!("{name}/partitions")), "2");
    }
    let written = [
        "system/plain",
        "newer/plain",
        "system/parts-partition-1",
        "system/grown-partition-1",
        "system/recreated",
        "system/split-partition-0",
        "system/merged",
        "system/shrunk-partition-0",
        "system/same-partition-0",
    ];
    for name in written {
        send_and_ack(&broker, &format!("pulsar/{name}"), 10..20, 3);
    }
    broker.server.kill().unwrap();
    bookie.kill().unwrap();

    store.restore(Path::new(""), &backup).unwrap();
    let run = |arguments: &[&str]| {
        hulse(&[&["cluster"], arguments, &["--metadata-store", store.url()]].concat())
    };
    eventually(|| run(&["begin-restore"]).is_ok());
    bookie.restart().unwrap();
    let mut report = Err(String::new());
    eventually(|| {
        report = run(&["accept-restore", "--json"]);
        report.is_ok()
    });
    let report: Value = serde_json::from_str(&report.unwrap()).unwrap();
    assert_eq!(
        report["newerTopics"].as_array().unwrap().len(),
        9,
        "{report}"
    );
    let earlier = ["persistent://pulsar/system/same-partition-1"];
    assert_eq!(report["earlierPartitions"], json!(earlier));
    assert_eq!(report["missingNamespaces"], json!(["pulsar/newer"]));
    broker.server.restart().unwrap();
    wait_until_healthy(&broker.http);
    call("PUT", "namespaces/pulsar/newer", "{}");

    for (name, count) in [
        ("parts", 5),
        ("grown", 3),
        ("split", 2),
        ("merged", 0),
        ("shrunk", 2),
    ] {
        let metadata = call("GET", &topic(&format!("{name}/partitions")), "");
        assert_eq!(metadata["partitions"], count, "{name}");
    }
    let backlog = |name: &str, subscription: &str| {
        let stats = call("GET", &topic(&format!("{name}/stats")), "");
        stats["subscriptions"][subscription]["msgBacklog"].clone()
    };
    assert_eq!(backlog("grown-partition-1", "idle"), 10);
    assert_eq!(backlog("grown-partition-2", "idle"), 0);
    assert_eq!(backlog("parts-partition-4", "s"), 0);
    assert_eq!(backlog("shrunk-partition-1", "s"), 0);
    assert_eq!(call("GET", &topic("recreated/messageTTL"), ""), Value::Null);
    assert_eq!(call("GET", &topic("recreated/permissions"), ""), json!({}));
    for name in written {
        let name = format!("pulsar/{name}");
        let received = hulse(&["consume", &name, "-ss", "-n7", "--url", &broker.url]).unwrap();
        let expected = (13..20).map(|number| number.to_string());
        assert!(received.lines().eq(expected), "{name}: {received}");
    }
    run(&["check"]).unwrap();
}
