//! Which tombstones of the compacted ledger a cursor's consumers receive.
//!
//! A consumer that starts on a compacted ledger never sees the values that its tombstones delete. It can
//! have those that later tombstones delete. The position between the two is the cursor's *baseline*. It is
//! set at the first read, kept in the cursor's properties, and only ever lowered.

use crate::dispatch::resume_point::ResumePoint;
use hulse_compaction::Record;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::compaction::{CompactedSummary, LastCompacted};
use hulse_model::Position;

const LEDGER: &str = "hulse.compacted.baseline.ledger";
const ENTRY: &str = "hulse.compacted.baseline.entry";

/// Consumers receive the tombstones after this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Baseline(Position);

impl Baseline {
    /// That of a cursor whose consumers have no values.
    const UNSET: Baseline = Baseline(Position::LATEST);

    pub fn of(cursor: &Cursor, ranges: &EntryRanges) -> Baseline {
        if let Some(position) = stored(cursor) {
            return Baseline(position);
        }
        if !cursor.is_durable() {
            return Baseline::UNSET;
        }
        // It may have been read without `readCompacted`, on an older release or on Apache Pulsar.
        match ResumePoint::of(cursor) {
            Some(point) if point.after.ledger >= 0 => Baseline(point.after),
            None if cursor.mark_delete() > ranges.start() => Baseline(cursor.mark_delete()),
            _ => Baseline::UNSET,
        }
    }

    /// Makes a cursor's consumers receive at least the tombstones after `position`. Returns whether that
    /// has changed the cursor.
    pub fn lower(cursor: &mut Cursor, position: Position) -> bool {
        let is_lower = stored(cursor).is_none_or(|baseline| position < baseline);
        if is_lower {
            cursor.set_property(LEDGER, Some(position.ledger));
            cursor.set_property(ENTRY, Some(position.entry));
        }
        is_lower
    }

    /// Call when a cursor is put directly after a position. Unless that is the earliest, its client may be
    /// resuming with the values that it has read before.
    pub fn resume(cursor: &mut Cursor, after: Position, ranges: &EntryRanges) {
        if after.ledger >= 0 {
            Baseline::lower(cursor, after.min(ranges.end()));
        }
    }

    pub fn position(self) -> Position {
        self.0
    }

    /// What the consumers receive of a record.
    pub fn view_of(self, record: Record) -> Option<Record> {
        if record.position > self.0 {
            Some(record)
        } else {
            record.without_tombstones()
        }
    }

    /// The last message that they receive from a compacted ledger.
    pub fn last_message(self, summary: &CompactedSummary) -> Option<LastCompacted> {
        let tombstone = summary.last_tombstone.filter(|last| last.position > self.0);
        let candidates = summary.last.into_iter().chain(tombstone);
        candidates.max_by_key(|last| (last.position, last.batch_index))
    }
}

fn stored(cursor: &Cursor) -> Option<Position> {
    let get = |name| cursor.properties().get(name).copied();
    Some(Position::new(get(LEDGER)?, get(ENTRY)?))
}
