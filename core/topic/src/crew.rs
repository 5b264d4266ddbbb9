//! The consumers of one subscription, in the order in which they get entries, and found by their seats.

use crate::consumer::Consumer;
use crate::turn::Seat;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

/// A slice of consumers that knows where each one is.
#[derive(Debug, Default)]
pub(crate) struct Crew {
    consumers: Vec<Consumer>,
    /// Their seats, in the same order. Every command of a client looks for one: in so little memory a thousand are looked
    /// through in less time than a message takes otherwise.
    seats: SmallVec<[Seat; 1]>,
}

impl Crew {
    pub fn index_of(&self, seat: Seat) -> Option<usize> {
        self.seats.iter().position(|known| *known == seat)
    }

    pub fn insert(&mut self, at: usize, consumer: Consumer) {
        if self.consumers.is_empty() {
            // Most subscriptions have one, and a list would make room for four.
            self.consumers.reserve_exact(1);
        }
        self.seats.insert(at, consumer.seat);
        self.consumers.insert(at, consumer);
    }

    /// Takes out those who have these seats.
    pub fn extract(&mut self, seats: &BTreeSet<Seat>) -> Vec<Consumer> {
        let is_leaving = |consumer: &mut Consumer| seats.contains(&consumer.seat);
        let gone: Vec<Consumer> = self.consumers.extract_if(.., is_leaving).collect();
        self.seats.retain(|seat| !seats.contains(seat));
        if self.consumers.is_empty() {
            // Most topics are at rest most of the time.
            *self = Crew::default();
        }
        gone
    }
}

impl Deref for Crew {
    type Target = [Consumer];

    fn deref(&self) -> &[Consumer] {
        &self.consumers
    }
}

impl DerefMut for Crew {
    fn deref_mut(&mut self) -> &mut [Consumer] {
        &mut self.consumers
    }
}
