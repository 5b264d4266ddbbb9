//! Exclusive access through outages and changes of cluster.

use crate::client::clusters::run_with_other;
use crate::client::fault_proxy::FaultProxy;
use crate::client::relay::Relay;
use crate::client::support::*;
use hulse_client::AccessMode::{self, Exclusive, ExclusiveWithFencing, WaitForExclusive};
use hulse_client::{Client, ErrorKind, Producer};
use hulse_pulsar_wire::proto::base_command::Type;
use serde_json::json;
use std::time::Duration;

const OPERATION_TIMEOUT: Duration = Duration::from_secs(2);

async fn create(client: &Client, topic: String, mode: AccessMode) -> Producer {
    let producer = client.producer(topic).access_mode(mode);
    producer.create().await.unwrap()
}

async fn wait_for_no_producer(it: &Fixture, name: &str) {
    eventually(|| it.stats(name)["publishers"] == json!([])).await;
}

#[test]
fn a_producer_that_was_replaced_stays_fenced_after_a_visit_to_the_west() {
    run_with_other(async |east, west| {
        for mode in [ExclusiveWithFencing, Exclusive, WaitForExclusive] {
            for successor_stays in [true, false] {
                // This one would wait for the successor to leave.
                if successor_stays && mode == WaitForExclusive {
                    continue;
                }
                let name = &format!("{mode:?}-{successor_stays}");
                let relay = Relay::start(east).await;
                let client = relay.client().connect().await.unwrap();
                let old = create(&client, east.topic(name), mode).await;
                old.send("0").await.unwrap();
                relay.set_down(true);
                wait_for_no_producer(east, name).await;
                let successor = create(&east.client, east.topic(name), mode).await;
                client.switch_cluster(&west.url).await.unwrap();
                old.send("1").await.unwrap();
                if !successor_stays {
                    successor.close().await.unwrap();
                }
                relay.set_down(false);
                client.switch_cluster(&relay.url).await.unwrap();
                assert_eq!(kind(old.send("2").await), ErrorKind::Fenced, "{name}");
                assert_eq!(successor.send("3").await.is_ok(), successor_stays, "{name}");
            }
        }
    });
}

#[test]
fn a_producer_that_nobody_has_replaced_has_its_access_in_each_cluster() {
    run_with_other(async |east, west| {
        // The epochs of the clusters differ.
        for _ in 0..3 {
            let earlier = create(&west.client, west.topic("t"), Exclusive).await;
            earlier.close().await.unwrap();
        }
        let client = builder(&east.url).connect().await.unwrap();
        let producer = create(&client, east.topic("t"), ExclusiveWithFencing).await;
        for (from, to) in [(east, west), (west, east), (east, west)] {
            client.switch_cluster(&to.url).await.unwrap();
            producer.send("0").await.unwrap();
            let rival = to.producer("t").access_mode(Exclusive).create().await;
            assert_eq!(kind(rival), ErrorKind::Fenced);
            wait_for_no_producer(from, "t").await;
        }
    });
}

#[test]
fn a_producer_fences_nobody_in_a_cluster_that_it_moves_to() {
    run_with_other(async |west, east| {
        let client = builder(&east.url).connect().await.unwrap();
        let visitor = create(&client, east.topic("t"), ExclusiveWithFencing).await;
        let resident = create(&west.client, west.topic("t"), ExclusiveWithFencing).await;
        client.switch_cluster(&west.url).await.unwrap();
        assert_eq!(kind(visitor.send("0").await), ErrorKind::Fenced);
        resident.send("1").await.unwrap();
    });
}

/// Has a producer wait for access through `relay` while `outage` runs.
async fn wait_through(it: &Fixture, relay: &Relay, outage: impl Future<Output = ()>) {
    let holder = create(&it.client, it.topic("t"), Exclusive).await;
    let client = relay.client().operation_timeout(OPERATION_TIMEOUT);
    let client = client.connect().await.unwrap();
    let hand_over = async {
        eventually(|| relay.received(Type::ProducerSuccess) == 1).await;
        outage.await;
        eventually(|| relay.received(Type::ProducerSuccess) > 1).await;
        holder.close().await.unwrap();
    };
    let (producer, ()) = tokio::join!(create(&client, it.topic("t"), WaitForExclusive), hand_over);
    producer.send("0").await.unwrap();
}

#[test]
fn waiting_for_access_outlasts_an_outage_of_several_operation_timeouts() {
    run(async |it| {
        let relay = Relay::start(it).await;
        let outage = async {
            relay.set_down(true);
            tokio::time::sleep(4 * OPERATION_TIMEOUT).await;
            relay.set_down(false);
        };
        wait_through(it, &relay, outage).await;
    });
}

#[test]
fn waiting_for_access_outlasts_lookups_that_are_refused_as_long() {
    run(async |it| {
        let proxy = FaultProxy::start(it, "refuse LOOKUP after=1 times=6", 0);
        let relay = Relay::to(proxy.url()).await;
        wait_through(it, &relay, async { relay.cut() }).await;
    });
}
