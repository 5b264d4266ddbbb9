//! A failover uses only a cluster that serves, not one that merely accepts connections.

use crate::client::clusters::run_with_other;
use crate::client::fault_proxy::FaultProxy;
use crate::client::relay::Relay;
use crate::client::support::*;
use crate::support::Broker;
use hulse_client::{ErrorKind, Failover, Position};
use std::sync::atomic::Ordering::SeqCst;

fn failover_to(url: &str) -> Failover {
    let failover = Failover::to([url]).check_interval(SOON);
    failover.delay(SOON).switch_back_delay(Some(SOON))
}

#[test]
fn a_client_does_not_return_to_a_cluster_that_answers_no_lookup() {
    run_with_other(async |east, west| {
        let relay = Relay::start(east).await;
        let client = relay.client().failover(failover_to(&west.url));
        let client = client.connect().await.unwrap();
        let producer = client.producer(east.topic("t")).create().await.unwrap();
        relay.set_down(true);
        eventually(|| client.service_url() == west.url).await;
        relay.drops_lookups.store(true, SeqCst);
        relay.set_down(false);
        // Each check has a connection of its own, and two good ones would do.
        let before = relay.connections.load(SeqCst);
        let has_stayed = || client.service_url() == west.url;
        eventually(|| !has_stayed() || relay.connections.load(SeqCst) > before + 3).await;
        assert!(has_stayed());
        producer.send("0").await.unwrap();

        relay.drops_lookups.store(false, SeqCst);
        eventually(|| !has_stayed()).await;
        producer.send("1").await.unwrap();
        assert_eq!(
            Vec::from_iter(east.read_all("t").await.iter().map(number)),
            [1]
        );
    });
}

#[test]
fn a_client_leaves_a_cluster_that_drops_or_refuses_lookups() {
    run_with_other(async |east, west| {
        for rules in ["drop LOOKUP", "refuse LOOKUP"] {
            let proxy = FaultProxy::start(east, rules, 0);
            let client = proxy.client().failover(failover_to(&west.url));
            let client = client.connect().await.unwrap();
            let producer = client.producer(east.topic("t")).create().await.unwrap();
            producer.send("0").await.unwrap();
            assert_eq!(client.service_url(), west.url, "{rules}");
            client.close().await;
        }
    });
}

#[test]
fn a_topic_that_no_cluster_serves_does_not_prevent_the_return() {
    run_with_other(async |east, west| {
        let rules = format!("refuse LOOKUP topic={}", east.topic("broken"));
        let proxies = [east, west].map(|it| FaultProxy::start(it, &rules, 0));
        let relay = Relay::to(proxies[0].url()).await;
        let client = relay.client().failover(failover_to(proxies[1].url()));
        let client = client.connect().await.unwrap();
        let _producer = client.producer(east.topic("t")).create().await.unwrap();
        relay.set_down(true);
        eventually(|| client.service_url() != relay.url).await;
        cancel_after(1, client.producer(east.topic("broken")).create()).await;
        relay.set_down(false);
        eventually(|| client.service_url() == relay.url).await;
    });
}

#[test]
fn a_client_passes_over_a_cluster_that_lacks_its_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let empty = Broker::start(folder.path(), &[]);
    run_with_other(async |east, west| {
        let relay = Relay::start(east).await;
        let failover = Failover::to([&empty.url, &west.url]).check_interval(SOON);
        let client = relay.client().failover(failover.delay(SOON));
        let client = client.connect().await.unwrap();
        let producer = client.producer(east.topic("t")).create().await.unwrap();
        relay.set_down(true);
        eventually(|| client.service_url() != relay.url).await;
        assert_eq!(client.service_url(), west.url);
        producer.send("0").await.unwrap();
    });
}

#[test]
fn a_client_does_not_move_to_a_cluster_that_lacks_its_partitions() {
    run_with_other(async |east, west| {
        east.partition("t", 4);
        let client = builder(&east.url).connect().await.unwrap();
        let producer = client.producer(east.topic("t")).create().await.unwrap();
        let error = client.switch_cluster(&west.url).await.unwrap_err();
        assert!(error.to_string().contains("has 0 partitions"), "{error}");
        west.partition("t", 2);
        let refused = client.switch_cluster(&west.url).await;
        assert_eq!(kind(refused), ErrorKind::InvalidInput);
        assert_eq!(client.service_url(), east.url);
        west.topic_admin("POST", "t/partitions", "4");
        client.switch_cluster(&west.url).await.unwrap();
        producer.send("0").await.unwrap();
        let reader = west.client.reader(west.topic("t"));
        let reader = reader.start(Position::Earliest).open().await.unwrap();
        assert_eq!(number(&reader.receive().await.unwrap()), 0);
    });
}
