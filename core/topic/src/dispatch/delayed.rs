//! Delayed delivery (PIP-26): Shared and Key_Shared subscriptions do not deliver a message before
//! its delivery time.
//!
//! An entry read too early is dropped from memory, keeping only its time, position and size, and is
//! replayed when due. When many are waiting, the topic's `DelayedIndex` takes them over, and the
//! subscription tracks its progress through the index in time order. After a restart or a period
//! without consumers this starts over, and unindexed entries are re-read from the mark-delete
//! position.

use super::index_cursor::IndexCursor;
use super::permits::PermitCost;
use super::{Dispatcher, TopicView};
use crate::TopicSettings;
use crate::context::Context;
use crate::subscription::delayed_index::entry::DelayedEntry;
use crate::subscription::delayed_index::{DelayedIndex, DueTime, NextDelayed};
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_events::log::BucketId;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Now, Position, WallTime};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// Maximum timer length. The wall clock may have been adjusted, or the machine suspended.
const CLOCK_RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The delayed entries of one subscription.
#[derive(Debug, Default)]
pub(crate) struct DelayedTracker {
    waiting: BinaryHeap<Reverse<DelayedEntry>>,
    /// Upper bound on the acknowledged entries in `waiting`.
    acked: usize,
    /// At this size the topic's index takes over the entries.
    index_threshold: usize,
    /// Progress through the topic's index, once started.
    index_cursor: Option<Box<IndexCursor>>,
    /// When the earliest known entry is due.
    pub deadline: Option<Instant>,
}

impl DelayedTracker {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether any entry is waiting, in memory or in the index.
    pub fn has_any(&self, view: &TopicView<'_>) -> bool {
        let index_cursor = self.index_cursor.as_ref();
        let indexed = view.delayed_index.is_some_and(|index| match index_cursor {
            Some(index_cursor) => index_cursor.has_next(index),
            None => index.last().is_some(),
        });
        indexed || !self.is_empty()
    }

    /// Whether reading is paused until an entry becomes due.
    pub fn is_full(&self, settings: &TopicSettings) -> bool {
        self.waiting.len() >= settings.delayed_max
    }

    /// Counts the unacknowledged in-memory entries due after `until_ms`.
    fn count_after(&self, until_ms: u64, cursor: &Cursor) -> u64 {
        let first = self.waiting.peek();
        if self.acked == 0 && first.is_none_or(|Reverse(first)| first.due_ms > until_ms) {
            return self.waiting.len() as u64;
        }
        let all = self.waiting.iter();
        let later = all.filter(|Reverse(delayed)| {
            delayed.due_ms > until_ms && !cursor.is_acked(delayed.position())
        });
        later.count() as u64
    }

    /// The delivery time of a waiting entry. Scans all entries in memory.
    pub fn due(&self, position: Position, index: Option<&DelayedIndex>) -> Option<DueTime> {
        let mut all = self.waiting.iter();
        let tracked =
            all.find_map(|Reverse(delayed)| (delayed.position() == position).then_some(delayed));
        let indexed = || self.index_cursor.as_ref()?.due(position, index?);
        tracked
            .map(|delayed| DueTime::At(delayed.due_ms))
            .or_else(indexed)
    }

    /// Memory usage.
    pub fn bytes(&self) -> u64 {
        let blocks = self
            .index_cursor
            .as_ref()
            .map_or(0, |index_cursor| index_cursor.bytes());
        (self.waiting.capacity() * size_of::<DelayedEntry>() + blocks) as u64
    }

    /// Whether any due entries are after the read position of a Key_Shared subscription.
    pub fn is_ahead_of_reader(&self) -> bool {
        self.index_cursor
            .as_ref()
            .is_some_and(|index_cursor| index_cursor.is_ahead())
    }

    /// Whether an index block is being read.
    pub fn is_reading(&self) -> bool {
        self.index_cursor
            .as_ref()
            .is_some_and(|index_cursor| index_cursor.is_reading())
    }

    /// When to retry a failed block read.
    pub fn read_retry_at(&self) -> Option<Instant> {
        self.index_cursor.as_ref()?.retry_at
    }

    /// Clears expired deadlines. May be called early.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.deadline.take_if(|at| *at <= now);
        if let Some(index_cursor) = &mut self.index_cursor {
            index_cursor.retry_at.take_if(|at| *at <= now);
        }
    }

    /// Handles the result of a block read. Returns the bucket if it is unreadable.
    pub fn on_block_read(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        now: Instant,
    ) -> Option<BucketId> {
        self.index_cursor
            .as_mut()?
            .on_block_read(op_id, result, now)
    }

    /// Removes the entries due after `until_ms`, for transfer to the topic's index.
    pub fn take_after(&mut self, until_ms: u64) -> Vec<DelayedEntry> {
        let all = std::mem::take(&mut self.waiting).into_vec();
        let (later, sooner): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|Reverse(delayed)| delayed.due_ms > until_ms);
        self.index_threshold = 2 * sooner.len();
        self.waiting = sooner.into();
        later.into_iter().map(|Reverse(delayed)| delayed).collect()
    }

    /// The earliest waiting entry in memory or in the index, or the block that must be read first.
    fn first(&mut self, index: Option<&DelayedIndex>) -> NextDelayed {
        let tracked = self.waiting.peek().map(|Reverse(delayed)| *delayed);
        let next = match index {
            Some(index) => self.index_cursor.get_or_insert_default().next(index),
            None => NextDelayed::End,
        };
        match (next, tracked) {
            (NextDelayed::Entry(delayed), Some(tracked)) => {
                NextDelayed::Entry(delayed.min(tracked))
            }
            (NextDelayed::End, Some(tracked)) => NextDelayed::Entry(tracked),
            (next, _) => next,
        }
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        self.waiting
            .iter()
            .map(|Reverse(delayed)| delayed.position())
    }

    pub fn clear(&mut self) {
        *self = DelayedTracker::default();
    }

    /// Records an ack of an entry that no consumer held and that may be waiting here. Scans only
    /// when half of the memory could be freed, which keeps acks amortized constant time.
    pub fn on_untracked_ack(&mut self, cursor: &Cursor) {
        self.acked += 1;
        if self.acked > self.waiting.len() / 2 {
            self.remove_acked(cursor);
        }
    }

    /// Stops tracking which entries up to `mark_delete` were taken from the index.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        if let Some(index_cursor) = &mut self.index_cursor {
            index_cursor.on_mark_delete(mark_delete);
        }
    }

    /// Number of index entries tracked as taken.
    pub fn taken_count(&self) -> u64 {
        self.index_cursor
            .as_ref()
            .map_or(0, |index_cursor| index_cursor.taken_count())
    }

    /// Removes all acknowledged entries.
    pub fn remove_acked(&mut self, cursor: &Cursor) {
        self.waiting
            .retain(|Reverse(delayed)| !cursor.is_acked(delayed.position()));
        self.waiting.shrink_to(2 * self.waiting.len());
        self.acked = 0;
    }

    /// Returns whether enough entries are waiting for the topic's index to take them over.
    pub fn add(&mut self, delayed: DelayedEntry, settings: &TopicSettings) -> bool {
        self.waiting.push(Reverse(delayed));
        self.waiting.len() >= self.index_threshold.max(settings.delayed_bucket_entries)
    }

    /// The next index entry that became due before the Key_Shared reader reached it, if the reader
    /// now has.
    fn pop_reached_by_reader(&mut self, read_to: Position) -> Option<(Position, u32)> {
        self.index_cursor.as_mut()?.pop_reached_by_reader(read_to)
    }

    /// Takes a due entry. If it `is_ahead` of the reader, it now waits for the reader. Returns
    /// false if too many already do.
    fn take(&mut self, first: DelayedEntry, is_ahead: bool, index: Option<&DelayedIndex>) -> bool {
        if self.waiting.peek() == Some(&Reverse(first)) {
            self.waiting.pop();
            if self.waiting.is_empty() {
                // Release the allocation.
                self.waiting = BinaryHeap::new();
                self.acked = 0;
            }
        } else if let (Some(index_cursor), Some(index)) = (&mut self.index_cursor, index) {
            if is_ahead && !index_cursor.may_wait_for_reader() {
                return false;
            }
            index_cursor.take(first, index);
            if is_ahead {
                index_cursor.wait_for_reader(first);
            }
        }
        true
    }
}

impl TopicSettings {
    /// Messages due up to this time may be delivered now. Unless strict, it is one tick ahead, so
    /// that short delays need no tracking.
    pub(crate) fn delivery_cutoff(&self, now: WallTime) -> u64 {
        let tick = u64::try_from(self.delayed_delivery.tick.as_millis()).unwrap_or(u64::MAX);
        match (
            self.delayed_delivery.is_active,
            self.delayed_delivery_strict,
        ) {
            (false, _) => u64::MAX,
            (true, true) => now.0,
            (true, false) => now.0.saturating_add(tick),
        }
    }
}

impl Dispatcher {
    /// Returns the record to track if the entry is not due yet.
    pub(crate) fn as_delayed(
        &self,
        entry: &StoredEntry,
        cost: &PermitCost,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<DelayedEntry> {
        let due_ms = cost.due_ms?;
        let is_early = due_ms > view.settings.delivery_cutoff(now.wall);
        (is_early && self.is_individual_ack_mode())
            .then(|| DelayedEntry::new(due_ms, entry.position, entry.body.len() as u64))?
    }

    /// Queues due entries for replay, up to one read's worth. Returns false if there are none.
    pub(crate) fn replay_due(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        if !self.is_individual_ack_mode() {
            return false;
        }
        let until_ms = view.settings.delivery_cutoff(ctx.now.wall);
        let max = view.settings.read_entries_max.max(1) as usize;
        let before = self.replay.len();
        // Buffered entries that have not been dispatched go first.
        let first = self.reader.buffer.front();
        let offered_to = first.map_or(self.reader.read_to, |first| first.position.before());
        while let Some((position, bytes)) = self.delayed.pop_reached_by_reader(offered_to) {
            if !self.cursor.is_acked(position) {
                self.replay.add(position, bytes);
            }
        }
        while self.replay.len() < before + max {
            match self.delayed.first(view.delayed_index) {
                NextDelayed::Entry(delayed) if delayed.due_ms <= until_ms => {
                    let is_ahead = self.key_shared.is_some() && delayed.position() > offered_to;
                    if !self.delayed.take(delayed, is_ahead, view.delayed_index) {
                        break;
                    }
                    let shared = &mut ctx.shared;
                    shared.delivered_until = shared.delivered_until.max(delayed.due_ms);
                    if !is_ahead && !self.cursor.is_acked(delayed.position()) {
                        self.replay.add(delayed.position(), delayed.bytes);
                    }
                }
                NextDelayed::NeedsBlock(bucket, block) => {
                    self.read_block(bucket, block, ctx);
                    break;
                }
                NextDelayed::Entry(_) | NextDelayed::End => break,
            }
        }
        self.replay.len() > before
    }

    fn read_block(&mut self, bucket: BucketId, block: u32, ctx: &mut Context<'_>) {
        if let Some(index_cursor) = &mut self.delayed.index_cursor
            && !index_cursor.is_reading()
        {
            let op_id = ctx.next_op_id();
            ctx.in_flight.reads.insert(op_id, self.name.clone());
            index_cursor.begin_read(op_id, bucket, block);
            ctx.send_log_request(LogRequest::ReadBlock {
                op_id,
                bucket,
                block,
            });
        }
    }

    /// Advances the reader past indexed entries, which are delivered in time order instead.
    pub(crate) fn skip_indexed_entries(&mut self, view: &TopicView<'_>) {
        let Some(index) = view.delayed_index.filter(|_| self.is_individual_ack_mode()) else {
            return;
        };
        let Some(mut next) = view
            .entry_ranges
            .next_valid(self.reader.read_to.max(self.cursor.mark_delete()))
        else {
            return;
        };
        loop {
            let acked = self.cursor.individually_acked();
            let entry = index.positions().next_absent_in_both(acked, next);
            if entry == next.entry {
                return;
            }
            let passed = Position::new(next.ledger, entry - 1);
            self.reader.read_to = passed;
            match view.entry_ranges.next_valid(passed) {
                Some(after) => next = after,
                None => return,
            }
        }
    }

    /// Counts the entries due after `until_ms` (Unix milliseconds). Entries already due are
    /// excluded even if not yet polled.
    pub(crate) fn delayed_count(&self, index: Option<&DelayedIndex>, until_ms: u64) -> u64 {
        // If no consumer has connected since the topic was loaded, assume a shared type, as is
        // usual with delays.
        let index = index.filter(|_| !self.is_single_active());
        let indexed = index.map_or(0, |index| match &self.delayed.index_cursor {
            Some(index_cursor) => index_cursor.count_after(until_ms, index, &self.cursor),
            None => IndexCursor::default().count_after(until_ms, index, &self.cursor),
        });
        self.delayed.count_after(until_ms, &self.cursor) + indexed
    }

    /// Sets the timer for the next entry and drops acknowledged state. Entries already due wait for
    /// a consumer and need no timer.
    pub(crate) fn update_delay_timer(&mut self, view: &TopicView<'_>, ctx: &Context<'_>) {
        self.delayed.on_mark_delete(self.cursor.mark_delete());
        let now = ctx.now;
        let next = match self.is_individual_ack_mode() && !self.consumers.is_empty() {
            true => self.delayed.first(view.delayed_index),
            false => NextDelayed::End,
        };
        self.delayed.deadline = match next {
            NextDelayed::Entry(delayed)
                if delayed.due_ms > view.settings.delivery_cutoff(now.wall) =>
            {
                let left = Duration::from_millis(delayed.due_ms.saturating_sub(now.wall.0));
                Some(now.instant.after(left.min(CLOCK_RECHECK_INTERVAL)))
            }
            _ => None,
        };
    }
}
