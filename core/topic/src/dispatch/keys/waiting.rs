//! Entries that were read, or came back, and could not be delivered: by slot, and by the consumer that may get them now.
//!
//! Only places and sizes are kept. Whoever has permits is read what waits for it, and nothing else is looked at. Where many
//! wait, of each slot the first ones are at hand, and the others are packed behind them ([`Far`]).

use super::far::Far;
use hulse_cursor::Cursor;
use hulse_model::Position;
use std::collections::{BTreeMap, BTreeSet};

/// When the last one at hand of a slot goes, this part of what may be at hand is unpacked.
const UNPACKED: usize = 10;

/// So many that are packed take the memory of one at hand. Tests count less.
pub(in crate::dispatch) const PACKED: usize = if cfg!(test) { 2 } else { 15 };

/// What an entry will cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size {
    pub bytes: u32,
    pub messages: u32,
}

/// Bounded by what was delivered and not acknowledged, and by how far may be read ahead.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    slots: BTreeMap<(u16, Position), Size>,
    /// The slot of each.
    places: BTreeMap<Position, u16>,
    /// Those that a consumer may get now, by its index. In the order of the topic, so each key's in order, too.
    ready: BTreeMap<usize, BTreeSet<(Position, u16)>>,
    /// `Invariant:` a slot that has entries here has one in `slots`, and it comes before all of them.
    far: BTreeMap<u16, Far>,
    far_len: usize,
    /// Those that came later than their place among the packed ones: they had to wait for their time, or were given back.
    /// `Invariant:` each comes after the first packed one of its slot.
    between: BTreeMap<(u16, Position), Size>,
    /// At most so many of those were acknowledged since.
    far_acked: usize,
    /// The consumer that was read for last.
    last: usize,
    /// Entries at hand after which others of the same slots are packed.
    at_hand_max: usize,
}

impl Waiting {
    pub fn new(at_hand_max: usize) -> Waiting {
        Waiting {
            at_hand_max,
            ..Waiting::default()
        }
    }

    pub fn len(&self) -> usize {
        self.slots.len() + self.between.len() + self.far_len
    }

    /// How many are packed, and how many came later than their place among those.
    pub fn packed(&self) -> (usize, usize) {
        (self.far_len, self.between.len())
    }

    /// How much room they take, in entries at hand.
    pub fn room(&self) -> usize {
        self.slots.len() + self.between.len() + self.far_len / PACKED
    }

    /// Where it waits, if it is at hand.
    pub fn slot_of(&self, position: Position) -> Option<u16> {
        self.places.get(&position).copied()
    }

    /// Whether one of a slot waits.
    pub fn contains(&self, slot: u16, position: Position) -> bool {
        let far = self.far.get(&slot);
        self.places.contains_key(&position) || far.is_some_and(|far| far.contains(position))
    }

    /// Where it waits. May look at all.
    pub fn find(&self, position: Position) -> Option<u16> {
        let packed = || {
            let mut far = self.far.iter();
            let found = far.find(|(_, far)| far.contains(position))?;
            Some(*found.0)
        };
        self.slot_of(position).or_else(packed)
    }

    /// Whether each waits for whom it should, and nobody waits for anything else. Looks at all of them.
    pub fn is_sorted_out(&self, taker: impl Fn(u16) -> Option<usize>) -> bool {
        let ready = |(slot, position): &(u16, Position)| {
            let taker = taker(*slot)?;
            Some((taker, *position, *slot))
        };
        let wanted: BTreeSet<_> = self.slots.keys().filter_map(ready).collect();
        let there = self.ready.iter().flat_map(|(taker, ready)| {
            let of = |(position, slot): &(Position, u16)| (*taker, *position, *slot);
            ready.iter().map(of)
        });
        there.collect::<BTreeSet<_>>() == wanted
    }

    /// The first one of a slot.
    pub fn first_of(&self, slot: u16) -> Option<Position> {
        if self.slots.is_empty() {
            return None;
        }
        self.of(slot).next().map(|(position, _)| position)
    }

    fn of(&self, slot: u16) -> impl DoubleEndedIterator<Item = (Position, Size)> + '_ {
        let range = (slot, Position::EARLIEST)..=(slot, Position::LATEST);
        let range = self.slots.range(range);
        range.map(|((_, position), size)| (*position, *size))
    }

    /// `taker`: who may get it now.
    pub fn add(&mut self, slot: u16, position: Position, size: Size, taker: Option<usize>) {
        if let Some(far) = self.far.get_mut(&slot) {
            if far.is_before(position) {
                self.far_len += 1;
                return far.push(position, size);
            }
            if far.first().is_some_and(|first| first < position) {
                self.places.insert(position, slot);
                self.between.insert((slot, position), size);
                return;
            }
        } else if self.slots.len() >= self.at_hand_max
            && self
                .of(slot)
                .next_back()
                .is_some_and(|(last, _)| last < position)
        {
            self.far.entry(slot).or_default().push(position, size);
            self.far_len += 1;
            return;
        }
        self.put_at_hand(slot, position, size, taker);
    }

    /// The next ones of a slot are at hand from now on. That they are acknowledged is seen when they are read.
    fn unpack(&mut self, slot: u16, taker: Option<usize>) {
        let Some(mut far) = self.far.remove(&slot) else {
            return;
        };
        for _ in 0..(self.at_hand_max / UNPACKED).max(2) {
            if let Some((position, size)) = far.pop() {
                self.far_len -= 1;
                self.put_at_hand(slot, position, size, taker);
            }
        }
        let until = far.first().unwrap_or(Position::LATEST);
        if far.len() > 0 {
            self.far.insert(slot, far);
        }
        let passed = self
            .between
            .extract_if((slot, Position::EARLIEST)..(slot, until), |_, _| true);
        for ((_, position), size) in passed.collect::<Vec<_>>() {
            self.put_at_hand(slot, position, size, taker);
        }
    }

    fn put_at_hand(&mut self, slot: u16, position: Position, size: Size, taker: Option<usize>) {
        self.slots.insert((slot, position), size);
        self.places.insert(position, slot);
        self.make_ready(slot, position, taker);
    }

    fn make_ready(&mut self, slot: u16, position: Position, taker: Option<usize>) {
        if let Some(taker) = taker {
            let ready = self.ready.entry(taker).or_default();
            ready.insert((position, slot));
        }
    }

    pub fn remove(&mut self, slot: u16, position: Position, taker: Option<usize>) {
        self.slots.remove(&(slot, position));
        self.between.remove(&(slot, position));
        self.places.remove(&position);
        self.unmake_ready(slot, position, taker);
        if self.far.contains_key(&slot) && self.first_of(slot).is_none() {
            self.unpack(slot, taker);
        }
    }

    fn unmake_ready(&mut self, slot: u16, position: Position, taker: Option<usize>) {
        if let Some(taker) = taker
            && let Some(ready) = self.ready.get_mut(&taker)
        {
            ready.remove(&(position, slot));
            if ready.is_empty() {
                self.ready.remove(&taker);
            }
        }
    }

    /// Somebody else may get a slot's entries from now on.
    pub fn move_slot(&mut self, slot: u16, before: Option<usize>, after: Option<usize>) {
        if before == after || self.first_of(slot).is_none() {
            return;
        }
        let entries: Vec<Position> = self.of(slot).map(|(position, _)| position).collect();
        for position in entries {
            self.unmake_ready(slot, position, before);
            self.make_ready(slot, position, after);
        }
    }

    /// Everything was assigned anew.
    pub fn move_all(&mut self, taker: impl Fn(u16) -> Option<usize>) {
        self.ready.clear();
        let mut last = None;
        for (slot, position) in self.slots.keys() {
            let taker = match last {
                Some((before, taker)) if before == *slot => taker,
                _ => taker(*slot),
            };
            last = Some((*slot, taker));
            if let Some(taker) = taker {
                self.ready
                    .entry(taker)
                    .or_default()
                    .insert((*position, *slot));
            }
        }
    }

    /// One was acknowledged that is not at hand and that nobody held. What is packed is looked through only when that may free
    /// half of it, so that an ack costs the same however many wait.
    pub fn maybe_acked(&mut self, cursor: &Cursor, taker: impl Fn(u16) -> Option<usize>) {
        self.far_acked += 1;
        if self.far_len > 0 && self.far_acked > self.far_len / 2 {
            self.forget_packed(cursor, taker);
        }
    }

    /// Many were acknowledged at once. `taker`: who may get the entries of a slot now.
    pub fn forget_acked(&mut self, cursor: &Cursor, taker: impl Fn(u16) -> Option<usize>) {
        self.places
            .retain(|position, _| !cursor.is_acked(*position));
        self.slots
            .retain(|(_, position), _| !cursor.is_acked(*position));
        self.ready.retain(|_, ready| {
            ready.retain(|(position, _)| !cursor.is_acked(*position));
            !ready.is_empty()
        });
        self.forget_packed(cursor, taker);
    }

    fn forget_packed(&mut self, cursor: &Cursor, taker: impl Fn(u16) -> Option<usize>) {
        (self.far_len, self.far_acked) = (0, 0);
        for (slot, far) in std::mem::take(&mut self.far) {
            let left = far
                .iter()
                .filter(|(position, _)| !cursor.is_acked(*position));
            left.for_each(|(position, size)| self.add(slot, position, size, taker(slot)));
        }
        for ((slot, position), size) in std::mem::take(&mut self.between) {
            self.places.remove(&position);
            if !cursor.is_acked(position) {
                self.add(slot, position, size, taker(slot));
            }
        }
    }

    /// The first one that this consumer may get, and its bytes.
    pub fn first_for(&self, taker: usize) -> Option<(Position, u32)> {
        let (position, slot) = self.ready.get(&taker)?.first()?;
        let size = self.slots.get(&(*slot, *position))?;
        Some((*position, size.bytes))
    }

    /// Whether something is there for a consumer that `room` says has some for it.
    pub fn has_any_for(&self, room: impl Fn(usize, Size) -> bool) -> bool {
        self.ready.iter().any(|(taker, ready)| {
            let first = ready.first();
            let size = first.and_then(|(at, slot)| self.slots.get(&(*slot, *at)));
            size.is_some_and(|size| {
                let alone = Size {
                    messages: 0,
                    ..*size
                };
                room(*taker, alone)
            })
        })
    }

    /// Up to so many entries and bytes (one in any case) for consumers that `room` says have some for an entry, given the
    /// messages before it and the bytes with it; each consumer in its turn. Sorted by position.
    pub fn take_turns(
        &mut self,
        entries_max: usize,
        bytes_max: usize,
        room: impl Fn(usize, Size) -> bool,
    ) -> Vec<(Position, u16)> {
        let mut chosen = Vec::new();
        let mut bytes = 0usize;
        let after = self.ready.range(self.last + 1..);
        let mut last = self.last;
        for (taker, ready) in after.chain(self.ready.range(..=self.last)) {
            if chosen.len() >= entries_max || bytes >= bytes_max {
                break;
            }
            let mut sum = Size {
                bytes: 0,
                messages: 0,
            };
            for (position, slot) in ready.iter().take(entries_max - chosen.len()) {
                let Some(size) = self.slots.get(&(*slot, *position)) else {
                    continue;
                };
                sum.bytes = sum.bytes.saturating_add(size.bytes);
                let all = bytes.saturating_add(size.bytes as usize);
                if !room(*taker, sum) || (all > bytes_max && !chosen.is_empty()) {
                    break;
                }
                bytes = all;
                sum.messages = sum.messages.saturating_add(size.messages);
                chosen.push((*position, *slot));
                last = *taker;
            }
        }
        self.last = last;
        chosen.sort_unstable();
        chosen
    }

    pub fn clear(&mut self) {
        *self = Waiting::new(self.at_hand_max);
    }
}
