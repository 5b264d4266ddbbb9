//! A subscription's progress through the delayed message index, in delivery time order rather than
//! log order.

use crate::subscription::delayed_index::entry::DelayedEntry;
use crate::subscription::delayed_index::{
    BlockCache, DelayedIndex, DueTime, NextDelayed, encoding,
};
use bytes::Bytes;
use hulse_cursor::{Cursor, PositionSet, Run};
use hulse_events::LogError;
use hulse_events::log::BucketId;
use hulse_model::{Instant, Position};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// Retry delay after a failed block read.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// After this many consecutive failures the bucket is discarded. Its entries are still in the log.
const READ_ATTEMPTS_MAX: u32 = 10;

/// Maximum number of due entries ahead of a Key_Shared reader. Beyond it, the cursor waits for the
/// reader.
const AHEAD_MAX: usize = 10_000;

/// A min-heap of the next entry of each bucket.
type Heads = BinaryHeap<Reverse<(DelayedEntry, BucketId)>>;

/// The position of one subscription in the index.
#[derive(Debug, Default)]
pub(crate) struct IndexCursor {
    /// The last entry taken.
    after: Option<DelayedEntry>,
    taken: PositionSet,
    /// The next entry of each bucket, valid for the given index generation.
    heads: Option<(u64, Heads)>,
    /// Taken entries, with their sizes, that are after the Key_Shared read position. Earlier
    /// entries may have the same key and must go first.
    ahead: BTreeMap<Position, u32>,
    /// Blocks that are in use.
    blocks: BlockCache,
    /// The block read in flight: operation id, bucket and block.
    reading: Option<(u64, BucketId, u32)>,
    /// Consecutive read failures.
    failures: u32,
    /// When to retry after a failed read.
    pub retry_at: Option<Instant>,
}

impl IndexCursor {
    /// Counts the unacknowledged, untaken entries after `from` that are due after `until_ms`.
    pub fn count_after(
        &self,
        until_ms: u64,
        from: Position,
        index: &DelayedIndex,
        cursor: &Cursor,
    ) -> u64 {
        let (mark_delete, acked) = (cursor.mark_delete().max(from), cursor.individually_acked());
        let all = index.positions().difference_count(mark_delete, acked);
        let left = all.saturating_sub(self.taken.difference_count(mark_delete, acked));
        let until = DelayedEntry::upper_bound(until_ms);
        // An actively polling subscription has taken everything due. Otherwise the count may be an
        // estimate.
        if !self.may_have_next_until(until, index) {
            return left;
        }
        let after = self.after.map_or(until, |after| after.max(until));
        left.min(index.count_after(after, cursor, &self.blocks))
    }

    /// Whether an untaken entry may sort at or before `until`.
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

    /// Whether the index has this entry, and it has not been taken.
    pub fn is_waiting(&self, position: Position, index: &DelayedIndex) -> bool {
        index.positions().contains(position) && !self.taken.contains(position)
    }

    /// The delivery time of an entry that has not been taken.
    pub fn due(&self, position: Position, index: &DelayedIndex) -> Option<DueTime> {
        self.is_waiting(position, index)
            .then(|| index.due(position, self.after, &self.blocks))?
    }

    /// Memory used by the cached blocks.
    pub fn bytes(&self) -> usize {
        let blocks = self.blocks.values().map(|(_, entries)| entries.capacity());
        blocks.sum::<usize>() * size_of::<DelayedEntry>()
    }

    /// Whether a block read is in flight or awaiting a retry.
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

    /// Drops taken positions up to `mark_delete`, so that a long-lived cursor does not grow without
    /// bound.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        self.taken.remove_to(mark_delete);
    }

    /// Number of entries tracked as taken.
    pub fn taken_count(&self) -> u64 {
        self.taken.count()
    }

    /// Advances past `next`.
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
        // Two buckets may contain the same entry if a write with an unknown outcome was retried.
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

    /// Whether another entry may wait for the reader.
    pub fn may_wait_for_reader(&self) -> bool {
        self.ahead.len() < AHEAD_MAX
    }

    /// Holds a taken entry until the reader reaches it, so that it does not overtake unread
    /// entries.
    pub fn wait_for_reader(&mut self, delayed: DelayedEntry) {
        self.ahead.insert(delayed.position(), delayed.bytes);
    }

    /// Removes the next held entry at or before `read_to`.
    pub fn pop_reached_by_reader(&mut self, read_to: Position) -> Option<(Position, u32)> {
        let first = self.ahead.first_entry()?;
        (*first.key() <= read_to).then(|| first.remove_entry())
    }

    pub fn begin_read(&mut self, op_id: u64, bucket: BucketId, block: u32) {
        self.reading = Some((op_id, bucket, block));
    }

    /// Handles the result of a block read. Returns the bucket if it is damaged or has failed too
    /// often.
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
