//! `hulse subscriptions dead-letters`, `redrive` and `discard-dead-letters`, their routes, and the
//! options that set a policy.

use crate::peer::Peer;
use crate::support::{Broker, failure, run, text, wait_for_exit};
use hulse_admin_compare::http::call;
use hulse_events::dead_letter::redrive_cursor;
use hulse_model::TopicName;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, KeyValue, MessageMetadata, SingleMessageMetadata};
use hulse_test_servers::wait_until;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::{Duration, Instant};

const CONTROL: &str = "/hulse/control/persistent/public/default/t/subscription/s";
const TIMEOUT: Duration = Duration::from_secs(30);

/// Topic `t` has two partitions and the subscription `s`.
fn start(folder: &tempfile::TempDir) -> Broker {
    let broker = Broker::start(folder.path(), &[]);
    broker.run("topics create t --partitions 2");
    broker.run("subscriptions create t s");
    broker
}

fn json(broker: &Broker, line: &str) -> Value {
    broker.run(&format!("{line} --json")).parse().unwrap()
}

fn refusal(broker: &Broker, line: &str) -> (Option<i32>, String) {
    failure(run(&mut broker.command(line)))
}

fn request(broker: &Broker, method: &str, route: &str) -> (u16, Value) {
    let response = call(&broker.web, method, &format!("{CONTROL}/{route}"), "").unwrap();
    (response.status, response.body.parse().unwrap())
}

/// Publishes dead letters of `s` as a client library does.
fn publish(broker: &Broker, topic: &str, payloads: &[&str]) {
    let origin = "-p REAL_TOPIC=t-partition-0 -p REAL_SUBSCRIPTION=s -p ORIGIN_MESSAGE_ID=7:7:0";
    let messages = payloads.join(" -m ");
    broker.run(&format!("produce {topic} {origin} -m {messages}"));
}

fn listing(broker: &Broker) -> Value {
    json(broker, "subscriptions dead-letters t s")
}

fn consume(broker: &Broker, count: usize) -> Vec<String> {
    let mut lines = broker.consume("t", count, &["-s", "s", "-t", "shared"]);
    lines.sort();
    assert!(broker.run("lag t s").contains("everything is acknowledged"));
    lines
}

fn cursor() -> String {
    redrive_cursor(&TopicName::parse("t").unwrap(), "s")
}

#[test]
fn a_dead_letter_is_listed_with_its_origin_and_returned_by_its_id() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    broker.run("topics create failed --partitions 2");
    broker.run("subscriptions update t s --max-deliveries 1 --dead-letter-topic failed");
    broker.produce("t-partition-1", &["a", "b"]);
    let peeked = json(&broker, "subscriptions peek t s");
    let mut peer = Peer::connected(&broker);
    peer.expect(
        r#"SUBSCRIBE topic="t-partition-1" subscription="s" subType=Shared consumer_id=1 request_id=1 consumer_name="worker""#,
        "SUCCESS",
    );
    peer.send_text("FLOW consumer_id=1 messagePermits=2");
    for _ in 0..2 {
        assert!(matches!(peer.receive(), Some(Cmd::Message(_))));
    }
    peer.send_text("REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1");
    wait_until(TIMEOUT, || listing(&broker)["waiting"] == 2).unwrap();
    drop(peer);

    let listed = listing(&broker);
    assert_eq!(
        listed["topics"],
        json!(["persistent://public/default/failed"])
    );
    assert!(listed["oldestAgeMillis"].as_u64().unwrap() < 60_000);
    let mut messages = listed["messages"].as_array().unwrap().iter();
    let original = peeked[1]["id"].as_str().unwrap();
    let is_b = |it: &&Value| {
        it["originMessageId"]
            .as_str()
            .unwrap()
            .starts_with(original)
    };
    let b = messages.find(is_b).unwrap();
    assert_eq!(b["attempts"], 1);
    assert_eq!(b["lastConsumer"], "worker");
    let table = broker.run("subscriptions dead-letters t s");
    assert!(table.starts_with("2 dead letters waiting in "), "{table}");
    assert_eq!(table.matches("worker").count(), 2, "{table}");

    let id = b["messageId"].as_str().unwrap();
    let redrive = format!("subscriptions redrive t s --message-id {id} --yes");
    assert_eq!(json(&broker, &redrive)["returned"], 1);
    assert_eq!(consume(&broker, 1), ["b"]);
    let (code, error) = refusal(&broker, &redrive);
    assert_eq!(code, Some(3));
    assert!(error.contains("is not a waiting dead letter"), "{error}");
    assert_eq!(listing(&broker)["waiting"], 1);
}

#[test]
fn a_limit_holds_over_the_default_topics_of_all_partitions() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    assert_eq!(
        listing(&broker),
        json!({"topics": [], "waiting": 0, "oldestAgeMillis": null, "isPartial": false, "messages": []})
    );
    let (code, error) = refusal(&broker, "subscriptions redrive t s --yes");
    assert_eq!(code, Some(3));
    assert!(error.contains("t-s-DLQ not found"), "{error}");
    assert!(!broker.run("topics list").contains("DLQ"));

    publish(&broker, "t-partition-1-s-DLQ", &["a", "b"]);
    publish(&broker, "t-s-DLQ", &["c", "d"]);
    publish(&broker, "t-partition-0-s-DLQ", &["e", "f"]);
    let listed = json(&broker, "subscriptions dead-letters t s --limit 3");
    assert_eq!(listed["waiting"], 6);
    assert_eq!(listed["messages"].as_array().unwrap().len(), 3);
    assert_eq!(
        listed["messages"][2]["topic"],
        "persistent://public/default/t-s-DLQ"
    );
    assert_eq!(listed["messages"][2]["originMessageId"], "7:7:0");
    assert_eq!(listed["messages"][2]["attempts"], Value::Null);

    let would = broker.run("subscriptions redrive t s --dry-run");
    assert!(would.starts_with("would return 6 dead letters"), "{would}");
    let would = broker.run("subscriptions discard-dead-letters t s --dry-run --limit 5");
    assert!(would.starts_with("would discard 5 dead letters"), "{would}");
    assert_eq!(
        refusal(&broker, "subscriptions discard-dead-letters t s").0,
        Some(2)
    );
    assert!(
        !broker
            .run("subscriptions list public/default")
            .contains("redrive")
    );

    let redrive = json(&broker, "subscriptions redrive t s --limit 3 --yes");
    assert_eq!(redrive["returned"], 3);
    assert_eq!(consume(&broker, 3), ["a", "b", "c"]);
    let discard = json(
        &broker,
        "subscriptions discard-dead-letters t s --limit 2 --yes",
    );
    assert_eq!(discard["discarded"], 2);
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    assert_eq!(
        json(&broker, "subscriptions redrive t s --yes")["returned"],
        1
    );
    assert_eq!(consume(&broker, 1), ["f"]);
}

#[test]
fn one_message_of_a_client_s_batch_is_named_by_its_index() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    let mut batch = BatchBuilder::new();
    for payload in ["a", "b", "c"] {
        let properties = [
            ("REAL_TOPIC", "t-partition-0"),
            ("REAL_SUBSCRIPTION", "s"),
            ("ORIGIN_MESSAGE_ID", payload),
        ];
        let pair = |(key, value): (&str, &str)| KeyValue {
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
        };
        let metadata = SingleMessageMetadata {
            properties: properties.map(pair).into(),
            ..SingleMessageMetadata::default()
        };
        batch.push(metadata, payload.as_bytes());
    }
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: Some(3),
        ..MessageMetadata::default()
    };
    let mut peer = Peer::connected(&broker);
    let producer = r#"PRODUCER topic="t-s-DLQ" producer_id=1 request_id=1"#;
    peer.expect(producer, "PRODUCER_SUCCESS");
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        num_messages: Some(3),
        ..CommandSend::default()
    };
    peer.publish(send, &encode_entry(&metadata, &batch.finish()));
    assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));

    let b = listing(&broker)["messages"][1].take();
    assert_eq!(b["batchIndex"], 1);
    assert_eq!(b["originMessageId"], "b");
    let discard = "subscriptions discard-dead-letters t s --yes --message-id";
    let (_, error) = refusal(
        &broker,
        &format!("{discard} {}:{}", b["ledgerId"], b["entryId"]),
    );
    assert!(error.contains("needs an index"), "{error}");
    publish(&broker, "t-partition-0-s-DLQ", &["d"]);
    let discard = format!("{discard} {}", b["messageId"].as_str().unwrap());
    let (_, error) = refusal(&broker, &discard);
    assert!(error.contains("has 2 dead-letter topics"), "{error}");
    broker.run(&format!("{discard} --from t-s-DLQ"));
    assert_eq!(
        json(&broker, "subscriptions redrive t s --yes")["returned"],
        3
    );
    assert_eq!(consume(&broker, 3), ["a", "c", "d"]);
}

#[test]
fn a_rate_holds_over_all_topics_and_is_no_stall() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    publish(&broker, "t-partition-0-s-DLQ", &["m"; 8]);
    publish(&broker, "t-partition-1-s-DLQ", &["m"; 8]);
    let (_, error) = refusal(&broker, "subscriptions redrive t s --rate 1 --yes");
    assert!(error.contains("a rate of 2 or more"), "{error}");
    let started = Instant::now();
    let redrive = json(&broker, "subscriptions redrive t s --rate 2 --yes");
    assert_eq!(redrive["returned"], 16);
    assert!(started.elapsed() > Duration::from_millis(5500));
}

#[test]
fn a_redrive_reports_only_what_it_has_returned_itself() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    publish(&broker, "t-s-DLQ", &["m"; 30]);
    let (status, started) = request(&broker, "POST", "redrive?rate=1");
    assert_eq!((status, &started["messages"]), (200, &json!(30)));
    wait_until(TIMEOUT, || listing(&broker)["waiting"].as_u64() < Some(29)).unwrap();
    let (code, error) = refusal(&broker, "subscriptions redrive t s --limit 1 --yes");
    assert_eq!(code, Some(4), "{error}");
    let returned = json(&broker, "subscriptions redrive t s --yes")["returned"].as_u64();
    assert!((1..29).contains(&returned.unwrap()), "{returned:?}");
    consume(&broker, 30);

    publish(&broker, "t-s-DLQ", &["m"; 30]);
    let mut command = broker.command("subscriptions redrive t s --rate 1 --yes");
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let redrive = command.spawn().unwrap();
    wait_until(TIMEOUT, || listing(&broker)["waiting"].as_u64() < Some(30)).unwrap();
    broker.run(&format!("subscriptions delete t-s-DLQ {} --yes", cursor()));
    let (_, error) = failure(wait_for_exit(redrive));
    assert!(error.contains("the redrive has stopped"), "{error}");
}

#[test]
fn a_request_that_is_not_understood_takes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    publish(&broker, "t-s-DLQ", &["a"]);
    for query in [
        "dryrun=true",
        "dryRun=yes",
        "dryRun=",
        "limit=0",
        "limit=",
        "limit=-1",
        "rate=0",
        "rate=4294967296",
        "message=",
        "message=1:1&limit=1",
        "from=",
        "from=t",
    ] {
        for route in ["redrive", "discard"] {
            let (status, body) = request(&broker, "POST", &format!("{route}?{query}"));
            assert_eq!(status, 400, "{route}?{query}: {body}");
        }
    }
    assert_eq!(request(&broker, "POST", "discard?rate=1").0, 400);
    assert_eq!(request(&broker, "GET", "dead-letters?limit=1001").0, 400);
    assert_eq!(request(&broker, "GET", "dead-letters?from=absent").0, 404);
    assert_eq!(listing(&broker)["waiting"], 1);
}

#[test]
fn named_options_set_and_remove_the_policy() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    broker.run(
        "subscriptions create t p --max-deliveries 3 --dead-letter-topic failed \
         --initial-subscription audit --count-lost-connections --backoff 2s --backoff-max 1m",
    );
    let properties =
        || json(&broker, "subscriptions describe t p")["subscriptionProperties"].take();
    let mut expected = json!({
        "hulse.dead-letter.max-deliveries": "3",
        "hulse.dead-letter.topic": "persistent://public/default/failed",
        "hulse.dead-letter.initial-subscription": "audit",
        "hulse.dead-letter.count-lost-connections": "true",
        "hulse.redelivery.backoff-ms": "2000",
        "hulse.redelivery.backoff-max-ms": "60000",
    });
    assert_eq!(properties(), expected);
    broker.run("subscriptions update t p --backoff 500ms --remove-setting backoff-max");
    expected["hulse.redelivery.backoff-ms"] = "500".into();
    expected
        .as_object_mut()
        .unwrap()
        .remove("hulse.redelivery.backoff-max-ms");
    assert_eq!(properties(), expected);
    for options in [
        "--backoff 5",
        "--max-deliveries 0",
        "--backoff 1s --remove-setting backoff",
        "--backoff 1s --property hulse.redelivery.backoff-ms=5",
    ] {
        let (code, error) = refusal(&broker, &format!("subscriptions update t p {options}"));
        assert_eq!(code, Some(2), "{options}: {error}");
    }
    for verb in ["create", "update"] {
        let line = format!("subscriptions {verb} t q --property hulse.deadletter.max-deliveries=3");
        let output = run(&mut broker.command(&line));
        let warning = String::from_utf8_lossy(&output.stderr).into_owned();
        let hint = "did you mean hulse.dead-letter.max-deliveries?";
        assert_eq!(warning.matches(hint).count(), 1, "{warning}");
        text(output);
    }
}

#[test]
fn the_dead_letters_of_a_deleted_subscription_or_topic_can_be_discarded() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    publish(&broker, "t-s-DLQ", &["a", "b"]);
    for (deletion, waiting) in [("subscriptions delete t s", 2), ("topics delete t", 1)] {
        broker.run(&format!("{deletion} --yes"));
        assert_eq!(listing(&broker)["waiting"], waiting);
        let (code, _) = refusal(&broker, "subscriptions redrive t s --yes");
        assert_eq!(code, Some(3));
        let discard = "subscriptions discard-dead-letters t s --limit 1 --yes";
        assert_eq!(json(&broker, discard)["discarded"], 1);
        let (code, _) = refusal(&broker, "subscriptions dead-letters t misspelt");
        assert_eq!(code, Some(3));
    }
    assert_eq!(listing(&broker)["waiting"], 0);
}

#[test]
fn a_batch_that_cannot_be_split_is_listed_and_explains_a_small_limit() {
    use hulse_pulsar_wire::proto::EncryptionKeys;
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    let origin = [("REAL_TOPIC", "t-partition-0"), ("REAL_SUBSCRIPTION", "s")];
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(4_000_000_000_000),
        num_messages_in_batch: Some(6),
        properties: Vec::from(origin.map(|(key, value)| KeyValue {
            key: Some(key.to_owned()),
            value: Some(value.to_owned()),
        })),
        encryption_keys: vec![EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some("secret".into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut peer = Peer::connected(&broker);
    peer.expect(
        r#"PRODUCER topic="t-s-DLQ" producer_id=1 request_id=1"#,
        "PRODUCER_SUCCESS",
    );
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..Default::default()
    };
    peer.publish(send, &encode_entry(&metadata, &[7; 100]));
    assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));

    let listed = json(&broker, "subscriptions dead-letters t s --limit 1");
    assert_eq!(listed["messages"].as_array().unwrap().len(), 1);
    let (code, error) = refusal(&broker, "subscriptions redrive t s --limit 5 --yes");
    assert_ne!(code, Some(0));
    assert!(error.contains("cannot be split"), "{error}");
    // The pause after the batch is longer than the command's patience.
    publish(&broker, "t-s-DLQ", &["later"]);
    let redrive = "subscriptions redrive t s --limit 7 --rate 1 --yes";
    assert_eq!(json(&broker, redrive)["returned"], 7);
}

#[test]
fn a_returned_dead_letter_is_peeked_only_by_its_subscription_and_causes_no_warning() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder);
    broker.run("subscriptions create t other");
    publish(&broker, "t-s-DLQ", &["a"]);
    broker.run("subscriptions redrive t s --yes");
    assert_eq!(json(&broker, "subscriptions peek t s")[0]["value"], "a");
    assert_eq!(json(&broker, "subscriptions peek t other"), json!([]));
    let reasons = broker.run("why t-s-DLQ");
    assert!(!reasons.contains("did you mean"), "{reasons}");
}
