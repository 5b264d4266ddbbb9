//! The acks of entries that only the compacted ledger still has. The mark-delete position cannot be
//! before the log's first entry, so they are kept apart from the others, and stored as properties:
//!
//! | Name after the prefix | Meaning |
//! | --- | --- |
//! | `LEDGER:ENTRY:LEDGER:ENTRY` | The last entry of an acknowledged range, and the one before it |
//! | `LEDGER:ENTRY:INDEX` | The value is that word of a batch's ack set |

use crate::Cursor;
use crate::cursor::BATCH_MESSAGES_MAX;
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

const PREFIX: &str = "hulse.compacted.acked.";

/// The acknowledged ranges and partly acknowledged batches among trimmed entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrimmedAcks {
    /// The last entry of each range, and the one before the range. No two overlap.
    ranges: BTreeMap<Position, Position>,
    /// The messages that remain of each batch.
    partial: BTreeMap<Position, AckSet>,
}

impl TrimmedAcks {
    pub(crate) fn restore(properties: &BTreeMap<String, i64>) -> Option<Box<TrimmedAcks>> {
        let (mut acks, mut words) = (TrimmedAcks::default(), BTreeMap::<_, Vec<i64>>::new());
        for (name, value) in properties {
            let numbers = name.strip_prefix(PREFIX).unwrap_or_default().split(':');
            match Vec::from_iter(numbers.flat_map(str::parse::<i64>))[..] {
                [ledger, entry, before_ledger, before_entry] => {
                    let before = Position::new(before_ledger, before_entry);
                    acks.ranges.insert(Position::new(ledger, entry), before);
                }
                [ledger, entry, index]
                    if (0..i64::from(BATCH_MESSAGES_MAX / 64)).contains(&index) =>
                {
                    let words = words.entry(Position::new(ledger, entry)).or_default();
                    words.resize(words.len().max(index as usize + 1), 0);
                    words[index as usize] = *value;
                }
                _ => {}
            }
        }
        let sets = words
            .into_iter()
            .map(|(at, words)| (at, AckSet::from_wire(&words)));
        acks.partial = sets.collect();
        (acks.count() > 0).then(|| Box::new(acks))
    }

    /// The number of ranges and batches.
    #[must_use]
    pub fn count(&self) -> usize {
        self.ranges.len() + self.partial.len()
    }

    /// Whether the whole entry is acknowledged.
    #[must_use]
    pub fn is_acked(&self, position: Position) -> bool {
        let next = self.ranges.range(position..).next();
        next.is_some_and(|(_, before)| *before < position)
    }

    /// The remaining messages of a partly acknowledged batch.
    #[must_use]
    pub fn remaining(&self, position: Position) -> Option<&AckSet> {
        self.partial.get(&position)
    }
}

impl Cursor {
    /// `None` if there are none.
    #[must_use]
    pub fn trimmed_acks(&self) -> Option<&TrimmedAcks> {
        self.trimmed.as_deref()
    }

    /// Acknowledges the trimmed entries after `after` up to `last`.
    pub fn ack_trimmed(&mut self, after: Position, last: Position) {
        let ranges = &self.trimmed.get_or_insert_default().ranges;
        let continued = ranges
            .range(last..)
            .next()
            .filter(|(_, before)| **before <= last);
        let last = continued.map_or(last, |(end, _)| *end);
        let joined = ranges.range(after.min(last)..=last).next();
        let after = joined.map_or(after, |(_, before)| after.min(*before));
        self.forget_trimmed(after, last);
        self.trimmed
            .get_or_insert_default()
            .ranges
            .insert(last, after);
        self.set_property(&format!("{PREFIX}{last}:{after}"), Some(0));
    }

    /// Acknowledges the messages of a trimmed batch that are not in `left`.
    pub fn ack_trimmed_partly(&mut self, position: Position, mut left: AckSet) {
        if let Some(before) = self.trimmed_acks().and_then(|all| all.remaining(position)) {
            left.intersect(before);
        }
        if left.is_empty() {
            return self.ack_trimmed(position.before(), position);
        }
        self.forget_trimmed(position.before(), position);
        for (index, word) in left.to_wire().into_iter().enumerate() {
            self.set_property(&format!("{PREFIX}{position}:{index}"), Some(word));
        }
        self.trimmed
            .get_or_insert_default()
            .partial
            .insert(position, left);
    }

    /// Drops the ranges and batches that end after `after` and at or before `up_to`.
    pub fn forget_trimmed(&mut self, after: Position, up_to: Position) {
        let Some(mut acks) = self.trimmed.take() else {
            return;
        };
        let range = (Excluded(after), Included(up_to.max(after)));
        for (last, before) in acks.ranges.extract_if(range, |_, _| true) {
            self.set_property(&format!("{PREFIX}{last}:{before}"), None);
        }
        for (position, left) in acks.partial.extract_if(range, |_, _| true) {
            for index in 0..left.to_wire().len() {
                self.set_property(&format!("{PREFIX}{position}:{index}"), None);
            }
        }
        self.trimmed = (acks.count() > 0).then_some(acks);
    }
}
