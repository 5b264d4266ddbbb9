//! A key that takes 100 times longer to process must not affect other keys. Uses simulated time.

use super::fixture::{Fixture, at, keyed_entry, subscribe};
use hulse_events::SubscriptionType::KeyShared;
use hulse_model::Instant;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const CONSUMERS: u64 = 10;
const KEYS: u64 = 200;
const MESSAGES: usize = 2_500;
/// The consumers together could handle twice this rate.
const PUBLISH_INTERVAL_MS: u64 = 2;
const WORK_MS: u64 = 10;
const SLOW_KEY: u64 = 7;
const RECEIVER_QUEUE_SIZE: u32 = 20;

/// How an application uses its consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Application {
    /// Processes one message at a time, so a slow message delays later ones.
    Sequential,
    /// Receives immediately and processes each key independently.
    ParallelPerKey,
}

/// Messages processed sequentially; the first is in progress.
type Lane = VecDeque<usize>;

struct Run {
    fixture: Fixture,
    application: Application,
    slow_work_ms: u64,
    keys: Vec<u64>,
    /// Keyed by consumer and, for `ParallelPerKey`, by key.
    lanes: BTreeMap<(u64, u64), Lane>,
    /// The completion time of each lane's first message.
    ends: BTreeSet<(u64, (u64, u64))>,
    /// Each message's consumer and its latency from publish to completion.
    done: Vec<Option<(u64, u64)>>,
}

impl Run {
    fn new(application: Application, slow_work_ms: u64) -> Run {
        let mut fixture = Fixture::new();
        fixture.producer(900, 1, None);
        for number in 1..=CONSUMERS {
            let mut add = subscribe(1, KeyShared);
            add.name = format!("c{number}");
            fixture.subscribe(number, add);
            fixture.flow(number, 1, RECEIVER_QUEUE_SIZE);
        }
        Run {
            fixture,
            application,
            slow_work_ms,
            keys: keys(),
            lanes: BTreeMap::new(),
            ends: BTreeSet::new(),
            done: vec![None; MESSAGES],
        }
    }

    /// Publishes all messages and runs until they are processed.
    fn play(mut self) -> Vec<(u64, u64)> {
        for message in 0..MESSAGES {
            let now_ms = message as u64 * PUBLISH_INTERVAL_MS;
            self.work_until(now_ms);
            self.set_time(now_ms);
            let key = self.keys[message].to_string();
            let entry = keyed_entry(message as u64, 1, &key);
            self.fixture.publish_entry(900, 1, message as u64, entry);
            self.receive(now_ms);
        }
        self.work_until(u64::MAX);
        self.done
            .into_iter()
            .map(|done| done.expect("everything was done"))
            .collect()
    }

    fn set_time(&mut self, now_ms: u64) {
        self.fixture.now = Instant(1 + now_ms * 1_000_000);
    }

    fn work_until(&mut self, end_ms: u64) {
        while let Some(&(now_ms, lane)) = self.ends.first()
            && now_ms <= end_ms
        {
            self.ends.pop_first();
            self.set_time(now_ms);
            let consumer = lane.0;
            let waiting = self.lanes.get_mut(&lane).expect("its lane");
            let message = waiting.pop_front().expect("a message in progress");
            self.done[message] = Some((consumer, now_ms - message as u64 * PUBLISH_INTERVAL_MS));
            if let Some(next) = waiting.front().copied() {
                self.begin(lane, next, now_ms);
            }
            self.fixture.ack(consumer, 1, &[at(message as i64)]);
            self.receive(now_ms);
        }
    }

    fn begin(&mut self, lane: (u64, u64), message: usize, now_ms: u64) {
        let work_ms = match self.keys[message] == SLOW_KEY {
            true => self.slow_work_ms,
            false => WORK_MS,
        };
        self.ends.insert((now_ms + work_ms, lane));
        if self.application == Application::Sequential {
            self.fixture.flow(lane.0, 1, 1);
        }
    }

    /// Hands pending deliveries to the consumers.
    fn receive(&mut self, now_ms: u64) {
        loop {
            let mut is_quiet = true;
            for consumer in 1..=CONSUMERS {
                for entry in self.fixture.take_entry_ids(consumer) {
                    is_quiet = false;
                    self.on_message(consumer, entry as usize, now_ms);
                }
            }
            if is_quiet {
                return;
            }
        }
    }

    fn on_message(&mut self, consumer: u64, message: usize, now_ms: u64) {
        let lane = match self.application {
            Application::Sequential => (consumer, 0),
            Application::ParallelPerKey => {
                self.fixture.flow(consumer, 1, 1);
                (consumer, self.keys[message])
            }
        };
        let waiting = self.lanes.entry(lane).or_default();
        waiting.push_back(message);
        if waiting.len() == 1 {
            self.begin(lane, message, now_ms);
        }
    }
}

/// A deterministic pseudo-random key for each message.
fn keys() -> Vec<u64> {
    let mut state = 1u64;
    let mut next_key = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) % KEYS
    };
    (0..MESSAGES).map(|_| next_key()).collect()
}

/// The 99th percentile in milliseconds.
fn p99(mut times: Vec<u64>) -> u64 {
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

/// The p99 latency of the messages selected by `counts`, with and without a slow key.
fn compare(application: Application, counts: impl Fn(usize, u64) -> bool) -> (u64, u64) {
    let of = |slow_work_ms| {
        let done = Run::new(application, slow_work_ms).play();
        let times = done.iter().enumerate();
        let times = times.filter(|(message, (consumer, _))| counts(*message, *consumer));
        p99(times.map(|(_, (_, took_ms))| *took_ms).collect())
    };
    (of(100 * WORK_MS), of(WORK_MS))
}

#[track_caller]
fn assert_unchanged((with, without): (u64, u64)) {
    assert!(
        with * 100 <= without * 105,
        "p99 with a slow key {with} ms, without {without} ms"
    );
}

/// The slow key's consumer lags permanently; the others are unaffected.
#[test]
fn slow_key_affects_only_its_consumer() {
    let keys = keys();
    let baseline = Run::new(Application::Sequential, WORK_MS).play();
    let slow = keys.iter().position(|key| *key == SLOW_KEY).unwrap();
    let its_consumer = baseline[slow].0;
    assert_unchanged(compare(Application::Sequential, |_, consumer| {
        consumer != its_consumer
    }));
}

#[test]
fn slow_key_affects_no_other_key_with_parallel_processing() {
    let keys = keys();
    assert_unchanged(compare(Application::ParallelPerKey, |message, _| {
        keys[message] != SLOW_KEY
    }));
}
