//! The WebSocket API, with `hulse-client` on the other side.

use crate::client::support::*;
use crate::websocket_client::{Socket, payload};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::SinkExt;
use hulse_client::{Compression, MessageId, SubscriptionType};
use hulse_model::name::url_encode;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const EARLIEST: &str = "subscriptionInitialPosition=Earliest";

async fn try_open(it: &Fixture, kind: &str, rest: &str) -> Result<Socket, u16> {
    Socket::open(
        &it.web,
        &format!("v2/{kind}/persistent/{}/{rest}", it.namespace),
    )
    .await
}

async fn open(it: &Fixture, kind: &str, rest: &str) -> Socket {
    try_open(it, kind, rest).await.unwrap()
}

async fn numbers(socket: &mut Socket, count: usize) -> Vec<u32> {
    let mut numbers = Vec::new();
    for _ in 0..count {
        numbers.push(socket.consume().await.trim_end().parse().unwrap());
    }
    numbers
}

/// Fails if a message precedes the answer.
async fn has_ended(socket: &mut Socket) -> bool {
    let answer = socket.call(json!({"type": "isEndOfTopic"})).await;
    answer["endOfTopic"]
        .as_bool()
        .unwrap_or_else(|| panic!("{answer}"))
}

fn id(message: &Value) -> MessageId {
    let bytes = BASE64_STANDARD.decode(message["messageId"].as_str().unwrap());
    MessageId::from_bytes(&bytes.unwrap()).unwrap()
}

fn nack(message: &Value) -> Value {
    json!({"type": "negativeAcknowledge", "messageId": message["messageId"]})
}

#[test]
fn a_message_keeps_its_fields_and_an_invalid_one_keeps_the_socket_open() {
    run(async |it| {
        let mut consumer = open(it, "consumer", "t/s?consumerName=page").await;
        let mut producer = open(it, "producer", "t?producerName=p&initialSequenceId=41").await;
        for (text, result) in [
            ("{", "send-error:3"),
            ("{}", "send-error:7"),
            (r#"{"payload": "*"}"#, "send-error:7"),
            (r#"{"payload": "", "eventTime": "noon"}"#, "send-error:7"),
        ] {
            assert_eq!(producer.call(text).await["result"], result, "{text}");
        }
        let message = json!({
            "payload": "aGk", "context": 5, "key": "\"é\"", "properties": {"a": "b", "n": 1},
            "eventTime": "2030-01-31T13:00:00.123+01:00", "deliverAt": 0, "unknown": [null],
        });
        let receipt = producer.call(message).await;
        let message_id = &receipt["messageId"];
        let expected = json!({"result": "ok", "messageId": message_id, "context": "5", "errorCode": 0, "schemaVersion": 0});
        assert_eq!(receipt, expected);
        let mut message = consumer.receive().await;
        let [published, event] = ["publishTime", "eventTime"].map(|name| {
            message[name]
                .take()
                .as_str()
                .unwrap()
                .parse::<jiff::Timestamp>()
                .unwrap()
        });
        let expected = json!({
            "messageId": message_id, "payload": "aGk=", "key": "\"é\"", "properties": {"a": "b", "n": "1"},
            "redeliveryCount": 0, "publishTime": null, "eventTime": null,
        });
        assert_eq!(
            (message, event.as_millisecond()),
            (expected, 1_896_091_200_123)
        );
        assert_eq!(it.subscription("t")["consumers"][0]["consumerName"], "page");
        let reader = it
            .client
            .reader(it.topic("t"))
            .start(hulse_client::Position::Earliest);
        let stored = reader.open().await.unwrap().receive().await.unwrap();
        assert_eq!(
            (stored.id(), stored.producer_name(), stored.sequence_id()),
            (id(&receipt), "p", 42)
        );
        assert_eq!(stored.publish_time().try_into().ok(), Some(published));
        assert!(consumer.call("{").await["closed"].is_number());
        assert_eq!(it.subscription("t")["msgBacklog"], 1);
    });
}

#[test]
fn a_handshake_fails_with_the_status_of_its_cause() {
    run(async |it| {
        let _open = (
            open(it, "consumer", "t/s").await,
            open(it, "producer", "t?producerName=p").await,
        );
        it.publish("ended", 0..1, 1).await;
        it.topic_admin("POST", "ended/terminate", "");
        let policy = format!("namespaces/{}/autoTopicCreation", it.namespace);
        it.admin("POST", &policy, r#"{"allowAutoTopicCreation": false}"#);
        for (kind, rest, status) in [
            ("consumer", "t/s", 409),
            ("producer", "t?producerName=p", 409),
            ("producer", "ended", 503),
            ("producer", "missing", 404),
            ("producer", "t?compressionType=zip", 400),
            ("consumer", "t/u?subscriptionType=shared", 400),
            ("consumer", "t/u?receiverQueueSize=-1", 400),
            ("consumer", "t/u?deadLetterTopic=d", 400),
        ] {
            assert_eq!(try_open(it, kind, rest).await.err(), Some(status), "{rest}");
        }
    });
}

#[test]
fn compressed_batches_on_partitions_arrive_in_the_order_of_their_keys() {
    run(async |it| {
        it.partition("t", 3);
        let mut consumer = open(
            it,
            "consumer",
            "t/s?subscriptionType=Failover&receiverQueueSize=7",
        )
        .await;
        let query = "t?batchingEnabled=true&batchingMaxMessages=10&batchingMaxPublishDelay=50&compressionType=ZSTD";
        let mut producer = open(it, "producer", query).await;
        for number in 0..300 {
            let payload = BASE64_STANDARD.encode(number.to_string());
            producer
                .send(json!({"payload": payload, "key": number % 3, "context": number % 3}))
                .await;
        }
        let mut is_batched = false;
        for _ in 0..300 {
            let receipt = producer.receive().await;
            // The hash of a digit is its character code.
            assert_eq!(
                receipt["context"],
                id(&receipt).partition().unwrap().to_string()
            );
            is_batched |= id(&receipt).batch_index() > Some(0);
        }
        let mut received = numbers(&mut consumer, 300).await;
        assert!(is_batched && sorted(received.clone()) == all(0..300));
        received.sort_by_key(|number| number % 3);
        assert!(received.chunks(100).all(<[_]>::is_sorted));
        eventually(|| it.total_backlog("t") == 0).await;
        for (query, count) in [("t", 1), ("t?messageRoutingMode=RoundRobinPartition", 3)] {
            let (mut producer, mut used) = (open(it, "producer", query).await, BTreeSet::new());
            for _ in 0..3 {
                used.insert(id(&producer.call(json!({"payload": ""})).await).partition());
            }
            assert_eq!(used.len(), count, "{query}");
        }
    });
}

#[test]
fn answers_or_permits_limit_the_deliveries() {
    run(async |it| {
        it.publish("t", 0..5, 5).await;
        for (kind, rest) in [
            ("consumer", format!("t/s?{EARLIEST}")),
            ("reader", "t?messageId=earliest".into()),
        ] {
            let mut socket = open(it, kind, &format!("{rest}&receiverQueueSize=2")).await;
            let (first, _) = (socket.receive().await, socket.receive().await);
            assert!(!has_ended(&mut socket).await);
            assert_eq!(
                payload(&socket.call(json!({"messageId": first["messageId"]})).await),
                "2"
            );
            assert!(!has_ended(&mut socket).await);
        }
        let mut socket = open(
            it,
            "consumer",
            &format!("t/pulled?{EARLIEST}&pullMode=true"),
        )
        .await;
        for expected in [0..2, 2..5] {
            assert!(!has_ended(&mut socket).await);
            socket
                .send(json!({"type": "permit", "permitMessages": expected.len()}))
                .await;
            assert_eq!(numbers(&mut socket, expected.len()).await, all(expected));
        }
        it.topic_admin("POST", "t/terminate", "");
        while !has_ended(&mut socket).await {}
        socket.send(json!({"type": "unsubscribe"})).await;
        eventually(|| it.stats("t")["subscriptions"]["pulled"].is_null()).await;
    });
}

#[test]
fn a_message_returns_after_a_timeout_or_a_nack_until_it_is_a_dead_letter() {
    run(async |it| {
        let letters = it.consumer("t-s-DLQ").subscribe().await.unwrap();
        let query = "t/s?subscriptionType=Shared&negativeAckRedeliveryDelay=1&maxRedeliverCount=1";
        let mut nacking = open(it, "consumer", query).await;
        let mut silent = open(
            it,
            "consumer",
            "t/u?subscriptionType=Shared&ackTimeoutMillis=1000",
        )
        .await;
        open(it, "producer", "t")
            .await
            .call(json!({"payload": "Nw==", "key": "k"}))
            .await;
        for count in 0..2 {
            let message = nacking.receive().await;
            assert_eq!(message["redeliveryCount"], count);
            nacking.send(nack(&message)).await;
            assert_eq!(silent.receive().await["redeliveryCount"], count);
        }
        let letter = letters.receive().await.unwrap();
        assert_eq!((number(&letter), letter.key()), (7, Some("k")));
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_delayed_message_is_overtaken() {
    run(async |it| {
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        let mut producer = open(it, "producer", "t").await;
        producer
            .call(json!({"payload": "MA==", "deliverAfterMs": 3_600_000}))
            .await;
        producer
            .call(json!({"payload": "MA==", "deliverAt": 4_000_000_000_000_u64}))
            .await;
        producer.publish("1").await;
        assert_eq!(consume(&consumer, 1).await, [1]);
    });
}

#[test]
fn a_reader_resumes_after_an_id_within_a_batch_and_assembles_chunks() {
    run(async |it| {
        it.publish("t", 0..3, 3).await;
        let chunked = it.producer("t").batching(None).max_chunk_bytes(300_000);
        publish_padded(chunked, 3..6, |_| 2_000_000).await;
        let first = open(it, "reader", "t?messageId=earliest")
            .await
            .receive()
            .await;
        let query = format!(
            "t?messageId={}",
            url_encode(first["messageId"].as_str().unwrap())
        );
        assert_eq!(
            numbers(&mut open(it, "reader", &query).await, 5).await,
            all(1..6)
        );
        let mut latest = open(it, "reader", "t").await;
        it.publish("t", 6..7, 1).await;
        assert_eq!(latest.consume().await, "6");
        let mut consumer = open(it, "consumer", &format!("t/s?{EARLIEST}")).await;
        assert_eq!(numbers(&mut consumer, 7).await, all(0..7));
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_consumer_takes_a_list_of_topics_or_a_pattern() {
    run(async |it| {
        it.partition("a1", 2);
        for (name, numbers) in [("a1", 0..4), ("a2", 4..6), ("b", 6..7)] {
            it.publish(name, numbers, 2).await;
        }
        let list = format!("topics={},{}", it.topic("a1"), it.topic("a2"));
        for (name, query) in [
            ("s", list),
            ("u", format!("topicsPattern={}", it.topic("a.*"))),
        ] {
            let path = format!("v3/consumer/{name}?{EARLIEST}&{query}");
            let mut socket = Socket::open(&it.web, &path).await.unwrap();
            assert_eq!(sorted(numbers(&mut socket, 6).await), all(0..6));
            eventually(|| it.total_backlog("a1") == 0).await;
            it.wait_for_backlog("a2", 0).await;
            // Without a watch it would take as long as the test may.
            if name == "u" && it.is_hulse {
                it.publish("a3", 7..8, 1).await;
                assert_eq!(numbers(&mut socket, 1).await, [7]);
            }
        }
        assert_eq!(it.stats("b")["subscriptions"], json!({}));
    });
}

#[test]
fn a_non_durable_consumer_continues_after_an_unload_and_leaves_nothing() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        // Pulsar's consumer can lose one permit when it reconnects.
        let window = if it.is_hulse { 1 } else { 2 };
        let path = format!("t/s?subscriptionMode=NonDurable&receiverQueueSize={window}");
        let mut socket = open(it, "consumer", &path).await;
        assert_eq!(it.subscription("t")["isDurable"], false);
        it.publish("t", 1..9, 1).await;
        assert_eq!(numbers(&mut socket, 2).await, [1, 2]);
        it.topic_admin("PUT", "t/unload", "");
        let mut missing = BTreeSet::from_iter(3..9);
        while !missing.is_empty() {
            let number = numbers(&mut socket, 1).await[0];
            assert!(missing.remove(&number) || number > 1);
        }
        socket.0.close().await.unwrap();
        eventually(|| it.subscription("t").is_null()).await;
    });
}

#[test]
fn a_non_persistent_topic_delivers_more_than_the_window() {
    run(async |it| {
        let path = |kind, rest| format!("v2/{kind}/non-persistent/{}/t{rest}", it.namespace);
        let mut consumer = Socket::open(&it.web, &path("consumer", "/s?receiverQueueSize=50"))
            .await
            .unwrap();
        let mut producer = Socket::open(&it.web, &path("producer", "")).await.unwrap();
        let stats = format!("non-persistent/{}/t/stats", it.namespace);
        eventually(|| {
            it.admin("GET", &stats, "")
                .contains(r#""availablePermits":50"#)
        })
        .await;
        let mut repeated = Vec::new();
        for number in (0..120).map(|it| it.to_string()) {
            assert_eq!(producer.publish(&number).await, "ok");
            if it.is_hulse {
                assert_eq!(consumer.consume().await, number);
                continue;
            }
            // Under load, Pulsar drops a message now and then although the consumer has permits.
            loop {
                match tokio::time::timeout(20 * SOON, consumer.consume()).await {
                    Ok(text) if text == number => break,
                    Ok(text) => assert!(repeated.contains(&text), "{text} instead of {number}"),
                    Err(_) => {
                        repeated.push(number.clone());
                        assert_eq!(producer.publish(&number).await, "ok");
                    }
                }
            }
        }
    });
}

#[test]
fn an_encrypted_message_passes_through_both_ways() {
    run(async |it| {
        let producer = it
            .producer("in")
            .batching(None)
            .compression(Compression::Lz4);
        publish_padded(producer.encryption(keys(), ["k"]), 7..8, |_| 500).await;
        it.publish("in", 8..9, 1).await;
        for (action, backlog) in [("FAIL", 1), ("DISCARD", 0)] {
            let mut socket = open(
                it,
                "consumer",
                &format!("in/{action}?{EARLIEST}&cryptoFailureAction={action}"),
            )
            .await;
            assert_eq!(socket.consume().await, "8");
            eventually(|| it.stats("in")["subscriptions"][action]["msgBacklog"] == backlog).await;
        }
        let query = format!(
            "in/s?{EARLIEST}&cryptoFailureAction=CONSUME&subscriptionType=Shared&maxRedeliverCount=1&negativeAckRedeliveryDelay=1&deadLetterTopic={}",
            it.topic("out")
        );
        let mut socket = open(it, "consumer", &query).await;
        let message = socket.receive().await;
        let context = &message["encryptionContext"];
        let query = format!(
            "out?encryptionKeys={}",
            url_encode(&BASE64_STANDARD.encode(context["keys"].to_string()))
        );
        let copy = json!({
            "payload": message["payload"], "encryptionParam": context["param"],
            "compressionType": context["compressionType"], "uncompressedMessageSize": context["uncompressedMessageSize"],
        });
        assert_eq!(
            open(it, "producer", &query).await.call(copy).await["result"],
            "ok"
        );
        let consumer = it
            .consumer("out")
            .decryption(keys())
            .subscribe()
            .await
            .unwrap();
        assert_eq!(consume(&consumer, 1).await, [7]);
        // Pulsar's dead letter lacks the keys.
        if it.is_hulse {
            assert_eq!(socket.consume().await, "8");
            let again = socket.call(nack(&message)).await;
            socket.send(nack(&again)).await;
            assert_eq!(consume(&consumer, 1).await, [7]);
        }
    });
}
