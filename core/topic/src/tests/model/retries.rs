//! The subscription has a policy for messages that are given back, and the courier carries what it gives up, or fails to.

use super::{Model, is_chunk, uuid_of};
use hulse_events::Delivery;
use hulse_model::{AckSet, Position};
use std::collections::BTreeSet;

const DELIVERIES_MAX: u32 = 2;

/// What the model knows of messages that were given up.
#[derive(Default)]
pub(super) struct Retries {
    pub is_on: bool,
    /// Those whose turn to be moved came, since what was acknowledged counts.
    pub given_up: BTreeSet<Position>,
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
        let pairs = pairs.into_iter().filter(|_| self.is_on);
        pairs.map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

impl Model {
    /// What such a subscription has to meet more often than others, or nothing would be given up.
    pub(super) fn step_of_retries(&mut self, session: u64, what: u8, how: u8) {
        match what {
            160..176 => {
                self.join(session);
                self.flow(session, 20);
                self.quiet_down();
            }
            176..208 => self.redeliver(session, how),
            208..224 => self.world.advance(u64::from(how)),
            _ => drop(self.carry(how >= 96)),
        }
    }

    /// What was acknowledged counts no more.
    pub(super) fn retries_begin_anew(&mut self) {
        let on_their_way = self.world.forwards.iter();
        self.retries.stale = on_their_way.map(|forward| forward.ticket).collect();
        self.retries.given_up.clear();
    }

    pub(super) fn look_at_forwards(&mut self) {
        let on_their_way = self.world.forwards.iter();
        let live = on_their_way.filter(|forward| !self.retries.stale.contains(&forward.ticket));
        for forward in live {
            self.retries.given_up.insert(forward.entry.position);
            // The chunks of a message are sent one after the other, and are given up together.
            if let Some(uuid) = uuid_of(&forward.entry.body) {
                let all = self.world.log.entries.iter();
                let others = all.filter(|(_, body)| uuid_of(body).as_ref() == Some(&uuid));
                let others = others.map(|(position, _)| *position);
                self.retries.given_up.extend(others);
            }
        }
    }

    /// The courier answers what it was given first; false if it has nothing.
    pub(super) fn carry(&mut self, succeeds: bool) -> bool {
        let Some(forward) = self.world.forwards.first() else {
            return false;
        };
        let position = forward.entry.position;
        assert_eq!(forward.entry.body, self.world.log.entries[&position]);
        let is_live = !self.retries.stale.remove(&forward.ticket);
        if is_live && succeeds {
            self.left.insert(position, AckSet::default());
        }
        self.world
            .arrived(if succeeds { Ok(()) } else { Err("no") });
        true
    }

    /// Nobody gets a message more often than allowed, nor one that is on its way elsewhere.
    pub(super) fn check_retried(&self, delivery: &Delivery) {
        if !self.retries.is_on {
            return;
        }
        let position = delivery.position;
        // Chunks come until somebody has seen the whole message: `tests::retrying` has that.
        assert!(
            delivery.redelivery_count < DELIVERIES_MAX || is_chunk(&delivery.entry),
            "{position} came too often"
        );
        let is_moving = self.world.forwards.iter().any(|forward| {
            forward.entry.position == position && !self.retries.stale.contains(&forward.ticket)
        });
        assert!(!is_moving, "{position} was delivered and is being moved");
    }

    /// Whether others of its key need not wait for it.
    pub(super) fn is_given_up(&self, position: Position) -> bool {
        self.retries.given_up.contains(&position)
    }

    /// Whether a message that nobody has waits for a moment, or for the courier.
    pub(super) fn is_retried(&self, position: Position) -> bool {
        if !self.retries.is_on {
            return false;
        }
        let now = self.world.now();
        let why = self.world.topic.why("sub", Some(position), now);
        match why.map(|why| why.reason).as_deref() {
            Some("resting" | "dead-letter-refused") => self.world.wake_at.is_some(),
            Some("dead-letter") => {
                let mut on_their_way = self.world.forwards.iter();
                on_their_way.any(|forward| forward.entry.position == position)
            }
            _ => false,
        }
    }
}
