//! Batching, compression, chunking, encryption, schemas, routing and access modes.

use crate::client::support::*;
use hulse_client::schema::{Avro, Json, Utf8};
use hulse_client::{
    AccessMode, Batching, Bytes, Compression, ErrorKind, KeyHash, SubscriptionType,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[test]
fn every_field_of_a_message_arrives_batched_or_not() {
    run(async |it| {
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let time = UNIX_EPOCH + Duration::from_millis(1234);
        for (name, batching) in [("batched", Some(Batching::new())), ("single", None)] {
            let producer = it.producer("t").name(name).batching(batching);
            let producer = producer.create().await.unwrap();
            let before = SystemTime::now() - Duration::from_secs(1);
            let message = producer.message("wörld").key("k").ordering_key("o");
            let message = message.property("a", "0").property("a", "1");
            let id = message
                .event_time(time)
                .sequence_id(7)
                .send()
                .await
                .unwrap();
            producer.tombstone("k").send().await.unwrap();

            let message = consumer.receive().await.unwrap();
            assert_eq!(message.id(), id);
            assert_eq!(id.batch_index(), batching.map(|_| 0));
            assert_eq!(message.payload(), "wörld");
            assert_eq!(message.topic(), it.topic("t"));
            assert_eq!(message.key(), Some("k"));
            assert_eq!(message.ordering_key(), Some(&b"o"[..]));
            assert_eq!(Vec::from_iter(message.properties()), [("a", "1")]);
            assert_eq!(message.event_time(), Some(time));
            assert_eq!((message.producer_name(), message.sequence_id()), (name, 7));
            assert!(message.publish_time() > before && !message.is_tombstone());
            let tombstone = consumer.receive().await.unwrap();
            assert!(tombstone.is_tombstone());
            assert_eq!((tombstone.sequence_id(), tombstone.event_time()), (8, None));
        }
    });
}

#[test]
fn every_codec_works_with_batches_and_encryption() {
    use Compression::{Lz4, Snappy, Zlib, Zstd};
    run(async |it| {
        let consumer = it.consumer("t").decryption(keys());
        let consumer = consumer.subscribe().await.unwrap();
        let payload = Bytes::from("compressible ".repeat(1000));
        for codec in [Lz4, Zlib, Zstd, Snappy] {
            for (batch, is_encrypted) in [(1, false), (3, false), (1, true), (3, true)] {
                let mut producer = it.producer("t").compression(codec).batching(batches(batch));
                if is_encrypted {
                    producer = producer.encryption(keys(), ["k"]);
                }
                let producer = producer.create().await.unwrap();
                for _ in 0..3 {
                    producer.message(payload.clone()).enqueue().await.unwrap();
                }
                producer.close().await.unwrap();
                let messages = receive(&consumer, 3).await;
                assert!(messages.iter().all(|it| *it.payload() == payload));
            }
        }
        let stored = it.stats("t")["bytesInCounter"].as_u64().unwrap();
        assert!(stored < 48 * payload.len() as u64 / 10, "{stored}");
    });
}

#[test]
fn a_batch_ends_at_its_message_count_or_its_size() {
    run(async |it| {
        let ids = it.publish("t", 0..7, 3).await;
        let indexes = Vec::from_iter(ids.iter().map(|id| id.batch_index().unwrap()));
        assert_eq!(indexes, [0, 1, 2, 0, 1, 2, 0]);

        let batching = Batching::new().max_bytes(2500).max_delay(NEVER);
        let producer = it.producer("t").batching(Some(batching));
        let producer = producer.create().await.unwrap();
        let mut receipts = Vec::new();
        for size in [1000, 1000, 1000, 3000] {
            receipts.push(producer.message(vec![0; size]).enqueue().await.unwrap());
        }
        let mut indexes = Vec::new();
        for receipt in receipts {
            indexes.push(receipt.await.unwrap().batch_index());
        }
        assert_eq!(indexes, [Some(0), Some(1), Some(0), None]);
    });
}

#[test]
fn batches_by_key_pass_deduplication_and_keep_each_key_on_one_consumer() {
    run(async |it| {
        let deduplication = format!("namespaces/{}/deduplication", it.namespace);
        it.admin("POST", &deduplication, "true");
        let consumer = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
        };
        let first = consumer().subscribe().await.unwrap();
        let second = consumer().subscribe().await.unwrap();
        let producer = it
            .producer("t")
            .batching(batches(100).map(|it| it.by_key(true)));
        let producer = producer.create().await.unwrap();
        for number in 0..400 {
            let message = producer.message(number.to_string());
            message
                .key((number % 40).to_string())
                .enqueue()
                .await
                .unwrap();
        }
        producer.flush().await.unwrap();
        let mut keys = [BTreeSet::new(), BTreeSet::new()];
        let mut next = all(0..40);
        let mut entries = BTreeSet::new();
        for _ in 0..400 {
            let (side, message) = tokio::select! {
                message = first.receive() => (0, message.unwrap()),
                message = second.receive() => (1, message.unwrap()),
            };
            let key = number(&message) as usize % 40;
            assert_eq!(number(&message), next[key]);
            next[key] += 40;
            keys[side].insert(key);
            entries.insert(message.id().entry());
        }
        assert_eq!(entries.len(), 4 * 40);
        assert!(keys[0].is_disjoint(&keys[1]) && keys.iter().all(|it| !it.is_empty()));
    });
}

#[test]
fn a_message_above_the_limit_fails_or_is_chunked() {
    run(async |it| {
        let consumer = it.consumer("t").prefetch_messages(1).decryption(keys());
        let consumer = consumer.subscribe().await.unwrap();
        let producer = it.producer("t").create().await.unwrap();
        let payload = Bytes::from(vec![7; producer.max_message_size() + 1]);
        let error = producer.send(payload.clone()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::MessageTooLarge);
        assert!(!error.is_retryable());

        let text = Bytes::from(String::from_iter((0..9000).map(|it| it.to_string())));
        let small = it.producer("t").max_chunk_bytes(1000);
        let small = small
            .compression(Compression::Lz4)
            .encryption(keys(), ["k"]);
        for (producer, payload) in [(it.producer("t").chunking(true), payload), (small, text)] {
            let producer = producer.create().await.unwrap();
            let id = producer.send(payload.clone()).await.unwrap();
            let message = consumer.receive().await.unwrap();
            assert!(*message.payload() == payload);
            assert_eq!(message.id(), id);
            consumer.ack(&message).unwrap();
        }
        assert!(it.stats("t")["msgInCounter"].as_u64().unwrap() > 20);
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn keys_select_the_partition_that_the_java_client_selects() {
    run(async |it| {
        it.partition("t", 7);
        assert_eq!(it.client.partitions(&it.topic("t")).await.unwrap(), 7);
        // The hashes of "key1" in Pulsar's HashTest and by `String.hashCode`.
        for (hash, value) in [
            (KeyHash::JavaString, 3_288_498),
            (KeyHash::Murmur3, 462_881_061),
        ] {
            let producer = it.producer("t").key_hash(hash).create().await.unwrap();
            let id = producer.message("").key("key1").send().await.unwrap();
            assert_eq!(id.partition(), Some(value % 7));
            let id = producer.message("").key("key1").partition(6).send().await;
            assert_eq!(id.unwrap().partition(), Some(6));
            let error = producer.message("").partition(7).send().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
        }
        for batch in [1, 3] {
            let ids = it.publish("t", 0..7 * batch, batch).await;
            let partitions = BTreeSet::from_iter(ids.iter().map(|id| id.partition()));
            assert_eq!(partitions.len(), 7);
        }
    });
}

#[test]
fn producers_and_consumers_follow_added_partitions() {
    run(async |it| {
        it.partition("t", 1);
        let consumer = it.client.consumer("s").topic(it.topic("t"));
        let consumer = consumer.subscribe().await.unwrap();
        let producer = it.producer("t").batching(None).create().await.unwrap();
        it.topic_admin("POST", "t/partitions", "3");
        eventually(|| producer.partitions() == 3).await;
        publish(&producer, 0..3).await;
        let messages = receive(&consumer, 3).await;
        let partitions = messages.iter().map(|it| it.id().partition().unwrap());
        assert_eq!(sorted(partitions.collect()), [0, 1, 2]);
    });
}

#[test]
fn exclusive_producers_refuse_wait_or_fence() {
    run(async |it| {
        let create = |mode| it.producer("t").access_mode(mode).create();
        let first = create(AccessMode::Exclusive).await.unwrap();
        let error = create(AccessMode::Exclusive).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Fenced);
        let error = create(AccessMode::Shared).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Busy);

        let waiting = tokio::spawn(create(AccessMode::WaitForExclusive));
        eventually(|| it.stats("t")["waitingPublishers"] == 1).await;
        first.close().await.unwrap();
        let second = waiting.await.unwrap().unwrap();
        second.send("second").await.unwrap();

        let third = create(AccessMode::ExclusiveWithFencing).await.unwrap();
        third.send("third").await.unwrap();
        let error = second.send("fenced").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Fenced, "{error}");
    });
}

#[test]
fn a_delayed_message_is_overtaken() {
    run(async |it| {
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        let producer = it.producer("t").create().await.unwrap();
        let delayed = |text| producer.message(text);
        delayed("0").deliver_after(NEVER).send().await.unwrap();
        delayed("1").deliver_after(SOON).send().await.unwrap();
        assert_eq!(consume(&consumer, 1).await, [1]);
    });
}

#[test]
fn sequence_ids_deduplicate_across_producers() {
    run(async |it| {
        let deduplication = format!("namespaces/{}/deduplication", it.namespace);
        it.admin("POST", &deduplication, "true");
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let create = || it.producer("t").name("p").batching(batches(10)).create();
        let first = create().await.unwrap();
        assert_eq!(first.last_sequence_id(), None);
        publish(&first, 0..3).await;
        first.close().await.unwrap();
        let second = create().await.unwrap();
        assert_eq!(second.last_sequence_id(), Some(2));
        let duplicate = second.message("2").sequence_id(2).enqueue().await.unwrap();
        publish(&second, 3..5).await;
        assert_eq!(duplicate.await.unwrap().ledger(), -1);
        assert_eq!(consume(&consumer, 5).await, all(0..5));
    });
}

#[test]
fn a_terminated_topic_and_a_closed_producer_refuse_messages() {
    run(async |it| {
        let producer = it.producer("t").create().await.unwrap();
        producer.send("last").await.unwrap();
        it.topic_admin("POST", "t/terminate", "");
        drop(producer.message("late").enqueue().await.unwrap());
        let error = producer.flush().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Terminated);
        producer.close().await.unwrap();
        let error = producer.send("closed").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Closed);
    });
}

#[test]
fn dropping_a_producer_or_closing_its_client_sends_its_open_batch() {
    run(async |it| {
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let client = builder(&it.url).connect().await.unwrap();
        let create = || client.producer(it.topic("t")).batching(batches(10));
        let dropped = create().create().await.unwrap();
        dropped.message("0").enqueue().await.unwrap();
        drop(dropped);
        assert_eq!(consume(&consumer, 1).await, [0]);
        let kept = create().create().await.unwrap();
        let receipt = kept.message("1").enqueue().await.unwrap();
        client.close().await;
        receipt.await.unwrap();
        assert_eq!(consume(&consumer, 1).await, [1]);
        let error = create().create().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Closed);
    });
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#)
}

const ITEM: &str = r#"{"name":"item","type":"string"}"#;

#[test]
fn schemas_are_registered_and_checked() {
    run(async |it| {
        let json = || Json::<Value>::new(&record(ITEM)).unwrap();
        let producer = it.producer("t").schema(json()).create().await.unwrap();
        producer.send(json!({"item": "tea"})).await.unwrap();
        let consumer = it.consumer("t").schema(json()).subscribe().await.unwrap();
        let value = consumer.receive().await.unwrap().value().unwrap();
        assert_eq!(value, json!({"item": "tea"}));
        let error = it.producer("t").schema(Utf8).create().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Schema);
    });
}

#[test]
fn an_avro_consumer_reads_older_messages_with_their_writer_schema() {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(rename = "Order")]
    struct Old {
        item: String,
    }
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(rename = "Order")]
    struct New {
        count: i32,
        item: String,
    }
    run(async |it| {
        let old = Avro::<Old>::new(&record(ITEM)).unwrap();
        let producer = it.producer("t").schema(old).create().await.unwrap();
        let item = || "tea".to_owned();
        producer.send(Old { item: item() }).await.unwrap();
        let fields = format!(r#"{{"name":"count","type":"int","default":1}},{ITEM}"#);
        let new = Avro::<New>::new(&record(&fields)).unwrap();
        let consumer = it.consumer("t").schema(new).subscribe().await.unwrap();
        let value = consumer.receive().await.unwrap().value().unwrap();
        assert_eq!((value.count, value.item), (1, item()));
    });
}
