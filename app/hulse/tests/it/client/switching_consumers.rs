//! A subscription covers every partition, whichever cluster the consumer has moved to.

use crate::client::clusters::run_with_other;
use crate::client::fault_proxy::FaultProxy;
use crate::client::support::*;
use hulse_client::{Memory, MemoryUsage, Staging, SubscriptionType};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

const GIB: u64 = 1 << 30;

/// Moves a pod with 2 of 8 partitions to a cluster that lacks its subscription and has these faults.
fn switch_staged_pod(kind: SubscriptionType, faults: &str) {
    run_with_other(async |west, east| {
        east.partition("t", 8);
        west.partition("t", 8);
        // Above the high-water mark, the pod stays at its floor.
        let used = Arc::new(AtomicU64::new(80 * GIB));
        let measured = used.clone();
        let memory = Memory::custom(move || MemoryUsage {
            used: measured.load(SeqCst),
            limit: 100 * GIB,
        });
        let client = builder(&east.url).connect().await.unwrap();
        let consumer = client.consumer("s").topic(east.topic("t"));
        let consumer = consumer.staging(Staging::new(memory).floor(2).interval(SOON));
        let consumer = consumer.subscription_type(kind).subscribe().await.unwrap();
        eventually(|| consumer.coverage().unwrap().active == 2).await;

        let proxy = FaultProxy::start(west, faults, 0);
        client.switch_cluster(proxy.url()).await.unwrap();
        eventually(|| west.is_subscribed("t", 8)).await;
        assert_eq!(consumer.coverage().unwrap().active, 2);
        west.publish("t", 0..80, 1).await;
        used.store(GIB, SeqCst);
        assert_eq!(sorted(consume(&consumer, 80).await), all(0..80));
    });
}

#[test]
fn a_staged_pod_subscribes_to_the_partitions_that_it_has_not_taken() {
    for kind in [SubscriptionType::Shared, SubscriptionType::Exclusive] {
        switch_staged_pod(kind, "");
    }
}

#[test]
fn a_staged_pod_outlasts_a_cluster_that_refuses_it_at_first() {
    let faults = "refuse SUBSCRIBE error=AuthorizationError times=16";
    switch_staged_pod(SubscriptionType::Shared, faults);
}
