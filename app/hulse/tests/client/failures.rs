//! Nacks, retries, dead letters, and messages that cannot be read.

use crate::relay::{DAMAGED, Relay};
use crate::support::*;
use hulse_client::schema::Utf8;
use hulse_client::{DeadLetter, ErrorKind, OnUnreadable, SubscriptionType};
use std::sync::atomic::Ordering::SeqCst;

#[test]
fn a_nack_redelivers_one_message_of_a_shared_subscription() {
    run(async |it| {
        it.publish("t", 0..3, 1).await;
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer
            .nack_backoff(SOON, NEVER)
            .subscribe()
            .await
            .unwrap();
        let mut message = receive(&consumer, 3).await.remove(1);
        for count in 1..=2 {
            consumer.nack(&message);
            message = consumer.receive().await.unwrap();
            assert_eq!((number(&message), message.redelivery_count()), (1, count));
        }
    });
}

#[test]
fn a_nack_rewinds_an_exclusive_subscription_to_its_first_unacknowledged_message() {
    run(async |it| {
        it.publish("t", 0..4, 1).await;
        let consumer = it.consumer("t").nack_backoff(SOON, SOON).ack_delay(NEVER);
        let consumer = consumer.subscribe().await.unwrap();
        let messages = receive(&consumer, 4).await;
        consumer.ack(&messages[0]).unwrap();
        consumer.nack(&messages[2]);
        assert_eq!(consume(&consumer, 3).await, [1, 2, 3]);
    });
}

#[test]
fn a_message_that_keeps_failing_becomes_a_dead_letter_with_its_schema() {
    run(async |it| {
        let producer = it.producer("t").schema(Utf8).max_chunk_bytes(100);
        let producer = producer.create().await.unwrap();
        let text = "bad ".repeat(100);
        let message = producer.message(&text).key("k").property("a", "1");
        let id = message.send().await.unwrap();
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let policy = DeadLetter::after(2).initial_subscription("s");
        let consumer = consumer.dead_letter(policy).nack_backoff(SOON, SOON);
        let consumer = consumer.subscribe().await.unwrap();
        for _ in 0..3 {
            consumer.nack(&consumer.receive().await.unwrap());
        }
        tokio::select! {
            message = consumer.receive() => panic!("{message:?}"),
            () = it.wait_for_backlog("t", 0) => {}
        }
        assert_eq!(it.subscription("t-s-DLQ")["msgBacklog"], 1);
        let schema = it.admin(
            "GET",
            &format!("schemas/{}/t-s-DLQ/schema", it.namespace),
            "",
        );
        assert!(schema.contains("STRING"), "{schema}");
        let dead = it
            .consumer("t-s-DLQ")
            .schema(Utf8)
            .subscribe()
            .await
            .unwrap();
        let dead = dead.receive().await.unwrap();
        assert_eq!((dead.value().unwrap(), dead.key()), (text, Some("k")));
        assert_eq!(dead.property("a"), Some("1"));
        assert_eq!(dead.property("REAL_TOPIC"), Some(&*it.topic("t")));
        assert_eq!(dead.property("ORIGIN_MESSAGE_ID"), Some(&*id.to_string()));
    });
}

#[test]
fn retries_go_through_the_retry_topic_and_stay_encrypted() {
    run(async |it| {
        let producer = it.producer("t").encryption(keys(), ["k"]);
        let id = publish(&producer.create().await.unwrap(), 7..8).await[0];
        let policy = DeadLetter::after(2).with_retry_topic();
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.dead_letter(policy.encryption(keys(), ["k"]));
        let consumer = consumer.decryption(keys()).subscribe().await.unwrap();
        for (topic, retries) in [
            ("t", None),
            ("t-s-RETRY", Some("1")),
            ("t-s-RETRY", Some("2")),
        ] {
            let message = consumer.receive().await.unwrap();
            assert_eq!((message.topic(), number(&message)), (&*it.topic(topic), 7));
            assert_eq!(message.property("RECONSUMETIMES"), retries);
            consumer.retry_later(&message, SOON).await.unwrap();
        }
        it.wait_for_backlog("t", 0).await;
        it.wait_for_backlog("t-s-RETRY", 0).await;
        let without_keys = it.consumer("t-s-DLQ").subscribe().await.unwrap();
        let error = without_keys.receive().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Encryption);
        without_keys.close().await.unwrap();
        let dead = it.consumer("t-s-DLQ").decryption(keys());
        let dead = dead.subscribe().await.unwrap().receive().await.unwrap();
        assert_eq!(dead.property("REAL_TOPIC"), Some(&*it.topic("t")));
        assert_eq!(dead.property("ORIGIN_MESSAGE_ID"), Some(&*id.to_string()));
    });
}

#[test]
fn undecryptable_batches_are_reported_or_discarded_without_stalling() {
    run(async |it| {
        let producer = it.producer("t").encryption(keys(), ["k"]);
        let ids = publish(
            &producer.batching(batches(5)).create().await.unwrap(),
            0..25,
        )
        .await;
        it.publish("t", 25..26, 1).await;
        let consumer = || it.consumer("t").prefetch_messages(2);
        let failing = consumer().subscribe().await.unwrap();
        for id in ids.iter().step_by(5) {
            let error = failing.receive().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Encryption);
            assert_eq!(error.message_id().unwrap().entry(), id.entry());
        }
        assert_eq!(number(&failing.receive().await.unwrap()), 25);
        failing.close().await.unwrap();
        assert_eq!(it.subscription("t")["msgBacklog"], 6);
        let discarding = consumer().on_unreadable(OnUnreadable::Discard);
        let discarding = discarding.subscribe().await.unwrap();
        assert_eq!(consume(&discarding, 1).await, [25]);
        it.wait_for_backlog("t", 0).await;
    });
}

/// Hulse tells the client how many permits a damaged batch took. Apache Pulsar 4.0 does not.
#[test]
fn damaged_batches_neither_stall_the_consumer_nor_close_its_connection() {
    run(async |it| {
        let producer = it.producer("t").batching(batches(5));
        let producer = producer.create().await.unwrap();
        for _ in 0..15 {
            producer.message(DAMAGED).enqueue().await.unwrap();
        }
        publish(&producer, 0..5).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let consumer = consumer(&client, &it.topic("t")).prefetch_messages(2);
        let consumer = consumer.subscription_type(SubscriptionType::Shared);
        let consumer = consumer.subscribe().await.unwrap();
        assert_eq!(consume(&consumer, 5).await, all(0..5));
        it.wait_for_backlog("t", 0).await;
        let permits = || it.subscription("t")["consumers"][0]["availablePermits"].take();
        eventually(|| permits() == 2).await;
        assert_eq!(relay.connections.load(SeqCst), 1);
    });
}
