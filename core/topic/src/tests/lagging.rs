//! Lag is what is true: random lives of a subscription, beside a list of what became of each message.

use super::world::*;
use crate::{Lag, TopicStats};
use hulse_events::{
    AckKind, Publish, SeekTarget, SessionLetter, SubscriptionType, TaskResult, TopicLetter,
    TopicTask,
};
use hulse_model::{AckSet, Position};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::BTreeMap;

/// So many at once, of a Shared or Key_Shared subscription.
const CONSUMERS: u64 = 2;

/// What became of the messages of an entry.
struct Truth {
    size: u32,
    /// Not acknowledged.
    left: AckSet,
    stored_ms: u64,
    /// Not to be delivered before, if it names a time.
    due_ms: u64,
    /// The consumer that has it.
    holder: Option<u64>,
}

/// What was there at an earlier moment.
struct Look {
    stats: TopicStats,
    came: u64,
    went: u64,
}

struct Life {
    world: World,
    kind: SubscriptionType,
    truth: BTreeMap<Position, Truth>,
    published: u64,
    bucket_entries: u64,
    before: Look,
    /// What was stored before the process died is as old as its producers say.
    has_crashed: bool,
}

impl Life {
    fn new(kind: SubscriptionType) -> Life {
        Life::with(kind, 1000)
    }

    /// `bucket_entries`: of delayed messages so many are in memory.
    fn with(kind: SubscriptionType, bucket_entries: usize) -> Life {
        let mut world = World::with(|settings| {
            settings.delayed_strictly = true;
            settings.delayed_bucket_entries = bucket_entries;
        });
        world.consumer(1, 1, kind);
        world.producer(900, 1, None);
        let before = Look {
            stats: world.topic.stats_at(world.now()),
            came: 0,
            went: 0,
        };
        Life {
            world,
            kind,
            truth: BTreeMap::new(),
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

    /// A batch of some key.
    fn publish(&mut self, messages: u32) {
        let key = (self.published % 7).to_string();
        let body = keyed_entry(self.published, messages as i32, &key);
        self.publish_entry(messages, 0, body);
    }

    /// A message that is to wait.
    fn publish_for_later(&mut self, delay_ms: u64) {
        let due_ms = self.world.now().wall.0 + delay_ms;
        self.publish_entry(1, due_ms, later_entry(self.published, due_ms));
    }

    fn publish_entry(&mut self, messages: u32, due_ms: u64, body: bytes::Bytes) {
        let publish = Publish {
            producer_id: 1,
            sequence_id: self.published,
            highest_sequence_id: None,
            messages,
            entry: body,
            deliver_at_ms: Some(due_ms).filter(|due_ms| *due_ms > 0),
        };
        let truth = Truth {
            size: messages,
            left: AckSet::full(messages),
            stored_ms: self.world.now().wall.0,
            due_ms,
            holder: None,
        };
        self.truth.insert(at(self.published as i64), truth);
        self.published += 1;
        self.world.tell(900, TopicLetter::Publish(publish));
    }

    /// One of those that a consumer has.
    fn some_out(&self, n: u8) -> Option<(Position, u64)> {
        let out = self.truth.iter().filter(|(_, one)| !one.left.is_empty());
        let out = out.filter_map(|(position, one)| Some((*position, one.holder?)));
        let out: Vec<(Position, u64)> = out.collect();
        out.get(n as usize % out.len().max(1)).copied()
    }

    fn ack(&mut self, (position, holder): (Position, u64), is_whole: bool) {
        let one = self.truth.get_mut(&position).unwrap();
        match (0..one.size).find(|index| one.left.contains(*index)) {
            Some(first) if !is_whole => one.left.clear(first),
            _ => one.left = AckSet::default(),
        }
        let left = Some(one.left.clone()).filter(|left| !left.is_empty());
        self.world
            .ack_with(holder, 1, None, AckKind::Individual, position, left);
    }

    fn step(&mut self, what: u8, n: u8) {
        self.act(what, n);
        self.compare();
        self.compare_pace(n.is_multiple_of(5));
    }

    fn act(&mut self, what: u8, n: u8) {
        let someone = match self.is_individual() {
            true => u64::from(n) % CONSUMERS + 1,
            false => 1,
        };
        match (what % 12, self.some_out(n)) {
            (0..=2, _) => self.publish(u32::from(n % 5) + 1),
            (3, _) => self.world.flow(someone, 1, u32::from(n % 6) + 1),
            (4 | 5, Some(out)) => self.ack(out, true),
            (6, Some(out)) => self.ack(out, false),
            (7, Some((position, holder))) if self.is_individual() => {
                self.truth.get_mut(&position).unwrap().holder = None;
                self.world.redeliver(holder, 1, &[position], None);
            }
            (8, _) if n.is_multiple_of(4) => self.come_again(someone),
            (9 | 10, _) => self.publish_for_later(u64::from(n) * 20),
            _ => self.world.advance(u64::from(n) * 10),
        }
        for session in 1..=CONSUMERS {
            for delivery in self.world.got(session) {
                self.truth.get_mut(&delivery.position).unwrap().holder = Some(session);
            }
        }
    }

    /// A consumer leaves if it is there; then one comes.
    fn come_again(&mut self, session: u64) {
        let held = |one: &&mut Truth| one.holder == Some(session);
        let held = self.truth.values_mut().filter(held);
        held.for_each(|one| one.holder = None);
        self.world.leave(session, 1);
        self.world.consumer(session, 1, self.kind);
    }

    /// What was acknowledged is on disk when the process dies.
    fn crash(&mut self) {
        self.world.advance(1000);
        self.world.crash();
        self.has_crashed = true;
        self.truth.values_mut().for_each(|one| one.holder = None);
        for session in 1..=if self.is_individual() { CONSUMERS } else { 1 } {
            self.world.consumer(session, 1, self.kind);
        }
    }

    /// As `hulse lag` does before it looks.
    fn count(&mut self) {
        let request_id = 6;
        self.world.heard_by(7);
        self.ask_to_count(request_id);
        let result = Ok(TaskResult::Done);
        let done = SessionLetter::TaskDone { request_id, result };
        assert_eq!(self.world.heard_by(7), [done]);
    }

    fn ask_to_count(&mut self, request_id: u64) {
        let task = Box::new(TopicTask::Count);
        self.world.tell(7, TopicLetter::DoTask { request_id, task });
    }

    fn compare(&self) {
        let now = self.world.now();
        let mut expected = Lag::default();
        let mut oldest_ms = None;
        for (position, one) in &self.truth {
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
        let found = self.world.topic.stats_at(now).subscriptions[0].lag;
        expected.oldest = found.oldest;
        // Of each bucket on disk the block that time is in the middle of may not be in memory. It has four entries.
        let unsure = 4 * (self.published / self.bucket_entries);
        assert!(
            expected.delayed.abs_diff(found.delayed) <= unsure,
            "{found:?}, {expected:?}"
        );
        if unsure > 0 {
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

impl Life {
    /// What came and went since an earlier look; the rates are these by the second.
    fn compare_pace(&mut self, begins_anew: bool) {
        let all = self.truth.values();
        let left = |one: &Truth| u64::from(one.left.count_within(one.size));
        let came = all.clone().map(|one| u64::from(one.size)).sum::<u64>();
        let went = came - all.map(left).sum::<u64>();
        let stats = self.world.topic.stats_at(self.world.now());
        let found = stats.passed_since(&self.before.stats, "sub");
        assert_eq!(found, (came - self.before.came, went - self.before.went));
        if begins_anew {
            self.before = Look { stats, came, went };
        }
    }
}

fn live(mut life: Life, steps: &[(u8, u8)]) {
    for (what, n) in steps {
        life.step(*what, *n);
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
    fn it_is_the_truth_at_any_moment(steps in proptest::collection::vec(any::<(u8, u8)>(), 1..200)) {
        for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared, SubscriptionType::KeyShared] {
            live(Life::new(kind), &steps);
        }
        live(Life::with(SubscriptionType::Shared, 10), &steps);
    }

    #[test]
    fn after_a_crash_it_is_the_truth_for_whoever_asks(
        before in proptest::collection::vec(any::<(u8, u8)>(), 1..200),
        after in proptest::collection::vec((any::<u8>(), any::<u8>()), 0..20),
    ) {
        // A message is known to wait for its time once somebody has read it.
        let is_at_once = |step: &&(u8, u8)| !matches!(step.0 % 12, 9 | 10);
        let before: Vec<(u8, u8)> = before.iter().filter(is_at_once).copied().collect();
        for kind in [SubscriptionType::Exclusive, SubscriptionType::Shared, SubscriptionType::KeyShared] {
            let mut life = Life::new(kind);
            for (what, n) in &before {
                life.step(*what, *n);
            }
            life.crash();
            life.count();
            life.compare();
            // Everything but new messages, which lie in another ledger.
            for (what, n) in &after {
                life.act(*what % 5 + 3, *n);
                life.compare();
            }
        }
    }
}

/// So many come and so many go each second, until nothing is left: it takes as long as was said.
#[test]
fn the_time_to_drain_is_the_time_that_it_takes() {
    for (behind, came, went) in [
        (0, 5, 0),
        (100, 10, 60),
        (99, 0, 33),
        (7, 3, 4),
        (7, 4, 4),
        (7, 5, 4),
    ] {
        let lag = Lag {
            deliverable: behind / 2,
            in_flight: behind - behind / 2,
            ..Lag::default()
        };
        let mut left = behind;
        let seconds = (0..1000).find(|_| {
            let is_done = left == 0;
            left = (left + came).saturating_sub(went);
            is_done
        });
        let said = lag.seconds_to_drain(came as f64, went as f64);
        assert_eq!(said, seconds.map(f64::from), "{behind} {came} {went}");
    }
}

#[test]
fn messages_that_wait_for_their_time_are_told_apart() {
    let mut world = World::new();
    world.consumer(1, 1, SubscriptionType::Shared);
    world.flow(1, 1, 10);
    world.producer(900, 1, None);
    world.publish_entry(900, 1, 0, later_entry(0, 60_000));
    world.publish_entry(900, 1, 1, entry(1, 1));
    let lag = world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.delayed, lag.in_flight), (0, 1, 1));
}

/// The times of what lies in no bucket are forgotten with the process, and nobody came since who could read them.
#[test]
fn after_a_start_messages_that_wait_for_their_time_are_looked_for() {
    for is_crash in [false, true] {
        let mut life = Life::new(SubscriptionType::Shared);
        life.world.log.entries_per_ledger = 2;
        for _ in 0..3 {
            life.publish(4);
            life.publish_for_later(60_000);
        }
        life.publish_for_later(5);
        life.world.leave(1, 1);
        life.world.advance(1000);
        if is_crash {
            life.world.crash();
        }
        let (request_id, task) = (5, Box::new(TopicTask::Unload));
        life.world.tell(7, TopicLetter::DoTask { request_id, task });
        life.count();
        let lag = life.world.topic.stats().subscriptions[0].lag;
        assert_eq!((lag.deliverable, lag.delayed, lag.guessed), (13, 3, 0));
        let before = life.world.log.entries_read;
        life.count();
        assert_eq!(life.world.log.entries_read, before, "once is enough");

        // Who comes now gets each of them once.
        life.world.consumer(2, 1, SubscriptionType::Shared);
        life.world.flow(2, 1, 100);
        assert_eq!(life.world.got(2).len(), 4);
        let lag = life.world.topic.stats().subscriptions[0].lag;
        assert_eq!((lag.in_flight, lag.delayed), (13, 3));
        life.world.advance(60_000);
        assert_eq!(life.world.got(2).len(), 3);
    }
}

/// An Exclusive subscription waits for no time, so nothing is noted for it; who shares comes later.
#[test]
fn what_was_read_while_nobody_waits_is_looked_for_again_for_who_does() {
    let mut life = Life::new(SubscriptionType::Exclusive);
    (1..5).for_each(|messages| life.publish(messages));
    life.publish_for_later(60_000);
    life.world.ack(1, 1, &[at(0)]);
    life.world.leave(1, 1);
    life.world.advance(1000);
    let (request_id, task) = (5, Box::new(TopicTask::Unload));
    life.world.tell(7, TopicLetter::DoTask { request_id, task });
    life.world.consumer(1, 1, SubscriptionType::Exclusive);
    life.count();
    let task = Box::new(TopicTask::Subscribe {
        subscription: "later".to_owned(),
        start: SeekTarget::Id(Position::EARLIEST, None),
        properties: vec![],
        is_replicated: false,
    });
    life.world.tell(7, TopicLetter::DoTask { request_id, task });
    life.count();
    let stats = life.world.topic.stats();
    let later = stats.subscriptions.iter().find(|one| &*one.name == "later");
    let lag = later.map(|one| (one.lag.deliverable, one.lag.delayed));
    assert_eq!(lag, Some((10, 1)));
}

#[test]
fn what_was_stored_before_the_topic_was_loaded_is_known_by_ledger() {
    let mut life = Life::new(SubscriptionType::Shared);
    for messages in [1, 2, 3, 4, 5, 6, 7, 8, 9, 5] {
        life.publish(messages);
    }
    let (request_id, task) = (5, Box::new(TopicTask::Unload));
    life.world.tell(7, TopicLetter::DoTask { request_id, task });
    assert!(!life.world.topic.stats().is_open);
    life.world.consumer(1, 1, SubscriptionType::Shared);
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (50, 0));
    assert_eq!(lag.oldest, Some((at(0), None)));
    life.world.flow(1, 1, 6);
    let first: Vec<Position> = (0..3).map(at).collect();
    life.world.ack(1, 1, &first);
    let lag = life.world.topic.stats().subscriptions[0].lag;
    // The seven others, at five each.
    assert_eq!((lag.deliverable, lag.guessed), (35, 35));
    life.count();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (44, 0));
}

/// The sum of a ledger is known then, but not how much of it a batch is.
#[test]
fn of_a_batch_that_is_acknowledged_in_part_the_rest_is_guessed_and_told_so() {
    let mut life = Life::new(SubscriptionType::Exclusive);
    for messages in [1, 1, 13] {
        life.publish(messages);
    }
    let (request_id, task) = (5, Box::new(TopicTask::Unload));
    life.world.tell(7, TopicLetter::DoTask { request_id, task });
    life.world.consumer(1, 1, SubscriptionType::Exclusive);
    life.world.flow(1, 1, 100);
    let mut left = AckSet::full(13);
    (0..10).for_each(|index| left.clear(index));
    let kind = AckKind::Individual;
    life.world.ack_with(1, 1, None, kind, at(2), Some(left));
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.guessed), (11, 5));
    life.count();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.guessed), (5, 0));
    // Each entry counts as one after a crash, and two are gone.
    life.world.ack(1, 1, &[at(0), at(1)]);
    life.crash();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.messages(), lag.guessed), (1, 1));
}

#[test]
fn what_a_dead_process_had_not_closed_is_counted_for_whoever_asks() {
    let mut life = Life::new(SubscriptionType::Shared);
    for _ in 0..10 {
        life.publish(4);
    }
    life.crash();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (10, 10));
    assert_eq!(lag.oldest, Some((at(0), None)));
    life.count();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (40, 0));
}

/// Ledgers of fifty thousand entries, and a disk that is slow.
#[test]
fn counting_takes_pieces_and_ends_in_time() {
    let mut life = Life::new(SubscriptionType::Shared);
    for n in 0..2500 {
        life.publish(n % 3 + 1);
    }
    life.crash();
    life.world.prompt_log = false;
    life.ask_to_count(5);
    life.world.answer(0);
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (4997, 2998));
    assert_eq!(life.world.heard_by(7), []);
    life.world.advance(5000);
    life.world.answer(0);
    // What was read until then is known; the rest is when somebody asks again.
    assert_eq!(life.world.heard_by(7).len(), 1);
    assert_eq!(life.world.log.requests.len(), 0);
    life.world.prompt_log = true;
    life.count();
    let lag = life.world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.guessed), (4999, 0));
}

/// Entries between two that are guessed are read with them, and each asker waits for the same count.
#[test]
fn many_holes_take_few_reads_however_many_ask() {
    let mut life = Life::new(SubscriptionType::Shared);
    for n in 0..3000 {
        life.publish(n % 3 + 1);
    }
    let odd: Vec<_> = (0..1500).map(|n| at(2 * n + 1)).collect();
    life.world.flow(1, 1, 10_000);
    life.world.ack(1, 1, &odd);
    life.crash();
    life.world.prompt_log = false;
    let mut reads = 0;
    (0..3).for_each(|request_id| life.ask_to_count(request_id));
    while !life.world.log.requests.is_empty() {
        life.world.answer(0);
        reads += 1;
    }
    assert_eq!(life.world.heard_by(7).len(), 3);
    assert_eq!(reads, 3, "a thousand entries at once");
    let lag = life.world.topic.stats().subscriptions[0].lag;
    // Every third of the even ones has one message, the next three, the next two.
    assert_eq!((lag.deliverable, lag.guessed), (3000, 0));
}
