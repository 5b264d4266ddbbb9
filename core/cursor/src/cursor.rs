//! The acknowledgement state of one subscription.

use std::collections::BTreeMap;
use std::ops::Bound;

use hulse_events::CursorProperty;
use hulse_model::{AckSet, Position};

use crate::ack::AckError;
use crate::changes::Changes;
use crate::entry_ranges::EntryRanges;
use crate::position_set::{PositionSet, Run};
use crate::spans::{self, Span};

/// Maximum number of messages in a batch. Larger ack sets are rejected.
pub const BATCH_MESSAGES_MAX: u32 = 1 << 20;

/// The mark-delete position, the individually acknowledged entries after it, and the remaining
/// messages of partially acknowledged batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) mark_delete: Position,
    /// All positions are after the mark-delete position.
    pub(crate) individually_acked: PositionSet,
    /// Fully acknowledged ledgers not yet expanded into `individually_acked`. Non-empty only
    /// between [`Cursor::restore`] and [`Cursor::clamp`].
    pub(crate) spans: Box<[Span]>,
    /// No set is empty. All positions are after the mark-delete position and not in
    /// `individually_acked`.
    pub(crate) partial: BTreeMap<Position, AckSet>,
    /// Total size of the sets in `partial`, in words.
    pub(crate) partial_words: usize,
    pub(crate) properties: BTreeMap<String, i64>,
    pub(crate) string_properties: BTreeMap<String, String>,
    pub(crate) pending_acks: Option<Box<crate::pending_acks::PendingAcks>>,
    /// Derived from `properties`.
    pub(crate) trimmed: Option<Box<crate::trimmed_acks::TrimmedAcks>>,
    pub(crate) changes: Changes,
    pub(crate) save_state: SaveState,
}

/// Bookkeeping for snapshots and deltas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SaveState {
    /// Sequence number of the last record taken or restored.
    pub sequence: u64,
    /// The next record has to be a snapshot.
    pub snapshot_due: bool,
    /// Size of the last snapshot.
    pub snapshot_bytes: usize,
    /// Total size of the deltas since the last snapshot.
    pub deltas_bytes: usize,
    /// The cursor is never persisted.
    pub is_non_durable: bool,
}

impl Cursor {
    /// Creates a durable cursor at `mark_delete` (see [`EntryRanges::start`] and
    /// [`EntryRanges::end`]). The cursor is not dirty: persist its initial state with
    /// [`Cursor::snapshot_bytes`].
    #[must_use]
    pub fn at(mark_delete: Position) -> Cursor {
        Cursor {
            mark_delete,
            individually_acked: PositionSet::default(),
            spans: Box::default(),
            partial: BTreeMap::new(),
            partial_words: 0,
            properties: BTreeMap::new(),
            string_properties: BTreeMap::new(),
            pending_acks: None,
            trimmed: None,
            changes: Changes::default(),
            save_state: SaveState::default(),
        }
    }

    /// Creates a non-durable cursor, which never has a record to save.
    #[must_use]
    pub fn non_durable(mark_delete: Position) -> Cursor {
        let mut cursor = Cursor::at(mark_delete);
        cursor.save_state.is_non_durable = true;
        cursor
    }

    /// The mark-delete position and the properties, without what they say about the entries after it.
    #[must_use]
    pub fn outline(mut self) -> Cursor {
        self.forget_trimmed(Position::EARLIEST, Position::LATEST);
        self.properties
            .retain(|key, _| !CursorProperty::Failed.matches(key));
        Cursor {
            properties: self.properties,
            string_properties: self.string_properties,
            ..Cursor::at(self.mark_delete)
        }
    }

    /// Whether the cursor is persisted.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        !self.save_state.is_non_durable
    }

    /// The mark-delete position: every entry at or before it is acknowledged.
    #[must_use]
    pub fn mark_delete(&self) -> Position {
        self.mark_delete
    }

    /// Whether the whole entry is acknowledged.
    #[must_use]
    pub fn is_acked(&self, position: Position) -> bool {
        position <= self.mark_delete || self.individually_acked.contains(position)
    }

    /// The remaining messages of a partially acknowledged batch. `None` if the entry is
    /// acknowledged fully or not at all (see [`Cursor::is_acked`]).
    #[must_use]
    pub fn remaining(&self, position: Position) -> Option<&AckSet> {
        self.partial.get(&position)
    }

    /// The partially acknowledged batches after a position, each with its remaining messages.
    pub fn partially_acked(&self, after: Position) -> impl Iterator<Item = (Position, &AckSet)> {
        let following = self
            .partial
            .range((Bound::Excluded(after), Bound::Unbounded));
        following.map(|(position, left)| (*position, left))
    }

    /// The first entry after `after` that is not fully acknowledged.
    #[must_use]
    pub fn next_unacked(&self, ranges: &EntryRanges, after: Position) -> Option<Position> {
        let mut candidate = ranges.next_valid(after.max(self.mark_delete))?;
        loop {
            let entry = self.individually_acked.next_absent(candidate);
            let last = ranges.last_of(candidate.ledger)?;
            if entry <= last {
                return Some(Position::new(candidate.ledger, entry));
            }
            candidate = ranges.next_valid(Position::new(candidate.ledger, last))?;
        }
    }

    /// The number of entries that are not fully acknowledged. Exact provided that [`Cursor::clamp`]
    /// was called after restoring and after each trim.
    #[must_use]
    pub fn backlog(&self, ranges: &EntryRanges) -> u64 {
        let following = ranges
            .last()
            .map_or(0, |last| ranges.count(self.mark_delete, last));
        following.saturating_sub(self.individually_acked.count())
    }

    /// The number of individually acknowledged entries after the mark-delete position.
    #[must_use]
    pub fn individually_acked_count(&self) -> u64 {
        self.individually_acked.count()
    }

    /// The individually acknowledged entries after the mark-delete position.
    #[must_use]
    pub fn individually_acked(&self) -> &PositionSet {
        &self.individually_acked
    }

    /// Whether an entry after this unacknowledged one is acknowledged.
    #[must_use]
    pub fn has_acks_after(&self, position: Position) -> bool {
        let mut later = self
            .individually_acked
            .ledgers()
            .range(position.ledger + 1..);
        self.individually_acked.next_present(position).is_some() || later.next().is_some()
    }

    /// The runs of individually acknowledged entries, in order.
    pub fn acked_runs(&self) -> impl Iterator<Item = Run> + '_ {
        self.individually_acked.runs()
    }

    /// The runs of entries that are not fully acknowledged, in order, including those after the
    /// last ack.
    pub fn holes<'a>(&'a self, ranges: &'a EntryRanges) -> impl Iterator<Item = Run> + 'a {
        self.holes_after(ranges, self.mark_delete)
    }

    /// Like `holes`, restricted to entries after a position.
    pub fn holes_after<'a>(
        &'a self,
        ranges: &'a EntryRanges,
        after: Position,
    ) -> impl Iterator<Item = Run> + 'a {
        let mut from = after.max(self.mark_delete);
        std::iter::from_fn(move || {
            let first = self.next_unacked(ranges, from)?;
            let end = ranges.last_of(first.ledger)?;
            let last = self
                .individually_acked
                .next_present(first)
                .map_or(end, |present| end.min(present - 1));
            from = Position::new(first.ledger, last);
            Some(Run {
                ledger: first.ledger,
                first: first.entry,
                last,
            })
        })
    }

    /// Reconciles the cursor with the existing entries. Call this after restoring and after each
    /// trim.
    ///
    /// A mark-delete position after the last entry moves back to that entry. One in a trimmed
    /// ledger moves to just before the first entry, or to the last entry ever stored if none is
    /// left. Acks of entries that do not exist are dropped.
    pub fn clamp(&mut self, ranges: &EntryRanges) {
        let end = ranges.end();
        for span in std::mem::take(&mut self.spans) {
            spans::expand(&span, ranges, &mut self.individually_acked);
            // The ledgers after the span were lost. Replace the saved span so that it cannot cover
            // entries stored later.
            if *span.end() >= end.ledger {
                self.require_snapshot();
            }
        }
        // If no entries are known, keep the mark-delete position unless it is `LATEST`. This
        // assumes future ledger ids are higher.
        let known = end > Position::EARLIEST || self.mark_delete.ledger == i64::MAX;
        let lost = known && self.mark_delete > end;
        if lost {
            self.mark_delete = end;
        }
        match ranges.first() {
            Some(first) if self.mark_delete.ledger < first.ledger => {
                self.mark_delete = first.before()
            }
            None if known => self.mark_delete = end,
            _ => {}
        }
        self.prune_to_mark_delete();
        let dropped = self
            .individually_acked
            .retain_existing(|ledger| ranges.last_of(ledger));
        let sets = self.partial.len();
        self.partial.retain(|position, _| {
            ranges.contains(*position) && !self.individually_acked.contains(*position)
        });
        self.recount_partial_words();
        self.changes.prune(self.mark_delete);
        // Saved acks of lost entries would apply to new entries stored at the same positions, so
        // the next record must replace the saved state.
        if lost || dropped > 0 || self.partial.len() < sets {
            self.require_snapshot();
        }
        self.advance(ranges);
    }

    /// Moves the cursor to `mark_delete` and discards all individual and batch index acks.
    /// Properties are kept.
    pub fn reset(&mut self, mark_delete: Position) {
        self.mark_delete = mark_delete;
        self.individually_acked = PositionSet::default();
        self.spans = Box::default();
        self.partial.clear();
        self.partial_words = 0;
        self.require_snapshot();
    }

    /// Marks all entries before `target` as acknowledged and all others as unacknowledged. If the
    /// target entry exists, `remaining` selects its unacknowledged messages. A target after the
    /// last entry acknowledges all existing entries.
    ///
    /// # Errors
    /// If the ack set exceeds the maximum batch size. The cursor is unchanged.
    pub fn seek(
        &mut self,
        ranges: &EntryRanges,
        target: Position,
        remaining: Option<&AckSet>,
    ) -> Result<(), AckError> {
        let first = ranges.at_or_after(target);
        let part = remaining.filter(|set| first == Some(target) && !set.is_empty());
        if part.is_some_and(|set| set.length() > u64::from(BATCH_MESSAGES_MAX)) {
            return Err(AckError::SetTooLarge { position: target });
        }
        self.reset(first.map_or_else(|| ranges.end(), Position::before));
        if let Some(set) = part {
            self.set_partial(target, set.clone());
        }
        Ok(())
    }

    /// Advances the mark-delete position over contiguous acknowledged entries. Returns whether it
    /// moved.
    pub(crate) fn advance(&mut self, ranges: &EntryRanges) -> bool {
        let mut moved = false;
        while let Some(next) = ranges.next_valid(self.mark_delete) {
            let absent = self.individually_acked.next_absent(next);
            if absent == next.entry {
                break;
            }
            self.mark_delete = Position::new(next.ledger, absent - 1);
            self.individually_acked.remove_to(self.mark_delete);
            moved = true;
        }
        if moved {
            self.prune_to_mark_delete();
            if self.is_durable() {
                self.changes.mark_delete_moved(self.mark_delete);
            }
        }
        moved
    }

    /// Drops acks that the mark-delete position covers. Returns the number of fully acknowledged
    /// entries dropped.
    pub(crate) fn prune_to_mark_delete(&mut self) -> u64 {
        while let Some(first) = self.partial.first_entry()
            && *first.key() <= self.mark_delete
        {
            let words = first.remove().words().len();
            // During a restore the words have not been counted yet.
            self.partial_words = self.partial_words.saturating_sub(words);
        }
        self.individually_acked.remove_to(self.mark_delete)
    }

    /// Replaces the stored ack set of a batch.
    pub(crate) fn set_partial(&mut self, position: Position, set: AckSet) {
        self.partial_words += set.words().len();
        if let Some(before) = self.partial.insert(position, set) {
            self.partial_words -= before.words().len();
        }
    }

    /// Needed after bulk changes to `partial`.
    pub(crate) fn recount_partial_words(&mut self) {
        self.partial_words = self.partial.values().map(|set| set.words().len()).sum();
    }

    /// The persisted part of the cursor, for comparisons.
    pub(crate) fn state(&self) -> impl PartialEq + std::fmt::Debug + '_ {
        (
            self.mark_delete,
            &self.individually_acked,
            &self.spans,
            &self.partial,
            &self.properties,
            &self.string_properties,
        )
    }

    pub(crate) fn require_snapshot(&mut self) {
        self.changes = Changes::default();
        self.save_state.snapshot_due = self.is_durable();
    }
}
