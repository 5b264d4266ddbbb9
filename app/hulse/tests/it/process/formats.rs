//! Upgrade tests: opens a data directory of each released format.

use crate::peer::Peer;
use crate::support::{Broker, run, text};
use hulse_events::dead_letter::redrive_cursor;
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::base_command::Cmd;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

/// The original size of the last segment. The fixture omits its trailing zeros.
const SEGMENT_BYTES: u64 = 32 * 1024 * 1024;

/// The dead letters in the fixtures would otherwise expire.
const KEEP_DEAD_LETTERS: &str = "hulse.deadLettersKeptMinutes=-1";

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), &target).unwrap()),
        }
    }
}

fn unpack(name: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures")
        .join(name);
    text(run(Command::new("tar")
        .args(["--no-same-owner", "-xf"])
        .arg(archive)
        .arg("-C")
        .arg(folder.path())));
    folder
}

/// Copies the format 1 fixture to `folder` and starts a broker on it.
pub fn open_format_1(folder: &tempfile::TempDir) -> Broker {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/format-1");
    copy(&fixture, folder.path());
    let last = folder.path().join("log/segments/0000000000000041.seg");
    let segment = File::options().write(true).open(last).unwrap();
    segment.set_len(SEGMENT_BYTES).unwrap();
    Broker::start(folder.path(), &[])
}

#[test]
fn format_1_directory_recovers_all_confirmed_data() {
    let folder = tempfile::tempdir().unwrap();
    let broker = open_format_1(&folder);
    let from_the_sixth: Vec<String> = (5..15).map(|number| format!("m{number}")).collect();
    assert_eq!(broker.consume("kept", 10, &["-s", "half"]), from_the_sixth);
    let every_other = ["b1", "b3", "b5", "b7"];
    assert_eq!(
        broker.consume("batched", 4, &["-s", "odd", "-t", "shared"]),
        every_other
    );
}

/// `fixtures/README.md` lists what the released broker stored in this directory.
#[test]
fn released_directory_opens_with_all_its_state() {
    let folder = unpack("ed56a8e.tar.gz");
    let broker = Broker::start(folder.path(), &[]);

    for (path, pointer, expected) in [
        ("tenants/old", "/adminRoles", json!(["ops"])),
        (
            "namespaces/old/ns/retention",
            "/retentionSizeInMB",
            json!(-1),
        ),
        ("namespaces/old/ns/maxProducersPerTopic", "", json!(7)),
        ("namespaces/old/ns/deduplication", "", json!(true)),
        ("persistent/old/ns/holes/maxConsumers", "", json!(3)),
        (
            "persistent/old/ns/parts/partitions",
            "/partitions",
            json!(2),
        ),
        ("schemas/old/ns/typed/schema", "/type", json!("STRING")),
    ] {
        let body: Value =
            serde_json::from_str(&broker.get(&format!("/admin/v2/{path}")).1).unwrap();
        assert_eq!(body.pointer(pointer), Some(&expected), "{path}: {body}");
    }

    for (topic, expected) in [
        ("holes", &["h10", "h2", "h5", "h6", "h7", "h9"][..]),
        ("batch", &["b1", "b3"]),
        ("parts", &["p0", "p1"]),
        ("typed", &["text"]),
        // The first message of this topic is delayed until the year 2100.
        ("delayed", &["due"]),
        ("dedup", &["d40", "d41"]),
        ("ended", &["last"]),
    ] {
        let mut lines = broker.consume(
            &format!("old/ns/{topic}"),
            expected.len(),
            &["-s", "s", "-t", "shared"],
        );
        lines.sort();
        assert_eq!(lines, expected, "{topic}");
    }
    let retained = broker.consume("old/ns/holes", 1, &["-s", "new", "--long"]);
    assert!(retained[0].ends_with(" key=k0 n=0\th0"), "{retained:?}");

    let mut peer = Peer::connected(&broker);
    let mut producer = |topic: &str, id: u32| {
        peer.send_text(&format!(
            r#"PRODUCER topic="persistent://old/ns/{topic}" producer_id={id} request_id={id} producer_name="writer""#
        ));
        peer.receive().unwrap()
    };
    let Cmd::ProducerSuccess(success) = producer("dedup", 1) else {
        panic!("the producer was rejected");
    };
    assert_eq!(success.last_sequence_id(), 41);
    let rejected = producer("ended", 2);
    assert!(
        matches!(&rejected, Cmd::Error(error) if error.message().contains("terminated")),
        "{rejected:?}"
    );
}

/// `fixtures/README.md` lists what is stored in this directory.
#[test]
fn format_2_directory_opens_with_compacted_and_offloaded_topics() {
    let folder = unpack("format-2.tar.gz");
    let objects = format!("fileSystemURI={}", folder.path().join("objects").display());
    let sets = ["managedLedgerOffloadDriver=filesystem", &objects];
    let broker = Broker::start(&folder.path().join("data"), &sets);

    let messages = broker.consume("old/cold/offloaded", 3, &["-s", "new"]);
    assert_eq!(messages, ["o0", "o1", "local"]);
    let get = |path: &str| -> Value {
        serde_json::from_str(&broker.get(&format!("/admin/v2/{path}")).1).unwrap()
    };
    assert_eq!(get("schemas/old/ns/typed/schema")["version"], 1);
    let grants = get("namespaces/old/ns/permissions");
    assert_eq!(grants, json!({"shop": ["produce"]}));

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let table = runtime.block_on(async {
        let client = hulse_client::Client::connect(&broker.url).await.unwrap();
        let view = client.table_view("persistent://old/ns/table").open().await;
        view.unwrap().snapshot().unwrap()
    });
    let expected = [("a", "a2"), ("c", "c1"), ("d", "d1")];
    let expected = expected.map(|(key, value)| (key.to_owned(), value.into()));
    assert_eq!(table, expected.into());
}

#[test]
fn format_3_directory_keeps_outcomes_and_open_transactions() {
    let folder = unpack("format-3.tar.gz");
    let broker = Broker::start(folder.path(), &["transactionCoordinatorEnabled=true"]);
    let consume = |topic, count| broker.consume(topic, count, &["-s", "s", "-t", "shared"]);
    assert_eq!(consume("in", 1), ["i3"]);
    let mut peer = Peer::connected(&broker);
    for (sequence, action, succeeds) in [
        (1_798_389_030_994_000_u64, "COMMIT", true),
        (1_798_389_030_994_001, "COMMIT", false),
        (1_798_389_030_994_002, "COMMIT", true),
        (1_798_389_038_701_000, "ABORT", true),
    ] {
        peer.send_text(&format!(
            "END_TXN request_id=1 txnid_least_bits={sequence} txnid_most_bits=0 txn_action={action}"
        ));
        assert_eq!(
            !peer.receive_text().contains("error"),
            succeeds,
            "{sequence}"
        );
    }
    for topic in ["in", "out"] {
        broker.produce(topic, &["new"]);
    }
    assert_eq!(consume("in", 2), ["i1", "new"]);
    assert_eq!(consume("out", 3), ["committed", "open", "new"]);
}

#[test]
fn format_4_directory_continues_its_indexes() {
    use super::entry_metadata::{SETTINGS, indexes};
    let folder = unpack("format-4.tar.gz");
    let broker = Broker::start(&folder.path().join("data"), &SETTINGS);
    broker.produce("t", &["new"]);
    assert_eq!(indexes(&broker, true, 3), [Some(2), Some(3), Some(4)]);
    assert_eq!(
        broker.consume("t", 5, &["-s", "s"]),
        ["b0", "b1", "b2", "late", "new"]
    );
    let (_, schema) = broker.get("/admin/v2/schemas/public/default/external/schema");
    assert!(schema.contains(r#""type":"EXTERNAL""#), "{schema}");
}

#[test]
fn format_5_directory_keeps_its_chunk_index_and_what_operators_did() {
    use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};
    let folder = unpack("format-5.tar.gz");
    let broker = Broker::start(&folder.path().join("data"), &[]);
    let mut peer = Peer::connected(&broker);
    peer.expect(
        r#"PRODUCER topic="chunks" producer_id=1 request_id=1"#,
        "PRODUCER_SUCCESS",
    );
    for (uuid, id) in [("a", 2), ("b", 0), ("b", 1), ("b", 2)] {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(4_000_000_000_000),
            uuid: Some(uuid.to_owned()),
            chunk_id: Some(id),
            num_chunks_from_msg: Some(3),
            total_chunk_msg_size: Some(6),
            ..Default::default()
        };
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(0),
            ..Default::default()
        };
        peer.publish(
            send,
            &hulse_pulsar_wire::entry::encode_entry(&metadata, format!("{uuid}{id}").as_bytes()),
        );
        assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
    }
    let admin = |line: &str| {
        let mut command = crate::support::hulse(&Vec::from_iter(line.split(' ')));
        text(run(
            command.args(["--url", &format!("http://{}", broker.web)])
        ))
    };
    assert!(admin("subscriptions describe chunks s --json").contains(r#""msgBacklog":6"#));
    let consume = |topic, name, count| broker.consume(topic, count, &["-s", name, "-t", "shared"]);
    assert_eq!(consume("chunks", "s", 2), ["a0a1a2", "b0b1b2"]);

    assert!(admin("why delayed s").contains("paused"));
    admin("subscriptions resume delayed s");
    assert_eq!(consume("delayed", "s", 2), ["all", "one"]);

    assert!(admin("subscriptions redrive failing s --yes").contains("returned 0 "));
    broker.produce("failing", &["new"]);
    for name in ["s", "other"] {
        assert_eq!(consume("failing", name, 2), ["letter", "new"], "{name}");
    }
}

#[test]
fn format_6_directory_has_its_commits_in_the_log() {
    let folder = unpack("format-6.tar.gz");
    let objects = format!("fileSystemURI={}", folder.path().join("objects").display());
    let sets = [
        "managedLedgerOffloadDriver=filesystem",
        &objects,
        "transactionCoordinatorEnabled=true",
    ];
    let broker = Broker::start(&folder.path().join("data"), &sets);
    broker.produce("t", &["new"]);
    assert_eq!(
        broker.consume("t", 3, &["-s", "s"]),
        ["offloaded", "late", "new"]
    );
    let table = super::regions::block_on(async {
        let client = hulse_client::Client::connect(&broker.url).await.unwrap();
        client
            .table_view("table")
            .open()
            .await
            .unwrap()
            .snapshot()
            .unwrap()
    });
    assert_eq!(table, [("k".to_owned(), "second".into())].into());
}

/// `fixtures/README.md` lists the dead letters in the directory.
fn finish_and_repeat_the_redrive(broker: &Broker) {
    let waiting = |names: &str| -> Value {
        let listing = broker.run(&format!("subscriptions dead-letters {names} --json"));
        listing.parse::<Value>().unwrap()["waiting"].take()
    };
    let consume = |topic, name, count| broker.consume(topic, count, &["-s", name, "-t", "shared"]);
    assert_eq!(waiting("orders billing"), 2);
    let cursor = redrive_cursor(&TopicName::parse("orders").unwrap(), "billing");
    broker.run(&format!("subscriptions resume orders-billing-DLQ {cursor}"));
    assert_eq!(consume("orders", "billing", 1), ["pending"]);
    broker.produce("orders", &["new"]);
    assert_eq!(consume("orders", "billing", 1), ["new"]);
    broker.run("subscriptions redrive orders billing --yes");
    assert_eq!(consume("orders", "billing", 1), ["waiting"]);
    assert_eq!(waiting("orders billing"), 0);

    assert_eq!(waiting("jobs work"), 1);
    broker.run("subscriptions redrive jobs work --yes");
    assert_eq!(consume("jobs", "work", 1), ["own"]);
}

#[test]
fn format_7_directory_continues_its_redrive() {
    let folder = unpack("format-7.tar.gz");
    let broker = Broker::start(&folder.path().join("data"), &[KEEP_DEAD_LETTERS]);
    finish_and_repeat_the_redrive(&broker);
    broker.produce("orders", &["last"]);
    assert_eq!(
        broker.consume("orders", 5, &["-s", "audit", "-t", "shared"]),
        ["returned", "pending", "waiting", "new", "last"]
    );
}

#[test]
fn format_8_directory_keeps_origins_and_failures() {
    let folder = unpack("format-8-dead-letters.tar.gz");
    let broker = Broker::start(&folder.path().join("data"), &[KEEP_DEAD_LETTERS]);
    let listing = broker.run("subscriptions dead-letters orders billing");
    assert_eq!(listing.matches("worker").count(), 2, "{listing}");
    finish_and_repeat_the_redrive(&broker);

    let mut peer = Peer::connected(&broker);
    peer.expect(
        r#"SUBSCRIBE topic="failing" subscription="s" subType=Shared consumer_id=1 request_id=1"#,
        "SUCCESS",
    );
    peer.expect("FLOW consumer_id=1 messagePermits=1", "redelivery_count=1");
}

#[test]
fn format_8_directory_knows_which_ids_and_names_are_free() {
    use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};
    let folder = unpack("format-8.tar.gz");
    let sets = [
        "brokerDeduplicationEnabled=true",
        "transactionCoordinatorEnabled=true",
    ];
    let broker = Broker::start(&folder.path().join("data"), &sets);
    let mut peer = Peer::without_handshake(&broker);
    peer.expect(
        r#"CONNECT client_version="Pulsar Go 0.19.0" protocol_version=20"#,
        "CONNECTED",
    );
    peer.expect(
        r#"PRODUCER topic="ids" producer_id=1 request_id=1 producer_name="go" epoch=1"#,
        "PRODUCER_SUCCESS",
    );
    for id in 0..=5 {
        let metadata = MessageMetadata {
            producer_name: Some("go".to_owned()),
            sequence_id: Some(id),
            publish_time: Some(1),
            ..Default::default()
        };
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(id),
            ..Default::default()
        };
        let payload = format!("new{id}");
        let entry = hulse_pulsar_wire::entry::encode_entry(&metadata, payload.as_bytes());
        peer.publish(send, &entry);
        assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
    }
    assert_eq!(
        broker.consume("ids", 6, &["-s", "s"]),
        ["id0", "id2", "id4", "new1", "new3", "new5"]
    );

    peer.expect(
        r#"PRODUCER topic="gone-partition-0" producer_id=2 request_id=2"#,
        "Partition metadata not found",
    );

    peer.expect(
        r#"PRODUCER topic="typed" producer_id=3 request_id=3 schema={name="s" schema_data="" type=Int32}"#,
        "PRODUCER_SUCCESS",
    );
    let (_, schema) = broker.get("/admin/v2/schemas/public/default/typed/schema");
    assert!(schema.contains(r#""version":2"#), "{schema}");
}
