//! Runs pods with a seeded combination of features through the fault proxy, and checks what they
//! receive against a model of the promises. `HULSE_MODEL_SEEDS` selects the seeds, as in `0..4`.
//! `switches` runs the same while producers and pods move between two clusters.

mod application;
mod history;
mod moving_producer;
mod scenario;
mod switches;

use crate::client::fault_proxy::FaultProxy;
use crate::client::memory::{isolated, peak};
use crate::client::support::*;
use futures_util::future::{join_all, try_join_all};
use history::History;
use hulse_client::{Client, Position};
use scenario::Scenario;
use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// After this time without a new message, the subscription has stalled.
const STALL_TIME: Duration = Duration::from_secs(6);

#[test]
fn every_combination_of_features_keeps_the_promises() {
    isolated(seeds(8..14), check);
}

fn seeds(default: Range<u64>) -> Range<u64> {
    std::env::var("HULSE_MODEL_SEEDS").map_or(default, |seeds| {
        let (first, end) = seeds.split_once("..").unwrap();
        first.parse().unwrap()..end.parse().unwrap()
    })
}

async fn check(it: &Fixture, seed: u64) {
    let (scenario, started) = (&Scenario::new(seed), Instant::now());
    eprintln!("{scenario:?}");
    it.partition("t", scenario.partitions);
    it.topic_admin("PUT", "t/subscription/s", "");
    it.topic_admin("PUT", "t-s-DLQ/subscription/s", "");
    let proxy = FaultProxy::start(it, scenario.faults(), seed);
    let history = &RefCell::new(History::new(scenario, it.is_hulse));
    let memory_used = &Arc::new(AtomicU64::new(0));
    let publisher = match scenario.has_resends() {
        true => proxy.client().connect().await.unwrap(),
        false => it.client.clone(),
    };
    let publish = join_all(
        (0..scenario.producers)
            .map(|index| application::publish(publisher.producer(it.topic("t")), scenario, index)),
    );
    let mut publish = Box::pin(futures_util::future::maybe_done(publish));
    if scenario.has_backlog {
        publish.as_mut().await;
    }
    let clients = (0..scenario.pods).map(|_| proxy.client().connect());
    let clients = try_join_all(clients).await.unwrap();
    let pods = (0..).zip(&clients).map(|(index, client): (u32, &Client)| {
        let builder =
            move || scenario.configure(consumer(client, &it.topic("t")), index, memory_used);
        application::run_pod(builder, scenario, index, history)
    });
    let finished = async {
        tokio::join!(publish, apply_pressure(scenario, history, memory_used));
        eventually(|| history.borrow().is_complete()).await;
        eventually(|| it.total_backlog("t") == 0).await;
    };
    tokio::select! {
        _ = join_all(pods) => unreachable!(),
        () = watch(it, scenario, history) => unreachable!(),
        () = finished => {}
    }
    let dead = stored(it, "t-s-DLQ", scenario).await;
    let summary = history.borrow().check(&dead);
    eprintln!(
        "{summary}; peak {} MiB; {:.1?}",
        peak() >> 20,
        started.elapsed()
    );
    assert!(peak() < scenario.memory_limit(), "too much memory");
}

/// The numbers of a topic's whole messages, in the order of each partition.
async fn stored(it: &Fixture, name: &str, scenario: &Scenario) -> Vec<u32> {
    let reader = it.client.reader(it.topic(name)).start(Position::Earliest);
    let reader = reader.prefetch_bytes(1).open().await.unwrap();
    let mut numbers = Vec::new();
    while let Some(message) = reader.receive_available().await.unwrap() {
        numbers.push(scenario.verify(&message));
    }
    numbers
}

/// Fills the memory that staging sees until partitions are shed, twice.
async fn apply_pressure(scenario: &Scenario, history: &RefCell<History<'_>>, used: &AtomicU64) {
    for third in (1..3).filter(|_| scenario.has_pressure) {
        eventually(|| history.borrow().received() >= scenario.count * third / 3).await;
        used.store(scenario::STAGING_LIMIT * 95 / 100, Relaxed);
        tokio::time::sleep(scenario::COOLDOWN * 2).await;
        used.store(0, Relaxed);
    }
}

/// Fails the test when the subscription stalls.
async fn watch(it: &Fixture, scenario: &Scenario, history: &RefCell<History<'_>>) {
    let mut stalls = 0;
    loop {
        let before = history.borrow().progress();
        tokio::time::sleep(STALL_TIME).await;
        stalls = if history.borrow().progress() == before {
            stalls + 1
        } else {
            0
        };
        let missing = history.borrow().missing();
        if stalls == 3 {
            for index in 0..scenario.partitions {
                let mut stats = it.subscription(&format!("t-partition-{index}"));
                let fields = ["availablePermits", "unackedMessages", "drainingHashesCount"];
                let consumers = stats["consumers"].take();
                let consumers = consumers.as_array().unwrap().iter();
                let consumers =
                    Vec::from_iter(consumers.map(|it| fields.map(|name| it[name].as_i64())));
                eprintln!("backlog {}; {fields:?}: {consumers:?}", stats["msgBacklog"]);
                let path = format!("t-partition-{index}/internalStats");
                eprintln!("{}", it.topic_admin("GET", &path, ""));
            }
            panic!("stalled: {missing}");
        }
        if stalls > 0 && !it.is_hulse && scenario.strands_chunks_on_pulsar() {
            eprintln!("unloading the topic: Apache Pulsar waits for a consumer that is gone");
            it.topic_admin("PUT", "t/unload", "");
        }
    }
}
