//! Entries of one slot that wait far behind its first ones, packed: about six bytes each, where those at hand take a hundred.
//! So a key whose consumer is stuck holds up the others much later.

use super::waiting::Size;
use hulse_model::{Position, number};
use std::collections::VecDeque;

/// In the order of the topic: put in at the end, taken out at the beginning.
#[derive(Debug)]
pub(in crate::dispatch) struct Far {
    /// Of each entry: how far its ledger and its entry are from those of the one before, its bytes and its messages.
    packed: VecDeque<u8>,
    /// The one before the first.
    before: Position,
    last: Position,
    len: usize,
}

/// Reads entries from bytes.
struct Unpacked<I> {
    bytes: I,
    before: Position,
}

impl Default for Far {
    fn default() -> Far {
        Far {
            packed: VecDeque::new(),
            before: Position::new(0, 0),
            last: Position::new(0, 0),
            len: 0,
        }
    }
}

impl Far {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn first(&self) -> Option<Position> {
        self.iter().next().map(|(position, _)| position)
    }

    /// Whether this one comes after all others.
    pub fn is_before(&self, position: Position) -> bool {
        self.last < position
    }

    /// It comes after all others.
    pub fn push(&mut self, position: Position, size: Size) {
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

    pub fn pop(&mut self) -> Option<(Position, Size)> {
        let bytes = std::iter::from_fn(|| self.packed.pop_front());
        let before = self.before;
        let first = Unpacked { bytes, before }.next()?;
        self.before = first.0;
        self.len -= 1;
        if self.packed.capacity() > 64 + 4 * self.packed.len() {
            self.packed.shrink_to(2 * self.packed.len());
        }
        Some(first)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Position, Size)> + '_ {
        Unpacked {
            bytes: self.packed.iter().copied(),
            before: self.before,
        }
    }

    pub fn contains(&self, position: Position) -> bool {
        !self.is_before(position)
            && self
                .iter()
                .find(|(at, _)| *at >= position)
                .is_some_and(|(at, _)| at == position)
    }

    fn put(&mut self, number: u64) {
        self.packed.extend(number::bytes_of(number));
    }
}

impl<I: Iterator<Item = u8>> Unpacked<I> {
    fn number(&mut self) -> Option<u64> {
        number::read(|| self.bytes.next())
    }
}

impl<I: Iterator<Item = u8>> Iterator for Unpacked<I> {
    type Item = (Position, Size);

    fn next(&mut self) -> Option<(Position, Size)> {
        let ledgers = self.number()?.cast_signed();
        let entry = self.number()?.cast_signed();
        let position = match ledgers {
            0 => Position::new(self.before.ledger, self.before.entry + entry),
            _ => Position::new(self.before.ledger + ledgers, entry),
        };
        let (bytes, messages) = (self.number()?, self.number()?);
        self.before = position;
        let size = Size {
            bytes: u32::try_from(bytes).ok()?,
            messages: u32::try_from(messages).ok()?,
        };
        Some((position, size))
    }
}

#[cfg(test)]
#[path = "far_tests.rs"]
mod tests;
