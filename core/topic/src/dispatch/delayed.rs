//! Delayed delivery (PIP-26): Shared and Key_Shared subscriptions do not deliver a message before
//! its delivery time.
//!
//! An entry read too early is dropped from memory, keeping only its time, position and size, and is
//! replayed when due. When many are waiting, the topic's `DelayedIndex` takes them over, and the
//! subscription tracks its progress through the index in time order. After a restart or a period
//! without consumers this starts over, and unindexed entries are re-read from the mark-delete
//! position.

use super::TopicView;
use super::index_cursor::IndexCursor;
use super::releases::Releases;
use crate::TopicSettings;
use crate::context::Context;
use crate::subscription::delayed_index::entry::DelayedEntry;
use crate::subscription::delayed_index::{DelayedIndex, DueTime, NextDelayed};
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_events::log::BucketId;
use hulse_events::{LogError, LogRequest};
use hulse_model::{Instant, Now, Position, WallTime};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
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
    deadline: Option<Instant>,
    /// These are read in log order, like messages without a delay.
    releases: Releases,
}

impl DelayedTracker {
    pub fn new(cursor: &Cursor) -> DelayedTracker {
        DelayedTracker {
            releases: Releases::of(cursor),
            ..DelayedTracker::default()
        }
    }

    /// Call when the reader is rewound.
    pub fn restart(&mut self) {
        *self = DelayedTracker {
            releases: std::mem::take(&mut self.releases),
            ..DelayedTracker::default()
        };
    }

    /// Makes all entries up to here due. The reader must be rewound.
    pub fn release_all(&mut self, up_to: Position, cursor: &mut Cursor) {
        self.releases.add_all(up_to, cursor);
    }

    /// Makes an entry due. If the reader has passed it, the caller must queue it.
    pub fn release(&mut self, position: Position, cursor: &mut Cursor) -> Result<(), String> {
        self.releases.add(position, cursor)?;
        self.waiting
            .retain(|Reverse(delayed)| delayed.position() != position);
        Ok(())
    }

    pub fn forget_releases(&mut self, cursor: &mut Cursor) {
        self.releases.forget(Position::LATEST, cursor);
    }

    /// Whether reading is paused until an entry becomes due.
    pub fn is_full(&self, settings: &TopicSettings) -> bool {
        self.waiting.len() >= settings.delayed_max
    }

    /// Counts the unacknowledged entries that are due after `until_ms` (Unix milliseconds).
    pub fn count_after(&self, until_ms: u64, index: Option<&DelayedIndex>, cursor: &Cursor) -> u64 {
        let indexed = index.map_or(0, |index| {
            let start = IndexCursor::default();
            let progress = self.index_cursor.as_deref().unwrap_or(&start);
            let waits = |position: &Position| {
                progress.is_waiting(*position, index) && !cursor.is_acked(*position)
            };
            let released = self
                .releases
                .single(Position::EARLIEST)
                .filter(waits)
                .count();
            progress
                .count_after(until_ms, self.releases.all_to(), index, cursor)
                .saturating_sub(released as u64)
        });
        if self.acked == 0
            && self
                .waiting
                .peek()
                .is_none_or(|Reverse(first)| first.due_ms > until_ms)
        {
            return indexed + self.waiting.len() as u64;
        }
        let later = self.waiting.iter().filter(|Reverse(delayed)| {
            delayed.due_ms > until_ms && !cursor.is_acked(delayed.position())
        });
        indexed + later.count() as u64
    }

    /// The delivery time of a waiting entry. Scans all entries in memory.
    pub fn due(&self, position: Position, index: Option<&DelayedIndex>) -> Option<DueTime> {
        if self.releases.contains(position) {
            return None;
        }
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

    /// Whether an index block is being read.
    pub fn is_reading(&self) -> bool {
        self.index_cursor
            .as_ref()
            .is_some_and(|index_cursor| index_cursor.is_reading())
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.deadline,
            self.index_cursor
                .as_ref()
                .and_then(|index_cursor| index_cursor.retry_at),
        ])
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

    /// Records acks of entries without rows, which may be waiting here. Scans only when half of the
    /// memory could be freed, which keeps acks amortized constant time.
    pub fn on_untracked_acks(&mut self, count: u64, cursor: &Cursor) {
        self.acked = self.acked.saturating_add(count as usize);
        if self.acked > self.waiting.len() / 2 {
            self.waiting
                .retain(|Reverse(delayed)| !cursor.is_acked(delayed.position()));
            self.waiting.shrink_to(2 * self.waiting.len());
            self.acked = 0;
        }
    }

    /// Number of index entries tracked as taken.
    pub fn taken_count(&self) -> u64 {
        self.index_cursor
            .as_ref()
            .map_or(0, |index_cursor| index_cursor.taken_count())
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

    /// Takes an entry that has been read, if it is not due yet.
    pub fn delay(
        &mut self,
        position: Position,
        due_ms: Option<u64>,
        bytes: usize,
        ctx: &mut Context<'_>,
    ) -> bool {
        let Some(due_ms) = due_ms else { return false };
        if self.releases.contains(position) {
            return false;
        }
        let settings = &ctx.config.settings;
        let is_early = due_ms > settings.delivery_cutoff(ctx.now.wall);
        if is_early && let Some(delayed) = DelayedEntry::new(due_ms, position, bytes as u64) {
            self.waiting.push(Reverse(delayed));
            ctx.shared.should_index_delayed |=
                self.waiting.len() >= self.index_threshold.max(settings.delayed_bucket_entries);
            return true;
        }
        ctx.shared.delivered_until = ctx.shared.delivered_until.max(due_ms);
        false
    }

    /// Whether the index brings this entry at its time.
    pub fn is_indexed(&self, position: Position, view: &TopicView<'_>) -> bool {
        view.delayed_index
            .is_some_and(|index| index.positions().contains(position))
            && !self.releases.contains(position)
    }

    /// Whether due entries may be in a block of the index that has not been read yet.
    pub fn awaits_block(&self) -> bool {
        let index_cursor = self.index_cursor.as_ref();
        self.is_reading() || index_cursor.is_some_and(|cursor| cursor.retry_at.is_some())
    }

    /// How far the reader may advance without reading, because the index has those entries.
    pub fn skip_indexed(
        &self,
        read_to: Position,
        cursor: &Cursor,
        view: &TopicView<'_>,
    ) -> Option<Position> {
        let (index, from) = (view.delayed_index?, read_to.max(cursor.mark_delete()));
        let released = self
            .releases
            .single(from.after())
            .next()
            .map_or(Position::LATEST, Position::before);
        let mut passed = from;
        while let Some(next) = view
            .entry_ranges
            .next_valid(passed)
            .filter(|next| *next > self.releases.all_to() && *next <= released)
        {
            match index
                .positions()
                .next_absent_in_both(cursor.individually_acked(), next)
            {
                entry if entry == next.entry => break,
                entry => passed = Position::new(next.ledger, entry - 1),
            }
        }
        (passed > from).then_some(passed.min(released))
    }

    /// The unacknowledged entries that are due, with their sizes, up to one read's worth. With
    /// `by_key`, one after `offered_to` waits for the reader, which may find an earlier one of its key.
    pub fn take_due(
        &mut self,
        offered_to: Position,
        by_key: bool,
        cursor: &Cursor,
        name: &Arc<str>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Vec<(Position, u32)> {
        let mut due = Vec::from_iter(std::iter::from_fn(|| {
            self.index_cursor
                .as_mut()?
                .pop_reached_by_reader(offered_to)
        }));
        due.retain(|(position, _)| {
            !cursor.is_acked(*position) && !self.releases.contains(*position)
        });
        while due.len() < view.settings.read_entries_max.max(1) as usize {
            match self.first(view.delayed_index) {
                NextDelayed::Entry(delayed)
                    if delayed.due_ms <= view.settings.delivery_cutoff(ctx.now.wall) =>
                {
                    let position = delayed.position();
                    let is_wanted = !cursor.is_acked(position) && !self.releases.contains(position);
                    let is_ahead = is_wanted && by_key && position > offered_to;
                    if !self.take(delayed, is_ahead, view.delayed_index) {
                        break;
                    }
                    ctx.shared.delivered_until = ctx.shared.delivered_until.max(delayed.due_ms);
                    due.extend((is_wanted && !is_ahead).then_some((position, delayed.bytes)));
                }
                NextDelayed::NeedsBlock(bucket, block) => {
                    if let Some(index_cursor) = &mut self.index_cursor
                        && !index_cursor.is_reading()
                    {
                        let op_id = ctx.read_for(name, |op_id| LogRequest::ReadBlock {
                            op_id,
                            bucket,
                            block,
                        });
                        index_cursor.begin_read(op_id, bucket, block);
                    }
                    break;
                }
                NextDelayed::Entry(_) | NextDelayed::End => break,
            }
        }
        due
    }

    /// Sets the timer for the next entry and drops acknowledged state. Entries already due wait for
    /// a consumer and need no timer.
    pub fn update(&mut self, is_polled: bool, cursor: &mut Cursor, view: &TopicView<'_>, now: Now) {
        self.releases.forget(cursor.mark_delete(), cursor);
        if let Some(index_cursor) = &mut self.index_cursor {
            index_cursor.on_mark_delete(cursor.mark_delete());
        }
        self.deadline = match is_polled.then(|| self.first(view.delayed_index)) {
            Some(NextDelayed::Entry(delayed))
                if delayed.due_ms > view.settings.delivery_cutoff(now.wall) =>
            {
                let left = Duration::from_millis(delayed.due_ms.saturating_sub(now.wall.0));
                Some(now.instant.after(left.min(CLOCK_RECHECK_INTERVAL)))
            }
            _ => None,
        };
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
