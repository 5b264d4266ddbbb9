//! Block-wise operations on two entry sets: union, difference and searching for common gaps.

use crate::block::{BLOCK, Block};
use crate::codec::{CursorError, Reader, put_entry_set, put_number, put_signed};
use crate::entry_set::{EntrySet, Part};
use crate::position_set::PositionSet;
use bytes::{Bytes, BytesMut};
use hulse_model::Position;

impl PositionSet {
    /// Adds all entries of another set.
    pub fn merge(&mut self, other: &PositionSet) {
        for (ledger, set) in other.ledgers() {
            self.merge_ledger(*ledger, set);
        }
    }

    /// The number of entries after `after` that are in this set but not in `other`.
    #[must_use]
    pub fn difference_count(&self, after: Position, other: &PositionSet) -> u64 {
        let empty = EntrySet::default();
        let sets = self.ledgers().range(after.ledger..);
        let counts = sets.map(|(ledger, set)| {
            let from = match *ledger == after.ledger {
                true => after.entry.saturating_add(1).max(0),
                false => 0,
            };
            let other = other.ledgers().get(ledger).unwrap_or(&empty);
            set.difference_count(from, other)
        });
        counts.sum()
    }

    /// The lowest entry id at or after `from`, in the same ledger, that is in neither set.
    #[must_use]
    pub fn next_absent_in_both(&self, other: &PositionSet, from: Position) -> i64 {
        match (
            self.ledgers().get(&from.ledger),
            other.ledgers().get(&from.ledger),
        ) {
            (Some(one), Some(other)) => one.next_absent_in_both(other, from.entry),
            (Some(one), None) | (None, Some(one)) => one.next_absent(from.entry),
            (None, None) => from.entry,
        }
    }

    /// Encodes the set as `number ledgers, each: signed id, entry set` (see `codec`).
    pub fn write(&self, out: &mut BytesMut) {
        put_number(out, self.ledgers().len() as u64);
        for (ledger, set) in self.ledgers() {
            put_signed(out, *ledger);
            put_entry_set(out, set);
        }
    }

    /// Decodes the output of [`PositionSet::write`].
    ///
    /// # Errors
    /// If the data is malformed.
    pub fn read(bytes: &Bytes) -> Result<PositionSet, CursorError> {
        let mut reader = Reader::new(bytes);
        let mut all = PositionSet::default();
        for _ in 0..reader.number("ledgers")? {
            let ledger = reader.signed("ledger")?;
            all.union(ledger, reader.entry_set("entries")?);
        }
        reader.end()?;
        Ok(all)
    }
}

impl EntrySet {
    /// Adds all ids of another set.
    pub(crate) fn merge(&mut self, other: &EntrySet) {
        for part in other.parts() {
            match part {
                Part::Run { first, last } => drop(self.insert(first, last)),
                Part::Bits { base, block } => self.merge_block(base, block),
            }
        }
    }

    /// The number of ids at or after `from` that are in this set but not in `other`.
    fn difference_count(&self, from: i64, other: &EntrySet) -> u64 {
        let mut count = 0;
        for part in self.parts() {
            match part {
                Part::Run { first, last } => {
                    let first = first.max(from);
                    if first <= last {
                        count += (last - first + 1).unsigned_abs() - other.count_in(first, last);
                    }
                }
                Part::Bits { base, block } if base + BLOCK > from => {
                    let mut excluded = other.block_at(base);
                    if from > base {
                        excluded.insert(0, (from - base - 1) as usize);
                    }
                    let words = block.words().iter().zip(excluded.words());
                    let left = words.map(|(word, excluded)| (word & !excluded).count_ones());
                    count += u64::from(left.sum::<u32>());
                }
                Part::Bits { .. } => {}
            }
        }
        count
    }

    /// The number of ids in `first..=last` that are in the set.
    fn count_in(&self, first: i64, last: i64) -> u64 {
        let mut count = 0;
        for part in self.parts_from(first) {
            match part {
                Part::Run { first: from, .. } if from > last => break,
                Part::Bits { base, .. } if base > last => break,
                Part::Run {
                    first: from,
                    last: to,
                } => {
                    let (from, to) = (from.max(first), to.min(last));
                    count += (to - from + 1).max(0).unsigned_abs();
                }
                Part::Bits { base, block } if first <= base && base + BLOCK - 1 <= last => {
                    count += block.count();
                }
                Part::Bits { base, block } => {
                    let (from, to) = (first.max(base), last.min(base + BLOCK - 1));
                    if from <= to {
                        let mut part = block.clone();
                        count += part.remove((from - base) as usize, (to - base) as usize);
                    }
                }
            }
        }
        count
    }

    /// The set's bitmap for the block that starts at `base`.
    fn block_at(&self, base: i64) -> Box<Block> {
        let mut found = Block::empty();
        for part in self.parts_from(base) {
            match part {
                Part::Run { first, last } => {
                    let (first, last) = (first.max(base), last.min(base + BLOCK - 1));
                    if first >= base + BLOCK {
                        break;
                    }
                    if first <= last {
                        found.insert((first - base) as usize, (last - base) as usize);
                    }
                }
                Part::Bits { base: at, block } => {
                    if at == base {
                        found.merge(block);
                    }
                    if at >= base {
                        break;
                    }
                }
            }
        }
        found
    }

    /// The lowest id at or after `from` that is in neither set.
    fn next_absent_in_both(&self, other: &EntrySet, mut from: i64) -> i64 {
        loop {
            let absent = other.next_absent(self.next_absent(from));
            if absent == self.next_absent(absent) {
                return absent;
            }
            // Two bitmaps could alternate at every id, so search them word by word.
            from = match (self.bits_of(absent), other.bits_of(absent)) {
                (Some((base, one)), Some((_, other))) => {
                    match one.next_absent_in_both(other, (absent - base) as usize) {
                        Some(at) => return base + at as i64,
                        None => base + BLOCK,
                    }
                }
                _ => absent,
            };
        }
    }
}

#[cfg(test)]
mod tests;
