//! How far a subscription has come in the index of delayed messages: in the order of their times, not of the log.

use crate::delayed_index::entry::DelayedEntry;
use crate::delayed_index::{BlockCache, DelayedIndex, DueTime, NextDelayed, encoding};
use bytes::Bytes;
use hulse_cursor::{Cursor, PositionSet, Run};
use hulse_events::LogError;
use hulse_events::log::BucketId;
use hulse_model::{Instant, Position};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// A block that could not be read is asked for again after so long.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// After so many failures in a row its bucket is given up: what it holds is in the log too.
const READ_ATTEMPTS_MAX: u32 = 10;

/// So many may be due before the reader of a Key_Shared subscription has come to them; then time waits for it.
const AHEAD_MAX: usize = 10_000;

/// The next entry of each bucket, the first one on top.
type Heads = BinaryHeap<Reverse<(DelayedEntry, BucketId)>>;

/// The place of one subscription.
#[derive(Debug, Default)]
pub(crate) struct IndexCursor {
    /// Everything was taken up to and including this one.
    after: Option<DelayedEntry>,
    taken: PositionSet,
    /// The next entry of each bucket, as long as the index is in this state.
    heads: Option<(u64, Heads)>,
    /// Taken, with the size of each, and further on in the log than the reader of a Key_Shared subscription: what is
    /// before them may have the same key, and comes first.
    ahead: BTreeMap<Position, u32>,
    /// Blocks that are in use.
    blocks: BlockCache,
    /// The one that is being read, and with which ticket.
    reading: Option<(u64, BucketId, u32)>,
    /// How often in a row that failed.
    failures: u32,
    /// No block is read before this moment: the last one could not be.
    pub retry_at: Option<Instant>,
}

impl IndexCursor {
    /// Entries that it has not come to, that are due later than this and are not acknowledged.
    pub fn count_after(&self, until_ms: u64, index: &DelayedIndex, cursor: &Cursor) -> u64 {
        let (mark_delete, acked) = (cursor.mark_delete(), cursor.individually_acked());
        let all = index.positions().difference_count(mark_delete, acked);
        let left = all.saturating_sub(self.taken.difference_count(mark_delete, acked));
        let until = DelayedEntry::upper_bound(until_ms);
        // Who asks for what is due has come to all of it. Where nobody does, it is counted, which may not be exact.
        if !self.may_have_next_until(until, index) {
            return left;
        }
        let after = self.after.map_or(until, |after| after.max(until));
        left.min(index.count_after(after, cursor, &self.blocks))
    }

    /// Whether an entry may come after it and not after this one.
    fn may_have_next_until(&self, until: DelayedEntry, index: &DelayedIndex) -> bool {
        let of_buckets = index.buckets().any(|bucket| {
            match index.next_in_bucket(bucket, self.after, &self.blocks) {
                NextDelayed::Entry(next) => next <= until,
                NextDelayed::NeedsBlock(..) => true,
                NextDelayed::End => false,
            }
        });
        let mutable = index.next_in_mutable(self.after);
        of_buckets || mutable.is_some_and(|next| next <= until)
    }

    /// Whether anything comes after it.
    pub fn has_next(&self, index: &DelayedIndex) -> bool {
        index.last() > self.after
    }

    /// When an entry is due that it has not come to.
    pub fn due(&self, position: Position, index: &DelayedIndex) -> Option<DueTime> {
        let waits = index.positions().contains(position) && !self.taken.contains(position);
        waits.then(|| index.due(position, self.after, &self.blocks))?
    }

    /// Memory that its blocks take.
    pub fn bytes(&self) -> usize {
        let blocks = self.blocks.values().map(|(_, entries)| entries.capacity());
        blocks.sum::<usize>() * size_of::<DelayedEntry>()
    }

    /// Whether a block is on its way.
    pub fn is_reading(&self) -> bool {
        self.reading.is_some() || self.retry_at.is_some()
    }

    /// The next entry, or the block that has to be read to know it.
    pub fn next(&mut self, index: &DelayedIndex) -> NextDelayed {
        if self
            .heads
            .as_ref()
            .is_none_or(|(generation, _)| *generation != index.generation())
        {
            self.blocks.retain(|bucket, _| index.has_bucket(*bucket));
            let mut heads = BinaryHeap::new();
            for bucket in index.buckets() {
                match index.next_in_bucket(bucket, self.after, &self.blocks) {
                    NextDelayed::End => {}
                    NextDelayed::Entry(delayed) => heads.push(Reverse((delayed, bucket))),
                    unread => return unread,
                }
            }
            self.heads = Some((index.generation(), heads));
        }
        let heads = self.heads.as_ref();
        let head = heads.and_then(|(_, heads)| heads.peek().map(|Reverse((delayed, _))| *delayed));
        let mutable = index.next_in_mutable(self.after);
        let first = head.into_iter().chain(mutable).min();
        first.map_or(NextDelayed::End, NextDelayed::Entry)
    }

    /// Nobody asks for what is before the mark: a place that is kept for months must not remember all of it.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        self.taken.remove_to(mark_delete);
    }

    /// Entries that it remembers to have taken.
    pub fn taken_count(&self) -> u64 {
        self.taken.count()
    }

    /// The next entry is taken.
    pub fn take(&mut self, next: DelayedEntry, index: &DelayedIndex) {
        self.after = Some(next);
        let Position { ledger, entry } = next.position();
        self.taken.insert(Run {
            ledger,
            first: entry,
            last: entry,
        });
        let Some((_, heads)) = &mut self.heads else {
            return;
        };
        // Two buckets may hold the same entry, when it was not clear whether the first one had been written.
        while let Some(Reverse((delayed, bucket))) = heads.peek().copied()
            && delayed <= next
        {
            heads.pop();
            match index.next_in_bucket(bucket, self.after, &self.blocks) {
                NextDelayed::End => drop(self.blocks.remove(&bucket)),
                NextDelayed::Entry(delayed) => heads.push(Reverse((delayed, bucket))),
                NextDelayed::NeedsBlock(..) => {
                    self.heads = None;
                    return;
                }
            }
        }
    }

    /// The entry just taken is not to overtake what the reader has not come to. False: too many wait for it.
    pub fn may_wait_for_reader(&self) -> bool {
        self.ahead.len() < AHEAD_MAX
    }

    /// It waits until the reader has come to it.
    pub fn wait_for_reader(&mut self, delayed: DelayedEntry) {
        self.ahead.insert(delayed.position(), delayed.bytes);
    }

    /// Whether any does.
    pub fn is_ahead(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// The next one that waited for the reader to come this far.
    pub fn pop_reached_by_reader(&mut self, read_to: Position) -> Option<(Position, u32)> {
        let first = self.ahead.first_entry()?;
        (*first.key() <= read_to).then(|| first.remove_entry())
    }

    /// A block is asked for.
    pub fn begin_read(&mut self, op_id: u64, bucket: BucketId, block: u32) {
        self.reading = Some((op_id, bucket, block));
    }

    /// It was read, or not. Answers the bucket if it cannot be read: it is damaged, or the disk has failed too often.
    pub fn on_block_read(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        now: Instant,
    ) -> Option<BucketId> {
        let (_, bucket, block) = self.reading.take_if(|(expected, ..)| *expected == op_id)?;
        match result.map(encoding::decode_block) {
            Ok(Some(entries)) => {
                self.blocks.insert(bucket, (block, entries));
                self.failures = 0;
                None
            }
            Ok(None) | Err(LogError::Damaged(_)) => Some(bucket),
            Err(_) if self.failures + 1 >= READ_ATTEMPTS_MAX => Some(bucket),
            Err(_) => {
                self.failures += 1;
                self.retry_at = Some(now.after(RETRY_AFTER));
                None
            }
        }
    }
}
