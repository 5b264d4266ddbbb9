//! Invariants of the real topic, checked against the model.

use super::{CHUNK_TIMEOUT, CONSUMERS, Model, due_ms};
use hulse_events::SubscriptionType;
use hulse_model::{AckSet, Position};

impl Model {
    pub(super) fn check(&self) {
        let stats = self.fixture.topic.stats();
        let Some(subscription) = stats.subscriptions.first() else {
            return;
        };
        assert_eq!(subscription.consumers.len(), self.consumers.len());
        for consumer in &subscription.consumers {
            let expected = &self.consumers[&consumer.session.0];
            let available = consumer.permits + consumer.permits_while_blocked as i64;
            assert_eq!(
                expected.granted - expected.emitted,
                available,
                "granted = emitted + available"
            );
            assert_eq!(consumer.unwritten_bytes, expected.unwritten);
            if self.is_individual() {
                let held: u32 = expected
                    .held
                    .iter()
                    .map(|(position, set)| set.count_within(self.stored[position]))
                    .sum();
                // A chunked message is the consumer's already while its first chunk is being read.
                let is_reading = self.reads_may_fail || !self.fixture.log.requests.is_empty();
                let most = u64::from(held) + u64::from(is_reading);
                assert!((u64::from(held)..=most).contains(&consumer.unacked_messages));
            }
        }
        if !self.is_individual() {
            assert_eq!(subscription.active.is_some(), !self.consumers.is_empty());
        }
        if self.fixture.log.requests.is_empty() {
            assert_eq!(self.fixture.find_unexplained(), None);
            self.check_not_stalled();
        }
    }

    /// Checks for stalls using the model's own state.
    fn check_not_stalled(&self) {
        let stats = self.fixture.topic.stats();
        let subscription = &stats.subscriptions[0];
        if subscription.blocked_on_unacked || self.reads_may_fail {
            return;
        }
        let can_receive: Vec<bool> = (subscription.consumers.iter())
            .map(|consumer| {
                let ready = consumer.permits > 0 && !consumer.blocked_on_unacked;
                ready && consumer.unwritten_bytes == 0
            })
            .collect();

        let active = subscription
            .active
            .and_then(|(session, _)| self.consumers.get(&session.0));
        for (position, body) in &self.fixture.log.entries {
            let is_message = self.end_of(*position) == *position;
            if !is_message || !self.is_unacked(*position) || self.is_retried(*position) {
                continue;
            }
            if self.kind == SubscriptionType::KeyShared {
                self.check_key_not_stalled(*position, body, subscription, &can_receive);
            } else if self.kind == SubscriptionType::Shared {
                let can_receive =
                    can_receive.contains(&true) && due_ms(body) <= self.fixture.now().wall.0;
                let held = self
                    .consumers
                    .values()
                    .any(|expected| expected.held.contains_key(position));
                assert!(
                    held || !can_receive,
                    "{position} waits although a consumer has permits: {:?}",
                    self.fixture
                        .topic
                        .why("sub", Some(*position), self.fixture.now())
                );
            } else if let Some(active) = active
                && self.is_settled()
            {
                let can_receive = active.granted > active.emitted && active.unwritten == 0;
                let was_delivered = active.delivered_since_reset.contains(position);
                assert!(
                    was_delivered || !can_receive,
                    "{position} waits though the active consumer has permits"
                );
            }
        }
    }

    /// Whether the active consumer has been notified and no handover is pending.
    fn is_settled(&self) -> bool {
        let stats = self.fixture.topic.stats();
        let chosen = stats.subscriptions[0].active.map(|(session, _)| session.0);
        let changes = |at: hulse_model::Instant| at.since(self.fixture.now).as_millis() <= 1000;
        chosen == self.active && !self.fixture.next_deadline.is_some_and(changes)
    }

    /// Stops injecting faults and checks that every confirmed, unacknowledged message is delivered.
    pub fn finish(mut self) {
        self.fixture.log.saves_to_fail = 0;
        self.fixture.log.reads_to_fail = 0;
        self.fixture.auto_complete_log = true;
        self.fixture.complete_all();
        for session in 1..=CONSUMERS {
            self.process_events();
            self.leave(session, 1);
        }
        self.fixture
            .advance(CHUNK_TIMEOUT.as_millis() as u64 + 20_000);
        self.process_events();
        let abandoned = Vec::from_iter(
            self.stored
                .keys()
                .copied()
                .filter(|it| self.end_of(*it) == Position::LATEST),
        );
        self.unacked
            .extend(abandoned.into_iter().map(|it| (it, AckSet::default())));
        self.delivered.clear();
        self.join(9);
        self.process_events();
        self.fixture.auto_complete_writes = true;
        for _ in 0..self.stored.len() + 1 {
            self.flow(9, 100);
            self.fixture.advance(2000);
            let before = self.delivered.clone();
            self.process_events();
            let new: Vec<Position> = self.delivered.difference(&before).copied().collect();
            self.fixture.ack(9, 1, &new);
            let mut was_dead_lettered = false;
            while self.complete_dead_letter(true) {
                was_dead_lettered = true;
            }
            if self.delivered == before && !was_dead_lettered {
                break;
            }
        }
        for position in self
            .stored
            .keys()
            .filter(|position| self.fixture.log.entries.contains_key(position))
        {
            assert!(
                !self.is_unacked(*position) || self.delivered.contains(position),
                "{position} was confirmed to its producer but never delivered"
            );
        }
        let left = self.fixture.topic.stats().subscriptions[0].backlog_entries;
        let why = self.fixture.topic.why("sub", None, self.fixture.now());
        assert_eq!(left, 0, "{why:?}");
    }
}
