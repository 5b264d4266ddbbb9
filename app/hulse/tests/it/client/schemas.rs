//! Custom and key-value schemas. `cargo xtask test client` compares the formats with Java's.

use crate::client::support::*;
use hulse_client::schema::{
    Avro, Int32, Int64, KeyValue, Schema, SchemaError, SchemaInfo, SchemaType, Utf8,
};
use hulse_client::{Bytes, Client, ErrorKind};
use serde_json::{Value, json};

/// Sends nothing, and decodes to the schema that the broker has for the message.
struct Custom(SchemaInfo);

impl Schema for Custom {
    type Value = Option<SchemaInfo>;

    fn info(&self) -> Option<SchemaInfo> {
        Some(self.0.clone())
    }

    fn encode(&self, _: &Self::Value) -> Result<Bytes, SchemaError> {
        Ok(Bytes::new())
    }

    fn decode(&self, _: &Bytes, writer: Option<&SchemaInfo>) -> Result<Self::Value, SchemaError> {
        Ok(writer.cloned())
    }

    fn needs_writer_schema(&self) -> bool {
        true
    }
}

#[test]
fn a_custom_schema_is_registered_and_read_back() {
    run(async |it| {
        let info = SchemaInfo::new(SchemaType::Timestamp, "").with_property("unit", "ms");
        let producer = it.producer("t").schema(Custom(info.clone()));
        producer.create().await.unwrap().send(None).await.unwrap();
        let stored = it.admin("GET", &format!("schemas/{}/t/schema", it.namespace), "");
        let stored: Value = serde_json::from_str(&stored).unwrap();
        assert_eq!(stored["type"], "TIMESTAMP");
        assert_eq!(stored["properties"], json!({"unit": "ms"}));

        let consumer = it.consumer("t").schema(Custom(info.clone()));
        let message = consumer.subscribe().await.unwrap().receive().await.unwrap();
        let writer = message.value().unwrap().unwrap();
        assert_eq!(writer.with_name(""), info);
        let other = it.producer("t").schema(Int64).create().await;
        assert_eq!(other.unwrap_err().kind(), ErrorKind::Schema);
    });
}

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Item {
    a: i32,
    b: i32,
}

/// Two versions, which differ in the order of their fields.
fn item(fields: [&str; 2]) -> Avro<Item> {
    let fields = fields.map(|name| json!({"name": name, "type": "int"}));
    Avro::new(&json!({"type": "record", "name": "Item", "fields": fields}).to_string()).unwrap()
}

#[test]
fn pairs_keep_their_nulls_and_resolve_the_writers_schema_over_both_protocols() {
    run(async |it| {
        let http = Client::connect(format!("http://{}", it.web)).await.unwrap();
        let pairs = || {
            let (key, value) = (|| Some("k".to_owned()), || Some(Item { a: 1, b: 2 }));
            [
                (key(), value()),
                (None, value()),
                (key(), None),
                (None, None),
            ]
        };
        let encodings = [KeyValue::inline, KeyValue::separated];
        for (name, encoding) in ["inline", "separated"].into_iter().zip(encodings) {
            it.partition(name, 1);
            let producer = it.producer(name).schema(encoding(Utf8, item(["a", "b"])));
            let producer = producer.create().await.unwrap();
            for pair in pairs() {
                producer.send(pair).await.unwrap();
            }
            for client in [&it.client, &http] {
                let schema = encoding(Utf8, item(["b", "a"]));
                let consumer = consumer(client, &it.topic(name)).schema(schema);
                let consumer = consumer.subscribe().await.unwrap();
                for pair in pairs() {
                    assert_eq!(consumer.receive().await.unwrap().value().unwrap(), pair);
                }
                consumer.close().await.unwrap();
            }
        }
    });
}

#[test]
fn a_separated_key_is_the_messages_key() {
    run(async |it| {
        let schema = KeyValue::separated(Int32, Utf8);
        let producer = it.producer("t").schema(schema.clone());
        let producer = producer.create().await.unwrap();
        for pair in [(1, Some("a")), (2, Some("b")), (1, None)] {
            let pair = (Some(pair.0), pair.1.map(str::to_owned));
            producer.send(pair).await.unwrap();
        }
        let keyed = producer.message((None, None)).key("k").send().await;
        assert_eq!(keyed.unwrap_err().kind(), ErrorKind::InvalidInput);
        let view = it.client.table_view(it.topic("t")).schema(schema);
        let table = view.open().await.unwrap().snapshot().unwrap();
        let expected = ("AAAAAg==".to_owned(), (Some(2), Some("b".to_owned())));
        assert_eq!(Vec::from_iter(table), [expected]);
    });
}
