//! Ledgers that were open at a backup have gone on. What they say must agree with what survives.

use crate::servers::support::*;
use hulse_client::Client;
use hulse_test_servers::{Broker, Metadata, MetadataKind};
use serde_json::json;
use std::ops::Range;
use std::path::Path;

const TOPIC: &str = "pulsar/system/evolving";

/// Returns the last sequence id that the broker knew before.
fn publish(broker: &Broker, numbers: Range<u64>) -> Option<u64> {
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
