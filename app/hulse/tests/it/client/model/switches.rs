//! A scenario in two clusters that deduplicate and do not replicate. Beyond the rules for one cluster,
//! a message with a receipt is stored whole in one of them, a subscription covers every partition, and
//! a producer that was replaced stays fenced.

use super::history::History;
use super::moving_producer::MovingProducer;
use super::scenario::{STAGING_LIMIT, Scenario};
use super::{application, apply_pressure, seeds, stored, watch};
use crate::client::fault_proxy::FaultProxy;
use crate::client::memory::{isolated_with, peak};
use crate::client::support::*;
use crate::support::Broker;
use futures_util::future::{join_all, try_join_all};
use hulse_client::Client;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A producer that leaves within a message leaves its chunks in the backlog for this time.
const SETTINGS: [&str; 1] = ["hulse.chunkedMessageTimeoutSeconds=10"];

/// The pods leave a cluster in which they have handled nothing new for this long.
const PATIENCE: Duration = Duration::from_secs(2);

pub struct Cluster<'a> {
    pub fixture: &'a Fixture,
    pub proxy: FaultProxy,
}

#[test]
fn every_combination_of_features_keeps_the_promises_between_two_clusters() {
    isolated_with(&SETTINGS, seeds(1..6), async |east, seed| {
        // Apache Pulsar never removes the chunks that a producer has left, so its backlog tells no end.
        if east.is_hulse {
            let folder = tempfile::tempdir().unwrap();
            let broker = Broker::start(folder.path(), &SETTINGS);
            let west = Fixture::new(
                broker.url.clone(),
                &broker.web,
                east.namespace.clone(),
                true,
            );
            check([east, &west.await], seed).await;
        }
    });
}

async fn check(fixtures: [&Fixture; 2], seed: u64) {
    let (scenario, started) = (&Scenario::with_switches(seed), Instant::now());
    eprintln!("{scenario:?}");
    let clusters = &fixtures.map(|fixture| {
        fixture.deduplicate();
        fixture.partition("t", scenario.partitions);
        let proxy = FaultProxy::start(fixture, scenario.faults(), seed);
        Cluster { fixture, proxy }
    });
    let history = &RefCell::new(History::new(scenario, true));
    // Staged pods have one partition each until they have been in both clusters.
    let memory_used = &Arc::new(AtomicU64::new(STAGING_LIMIT));
    let publish = async {
        let producers =
            (0..scenario.producers).map(|it| MovingProducer::run(clusters, scenario, it));
        join_all(producers).await;
        let [east, west] = fixtures.map(|it| stored(it, "t", scenario));
        let stored = [east.await, west.await];
        history.borrow().check_stored(&stored);
    };
    let mut publish = Box::pin(futures_util::future::maybe_done(publish));
    if scenario.has_backlog {
        publish.as_mut().await;
    }
    let clients = (0..scenario.pods).map(|_| clusters[0].proxy.client().connect());
    let clients = &try_join_all(clients).await.unwrap();
    let topic = &fixtures[0].topic("t");
    let pods = (0..).zip(clients).map(|(index, client): (u32, &Client)| {
        let builder = move || scenario.configure(consumer(client, topic), index, memory_used);
        application::run_pod(builder, scenario, index, history)
    });
    let finished = async {
        for cluster in clusters {
            move_pods(clients, cluster, scenario).await;
        }
        memory_used.store(0, Relaxed);
        let done = async {
            apply_pressure(scenario, history, memory_used).await;
            eventually(|| history.borrow().is_complete()).await;
            eventually(|| fixtures.iter().all(|it| it.total_backlog("t") == 0)).await;
        };
        tokio::select! {
            () = commute(clients, clusters, scenario, history) => unreachable!(),
            () = done => {}
        }
    };
    tokio::select! {
        _ = join_all(pods) => unreachable!(),
        () = watch(fixtures[0], scenario, history) => unreachable!(),
        _ = futures_util::future::join(publish, finished) => {}
    }
    let [east, west] = fixtures.map(|it| stored(it, "t-s-DLQ", scenario));
    let dead = [east.await, west.await].concat();
    let summary = history.borrow().check(&dead);
    let switches = clients[0].stats().cluster_switches;
    let (mebibytes, time) = (peak() >> 20, started.elapsed());
    eprintln!("{summary}; {switches} switches of the pods; peak {mebibytes} MiB; {time:.1?}");
    assert!(peak() < scenario.memory_limit(), "too much memory");
}

/// Returns once the subscription covers every partition there.
async fn move_pods(clients: &[Client], to: &Cluster<'_>, scenario: &Scenario) {
    let switches = clients.iter().map(|it| it.switch_cluster(to.proxy.url()));
    try_join_all(switches).await.unwrap();
    eventually(|| to.fixture.is_subscribed("t", scenario.partitions)).await;
}

/// Moves the pods to and fro, also in the middle of their work. Never returns.
async fn commute(
    clients: &[Client],
    clusters: &[Cluster<'_>],
    scenario: &Scenario,
    history: &RefCell<History<'_>>,
) {
    for cluster in clusters.iter().cycle() {
        move_pods(clients, cluster, scenario).await;
        let progress = || history.borrow().progress();
        let goal = progress() + u64::from(scenario.count / 8);
        let mut latest = (progress(), Instant::now());
        loop {
            tokio::time::sleep(SOON).await;
            if progress() > latest.0 {
                latest = (progress(), Instant::now());
            }
            let is_idle = latest.1.elapsed() > PATIENCE || cluster.fixture.total_backlog("t") == 0;
            if latest.0 >= goal || is_idle {
                break;
            }
        }
    }
}
