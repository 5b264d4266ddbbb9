//! A cursor's position among trimmed entries, which still exist in the compacted ledger.
//!
//! The mark-delete position cannot be before the log's first entry. A cursor that is has the real
//! position in its properties, where only consumers with `readCompacted` look for it.

use crate::compaction::baseline::Baseline;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::compaction::CompactedLedger;
use hulse_model::Position;

const LEDGER: &str = "hulse.compacted.ledger";
const ENTRY: &str = "hulse.compacted.entry";
const SINCE: &str = "hulse.compacted.since";

/// Where a consumer resumes in the compacted ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumePoint {
    /// Entries up to here are acknowledged.
    pub after: Position,
    /// After a seek by time, so are trimmed entries that were published earlier.
    pub since_ms: Option<u64>,
}

impl ResumePoint {
    /// Directly after a position.
    #[must_use]
    pub fn after(after: Position) -> ResumePoint {
        let since_ms = None;
        ResumePoint { after, since_ms }
    }

    /// The one in a cursor's properties.
    #[must_use]
    pub fn of(cursor: &Cursor) -> Option<ResumePoint> {
        let get = |name| cursor.properties().get(name).copied();
        Some(ResumePoint {
            after: Position::new(get(LEDGER)?, get(ENTRY)?),
            since_ms: get(SINCE).map(i64::cast_unsigned),
        })
    }

    pub(crate) fn store(point: Option<ResumePoint>, cursor: &mut Cursor) {
        cursor.forget_trimmed(
            Position::EARLIEST,
            point.map_or(Position::LATEST, |point| point.after),
        );
        cursor.set_property(LEDGER, point.map(|point| point.after.ledger));
        cursor.set_property(ENTRY, point.map(|point| point.after.entry));
        let since_ms = point.and_then(|point| point.since_ms);
        cursor.set_property(SINCE, since_ms.map(u64::cast_signed));
    }

    /// Records where a cursor was created or moved to, if compacted messages follow that the log no
    /// longer has.
    pub fn place(
        self,
        cursor: &mut Cursor,
        entry_ranges: &EntryRanges,
        compacted: Option<&CompactedLedger>,
    ) {
        let last = compacted.and_then(|compacted| compacted.summary.last);
        let has_trimmed_values = last.is_some_and(|last| {
            self.after < last.position.min(entry_ranges.start())
                && self.since_ms <= Some(last.publish_time_ms)
        });
        let mut may_have_trimmed_tombstones = false;
        if let Some(compacted) = compacted {
            Baseline::resume(cursor, self.after, entry_ranges);
            let needed_after = Baseline::of(cursor, entry_ranges)
                .position()
                .max(self.after);
            let last_time_ms = compacted
                .summary
                .last_tombstone
                .map(|last| last.publish_time_ms);
            may_have_trimmed_tombstones = needed_after
                < compacted.summary.horizon.min(entry_ranges.start())
                && self.since_ms <= last_time_ms;
        }
        let is_needed = has_trimmed_values || may_have_trimmed_tombstones;
        cursor.forget_trimmed(Position::EARLIEST, Position::LATEST);
        ResumePoint::store(is_needed.then_some(self), cursor);
    }
}
