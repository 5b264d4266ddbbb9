//! The keys, replication and schemas of single messages, and ways to send and follow them.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::schema::{Avro, Dynamic, Int32, KeyValue, Utf8};
use hulse_client::{Batching, DeadLetter, ErrorKind, Schema, SubscriptionType};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

#[test]
fn a_dynamic_number_is_not_a_string() {
    let schema = Dynamic::new(Int32.info().unwrap()).unwrap();
    assert_eq!(schema.encode(&json!(5)).unwrap()[..], [0, 0, 0, 5]);
    let error = schema.encode(&json!("5")).unwrap_err();
    assert!(error.to_string().contains("is a string"), "{error}");
}

#[test]
fn the_default_batches_keep_each_key_on_one_consumer_and_the_partition_in_order() {
    run(async |it| {
        let subscribe = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
                .subscribe()
        };
        let consumers = [
            subscribe().await.unwrap(),
            subscribe().await.unwrap(),
            subscribe().await.unwrap(),
        ];
        let producer = it
            .producer("t")
            .batching(Some(Batching::new().max_delay(NEVER)));
        let producer = producer.create().await.unwrap();
        for number in 0..600 {
            drop(
                producer
                    .message(number.to_string())
                    .key((number / 3 % 20).to_string())
                    .try_send()
                    .unwrap(),
            );
            if number % 15 == 2 {
                producer.flush().await.unwrap();
            }
        }
        producer.flush().await.unwrap();
        let mut owners = BTreeMap::new();
        for _ in 0..600 {
            let receives = consumers.iter().map(|it| Box::pin(it.receive()));
            let (message, index, _) = futures_util::future::select_all(receives).await;
            let message = message.unwrap();
            assert_eq!(*owners.entry(message.key_bytes()).or_insert(index), index);
            assert_eq!(message.id().batch_index(), Some(number(&message) % 3));
        }
        assert_eq!(
            Vec::from_iter(it.read_all("t").await.iter().map(number)),
            all(0..600)
        );
    });
}

#[test]
fn try_send_fails_while_the_pending_messages_fill_the_limit() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client
            .producer(it.topic("t"))
            .max_pending_bytes(3500)
            .create()
            .await
            .unwrap();
        relay.is_muted.store(true, SeqCst);
        let results = Vec::from_iter((0..4).map(|number| producer.try_send(padded(number, 1000))));
        let kinds = results
            .iter()
            .map(|it| it.as_ref().err().map(|it| it.kind()));
        assert_eq!(
            Vec::from_iter(kinds),
            [None, None, None, Some(ErrorKind::QueueFull)]
        );
        assert_eq!(
            (
                producer.stats().pending_messages,
                producer.stats().pending_bytes
            ),
            (3, 3060)
        );
        relay.is_muted.store(false, SeqCst);
        relay.cut();
        producer.flush().await.unwrap();
        producer.try_send(padded(3, 1000)).unwrap().await.unwrap();
    });
}

#[test]
fn binary_keys_subscription_properties_and_replication_reach_the_broker_and_dead_letters() {
    run(async |it| {
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer
            .subscription_property("team", "a")
            .subscription_property("team", "b");
        let consumer = consumer
            .dead_letter(DeadLetter::after(0))
            .subscribe()
            .await
            .unwrap();
        assert_eq!(
            it.subscription("t")["subscriptionProperties"],
            json!({"team": "b"})
        );
        let producer = it.producer("t").create().await.unwrap();
        producer
            .message("0")
            .key_bytes([0, 255])
            .send()
            .await
            .unwrap();
        producer
            .message("1")
            .key_bytes([1])
            .key("text")
            .replicate_to(["a", "b"])
            .send()
            .await
            .unwrap();
        producer
            .message("2")
            .disable_replication()
            .send()
            .await
            .unwrap();
        receive(&consumer, 3)
            .await
            .iter()
            .for_each(|it| consumer.nack(it));
        consumer.flush().await.unwrap();
        for topic in ["t", "t-s-DLQ"] {
            let messages = it.read_all(topic).await;
            assert_eq!(
                (messages[0].key(), messages[0].key_bytes().unwrap()),
                (Some("AP8="), vec![0, 255].into())
            );
            assert_eq!(messages[1].key_bytes().unwrap(), "text");
            for (message, clusters) in messages[1..].iter().zip(["a", "__local__"]) {
                let (ledger, entry) = (message.id().ledger(), message.id().entry());
                let path = format!(
                    "/admin/v2/persistent/{}/{topic}/ledger/{ledger}/entry/{entry}",
                    it.namespace
                );
                let headers = raw_get(&it.web, &path).to_lowercase();
                assert!(
                    headers.contains(&format!("x-pulsar-replicated-to: {clusters}")),
                    "{headers}"
                );
            }
        }
    });
}

fn raw_get(address: &str, path: &str) -> String {
    use std::io::{Read, Write};
    let (mut socket, mut response) = (
        std::net::TcpStream::connect(address).unwrap(),
        String::new(),
    );
    write!(
        socket,
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_schema_is_chosen_at_run_time() {
    run(async |it| {
        let order =
            r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#;
        #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        struct Order {
            id: i64,
        }
        let schema = KeyValue::separated(Int32, Avro::<Order>::new(order).unwrap());
        let typed = it
            .consumer("t")
            .schema(schema.clone())
            .subscribe()
            .await
            .unwrap();
        let info = it
            .client
            .topic_schema(&it.topic("t"))
            .await
            .unwrap()
            .unwrap();
        let producer = it
            .producer("t")
            .schema(Dynamic::new(info).unwrap())
            .create()
            .await
            .unwrap();
        let value = json!({"key": 7, "value": {"id": 8}});
        producer.send(value.clone()).await.unwrap();
        assert_eq!(
            kind(producer.send(json!({"key": 7, "value": {"ID": 8}})).await),
            ErrorKind::Schema
        );
        assert_eq!(
            typed.receive().await.unwrap().value().unwrap(),
            (Some(7), Some(Order { id: 8 }))
        );
        typed.close().await.unwrap();
        let any = it
            .consumer("t")
            .schema(Dynamic::any())
            .subscribe()
            .await
            .unwrap();
        assert_eq!(any.receive().await.unwrap().value().unwrap(), value);

        let encoded = it
            .producer("u")
            .schema(Utf8.info().unwrap())
            .create()
            .await
            .unwrap();
        encoded.send("text").await.unwrap();
        let chosen: Arc<dyn Schema<Value = String>> = Arc::new(Utf8);
        let consumer = it.consumer("u").schema(chosen).subscribe().await.unwrap();
        assert_eq!(consumer.receive().await.unwrap().value().unwrap(), "text");
    });
}

#[test]
fn a_listener_gets_the_table_and_then_each_change() {
    run(async |it| {
        let producer = it.producer("t").schema(Int32).create().await.unwrap();
        for value in [1, 2] {
            producer.message(value).key("a").send().await.unwrap();
        }
        let view = it
            .client
            .table_view(it.topic("t"))
            .schema(Int32)
            .open()
            .await
            .unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let (log, inner) = (seen.clone(), view.clone());
        view.listen(|_, _| panic!("of a listener")).unwrap();
        let listener = move |key: &str, value: hulse_client::Result<_>| {
            assert_eq!(inner.get(key).unwrap(), value.clone().unwrap());
            log.lock()
                .unwrap()
                .push(format!("{key} {:?}", value.unwrap()));
        };
        view.listen(listener).unwrap();
        view.refresh().await.unwrap();
        producer.message(3).key("b").send().await.unwrap();
        producer.tombstone("absent").send().await.unwrap();
        producer.tombstone("a").send().await.unwrap();
        view.refresh().await.unwrap();
        assert_eq!(*seen.lock().unwrap(), ["a Some(2)", "b Some(3)", "a None"]);
    });
}
