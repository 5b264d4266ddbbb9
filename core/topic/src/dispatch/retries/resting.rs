//! Entries that wait for a moment before their turn may come again. Only places and sizes are kept.

use super::behind::Behind;
use crate::consumer::Pending;
use hulse_model::{Moment, Position};
use std::collections::{BTreeMap, BTreeSet};

/// So many packed ones go on in one turn.
const GO_ON_AT_ONCE: usize = if cfg!(test) { 3 } else { 1000 };

/// How an entry comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    /// As a consumer gave it back. What comes after it by its key waits, too.
    InOrder(Pending),
    /// The same, but only as it comes after such a one: once that is acknowledged, it waits for nothing.
    Behind(Pending),
    /// To be moved, so many bytes. Nobody waits for it.
    GivenUp(u32),
}

/// Until when each rests.
#[derive(Debug, Default)]
pub(crate) struct Resting {
    entries: BTreeMap<Position, (Moment, Rest)>,
    by_time: BTreeSet<(Moment, Position)>,
    by_slot: BTreeSet<(u16, Position)>,
    /// `Invariant:` those of a slot that come after none of `entries` that is [`Rest::InOrder`] are about to go on.
    pub behind: Behind,
    /// Slots of which packed ones go on, a part in each turn.
    going_on: BTreeSet<u16>,
}

impl Rest {
    /// Of an entry that keeps its place among those of its key.
    fn slot(self) -> Option<u16> {
        match self {
            Rest::InOrder(pending) | Rest::Behind(pending) => Some(pending.slot),
            Rest::GivenUp(_) => None,
        }
    }
}

impl Resting {
    pub fn len(&self) -> usize {
        self.entries.len() + self.behind.len()
    }

    /// Those that rest on their own account, nearly.
    pub fn unpacked(&self) -> impl ExactSizeIterator<Item = Position> + '_ {
        self.entries.keys().copied()
    }

    /// How much room they take, in entries that are not packed.
    pub fn room(&self) -> usize {
        self.entries.len() + self.behind.room()
    }

    /// Those that wait.
    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.entries.keys().copied().chain(self.behind.positions())
    }

    /// Until when it rests, if it is not packed.
    pub fn until_unpacked(&self, position: Position) -> Option<Moment> {
        self.entries.get(&position).map(|(until, _)| *until)
    }

    /// May look at all.
    pub fn until(&self, position: Position) -> Option<Moment> {
        let packed = || Some(self.until_of(self.behind.slot_of(position)?));
        self.until_unpacked(position).or_else(packed)
    }

    /// Whether one of a slot rests.
    pub fn contains(&self, slot: u16, position: Position) -> bool {
        self.entries.contains_key(&position) || self.behind.contains(slot, position)
    }

    /// Until when those wait that rest behind the first one of a slot. If that is gone, they are on their way.
    fn until_of(&self, slot: u16) -> Moment {
        let first = self.first_in_order(slot);
        let packed = self.behind.first(slot).unwrap_or(Position::LATEST);
        let first = first.filter(|(first, _)| *first < packed);
        first.map_or(Moment(0), |(_, until)| until)
    }

    fn first_in_order(&self, slot: u16) -> Option<(Position, Moment)> {
        let range = (slot, Position::EARLIEST)..=(slot, Position::LATEST);
        self.by_slot.range(range).find_map(|(_, position)| {
            let (until, rest) = self.entries.get(position)?;
            matches!(rest, Rest::InOrder(_)).then_some((*position, *until))
        })
    }

    /// When the first one is to go on.
    pub fn next_due(&self) -> Option<Moment> {
        let at_once = self.going_on.first().map(|_| Moment(0));
        at_once.or_else(|| self.by_time.first().map(|(until, _)| *until))
    }

    /// It rests as long as one of its slot before it.
    pub fn fall_in(&mut self, position: Position, until: Moment, pending: Pending) {
        if !self.behind.push(position, pending) {
            self.add(position, until, Rest::Behind(pending));
        }
    }

    /// Packed ones of a slot that come before all that rest on their own account, no more than `most`. The others follow with
    /// the next turns.
    fn go_on(&mut self, slot: u16, most: usize) -> Vec<(Position, Pending)> {
        let first = self.first_in_order(slot);
        let until = first.map_or(Position::LATEST, |(first, _)| first);
        let taken = self.behind.take(slot, until, most);
        match self.behind.first(slot).is_some_and(|next| next < until) {
            true => self.going_on.insert(slot),
            false => self.going_on.remove(&slot),
        };
        taken
    }

    pub fn add(&mut self, position: Position, until: Moment, rest: Rest) {
        self.remove(position);
        self.by_time.insert((until, position));
        if let Some(slot) = rest.slot() {
            self.by_slot.insert((slot, position));
        }
        self.entries.insert(position, (until, rest));
    }

    pub fn remove(&mut self, position: Position) -> Option<Rest> {
        let (until, rest) = self.entries.remove(&position)?;
        self.by_time.remove(&(until, position));
        if let Some(slot) = rest.slot() {
            self.by_slot.remove(&(slot, position));
        }
        Some(rest)
    }

    /// One that is to be moved waits no longer. Answers its size.
    pub fn take_given_up(&mut self, position: Position) -> Option<u32> {
        let Some((_, Rest::GivenUp(bytes))) = self.entries.get(&position).copied() else {
            return None;
        };
        self.remove(position);
        Some(bytes)
    }

    /// Those whose time has come.
    pub fn take_due(&mut self, now: Moment) -> Vec<(Position, Rest)> {
        let due = self.by_time.iter().take_while(|(until, _)| *until <= now);
        let due: Vec<Position> = due.map(|(_, position)| *position).collect();
        let taken = due.into_iter();
        let mut taken: Vec<(Position, Rest)> = taken
            .filter_map(|at| Some((at, self.remove(at)?)))
            .collect();
        let in_order = taken.iter().filter_map(|(_, rest)| rest.slot());
        let slots: BTreeSet<u16> = in_order.chain(self.going_on.iter().copied()).collect();
        let mut left = GO_ON_AT_ONCE;
        for slot in slots {
            // They rested as long as one before them that may have been acknowledged since.
            let freed = self.take_first_behind(slot);
            taken.extend((freed.into_iter()).map(|(at, pending)| (at, Rest::Behind(pending))));
            let packed = self.go_on(slot, left);
            left -= packed.len();
            taken.extend((packed.into_iter()).map(|(at, pending)| (at, Rest::Behind(pending))));
        }
        taken
    }

    /// It was acknowledged. Answers those that waited only for that.
    pub fn acked(&mut self, position: Position) -> Vec<(Position, Pending)> {
        let slot = self.remove(position).and_then(Rest::slot);
        slot.map_or_else(Vec::new, |slot| self.take_first_behind(slot))
    }

    /// Everything up to here was acknowledged. Answers those that waited only for that.
    pub fn acked_to(&mut self, mark: Position) -> Vec<(Position, Pending)> {
        let mut slots = BTreeSet::new();
        self.behind.acked_to(mark);
        while let Some((position, _)) = self.entries.first_key_value()
            && *position <= mark
        {
            let position = *position;
            slots.extend(self.remove(position).and_then(Rest::slot));
        }
        let freed = slots.into_iter();
        freed
            .flat_map(|slot| self.take_first_behind(slot))
            .collect()
    }

    /// Entries of a slot that come before all that rest on their own account.
    fn take_first_behind(&mut self, slot: u16) -> Vec<(Position, Pending)> {
        let all = self
            .by_slot
            .range((slot, Position::EARLIEST)..=(slot, Position::LATEST));
        let behind = |(_, position): &(u16, Position)| match self.entries.get(position) {
            Some((_, Rest::Behind(pending))) => Some((*position, *pending)),
            _ => None,
        };
        let freed: Vec<_> = all.map_while(behind).collect();
        for (position, _) in &freed {
            self.remove(*position);
        }
        self.go_on(slot, 0);
        freed
    }

    /// Until when the first one of a slot rests, if it comes before this entry.
    pub fn before(&self, slot: u16, position: Position) -> Option<Moment> {
        let earlier = (slot, Position::EARLIEST)..(slot, position);
        if let Some((_, first)) = self.by_slot.range(earlier).next() {
            return self.until_unpacked(*first);
        }
        let packed = self.behind.first(slot);
        packed
            .filter(|first| *first < position)
            .map(|_| self.until_of(slot))
    }

    pub fn clear(&mut self) {
        *self = Resting::default();
    }
}

#[cfg(test)]
#[path = "resting_tests.rs"]
mod tests;
