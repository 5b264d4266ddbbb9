//! A compact queue for the tail of the waiting entries of one hash: about six bytes per entry
//! instead of a hundred. A stuck key therefore blocks other keys much later.

use super::queues::EntrySize;
use hulse_model::{Position, varint};
use std::collections::VecDeque;

/// A FIFO queue in position order.
#[derive(Debug)]
pub(in crate::dispatch) struct PackedQueue {
    /// Four varints per entry: ledger and entry id relative to the previous entry, bytes, messages.
    packed: VecDeque<u8>,
    /// The delta base of the first entry.
    previous: Position,
    last: Position,
    len: usize,
}

/// Reads entries from bytes.
struct Decoder<I> {
    bytes: I,
    previous: Position,
}

impl Default for PackedQueue {
    fn default() -> PackedQueue {
        PackedQueue {
            packed: VecDeque::new(),
            previous: Position::new(0, 0),
            last: Position::new(0, 0),
            len: 0,
        }
    }
}

impl PackedQueue {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn first(&self) -> Option<Position> {
        self.iter().next().map(|(position, _)| position)
    }

    /// Whether `position` is after all queued entries.
    pub fn ends_before(&self, position: Position) -> bool {
        self.last < position
    }

    /// `position` must be after all queued entries.
    pub fn push(&mut self, position: Position, size: EntrySize) {
        let entry = match position.ledger == self.last.ledger {
            true => position.entry - self.last.entry,
            false => position.entry,
        };
        self.put((position.ledger - self.last.ledger).unsigned_abs());
        self.put(entry.unsigned_abs());
        self.put(u64::from(size.bytes));
        self.put(u64::from(size.messages));
        self.last = position;
        self.len += 1;
    }

    pub fn pop(&mut self) -> Option<(Position, EntrySize)> {
        let bytes = std::iter::from_fn(|| self.packed.pop_front());
        let previous = self.previous;
        let (position, size) = Decoder { bytes, previous }.next()?;
        self.previous = position;
        self.len -= 1;
        if self.packed.capacity() > 64 + 4 * self.packed.len() {
            self.packed.shrink_to(2 * self.packed.len());
        }
        Some((position, size))
    }

    pub fn iter(&self) -> impl Iterator<Item = (Position, EntrySize)> + '_ {
        Decoder {
            bytes: self.packed.iter().copied(),
            previous: self.previous,
        }
    }

    pub fn contains(&self, position: Position) -> bool {
        !self.ends_before(position)
            && self
                .iter()
                .find(|(at, _)| *at >= position)
                .is_some_and(|(at, _)| at == position)
    }

    fn put(&mut self, number: u64) {
        self.packed.extend(varint::encode(number));
    }
}

impl<I: Iterator<Item = u8>> Decoder<I> {
    fn varint(&mut self) -> Option<u64> {
        varint::decode(|| self.bytes.next())
    }
}

impl<I: Iterator<Item = u8>> Iterator for Decoder<I> {
    type Item = (Position, EntrySize);

    fn next(&mut self) -> Option<(Position, EntrySize)> {
        let ledgers = self.varint()?.cast_signed();
        let entry = self.varint()?.cast_signed();
        let position = match ledgers {
            0 => Position::new(self.previous.ledger, self.previous.entry + entry),
            _ => Position::new(self.previous.ledger + ledgers, entry),
        };
        let (bytes, messages) = (self.varint()?, self.varint()?);
        self.previous = position;
        let size = EntrySize {
            bytes: u32::try_from(bytes).ok()?,
            messages: u32::try_from(messages).ok()?,
        };
        Some((position, size))
    }
}

#[cfg(test)]
mod tests;
