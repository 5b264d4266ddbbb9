//! Pods copy one topic to another while futures are dropped, connections fail, topics are unloaded and
//! clients close, all at seeded moments. `HULSE_MODEL_SEEDS` selects the seeds, as in `0..4`.

mod pod;

use crate::client::memory::isolated_with;
use crate::client::relay::Relay;
use crate::client::support::*;
use fastrand::Rng;
use futures_util::future::join_all;
use hulse_client::SubscriptionType::{self, *};
use pod::Pod;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::time::sleep;

const COUNT: u32 = 240;
const OPERATION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Acks {
    /// Without a transaction, after the receipt of the copy.
    Plain,
    Individual,
    Cumulative,
}

#[derive(Debug)]
struct Scenario {
    kind: SubscriptionType,
    acks: Acks,
    pods: u32,
    partitions: u32,
    batch: u32,
    has_chunks: bool,
    per_round: usize,
}

/// What the calls have returned. Each attempt to copy messages has a number.
#[derive(Default)]
struct Results {
    received: usize,
    attempts: u32,
    stored: BTreeSet<u32>,
    aborted: BTreeSet<u32>,
    /// The messages whose plain acks a `close` has confirmed.
    confirmed: BTreeSet<u32>,
}

#[test]
fn every_call_ends_with_a_true_result_and_a_commit_is_exact() {
    let seeds = std::env::var("HULSE_MODEL_SEEDS").unwrap_or("0..4".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    isolated_with(&["transactionCoordinatorEnabled=true"], seeds, check);
}

impl Scenario {
    fn new(seed: u64, is_hulse: bool) -> Scenario {
        let random = &mut Rng::with_seed(seed);
        let (kind, acks) = [
            (Failover, Acks::Cumulative),
            (Shared, Acks::Individual),
            (Exclusive, Acks::Cumulative),
            (KeyShared, Acks::Plain),
            (Failover, Acks::Individual),
            (Failover, Acks::Cumulative),
            (KeyShared, Acks::Individual),
            (Exclusive, Acks::Plain),
        ][seed as usize % 8];
        Scenario {
            kind,
            acks,
            pods: if kind == Exclusive {
                1
            } else {
                random.u32(1..=2)
            },
            partitions: random.u32(1..=3),
            batch: [1, 5, 40][random.usize(..3)],
            // Apache Pulsar keeps the rest of a message for a Shared consumer that is gone.
            has_chunks: random.bool() && (is_hulse || kind != Shared),
            per_round: [1, 3, 8][random.usize(..3)],
        }
    }

    fn is_ordered(&self) -> bool {
        self.acks == Acks::Cumulative
    }
}

async fn check(it: &Fixture, seed: u64) {
    let scenario = &Scenario::new(seed, it.is_hulse);
    eprintln!("{scenario:?}");
    it.partition("in", scenario.partitions);
    it.topic_admin("PUT", "in/subscription/s", "");
    tokio::join!(publish(it, scenario, 0), publish(it, scenario, 1));
    let (relay, results) = (&Relay::start(it).await, &RefCell::new(Results::default()));
    let (is_calm, is_done) = (&Cell::new(false), &Cell::new(false));
    let pods = (0..scenario.pods).map(|index| {
        let random = RefCell::new(Rng::with_seed(seed << 8 | u64::from(index)));
        Pod {
            it,
            scenario,
            relay,
            results,
            is_calm,
            is_done,
            random,
        }
        .run(index)
    });
    let started = std::time::Instant::now();
    let faults = async {
        disturb(it, relay, seed).await;
        is_calm.set(true);
        eprintln!("calm after {:.1?}", started.elapsed());
        eventually(|| it.total_backlog("in") == 0).await;
        is_done.set(true);
        eprintln!("no backlog after {:.1?}", started.elapsed());
    };
    tokio::join!(join_all(pods), faults);

    let (copies, results) = (it.read_all("out").await, results.take());
    let (mut counts, mut last, mut attempts) =
        (vec![0; COUNT as usize], BTreeMap::new(), BTreeSet::new());
    for copy in &copies {
        let attempt: u32 = copy.property("attempt").unwrap().parse().unwrap();
        assert!(
            !results.aborted.contains(&attempt),
            "attempt {attempt} was aborted"
        );
        attempts.insert(attempt);
        counts[number(copy) as usize] += 1;
        let previous = last.insert(copy.key(), number(copy));
        let may_overtake = !scenario.is_ordered() || scenario.pods > 1;
        assert!(
            may_overtake || previous < Some(number(copy)),
            "{} follows {previous:?}",
            number(copy)
        );
    }
    assert!(
        attempts.is_superset(&results.stored),
        "{:?} are lost",
        &results.stored - &attempts
    );
    let is_wrong = |count: u32| count == 0 || count > 1 && scenario.acks != Acks::Plain;
    let wrong = Vec::from_iter((0..).zip(counts).filter(|(_, count)| is_wrong(*count)));
    assert!(wrong.is_empty(), "messages and their copies: {wrong:?}");
    eprintln!(
        "{} attempts, {} stored, {} aborted",
        results.attempts,
        attempts.len(),
        results.aborted.len()
    );
}

/// Two producers interleave their chunks. Each key has one of them.
async fn publish(it: &Fixture, scenario: &Scenario, index: u32) {
    let producer = it.producer("in").batching(batches(scenario.batch));
    let producer = producer.max_chunk_bytes(2000).create().await.unwrap();
    for number in (index..COUNT).step_by(2) {
        let size = if scenario.has_chunks && number % 7 == 0 {
            9000
        } else {
            20
        };
        let message = producer
            .message(padded(number, size))
            .key(format!("{index}-{}", number / 24 % 5));
        drop(message.enqueue().await.unwrap());
        tokio::task::yield_now().await;
    }
    producer.close().await.unwrap();
}

async fn disturb(it: &Fixture, relay: &Relay, seed: u64) {
    let random = &mut Rng::with_seed(!seed);
    for _ in 0..5 {
        sleep(Duration::from_millis(random.u64(50..500))).await;
        let switch = match random.u8(..6) {
            0 => &relay.is_muted,
            1 => &relay.is_stalled,
            2 => &relay.is_down,
            3 => {
                it.topic_admin("PUT", "in/unload", "");
                continue;
            }
            _ => {
                relay.cut();
                continue;
            }
        };
        switch.store(true, SeqCst);
        relay.set_down(relay.is_down.load(SeqCst));
        sleep(OPERATION_TIMEOUT.mul_f64(random.f64() * 1.5)).await;
        switch.store(false, SeqCst);
        relay.cut();
    }
}
