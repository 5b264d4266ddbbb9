//! The index of delayed messages: in buckets of a few entries, against a model that knows every message's time.

use super::world::{World, at, entry, later_entry, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{self, Exclusive, KeyShared, Shared};
use hulse_events::{AddConsumer, SessionLetter, SubscriptionType as Kind, TopicLetter, TopicTask};
use hulse_model::Position;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const TICK: u64 = 1000;

/// Buckets of ten entries, in blocks of four, and at most three buckets.
fn world() -> World {
    let mut world = World::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 3;
        settings.read_entries_max = 5;
    });
    world.wall_ms = 1_000_000;
    world
}

/// What a subscription is known to have.
#[derive(Default)]
struct Known {
    acked: BTreeSet<Position>,
    held: BTreeSet<Position>,
}

struct Model {
    world: World,
    /// When each entry is due.
    due: BTreeMap<Position, u64>,
    known: [Known; 2],
    kinds: [SubscriptionType; 2],
    sequence_id: u64,
}

impl Model {
    fn new() -> Model {
        let mut world = world();
        world.log.entries_per_ledger = 37;
        let mut model = Model {
            world,
            due: BTreeMap::new(),
            known: Default::default(),
            kinds: [Shared, KeyShared],
            sequence_id: 0,
        };
        model.connect();
        model
    }

    fn connect(&mut self) {
        self.world.producer(900, 1, None);
        for subscription in 0..2 {
            self.join(subscription);
        }
    }

    fn join(&mut self, subscription: usize) {
        self.known[subscription].held.clear();
        let mut add = subscribe(1, self.kinds[subscription]);
        add.subscription = format!("sub-{subscription}");
        let session = subscription as u64 + 1;
        self.world.subscribe(session, add);
        self.world.flow(session, 1, 100_000);
    }

    fn wall(&self) -> u64 {
        self.world.now().wall.0
    }

    fn step(&mut self, (what, how, much): (u8, u8, u8)) {
        let subscription = usize::from(how) % 2;
        let session = subscription as u64 + 1;
        match what % 16 {
            0..=5 => {
                for _ in 0..=much % 8 {
                    self.sequence_id += 1;
                    let due = self.wall() + u64::from(how) * 100;
                    let body = match much % 5 {
                        0 => entry(self.sequence_id, 1),
                        _ => later_entry(self.sequence_id, due),
                    };
                    self.world.publish_entry(900, 1, self.sequence_id, body);
                    let stored = self.world.heard_by(900).into_iter().find_map(|letter| {
                        let SessionLetter::Stored { position, .. } = letter else {
                            return None;
                        };
                        Some(position)
                    });
                    let due = if much % 5 == 0 { 0 } else { due };
                    self.due.insert(stored.expect("it is stored"), due);
                    self.check();
                }
            }
            6..=8 => {
                for _ in 0..how % 64 {
                    self.world.advance(100);
                    self.check();
                }
            }
            9 => {
                let by = (i64::from(how) - 128) * 200;
                self.world.wall_ms = self.world.wall_ms.saturating_add_signed(by);
            }
            10 | 11 => {
                let known = &mut self.known[subscription];
                let some = known.held.iter().copied().take(usize::from(much) % 16);
                let some: Vec<Position> = some.collect();
                known.held.retain(|position| !some.contains(position));
                known.acked.extend(&some);
                self.world.ack(session, 1, &some);
            }
            12 => {
                let known = &mut self.known[subscription];
                let mut any = self.due.keys().skip(usize::from(much));
                if let Some(position) = any.next().copied() {
                    known.held.remove(&position);
                    known.acked.insert(position);
                    self.world.ack(session, 1, &[position]);
                }
            }
            13 => {
                self.world.leave(session, 1);
                self.join(subscription);
            }
            14 => {
                // Acks are on disk within half a second.
                self.world.advance(600);
                self.check();
                self.world.crash();
                self.connect();
            }
            _ => {
                self.world.log.buckets_to_fail = u32::from(how % 3);
                self.world.log.reads_to_fail = u32::from(much % 3);
                self.world.flow(session, 1, 1);
                self.world.advance(30_000);
                self.world.log.buckets_to_fail = 0;
                self.world.log.reads_to_fail = 0;
            }
        }
        self.check();
    }

    /// What is due is delivered once, nothing else is, and the rest is counted.
    fn check(&mut self) {
        for subscription in 0..2 {
            let session = subscription as u64 + 1;
            // The clock may have been set: it is looked at.
            self.world.flow(session, 1, 1);
            let until = self.world.now().wall.0 + TICK;
            let known = &mut self.known[subscription];
            for delivery in self.world.got(session) {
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
            let stats = &self.world.topic.stats().subscriptions[subscription];
            let waiting = unacked.count() - known.held.len();
            assert_eq!(stats.delayed_entries, waiting as u64, "of {subscription}");
        }
        assert_eq!(self.world.topic.find_stalled(), None);
        assert_eq!(self.world.topic.find_unexplained(self.world.now()), None);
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
    fn each_message_comes_once_and_in_time(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..80)) {
        let mut model = Model::new();
        for step in steps {
            model.step(step);
        }
    }
}

/// A Shared consumer, and entries due in these milliseconds from now.
fn filled(due: impl Iterator<Item = u64>) -> World {
    let mut world = world();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    for (sequence_id, due) in (0..).zip(due) {
        let due = world.now().wall.0 + due;
        world.publish_entry(900, 1, sequence_id, later_entry(sequence_id, due));
    }
    world
}

fn back(world: &mut World, kind: Kind) {
    world.crash();
    world.consumer(1, 1, kind);
    world.flow(1, 1, 1000);
}

#[test]
fn after_a_restart_only_what_no_bucket_holds_is_read_again() {
    let mut world = filled((0..105).map(|which| 10_000 + which * 1000));
    assert!(!world.log.buckets.is_empty());
    world.log.entries_read = 0;
    back(&mut world, Shared);
    assert!(world.log.entries_read <= 10, "{}", world.log.entries_read);
    assert_eq!(world.topic.stats().subscriptions[0].delayed_entries, 105);
    world.advance(10_000);
    assert_eq!(world.got_entries(1), [0, 1]);
    world.advance(2000);
    assert_eq!(world.got_entries(1), [2, 3]);
}

#[test]
fn who_comes_later_uses_the_index_too() {
    let mut world = filled((0..100).map(|_| 10_000));
    world.log.entries_read = 0;
    let mut add = subscribe(1, KeyShared);
    add.subscription = "other".to_owned();
    world.subscribe(2, add);
    world.flow(2, 1, 1000);
    assert!(world.log.entries_read <= 10, "{}", world.log.entries_read);
    world.advance(10_000);
    assert_eq!(world.got(2).len(), 100);
}

#[test]
fn an_exclusive_subscription_waits_for_nothing() {
    let mut world = filled((0..100).map(|_| 10_000));
    back(&mut world, Exclusive);
    assert_eq!(world.got_entries(1), (0..100).collect::<Vec<i64>>());
}

#[test]
fn a_bucket_goes_when_everybody_has_acknowledged_all_of_it() {
    let mut world = filled((0..30).map(|_| 10_000));
    assert_eq!(world.log.buckets.len(), 3);
    world.advance(10_000);
    assert_eq!(world.got(1).len(), 30);
    world.ack(1, 1, &(0..25).map(at).collect::<Vec<_>>());
    world.advance(1000);
    assert_eq!(world.log.buckets.len(), 1);
    world.ack(1, 1, &(25..30).map(at).collect::<Vec<_>>());
    world.advance(1000);
    assert_eq!(world.log.buckets.len(), 0);
}

#[test]
fn a_damaged_bucket_costs_no_message() {
    let mut world = filled((0..20).map(|which| 10_000 + which * 10_000));
    let blocks = world.log.buckets.values_mut().next().expect("a bucket");
    blocks[0] = "\u{ff}damaged".into();
    world.advance(10_000);
    assert!(world.reports.iter().any(|text| text.contains("damaged")));
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.advance(200_000);
    assert_eq!(world.got(1).len(), 20);
}

#[test]
fn a_damaged_bucket_does_not_keep_others_from_being_put_together() {
    let mut world = World::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 4;
    });
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    for id in 0..300 {
        world.publish_entry(900, 1, id, later_entry(id, 10_000_000 + id));
        if id == 15 {
            let blocks = world.log.buckets.values_mut().next().expect("a bucket");
            blocks[0] = "\u{ff}damaged".into();
        }
    }
    assert!(world.log.buckets.len() < 8, "{}", world.log.buckets.len());
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.advance(10_001_000);
    assert_eq!(world.got(1).len(), 300);
}

/// A reader is sent away with the others. If it does not come back, its subscription goes.
#[test]
fn a_damaged_bucket_leaves_no_subscription_of_a_reader_behind() {
    let mut world = filled((0..20).map(|which| 10_000 + which * 10_000));
    let reader = AddConsumer {
        durable: false,
        subscription: "reader".to_owned(),
        ..subscribe(1, Exclusive)
    };
    world.subscribe(2, reader);
    let blocks = world.log.buckets.values_mut().next().expect("a bucket");
    blocks[0] = "\u{ff}damaged".into();
    world.advance(10_000);
    world.consumer(1, 1, Shared);
    let subscriptions = |world: &World| world.topic.stats().subscriptions.len();
    assert_eq!(subscriptions(&world), 2, "it may come back");
    world.advance(200_000);
    assert_eq!(subscriptions(&world), 1);
}

/// Its disk answers, but never with this block.
#[test]
fn a_bucket_that_cannot_be_read_costs_no_message() {
    let mut world = filled((0..20).map(|which| 10_000 + which * 10_000));
    world.log.blocks_to_fail = 10;
    world.advance(60_000);
    assert!(
        world
            .reports
            .iter()
            .any(|text| text.contains("cannot be read"))
    );
    // What was delivered before comes again: nobody acknowledged it.
    world.got(1);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.advance(200_000);
    assert_eq!(world.got(1).len(), 20);
}

#[test]
fn what_was_delivered_and_acknowledged_is_forgotten_though_its_consumer_stays() {
    let mut world = filled((0..50).map(|which| 10_000 + which % 7 * 1000));
    world.advance(20_000);
    assert_eq!(world.got(1).len(), 50);
    world.ack(1, 1, &(0..50).map(at).collect::<Vec<_>>());
    world.advance(1000);
    assert_eq!(world.topic.left_over(), None);
}

#[test]
fn small_buckets_are_put_together_without_what_everybody_has_acknowledged() {
    let mut world = World::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_buckets_max = 4;
    });
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    for sequence_id in 0..100 {
        // Early ones and late ones in each bucket.
        let due = 10_000 + sequence_id % 10 * 10_000;
        world.publish_entry(900, 1, sequence_id, later_entry(sequence_id, due));
        assert!(world.log.buckets.len() <= 5);
        if sequence_id == 35 {
            world.ack(1, 1, &(20..30).map(at).collect::<Vec<_>>());
            world.advance(1000);
        }
    }
    assert_eq!(world.topic.stats().subscriptions[0].delayed_entries, 90);
    back(&mut world, Shared);
    let mut got = Vec::new();
    for _ in 0..10 {
        world.advance(10_000);
        got.extend(world.got_entries(1));
    }
    let by_time = (0..10).flat_map(|time| (0..10).map(move |bucket| bucket * 10 + time));
    let expected: Vec<i64> = by_time.filter(|entry| !(20..30).contains(entry)).collect();
    assert_eq!(got, expected);
}

/// The index takes ten at a time, and a subscription reads nothing new when it has set aside twenty.
fn world_of_few() -> World {
    let mut world = World::with(|settings| {
        settings.delayed_bucket_entries = 10;
        settings.delayed_max = 20;
    });
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    world
}

/// Delays were off for a while, and a message was given out that is due then; a second one waits.
fn given_early(due_ms: u64) -> World {
    let mut world = world_of_few();
    for is_active in [false, true] {
        let mut settings = TopicSettings::clone(&world.settings);
        settings.delayed_delivery.is_active = is_active;
        world.change_settings(Arc::new(settings));
        world.publish_entry(900, 1, 0, later_entry(0, due_ms));
    }
    assert_eq!(world.got_entries(1), [0]);
    world
}

#[test]
fn delays_are_kept_on_disk_again_after_they_were_switched_off_for_a_while() {
    let mut world = given_early(1_000_000);
    for id in 0..30 {
        world.publish_entry(900, 1, id, later_entry(id, 10_000_000));
    }
    world.publish(900, 1, 30);
    assert_eq!(world.got_entries(1), [32]);
}

/// As above, but what comes later is due before what was given out early: the index takes none of it.
#[test]
fn who_was_given_messages_before_their_time_does_not_stop_for_good() {
    let mut world = given_early(10_000_000);
    for id in 0..30 {
        world.publish_entry(900, 1, id, later_entry(id, 900_000));
    }
    world.publish(900, 1, 30);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    assert_eq!(world.got_entries(1), [32]);
    world.advance(900_000);
    assert_eq!(world.got(1).len(), 30);
}

#[test]
fn while_no_bucket_can_be_written_memory_has_an_end_and_then_all_goes_on() {
    let mut world = world_of_few();
    world.log.buckets_to_fail = u32::MAX;
    for id in 0..500 {
        world.publish_entry(900, 1, id, later_entry(id, 10_000_000));
    }
    let in_memory = world.topic.stats().delayed_index_bytes / size_of::<u64>() as u64;
    assert!(in_memory < 300, "{in_memory} numbers");
    world.log.buckets_to_fail = 0;
    world.publish(900, 1, 500);
    world.advance(10_000);
    assert_eq!(world.got_entries(1), [500]);
    assert_eq!(world.topic.find_stalled(), None);
}

/// After a start the index is filled by who reads, and by who wants to know the lag.
#[test]
fn who_asks_for_lag_while_no_bucket_can_be_written_stops_nobody() {
    let mut world = world_of_few();
    world.log.buckets_to_fail = u32::MAX;
    for id in 0..500 {
        world.publish_entry(900, 1, id, later_entry(id, 10_000_000));
    }
    world.crash();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    let task = Box::new(TopicTask::Count);
    let request_id = 6;
    world.tell(7, TopicLetter::DoTask { request_id, task });
    world.log.buckets_to_fail = 0;
    world.producer(900, 1, None);
    world.publish(900, 1, 500);
    world.advance(10_000);
    assert_eq!(world.got_entries(1).len(), 1);
    assert_eq!(world.topic.find_stalled(), None);
}
