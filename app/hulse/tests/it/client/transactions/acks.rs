//! Acknowledging in transactions.

use super::{open, run};
use crate::client::support::{
    NEVER, SOON, all, consume, eventually, kind, number, publish_padded, receive, sorted,
};
use hulse_client::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_client::{DeadLetter, ErrorKind, Memory, MemoryUsage, Staging};
use std::time::Duration;

#[test]
fn a_batched_or_chunked_message_comes_again_until_its_ack_is_committed() {
    run(async |it| {
        for (how, is_chunked) in [
            (Exclusive, true),
            (Failover, false),
            (Shared, true),
            (KeyShared, false),
        ] {
            let topic = &format!("{how:?}");
            if is_chunked {
                let producer = it.producer(topic).chunking(true).max_chunk_bytes(100);
                publish_padded(producer, 0..3, |_| 250).await;
            } else {
                it.publish(topic, 0..3, 3).await;
            }
            let consumer = it
                .consumer(topic)
                .subscription_type(how)
                .subscribe()
                .await
                .unwrap();
            assert_eq!(consume(&consumer, 1).await, [0]);
            for commits in [false, true] {
                let (transaction, messages) = (open(&it.client).await, receive(&consumer, 2).await);
                assert_eq!(
                    sorted(messages.iter().map(number).collect()),
                    [1, 2],
                    "{how:?}"
                );
                for message in &messages {
                    consumer.ack_in(message, &transaction).await.unwrap();
                }
                match commits {
                    true => transaction.commit().await.unwrap(),
                    false => transaction.abort().await.unwrap(),
                }
            }
            it.wait_for_backlog(topic, 0).await;
        }
    });
}

#[test]
fn a_held_message_survives_the_redelivery_and_the_acks_of_its_batch() {
    run(async |it| {
        it.publish("t", 0..3, 3).await;
        let consumer = it
            .consumer("t")
            .subscription_type(Shared)
            .subscribe()
            .await
            .unwrap();
        let messages = receive(&consumer, 3).await;
        let (first, second) = (open(&it.client).await, open(&it.client).await);
        consumer.ack_in(&messages[0], &first).await.unwrap();
        consumer.ack_in(&messages[1], &second).await.unwrap();
        second.abort().await.unwrap();
        let again = receive(&consumer, 2).await;
        assert_eq!([number(&again[0]), number(&again[1])], [1, 2]);
        consumer.ack(&again[0]).unwrap();
        consumer.flush().await.unwrap();
        first.abort().await.unwrap();
        assert_eq!(consume(&consumer, 2).await, [0, 2]);
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn a_conflict_aborts_the_second_transaction() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let message = consumer.receive().await.unwrap();
        let (first, second) = (open(&it.client).await, open(&it.client).await);
        consumer.ack_in(&message, &first).await.unwrap();
        assert_eq!(
            kind(consumer.ack_in(&message, &second).await),
            ErrorKind::Conflict
        );
        assert_eq!(kind(second.commit().await), ErrorKind::Aborted);
        first.commit().await.unwrap();
        it.wait_for_backlog("t", 0).await;
    });
}

#[test]
fn an_aborted_cumulative_ack_goes_back_before_any_later_message() {
    run(async |it| {
        it.publish("t", 0..9, 3).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let (transaction, old) = (open(&it.client).await, receive(&consumer, 6).await);
        consumer
            .ack_cumulative_in(&old[4], &transaction)
            .await
            .unwrap();
        transaction.abort().await.unwrap();
        assert_eq!(kind(consumer.ack_cumulative(&old[5])), ErrorKind::Revoked);
        let (transaction, new) = (open(&it.client).await, receive(&consumer, 5).await);
        assert_eq!(Vec::from_iter(new.iter().map(number)), all(0..5));
        consumer
            .ack_cumulative_in(&new[4], &transaction)
            .await
            .unwrap();
        transaction.commit().await.unwrap();
        consumer.close().await.unwrap();
        assert_eq!(
            consume(&it.consumer("t").subscribe().await.unwrap(), 4).await,
            all(5..9)
        );
    });
}

#[test]
fn a_timeout_brings_back_a_cumulative_ack() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        let consumer = it.consumer("t").subscribe().await.unwrap();
        let message = consumer.receive().await.unwrap();
        open(&it.client).await.abort().await.unwrap();
        let transaction = it.client.transaction(Duration::from_secs(3)).await.unwrap();
        consumer
            .ack_cumulative_in(&message, &transaction)
            .await
            .unwrap();
        let again = consumer.receive().await.unwrap();
        assert_eq!(
            kind(consumer.ack_in(&again, &transaction).await),
            ErrorKind::Aborted
        );
    });
}

#[test]
fn an_abort_elsewhere_brings_a_message_back_after_the_budget_has_overflowed() {
    run(async |it| {
        let size = |number| if number < 40 { 10 } else { 100_000 };
        publish_padded(it.producer("t").batching(None), 0..60, size).await;
        let consumer = it
            .consumer("t")
            .prefetch_bytes(256 << 10)
            .subscribe()
            .await
            .unwrap();
        let (transaction, first) = (open(&it.client).await, consumer.receive().await.unwrap());
        consumer.ack_in(&first, &transaction).await.unwrap();
        assert_eq!(consume(&consumer, 59).await, all(1..60));
        consumer.flush().await.unwrap();
        it.client
            .resume_transaction(transaction.id())
            .abort()
            .await
            .unwrap();
        assert_eq!(consume(&consumer, 1).await, [0]);
    });
}

#[test]
fn a_held_message_neither_times_out_nor_becomes_a_dead_letter() {
    run(async |it| {
        it.publish("t", 0..2, 1).await;
        let transaction = open(&it.client).await;
        let letters = it.consumer("t-s-DLQ").subscribe().await.unwrap();
        let consumer = it
            .consumer("t")
            .subscription_type(Shared)
            .dead_letter(DeadLetter::after(0));
        let consumer = consumer
            .ack_timeout(Duration::from_secs(1))
            .subscribe()
            .await
            .unwrap();
        let held = consumer.receive().await.unwrap();
        consumer.ack_in(&held, &transaction).await.unwrap();
        drop(consumer.receive().await.unwrap());
        let (again, ()) = tokio::join!(consumer.receive(), async {
            assert_eq!(consume(&letters, 1).await, [1]);
            transaction.abort().await.unwrap();
        });
        consumer.nack(&again.unwrap());
        assert_eq!(consume(&letters, 1).await, [0]);
    });
}

#[test]
fn acks_are_committed_after_staging_has_shed_their_partition() {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    static USED: AtomicU64 = AtomicU64::new(0);
    run(async |it| {
        it.partition("t", 2);
        it.publish("t", 0..4, 1).await;
        let memory = Memory::custom(|| MemoryUsage {
            used: USED.load(SeqCst),
            limit: 1 << 30,
        });
        let staging = Staging::new(memory)
            .interval(SOON)
            .cooldown(SOON)
            .max_parked(NEVER);
        let consumer = it
            .consumer("t")
            .subscription_type(Shared)
            .staging(staging)
            .subscribe()
            .await
            .unwrap();
        let (transaction, messages) = (open(&it.client).await, receive(&consumer, 4).await);
        let acks = messages.iter().map(|it| consumer.ack_in(it, &transaction));
        futures_util::future::try_join_all(acks).await.unwrap();
        USED.store(1 << 30, SeqCst);
        eventually(|| messages.iter().any(|it| it.is_revoked())).await;
        assert_eq!(it.total_backlog("t"), 4);
        transaction.commit().await.unwrap();
        eventually(|| it.total_backlog("t") == 0).await;
    });
}
