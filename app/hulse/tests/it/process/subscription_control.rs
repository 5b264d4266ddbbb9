//! `hulse subscriptions pause`, `resume`, `skip --message-id`, `release` and `redrive`.

use crate::peer::Peer;
use crate::support::{Broker, failure, hulse, run, text};
use hulse_admin_compare::http::call;
use hulse_events::dead_letter::redrive_cursor;
use hulse_model::TopicName;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata, SingleMessageMetadata};
use serde_json::Value;
use std::ops::Range;
use std::process::Output;
use std::time::Duration;

fn command(broker: &Broker, line: &str) -> Output {
    let mut command = hulse(&Vec::from_iter(line.split(' ')));
    run(command.args(["--url", &format!("http://{}", broker.web)]))
}

fn output(broker: &Broker, line: &str) -> String {
    text(command(broker, line))
}

/// Topic `t` has two partitions and the subscriptions `s` and `other`.
fn start(folder: &tempfile::TempDir) -> Broker {
    let broker = Broker::start(folder.path(), &[]);
    output(&broker, "topics create t --partitions 2");
    for name in ["s", "other"] {
        output(&broker, &format!("subscriptions create t {name}"));
    }
    broker
}

fn consume(broker: &Broker, name: &str, count: usize) -> Vec<String> {
    let mut lines = broker.consume("t", count, &["-s", name, "-t", "shared"]);
    lines.sort();
    lines
}

#[test]
fn a_pause_covers_all_partitions_also_new_ones_and_survives_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    output(&broker, "subscriptions pause t s");
    let path = "/admin/v2/persistent/public/default/t/partitions";
    assert_eq!(call(&broker.web, "POST", path, "3").unwrap().status, 204);
    for partition in 0..3 {
        broker.produce(&format!("t-partition-{partition}"), &["m"]);
    }
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    let why = output(&broker, "why t s");
    assert_eq!(
        why.matches("the subscription is paused").count(),
        3,
        "{why}"
    );
    assert_eq!(
        output(&broker, "subscriptions list t")
            .matches("(paused)")
            .count(),
        1
    );
    assert_eq!(
        output(&broker, "lag t s --total")
            .matches("; paused")
            .count(),
        1
    );
    assert_eq!(consume(&broker, "other", 3), ["m"; 3]);
    output(&broker, "subscriptions resume t s");
    assert_eq!(consume(&broker, "s", 3), ["m"; 3]);
    let (_, error) = failure(command(&broker, "subscriptions pause t absent"));
    assert!(error.contains("absent"), "{error}");
}

#[test]
fn adding_partitions_pauses_no_partition_that_was_running() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    output(&broker, "subscriptions pause t-partition-0 s");
    let path = "/admin/v2/persistent/public/default/t/partitions";
    assert_eq!(call(&broker.web, "POST", path, "3").unwrap().status, 204);
    let is_paused = |partition: u32| {
        let list = format!("subscriptions list t-partition-{partition}");
        output(&broker, &list).contains("(paused)")
    };
    assert_eq!([0, 1, 2].map(is_paused), [true, false, true]);
}

#[test]
fn commands_reach_the_partitions_that_are_being_added() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    let topic = "/admin/v2/persistent/public/default/t";
    let subscription = |partition: u32, name: &str| {
        let path = format!("{topic}-partition-{partition}/stats");
        let body = call(&broker.web, "GET", &path, "").unwrap().body;
        let stats: Value = serde_json::from_str(&body).unwrap_or_default();
        stats["subscriptions"][name].clone()
    };
    let run_while_adding = |added: Range<u32>, line: &str| {
        std::thread::scope(|scope| {
            let expansion = scope.spawn(|| {
                let (path, count) = (format!("{topic}/partitions"), added.end.to_string());
                assert_eq!(
                    call(&broker.web, "POST", &path, &count).unwrap().status,
                    204
                );
            });
            // The expansion has read the subscriptions once it has made its first copy.
            while subscription(added.start, "other").is_null() && !expansion.is_finished() {}
            output(&broker, line);
        });
    };
    run_while_adding(2..100, "subscriptions pause t s");
    assert_eq!(subscription(99, "s")["paused"], true);
    run_while_adding(100..200, "subscriptions update t s --property a=b");
    assert_eq!(subscription(199, "s")["subscriptionProperties"]["a"], "b");
    run_while_adding(200..300, "subscriptions delete t s --yes");
    assert!((0..300).all(|partition| subscription(partition, "s").is_null()));
}

#[test]
fn delayed_messages_are_cancelled_and_released() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    let ids = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = hulse_client::Client::connect(&broker.url).await.unwrap();
        let producer = client.producer("t-partition-1").create().await.unwrap();
        let mut ids = Vec::new();
        for name in ["a", "b", "c"] {
            let message = producer
                .message(name)
                .deliver_after(Duration::from_secs(86_400));
            let id = message.send().await.unwrap();
            ids.push(format!("{}:{}", id.ledger(), id.entry()));
        }
        ids
    });
    let (_, error) = failure(command(
        &broker,
        &format!("subscriptions skip t s --message-id {} --yes", ids[0]),
    ));
    assert!(error.contains("LEDGER:ENTRY:PARTITION"), "{error}");
    for (topic, partition) in [("t", 2), ("t-partition-1", 3)] {
        let skip = format!(
            "subscriptions skip {topic} s --message-id {}:{partition} --yes",
            ids[1]
        );
        assert!(failure(command(&broker, &skip)).1.contains("no partition"));
    }
    output(
        &broker,
        &format!("subscriptions skip t s --message-id {}:1 --yes", ids[0]),
    );
    output(
        &broker,
        &format!(
            "subscriptions release t-partition-1 s --message-id {} --yes",
            ids[2]
        ),
    );
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    assert_eq!(consume(&broker, "s", 1), ["c"]);
    output(&broker, "subscriptions release t s --yes");
    assert_eq!(consume(&broker, "s", 1), ["b"]);
    assert!(output(&broker, "lag t s").contains("everything is acknowledged"));
    broker.produce("t-partition-1", &["plain"]);
    assert_eq!(consume(&broker, "other", 1), ["plain"]);
    let path = "/hulse/control/persistent/public/default/t/subscription/other/release?mesage=1:1";
    assert_eq!(call(&broker.web, "POST", path, "").unwrap().status, 400);
}

/// Go prints `LEDGER:ENTRY:PARTITION` for every message of a batch.
#[test]
fn an_id_without_its_batch_index_skips_no_batch() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    let mut batch = BatchBuilder::new();
    for payload in [b"a", b"b", b"c"] {
        batch.push(SingleMessageMetadata::default(), payload);
    }
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: Some(3),
        ..MessageMetadata::default()
    };
    let mut peer = Peer::connected(&broker);
    let producer = r#"PRODUCER topic="t-partition-1" producer_id=1 request_id=1"#;
    peer.expect(producer, "PRODUCER_SUCCESS");
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        num_messages: Some(3),
        ..CommandSend::default()
    };
    peer.publish(send, &encode_entry(&metadata, &batch.finish()));
    let Some(Cmd::SendReceipt(receipt)) = peer.receive() else {
        panic!("the batch has no receipt");
    };
    let id = receipt.message_id.unwrap();
    let entry = format!("{}:{}", id.ledger_id(), id.entry_id());
    let skip = |name, id: String| {
        let line = format!("subscriptions skip t {name} --message-id {id} --yes");
        command(&broker, &line)
    };
    let (_, error) = failure(skip("s", format!("{entry}:1")));
    assert!(error.contains(&format!("{entry}:1:INDEX")), "{error}");
    text(skip("s", format!("{entry}:1:1")));
    assert_eq!(consume(&broker, "s", 2), ["a", "c"]);
    text(skip("other", format!("{entry}:1:-1")));
    assert!(output(&broker, "lag t other").contains("everything is acknowledged"));
}

#[test]
fn clearing_other_backlogs_leaves_dead_letters_for_the_next_redrive() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    output(&broker, "topics create t-s-DLQ");
    output(&broker, "subscriptions redrive t s --yes");
    let cursor = redrive_cursor(&TopicName::parse("t").unwrap(), "s");
    // The pause keeps the second redrive's dead letter in its backlog.
    output(&broker, &format!("subscriptions pause t-s-DLQ {cursor}"));
    let origin = "-p REAL_TOPIC=t-partition-0 -p REAL_SUBSCRIPTION=s";
    let post = |path: &str| call(&broker.web, "POST", path, "").unwrap().status;
    output(&broker, &format!("produce t-s-DLQ {origin} -m running"));
    let redrive = "/hulse/control/persistent/public/default/t/subscription/s/redrive";
    assert_eq!(post(redrive), 200);
    output(&broker, &format!("produce t-s-DLQ {origin} -m waiting"));
    assert_eq!(
        post("/admin/v2/namespaces/public/default/clearBacklog"),
        204
    );
    output(&broker, &format!("subscriptions resume t-s-DLQ {cursor}"));
    output(&broker, "subscriptions redrive t s --yes");
    assert_eq!(consume(&broker, "s", 2), ["running", "waiting"]);
}

#[test]
fn dead_letters_return_once_and_only_to_their_subscription() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    // Both subscriptions share a dead-letter topic.
    let policy = r#"{"hulse.dead-letter.max-deliveries":"1","hulse.dead-letter.topic":"failed"}"#;
    for (name, partition) in [("s", 0), ("other", 1)] {
        let path = format!("/admin/v2/persistent/public/default/t/subscription/{name}/properties");
        assert_eq!(call(&broker.web, "PUT", &path, policy).unwrap().status, 204);
        broker.produce(
            &format!("t-partition-{partition}"),
            &[&format!("of {name}")],
        );
        let mut peer = Peer::connected(&broker);
        let subscribe = format!(
            r#"SUBSCRIBE topic="t-partition-{partition}" subscription="{name}" subType=Shared consumer_id=1 request_id=1"#
        );
        peer.expect(&subscribe, "SUCCESS");
        peer.send_text("FLOW consumer_id=1 messagePermits=1");
        assert!(matches!(peer.receive(), Some(Cmd::Message(_))));
        peer.send_text("REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1");
        let is_moved = || {
            output(&broker, &format!("lag t-partition-{partition} {name}")).contains("everything")
        };
        hulse_test_servers::wait_until(Duration::from_secs(30), is_moved).unwrap();
    }
    assert_eq!(consume(&broker, "s", 1), ["of other"]);
    assert_eq!(consume(&broker, "other", 1), ["of s"]);
    for count in [1, 0] {
        let result = output(&broker, "subscriptions redrive t s --yes");
        assert!(
            result.contains(&format!("returned {count} dead letter")),
            "{result}"
        );
    }
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t-partition-0", &["plain"]);
    assert_eq!(consume(&broker, "s", 2), ["of s", "plain"]);
    assert_eq!(consume(&broker, "other", 1), ["plain"]);
    assert_eq!(
        broker.consume("failed", 2, &["-s", "audit"]),
        ["of s", "of other"]
    );
}
