//! A consumer carries out the decisions of staging.

use crate::client::support::*;
use crate::support::{self as process, hulse, text};
use hulse_client::{
    CoverageState, ErrorKind, Memory, MemoryUsage, Position, Staging, SubscriptionType,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

const MIB: u64 = 1024 * 1024;

/// A limit of 1,000 MiB, of which the test sets the used part.
fn memory(used: &Arc<AtomicU64>) -> Memory {
    let used = used.clone();
    Memory::custom(move || MemoryUsage {
        used: used.load(SeqCst),
        limit: 1000 * MIB,
    })
}

#[test]
fn partitions_are_added_shed_and_added_again_without_losing_a_message() {
    run(async |it| {
        it.partition("t", 4);
        let used = Arc::new(AtomicU64::new(999 * MIB));
        let staging = Staging::new(memory(&used))
            .batch(2)
            .interval(SOON)
            .cooldown(SOON);
        let consumer = it.client.consumer("s").topic(it.topic("t"));
        let consumer = consumer.subscription_type(SubscriptionType::Shared);
        let consumer = consumer.staging(staging.lag_aware(true));
        let consumer = consumer.subscribe().await.unwrap();
        let attached = || {
            let stats = (0..4).map(|index| it.subscription(&format!("t-partition-{index}")));
            stats.filter(|it| it["consumers"][0].is_object()).count()
        };
        // The subscription starts at the latest message, also on the partitions not yet taken.
        assert!(attached() <= 1);
        it.publish("t", 0..400, 1).await;
        used.store(10 * MIB, SeqCst);
        eventually(|| attached() == 4).await;
        let mut numbers = BTreeSet::from_iter(consume(&consumer, 100).await);

        used.store(999 * MIB, SeqCst);
        eventually(|| attached() < 4).await;
        assert!(consumer.coverage().unwrap().shed > 0);
        used.store(10 * MIB, SeqCst);
        while numbers.len() < 400 {
            let message = consumer.receive().await.unwrap();
            assert!(numbers.insert(number(&message)), "a duplicate");
            if let Err(error) = consumer.ack(&message) {
                assert_eq!(error.kind(), ErrorKind::Revoked);
                numbers.remove(&number(&message));
            }
        }
    });
}

#[test]
fn shedding_keeps_the_order_of_each_key_on_key_shared() {
    const KEYS: u32 = 40;
    run(async |it| {
        it.partition("t", 4);
        let used = Arc::new(AtomicU64::new(10 * MIB));
        let staging = Staging::new(memory(&used)).interval(SOON).cooldown(SOON);
        let consumer = || {
            it.consumer("t")
                .subscription_type(SubscriptionType::KeyShared)
        };
        let staged = consumer().staging(staging).subscribe().await.unwrap();
        let other = consumer().subscribe().await.unwrap();
        eventually(|| {
            let mut stats = (0..4).map(|index| it.subscription(&format!("t-partition-{index}")));
            stats.all(|it| it["consumers"][1].is_object())
        })
        .await;
        let producer = it.producer("t").batching(None).create().await.unwrap();
        for number in 0..KEYS * 10 {
            let message = producer.message(number.to_string());
            drop(
                message
                    .key((number % KEYS).to_string())
                    .enqueue()
                    .await
                    .unwrap(),
            );
        }
        producer.flush().await.unwrap();
        let mut handled = consume(&staged, 20).await;
        used.store(999 * MIB, SeqCst);
        eventually(|| staged.coverage().unwrap().shed > 0).await;
        while handled.len() < KEYS as usize * 10 {
            let (consumer, message) = tokio::select! {
                message = staged.receive() => (&staged, message.unwrap()),
                message = other.receive() => (&other, message.unwrap()),
            };
            match consumer.ack(&message) {
                Ok(()) => handled.push(number(&message)),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Revoked),
            }
        }
        // The sort is stable, so it keeps each key's order.
        handled.sort_by_key(|number| number % KEYS);
        let expected = (0..KEYS).flat_map(|key| (0..10).map(move |round| round * KEYS + key));
        assert_eq!(handled, Vec::from_iter(expected));
    });
}

#[test]
fn consume_with_a_memory_limit_takes_only_the_partitions_that_fit() {
    run(async |it| {
        it.partition("t", 4);
        it.publish("t", 0..40, 1).await;
        let consume = |subscription, limit, count| {
            let mut command = hulse(&["consume", &it.topic("t"), "--url", &it.url]);
            command.args(["-s", subscription, "-p", "earliest", "-n", count]);
            let output = text(process::run(command.args(["--memory-limit", limit])));
            sorted(output.lines().map(|line| line.parse().unwrap()).collect())
        };
        assert_eq!(consume("roomy", "4GiB", "40"), all(0..40));
        // The process is above this limit, so it stays at one partition.
        let numbers = consume("tight", "1MiB", "10");
        assert!(numbers.iter().all(|it| it % 4 == numbers[0]), "{numbers:?}");
    });
}

#[test]
fn a_consumer_seeks_and_unsubscribes_on_partitions_that_it_has_not_taken() {
    for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared] {
        run(async |it| {
            it.partition("t", 4);
            let ids = it.publish("t", 0..12, 3).await;
            let used = Arc::new(AtomicU64::new(999 * MIB));
            let staging = || Staging::new(memory(&used)).interval(SOON).cooldown(SOON);
            let consumer = || it.consumer("t").subscription_type(kind).staging(staging());
            let first = consumer().subscribe().await.unwrap();
            first.seek(Position::Latest).await.unwrap();
            assert_eq!(it.total_backlog("t"), 0);
            for id in ids.iter().skip(1).step_by(3) {
                first.seek(Position::At(*id)).await.unwrap();
            }
            assert!(first.coverage().unwrap().active <= 1);
            used.store(10 * MIB, SeqCst);
            assert_eq!(sorted(consume(&first, 8).await), [1, 2, 4, 5, 7, 8, 10, 11]);
            first.close().await.unwrap();

            used.store(999 * MIB, SeqCst);
            let second = consumer().subscribe().await.unwrap();
            second.unsubscribe().await.unwrap();
            assert!((0..4).all(|index| it.subscription(&format!("t-partition-{index}")).is_null()));
        });
    }
}

#[test]
fn shedding_in_the_middle_of_chunked_messages_strands_none() {
    run(async |it| {
        it.partition("t", 6);
        let producer = it.producer("t").batching(None).max_chunk_bytes(1000);
        publish_padded(producer, 0..600, |_| 6500).await;
        let used = Arc::new(AtomicU64::new(10 * MIB));
        let staging = Staging::new(memory(&used)).batch(6).cooldown(SOON);
        let consumer = it.consumer("t").subscription_type(SubscriptionType::Shared);
        let consumer = consumer.prefetch_messages(4).staging(staging);
        let consumer = consumer.subscribe().await.unwrap();
        let mut numbers = BTreeSet::from_iter(consume(&consumer, 100).await);
        used.store(999 * MIB, SeqCst);
        eventually(|| consumer.coverage().unwrap().active == 1).await;
        used.store(10 * MIB, SeqCst);
        while numbers.len() < 600 {
            numbers.extend(consume(&consumer, 1).await);
        }
    });
}

#[test]
fn pods_without_an_index_start_at_different_partitions() {
    run(async |it| {
        it.partition("t", 24);
        it.publish("t", 0..2400, 100).await;
        let used = Arc::new(AtomicU64::new(999 * MIB));
        let mut topics = BTreeSet::new();
        for _ in 0..8 {
            let pod = it.consumer("t").subscription_type(SubscriptionType::Shared);
            let pod = pod
                .staging(Staging::new(memory(&used)))
                .subscribe()
                .await
                .unwrap();
            topics.insert(pod.receive().await.unwrap().topic().to_owned());
        }
        // Chance makes this fail once in 4 billion runs.
        assert!(topics.len() > 1);
    });
}

#[test]
fn a_pattern_subscribes_again_to_a_topic_that_was_deleted_and_created() {
    run(async |it| {
        it.partition("t", 3);
        let client = builder(&it.url).discovery_interval(40 * SOON);
        let consumer = client.connect().await.unwrap().consumer("s");
        let staging = Staging::new(Memory::limit(1 << 40)).interval(SOON);
        let consumer = consumer.pattern(it.topic("t")).staging(staging);
        let consumer = consumer.subscribe().await.unwrap();
        let attached =
            |index| it.subscription(&format!("t-partition-{index}"))["consumers"][0].is_object();
        eventually(|| (0..3).all(attached)).await;
        it.topic_admin("DELETE", "t/partitions?force=true", "");
        eventually(|| consumer.coverage().unwrap().active == 0).await;
        it.partition("t", 3);
        it.publish("t", 0..9, 1).await;
        assert_eq!(sorted(consume(&consumer, 9).await), all(0..9));
    });
}

#[test]
fn a_pause_during_the_start_is_no_pressure() {
    run(async |it| {
        it.partition("t", 54);
        let samples = Arc::new(AtomicU64::new(0));
        let counter = samples.clone();
        let memory = Memory::custom(move || {
            counter.fetch_add(1, SeqCst);
            MemoryUsage {
                used: 100 * MIB,
                limit: 1000 * MIB,
            }
        });
        let staging = Staging::new(memory).interval(NEVER).cooldown(SOON);
        let consumer = it.consumer("t").staging(staging).subscribe().await.unwrap();
        let coverage = || consumer.coverage().unwrap();
        eventually(|| coverage().active == 4).await;
        consumer.pause();
        eventually(|| coverage().state == CoverageState::Saturated).await;
        // Pressure rises after two cooldowns, which is one sample here.
        let start = samples.load(SeqCst);
        eventually(|| samples.load(SeqCst) > start + 5).await;
        assert_eq!((coverage().pressure, coverage().unmet), (0.0, 0));
        let page = coverage().prometheus();
        assert!(
            page.contains("pods_needed{subscription=\"s\"} 1\n"),
            "{page}"
        );
    });
}
