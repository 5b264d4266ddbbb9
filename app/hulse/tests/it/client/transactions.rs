//! Sending in transactions, and ending them.

mod acks;
mod exactness;
#[cfg(target_os = "linux")]
mod model;

use crate::client::relay::Relay;
use crate::client::support::*;
use futures_util::FutureExt;
use hulse_client::{Client, ErrorKind, Producer, Transaction, TransactionId};
use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

fn run(test: impl AsyncFnOnce(&Fixture)) {
    run_with(&["transactionCoordinatorEnabled=true"], test);
}

async fn open(client: &Client) -> Transaction {
    client.transaction(NEVER).await.unwrap()
}

async fn enqueue(producer: &Producer, transaction: &Transaction, numbers: Range<u32>) {
    for number in numbers {
        let message = producer
            .message(padded(number, 300))
            .key(number.to_string());
        drop(message.transaction(transaction).enqueue().await.unwrap());
    }
}

#[test]
fn a_commit_sends_the_open_batches_and_none_mixes_transactions() {
    run(async |it| {
        let producer = it
            .producer("t")
            .batching(batches(100).map(|it| it.by_key(false)))
            .create()
            .await
            .unwrap();
        let (kept, dropped) = (open(&it.client).await, open(&it.client).await);
        enqueue(&producer, &dropped, 90..92).await;
        drop(producer.message("0").enqueue().await.unwrap());
        enqueue(&producer, &dropped, 92..94).await;
        enqueue(&producer, &kept, 1..4).await;
        dropped.abort().await.unwrap();
        kept.commit().await.unwrap();
        let messages = receive(&it.consumer("t").subscribe().await.unwrap(), 4).await;
        assert_eq!(Vec::from_iter(messages.iter().map(number)), all(0..4));
        assert_eq!(messages[3].id().batch_index(), Some(2));

        kept.commit().await.unwrap();
        assert_eq!(kind(dropped.commit().await), ErrorKind::Aborted);
        assert_eq!(
            kind(producer.message("9").transaction(&kept).send().await),
            ErrorKind::Closed
        );
    });
}

#[test]
fn another_client_ends_chunks_on_several_partitions_by_id() {
    run(async |it| {
        it.partition("t", 3);
        let producer = it
            .producer("t")
            .chunking(true)
            .max_chunk_bytes(100)
            .create()
            .await
            .unwrap();
        let other = Client::connect(format!("http://{}", it.web)).await.unwrap();
        for (numbers, commits) in [(90..96, false), (0..6, true)] {
            let transaction = open(&it.client).await;
            enqueue(&producer, &transaction, numbers).await;
            transaction.flush().await.unwrap();
            let resumed = other.resume_transaction(transaction.id().to_string().parse().unwrap());
            match commits {
                true => resumed.commit().await.unwrap(),
                false => resumed.abort().await.unwrap(),
            }
        }
        let consumer = it.consumer("t").subscribe().await.unwrap();
        assert_eq!(sorted(consume(&consumer, 6).await), all(0..6));
        for coordinator in [0, 999] {
            let unknown = other.resume_transaction(TransactionId::new(coordinator, 1 << 40));
            assert_eq!(kind(unknown.commit().await), ErrorKind::NotFound);
        }
    });
}

#[test]
fn a_commit_aborts_after_a_failed_or_cancelled_send() {
    run(async |it| {
        let producer = it.producer("t").create().await.unwrap();
        it.partition("u", 4);
        let other = it.producer("u").create().await.unwrap();
        for is_cancelled in [false, true] {
            let transaction = open(&it.client).await;
            enqueue(&producer, &transaction, 90..91).await;
            let message = |partition| {
                other
                    .message("91")
                    .partition(partition)
                    .transaction(&transaction)
            };
            match is_cancelled {
                // Each waits for the coordinator, unless this thread is preempted for that long.
                true => assert!((0..4).any(|it| message(it).enqueue().now_or_never().is_none())),
                false => assert_eq!(kind(message(7).send().await), ErrorKind::InvalidInput),
            }
            assert_eq!(kind(transaction.commit().await), ErrorKind::Aborted);
        }
        publish(&producer, 0..1).await;
        assert_eq!(
            consume(&it.consumer("t").subscribe().await.unwrap(), 1).await,
            [0]
        );
    });
}

#[test]
fn a_resend_is_committed_only_if_it_is_stored_once() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let client = relay.client().connect().await.unwrap();
        let producer = client.producer(it.topic("t")).create().await.unwrap();
        let transaction = open(&client).await;
        enqueue(&producer, &transaction, 90..91).await;
        transaction.flush().await.unwrap();
        relay.is_muted.store(true, SeqCst);
        enqueue(&producer, &transaction, 91..92).await;
        eventually(|| it.stats("t")["msgInCounter"] == 2).await;
        relay.is_down.store(true, SeqCst);
        relay.cut();
        eventually(|| relay.connections.load(SeqCst) > 1).await;
        relay.is_muted.store(false, SeqCst);
        relay.is_down.store(false, SeqCst);
        if it.is_hulse {
            transaction.commit().await.unwrap();
            assert_eq!(it.stats("t")["msgInCounter"], 2);
        } else {
            assert_eq!(kind(transaction.commit().await), ErrorKind::Aborted);
        }
    });
}

#[test]
fn calls_time_out_on_a_silent_broker_and_a_commit_can_be_repeated() {
    run(async |it| {
        let (relay, ids) = (
            Relay::start(it).await,
            [open(&it.client).await.id(), open(&it.client).await.id()],
        );
        let client = relay.client().operation_timeout(Duration::from_secs(2));
        let client = client.connect().await.unwrap();
        let [first, second] = ids.map(|id| client.resume_transaction(id));
        relay.is_stalled.store(true, SeqCst);
        let results = tokio::join!(client.transaction(NEVER), first.commit(), second.abort());
        assert_eq!(
            [kind(results.0), kind(results.1), kind(results.2)],
            [ErrorKind::Timeout; 3]
        );
        relay.cut();
        relay.is_stalled.store(false, SeqCst);
        while let Err(error) = first.commit().await {
            assert!(error.is_retryable(), "{error}");
        }
    });
}
