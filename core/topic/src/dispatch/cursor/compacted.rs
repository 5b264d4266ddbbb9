//! The place of a consumer with `readCompacted` in the compacted ledger.
//!
//! Entries that compaction removed are never delivered, so nothing would acknowledge them. For such a
//! consumer the entries that were read are tracked, and after each ack the cursor moves up to the first
//! that is still unacknowledged.

use super::SubscriptionCursor;
use crate::compaction::baseline::Baseline;
use crate::dispatch::TopicView;
use crate::dispatch::reader::Reader;
use crate::dispatch::resume_point::ResumePoint;
use crate::ledgers::time_search::publish_time;
use bytes::Bytes;
use hulse_compaction::{BlockSearch, Record, decode_block};
use hulse_cursor::EntryRanges;
use hulse_events::log::BucketId;
use hulse_events::{LogError, StoredEntry};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// The most entries tracked. It exceeds the entries of a block.
const UNACKED_MAX: usize = 20_000;

/// The state of an active consumer with `readCompacted`, since the last rewind.
#[derive(Debug, Default)]
pub(super) struct CompactedReader {
    search: Option<BlockSearch>,
    /// The last cumulative ack.
    acked_to: Option<Position>,
    /// The unacknowledged entries that were read, with their remaining messages unless all remain.
    unacked: BTreeMap<Position, Option<AckSet>>,
    /// The first and last entry that `unacked` had no room for. Only a cumulative ack passes them.
    untracked: Option<(Position, Position)>,
}

impl CompactedReader {
    fn track(&mut self, position: Position, remaining: Option<AckSet>) {
        self.unacked.insert(position, remaining);
        if self.unacked.len() > UNACKED_MAX
            && let Some((oldest, _)) = self.unacked.pop_first()
        {
            self.untracked = Some((self.untracked.map_or(oldest, |(first, _)| first), oldest));
        }
    }

    /// Acknowledges the messages of an entry that are not in `remaining`. Returns whether that
    /// completes a tracked entry.
    fn ack(&mut self, position: Position, remaining: Option<&AckSet>) -> bool {
        let Some(left) = self.unacked.get_mut(&position) else {
            return false;
        };
        let left = remaining.map(|remaining| {
            let left = left.get_or_insert_with(|| remaining.clone());
            left.intersect(remaining);
            left
        });
        left.is_none_or(|left| left.is_empty()) && self.unacked.remove(&position).is_some()
    }

    /// The acknowledged range around a completed entry: the entry before it, and its last.
    fn acked_around(&self, position: Position, read_to: Position) -> (Position, Position) {
        let previous = self
            .unacked
            .range(..position)
            .next_back()
            .map(|(previous, _)| *previous);
        let previous = previous.or(self.untracked.map(|(_, last)| last));
        let next = self.unacked.range(position..).next();
        let last = next.map_or(read_to, |(next, _)| next.before());
        (previous.unwrap_or(Position::EARLIEST), last)
    }

    /// The messages of a tracked batch that are neither acknowledged nor removed; `None` means all.
    pub fn remaining(&self, position: Position) -> Option<AckSet> {
        self.unacked.get(&position)?.clone()
    }

    pub fn unacked_up_to(&self, up_to: Position) -> Vec<Position> {
        let tracked = self.unacked.range(..=up_to);
        tracked.map(|(position, _)| *position).collect()
    }

    /// No entry up to here waits for an ack.
    fn passed(&self, read_to: Position) -> Position {
        let first_unacked = match self.untracked {
            Some((first, _)) => Some(first),
            None => self.unacked.keys().next().copied(),
        };
        let passed = first_unacked.map_or(read_to, Position::before);
        passed.max(self.acked_to.unwrap_or(Position::EARLIEST))
    }

    /// Handles a cumulative ack.
    pub fn ack_to(&mut self, up_to: Position) {
        while let Some(first) = self.unacked.first_entry()
            && *first.key() <= up_to
        {
            first.remove();
        }
        self.untracked.take_if(|(_, last)| *last <= up_to);
        self.acked_to = self.acked_to.max(Some(up_to));
    }
}

impl TopicView<'_> {
    /// The compacted ledger stands for the entries up to here.
    pub fn horizon(&self) -> Position {
        let compacted = self.compacted;
        compacted.map_or(Position::EARLIEST, |compacted| compacted.summary.horizon)
    }

    pub(super) fn is_trimmed(&self, position: Position) -> bool {
        position <= self.entry_ranges.start()
    }
}

impl SubscriptionCursor {
    /// Stores what the cursor cannot know: that only removed messages are left of a batch, or the
    /// ack of a trimmed entry.
    pub fn ack_compacted(
        &mut self,
        position: Position,
        remaining: Option<&AckSet>,
        read_to: Position,
        view: &TopicView<'_>,
    ) {
        let is_acked = self.compacted.is_some() && self.is_acked(position, view);
        let Some(reader) = &mut self.compacted else {
            return;
        };
        let is_complete = reader.ack(position, if is_acked { None } else { remaining });
        let cursor = &mut self.cursor;
        if is_acked || !cursor.is_durable() {
            return;
        }
        if !view.is_trimmed(position) {
            if is_complete {
                // The entry was read, so this cannot fail.
                _ = cursor.ack(view.entry_ranges, position, None, None);
            }
            return;
        }
        if is_complete {
            let (after, last) = reader.acked_around(position, read_to);
            return cursor.ack_trimmed(after, last);
        }
        // Any further acks could only be for entries that do not exist.
        let count = cursor.trimmed_acks().map_or(0, |acks| acks.count() as u64);
        let has_room = view.compacted.is_some_and(|ledger| {
            count < ledger.summary.entries.saturating_add(UNACKED_MAX as u64)
        });
        if has_room {
            match remaining {
                None => cursor.ack_trimmed(position.before(), position),
                Some(left) if view.settings.batch_index_acks => {
                    cursor.ack_trimmed_partly(position, left.clone())
                }
                Some(_) => {}
            }
        }
    }

    /// Call after a consumer's acks. Returns how far it has acknowledged entries that were removed.
    pub fn pass_compacted_out(
        &mut self,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Option<Position> {
        let passed = self.compacted.as_ref().map(|reader| {
            reader
                .passed(read_to)
                .max(self.acked_to())
                .min(view.horizon())
        });
        let point = ResumePoint::of(&self.cursor);
        // The mark-delete position cannot be among trimmed entries, so the resume point moves instead.
        if let Some(after) = passed
            && after < view.horizon().min(view.entry_ranges.start())
        {
            if let Some(point) = point {
                ResumePoint::store(Some(ResumePoint { after, ..point }), &mut self.cursor);
            }
            return None;
        }
        if point.is_some() {
            ResumePoint::store(None, &mut self.cursor);
        }
        // The horizon is never after the last entry, so this cannot fail.
        self.cursor
            .ack_cumulative(view.entry_ranges, passed?, None, None)
            .ok()?;
        passed
    }

    /// Whether the next entries must come from the compacted ledger.
    pub fn is_before_horizon(&self, read_to: Position, view: &TopicView<'_>) -> bool {
        self.compacted.is_some() && read_to.max(self.acked_to()) < view.horizon()
    }

    /// Whether trimmed entries of the compacted ledger are unacknowledged.
    pub fn has_trimmed_backlog(&self, view: &TopicView<'_>) -> bool {
        self.resume_point()
            .is_some_and(|point| point.after < view.horizon())
    }

    /// Whether the backlog has only entries that compaction removed. No ack would pass them.
    pub fn has_only_removed(&self, read_to: Position, view: &TopicView<'_>) -> bool {
        let horizon = view.horizon();
        self.compacted.as_ref().is_some_and(|reader| {
            read_to >= horizon
                && reader.untracked.is_none()
                && reader.unacked.range(..=horizon).next().is_none()
                && self
                    .cursor
                    .next_unacked(view.entry_ranges, horizon)
                    .is_none()
        })
    }

    /// Whether the active consumer passed this entry because compaction removed it.
    pub fn is_compacted_out(
        &self,
        position: Position,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> bool {
        self.compacted.as_ref().is_some_and(|reader| {
            let is_tracked = reader.untracked.is_none_or(|(_, last)| position > last);
            position <= read_to.min(view.horizon())
                && is_tracked
                && !reader.unacked.contains_key(&position)
        })
    }

    /// The consumers may still need the tombstones after this position.
    pub fn tombstones_needed_after(&self, ranges: &EntryRanges) -> Position {
        let point = ResumePoint::of(&self.cursor);
        let mut passed = point.map_or(self.cursor.mark_delete(), |point| point.after);
        // Some readers never acknowledge, and would keep every tombstone while they are connected.
        if !self.cursor.is_durable()
            && let Some(reader) = &self.compacted
            && let Some((_, last)) = reader.untracked
        {
            passed = passed.max(last);
        }
        passed.max(Baseline::of(&self.cursor, ranges).position())
    }

    /// Whether a read has lowered the baseline since the last call.
    pub fn take_new_baseline(&mut self) -> bool {
        std::mem::take(&mut self.has_new_baseline)
    }

    /// The block to read next, if the consumer is before the horizon.
    pub fn next_block(
        &mut self,
        reader: &mut Reader,
        view: &TopicView<'_>,
    ) -> Option<(BucketId, u32)> {
        let compacted = view.compacted?;
        if !self.is_before_horizon(reader.read_to(), view) {
            return None;
        }
        let search = &mut self.compacted.as_mut()?.search;
        search.take_if(|search| search.ledger() != compacted.ledger);
        let block = search
            .get_or_insert(BlockSearch::new(compacted))
            .next_block();
        if block.is_none() {
            reader.advance(view.horizon(), []);
        }
        Some((compacted.ledger, block?))
    }

    /// Buffers the entries of a block, unless its ledger has been replaced.
    pub fn on_block(
        &mut self,
        result: Result<Bytes, LogError>,
        reader: &mut Reader,
        view: &TopicView<'_>,
    ) -> Result<(), LogError> {
        let after = reader.read_to().max(self.acked_to());
        let since_ms = self.resume_point().and_then(|point| point.since_ms);
        let search = self
            .compacted
            .as_mut()
            .and_then(|compacted| compacted.search.as_mut());
        let Some(search) = search.filter(|search| {
            view.compacted
                .is_some_and(|current| current.ledger == search.ledger())
        }) else {
            return Ok(());
        };
        let records =
            decode_block(result?).map_err(|error| LogError::Damaged(error.to_string()))?;
        let records = search.on_block(records, after);
        let read_to = match search.next_block() {
            Some(_) => records.last().map_or(after, |record| record.position),
            None => view.horizon().max(after),
        };
        let baseline = Baseline::of(&self.cursor, view.entry_ranges);
        self.has_new_baseline |=
            Baseline::lower(&mut self.cursor, baseline.position().min(view.horizon()));
        let visible = records
            .into_iter()
            .filter_map(|record| baseline.view_of(record));
        let wanted = visible.filter_map(
            |Record {
                 position,
                 body,
                 kept,
                 ..
             }| {
                let is_too_old = since_ms.is_some()
                    && view.is_trimmed(position)
                    && publish_time(&body) < since_ms;
                if is_too_old || self.is_acked(position, view) {
                    return None;
                }
                self.compacted.as_mut()?.track(position, kept);
                // A client's ack set does not repeat the acks of earlier deliveries.
                let remaining = self.remaining(position);
                self.compacted.as_mut()?.track(position, remaining);
                Some(StoredEntry { position, body })
            },
        );
        reader.advance(read_to, wanted);
        Ok(())
    }

    /// Tracks entries that were read from the log. A compaction may pass them before their acks.
    pub fn track_read(&mut self, entries: &[StoredEntry]) {
        if let Some(reader) = &mut self.compacted {
            if let Some(first) = entries.first() {
                self.has_new_baseline |= Baseline::lower(&mut self.cursor, first.position.before());
            }
            for StoredEntry { position, .. } in entries {
                if !self.cursor.is_acked(*position) && !reader.unacked.contains_key(position) {
                    reader.track(*position, None);
                }
            }
        }
    }
}
