//! A commit covers exactly what the application did.

use super::{enqueue, open, run};
use crate::client::relay::Relay;
use crate::client::support::{
    Fixture, NEVER, all, batches, builder, consume, consumer, eventually, kind, number, padded,
    publish, receive,
};
use futures_util::future::Either;
use hulse_client::{Consumer, ErrorKind, Message, SubscriptionType};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

fn numbers(messages: &[Message]) -> Vec<u32> {
    messages.iter().map(number).collect()
}

async fn commit_up_to(it: &Fixture, consumer: &Consumer, message: &Message) {
    let transaction = open(&it.client).await;
    consumer
        .ack_cumulative_in(message, &transaction)
        .await
        .unwrap();
    transaction.commit().await.unwrap();
}

#[test]
fn a_future_that_is_dropped_before_its_first_poll_fails_the_transaction() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        let (input, output) = (
            it.consumer("t").subscribe().await.unwrap(),
            it.producer("u").create().await.unwrap(),
        );
        for case in 0..4 {
            let (transaction, message) = (open(&it.client).await, input.receive().await.unwrap());
            let outgoing = output.message("0").transaction(&transaction);
            match case {
                0 => drop(outgoing.enqueue()),
                1 => drop(outgoing.send()),
                _ => drop(outgoing.send().await.unwrap()),
            }
            match case {
                2 => drop(input.ack_in(&message, &transaction)),
                3 => drop(input.ack_cumulative_in(&message, &transaction)),
                _ => input.ack_in(&message, &transaction).await.unwrap(),
            }
            assert_eq!(
                kind(transaction.commit().await),
                ErrorKind::Aborted,
                "{case}"
            );
        }
        assert_eq!(consume(&input, 1).await, [0]);
        assert!(it.read_all("u").await.is_empty());
    });
}

#[test]
fn a_consumer_does_not_go_back_while_the_outcome_of_a_commit_is_unknown() {
    run(async |it| {
        it.publish("t", 0..20, 1).await;
        let relay = Relay::start(it).await;
        let client = relay.client().operation_timeout(Duration::from_secs(2));
        let client = client.connect().await.unwrap();
        let input = it
            .consumer("t")
            .subscription_type(SubscriptionType::Failover);
        let input = input.subscribe().await.unwrap();
        // Only the coordinator is reached through the relay.
        let (transaction, messages) = (open(&client).await, receive(&input, 11).await);
        input
            .ack_cumulative_in(&messages[9], &transaction)
            .await
            .unwrap();
        relay.is_stalled.store(true, SeqCst);
        assert_eq!(kind(transaction.commit().await), ErrorKind::Timeout);
        assert!(!messages[10].is_revoked());
        relay.is_stalled.store(false, SeqCst);
        relay.cut();
        while let Err(error) = transaction.commit().await {
            assert!(error.is_retryable(), "{error}");
        }
        let rest = receive(&input, 9).await;
        assert_eq!(numbers(&rest), all(11..20));
        commit_up_to(it, &input, &rest[8]).await;
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn the_rest_of_a_batch_survives_an_unload_after_a_cumulative_ack() {
    run(async |it| {
        it.publish("t", 0..10, 5).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        commit_up_to(it, &consumer, &receive(&consumer, 8).await[7]).await;
        consumer.close().await.unwrap();
        it.topic_admin("PUT", "t/unload", "");
        // Apache Pulsar replays its log of pending acks for the next transaction.
        let consumer = it.consumer("t").subscribe().await.unwrap();
        it.publish("t", 10..11, 1).await;
        let mut received = consume(&consumer, 3).await;
        // Until then it can lack the acks within a batch.
        if !it.is_hulse && received == all(5..8) {
            received = consume(&consumer, 3).await;
        }
        assert_eq!(received, all(8..11));
    });
}

#[test]
fn the_next_consumer_waits_for_a_cumulative_ack_but_not_for_an_individual_one() {
    run(async |it| {
        // Apache Pulsar never waits.
        for (batch, unloads) in [(1, false), (5, true)].into_iter().filter(|_| it.is_hulse) {
            let topic = &format!("t{batch}");
            it.publish(topic, 0..10, batch).await;
            for is_cumulative in [true, false] {
                let relay = Relay::start(it).await;
                let client = relay.client().connect().await.unwrap();
                let first = consumer(&client, &it.topic(topic))
                    .subscribe()
                    .await
                    .unwrap();
                let (transaction, message) =
                    (open(&it.client).await, first.receive().await.unwrap());
                match is_cumulative {
                    true => first
                        .ack_cumulative_in(&message, &transaction)
                        .await
                        .unwrap(),
                    false => first.ack_in(&message, &transaction).await.unwrap(),
                }
                relay.set_down(true);
                let consumers = || it.stats(topic)["subscriptions"]["s"]["consumers"].clone();
                eventually(|| consumers()[0].is_null()).await;
                if unloads {
                    it.topic_admin("PUT", &format!("{topic}/unload"), "");
                }
                let next = it.consumer(topic).subscribe().await.unwrap();
                if is_cumulative {
                    // The broker has its permits, and has had the time of a write to use them.
                    eventually(|| consumers()[0]["availablePermits"] != 0).await;
                    it.publish(topic, 10..11, 1).await;
                    transaction.abort().await.unwrap();
                    assert_eq!(numbers(&receive(&next, 11).await), all(0..11));
                } else {
                    assert_eq!(numbers(&receive(&next, 10).await), all(1..11));
                    transaction.abort().await.unwrap();
                }
                next.close().await.unwrap();
            }
        }
    });
}

#[test]
fn an_abort_fails_the_transactions_with_later_cumulative_acks() {
    run(async |it| {
        it.publish("t", 0..3, 1).await;
        let (input, mut open_ones) = (it.consumer("t").subscribe().await.unwrap(), Vec::new());
        for message in receive(&input, 3).await {
            let transaction = open(&it.client).await;
            input
                .ack_cumulative_in(&message, &transaction)
                .await
                .unwrap();
            open_ones.push(transaction);
        }
        open_ones[1].abort().await.unwrap();
        open_ones[0].commit().await.unwrap();
        assert_eq!(kind(open_ones[2].commit().await), ErrorKind::Aborted);
        assert_eq!(consume(&input, 2).await, [1, 2]);
    });
}

#[test]
fn a_commit_waits_for_that_of_earlier_cumulative_acks() {
    run(async |it| {
        for (topic, fails) in [("failed", true), ("committed", false)] {
            it.publish(topic, 0..2, 1).await;
            let input = it.consumer(topic).subscribe().await.unwrap();
            let both = [open(&it.client).await, open(&it.client).await];
            for (message, transaction) in receive(&input, 2).await.iter().zip(&both) {
                input.ack_cumulative_in(message, transaction).await.unwrap();
            }
            let other = format!("{topic}-other");
            it.publish(&other, 0..1, 1).await;
            let other = it.consumer(&other).subscribe().await.unwrap();
            let message = other.receive().await.unwrap();
            let slow_ack = other.ack_in(&message, &both[0]);
            let finish_ack = async {
                // A commit that does not wait has been sent by then.
                open(&it.client).await.commit().await.unwrap();
                match fails {
                    true => drop(slow_ack),
                    false => slow_ack.await.unwrap(),
                }
            };
            let (first, second, ()) = tokio::join!(both[0].commit(), both[1].commit(), finish_ack);
            if fails {
                assert_eq!([kind(first), kind(second)], [ErrorKind::Aborted; 2]);
                assert_eq!(consume(&input, 2).await, [0, 1]);
            } else {
                first.and(second).unwrap();
                it.wait_for_backlog(topic, 0).await;
            }
        }
    });
}

#[test]
fn a_cumulative_ack_leaves_out_the_message_of_an_ack_that_was_not_sent() {
    run(async |it| {
        // For over 1,000 entries, the client prefers the broker's cumulative ack.
        let cases = [
            ("cumulative", 2),
            ("individual", 2),
            ("ended", 2),
            ("long", 1100),
        ];
        for (topic, count) in cases {
            it.publish(topic, 0..count, 1).await;
            let input = it.consumer(topic).subscribe().await.unwrap();
            let messages = receive(&input, count as usize).await;
            let [first, second] = [open(&it.client).await, open(&it.client).await];
            if topic == "ended" {
                first.abort().await.unwrap();
            }
            let unsent = match topic {
                "individual" => Either::Left(input.ack_in(&messages[0], &first)),
                _ => Either::Right(input.ack_cumulative_in(&messages[0], &first)),
            };
            let _ = input
                .ack_cumulative_in(messages.last().unwrap(), &second)
                .await;
            assert_eq!(second.commit().await.is_ok(), topic != "ended", "{topic}");
            drop(unsent);
            assert_eq!(kind(first.commit().await), ErrorKind::Aborted);
            it.publish(topic, count..count + 1, 1).await;
            assert_eq!(consume(&input, 1).await, [0], "{topic}");
        }
    });
}

#[test]
fn a_message_that_was_in_hand_when_a_commit_failed_causes_one_conflict() {
    run(async |it| {
        it.publish("t", 0..2, 1).await;
        let input = it.consumer("t").subscribe().await.unwrap();
        let output = it.producer("u").create().await.unwrap();
        let (first, messages) = (open(&it.client).await, receive(&input, 2).await);
        input.ack_cumulative_in(&messages[0], &first).await.unwrap();
        drop(output.message("0").transaction(&first).send());
        assert_eq!(kind(first.commit().await), ErrorKind::Aborted);

        let (second, messages) = (open(&it.client).await, receive(&input, 2).await);
        let ack = input.ack_cumulative_in(&messages[0], &second);
        assert_eq!(kind(ack.await), ErrorKind::Conflict);
        assert_eq!(kind(second.commit().await), ErrorKind::Aborted);

        commit_up_to(it, &input, &receive(&input, 2).await[1]).await;
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_cumulative_ack_between_chunks_leaves_them_out() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let slow = client
            .producer(it.topic("t"))
            .max_chunk_bytes(100)
            .create()
            .await
            .unwrap();
        relay.stall_after(300);
        let chunked = slow.message(padded(2, 2000)).enqueue().await.unwrap();
        eventually(|| it.stats("t")["bytesInCounter"] != 0).await;
        it.publish("t", 0..2, 1).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        for expected in 0..2 {
            let message = consumer.receive().await.unwrap();
            assert_eq!(number(&message), expected);
            commit_up_to(it, &consumer, &message).await;
        }
        consumer.close().await.unwrap();
        relay.resume();
        chunked.await.unwrap();
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let message = consumer.receive().await.unwrap();
        assert_eq!(message.payload()[..], padded(2, 2000));
        commit_up_to(it, &consumer, &message).await;
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_cumulative_ack_leaves_out_a_nacked_message_and_refuses_those_that_came_twice() {
    run(async |it| {
        it.publish("t", 0..4, 2).await;
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let input = consumer(&client, &it.topic("t")).nack_backoff(NEVER, NEVER);
        let input = input.subscribe().await.unwrap();
        let messages = receive(&input, 4).await;
        input.nack(&messages[0]);
        commit_up_to(it, &input, &messages[1]).await;
        relay.cut();
        let again = input.receive().await.unwrap();
        assert_eq!(number(&again), 0);
        let transaction = open(&it.client).await;
        assert_eq!(
            kind(input.ack_cumulative_in(&again, &transaction).await),
            ErrorKind::Conflict
        );
        assert_eq!(kind(transaction.commit().await), ErrorKind::Aborted);
        let messages = receive(&input, 3).await;
        assert_eq!(numbers(&messages), [0, 2, 3]);
        commit_up_to(it, &input, &messages[2]).await;
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn long_and_short_cumulative_acks_share_a_transaction() {
    run(async |it| {
        let producer = it
            .producer("t")
            .batching(batches(2))
            .create()
            .await
            .unwrap();
        publish(&producer, 0..5000).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let (transaction, messages) = (open(&it.client).await, receive(&consumer, 5000).await);
        for at in [2, 4900, 4996] {
            consumer
                .ack_cumulative_in(&messages[at], &transaction)
                .await
                .unwrap();
        }
        transaction.commit().await.unwrap();
        consumer.close().await.unwrap();
        let consumer = it.consumer("t").subscribe().await.unwrap();
        assert_eq!(consume(&consumer, 3).await, all(4997..5000));
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_dropped_transaction_is_aborted_unless_it_was_handed_over() {
    run(async |it| {
        it.publish("t", 0..3, 1).await;
        let (input, output) = (
            it.consumer("t").subscribe().await.unwrap(),
            it.producer("u").create().await.unwrap(),
        );
        for is_handed_over in [false, true] {
            let (transaction, messages) = (open(&it.client).await, receive(&input, 2).await);
            assert_eq!(numbers(&messages), [0, 1]);
            let (id, first) = (
                is_handed_over.then(|| transaction.id()),
                u32::from(is_handed_over),
            );
            enqueue(&output, &transaction, first..first + 1).await;
            input
                .ack_cumulative_in(&messages[1], &transaction)
                .await
                .unwrap();
            transaction.flush().await.unwrap();
            drop(transaction);
            if let Some(id) = id {
                drop(it.client.resume_transaction(id));
                it.client.resume_transaction(id).commit().await.unwrap();
            }
        }
        assert_eq!(numbers(&it.read_all("u").await), [1]);
        it.wait_for_backlog("t", 1).await;
    });
}

#[test]
fn a_batch_that_comes_twice_is_acknowledged_once() {
    run(async |it| {
        it.publish("t", 0..3, 3).await;
        let input = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let input = input.subscribe().await.unwrap();
        let (first, messages) = (open(&it.client).await, receive(&input, 3).await);
        for message in &messages {
            input.ack_in(message, &first).await.unwrap();
        }
        let second = open(&it.client).await;
        for transaction in [&second, &first] {
            assert_eq!(
                kind(input.ack_in(&messages[1], transaction).await),
                ErrorKind::Conflict
            );
            assert_eq!(kind(transaction.commit().await), ErrorKind::Aborted);
        }
        let third = open(&it.client).await;
        for message in receive(&input, 3).await {
            input.ack_in(&message, &third).await.unwrap();
        }
        third.commit().await.unwrap();
    });
}

#[test]
fn a_cumulative_ack_of_a_whole_batch_conflicts_with_that_of_an_earlier_consumer() {
    run(async |it| {
        // The first name of a partition's consumers is the active one.
        it.partition("t", 1);
        it.publish("t", 0..3, 3).await;
        let subscribe = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::Failover)
        };
        let (earlier, later) = (subscribe().name("b"), subscribe().name("a"));
        let earlier = earlier.subscribe().await.unwrap();
        let first = earlier.receive().await.unwrap();
        let later = later.subscribe().await.unwrap();
        let messages = receive(&later, 3).await;
        earlier.ack(&first).unwrap();
        earlier.flush().await.unwrap();
        let acked = later
            .ack_cumulative_in(&messages[2], &open(&it.client).await)
            .await;
        assert_eq!(kind(acked), ErrorKind::Conflict);
    });
}

#[test]
fn a_commit_that_an_abort_follows_too_late_is_reported() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().operation_timeout(Duration::from_secs(2));
        let transaction = open(&client.connect().await.unwrap()).await;
        let output = it.producer("t").create().await.unwrap();
        let input = it.consumer("t").subscribe().await.unwrap();
        output
            .message("0")
            .transaction(&transaction)
            .send()
            .await
            .unwrap();
        relay.is_muted.store(true, SeqCst);
        assert_eq!(kind(transaction.commit().await), ErrorKind::Timeout);
        assert_eq!(consume(&input, 1).await, [0]);
        assert_eq!(kind(transaction.abort().await), ErrorKind::Timeout);
        relay.is_muted.store(false, SeqCst);
        relay.cut();
        while let Err(error) = transaction.commit().await {
            if !it.is_hulse && error.kind() == ErrorKind::NotFound {
                return;
            }
            assert!(error.is_retryable(), "{error}");
        }
    });
}

#[test]
fn a_close_of_the_client_aborts_what_is_not_handed_over() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let output = client.producer(it.topic("t")).create().await.unwrap();
        let [open, handed_over] = [open(&client).await, open(&client).await];
        enqueue(&output, &open, 0..1).await;
        enqueue(&output, &handed_over, 1..2).await;
        open.flush().await.unwrap();
        handed_over.flush().await.unwrap();
        let resumed = it.client.resume_transaction(handed_over.id());
        client.close().await;
        resumed.commit().await.unwrap();
        assert_eq!(
            consume(&it.consumer("t").subscribe().await.unwrap(), 1).await,
            [1]
        );
        assert_eq!(kind(open.commit().await), ErrorKind::Aborted);
    });
}

#[test]
fn a_chunked_message_can_be_the_first_of_a_topic_in_a_transaction() {
    run(async |it| {
        // Shorter than the broker's periodic timers, which would start the topic again.
        let client = builder(&it.url).operation_timeout(Duration::from_secs(5));
        let client = client.connect().await.unwrap();
        for topic in ["a", "b", "c"] {
            let output = it
                .producer(topic)
                .max_chunk_bytes(2000)
                .create()
                .await
                .unwrap();
            let transaction = open(&client).await;
            let message = output.message(padded(7, 5000)).transaction(&transaction);
            drop(message.enqueue().await.unwrap());
            transaction.commit().await.unwrap();
            assert_eq!(numbers(&it.read_all(topic).await), [7]);
        }
    });
}

#[test]
fn an_ack_of_a_test_message_fails_its_transaction() {
    run(async |it| {
        let (input, transaction) = (
            it.consumer("t").subscribe().await.unwrap(),
            open(&it.client).await,
        );
        let message = hulse_client::TestMessage::new("0").build().unwrap();
        assert_eq!(
            kind(input.ack_in(&message, &transaction).await),
            ErrorKind::Revoked
        );
    });
}
