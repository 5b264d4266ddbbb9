//! A topic that is deleted and created again while its consumer is cut off.

use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::{Memory, Staging};
use serde_json::json;

/// With `partitions` 0, the topic has none.
async fn recreate_during_outage(it: &Fixture, partitions: u32, staging: Option<Staging>) {
    let create = || match partitions {
        0 => drop(it.topic_admin("PUT", "t", "")),
        _ => it.partition("t", partitions),
    };
    let (first, deletion) = match partitions {
        0 => ("t", "t?force=true"),
        _ => ("t-partition-0", "t/partitions?force=true"),
    };
    create();
    let relay = Relay::start(it).await;
    let client = relay.client().connect().await.unwrap();
    let mut consumer = client.consumer("s").pattern(it.topic("t.*"));
    if let Some(staging) = staging {
        consumer = consumer.staging(staging);
    }
    let consumer = consumer.subscribe().await.unwrap();
    it.publish("t", 10..16, 1).await;
    assert_eq!(sorted(consume(&consumer, 6).await), all(10..16));
    consumer.flush().await.unwrap();

    relay.set_down(true);
    eventually(|| it.subscription(first)["consumers"] == json!([])).await;
    it.topic_admin("DELETE", deletion, "");
    create();
    it.publish("t", 0..5, 1).await;
    relay.set_down(false);
    eventually(|| it.subscription(first).is_object()).await;
    it.publish("t", 5..6, 1).await;
    assert_eq!(sorted(consume(&consumer, 6).await), all(0..6));
}

#[test]
fn a_pattern_reads_such_a_topic_from_its_first_message() {
    for partitions in [0, 3] {
        run(async |it| recreate_during_outage(it, partitions, None).await);
    }
}

#[test]
fn a_staged_pattern_reads_such_a_topic_from_its_first_message() {
    let staging = Staging::new(Memory::limit(1 << 40)).interval(SOON);
    run(async |it| recreate_during_outage(it, 3, Some(staging)).await);
}
