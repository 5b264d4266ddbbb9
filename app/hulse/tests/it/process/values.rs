//! A value is stored and printed as it was given, in any usual notation.

use crate::client::support::{block_on, builder};
use crate::support::{Broker, failure, run_with_input, text};
use crate::websocket_client::Socket;
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_admin_compare::http::call;
use hulse_client::schema::{KeyValue, SchemaInfo, SchemaType, Utf8};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};
use serde_json::{Value, json};
use std::process::Output;

const LONG_DECIMALS: &str =
    r#"{"f":[0.1234567890123456789012345,123456789012345678901234567890,1.50]}"#;

pub(super) fn with_broker(test: impl FnOnce(&Broker)) {
    let folder = tempfile::tempdir().unwrap();
    test(&Broker::start(folder.path(), &[]));
}

/// A record with the field `f` of this type.
fn record(kind: &Value) -> String {
    json!({"type": "record", "name": "R", "fields": [{"name": "f", "type": kind}]}).to_string()
}

/// A message with the field `f` of this type.
fn protobuf(kind: Type) -> String {
    let field = vec![FieldDescriptorProto {
        name: Some("f".into()),
        number: Some(1),
        r#type: Some(kind.into()),
        ..Default::default()
    }];
    let message_type = vec![DescriptorProto {
        name: Some("M".into()),
        field,
        ..Default::default()
    }];
    let file = vec![FileDescriptorProto {
        name: Some("m.proto".into()),
        message_type,
        ..Default::default()
    }];
    let files = BASE64_STANDARD.encode(FileDescriptorSet { file }.encode_to_vec());
    json!({"fileDescriptorSet": files, "rootMessageTypeName": "M", "rootFileDescriptorName": "m.proto"}).to_string()
}

fn create(broker: &Broker, topic: &str, kind: &str, definition: &str) {
    broker.run(&format!("topics create {topic}"));
    let path = format!("/admin/v2/schemas/public/default/{topic}/schema");
    let body = json!({"type": kind, "schema": definition}).to_string();
    let response = call(&broker.web, "POST", &path, &body).unwrap();
    assert_eq!(response.status, 200, "{response:?}");
}

fn produce(broker: &Broker, line: &str, input: &str) -> Output {
    run_with_input(
        &mut broker.command(&format!("produce {line}")),
        input.as_bytes(),
    )
}

fn tail(broker: &Broker, line: &str) -> String {
    broker.run(&format!("tail {line} --from earliest --exit"))
}

/// The latest payload, in hexadecimal.
fn stored(broker: &Broker, topic: &str) -> String {
    let path = format!("/hulse/peek/persistent/public/default/{topic}?backward=true&count=1");
    let page: Value = call(&broker.web, "GET", &path, "")
        .unwrap()
        .body
        .parse()
        .unwrap();
    let payload = page["entries"][0]["messages"][0]["payload"]
        .as_str()
        .unwrap();
    format!(
        "{:x}",
        bytes::Bytes::from(BASE64_STANDARD.decode(payload).unwrap())
    )
}

fn post(broker: &Broker, topic: &str, body: &str) -> u16 {
    let path = format!("/topics/persistent/public/default/{topic}");
    call(&broker.web, "POST", &path, body).unwrap().status
}

fn post_text(broker: &Broker, topic: &str, text: &str) -> u16 {
    post(
        broker,
        topic,
        &json!({"schemaVersion": 0, "messages": [{"payload": text}]}).to_string(),
    )
}

#[test]
fn a_double_keeps_its_last_digit() {
    with_broker(|broker| {
        let (line, bits) = (
            r#"{"f":0.9669202394956061}"#,
            0.966_920_239_495_606_1_f64.to_bits(),
        );
        let bytes = format!("{:016x}", bits.swap_bytes());
        create(broker, "avro", "AVRO", &record(&json!("double")));
        create(broker, "proto", "PROTOBUF_NATIVE", &protobuf(Type::Double));
        for topic in ["avro", "proto"] {
            text(produce(broker, &format!("{topic} --encode"), line));
            assert!(stored(broker, topic).ends_with(&bytes), "{topic}");
            assert_eq!(tail(broker, &format!("{topic} --decode")).trim(), line);
        }
        assert_eq!(post_text(broker, "avro", line), 200);
        assert_eq!(stored(broker, "avro"), bytes);
    });
}

#[test]
fn a_copy_has_the_bytes_of_the_original() {
    with_broker(|broker| {
        let doubles = record(&json!({"type": "array", "items": "double"}));
        let either = record(&json!(["float", "double", "long"]));
        for (index, (kind, definition, line)) in [
            ("JSON", doubles, LONG_DECIMALS),
            ("DOUBLE", String::new(), "0.9669202394956061"),
            ("AVRO", either, r#"{"f":9007199254740993}"#),
            ("PROTOBUF_NATIVE", protobuf(Type::Double), r#"{"f":"NaN"}"#),
            ("PROTOBUF_NATIVE", protobuf(Type::Float), r#"{"f":"-inf"}"#),
        ]
        .into_iter()
        .enumerate()
        {
            let (from, to) = (format!("from{index}"), format!("to{index}"));
            create(broker, &from, kind, &definition);
            create(broker, &to, kind, &definition);
            text(produce(broker, &format!("{from} --encode"), line));
            for shown in [
                tail(broker, &format!("{from} --decode")),
                broker.run(&format!("topics peek {from}")),
            ] {
                assert!(shown.trim().ends_with(line), "{shown}");
            }
            let peeked = broker.run(&format!("topics peek {from} --json"));
            assert!(
                peeked.contains(&format!("\"decodedValue\":{line}")),
                "{peeked}"
            );
            let printed = tail(broker, &format!("{from} --json"));
            text(produce(broker, &format!("{to} --from-json"), &printed));
            assert_eq!(stored(broker, &to), stored(broker, &from), "{printed}");
        }
    });
}

#[test]
fn json_keeps_its_digits_without_a_schema_and_in_a_pair() {
    with_broker(|broker| {
        text(produce(
            broker,
            "plain --from-json",
            &format!(r#"{{"value": {LONG_DECIMALS}}}"#),
        ));
        assert_eq!(tail(broker, "plain").trim(), LONG_DECIMALS);

        let json = SchemaInfo::new(SchemaType::Json, record(&json!("string")));
        let pair = (
            Some("k".to_owned()),
            Some("{ \"z\" :\n1.10, \"a\": \"\\u00e9 \\\" \" }".into()),
        );
        for (topic, schema) in [
            ("inline", KeyValue::inline(Utf8, json.clone())),
            ("separated", KeyValue::separated(Utf8, json)),
        ] {
            block_on(async {
                let client = builder(&broker.url).connect().await.unwrap();
                let producer = client
                    .producer(topic)
                    .schema(schema)
                    .create()
                    .await
                    .unwrap();
                producer.send(pair.clone()).await.unwrap();
            });
            let expected = r#"{"key":"k","value":{"z":1.10,"a":"é \" "}}"#;
            assert_eq!(tail(broker, &format!("{topic} --decode")).trim(), expected);
        }
    });
}

/// Apache Pulsar answers with the same `context`.
#[test]
fn the_gateway_keeps_the_text_of_a_number() {
    with_broker(|broker| {
        block_on(async {
            let socket = Socket::open(&broker.web, "v2/producer/persistent/public/default/t").await;
            let mut socket = socket.unwrap();
            for number in ["1.50", "5.0", "12345678901234567890123"] {
                let message = format!(r#"{{"payload": "", "context": {number}}}"#);
                assert_eq!(socket.call(message).await["context"], number);
            }
        });
        broker.run("topics create rest");
        let body = r#"{"messages": [{"payload": 0.1234567890123456789012345}]}"#;
        assert_eq!(post(broker, "rest", body), 200);
        assert_eq!(tail(broker, "rest").trim(), "0.1234567890123456789012345");
    });
}

#[test]
fn a_whole_number_is_an_integer_in_every_schema() {
    with_broker(|broker| {
        let time = json!({"type": "long", "logicalType": "timestamp-millis"});
        for (index, (kind, definition, bytes)) in [
            ("AVRO", record(&json!("long")), "0a"),
            ("AVRO", record(&json!("int")), "0a"),
            ("AVRO", record(&time), "0a"),
            ("PROTOBUF_NATIVE", protobuf(Type::Int64), "0805"),
            ("PROTOBUF_NATIVE", protobuf(Type::Uint32), "0805"),
            ("INT8", String::new(), "05"),
            ("INT64", String::new(), "0000000000000005"),
        ]
        .into_iter()
        .enumerate()
        {
            let topic = format!("t{index}");
            create(broker, &topic, kind, &definition);
            let value = |number: &str| match definition.is_empty() {
                true => number.to_owned(),
                false => format!(r#"{{"f": {number}}}"#),
            };
            let (encode, has_rest) = (format!("{topic} --encode"), kind != "PROTOBUF_NATIVE");
            for line in ["5.0", "0.5e1"].map(value) {
                text(produce(broker, &encode, &line));
                assert_eq!(stored(broker, &topic), bytes, "{kind} {line}");
                if has_rest {
                    assert_eq!(post_text(broker, &topic, &line), 200, "{kind} {line}");
                    assert_eq!(stored(broker, &topic), bytes, "{kind} {line}");
                }
            }
            for line in ["5.5", "1e19"].map(value) {
                failure(produce(broker, &encode, &line));
                assert_eq!(post_text(broker, &topic, &line), 400, "{kind} {line}");
            }
        }
        // A double cannot tell it from its neighbour.
        failure(produce(
            broker,
            "t0 --encode",
            r#"{"f": 9007199254740993.0}"#,
        ));
    });
}

#[test]
fn a_union_is_its_value_or_has_the_label_of_avros_json() {
    with_broker(|broker| {
        let inner = json!({"type": "record", "name": "I", "namespace": "n", "fields": [{"name": "u", "type": ["null", "I"]}]});
        let date = json!({"type": "int", "logicalType": "date"});
        let map = json!({"type": "map", "values": "int"});
        for (index, (union, value, bytes)) in [
            (json!(["null", "int"]), r#"{"int": 7}"#, "020e"),
            (json!(["int", "long"]), r#"{"long": 7.0}"#, "020e"),
            (json!(["null", date]), r#"{"int": 7}"#, "020e"),
            (
                json!(["string", "bytes"]),
                r#"{"bytes": "\u00ff"}"#,
                "0202ff",
            ),
            (json!(["null", map]), r#"{"map": {"k": 7}}"#, "0202026b0e00"),
            (
                json!(["null", inner]),
                r#"{"n.I": {"u": {"n.I": {"u": null}}}}"#,
                "020200",
            ),
            // What fits as it is keeps its branch.
            (json!(["int", map]), r#"{"int": 7}"#, "020206696e740e00"),
            (json!(["long", "double"]), "5.0", "020000000000001440"),
            (json!(["null", "long"]), "5.0", "020a"),
            (
                json!(["long", "double"]),
                "10000000000000000000",
                "02003d9160e458e143",
            ),
        ]
        .into_iter()
        .enumerate()
        {
            let topic = format!("t{index}");
            create(broker, &topic, "AVRO", &record(&union));
            text(produce(
                broker,
                &format!("{topic} --encode"),
                &format!(r#"{{"f": {value}}}"#),
            ));
            assert_eq!(stored(broker, &topic), bytes, "{union} {value}");
        }
        for value in [
            r#"{"long": 7}"#,
            r#"{"int": "7"}"#,
            r#"{"int": 7, "null": null}"#,
        ] {
            failure(produce(
                broker,
                "t0 --encode",
                &format!(r#"{{"f": {value}}}"#),
            ));
        }
        // It would be stored with the label, which no reader of a JSON schema expects.
        create(broker, "json", "JSON", &record(&json!(["null", "int"])));
        failure(produce(broker, "json --encode", r#"{"f": {"int": 7}}"#));
    });
}

#[test]
fn rest_produce_takes_the_names_of_special_numbers_and_no_overflow() {
    with_broker(|broker| {
        create(broker, "union", "AVRO", &record(&json!(["null", "double"])));
        create(broker, "float", "FLOAT", "");
        for (topic, text) in [("union", r#"{"f": {"double": 1e400}}"#), ("float", "1e39")] {
            assert_eq!(post_text(broker, topic, text), 400, "{text}");
        }
        for (topic, text, bytes) in [
            ("union", r#"{"f": {"double": "NaN"}}"#, "02000000000000f87f"),
            ("float", "-Infinity", "ff800000"),
        ] {
            assert_eq!(post_text(broker, topic, text), 200, "{text}");
            assert_eq!(stored(broker, topic), bytes, "{text}");
        }
    });
}

#[test]
fn properties_keep_their_digits_and_a_query_takes_a_whole_number() {
    with_broker(|broker| {
        let request = |method, path: &str, body: &str| {
            let response = call(&broker.web, method, &format!("/admin/v2/{path}"), body).unwrap();
            assert!(response.status < 300, "{path}: {}", response.body);
            response.body
        };
        let numbers = r#"{"a": 1.10, "b": 123456789012345678901234567890}"#;
        let expected = json!({"a": "1.10", "b": "123456789012345678901234567890"});
        let topic = "persistent/public/default/t";
        let partitioned = "persistent/public/default/p";
        request("PUT", topic, numbers);
        let body = format!(r#"{{"partitions": 1, "properties": {numbers}}}"#);
        request("PUT", &format!("{partitioned}/partitions"), &body);
        request("PUT", &format!("{topic}/subscription/s"), "");
        let subscription = format!("{topic}/subscription/s");
        for owner in [&subscription, "namespaces/public/default"] {
            request("PUT", &format!("{owner}/properties"), numbers);
        }
        for owner in [
            topic,
            partitioned,
            &subscription,
            "namespaces/public/default",
        ] {
            let found = request("GET", &format!("{owner}/properties"), "");
            assert_eq!(found.parse::<Value>().unwrap(), expected, "{owner}");
        }
        request("POST", &format!("{topic}/messageTTL?messageTTL=5.0"), "");
        assert_eq!(request("GET", &format!("{topic}/messageTTL"), ""), "5");
        let peek = call(
            &broker.web,
            "GET",
            &format!("/hulse/peek/{topic}?count=1.0"),
            "",
        );
        assert_eq!(peek.unwrap().status, 200);
    });
}
