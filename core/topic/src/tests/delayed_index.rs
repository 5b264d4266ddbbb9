//! The delayed message index with small buckets, checked against a model of every message's
//! delivery time.

use super::fixture::{Fixture, at, delayed_entry, entry, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{self, Exclusive, KeyShared, Shared};
use hulse_events::{AddConsumer, AdminOp, SessionEvent, SubscriptionType as Kind, TopicCommand};
use hulse_model::Position;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const TICK: u64 = 1000;

/// Buckets of ten entries, in blocks of four, and at most three buckets.
fn fixture() -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 3;
        settings.read_entries_max = 5;
    });
    fixture.wall_ms = 1_000_000;
    fixture
}

/// The expected state of one subscription.
#[derive(Default)]
struct SubscriptionModel {
    acked: BTreeSet<Position>,
    held: BTreeSet<Position>,
}

struct Model {
    fixture: Fixture,
    /// When each entry is due.
    due: BTreeMap<Position, u64>,
    known: [SubscriptionModel; 2],
    kinds: [SubscriptionType; 2],
    sequence_id: u64,
}

impl Model {
    fn new() -> Model {
        let mut fixture = fixture();
        fixture.log.entries_per_ledger = 37;
        let mut model = Model {
            fixture,
            due: BTreeMap::new(),
            known: Default::default(),
            kinds: [Shared, KeyShared],
            sequence_id: 0,
        };
        model.connect();
        model
    }

    fn connect(&mut self) {
        self.fixture.producer(900, 1, None);
        for subscription in 0..2 {
            self.join(subscription);
        }
    }

    fn join(&mut self, subscription: usize) {
        self.known[subscription].held.clear();
        let mut add = subscribe(1, self.kinds[subscription]);
        add.subscription = format!("sub-{subscription}");
        let session = subscription as u64 + 1;
        self.fixture.subscribe(session, add);
        self.fixture.flow(session, 1, 100_000);
    }

    fn wall(&self) -> u64 {
        self.fixture.now().wall.0
    }

    fn step(&mut self, (action, variant, amount): (u8, u8, u8)) {
        let subscription = usize::from(variant) % 2;
        let session = subscription as u64 + 1;
        match action % 16 {
            0..=5 => {
                for _ in 0..=amount % 8 {
                    self.sequence_id += 1;
                    let due = self.wall() + u64::from(variant) * 100;
                    let body = match amount % 5 {
                        0 => entry(self.sequence_id, 1),
                        _ => delayed_entry(self.sequence_id, due),
                    };
                    self.fixture.publish_entry(900, 1, self.sequence_id, body);
                    let stored = self
                        .fixture
                        .take_events_for(900)
                        .into_iter()
                        .find_map(|event| {
                            let SessionEvent::Stored { position, .. } = event else {
                                return None;
                            };
                            Some(position)
                        });
                    let due = if amount % 5 == 0 { 0 } else { due };
                    self.due.insert(stored.expect("it is stored"), due);
                    self.check();
                }
            }
            6..=8 => {
                for _ in 0..variant % 64 {
                    self.fixture.advance(100);
                    self.check();
                }
            }
            9 => {
                let by = (i64::from(variant) - 128) * 200;
                self.fixture.wall_ms = self.fixture.wall_ms.saturating_add_signed(by);
            }
            10 | 11 => {
                let known = &mut self.known[subscription];
                let some = known.held.iter().copied().take(usize::from(amount) % 16);
                let some: Vec<Position> = some.collect();
                known.held.retain(|position| !some.contains(position));
                known.acked.extend(&some);
                self.fixture.ack(session, 1, &some);
            }
            12 => {
                let known = &mut self.known[subscription];
                let mut any = self.due.keys().skip(usize::from(amount));
                if let Some(position) = any.next().copied() {
                    known.held.remove(&position);
                    known.acked.insert(position);
                    self.fixture.ack(session, 1, &[position]);
                }
            }
            13 => {
                self.fixture.close_consumer(session, 1);
                self.join(subscription);
            }
            14 => {
                // Acks are on disk within half a second.
                self.fixture.advance(600);
                self.check();
                self.fixture.crash();
                self.connect();
            }
            _ => {
                self.fixture.log.buckets_to_fail = u32::from(variant % 3);
                self.fixture.log.reads_to_fail = u32::from(amount % 3);
                self.fixture.flow(session, 1, 1);
                self.fixture.advance(30_000);
                self.fixture.log.buckets_to_fail = 0;
                self.fixture.log.reads_to_fail = 0;
            }
        }
        self.check();
    }

    /// Checks that exactly the due messages were delivered, once each, and that the rest count as
    /// delayed.
    fn check(&mut self) {
        for subscription in 0..2 {
            let session = subscription as u64 + 1;
            // Make the topic read the wall clock, which may have jumped.
            self.fixture.flow(session, 1, 1);
            let until = self.fixture.now().wall.0 + TICK;
            let known = &mut self.known[subscription];
            for delivery in self.fixture.take_deliveries(session) {
                let position = delivery.position;
                let due = self.due[&position];
                assert!(due <= until, "{position} is due at {due}, not at {until}");
                assert!(
                    !known.acked.contains(&position),
                    "{position} came after its ack"
                );
                assert!(known.held.insert(position), "{position} came twice");
            }
            let unacked = self.due.iter();
            let unacked = unacked.filter(|(position, _)| !known.acked.contains(position));
            let missing = unacked
                .clone()
                .find(|(position, due)| **due <= until && !known.held.contains(position));
            assert_eq!(
                missing, None,
                "due by {until} at subscription {subscription}"
            );
            let stats = &self.fixture.topic.stats().subscriptions[subscription];
            let waiting = unacked.count() - known.held.len();
            assert_eq!(stats.delayed_entries, waiting as u64, "of {subscription}");
        }
        assert_eq!(self.fixture.find_unexplained(), None);
        assert_eq!(
            self.fixture.topic.find_unexplained(self.fixture.now()),
            None
        );
    }
}

proptest! {
    #![proptest_config(Config {
        cases: 300,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(11),
        ..Config::default()
    })]

    #[test]
    fn each_message_is_delivered_once_and_on_time(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..80)) {
        let mut model = Model::new();
        for step in steps {
            model.step(step);
        }
    }
}

/// A Shared consumer and entries with the given delays in milliseconds.
fn with_delayed_entries(due: impl Iterator<Item = u64>) -> Fixture {
    let mut fixture = fixture();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    for (sequence_id, due) in (0..).zip(due) {
        let due = fixture.now().wall.0 + due;
        fixture.publish_entry(900, 1, sequence_id, delayed_entry(sequence_id, due));
    }
    fixture
}

fn restart(fixture: &mut Fixture, kind: Kind) {
    fixture.crash();
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 1000);
}

#[test]
fn restart_rereads_only_entries_outside_buckets() {
    let mut fixture = with_delayed_entries((0..105).map(|index| 10_000 + index * 1000));
    assert!(!fixture.log.buckets.is_empty());
    fixture.log.entries_read = 0;
    restart(&mut fixture, Shared);
    assert!(
        fixture.log.entries_read <= 10,
        "{}",
        fixture.log.entries_read
    );
    assert_eq!(fixture.topic.stats().subscriptions[0].delayed_entries, 105);
    fixture.advance(10_000);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.advance(2000);
    assert_eq!(fixture.take_entry_ids(1), [2, 3]);
}

#[test]
fn new_subscription_uses_existing_index() {
    let mut fixture = with_delayed_entries((0..100).map(|_| 10_000));
    fixture.log.entries_read = 0;
    let mut add = subscribe(1, KeyShared);
    add.subscription = "other".to_owned();
    fixture.subscribe(2, add);
    fixture.flow(2, 1, 1000);
    assert!(
        fixture.log.entries_read <= 10,
        "{}",
        fixture.log.entries_read
    );
    fixture.advance(10_000);
    assert_eq!(fixture.take_deliveries(2).len(), 100);
}

#[test]
fn exclusive_subscription_ignores_delays() {
    let mut fixture = with_delayed_entries((0..100).map(|_| 10_000));
    restart(&mut fixture, Exclusive);
    assert_eq!(fixture.take_entry_ids(1), (0..100).collect::<Vec<i64>>());
}

#[test]
fn fully_acked_bucket_is_deleted() {
    let mut fixture = with_delayed_entries((0..30).map(|_| 10_000));
    assert_eq!(fixture.log.buckets.len(), 3);
    fixture.advance(10_000);
    assert_eq!(fixture.take_deliveries(1).len(), 30);
    fixture.ack(1, 1, &(0..25).map(at).collect::<Vec<_>>());
    fixture.advance(1000);
    assert_eq!(fixture.log.buckets.len(), 1);
    fixture.ack(1, 1, &(25..30).map(at).collect::<Vec<_>>());
    fixture.advance(1000);
    assert_eq!(fixture.log.buckets.len(), 0);
}

#[test]
fn bucket_beyond_the_end_of_a_restored_log_is_deleted() {
    let mut fixture = with_delayed_entries((0..20).map(|_| 10_000));
    fixture.log.entries.split_off(&at(15));
    restart(&mut fixture, Shared);
    assert_eq!(fixture.log.buckets.len(), 1);
    fixture.advance(10_000);
    assert_eq!(fixture.take_deliveries(1).len(), 15);
}

#[test]
fn corrupt_bucket_loses_no_message() {
    let mut fixture = with_delayed_entries((0..20).map(|index| 10_000 + index * 10_000));
    let blocks = fixture.log.buckets.values_mut().next().expect("a bucket");
    blocks[0] = "\u{ff}damaged".into();
    fixture.advance(10_000);
    assert!(fixture.reports.iter().any(|text| text.contains("damaged")));
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.advance(200_000);
    assert_eq!(fixture.take_deliveries(1).len(), 20);
}

#[test]
fn corrupt_bucket_does_not_block_merging() {
    let mut fixture = Fixture::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 4;
    });
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    for id in 0..300 {
        fixture.publish_entry(900, 1, id, delayed_entry(id, 10_000_000 + id));
        if id == 15 {
            let blocks = fixture.log.buckets.values_mut().next().expect("a bucket");
            blocks[0] = "\u{ff}damaged".into();
        }
    }
    assert!(
        fixture.log.buckets.len() < 8,
        "{}",
        fixture.log.buckets.len()
    );
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.advance(10_001_000);
    assert_eq!(fixture.take_deliveries(1).len(), 300);
}

/// A reader is disconnected along with the other consumers. Its subscription is removed unless it
/// reconnects.
#[test]
fn corrupt_bucket_does_not_leak_reader_subscription() {
    let mut fixture = with_delayed_entries((0..20).map(|index| 10_000 + index * 10_000));
    let reader = AddConsumer {
        durable: false,
        subscription: "reader".to_owned(),
        ..subscribe(1, Exclusive)
    };
    fixture.subscribe(2, reader);
    let blocks = fixture.log.buckets.values_mut().next().expect("a bucket");
    blocks[0] = "\u{ff}damaged".into();
    fixture.advance(10_000);
    fixture.consumer(1, 1, Shared);
    let subscriptions = |fixture: &Fixture| fixture.topic.stats().subscriptions.len();
    assert_eq!(subscriptions(&fixture), 2, "the reader may reconnect");
    fixture.advance(200_000);
    assert_eq!(subscriptions(&fixture), 1);
}

/// Storage responds, but reads of this block keep failing.
#[test]
fn unreadable_bucket_loses_no_message() {
    let mut fixture = with_delayed_entries((0..20).map(|index| 10_000 + index * 10_000));
    fixture.log.blocks_to_fail = 10;
    fixture.advance(60_000);
    assert!(
        fixture
            .reports
            .iter()
            .any(|text| text.contains("cannot be read"))
    );
    // Earlier deliveries were not acknowledged and are redelivered.
    fixture.take_deliveries(1);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.advance(200_000);
    assert_eq!(fixture.take_deliveries(1).len(), 20);
}

#[test]
fn acked_entries_leave_no_state_while_consumer_is_connected() {
    let mut fixture = with_delayed_entries((0..50).map(|index| 10_000 + index % 7 * 1000));
    fixture.advance(20_000);
    assert_eq!(fixture.take_deliveries(1).len(), 50);
    fixture.ack(1, 1, &(0..50).map(at).collect::<Vec<_>>());
    fixture.advance(1000);
    assert_eq!(fixture.topic.find_leak(), None);
}

#[test]
fn merging_drops_acked_entries() {
    let mut fixture = Fixture::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 4;
    });
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    for sequence_id in 0..100 {
        // Early ones and late ones in each bucket.
        let due = 10_000 + sequence_id % 10 * 10_000;
        fixture.publish_entry(900, 1, sequence_id, delayed_entry(sequence_id, due));
        assert!(fixture.log.buckets.len() <= 5);
        if sequence_id == 35 {
            fixture.ack(1, 1, &(20..30).map(at).collect::<Vec<_>>());
            fixture.advance(1000);
        }
    }
    assert_eq!(fixture.topic.stats().subscriptions[0].delayed_entries, 90);
    restart(&mut fixture, Shared);
    let mut got = Vec::new();
    for _ in 0..10 {
        fixture.advance(10_000);
        got.extend(fixture.take_entry_ids(1));
    }
    let by_time = (0..10).flat_map(|time| (0..10).map(move |bucket| bucket * 10 + time));
    let expected: Vec<i64> = by_time.filter(|entry| !(20..30).contains(entry)).collect();
    assert_eq!(got, expected);
}

/// Buckets hold ten entries, and a subscription stops reading when it tracks twenty delayed
/// entries.
fn fixture_with_small_limits() -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_max = 20;
    });
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    fixture.producer(900, 1, None);
    fixture
}

/// One message due at `due_ms` was delivered while delays were disabled; a second one is delayed.
fn with_early_delivery(due_ms: u64) -> Fixture {
    let mut fixture = fixture_with_small_limits();
    for is_active in [false, true] {
        let mut settings = TopicSettings::clone(&fixture.settings);
        settings.delayed_delivery.is_active = is_active;
        fixture.change_settings(Arc::new(settings));
        fixture.publish_entry(900, 1, 0, delayed_entry(0, due_ms));
    }
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture
}

#[test]
fn indexing_resumes_after_delays_are_reenabled() {
    let mut fixture = with_early_delivery(1_000_000);
    for id in 0..30 {
        fixture.publish_entry(900, 1, id, delayed_entry(id, 10_000_000));
    }
    fixture.publish(900, 1, 30);
    assert_eq!(fixture.take_entry_ids(1), [32]);
}

/// The later messages are due before the one delivered early, so the index accepts none of them.
#[test]
fn early_delivery_does_not_stall_subscription() {
    let mut fixture = with_early_delivery(10_000_000);
    for id in 0..30 {
        fixture.publish_entry(900, 1, id, delayed_entry(id, 900_000));
    }
    fixture.publish(900, 1, 30);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    assert_eq!(fixture.take_entry_ids(1), [32]);
    fixture.advance(900_000);
    assert_eq!(fixture.take_deliveries(1).len(), 30);
}

#[test]
fn failing_bucket_writes_bound_memory_and_recover() {
    let mut fixture = fixture_with_small_limits();
    fixture.log.buckets_to_fail = u32::MAX;
    for id in 0..500 {
        fixture.publish_entry(900, 1, id, delayed_entry(id, 10_000_000));
    }
    let in_memory = fixture.topic.stats().delayed_index_bytes / size_of::<u64>() as u64;
    assert!(in_memory < 300, "{in_memory} numbers");
    fixture.log.buckets_to_fail = 0;
    fixture.publish(900, 1, 500);
    fixture.advance(10_000);
    assert_eq!(fixture.take_entry_ids(1), [500]);
    assert_eq!(fixture.find_unexplained(), None);
}

/// After a restart both dispatch reads and lag requests fill the index.
#[test]
fn lag_request_during_failing_bucket_writes_does_not_stall() {
    let mut fixture = fixture_with_small_limits();
    fixture.log.buckets_to_fail = u32::MAX;
    for id in 0..500 {
        fixture.publish_entry(900, 1, id, delayed_entry(id, 10_000_000));
    }
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    let op = Box::new(AdminOp::ComputeLag);
    let request_id = 6;
    fixture.send(7, TopicCommand::Admin { request_id, op });
    fixture.log.buckets_to_fail = 0;
    fixture.producer(900, 1, None);
    fixture.publish(900, 1, 500);
    fixture.advance(10_000);
    assert_eq!(fixture.take_entry_ids(1).len(), 1);
    assert_eq!(fixture.find_unexplained(), None);
}
