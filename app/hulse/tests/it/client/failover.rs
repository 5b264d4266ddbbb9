//! Failover consumers that replace each other.

use crate::client::support::*;
use futures_util::future::try_join_all;
use futures_util::{FutureExt, StreamExt};
use hulse_client::{ConsumerBuilder, ConsumerEvent, Memory, Staging, SubscriptionType};
use std::time::Duration;

fn failover(it: &Fixture, name: &str) -> ConsumerBuilder {
    (it.consumer("t").name(name)).subscription_type(SubscriptionType::Failover)
}

#[test]
fn a_demoted_consumer_stops_delivering_and_reports_it() {
    run(async |it| {
        it.partition("t", 1);
        it.publish("t", 0..100, 1).await;
        let topic = || it.topic("t-partition-0");
        let old = failover(it, "b").subscribe().await.unwrap();
        let mut events = old.events();
        let activated = || Some(ConsumerEvent::Activated { topic: topic() });
        assert_eq!(events.next().await, activated());
        assert_eq!(consume(&old, 10).await, all(0..10));
        old.flush().await.unwrap();
        let new = failover(it, "a").subscribe().await.unwrap();
        let deactivated = || Some(ConsumerEvent::Deactivated { topic: topic() });
        assert_eq!(events.next().await, deactivated());
        assert!(old.receive().now_or_never().is_none());
        assert_eq!(consume(&new, 50).await, all(10..60));
        assert_eq!(new.events().next().await, activated());
        new.close().await.unwrap();
        assert_eq!(consume(&old, 40).await, all(60..100));
        assert_eq!(events.next().await, activated());
        old.close().await.unwrap();
        assert_eq!(events.next().await, deactivated());
        assert_eq!(events.next().await, None);
    });
}

#[test]
fn staged_pods_that_start_together_hand_partitions_over_in_order() {
    const PARTITIONS: u32 = 12;
    run(async |it| {
        it.partition("t", PARTITIONS);
        it.publish("t", 0..6000, 1).await;
        let pod = |index: u32| {
            let staging = Staging::new(Memory::limit(1 << 40)).pod_index(index);
            let staging = staging.interval(Duration::from_millis(700));
            failover(it, &index.to_string())
                .staging(staging)
                .subscribe()
        };
        let pods = try_join_all([0, 1, 2].map(pod)).await.unwrap();
        let numbers = consume_together(&pods, 6000, Duration::from_millis(1)).await;
        // Only what is being handled at a hand-over comes twice.
        let duplicates = numbers.len() - 6000;
        println!("{duplicates} duplicates");
        assert!(duplicates <= 10 * PARTITIONS as usize, "{duplicates}");
        let mut seen = std::collections::BTreeSet::new();
        let mut first = Vec::from_iter(numbers.into_iter().filter(|it| seen.insert(*it)));
        first.sort_by_key(|number| number % PARTITIONS);
        assert!(first.is_sorted_by_key(|number| (number % PARTITIONS, *number)));
    });
}
