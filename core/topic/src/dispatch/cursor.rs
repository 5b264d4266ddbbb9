//! What a subscription has acknowledged, as its consumers see it: the cursor, what transactions hold,
//! and for a consumer with `readCompacted` its place in the compacted ledger.
//!
//! Entries that compaction removed are never delivered, so nothing would acknowledge them. For such a
//! consumer the entries that were read are tracked, and after each ack the cursor moves up to the first
//! that is still unacknowledged.

use super::reader::Reader;
use super::resume_point::ResumePoint;
use super::{Cut, TopicView};
use crate::ledgers::time_search::publish_time;
use bytes::Bytes;
use hulse_compaction::{BlockSearch, Record, decode_block};
use hulse_cursor::pending_acks::PendingAcks;
use hulse_cursor::{AckError, AckOutcome, Cursor, EntryRanges};
use hulse_events::log::BucketId;
use hulse_events::{AckId, LogError, StoredEntry};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::IN_ORDER_ACK_PROPERTY;
use std::collections::{BTreeMap, BTreeSet};

/// The most entries tracked. It exceeds the entries of a block.
const UNACKED_MAX: usize = 20_000;

/// The state of an active consumer with `readCompacted`, since the last rewind.
#[derive(Debug, Default)]
struct CompactedReader {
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
        let previous = self.unacked.range(..position).next_back().map(|it| *it.0);
        let previous = previous.or(self.untracked.map(|(_, last)| last));
        let next = self.unacked.range(position..).next();
        let last = next.map_or(read_to, |it| it.0.before());
        (previous.unwrap_or(Position::EARLIEST), last)
    }

    fn ack_to(&mut self, up_to: Position) {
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

    fn is_trimmed(&self, position: Position) -> bool {
        position <= self.entry_ranges.start()
    }
}

#[derive(Debug)]
pub(super) struct SubscriptionCursor {
    cursor: Cursor,
    compacted: Option<Box<CompactedReader>>,
}

impl SubscriptionCursor {
    pub fn new(cursor: Cursor) -> SubscriptionCursor {
        SubscriptionCursor {
            cursor,
            compacted: None,
        }
    }

    pub fn get(&self) -> &Cursor {
        &self.cursor
    }

    pub fn get_mut(&mut self) -> &mut Cursor {
        &mut self.cursor
    }

    /// Call when the reader is rewound.
    pub fn restart(&mut self, reads_compacted: bool) {
        self.compacted = reads_compacted.then(Box::default);
    }

    fn resume_point(&self) -> Option<ResumePoint> {
        self.compacted.as_ref()?;
        ResumePoint::of(&self.cursor)
    }

    /// The mark-delete position as the active consumer sees it.
    pub fn acked_to(&self) -> Position {
        self.resume_point()
            .map_or(self.cursor.mark_delete(), |point| point.after)
    }

    /// Whether the whole entry is acknowledged.
    pub fn is_acked(&self, position: Position, view: &TopicView<'_>) -> bool {
        match self.resume_point() {
            Some(point) if view.is_trimmed(position) => {
                position <= point.after
                    || self
                        .cursor
                        .trimmed_acks()
                        .is_some_and(|all| all.is_acked(position))
            }
            _ => self.cursor.is_acked(position),
        }
    }

    /// The messages of a batch that are neither acknowledged nor removed; `None` means all.
    pub fn remaining(&self, position: Position) -> Option<AckSet> {
        let tracked = self
            .compacted
            .as_ref()
            .and_then(|reader| reader.unacked.get(&position)?.clone());
        match (tracked, self.unacked_messages(position)) {
            (Some(mut tracked), Some(unacked)) => {
                tracked.intersect(&unacked);
                Some(tracked)
            }
            (tracked, unacked) => tracked.or(unacked),
        }
    }

    /// The messages of a batch that are not acknowledged; `None` means all.
    pub fn unacked_messages(&self, position: Position) -> Option<AckSet> {
        let trimmed = || {
            self.resume_point()
                .and(self.cursor.trimmed_acks())?
                .remaining(position)
        };
        self.cursor.remaining(position).or_else(trimmed).cloned()
    }

    /// The ack set to deliver a batch with.
    ///
    /// Expectation: the C++ and Go clients acknowledge a batch only once they have returned all its
    /// messages. Removed ones are therefore masked only for readers, which need no ack.
    pub fn delivered_ack_set(&self, position: Position) -> Option<AckSet> {
        let remaining = self.remaining(position)?;
        let is_masked = !self.cursor.is_durable()
            || remaining.is_empty()
            || self.unacked_messages(position).is_some();
        is_masked.then_some(remaining)
    }

    /// Whether an ack that leaves these messages of a batch would leave none.
    pub fn is_completed_by(&self, position: Position, remaining: &AckSet) -> bool {
        self.remaining(position).is_some_and(|mut left| {
            left.intersect(remaining);
            left.is_empty()
        })
    }

    /// Those of a batch's `messages` that no transaction holds.
    pub fn without_held(&self, position: Position, messages: Option<AckSet>) -> Option<AckSet> {
        match self.cursor.pending_acks() {
            Some(pending) => pending.available(position, messages),
            None => messages,
        }
    }

    /// Whether a transaction holds any message of this entry.
    pub fn is_held(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .is_some_and(|all| all.holder(position).is_some())
    }

    pub fn is_held_whole(&self, position: Position) -> bool {
        self.cursor
            .pending_acks()
            .is_some_and(|all| all.holds_whole(position))
    }

    /// The position of the cumulative ack that a transaction holds.
    pub fn held_to(&self) -> Option<Position> {
        self.cursor
            .pending_acks()
            .and_then(PendingAcks::cumulative)
            .map(|it| it.1)
    }

    /// Whether delivery must stop here. If it went on, a later cumulative ack would cover messages
    /// that the consumer never got, although their transaction was aborted.
    pub fn is_held_cumulatively(&self, position: Position) -> bool {
        Some(position) <= self.held_to() || self.is_held(position) && self.holds_in_order()
    }

    /// Whether some of the individual acks that transactions hold stand for cumulative ones.
    pub fn holds_in_order(&self) -> bool {
        let pending = self.cursor.pending_acks();
        pending.is_some_and(|all| all.transactions().len() > 0)
            && self.cursor.properties().contains_key(IN_ORDER_ACK_PROPERTY)
    }

    pub fn set_holds_in_order(&mut self, is_in_order: bool) {
        self.cursor
            .set_property(IN_ORDER_ACK_PROPERTY, is_in_order.then_some(1));
    }

    /// Acknowledges an entry, except `remaining` and the messages of a batch that are held.
    pub fn ack(
        &mut self,
        position: Position,
        remaining: Option<&AckSet>,
        batch_size: Option<u32>,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let spared = self.cursor.pending_acks().and_then(|all| {
            all.spare_held(&AckId {
                position,
                remaining: remaining.cloned(),
            })
        });
        let remaining = spared
            .as_ref()
            .map_or(remaining, |id| id.remaining.as_ref());
        let acked = self
            .cursor
            .ack(view.entry_ranges, position, remaining, batch_size)?;
        self.ack_compacted(position, remaining, read_to, view);
        Ok(acked)
    }

    /// Acknowledges all entries up to a position, except those in `kept` and, with [`Cut::Leave`], what
    /// transactions hold. `partly` gives the messages that remain of its batch, and the size of that.
    pub fn ack_up_to(
        &mut self,
        up_to: Position,
        partly: Option<(&AckSet, Option<u32>)>,
        (cut, mut kept): (Cut, BTreeSet<Position>),
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Result<AckOutcome, AckError> {
        let (ranges, whole_to) = (view.entry_ranges, partly.map_or(up_to, |_| up_to.before()));
        let (remaining, size) = partly.map_or((None, None), |(set, size)| (Some(set), size));
        let pending = self.cursor.pending_acks().filter(|_| cut == Cut::Leave);
        let held_to = pending.and(self.held_to());
        let mut batches = Vec::from_iter(pending.into_iter().flat_map(|all| all.held_up_to(up_to)));
        batches.retain(|position| kept.insert(*position));
        if kept.is_empty() && held_to.is_none() || up_to > ranges.end() && up_to.entry != -1 {
            let acked = self.cursor.ack_cumulative(ranges, up_to, remaining, size)?;
            self.ack_compacted(up_to, remaining, read_to, view);
            self.compacted
                .iter_mut()
                .for_each(|reader| reader.ack_to(whole_to.min(ranges.end())));
            return Ok(acked);
        }
        let after = held_to.unwrap_or(Position::EARLIEST);
        let entries = self.cursor.ack_except(ranges, (after, whole_to), &kept);
        let tracked = self
            .compacted
            .iter()
            .flat_map(|reader| reader.unacked.range(..=whole_to));
        for position in Vec::from_iter(
            tracked
                .map(|it| *it.0)
                .filter(|it| *it > after && !kept.contains(it)),
        ) {
            self.ack_compacted(position, None, read_to, view);
        }
        batches.extend(partly.map(|_| up_to).filter(|it| !kept.contains(it)));
        batches.extend(held_to.filter(|it| *it <= whole_to));
        for position in batches {
            if self
                .without_held(position, None)
                .is_none_or(|left| !left.is_empty())
            {
                let partly = partly.filter(|_| position == up_to);
                self.ack(
                    position,
                    partly.map(|it| it.0),
                    partly.and(size),
                    read_to,
                    view,
                )?;
            }
        }
        Ok(AckOutcome {
            entries,
            ..AckOutcome::default()
        })
    }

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
        let is_complete = reader.ack(position, remaining.filter(|_| !is_acked));
        let cursor = &mut self.cursor;
        if is_acked || !cursor.is_durable() {
            return;
        }
        // More could only be acks of entries that do not exist.
        let count = cursor.trimmed_acks().map_or(0, |all| all.count() as u64);
        let has_room = view
            .compacted
            .is_some_and(|it| count < it.summary.entries.saturating_add(UNACKED_MAX as u64));
        match (view.is_trimmed(position), is_complete, remaining) {
            // The entry was read, so this cannot fail.
            (false, true, _) => _ = cursor.ack(view.entry_ranges, position, None, None),
            (true, true, _) => {
                let (after, last) = reader.acked_around(position, read_to);
                cursor.ack_trimmed(after, last);
            }
            (true, false, None) if has_room => cursor.ack_trimmed(position.before(), position),
            (true, false, Some(left)) if has_room && view.settings.batch_index_acks => {
                cursor.ack_trimmed_partly(position, left.clone())
            }
            _ => {}
        }
    }

    /// Call after a consumer's acks. Returns how far it has acknowledged entries that were removed.
    pub fn pass_compacted_out(
        &mut self,
        read_to: Position,
        view: &TopicView<'_>,
    ) -> Option<Position> {
        let (acked_to, point) = (self.acked_to(), ResumePoint::of(&self.cursor));
        let up_to = self.compacted.as_ref().map(|reader| {
            let first = reader.untracked.map(|(first, _)| first).or(reader
                .unacked
                .keys()
                .next()
                .copied());
            let passed = first.map_or(read_to, Position::before);
            passed
                .max(reader.acked_to.unwrap_or(acked_to))
                .max(acked_to)
                .min(view.horizon())
        });
        let after = up_to.filter(|up_to| *up_to < view.horizon().min(view.entry_ranges.start()));
        if let Some(point) = point {
            ResumePoint::store(
                after.map(|after| ResumePoint { after, ..point }),
                &mut self.cursor,
            );
        }
        // The horizon is never after the last entry, so this cannot fail.
        let up_to = up_to.filter(|_| after.is_none())?;
        self.cursor
            .ack_cumulative(view.entry_ranges, up_to, None, None)
            .ok()
            .map(|_| up_to)
    }

    /// Moves past deleted ledgers, and returns whether it did. A reader does not prevent trimming, but
    /// must not miss what the compacted ledger still has.
    pub fn clamp(&mut self, ranges: &EntryRanges) -> bool {
        let before = self.cursor.mark_delete();
        self.cursor.clamp(ranges);
        let has_moved = self.cursor.mark_delete() != before;
        if has_moved && !self.cursor.is_durable() && ResumePoint::of(&self.cursor).is_none() {
            ResumePoint::store(Some(ResumePoint::after(before)), &mut self.cursor);
        }
        has_moved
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

    /// The block to read next, if the consumer is before the horizon.
    pub fn next_block(
        &mut self,
        reader: &mut Reader,
        view: &TopicView<'_>,
    ) -> Option<(BucketId, u32)> {
        let compacted = view
            .compacted
            .filter(|_| self.is_before_horizon(reader.read_to(), view))?;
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
        let search = self.compacted.as_mut().and_then(|it| it.search.as_mut());
        let Some(search) = search.filter(|search| {
            view.compacted
                .is_some_and(|it| it.ledger == search.ledger())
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
        let wanted = records.into_iter().filter_map(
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
            for StoredEntry { position, .. } in entries {
                if !self.cursor.is_acked(*position) && !reader.unacked.contains_key(position) {
                    reader.track(*position, None);
                }
            }
        }
    }
}
