//! Which consumer of a Key_Shared subscription gets which slots: three ways, chosen by configuration and consumers.

use super::halves::Halves;
use super::ring::Ring;
use super::sticky::Sticky;
use crate::TopicSettings;
use crate::turn::Seat;
use hulse_events::KeySharing;
use hulse_model::hash::{consistent_hash_slot, sticky_slot};
use std::collections::BTreeSet;

/// Slots of one consumer, both ends included. In one list they are in order and apart from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub first: i32,
    pub last: i32,
    pub seat: Seat,
}

/// How keys become slots. 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slots {
    /// For the ring.
    OfRing,
    /// For ranges.
    OfRanges,
}

impl Slots {
    pub fn of(self, key: &[u8]) -> u16 {
        let slot = match self {
            Slots::OfRing => consistent_hash_slot(key),
            Slots::OfRanges => sticky_slot(key),
        };
        // Both stay below 2^16.
        slot as u16
    }
}

/// Who has which slots.
#[derive(Debug)]
pub(crate) enum Assignment {
    Ring(Ring),
    Halves(Halves),
    Sticky(Sticky),
}

impl Assignment {
    pub fn new(is_sticky: bool, settings: &TopicSettings) -> Assignment {
        match (is_sticky, settings.keys.uses_ring) {
            (true, _) => Assignment::Sticky(Sticky::default()),
            (false, true) => Assignment::Ring(Ring::new(settings.keys.ring_points)),
            (false, false) => Assignment::Halves(Halves::default()),
        }
    }

    pub fn slots(&self) -> Slots {
        match self {
            Assignment::Ring(_) => Slots::OfRing,
            Assignment::Halves(_) | Assignment::Sticky(_) => Slots::OfRanges,
        }
    }

    /// Why one more consumer cannot be given anything, in Pulsar's words.
    pub fn is_full(&self) -> Option<String> {
        match self {
            Assignment::Halves(halves) => halves.is_full(),
            Assignment::Ring(_) | Assignment::Sticky(_) => None,
        }
    }

    /// Whose slots a newcomer names, too.
    pub fn conflict(&self, slots: &[(i32, i32)]) -> Option<Seat> {
        match self {
            Assignment::Sticky(sticky) => sticky.conflict(slots),
            Assignment::Ring(_) | Assignment::Halves(_) => None,
        }
    }

    pub fn add(&mut self, seat: Seat, name: &str, sharing: &KeySharing) {
        match self {
            Assignment::Ring(ring) => ring.add(seat, name),
            Assignment::Halves(halves) => halves.add(seat),
            Assignment::Sticky(sticky) => sticky.add(seat, &sharing.slots),
        }
    }

    pub fn remove(&mut self, seats: &BTreeSet<Seat>) {
        match self {
            Assignment::Ring(ring) => ring.remove(seats),
            Assignment::Halves(halves) => halves.remove(seats),
            Assignment::Sticky(sticky) => sticky.remove(seats),
        }
    }

    pub fn spans(&self) -> Vec<Span> {
        match self {
            Assignment::Ring(ring) => ring.spans(),
            Assignment::Halves(halves) => halves.spans(),
            Assignment::Sticky(sticky) => sticky.spans().to_vec(),
        }
    }
}
