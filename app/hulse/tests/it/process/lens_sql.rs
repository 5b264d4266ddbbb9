//! `hulse lens sql` on a live broker.

use crate::peer::Peer;
use crate::support::{Broker, failure, hulse, run, text};
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_admin_compare::http::call_with_headers;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CommandSend, KeyValue, MessageMetadata, SingleMessageMetadata};
use serde_json::{Value, json};
use std::process::Command;

fn sql(broker: &Broker, arguments: &[&str]) -> Command {
    let mut command = hulse(&["lens", "sql", "--url", &format!("http://{}", broker.web)]);
    command.args(arguments);
    command
}

fn rows(broker: &Broker, arguments: &[&str]) -> Value {
    serde_json::from_str(&text(run(sql(broker, arguments).arg("--json")))).unwrap()
}

#[track_caller]
fn ask(peer: &mut Peer, command: &str, reply: &str) {
    peer.send_text(command);
    let received = peer.receive_text();
    assert!(received.starts_with(reply), "{command}: {received}");
}

#[test]
fn messages_are_unpacked_and_their_text_stays_text() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let topic = "a b+c%";
    let mut peer = Peer::connected(&broker);
    let producer = format!(r#"PRODUCER topic="{topic}" producer_id=1 request_id=1"#);
    ask(&mut peer, &producer, "PRODUCER_SUCCESS");
    let mut batch = BatchBuilder::new();
    let properties = vec![KeyValue {
        key: Some("a".to_owned()),
        value: Some("1".to_owned()),
    }];
    batch.push(
        SingleMessageMetadata {
            properties,
            ..Default::default()
        },
        &[0xff, 0],
    );
    batch.push(SingleMessageMetadata::default(), b"\x1b[2J\xc2\x9b");
    let entries = [
        (Some("日本"), None, b"one".to_vec()),
        (None, Some(2), batch.finish().to_vec()),
    ];
    for (sequence, (key, count, payload)) in (0..).zip(entries) {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(sequence),
            publish_time: Some(1),
            partition_key: key.map(str::to_owned),
            num_messages_in_batch: count,
            ..MessageMetadata::default()
        };
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(sequence),
            num_messages: count,
            ..CommandSend::default()
        };
        peer.publish(send, &encode_entry(&metadata, &payload));
        assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
    }
    let query =
        "SELECT entry_id e, batch_index i, key, properties ->> 'a' a, payload FROM messages";
    let expected = json!([
        {"e": 0, "i": null, "key": "日本", "a": null, "payload": "one"},
        {"e": 1, "i": 0, "key": null, "a": "1", "payload": "0xff00"},
        {"e": 1, "i": 1, "key": null, "a": null, "payload": "\u{1b}[2J\u{9b}"},
    ]);
    assert_eq!(rows(&broker, &[query]), expected);
    assert_eq!(rows(&broker, &["--topic", topic, query]), expected);
    for arguments in [&[query][..], &["--json", query]] {
        let printed = text(run(&mut sql(&broker, arguments)));
        assert!(!printed.contains(['\u{1b}', '\u{9b}']), "{printed:?}");
    }
}

#[test]
fn cursors_pending_entries_and_consumers_are_shown_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    broker.produce("t", &["0", "1", "2", "3", "4"]);
    let ledger =
        rows(&broker, &["SELECT DISTINCT ledger_id FROM messages"])[0]["ledger_id"].clone();
    let mut peer = Peer::connected(&broker);
    for (id, permits) in [(1, 3), (2, 1)] {
        let subscribe = format!(
            r#"SUBSCRIBE topic="t" subscription="s/ +1" subType=Shared consumer_id={id} request_id={id} consumer_name="c'{id}" initialPosition=Earliest"#
        );
        ask(&mut peer, &subscribe, "SUCCESS");
        peer.send_text(&format!("FLOW consumer_id={id} messagePermits={permits}"));
        (0..permits).for_each(|_| assert!(peer.receive_text().starts_with("MESSAGE")));
    }
    let ids = format!("[{{ledgerId={ledger} entryId=0}} {{ledgerId={ledger} entryId=2}}]");
    let ack = format!("ACK consumer_id=1 ack_type=Individual request_id=3 message_id={ids}");
    ask(&mut peer, &ack, "ACK_RESPONSE");
    let cursors = || {
        let stats = broker
            .get("/admin/v2/persistent/public/default/t/internalStats")
            .1;
        serde_json::from_str::<Value>(&stats).unwrap()["cursors"].clone()
    };
    let before = cursors();
    let query = "SELECT payload, consumer_name FROM subscription_pending \
                 JOIN messages USING (topic, message_id) ORDER BY 1";
    let expected =
        json!([{"payload": "1", "consumer_name": "c'1"}, {"payload": "3", "consumer_name": "c'2"}]);
    assert_eq!(rows(&broker, &[query]), expected);
    let query = "SELECT name, type, mark_delete_position mark, backlog FROM subscription_cursor";
    let expected =
        json!([{"name": "s/ +1", "type": "Shared", "mark": format!("{ledger}:0"), "backlog": 3}]);
    assert_eq!(rows(&broker, &[query]), expected);
    let query = "SELECT messages_out, unacked FROM consumers ORDER BY consumer_name";
    let expected = json!([{"messages_out": 3, "unacked": 1}, {"messages_out": 1, "unacked": 1}]);
    assert_eq!(rows(&broker, &[query]), expected);
    let export = folder.path().join("all.db");
    assert_eq!(text(run(sql(&broker, &["--export"]).arg(&export))), "");
    assert!(
        std::fs::read(&export)
            .unwrap()
            .starts_with(b"SQLite format 3")
    );
    assert_eq!(cursors(), before);
}

#[test]
fn a_partitioned_topic_is_selected_whole_and_a_missing_one_is_not_created() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "/admin/v2/persistent/public/default/p/partitions";
    assert_eq!(
        call_with_headers(&broker.web, "PUT", path, "", "2")
            .unwrap()
            .status,
        204
    );
    for topic in ["p-partition-0", "p-partition-1", "other"] {
        broker.produce(topic, &["m"]);
    }
    let count = "SELECT count(*) n FROM messages";
    assert_eq!(rows(&broker, &[count]), json!([{"n": 3}]));
    assert_eq!(rows(&broker, &["--topic", "p", count]), json!([{"n": 2}]));
    let (code, error) = failure(run(&mut sql(&broker, &["--topic", "missing", count])));
    assert!(
        code == Some(3) && error.contains("missing does not exist"),
        "{error}"
    );
    assert!(
        !broker
            .get("/admin/v2/persistent/public/default")
            .1
            .contains("missing")
    );
    let (code, error) = failure(run(&mut sql(&broker, &["DELETE FROM messages"])));
    assert!(code == Some(2) && error.contains("read-only"), "{error}");
}

#[test]
fn a_token_sees_only_what_its_role_may_see() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings();
    let broker = Broker::start(
        folder.path(),
        &Vec::from_iter(settings.iter().map(String::as_str)),
    );
    let (root, stranger) = (token(SUPERUSER), token("stranger"));
    text(run(&mut hulse(&[
        "produce",
        "t",
        "-m",
        "secret",
        "--url",
        &broker.url,
        "--token",
        &root,
    ])));
    let query = "SELECT payload FROM messages";
    assert_eq!(
        rows(&broker, &["--token", &root, query]),
        json!([{"payload": "secret"}])
    );
    for (arguments, cause) in [
        (&[query][..], "HTTP 401"),
        (&["--token", &stranger, query], "--topic"),
        (&["--token", &stranger, "--topic", "t", query], "HTTP 40"),
    ] {
        let (_, error) = failure(run(&mut sql(&broker, arguments)));
        assert!(error.contains(cause), "{error}");
    }
}
