//! Entries that rest only because one of their slot before them does. A key whose message rests for minutes may have very many of
//! them, and they hold up nobody else: so they are packed, as those are that wait for a stuck consumer.

use crate::consumer::Pending;
use crate::dispatch::keys::far::Far;
use crate::dispatch::keys::waiting::{PACKED, Size};
use hulse_model::Position;
use std::collections::BTreeMap;

/// More than it takes when thousands come back among new ones in turns. What fits into none is not packed.
const RUNS_MAX: usize = 8;

/// By slot, in the order of the topic.
#[derive(Debug, Default)]
pub(super) struct Behind {
    slots: BTreeMap<u16, Line>,
    len: usize,
    /// Of all of them, as they came.
    messages: u64,
    /// Some may be acknowledged.
    has_acked: bool,
}

/// Of one slot. Most came in the order of the topic. Those that had gone on, or were with a consumer, come back among newer ones:
/// so there are several runs, each in order, none of them empty. `Invariant:` an earlier run ends after a later one.
#[derive(Debug, Default)]
struct Line {
    runs: Vec<Far>,
}

impl Line {
    fn first(&self) -> Option<Position> {
        self.runs.iter().filter_map(Far::first).min()
    }

    fn push(&mut self, position: Position, size: Size) -> bool {
        let fitting = self.runs.iter().position(|run| run.is_before(position));
        let at = fitting.unwrap_or(self.runs.len());
        if at == RUNS_MAX {
            return false;
        }
        if at == self.runs.len() {
            self.runs.push(Far::default());
        }
        self.runs[at].push(position, size);
        true
    }

    fn pop(&mut self) -> Option<(Position, Size)> {
        let runs = self.runs.iter().enumerate();
        let (at, _) = runs.min_by_key(|(_, run)| run.first())?;
        let first = self.runs[at].pop();
        if self.runs[at].len() == 0 {
            self.runs.remove(at);
        }
        first
    }

    fn contains(&self, position: Position) -> bool {
        self.runs.iter().any(|run| run.contains(position))
    }
}

impl Behind {
    pub fn len(&self) -> usize {
        self.len
    }

    /// How much room they take, in entries that are not packed.
    pub fn room(&self) -> usize {
        self.len / PACKED
    }

    /// False: it comes before others that are here, and has to wait elsewhere.
    pub fn push(&mut self, position: Position, pending: Pending) -> bool {
        let size = Size {
            bytes: pending.bytes,
            messages: pending.left,
        };
        let fits = self
            .slots
            .entry(pending.slot)
            .or_default()
            .push(position, size);
        if fits {
            self.len += 1;
            self.messages += u64::from(size.messages);
        }
        fits
    }

    /// One was acknowledged that nobody held: it may have been here, and its turn will show it.
    pub fn maybe_acked(&mut self) {
        self.has_acked |= self.len > 0;
    }

    /// Messages of all that are here, if none of them can be acknowledged.
    pub fn messages(&self) -> Option<u64> {
        (!self.has_acked).then_some(self.messages)
    }

    /// The first one of a slot.
    pub fn first(&self, slot: u16) -> Option<Position> {
        self.slots.get(&slot)?.first()
    }

    pub fn contains(&self, slot: u16, position: Position) -> bool {
        let line = self.slots.get(&slot);
        line.is_some_and(|line| line.contains(position))
    }

    /// Where it rests. May look at all.
    pub fn slot_of(&self, position: Position) -> Option<u16> {
        let mut slots = self.slots.iter();
        let found = slots.find(|(_, line)| line.contains(position))?;
        Some(*found.0)
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        let lines = self.slots.values();
        let all = lines.flat_map(|line| line.runs.iter().flat_map(Far::iter));
        all.map(|(position, _)| position)
    }

    /// Takes out those of a slot before this position, no more than `most`.
    pub fn take(&mut self, slot: u16, before: Position, most: usize) -> Vec<(Position, Pending)> {
        let mut taken = Vec::new();
        let Some(line) = self.slots.get_mut(&slot) else {
            return taken;
        };
        while taken.len() < most
            && line.first().is_some_and(|first| first < before)
            && let Some((position, size)) = line.pop()
        {
            self.messages -= u64::from(size.messages);
            // What comes back is asked for its bytes and what is left of it, no more.
            let pending = Pending {
                batch_size: size.messages,
                left: size.messages,
                bytes: size.bytes,
                slot,
            };
            taken.push((position, pending));
        }
        self.len -= taken.len();
        if line.first().is_none() {
            self.slots.remove(&slot);
        }
        self.has_acked &= self.len > 0;
        taken
    }

    /// Everything up to here was acknowledged.
    pub fn acked_to(&mut self, mark: Position) {
        let slots: Vec<u16> = self.slots.keys().copied().collect();
        for slot in slots {
            drop(self.take(slot, mark.after(), usize::MAX));
        }
    }
}
