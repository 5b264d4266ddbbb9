//! Key_Shared: all messages of a key go to one consumer, in their order.
//!
//! Keys fall into slots, consumers have slots. An entry that its consumer cannot take now waits by itself and with those
//! of its slot that come after it; everybody else is served. When a slot goes to another consumer, what waits of it does
//! so until the former one has acknowledged, or lost, what it holds: a slot is never at two consumers at a time.

pub(crate) mod admission;
pub(crate) mod assignment;
mod by_key;
pub(in crate::dispatch) mod far;
mod halves;
pub(crate) mod holders;
mod owners;
mod ring;
pub(crate) mod sticky;
pub(crate) mod waiting;

use crate::consumer::Consumer;
use crate::crew::Crew;
use crate::dispatch::chunks::Chunk;
use crate::turn::Seat;
use crate::{DrainingSlot, TopicSettings};
use assignment::{Assignment, Slots, Span};
use holders::{Held, Holders};
use hulse_cursor::Cursor;
use hulse_events::KeySharing;
use hulse_model::Position;
use owners::Owners;
use std::collections::{BTreeMap, BTreeSet};
use waiting::{Size, Waiting};

/// Who gets which keys, who holds some, and what waits. Lives from the first consumer to the last.
#[derive(Debug)]
pub(crate) struct Keys {
    /// What all consumers want; slots aside.
    pub sharing: KeySharing,
    assignment: Assignment,
    /// What the assignment comes to.
    owners: Owners,
    /// Empty where messages may overtake each other.
    pub holders: Holders,
    pub waiting: Waiting,
    /// The last read was of entries that had waited: the next one is of new ones, if there are any.
    pub looked_back: bool,
}

impl Keys {
    pub fn new(sharing: KeySharing, settings: &TopicSettings) -> Keys {
        Keys {
            assignment: Assignment::new(sharing.is_sticky, settings),
            sharing,
            owners: Owners::default(),
            holders: Holders::default(),
            waiting: Waiting::new(settings.keys.at_hand_max),
            looked_back: false,
        }
    }

    pub fn slots(&self) -> Slots {
        self.assignment.slots()
    }

    /// First and last slots, and the index of the consumer that has them.
    pub fn owners(&self) -> impl Iterator<Item = (i32, i32, usize)> {
        self.owners.iter()
    }

    /// Slots that have to be given up, with the index of the consumer that holds them. Looks at all that are held.
    pub fn draining(&self, consumers: &Crew) -> Vec<(usize, DrainingSlot)> {
        let of = |(slot, held): (u16, &Held)| {
            let draining = DrainingSlot {
                slot,
                entries: held.entries,
                waits: held.waits,
            };
            Some((consumers.index_of(held.seat)?, draining))
        };
        let moved = self.holders.iter().filter(|(_, held)| held.is_moved);
        let mut draining: Vec<_> = moved.filter_map(of).collect();
        draining.sort_unstable_by_key(|(_, draining)| draining.slot);
        draining
    }

    /// A consumer came. `consumers`: with it, in their new order.
    pub fn join(&mut self, newcomer: &Consumer, consumers: &Crew) {
        let sharing = KeySharing {
            slots: newcomer.slots.clone(),
            ..self.sharing
        };
        self.assignment.add(newcomer.seat, &newcomer.name, &sharing);
        self.assign(consumers);
    }

    /// Consumers left, and what they held was put back. `consumers`: those who stay.
    pub fn leave(&mut self, seats: &BTreeSet<Seat>, consumers: &Crew) {
        self.assignment.remove(seats);
        self.assign(consumers);
    }

    fn assign(&mut self, consumers: &Crew) {
        let index: BTreeMap<Seat, usize> = (consumers.iter().enumerate())
            .map(|(at, consumer)| (consumer.seat, at))
            .collect();
        let of = |span: Span| Some((span.first, span.last, *index.get(&span.seat)?));
        let spans = self.assignment.spans().into_iter().filter_map(of);
        self.owners = Owners::new(spans.collect());
        let Keys {
            owners,
            holders,
            waiting,
            ..
        } = self;
        holders.move_all(|slot| Some(consumers.get(owners.get(slot)?)?.seat));
        waiting.move_all(|slot| taker(owners, holders, slot, consumers));
    }

    /// The index of the consumer that has a slot.
    pub fn owner(&self, slot: u16) -> Option<usize> {
        self.owners.get(slot)
    }

    /// The index of the consumer that may get entries of a slot now.
    pub fn taker(&self, slot: u16, consumers: &Crew) -> Option<usize> {
        taker(&self.owners, &self.holders, slot, consumers)
    }

    /// Why nobody more can be given slots, in Pulsar's words.
    pub fn is_full(&self) -> Option<String> {
        self.assignment.is_full()
    }

    /// Who has one of these slots, which a newcomer wants for itself.
    pub fn conflict(&self, slots: &[(i32, i32)]) -> Option<Seat> {
        self.assignment.conflict(slots)
    }

    /// An entry was delivered, where messages may not overtake each other.
    pub fn delivered(&mut self, slot: u16, seat: Seat, chunk: Option<&Chunk>, consumers: &Crew) {
        self.holders.hold(slot, seat);
        if let Some(chunk) = chunk {
            let before = self.taker(slot, consumers);
            if self.holders.chunk_delivered(slot, chunk) {
                let after = self.taker(slot, consumers);
                self.waiting.move_slot(slot, before, after);
            }
        }
    }

    /// All chunks of a message that were delivered are acknowledged, and more were to come: whoever got them wants no others.
    pub fn chunks_gone(&mut self, message: u64, consumers: &Crew) {
        if let Some(slot) = self.holders.chunks_gone(message) {
            let held = self.holders.get(slot).filter(|held| held.is_moved);
            let before = held.and_then(|held| consumers.index_of(held.seat));
            let after = self.taker(slot, consumers);
            if held.is_some() {
                self.waiting.move_slot(slot, before, after);
            }
        }
    }

    /// An entry was given up by its consumer. Answers whether a slot is drained by that.
    pub fn released(&mut self, slot: u16, consumers: &Crew) -> bool {
        if self.sharing.out_of_order {
            return false;
        }
        let Some(held) = self.holders.release(slot) else {
            return false;
        };
        if !held.is_moved {
            return false;
        }
        let owner = self.owner(slot);
        let before = (held.chunked > 0).then(|| consumers.index_of(held.seat));
        self.waiting.move_slot(slot, before.flatten(), owner);
        owner.is_some()
    }

    /// Asserts what must hold between two inputs. Costs as much as there is.
    pub fn check(&self, consumers: &Crew) {
        let mut held: BTreeMap<u16, (Seat, u32)> = BTreeMap::new();
        for consumer in consumers.iter().filter(|_| !self.sharing.out_of_order) {
            for pending in consumer.pending.values() {
                let (seat, entries) = held.entry(pending.slot).or_insert((consumer.seat, 0));
                // Invariant: messages of one key are never at two consumers at a time.
                assert!(*seat == consumer.seat, "slot {} is split", pending.slot);
                *entries += 1;
            }
        }
        let known = self.holders.iter();
        let known = known.map(|(slot, held)| (slot, (held.seat, held.entries)));
        // Invariant: who holds what is known.
        assert!(known.collect::<BTreeMap<_, _>>() == held, "holders differ");
        for (slot, held) in self.holders.iter() {
            let owner = self.owner(slot).and_then(|at| consumers.get(at));
            let is_moved = owner.is_none_or(|owner| owner.seat != held.seat);
            // Invariant: a slot drains where it is held by another than its owner, and only there.
            assert!(held.is_moved == is_moved, "slot {slot} drains or does not");
        }
        let is_sorted_out = self
            .waiting
            .is_sorted_out(|slot| self.taker(slot, consumers));
        // Invariant: what waits is found by whoever may get it.
        assert!(is_sorted_out, "entries wait for the wrong consumer");
    }

    /// An entry cannot be delivered now.
    pub fn put_aside(&mut self, slot: u16, position: Position, size: Size, consumers: &Crew) {
        let taker = self.taker(slot, consumers);
        self.waiting.add(slot, position, size, taker);
    }

    /// An entry was acknowledged that nobody held.
    pub fn maybe_acked(&mut self, cursor: &Cursor, consumers: &Crew) {
        let (owners, holders) = (&self.owners, &self.holders);
        let taker = |slot| taker(owners, holders, slot, consumers);
        self.waiting.maybe_acked(cursor, taker);
    }

    /// Many were.
    pub fn forget_acked(&mut self, cursor: &Cursor, consumers: &Crew) {
        let (owners, holders) = (&self.owners, &self.holders);
        let taker = |slot| taker(owners, holders, slot, consumers);
        self.waiting.forget_acked(cursor, taker);
    }

    /// An entry was acknowledged: if it waited, it does no more.
    pub fn acked(&mut self, position: Position, consumers: &Crew) {
        if let Some(slot) = self.waiting.slot_of(position) {
            self.take_back(slot, position, consumers);
        }
    }

    /// An entry that waited is at hand again, or lost.
    pub fn take_back(&mut self, slot: u16, position: Position, consumers: &Crew) {
        let taker = self.taker(slot, consumers);
        self.waiting.remove(slot, position, taker);
    }
}

/// Who holds some of a slot keeps getting it while it has a chunked message half: nobody else could put that together.
fn taker(owners: &Owners, holders: &Holders, slot: u16, consumers: &Crew) -> Option<usize> {
    match holders.get(slot).filter(|held| held.is_moved) {
        None => owners.get(slot),
        Some(held) if held.chunked > 0 => consumers.index_of(held.seat),
        Some(_) => None,
    }
}
