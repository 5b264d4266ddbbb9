//! REST produce. The expected bytes are Apache Pulsar's, on which these tests run too.

use crate::client::support::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_admin_compare::http::call;
use serde_json::{Value, json};

const RECORD: &str = r#"{"type": "record", "name": "R", "namespace": "n", "fields": [
    {"name": "l", "type": "long"}, {"name": "b", "type": "bytes"},
    {"name": "m", "type": {"type": "map", "values": {"type": "array", "items": "float"}}},
    {"name": "u", "type": ["null", {"type": "enum", "name": "E", "symbols": ["X", "Y"]}]},
    {"name": "f", "type": {"type": "fixed", "name": "F", "size": 1}}, {"name": "next", "type": ["string", "null"]}]}"#;

fn post(it: &Fixture, topic: &str, body: &Value) -> (u16, Value) {
    let path = format!(
        "/topics/persistent/{}/{topic}?authoritative=true",
        it.namespace
    );
    let response = call(&it.web, "POST", &path, &body.to_string()).unwrap();
    (response.status, response.body.parse().unwrap_or_default())
}

fn schema(kind: &str, definition: &str) -> String {
    json!({"type": kind, "schema": BASE64_STANDARD.encode(definition), "properties": {}})
        .to_string()
}

#[test]
fn text_is_published_with_the_string_schema() {
    run(async |it| {
        it.partition("t", 2);
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let message = json!({"payload": "é", "key": "k", "properties": {"a": "b"}, "eventTime": 5, "sequenceId": 9});
        let answer = post(
            it,
            "t/partitions/1",
            &json!({"producerName": "p", "messages": [message]}),
        );
        let message = consumer.receive().await.unwrap();
        let result =
            json!({"messageId": message.id().to_string(), "errorCode": 0, "schemaVersion": 0});
        assert_eq!(
            answer,
            (
                200,
                json!({"messagePublishResults": [result], "schemaVersion": 0})
            )
        );
        assert_eq!(
            (
                message.id().partition(),
                message.producer_name(),
                message.sequence_id()
            ),
            (Some(1), "p", 9)
        );
        assert_eq!(
            (&message.payload()[..], message.key(), message.property("a")),
            ("é".as_bytes(), Some("k"), Some("b"))
        );
        assert_eq!(
            message.event_time(),
            Some(std::time::UNIX_EPOCH + std::time::Duration::from_millis(5))
        );
        assert!(
            it.admin("GET", &format!("schemas/{}/t/schema", it.namespace), "")
                .contains("STRING")
        );
    });
}

#[test]
fn text_is_encoded_by_a_given_schema_or_a_version() {
    run(async |it| {
        let record = r#"{"u": {"n.E": "Y"}, "l": -65, "b": "\u00ff", "m": {"k": [1.0]}, "f": "z", "next": null}"#;
        for (kind, text, bytes) in [
            ("BOOLEAN", "true", "01"),
            ("INT16", "-2", "fffe"),
            ("DOUBLE", "1.5", "3ff8000000000000"),
            ("TIMESTAMP", "258", "0000000000000102"),
            (
                "INSTANT",
                "1969-12-31T23:59:59.000000005Z",
                "ffffffffffffffff00000005",
            ),
            (
                "LOCAL_DATE_TIME",
                "1970-01-03T00:00:01",
                "0000000000000002000000003b9aca00",
            ),
            ("JSON", r#"{"l":1}"#, "7b226c223a317d"),
            ("AVRO", record, "810102ff02026b020000803f000002027a02"),
        ] {
            let consumer = it.consumer(kind).subscribe().await.unwrap();
            let schema = schema(kind, if text.starts_with('{') { RECORD } else { "" });
            for (field, value) in [("valueSchema", json!(schema)), ("schemaVersion", json!(0))] {
                let (status, answer) = post(
                    it,
                    kind,
                    &json!({field: value, "messages": [{"payload": text}]}),
                );
                assert_eq!(status, 200, "{kind}: {answer}");
                assert_eq!(
                    format!("{:x}", consumer.receive().await.unwrap().payload()),
                    bytes,
                    "{kind}"
                );
            }
        }
        let consumer = it.consumer("pair").subscribe().await.unwrap();
        let body =
            json!({"keySchema": schema("INT8", ""), "messages": [{"key": "1", "payload": "2"}]});
        assert_eq!(post(it, "pair", &body).0, 200);
        let message = consumer.receive().await.unwrap();
        assert_eq!((message.key(), number(&message)), (Some("AQ=="), 2));
    });
}

/// Pulsar stores a payload that it cannot encode as an empty one, and ignores keys when it routes.
#[test]
fn hulse_stores_nothing_of_an_invalid_request_and_deduplicates_a_repeated_one() {
    run_with(&["brokerDeduplicationEnabled=true"], async |it| {
        if !it.is_hulse {
            return;
        }
        it.partition("t", 3);
        let _consumer = it.consumer("t").subscribe().await.unwrap();
        let messages = json!([{"payload": "1"}, {"payload": "{}"}]);
        for (topic, schema, status, reason) in [
            ("t", schema("INT8", ""), 400, "payload of message 1"),
            ("t", schema("AVRO", RECORD), 400, "1 is not an object"),
            ("t", schema("AVRO", "["), 400, "invalid Avro schema"),
            ("t/partitions/3", String::new(), 404, "no partition 3"),
            ("missing", String::new(), 404, "not found"),
        ] {
            let answer = post(
                it,
                topic,
                &json!({"valueSchema": schema, "messages": messages}),
            );
            assert!(
                answer.0 == status && answer.1.to_string().contains(reason),
                "{answer:?}"
            );
        }
        let messages = Vec::from_iter((1..=6).map(|id| json!({"payload": "", "sequenceId": id})));
        let body = json!({"producerName": "p", "messages": messages});
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| assert_eq!(post(it, "t", &body).0, 200));
            }
        });
        assert_eq!(it.total_backlog("t"), 6);
        // Java's model writes 0 for a sequence id that is not set.
        let message = json!({"payload": "", "key": "2", "sequenceId": 0});
        post(
            it,
            "t",
            &json!({"producerName": "p", "messages": [message, message]}),
        );
        assert_eq!(it.subscription("t-partition-2")["msgBacklog"], 4);
    });
}

#[test]
fn hulse_stores_each_sequence_id_once_and_every_message_without_one() {
    run_with(&["brokerDeduplicationEnabled=true"], async |it| {
        if !it.is_hulse {
            return;
        }
        let numbered = |payload: u32, id: u32| json!({"payload": payload, "sequenceId": id});
        let of_java = |payload: u32| json!({"payload": payload, "sequenceId": 0, "deliverAt": 0, "deliverAfterMs": 0, "disableReplication": false});
        let messages = [
            numbered(0, 0),
            numbered(0, 0),
            numbered(1, 1),
            json!({"payload": 2}),
            numbered(3, 2),
            of_java(4),
            of_java(5),
            numbered(6, 3),
        ];
        for per_request in [1, messages.len()] {
            let topic = format!("t{per_request}");
            let consumer = it.consumer(&topic).subscribe().await.unwrap();
            for messages in messages.chunks(per_request) {
                let (_, answer) = post(
                    it,
                    &topic,
                    &json!({"producerName": "p", "messages": messages}),
                );
                assert!(!answer.to_string().contains("errorMsg"), "{answer}");
            }
            assert_eq!(it.subscription(&topic)["msgBacklog"], 7);
            assert_eq!(consume(&consumer, 7).await, all(0..7));
        }
    });
}
