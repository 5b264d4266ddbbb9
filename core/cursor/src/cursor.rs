//! What one subscription has acknowledged of a topic.

use std::collections::BTreeMap;
use std::ops::Bound;

use hulse_model::{AckSet, Position};

use crate::ack::AckError;
use crate::changes::Changes;
use crate::entry_ranges::EntryRanges;
use crate::position_set::{PositionSet, Run};
use crate::spans::{self, Span};

/// Messages a batch can have here: larger ack sets are refused.
pub const BATCH_MESSAGES_MAX: u32 = 1 << 20;

/// The mark (everything at or before it is acknowledged), the entries acknowledged ahead of it, and for
/// batches acknowledged in part the messages that remain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) mark_delete: Position,
    /// All behind the mark.
    pub(crate) individually_acked: PositionSet,
    /// More of that, between [`Cursor::restore`] and [`Cursor::clamp`].
    pub(crate) spans: Box<[Span]>,
    /// Never empty sets; all behind the mark and none in `ahead`.
    pub(crate) partial: BTreeMap<Position, AckSet>,
    /// The words of all these sets together.
    pub(crate) partial_words: usize,
    pub(crate) properties: BTreeMap<String, i64>,
    pub(crate) string_properties: BTreeMap<String, String>,
    pub(crate) changes: Changes,
    pub(crate) save_state: SaveState,
}

/// How the changes are recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SaveState {
    /// Number of the last record taken or restored.
    pub sequence: u64,
    /// The next record has to be a snapshot.
    pub snapshot_due: bool,
    /// Size of the last snapshot.
    pub snapshot_bytes: usize,
    /// Size of the deltas since.
    pub deltas_bytes: usize,
    /// Nothing is recorded at all.
    pub is_non_durable: bool,
}

impl Cursor {
    /// A cursor that has acknowledged everything up to and including `mark` (see [`EntryRanges::start`] and
    /// [`EntryRanges::end`]). It is not dirty: what makes it durable is [`Cursor::snapshot_bytes`].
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
            changes: Changes::default(),
            save_state: SaveState::default(),
        }
    }

    /// The same, for a subscription that lives in memory only: it never has a record to save.
    #[must_use]
    pub fn non_durable(mark_delete: Position) -> Cursor {
        let mut cursor = Cursor::at(mark_delete);
        cursor.save_state.is_non_durable = true;
        cursor
    }

    /// Whether the cursor is of a subscription that is saved.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        !self.save_state.is_non_durable
    }

    /// The mark: every entry at or before it is acknowledged.
    #[must_use]
    pub fn mark_delete(&self) -> Position {
        self.mark_delete
    }

    /// Whether the whole entry is acknowledged.
    #[must_use]
    pub fn is_acked(&self, position: Position) -> bool {
        position <= self.mark_delete || self.individually_acked.contains(position)
    }

    /// The messages that remain of a batch acknowledged in part. `None`: all of it or nothing is
    /// acknowledged ([`Cursor::is_acked`] tells which).
    #[must_use]
    pub fn remaining(&self, position: Position) -> Option<&AckSet> {
        self.partial.get(&position)
    }

    /// Batches behind a position that are acknowledged in part, each with the messages that remain.
    pub fn partially_acked(&self, after: Position) -> impl Iterator<Item = (Position, &AckSet)> {
        let following = self
            .partial
            .range((Bound::Excluded(after), Bound::Unbounded));
        following.map(|(position, left)| (*position, left))
    }

    /// The first entry after `after` that is not wholly acknowledged.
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

    /// Entries that are not wholly acknowledged. Exact while the cursor was fitted to the extent
    /// ([`Cursor::clamp`]) after it was restored and after each trim.
    #[must_use]
    pub fn backlog(&self, ranges: &EntryRanges) -> u64 {
        let following = ranges
            .last()
            .map_or(0, |last| ranges.count(self.mark_delete, last));
        following.saturating_sub(self.individually_acked.count())
    }

    /// Entries acknowledged ahead of the mark.
    #[must_use]
    pub fn individually_acked_count(&self) -> u64 {
        self.individually_acked.count()
    }

    /// The entries acknowledged ahead of the mark.
    #[must_use]
    pub fn individually_acked(&self) -> &PositionSet {
        &self.individually_acked
    }

    /// The runs of entries acknowledged ahead of the mark, in order.
    pub fn acked_runs(&self) -> impl Iterator<Item = Run> + '_ {
        self.individually_acked.runs()
    }

    /// The runs of entries not wholly acknowledged, in order; the last one is what follows everything acknowledged.
    pub fn holes<'a>(&'a self, ranges: &'a EntryRanges) -> impl Iterator<Item = Run> + 'a {
        self.holes_after(ranges, self.mark_delete)
    }

    /// Those behind a position.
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

    /// Fits the cursor to the entries that exist: to be called after it was restored and after each trim.
    /// A mark behind the last entry goes back to it; one in a trimmed ledger forward to before the first
    /// entry, or to the last that ever was if none is left; what is known of entries that do not exist is dropped.
    pub fn clamp(&mut self, ranges: &EntryRanges) {
        let end = ranges.end();
        for span in std::mem::take(&mut self.spans) {
            spans::expand(&span, ranges, &mut self.individually_acked);
            // What followed it is lost: it must not pass for an ack of what is stored there next.
            if *span.end() >= end.ledger {
                self.require_snapshot();
            }
        }
        // Nothing was ever stored, as far as is known: then a mark is as good as another, unless it is behind
        // whatever will be stored.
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
        // What was saved of lost entries would pass for an ack of those that will be stored in their place,
        // so the next record has to replace all of it.
        if lost || dropped > 0 || self.partial.len() < sets {
            self.require_snapshot();
        }
        self.advance(ranges);
    }

    /// Seeks: everything up to and including `mark` is acknowledged and nothing else. The properties stay.
    pub fn reset(&mut self, mark_delete: Position) {
        self.mark_delete = mark_delete;
        self.individually_acked = PositionSet::default();
        self.spans = Box::default();
        self.partial.clear();
        self.partial_words = 0;
        self.require_snapshot();
    }

    /// Seeks: of the entries at or after `target` everything is wanted again, everything before is acknowledged. If
    /// the target exists, `remaining` says which of its messages are wanted. Beyond the last entry nothing is wanted
    /// but what is still to come.
    ///
    /// # Errors
    /// If the set is larger than any batch. Nothing was changed.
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

    /// Moves the mark over everything acknowledged that follows it.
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

    /// Drops what the mark covers; says how many whole entries that were.
    pub(crate) fn prune_to_mark_delete(&mut self) -> u64 {
        while let Some(first) = self.partial.first_entry()
            && *first.key() <= self.mark_delete
        {
            let words = first.remove().words().len();
            // While a cursor is being restored they are not counted yet.
            self.partial_words = self.partial_words.saturating_sub(words);
        }
        self.individually_acked.remove_to(self.mark_delete)
    }

    /// What remains of a batch, in place of what did.
    pub(crate) fn set_partial(&mut self, position: Position, set: AckSet) {
        self.partial_words += set.words().len();
        if let Some(before) = self.partial.insert(position, set) {
            self.partial_words -= before.words().len();
        }
    }

    /// Anew, after many sets were changed at once.
    pub(crate) fn recount_partial_words(&mut self) {
        self.partial_words = self.partial.values().map(|set| set.words().len()).sum();
    }

    /// What is saved of a cursor, for comparing.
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
