//! Redelivery backoff and dead-lettering in the model, including dead-letter producer failures.

use super::{Model, uuid_of};
use hulse_events::Delivery;
use hulse_model::{AckSet, Position};
use std::collections::BTreeSet;

const DELIVERIES_MAX: u32 = 2;

/// The model's dead-letter state.
#[derive(Default)]
pub(super) struct Retries {
    pub is_enabled: bool,
    /// Entries selected for dead-lettering since the last reset.
    pub dead_lettered: BTreeSet<Position>,
    /// Operation ids whose responses no longer have an effect.
    pub stale: BTreeSet<u64>,
}

impl Retries {
    pub fn properties(&self) -> Vec<(String, String)> {
        let pairs = [
            (
                "hulse.dead-letter.max-deliveries",
                DELIVERIES_MAX.to_string(),
            ),
            ("hulse.redelivery.backoff-ms", "50".to_owned()),
            ("hulse.redelivery.backoff-max-ms", "200".to_owned()),
        ];
        let pairs = pairs.into_iter().filter(|_| self.is_enabled);
        pairs.map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

impl Model {
    /// Extra steps that make redeliveries frequent enough to reach the dead-letter limit.
    pub(super) fn retry_step(&mut self, session: u64, action: u8, variant: u8) {
        match action {
            160..176 => {
                self.join(session);
                self.flow(session, 20);
                self.run_until_idle();
            }
            176..208 => self.redeliver(session, variant),
            208..224 => self.fixture.advance(u64::from(variant)),
            _ => drop(self.complete_dead_letter(variant >= 96)),
        }
    }

    /// Called on a crash, seek or unsubscribe.
    pub(super) fn reset_retries(&mut self) {
        let in_flight = self.fixture.dead_letter_requests.iter();
        self.retries.stale = in_flight.map(|request| request.op_id).collect();
        self.retries.dead_lettered.clear();
    }

    pub(super) fn record_dead_letters(&mut self) {
        let in_flight = self.fixture.dead_letter_requests.iter();
        let live = in_flight.filter(|request| !self.retries.stale.contains(&request.op_id));
        for request in live {
            self.retries.dead_lettered.insert(request.entry.position);
            // The chunks of a message are sent one at a time but dead-lettered together.
            if let Some(uuid) = uuid_of(&request.entry.body) {
                let all = self.fixture.log.entries.iter();
                let others = all.filter(|(_, body)| uuid_of(body).as_ref() == Some(&uuid));
                let others = others.map(|(position, _)| *position);
                self.retries.dead_lettered.extend(others);
            }
        }
    }

    /// Completes the oldest dead-letter request. Returns false if there is none.
    pub(super) fn complete_dead_letter(&mut self, succeeds: bool) -> bool {
        let Some(request) = self.fixture.dead_letter_requests.first() else {
            return false;
        };
        let position = request.entry.position;
        assert_eq!(request.entry.body, self.fixture.log.entries[&position]);
        let is_live = !self.retries.stale.remove(&request.op_id);
        if is_live && succeeds && request.chunk.as_ref().is_none_or(|it| it.is_last) {
            self.unacked.extend(
                self.entries_of(position)
                    .into_iter()
                    .map(|it| (it, AckSet::default())),
            );
        } else if let Some(failed) = request.chunk.as_ref().filter(|_| !succeeds) {
            let rest = self.fixture.dead_letter_requests.iter().skip(1);
            self.retries.stale.extend(
                rest.filter(|it| it.chunk.as_ref().is_some_and(|it| it.uuid == failed.uuid))
                    .map(|it| it.op_id),
            );
        }
        self.fixture
            .complete_dead_letter(if succeeds { Ok(()) } else { Err("no") });
        true
    }

    /// Checks that a message is not delivered more often than allowed, or while it is being
    /// dead-lettered.
    pub(super) fn check_retried(&self, delivery: &Delivery) {
        if !self.retries.is_enabled {
            return;
        }
        let position = delivery.position;
        assert!(
            delivery.redelivery_count < DELIVERIES_MAX,
            "{position} was delivered too often"
        );
        let is_in_flight = self.fixture.dead_letter_requests.iter().any(|request| {
            request.entry.position == position && !self.retries.stale.contains(&request.op_id)
        });
        assert!(
            !is_in_flight,
            "{position} was delivered while being dead-lettered"
        );
    }

    /// A dead-lettered message does not block later messages with its key.
    pub(super) fn is_dead_lettered(&self, position: Position) -> bool {
        // There is no request before its turn.
        let why = || {
            self.fixture
                .topic
                .why("sub", Some(position), self.fixture.now())
        };
        self.retries.dead_lettered.contains(&position)
            || why().is_some_and(|it| it.text.contains("delivery limit"))
    }

    /// Whether an undelivered message is waiting for a backoff timer or the dead-letter producer.
    pub(super) fn is_retried(&self, position: Position) -> bool {
        if !self.retries.is_enabled {
            return false;
        }
        let now = self.fixture.now();
        let why = self.fixture.topic.why("sub", Some(position), now);
        match why.map(|why| why.reason).as_deref() {
            Some("resting" | "dead-letter-refused") => {
                self.fixture.next_deadline.is_some()
                    || !self.fixture.dead_letter_requests.is_empty()
            }
            Some("dead-letter") => {
                let mut in_flight = self.fixture.dead_letter_requests.iter();
                in_flight.any(|request| self.entries_of(position).contains(&request.entry.position))
            }
            _ => false,
        }
    }
}
