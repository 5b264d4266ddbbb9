//! Delivery to a consumer with `readCompacted`: from the compacted ledger up to its horizon, then
//! from the log.
//!
//! Entries that compaction removed are never delivered, so nothing would acknowledge them. The
//! dispatcher therefore tracks what it has read, and after each ack moves the cursor up to the first
//! entry that is still unacknowledged.

use super::reader::ReadType;
use super::resume_point::ResumePoint;
use super::{Dispatcher, TopicView, trimmed_acks};
use crate::context::Context;
use crate::ledgers::time_search::publish_time;
use bytes::Bytes;
use hulse_compaction::{BlockSearch, Record, decode_block};
use hulse_events::{AckId, AckKind, LogError, LogRequest, StoredEntry};
use hulse_model::{AckSet, Position};
use std::collections::BTreeMap;

/// The most entries tracked. It exceeds the entries of a block.
const UNACKED_MAX: usize = 20_000;

/// The state of an active consumer with `readCompacted`, since the last rewind.
#[derive(Debug, Default)]
pub(super) struct CompactedReader {
    search: Option<BlockSearch>,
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
    pub(super) fn ack(&mut self, position: Position, remaining: Option<&AckSet>) -> bool {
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

impl Dispatcher {
    /// Starts over for the active consumer. Call when the reader is rewound.
    pub(super) fn rewind_compacted(&mut self) {
        let active = self.active.client_key.and_then(|key| self.index_of(key));
        let active = active.and_then(|at| self.consumers.get(at));
        let reads_compacted = active.is_some_and(|consumer| consumer.read_compacted);
        self.compacted = reads_compacted.then(Box::default);
        self.reader.read_to = self.acked_to();
    }

    fn resume_point(&self) -> Option<ResumePoint> {
        self.compacted.as_ref()?;
        ResumePoint::of(&self.cursor)
    }

    /// The mark-delete position as the active consumer sees it.
    fn acked_to(&self) -> Position {
        let point = self.resume_point();
        point.map_or(self.cursor.mark_delete(), |point| point.after)
    }

    /// Whether the active consumer has acknowledged the whole entry.
    pub(super) fn is_acked(&self, position: Position, view: &TopicView<'_>) -> bool {
        match self.resume_point() {
            Some(point) if view.is_trimmed(position) => {
                position <= point.after || trimmed_acks::is_acked(&self.cursor, position)
            }
            _ => self.cursor.is_acked(position),
        }
    }

    /// The messages of a batch that are neither acknowledged nor removed; `None` means all.
    pub(super) fn remaining(&self, position: Position) -> Option<AckSet> {
        let tracked = self.compacted.as_ref();
        let tracked = tracked.and_then(|reader| reader.unacked.get(&position)?.clone());
        match (tracked, self.unacked_messages(position)) {
            (Some(mut tracked), Some(unacked)) => {
                tracked.intersect(&unacked);
                Some(tracked)
            }
            (tracked, unacked) => tracked.or(unacked),
        }
    }

    pub(super) fn unacked_messages(&self, position: Position) -> Option<AckSet> {
        let trimmed = || {
            self.resume_point()
                .and_then(|_| trimmed_acks::remaining(&self.cursor, position))
        };
        self.cursor.remaining(position).cloned().or_else(trimmed)
    }

    /// The ack set to deliver a batch with.
    ///
    /// Expectation: the C++ and Go clients acknowledge a batch only once they have returned all its
    /// messages. Removed ones are therefore masked only for readers, which need no ack.
    pub(super) fn delivered_ack_set(&self, position: Position) -> Option<AckSet> {
        let remaining = self.remaining(position)?;
        let is_masked = !self.cursor.is_durable()
            || remaining.is_empty()
            || self.unacked_messages(position).is_some();
        is_masked.then_some(remaining)
    }

    /// Whether the next entries must come from the compacted ledger.
    pub(super) fn is_before_horizon(&self, view: &TopicView<'_>) -> bool {
        self.compacted.is_some() && self.reader.read_to.max(self.acked_to()) < view.horizon()
    }

    /// Whether trimmed entries of the compacted ledger are unacknowledged.
    pub(super) fn has_trimmed_backlog(&self, view: &TopicView<'_>) -> bool {
        (self.resume_point()).is_some_and(|point| point.after < view.horizon())
    }

    /// Whether the active consumer passed this entry because compaction removed it.
    pub(super) fn is_compacted_out(&self, position: Position, view: &TopicView<'_>) -> bool {
        self.compacted.as_ref().is_some_and(|reader| {
            let is_tracked = reader.untracked.is_none_or(|(_, last)| position > last);
            position <= self.reader.read_to.min(view.horizon())
                && is_tracked
                && !reader.unacked.contains_key(&position)
        })
    }

    /// Reads the next block, if the consumer is before the horizon.
    pub(super) fn read_compacted(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        let (true, Some(reader), Some(compacted)) = (
            self.is_before_horizon(view),
            &mut self.compacted,
            view.compacted,
        ) else {
            return false;
        };
        let bucket = compacted.ledger;
        reader.search.take_if(|search| search.ledger() != bucket);
        let search = reader.search.get_or_insert(BlockSearch::new(compacted));
        let Some(block) = search.next_block() else {
            self.reader.read_to = view.horizon();
            return false;
        };
        let op_id = self.begin_read(ReadType::Compacted, ctx);
        ctx.send_log_request(LogRequest::ReadBlock {
            op_id,
            bucket,
            block,
        });
        true
    }

    /// Whether this is the read in flight.
    pub fn awaits_read(&self, op_id: u64) -> bool {
        (self.reader.in_flight.as_ref()).is_some_and(|read| read.op_id == op_id)
    }

    /// Handles the result of [`Self::read_compacted`].
    pub fn on_compacted_block(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let Some(read) = (self.reader.in_flight.as_mut()).filter(|read| read.op_id == op_id) else {
            return;
        };
        let searched = self.compacted.as_ref().and_then(|reader| reader.search);
        let current = view.compacted.map(|compacted| compacted.ledger);
        read.stale |= searched.map(|search| search.ledger()) != current;
        let mut outcome = Ok(());
        if !read.stale {
            let damaged =
                |error: hulse_compaction::BlockError| LogError::Damaged(error.to_string());
            let records = result.and_then(|block| decode_block(block).map_err(damaged));
            outcome = records.map(|records| self.buffer_records(records, view));
        }
        self.on_read_complete(op_id, outcome.map(|()| Vec::new()), Vec::new(), view, ctx);
    }

    fn buffer_records(&mut self, records: Vec<Record>, view: &TopicView<'_>) {
        let after = self.reader.read_to.max(self.acked_to());
        let since_ms = self.resume_point().and_then(|point| point.since_ms);
        let Some(search) = (self.compacted.as_mut()).and_then(|reader| reader.search.as_mut())
        else {
            return;
        };
        let records = search.on_block(records, after);
        self.reader.read_to = match search.next_block() {
            Some(_) => records.last().map_or(after, |record| record.position),
            None => view.horizon().max(after),
        };
        for record in records {
            let Record { position, body, .. } = record;
            let is_too_old =
                since_ms.is_some() && view.is_trimmed(position) && publish_time(&body) < since_ms;
            if !is_too_old
                && !self.is_acked(position, view)
                && let Some(reader) = &mut self.compacted
            {
                reader.track(position, record.kept);
                self.track_stored_acks(position);
                self.reader.buffer.extend([StoredEntry { position, body }]);
            }
        }
    }

    /// A client's ack set does not repeat the acks of earlier deliveries.
    fn track_stored_acks(&mut self, position: Position) {
        if let (remaining @ Some(_), Some(reader)) = (self.remaining(position), &mut self.compacted)
        {
            reader.track(position, remaining);
        }
    }

    /// Tracks entries that were read from the log. A compaction may pass them before their acks.
    pub(super) fn track_read(&mut self, entries: &[StoredEntry]) {
        if let Some(reader) = &mut self.compacted {
            let positions = entries.iter().map(|entry| entry.position);
            let unacked = positions.filter(|position| !self.cursor.is_acked(*position));
            unacked.for_each(|position| reader.track(position, None));
        }
    }

    /// Stores what the cursor cannot know: that only removed messages are left of a batch, or the
    /// ack of a trimmed entry.
    fn ack_compacted(
        &mut self,
        position: Position,
        remaining: Option<&AckSet>,
        view: &TopicView<'_>,
    ) {
        let is_acked = self.is_acked(position, view);
        let Some(reader) = &mut self.compacted else {
            return;
        };
        let is_complete = reader.ack(position, remaining.filter(|_| !is_acked));
        let cursor = &mut self.cursor;
        if is_acked || !cursor.is_durable() {
            return;
        }
        match (view.is_trimmed(position), is_complete, remaining) {
            // The entry was read, so this cannot fail.
            (false, true, _) => _ = cursor.ack(view.entry_ranges, position, None, None),
            (true, true, _) => {
                let (after, last) = reader.acked_around(position, self.reader.read_to);
                trimmed_acks::ack_range(cursor, after, last);
            }
            (true, false, None) => trimmed_acks::ack_range(cursor, position.before(), position),
            (true, false, Some(left)) if view.settings.batch_index_acks => {
                trimmed_acks::ack_partly(cursor, position, left.clone());
            }
            _ => {}
        }
    }

    /// Call after the cursor has taken a consumer's acks.
    pub(super) fn pass_compacted_out(
        &mut self,
        kind: AckKind,
        ids: &[AckId],
        view: &TopicView<'_>,
    ) {
        let (mut acked_to, point) = (self.acked_to(), ResumePoint::of(&self.cursor));
        if self.compacted.is_none() {
            if point.is_some() {
                ResumePoint::store(None, &mut self.cursor);
            }
            return;
        }
        for AckId {
            position,
            remaining,
        } in ids
        {
            let remaining = remaining.as_ref().filter(|set| !set.is_empty());
            self.ack_compacted(*position, remaining, view);
            if kind == AckKind::Cumulative && *position <= view.entry_ranges.end() {
                acked_to = acked_to.max(remaining.map_or(*position, |_| position.before()));
            }
        }
        let Some(reader) = &mut self.compacted else {
            return;
        };
        reader.ack_to(acked_to);
        let untracked = reader.untracked.map(|(first, _)| first);
        let first = untracked.or_else(|| reader.unacked.keys().next().copied());
        let passed = first.map_or(self.reader.read_to, Position::before);
        let up_to = acked_to.max(passed).min(view.horizon());
        if up_to < view.horizon().min(view.entry_ranges.start()) {
            if let Some(point) = point {
                let after = up_to;
                ResumePoint::store(Some(ResumePoint { after, ..point }), &mut self.cursor);
            }
            return;
        }
        if point.is_some() {
            ResumePoint::store(None, &mut self.cursor);
        }
        // The horizon is never after the last entry, so this cannot fail.
        let _ = (self.cursor).ack_cumulative(view.entry_ranges, up_to, None, None);
    }

    /// Call when trimming has moved the mark-delete position from `before`. A reader does not
    /// prevent trimming, but must not miss what the compacted ledger still has.
    pub(super) fn resume_from(&mut self, before: Position) {
        if !self.cursor.is_durable() && ResumePoint::of(&self.cursor).is_none() {
            ResumePoint::store(Some(ResumePoint::after(before)), &mut self.cursor);
        }
    }
}
