//! Nacks, retries, dead letters, and messages that cannot be read.

use crate::client::relay::{DAMAGED, Relay};
use crate::client::support::*;
use futures_util::future::{join_all, try_join_all};
use hulse_client::schema::Utf8;
use hulse_client::{Consumer, DeadLetter, ErrorKind, OnUnreadable, SubscriptionType};
use std::cell::RefCell;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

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
        // Hulse sends them again, and keeps them when they are damaged each time.
        it.wait_for_backlog("t", if it.is_hulse { 3 } else { 0 })
            .await;
        let permits = || it.subscription("t")["consumers"][0]["availablePermits"].take();
        eventually(|| permits() == 2).await;
        assert_eq!(relay.connections.load(SeqCst), 1);
    });
}

/// Lets the consumers fail message 7 of a batch of 100 until the backlog is gone. Returns how often
/// each message was received, and the dead letters.
async fn poison_a_batch(
    it: &Fixture,
    pods: usize,
    retries: u32,
    work: Duration,
) -> (Vec<u32>, Vec<u32>) {
    it.publish("t", 0..100, 100).await;
    let pod = |_| {
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let policy = DeadLetter::after(retries).initial_subscription("s");
        consumer
            .dead_letter(policy)
            .nack_backoff(SOON, SOON)
            .subscribe()
    };
    let (pods, counts) = (
        try_join_all((0..pods).map(pod)).await.unwrap(),
        RefCell::new(vec![0; 100]),
    );
    let handle = async |pod: &Consumer| {
        while let Ok(message) = pod.receive().await {
            counts.borrow_mut()[number(&message) as usize] += 1;
            tokio::time::sleep(work).await;
            match number(&message) {
                7 => pod.nack(&message),
                _ => pod.ack(&message).unwrap(),
            }
        }
    };
    tokio::select! {
        _ = join_all(pods.iter().map(handle)) => unreachable!(),
        () = it.wait_for_backlog("t", 0) => {}
    }
    let count = it.subscription("t-s-DLQ")["msgBacklog"].as_u64().unwrap();
    let dead = it.consumer("t-s-DLQ").subscribe().await.unwrap();
    (counts.take(), consume(&dead, count as usize).await)
}

#[test]
fn only_the_poison_message_of_a_batch_is_redelivered_and_becomes_a_dead_letter() {
    for retries in [0, 2] {
        run(async |it| {
            // The batch takes longer than a nack waits for messages that the application holds.
            let (counts, dead) = poison_a_batch(it, 1, retries, SOON / 2).await;
            let expected = (0..100).map(|number| if number == 7 { retries + 1 } else { 1 });
            assert_eq!((counts, dead), (expected.collect(), vec![7]));
        });
    }
}

#[test]
fn a_poison_message_of_a_batch_has_its_attempts_counted_across_consumers() {
    run(async |it| {
        let (counts, dead) = poison_a_batch(it, 3, 4, Duration::ZERO).await;
        assert_eq!((counts[7], dead), (5, vec![7]));
        // Apache Pulsar gives each consumer the whole batch.
        let most = if it.is_hulse { 1 } else { 3 };
        assert_eq!(counts.iter().filter(|count| **count > most).count(), 1);
    });
}

#[test]
fn closing_moves_the_waiting_dead_letters_to_their_partitions_topics() {
    run(async |it| {
        it.partition("t", 2);
        it.publish("t", 0..6, 1).await;
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let policy = DeadLetter::after(0)
            .per_partition()
            .initial_subscription("s");
        let consumer = consumer.dead_letter(policy).subscribe().await.unwrap();
        for message in receive(&consumer, 6).await {
            consumer.nack(&message);
            consumer.nack(&message);
        }
        consumer.close().await.unwrap();
        assert_eq!(it.total_backlog("t"), 0);
        for topic in ["t-partition-0-s-DLQ", "t-partition-1-s-DLQ"] {
            assert_eq!(it.subscription(topic)["msgBacklog"], 3);
        }
    });
}

#[test]
fn a_cumulative_ack_leaves_out_an_unreadable_message() {
    run(async |it| {
        let producer = it.producer("t").encryption(keys(), ["k"]);
        publish(&producer.create().await.unwrap(), 0..1).await;
        it.publish("t", 1..3, 1).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        consumer.receive().await.unwrap_err();
        consumer
            .ack_cumulative(&receive(&consumer, 2).await[1])
            .unwrap();
        consumer.close().await.unwrap();
        it.publish("t", 3..4, 1).await;
        let consumer = it.consumer("t").decryption(keys());
        assert_eq!(
            consume(&consumer.subscribe().await.unwrap(), 2).await,
            [0, 3]
        );
    });
}

#[test]
fn flush_reports_a_dead_letter_that_could_not_be_moved() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        it.publish("closed", 0..1, 1).await;
        it.topic_admin("POST", "closed/terminate", "");
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.dead_letter(DeadLetter::after(0).topic(it.topic("closed")));
        let consumer = consumer.subscribe().await.unwrap();
        consumer.nack(&consumer.receive().await.unwrap());
        assert_eq!(
            consumer.flush().await.unwrap_err().kind(),
            ErrorKind::Terminated
        );
        assert_eq!(it.subscription("t")["msgBacklog"], 1);
    });
}
