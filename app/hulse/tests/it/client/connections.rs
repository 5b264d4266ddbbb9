//! Lost connections, unloaded topics and timeouts.

use crate::client::relay::Relay;
use crate::client::support::*;
use futures_util::FutureExt;
use hulse_client::{Client, ErrorKind, Position};
use std::sync::atomic::Ordering::SeqCst;

#[test]
fn unconfirmed_batches_are_resent_in_order_and_deduplicated() {
    run(async |it| {
        let deduplication = format!("namespaces/{}/deduplication", it.namespace);
        it.admin("POST", &deduplication, "true");
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client.producer(it.topic("t")).batching(batches(3));
        let producer = producer.create().await.unwrap();
        relay.is_muted.store(true, SeqCst);
        let lose_receipts = async {
            let stored = consume(&consumer, 9).await;
            relay.is_muted.store(false, SeqCst);
            relay.cut();
            stored
        };
        let (_, mut stored) = tokio::join!(publish(&producer, 0..9), lose_receipts);
        publish(&producer, 9..12).await;
        stored.extend(consume(&consumer, 3).await);
        assert_eq!(stored, all(0..12));
    });
}

#[test]
fn timed_out_sends_count_as_pending_while_the_broker_does_not_read() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client.producer(it.topic("t")).max_pending_bytes(5_000_000);
        let producer = producer.send_timeout(Some(SOON)).create().await.unwrap();
        relay.is_stalled.store(true, SeqCst);
        let enqueue = || producer.message(vec![0; 4_000_000]).enqueue();
        // The kernel's socket buffers take the first ones.
        let mut timed_out = 0;
        while let Ok(receipt) = tokio::time::timeout(10 * SOON, enqueue()).await {
            let error = receipt.unwrap().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Timeout);
            timed_out += 1;
            assert!(timed_out < 30, "the client buffers without a limit");
        }
        relay.is_stalled.store(false, SeqCst);
        relay.cut();
        enqueue().await.unwrap();
    });
}

#[test]
fn sending_waits_for_memory_and_times_out() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client.producer(it.topic("t")).max_pending_bytes(25_000);
        let producer = producer
            .send_timeout(Some(10 * SOON))
            .create()
            .await
            .unwrap();
        relay.is_down.store(true, SeqCst);
        relay.cut();
        eventually(|| relay.connections.load(SeqCst) > 1).await;
        let enqueue = || producer.message(vec![0; 10_000]).enqueue();
        let receipts = [enqueue().await.unwrap(), enqueue().await.unwrap()];
        assert!(enqueue().now_or_never().is_none());
        for receipt in receipts {
            let error = receipt.await.unwrap_err();
            assert!(error.kind() == ErrorKind::Timeout && error.is_retryable());
        }
        relay.is_down.store(false, SeqCst);
        let publishers = || it.stats("t")["publishers"].as_array().unwrap().len();
        eventually(|| publishers() == 1).await;
        // Neither the failed messages nor the cancelled one is sent later.
        producer.message("1").enqueue().await.unwrap();
        let consumer = it.consumer("t").subscribe().await.unwrap();
        assert_eq!(consume(&consumer, 1).await, [1]);
    });
}

#[test]
fn acks_made_while_disconnected_are_sent_before_redelivery() {
    run(async |it| {
        it.publish("t", 0..10, 1).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        let messages = receive(&consumer, 5).await;
        relay.is_down.store(true, SeqCst);
        relay.cut();
        eventually(|| relay.connections.load(SeqCst) > 1).await;
        for message in &messages[..4] {
            consumer.ack(message).unwrap();
        }
        relay.is_down.store(false, SeqCst);
        consumer.flush().await.unwrap();
        assert_eq!(consume(&consumer, 6).await, all(4..10));
    });
}

#[test]
fn a_reader_neither_skips_nor_repeats_across_reconnects() {
    run(async |it| {
        it.publish("t", 0..3, 1).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let reader = client.reader(it.topic("t")).start(Position::Latest);
        let reader = reader.open().await.unwrap();
        let mut numbers = Vec::new();
        for first in [3, 9, 15] {
            relay.is_down.store(true, SeqCst);
            relay.cut();
            it.publish("t", first..first + 6, 3).await;
            relay.is_down.store(false, SeqCst);
            for _ in 0..5 {
                numbers.push(number(&reader.receive().await.unwrap()));
            }
        }
        while let Some(message) = reader.receive_available().await.unwrap() {
            numbers.push(number(&message));
        }
        assert_eq!(numbers, all(3..21));
    });
}

#[test]
fn producers_and_consumers_reopen_after_an_unload() {
    run(async |it| {
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let producer = it.producer("t").create().await.unwrap();
        for first in [0, 5] {
            publish(&producer, first..first + 5).await;
            assert_eq!(consume(&consumer, 5).await, all(first..first + 5));
            consumer.flush().await.unwrap();
            // Apache Pulsar confirms the first acks while it still creates the cursor's ledger, and
            // an unload then loses them.
            eventually(|| {
                let stats = it.topic_admin("GET", "t/internalStats", "");
                let stats: serde_json::Value = serde_json::from_str(&stats).unwrap();
                stats["cursors"]["s"]["state"] == "Open"
            })
            .await;
            it.topic_admin("PUT", "t/unload", "");
        }
    });
}

#[test]
fn the_hosts_of_a_url_are_tried_in_turn() {
    run(async |it| {
        let relay = Relay::start(it).await;
        relay.is_down.store(true, SeqCst);
        let error = Client::connect(&relay.url).await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
        let url = format!("{},{}", relay.url, it.url.trim_start_matches("pulsar://"));
        let client = Client::connect(url).await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        producer.send("through the second host").await.unwrap();
    });
}

#[test]
fn the_reconnect_timeout_fails_everything() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().reconnect_timeout(SOON);
        let client = client.connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).subscribe().await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        relay.is_down.store(true, SeqCst);
        relay.cut();
        let error = consumer.receive().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable);
        let error = producer.send("late").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable);
        client.close().await;
    });
}
