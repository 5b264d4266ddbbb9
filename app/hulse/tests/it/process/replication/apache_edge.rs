//! The edge link with Apache Pulsar as its service.

use super::clients::{finish, producer, subscribe};
use super::regions::{Mesh, Region, wait_until};
use crate::process::regions::{
    RETAIN, Relay, publish, publish_singly, receive_texts, stats, texts,
};
use crate::support::Broker;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "needs Apache Pulsar"]
fn lost_receipts_and_a_kill_repeat_no_message_or_chunk_and_pulling_works() {
    let mesh = Mesh::new(vec![Region::apache()]);
    let (apache, namespace) = (&mesh.regions[0], &mesh.namespace);
    let consumer = subscribe(apache, &mesh.topic, "s", false);
    let stored_entries = || {
        let path = format!("/admin/v2/persistent/{namespace}/t/internalStats");
        let stats: Value = serde_json::from_str(&apache.call("GET", &path, "").1).unwrap();
        stats["entriesAddedCounter"].as_u64().unwrap()
    };
    let (folder, relay) = (tempfile::tempdir().unwrap(), Relay::start());
    let start = || {
        relay.connect_to(Some(apache.binary.clone()));
        let sets = [
            &format!("hulse.edge.serviceUrl={}", relay.url),
            &format!("hulse.edge.remoteNamespace={namespace}"),
            "hulse.edge.name=shop",
            "hulse.edge.forwardTopics=t",
            "hulse.edge.pullTopics=down",
        ];
        Broker::start(folder.path(), &[&sets[..], &RETAIN].concat())
    };
    let wait_until_forwarded = |edge: &Broker| {
        wait_until("the edge link has no backlog", || {
            stats(edge, "t")["replication"]["@edge"]["replicationBacklog"] == 0
        });
    };
    // The second has five chunks. They are smaller than the first, so none waits for a receipt.
    let texts = [&"w".repeat(2000), &"x".repeat(4500), "a", "b"].map(str::to_owned);
    let edge = start();
    publish_singly(&edge, "t", &texts[..1]);
    wait_until_forwarded(&edge);
    relay.mute();
    let publish_chunked = |edge: &Broker, texts| {
        publish(edge, "t", texts, |producer| {
            producer.batching(None).chunking(true).max_chunk_bytes(1000)
        })
    };
    publish_chunked(&edge, &texts[1..3]);
    wait_until("Apache Pulsar has the entries", || stored_entries() == 7);
    edge.kill();

    let edge = start();
    publish_singly(&edge, "t", &texts[3..]);
    wait_until_forwarded(&edge);
    assert_eq!(stored_entries(), 8);
    for text in &texts {
        assert_eq!(finish(consumer.receive()).payload(), text.as_bytes());
    }

    // A kill in the middle of a message.
    // One chunk fills the window of a link that was idle, so the next waits for its receipt.
    let large = ["y".repeat(450_000)];
    relay.mute();
    publish(&edge, "t", &large, |producer| {
        producer
            .batching(None)
            .chunking(true)
            .max_chunk_bytes(100_000)
    });
    wait_until("Apache Pulsar has a chunk", || stored_entries() == 9);
    edge.kill();
    let edge = start();
    wait_until_forwarded(&edge);
    assert_eq!(stored_entries(), 13);
    assert_eq!(finish(consumer.receive()).payload(), large[0].as_bytes());

    // A size limit between the last chunk and the others.
    edge.signal("TERM");
    let limit = format!("/admin/v2/persistent/{namespace}/t/maxMessageSize");
    assert_eq!(apache.call("POST", &limit, "900").0, 204);
    wait_until("the limit is set", || {
        apache.call("GET", &limit, "").1 == "900"
    });
    let edge = start();
    publish_chunked(&edge, &texts[1..3]);
    for text in &texts[1..3] {
        assert_eq!(finish(consumer.receive()).payload(), text.as_bytes());
    }
    assert_eq!(stored_entries(), 19);

    let down = format!("persistent://{namespace}/down");
    wait_until("the edge link pulls", || {
        apache.stats(&down)["subscriptions"]["shop"].is_object()
    });
    finish(producer(apache, &down).send("pulled"));
    assert_eq!(receive_texts(&edge, "down", 1), ["pulled"]);
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn deduplication_drops_no_message_of_a_restored_edge_broker() {
    let mesh = Mesh::new(vec![Region::apache()]);
    let apache = &mesh.regions[0];
    let consumer = subscribe(apache, &mesh.topic, "s", false);
    let folder = tempfile::tempdir().unwrap();
    let (data, backup) = (folder.path().join("data"), folder.path().join("backup"));
    let forward = |data: &Path, prefix: &str| {
        let sets = [
            &format!("hulse.edge.serviceUrl=pulsar://{}", apache.binary),
            &format!("hulse.edge.remoteNamespace={}", mesh.namespace),
            "hulse.edge.name=shop",
            "hulse.edge.forwardTopics=t",
        ];
        let edge = Broker::start(data, &sets);
        publish_singly(&edge, "t", &texts(prefix, 0..20));
        for text in texts(prefix, 0..20) {
            assert_eq!(finish(consumer.receive()).payload(), text.as_bytes());
        }
        edge.signal("TERM");
    };
    forward(&data, "before the backup ");
    let copied = Command::new("cp").arg("-a").args([&data, &backup]).status();
    assert!(copied.unwrap().success());
    forward(&data, "after the backup ");
    forward(&backup, "after the restore ");
}
