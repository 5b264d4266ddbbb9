//! Checks reported lag against a per-message model under random operations.

use super::fixture::*;
use crate::{Lag, TopicStats};
use hulse_events::{
    AckKind, AdminOp, AdminResult, Publish, SeekTarget, SessionEvent, SubscriptionType,
    TopicCommand,
};
use hulse_model::{AckSet, Position};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::BTreeMap;

/// Number of concurrent consumers on a Shared or Key_Shared subscription.
const CONSUMERS: u64 = 2;

/// The expected state of an entry's messages.
struct EntryModel {
    size: u32,
    /// The unacknowledged messages.
    left: AckSet,
    stored_ms: u64,
    /// The delivery time, or 0 if not delayed.
    due_ms: u64,
    /// The consumer that the entry was delivered to.
    holder: Option<u64>,
}

/// Earlier stats and totals, for computing rates.
struct Sample {
    stats: TopicStats,
    messages_in: u64,
    messages_acked: u64,
}

struct Scenario {
    fixture: Fixture,
    kind: SubscriptionType,
    model: BTreeMap<Position, EntryModel>,
    published: u64,
    bucket_entries: u64,
    before: Sample,
    /// After a crash, the age of older entries comes from their publish time.
    has_crashed: bool,
}

impl Scenario {
    fn new(kind: SubscriptionType) -> Scenario {
        Scenario::with(kind, 1000)
    }

    /// `bucket_entries` is the number of delayed entries kept in memory.
    fn with(kind: SubscriptionType, bucket_entries: usize) -> Scenario {
        let mut fixture = Fixture::with(|settings| {
            settings.delayed_delivery_strict = true;
            settings.delayed_bucket_entries = bucket_entries;
        });
        fixture.consumer(1, 1, kind);
        fixture.producer(900, 1, None);
        let before = Sample {
            stats: fixture.topic.stats_at(fixture.now()),
            messages_in: 0,
            messages_acked: 0,
        };
        Scenario {
            fixture,
            kind,
            model: BTreeMap::new(),
            published: 0,
            bucket_entries: bucket_entries as u64,
            before,
            has_crashed: false,
        }
    }

    fn is_individual(&self) -> bool {
        matches!(
            self.kind,
            SubscriptionType::Shared | SubscriptionType::KeyShared
        )
    }

    /// Publishes a keyed batch.
    fn publish(&mut self, messages: u32) {
        let key = (self.published % 7).to_string();
        let body = keyed_entry(self.published, messages as i32, &key);
        self.publish_entry(messages, 0, body);
    }

    fn publish_delayed(&mut self, delay_ms: u64) {
        let due_ms = self.fixture.now().wall.0 + delay_ms;
        self.publish_entry(1, due_ms, delayed_entry(self.published, due_ms));
    }

    fn publish_entry(&mut self, messages: u32, due_ms: u64, body: bytes::Bytes) {
        let publish = Publish {
            is_chunk: false,
            producer_id: 1,
            sequence_id: self.published,
            highest_sequence_id: None,
            messages,
            entry: body,
            transaction: None,
            deliver_at_ms: Some(due_ms).filter(|due_ms| *due_ms > 0),
        };
        let model = EntryModel {
            size: messages,
            left: AckSet::full(messages),
            stored_ms: self.fixture.now().wall.0,
            due_ms,
            holder: None,
        };
        self.model.insert(at(self.published as i64), model);
        self.published += 1;
        self.fixture.send(900, TopicCommand::Publish(publish));
    }

    /// Picks a delivered, unacknowledged entry and its consumer.
    fn pick_in_flight(&self, n: u8) -> Option<(Position, u64)> {
        let out = self.model.iter().filter(|(_, one)| !one.left.is_empty());
        let out = out.filter_map(|(position, one)| Some((*position, one.holder?)));
        let out: Vec<(Position, u64)> = out.collect();
        out.get(n as usize % out.len().max(1)).copied()
    }

    fn ack(&mut self, (position, holder): (Position, u64), is_whole: bool) {
        let one = self.model.get_mut(&position).unwrap();
        match (0..one.size).find(|index| one.left.contains(*index)) {
            Some(first) if !is_whole => one.left.clear(first),
            _ => one.left = AckSet::default(),
        }
        let left = Some(one.left.clone()).filter(|left| !left.is_empty());
        self.fixture
            .ack_with(holder, 1, None, AckKind::Individual, position, left);
    }

    fn step(&mut self, action: u8, n: u8) {
        self.act(action, n);
        self.compare();
        self.compare_rates(n.is_multiple_of(5));
    }

    fn act(&mut self, action: u8, n: u8) {
        let consumer = match self.is_individual() {
            true => u64::from(n) % CONSUMERS + 1,
            false => 1,
        };
        match (action % 12, self.pick_in_flight(n)) {
            (0..=2, _) => self.publish(u32::from(n % 5) + 1),
            (3, _) => self.fixture.flow(consumer, 1, u32::from(n % 6) + 1),
            (4 | 5, Some(out)) => self.ack(out, true),
            (6, Some(out)) => self.ack(out, false),
            (7, Some((position, holder))) if self.is_individual() => {
                self.model.get_mut(&position).unwrap().holder = None;
                self.fixture.redeliver(holder, 1, &[position], None);
            }
            (8, _) if n.is_multiple_of(4) => self.reconnect(consumer),
            (9 | 10, _) => self.publish_delayed(u64::from(n) * 20),
            _ => self.fixture.advance(u64::from(n) * 10),
        }
        for session in 1..=CONSUMERS {
            for delivery in self.fixture.take_deliveries(session) {
                self.model.get_mut(&delivery.position).unwrap().holder = Some(session);
            }
        }
    }

    /// Closes the session's consumer, if any, and subscribes again.
    fn reconnect(&mut self, session: u64) {
        let held = |one: &&mut EntryModel| one.holder == Some(session);
        let held = self.model.values_mut().filter(held);
        held.for_each(|one| one.holder = None);
        self.fixture.close_consumer(session, 1);
        self.fixture.consumer(session, 1, self.kind);
    }

    /// Crashes after all acks are persisted.
    fn crash(&mut self) {
        self.fixture.advance(1000);
        self.fixture.crash();
        self.has_crashed = true;
        self.model.values_mut().for_each(|one| one.holder = None);
        for session in 1..=if self.is_individual() { CONSUMERS } else { 1 } {
            self.fixture.consumer(session, 1, self.kind);
        }
    }

    /// Counts the messages, as `hulse lag` does before reading the stats.
    fn count(&mut self) {
        let request_id = 6;
        self.fixture.take_events_for(7);
        self.request_count(request_id);
        let result = Ok(AdminResult::Done);
        let done = SessionEvent::AdminDone { request_id, result };
        assert_eq!(self.fixture.take_events_for(7), [done]);
    }

    fn request_count(&mut self, request_id: u64) {
        let op = Box::new(AdminOp::ComputeLag);
        self.fixture.send(7, TopicCommand::Admin { request_id, op });
    }

    fn compare(&self) {
        let now = self.fixture.now();
        let mut expected = Lag::default();
        let mut oldest_ms = None;
        for (position, one) in &self.model {
            let left = u64::from(one.left.count_within(one.size));
            if one.holder.is_some() {
                expected.in_flight += left;
            } else if self.is_individual() && one.due_ms > now.wall.0 {
                expected.delayed += left;
            } else {
                expected.deliverable += left;
            }
            if left > 0 && oldest_ms.is_none() {
                oldest_ms = Some((*position, one.stored_ms));
            }
        }
        let found = self.fixture.topic.stats_at(now).subscriptions[0].lag;
        expected.oldest = found.oldest;
        // In each stored bucket, the block (four entries) that spans the current time may not be in
        // memory.
        let tolerance = 4 * (self.published / self.bucket_entries);
        assert!(
            expected.delayed.abs_diff(found.delayed) <= tolerance,
            "{found:?}, {expected:?}"
        );
        if tolerance > 0 {
            expected.deliverable += expected.delayed;
            expected.deliverable -= found.delayed;
            expected.delayed = found.delayed;
        }
        assert_eq!(found, expected);
        if self.has_crashed {
            let oldest = found.oldest.map(|(position, _)| position);
            assert_eq!(oldest, oldest_ms.map(|(position, _)| position));
            return;
        }
        let time = found.oldest.map(|(position, ms)| (position, ms.unwrap()));
        assert_eq!(time.map(|(at, _)| at), oldest_ms.map(|(at, _)| at));
        let error = time
            .zip(oldest_ms)
            .map(|((_, found), (_, real))| real - found);
        assert!(error.is_none_or(|error| error < 1000), "{error:?}");
    }
}

impl Scenario {
    /// Compares the messages published and acknowledged since the last sample, from which rates are
    /// derived.
    fn compare_rates(&mut self, resample: bool) {
        let all = self.model.values();
        let left = |one: &EntryModel| u64::from(one.left.count_within(one.size));
        let messages_in = all.clone().map(|one| u64::from(one.size)).sum::<u64>();
        let messages_acked = messages_in - all.map(left).sum::<u64>();
        let stats = self.fixture.topic.stats_at(self.fixture.now());
        let found = stats.progress_since(&self.before.stats, "sub");
        assert_eq!(
            found,
            (
                messages_in - self.before.messages_in,
                messages_acked - self.before.messages_acked
            )
        );
        if resample {
            self.before = Sample {
                stats,
                messages_in,
                messages_acked,
            };
        }
    }
}

fn run(mut scenario: Scenario, steps: &[(u8, u8)]) {
    for (action, n) in steps {
        scenario.step(*action, *n);
    }
}

proptest! {
    #![proptest_config(Config {
        cases: 300,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(6),
        ..Config::default()
    })]

    #[test]
    fn lag_always_matches_model(steps in proptest::collection::vec(any::<(u8, u8)>(), 1..200)) {
        for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared, SubscriptionType::KeyShared] {
            run(Scenario::new(kind), &steps);
        }
        run(Scenario::with(SubscriptionType::Shared, 10), &steps);
    }

    #[test]
    fn lag_matches_model_after_crash_and_count(
        before in proptest::collection::vec(any::<(u8, u8)>(), 1..200),
        after in proptest::collection::vec((any::<u8>(), any::<u8>()), 0..20),
    ) {
        // A message is only known to be delayed once it has been read.
        let is_immediate = |step: &&(u8, u8)| !matches!(step.0 % 12, 9 | 10);
        let before: Vec<(u8, u8)> = before.iter().filter(is_immediate).copied().collect();
        for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared, SubscriptionType::KeyShared] {
            let mut scenario = Scenario::new(kind);
            for (action, n) in &before {
                scenario.step(*action, *n);
            }
            scenario.crash();
            scenario.count();
            scenario.compare();
            // No publishes, because they would go to another ledger.
            for (action, n) in &after {
                scenario.act(*action % 5 + 3, *n);
                scenario.compare();
            }
        }
    }
}

/// Simulates constant publish and ack rates until the backlog is empty.
#[test]
fn drain_time_estimate_matches_simulation() {
    for (backlog, messages_in, messages_acked) in [
        (0, 5, 0),
        (100, 10, 60),
        (99, 0, 33),
        (7, 3, 4),
        (7, 4, 4),
        (7, 5, 4),
    ] {
        let lag = Lag {
            deliverable: backlog / 2,
            in_flight: backlog - backlog / 2,
            ..Lag::default()
        };
        let mut left = backlog;
        let seconds = (0..1000).find(|_| {
            let is_done = left == 0;
            left = (left + messages_in).saturating_sub(messages_acked);
            is_done
        });
        let estimate = lag.seconds_to_drain(messages_in as f64, messages_acked as f64);
        assert_eq!(
            estimate,
            seconds.map(f64::from),
            "{backlog} {messages_in} {messages_acked}"
        );
    }
}

#[test]
fn delayed_messages_are_counted_separately() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.producer(900, 1, None);
    fixture.publish_entry(900, 1, 0, delayed_entry(0, 60_000));
    fixture.publish_entry(900, 1, 1, entry(1, 1));
    let lag = fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.delayed, lag.in_flight), (0, 1, 1));
}

/// Delivery times outside buckets are lost on restart, and no consumer has read the entries since.
#[test]
fn count_finds_delayed_messages_after_restart() {
    for is_crash in [false, true] {
        let mut scenario = Scenario::new(SubscriptionType::Shared);
        scenario.fixture.log.entries_per_ledger = 2;
        for _ in 0..3 {
            scenario.publish(4);
            scenario.publish_delayed(60_000);
        }
        scenario.publish_delayed(5);
        scenario.fixture.close_consumer(1, 1);
        scenario.fixture.advance(1000);
        if is_crash {
            scenario.fixture.crash();
        }
        let (request_id, op) = (5, Box::new(AdminOp::Unload));
        scenario
            .fixture
            .send(7, TopicCommand::Admin { request_id, op });
        scenario.count();
        let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
        assert_eq!((lag.deliverable, lag.delayed, lag.estimated), (13, 3, 0));
        let before = scenario.fixture.log.entries_read;
        scenario.count();
        assert_eq!(
            scenario.fixture.log.entries_read, before,
            "entries are read only once"
        );

        // A new consumer receives each message once.
        scenario.fixture.consumer(2, 1, SubscriptionType::Shared);
        scenario.fixture.flow(2, 1, 100);
        assert_eq!(scenario.fixture.take_deliveries(2).len(), 4);
        let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
        assert_eq!((lag.in_flight, lag.delayed), (13, 3));
        scenario.fixture.advance(60_000);
        assert_eq!(scenario.fixture.take_deliveries(2).len(), 3);
    }
}

/// An Exclusive subscription ignores delays, so none are recorded before the second subscription is
/// created.
#[test]
fn delayed_messages_are_rescanned_for_new_subscription() {
    let mut scenario = Scenario::new(SubscriptionType::Exclusive);
    (1..5).for_each(|messages| scenario.publish(messages));
    scenario.publish_delayed(60_000);
    scenario.fixture.ack(1, 1, &[at(0)]);
    scenario.fixture.close_consumer(1, 1);
    scenario.fixture.advance(1000);
    let (request_id, op) = (5, Box::new(AdminOp::Unload));
    scenario
        .fixture
        .send(7, TopicCommand::Admin { request_id, op });
    scenario.fixture.consumer(1, 1, SubscriptionType::Exclusive);
    scenario.count();
    let op = Box::new(AdminOp::Subscribe {
        subscription: "later".to_owned(),
        start: SeekTarget::Id(Position::EARLIEST, None),
        properties: vec![],
        is_replicated: false,
    });
    scenario
        .fixture
        .send(7, TopicCommand::Admin { request_id, op });
    scenario.count();
    let stats = scenario.fixture.topic.stats();
    let later = stats.subscriptions.iter().find(|one| &*one.name == "later");
    let lag = later.map(|one| (one.lag.deliverable, one.lag.delayed));
    assert_eq!(lag, Some((10, 1)));
}

#[test]
fn entries_stored_before_load_use_ledger_totals() {
    let mut scenario = Scenario::new(SubscriptionType::Shared);
    for messages in [1, 2, 3, 4, 5, 6, 7, 8, 9, 5] {
        scenario.publish(messages);
    }
    let (request_id, op) = (5, Box::new(AdminOp::Unload));
    scenario
        .fixture
        .send(7, TopicCommand::Admin { request_id, op });
    assert!(!scenario.fixture.topic.stats().is_open);
    scenario.fixture.consumer(1, 1, SubscriptionType::Shared);
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (50, 0));
    assert_eq!(lag.oldest, Some((at(0), None)));
    scenario.fixture.flow(1, 1, 6);
    let first: Vec<Position> = (0..3).map(at).collect();
    scenario.fixture.ack(1, 1, &first);
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    // The remaining seven entries are estimated at five messages each.
    assert_eq!((lag.deliverable, lag.estimated), (35, 35));
    scenario.count();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (44, 0));
}

/// After a reload the ledger's message total is known, but not the size of each batch.
#[test]
fn partially_acked_batch_is_reported_as_estimated() {
    let mut scenario = Scenario::new(SubscriptionType::Exclusive);
    for messages in [1, 1, 13] {
        scenario.publish(messages);
    }
    let (request_id, op) = (5, Box::new(AdminOp::Unload));
    scenario
        .fixture
        .send(7, TopicCommand::Admin { request_id, op });
    scenario.fixture.consumer(1, 1, SubscriptionType::Exclusive);
    scenario.fixture.flow(1, 1, 100);
    let mut left = AckSet::full(13);
    (0..10).for_each(|index| left.clear(index));
    let kind = AckKind::Individual;
    scenario
        .fixture
        .ack_with(1, 1, None, kind, at(2), Some(left));
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.estimated), (11, 5));
    scenario.count();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.estimated), (5, 0));
    // After a crash each entry counts as one message, and two are acknowledged.
    scenario.fixture.ack(1, 1, &[at(0), at(1)]);
    scenario.crash();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.estimated), (1, 1));
}

#[test]
fn unsealed_ledger_is_counted_on_request_after_crash() {
    let mut scenario = Scenario::new(SubscriptionType::Shared);
    for _ in 0..10 {
        scenario.publish(4);
    }
    scenario.crash();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (10, 10));
    assert_eq!(lag.oldest, Some((at(0), None)));
    scenario.count();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (40, 0));
}

/// Needed for ledgers of fifty thousand entries on a slow disk.
#[test]
fn counting_is_incremental_and_time_limited() {
    let mut scenario = Scenario::new(SubscriptionType::Shared);
    for n in 0..2500 {
        scenario.publish(n % 3 + 1);
    }
    scenario.crash();
    scenario.fixture.auto_complete_log = false;
    scenario.request_count(5);
    scenario.fixture.complete(0);
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (4997, 2998));
    assert_eq!(scenario.fixture.take_events_for(7), []);
    scenario.fixture.advance(5000);
    scenario.fixture.complete(0);
    // Partial results are kept; the next request counts the rest.
    assert_eq!(scenario.fixture.take_events_for(7).len(), 1);
    assert_eq!(scenario.fixture.log.requests.len(), 0);
    scenario.fixture.auto_complete_log = true;
    scenario.count();
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.estimated), (4999, 0));
}

/// Reads span the gaps between estimated entries, and all callers share one count.
#[test]
fn concurrent_counts_over_many_holes_take_few_reads() {
    let mut scenario = Scenario::new(SubscriptionType::Shared);
    for n in 0..3000 {
        scenario.publish(n % 3 + 1);
    }
    let odd: Vec<_> = (0..1500).map(|n| at(2 * n + 1)).collect();
    scenario.fixture.flow(1, 1, 10_000);
    scenario.fixture.ack(1, 1, &odd);
    scenario.crash();
    scenario.fixture.auto_complete_log = false;
    let mut reads = 0;
    (0..3).for_each(|request_id| scenario.request_count(request_id));
    while !scenario.fixture.log.requests.is_empty() {
        scenario.fixture.complete(0);
        reads += 1;
    }
    assert_eq!(scenario.fixture.take_events_for(7).len(), 3);
    assert_eq!(reads, 3, "a thousand entries at once");
    let lag = scenario.fixture.topic.stats().subscriptions[0].lag;
    // The even entries cycle through one, three and two messages.
    assert_eq!((lag.deliverable, lag.estimated), (3000, 0));
}
