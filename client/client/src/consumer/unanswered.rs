//! The entries of an ordered subscription that were opened and are not yet acknowledged, in the order
//! of their delivery. This is what a cumulative ack stands for. The broker's cumulative ack stands
//! for more: every earlier position, also those that the application has not had.

use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::client::{MessageId as AckId, PendingAck};
use std::collections::VecDeque;

/// Beyond this number, runs lose their batch sizes in order to merge, or else the first is forgotten.
pub(super) const RUNS_MAX: usize = 8192;

#[derive(Default)]
pub(super) struct Unanswered {
    runs: VecDeque<Run>,
    /// Numbers the entries in the order of their delivery.
    next_serial: u64,
    /// Whether a position was delivered after a later one, since `runs` was last empty.
    is_unsorted: bool,
    /// The serial of the last entry that had no room.
    forgotten: Option<u64>,
    /// Whether the application has had a message that came again, or will.
    has_repeats: bool,
}

/// Consecutive entries that were delivered in turn. Only a single entry can be a part of a batch.
#[derive(Clone)]
pub(super) struct Run {
    serial: u64,
    first: Position,
    count: u32,
    /// The batch size of each; 0 for none.
    size: u32,
    /// The indexes of the batch that it has: those in this range, and in `only` if that is set.
    indexes: (u32, u32),
    only: Option<Box<AckSet>>,
}

impl Run {
    fn at(&self, offset: u32) -> Position {
        Position::new(self.first.ledger, self.first.entry + i64::from(offset))
    }

    fn offset_of(&self, position: Position) -> Option<u32> {
        let offset = u32::try_from(position.entry.checked_sub(self.first.entry)?).ok()?;
        (position.ledger == self.first.ledger && offset < self.count).then_some(offset)
    }

    fn is_whole(&self) -> bool {
        self.indexes == (0, self.size) && self.only.is_none()
    }

    fn has(&self, index: u32) -> bool {
        self.only.as_ref().is_none_or(|it| it.contains(index))
    }

    fn batch_indexes(&self) -> impl Iterator<Item = u32> {
        (self.indexes.0..self.indexes.1).filter(|it| self.has(*it))
    }

    /// Leaves out the indexes below this one, and returns whether any remain.
    fn start_at(&mut self, index: u32) -> bool {
        self.indexes.0 = self.indexes.0.max(index);
        let first = self.batch_indexes().next();
        self.indexes.0 = first.unwrap_or(self.indexes.1);
        first.is_some()
    }

    /// Keeps the first `count` entries, and returns the others.
    fn split_off(&mut self, count: u32) -> Run {
        Run {
            serial: self.serial + u64::from(count),
            first: self.at(count),
            count: std::mem::replace(&mut self.count, count) - count,
            ..self.clone()
        }
    }

    pub fn len(&self) -> usize {
        self.count as usize
    }

    pub fn first(&self) -> Position {
        self.first
    }

    pub fn last(&self) -> Position {
        self.at(self.count - 1)
    }

    pub fn ids(&self) -> impl Iterator<Item = AckId> {
        let whole = (0..self.count).filter(|_| self.is_whole());
        let whole = whole.map(|offset| (self.at(offset), None));
        let indexes = (!self.is_whole()).then(|| self.batch_indexes());
        let parts = indexes.into_iter().flatten();
        let parts = parts.map(|index| (self.first, Some((index, self.size))));
        (whole.chain(parts)).map(|(position, batch)| AckId { position, batch })
    }

    pub fn pending_acks(&self) -> impl Iterator<Item = PendingAck> + Send {
        (0..self.count).map(|offset| {
            let (position, size) = (self.at(offset), self.size);
            match self.is_whole() {
                // With the size, the broker notices that another consumer has had a part.
                true => PendingAck {
                    position,
                    batch: (size > 0).then(|| (AckSet::full(0), size)),
                },
                false => PendingAck::of_batch(position, size, self.batch_indexes()),
            }
        })
    }
}

impl Unanswered {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Adds an entry with those indexes of its batch that are delivered, and returns its serial.
    pub fn add(&mut self, position: Position, size: u32, only: Option<&AckSet>) -> u64 {
        self.is_unsorted &= !self.runs.is_empty();
        let is_behind = self.runs.back().is_some_and(|it| position <= it.last());
        if (is_behind || self.is_unsorted)
            && let Some(at) = self.isolate(position)
        {
            self.runs.remove(at);
            self.has_repeats = true;
        }
        self.is_unsorted |= is_behind;
        let (serial, is_full) = (self.next_serial, self.runs.len() >= RUNS_MAX);
        self.next_serial += 1;
        match self.runs.back_mut() {
            Some(last)
                if only.is_none()
                    && last.is_whole()
                    && (last.size == size || is_full)
                    && (last.at(last.count), last.serial + u64::from(last.count))
                        == (position, serial)
                    && last.count < u32::MAX - 1 =>
            {
                last.count += 1;
                if last.size != size {
                    (last.size, last.indexes) = (0, (0, 0));
                }
            }
            _ => self.runs.push_back(Run {
                serial,
                first: position,
                count: 1,
                size,
                indexes: (0, size),
                only: only.filter(|_| size > 0).cloned().map(Box::new),
            }),
        }
        while self.runs.len() > RUNS_MAX {
            self.forgotten = self
                .runs
                .pop_front()
                .map(|it| it.serial + u64::from(it.count) - 1);
        }
        serial
    }

    /// Gives an entry a run of its own, and returns the place of that.
    fn isolate(&mut self, position: Position) -> Option<usize> {
        let has = |run: &Run| run.offset_of(position).is_some();
        let at = match self.is_unsorted {
            _ if has(self.runs.front()?) => 0,
            true => self.runs.iter().rposition(has)?,
            false => (self.runs.partition_point(|it| it.first <= position)).checked_sub(1)?,
        };
        Some(self.split(at, self.runs[at].offset_of(position)?))
    }

    fn split(&mut self, mut at: usize, offset: u32) -> usize {
        if offset > 0 {
            let rest = self.runs[at].split_off(offset);
            at += 1;
            self.runs.insert(at, rest);
        }
        if self.runs[at].count > 1 {
            let rest = self.runs[at].split_off(1);
            self.runs.insert(at + 1, rest);
        }
        at
    }

    /// The single entry at this place, whose batch has this size.
    fn batch(&mut self, at: usize, size: u32) -> &mut Run {
        let run = &mut self.runs[at];
        if run.size == 0 {
            (run.size, run.indexes) = (size, (0, size));
        }
        run
    }

    pub fn remove(&mut self, id: AckId) {
        let Some(at) = self.isolate(id.position) else {
            return;
        };
        let has_more = id.batch.is_some_and(|(index, size)| {
            let run = self.batch(at, size);
            if index > run.indexes.0 {
                let all = || Box::new(AckSet::full(size));
                run.only.get_or_insert_with(all).clear(index);
            }
            run.start_at(if index == run.indexes.0 { index + 1 } else { 0 })
        });
        if !has_more {
            self.runs.remove(at);
        }
    }

    /// Removes the messages of a batch from this index on, which cannot be delivered.
    pub fn truncate(&mut self, position: Position, (index, size): (u32, u32)) {
        if let Some(at) = self.isolate(position) {
            let run = self.batch(at, size);
            run.indexes.1 = index;
            if !run.start_at(0) {
                self.runs.remove(at);
            }
        }
    }

    /// Removes what was delivered up to the message with this index and batch size in the entry with
    /// this serial, and passes it to `taken`. Returns false if some of it was forgotten.
    pub fn take_up_to(
        &mut self,
        serial: u64,
        batch: Option<(u32, u32)>,
        mut taken: impl FnMut(Run),
    ) -> bool {
        while let Some(run) = self.runs.front().filter(|it| it.serial <= serial) {
            let offset = u32::try_from(serial - run.serial).unwrap_or(u32::MAX);
            if offset < run.count
                && self.split(0, offset) == 0
                && let Some((index, size)) = batch.filter(|(index, size)| index + 1 < *size)
            {
                let run = self.batch(0, size);
                if index >= run.indexes.0 {
                    let indexes = (run.indexes.0, run.indexes.1.min(index + 1));
                    taken(Run {
                        indexes,
                        ..run.clone()
                    });
                }
                self.runs.pop_front_if(|run| !run.start_at(index + 1));
                break;
            }
            self.runs.pop_front().into_iter().for_each(&mut taken);
        }
        let is_complete = self.forgotten.is_none();
        self.forgotten.take_if(|last| *last <= serial);
        is_complete
    }

    /// The first position that was delivered out of order and is before this one.
    pub fn first_before(&self, position: Position) -> Option<Position> {
        let runs = self.is_unsorted.then_some(&self.runs).into_iter().flatten();
        runs.map(Run::first).filter(|it| *it < position).min()
    }

    /// Forgets the entries, because the broker delivers them again.
    pub fn restart(&mut self) {
        self.has_repeats |= !self.runs.is_empty() || self.forgotten.is_some();
        self.runs.clear();
        self.forgotten = None;
    }

    pub fn take_repeats(&mut self) -> bool {
        std::mem::take(&mut self.has_repeats)
    }
}

#[cfg(test)]
mod tests;
