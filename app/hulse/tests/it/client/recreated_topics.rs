//! A topic that is deleted and created again while its consumer is cut off.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::{Memory, MemoryUsage, Staging};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

const LIMIT: u64 = 1 << 40;

/// With `partitions` 0, the topic has none.
async fn recreate_during_outage(it: &Fixture, partitions: u32, is_staged: bool) {
    let create = || match partitions {
        0 => drop(it.topic_admin("PUT", "t", "")),
        _ => it.partition("t", partitions),
    };
    let name = |index| format!("t-partition-{index}");
    let (names, deletion) = match partitions {
        0 => (vec!["t".to_owned()], "t?force=true"),
        _ => (
            Vec::from_iter((0..partitions).map(name)),
            "t/partitions?force=true",
        ),
    };
    create();
    let relay = Relay::start(it).await;
    let client = relay.client().connect().await.unwrap();
    let mut consumer = client.consumer("s").pattern(it.topic("t.*"));
    // A staged consumer has one partition until the topic is new and has its subscription.
    let used = Arc::new(AtomicU64::new(LIMIT));
    if is_staged {
        let used = used.clone();
        let memory = Memory::custom(move || MemoryUsage {
            used: used.load(SeqCst),
            limit: LIMIT,
        });
        consumer = consumer.staging(Staging::new(memory).interval(SOON));
    }
    let consumer = consumer.subscribe().await.unwrap();
    eventually(|| consumer.coverage().is_none_or(|it| it.active == 1)).await;

    relay.set_down(true);
    let is_detached = |name: &String| it.subscription(name)["consumers"] == json!([]);
    eventually(|| names.iter().all(is_detached)).await;
    it.topic_admin("DELETE", deletion, "");
    create();
    it.publish("t", 0..5, 1).await;
    relay.set_down(false);
    eventually(|| names.iter().all(|name| it.subscription(name).is_object())).await;
    used.store(0, SeqCst);
    it.publish("t", 5..6, 1).await;
    assert_eq!(sorted(consume(&consumer, 6).await), all(0..6));
}

#[test]
fn a_pattern_reads_such_a_topic_from_its_first_message() {
    for partitions in [0, 3] {
        run(async |it| recreate_during_outage(it, partitions, false).await);
    }
}

#[test]
fn a_staged_pattern_reads_such_a_topic_from_its_first_message() {
    run(async |it| recreate_during_outage(it, 3, true).await);
}
