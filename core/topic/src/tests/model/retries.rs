//! The subscription has a policy for messages that are given back, and the courier carries what it gives up, or fails to.

use super::{Model, is_chunk, uuid_of};
use hulse_events::Delivery;
use hulse_model::{AckSet, Position};
use std::collections::BTreeSet;

const DELIVERIES_MAX: u32 = 2;

/// What the model knows of messages that were given up.
#[derive(Default)]
pub(super) struct Retries {
    pub is_enabled: bool,
    /// Those whose turn to be moved came, since what was acknowledged counts.
    pub dead_lettered: BTreeSet<Position>,
    /// Answers to these mean nothing any more.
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
    /// What such a subscription has to meet more often than others, or nothing would be given up.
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

    /// What was acknowledged counts no more.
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
            // The chunks of a message are sent one after the other, and are given up together.
            if let Some(uuid) = uuid_of(&request.entry.body) {
                let all = self.fixture.log.entries.iter();
                let others = all.filter(|(_, body)| uuid_of(body).as_ref() == Some(&uuid));
                let others = others.map(|(position, _)| *position);
                self.retries.dead_lettered.extend(others);
            }
        }
    }

    /// The courier answers what it was given first; false if it has nothing.
    pub(super) fn complete_dead_letter(&mut self, succeeds: bool) -> bool {
        let Some(request) = self.fixture.dead_letter_requests.first() else {
            return false;
        };
        let position = request.entry.position;
        assert_eq!(request.entry.body, self.fixture.log.entries[&position]);
        let is_live = !self.retries.stale.remove(&request.op_id);
        if is_live && succeeds {
            self.unacked.insert(position, AckSet::default());
        }
        self.fixture
            .complete_dead_letter(if succeeds { Ok(()) } else { Err("no") });
        true
    }

    /// Nobody gets a message more often than allowed, nor one that is on its way elsewhere.
    pub(super) fn check_retried(&self, delivery: &Delivery) {
        if !self.retries.is_enabled {
            return;
        }
        let position = delivery.position;
        // Chunks come until somebody has seen the whole message: `tests::retrying` has that.
        assert!(
            delivery.redelivery_count < DELIVERIES_MAX || is_chunk(&delivery.entry),
            "{position} came too often"
        );
        let is_in_flight = self.fixture.dead_letter_requests.iter().any(|request| {
            request.entry.position == position && !self.retries.stale.contains(&request.op_id)
        });
        assert!(!is_in_flight, "{position} was delivered and is being moved");
    }

    /// Whether others of its key need not wait for it.
    pub(super) fn is_dead_lettered(&self, position: Position) -> bool {
        self.retries.dead_lettered.contains(&position)
    }

    /// Whether a message that nobody has waits for a moment, or for the courier.
    pub(super) fn is_retried(&self, position: Position) -> bool {
        if !self.retries.is_enabled {
            return false;
        }
        let now = self.fixture.now();
        let why = self.fixture.topic.why("sub", Some(position), now);
        match why.map(|why| why.reason).as_deref() {
            Some("resting" | "dead-letter-refused") => self.fixture.next_deadline.is_some(),
            Some("dead-letter") => {
                let mut in_flight = self.fixture.dead_letter_requests.iter();
                in_flight.any(|request| request.entry.position == position)
            }
            _ => false,
        }
    }
}
