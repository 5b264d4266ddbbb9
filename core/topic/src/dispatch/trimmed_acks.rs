//! The acks after a cursor's resume point, of entries that only the compacted ledger still has.
//!
//! The cursor counts those entries as acknowledged, so the acks are kept in its properties:
//!
//! | Name after the prefix | Meaning |
//! | --- | --- |
//! | `LEDGER:ENTRY:LEDGER:ENTRY` | The last entry of an acknowledged range, and the one before it |
//! | `LEDGER:ENTRY:INDEX` | The value is that word of a batch's ack set |

use hulse_cursor::Cursor;
use hulse_model::{AckSet, Position};

const PREFIX: &str = "hulse.compacted.acked.";

/// An ack that needs more properties holds only until the consumer reconnects.
const PROPERTIES_MAX: usize = 256;

enum Stored {
    RangeAfter(Position),
    Word(usize, i64),
}

fn stored(cursor: &Cursor) -> impl Iterator<Item = (&String, Position, Stored)> {
    cursor.properties().iter().filter_map(|(name, value)| {
        let mut numbers = name.strip_prefix(PREFIX)?.split(':').flat_map(str::parse);
        let last = Position::new(numbers.next()?, numbers.next()?);
        let ack = match (numbers.next()?, numbers.next()) {
            (ledger, Some(entry)) => Stored::RangeAfter(Position::new(ledger, entry)),
            (index, None) => Stored::Word(index.try_into().ok()?, *value),
        };
        Some((name, last, ack))
    })
}

pub(super) fn is_acked(cursor: &Cursor, position: Position) -> bool {
    stored(cursor).any(|(_, last, ack)| {
        matches!(ack, Stored::RangeAfter(after) if after < position && position <= last)
    })
}

/// The unacknowledged messages of a batch; `None` means all.
pub(super) fn remaining(cursor: &Cursor, position: Position) -> Option<AckSet> {
    let mut words = Vec::new();
    for (_, _, ack) in stored(cursor).filter(|(_, at, _)| *at == position) {
        if let Stored::Word(index @ ..PROPERTIES_MAX, word) = ack {
            words.push((index, word));
        }
    }
    words.sort_unstable();
    let words = Vec::from_iter(words.into_iter().map(|(_, word)| word));
    (!words.is_empty()).then(|| AckSet::from_wire(&words))
}

/// Acknowledges the entries after `after` up to `last`.
pub(super) fn ack_range(cursor: &mut Cursor, mut after: Position, last: Position) {
    let from = after;
    for (_, _, ack) in stored(cursor).filter(|(_, at, _)| from < *at && *at <= last) {
        if let Stored::RangeAfter(earlier) = ack {
            after = after.min(earlier);
        }
    }
    remove(cursor, |at| from < at && at <= last);
    if stored(cursor).count() < PROPERTIES_MAX {
        cursor.set_property(&format!("{PREFIX}{last}:{after}"), Some(0));
    }
}

/// Acknowledges the messages of a batch that are not in `left`.
pub(super) fn ack_partly(cursor: &mut Cursor, position: Position, mut left: AckSet) {
    if let Some(before) = remaining(cursor, position) {
        left.intersect(&before);
    }
    remove(cursor, |at| at == position);
    if stored(cursor).count() + left.words().len() <= PROPERTIES_MAX {
        for (index, word) in left.to_wire().into_iter().enumerate() {
            cursor.set_property(&format!("{PREFIX}{position}:{index}"), Some(word));
        }
    }
}

pub(super) fn remove_up_to(cursor: &mut Cursor, up_to: Position) {
    remove(cursor, |at| at <= up_to);
}

fn remove(cursor: &mut Cursor, is_removed: impl Fn(Position) -> bool) {
    let removed = stored(cursor).filter(|(_, at, _)| is_removed(*at));
    for name in Vec::from_iter(removed.map(|(name, ..)| name.clone())) {
        cursor.set_property(&name, None);
    }
}
