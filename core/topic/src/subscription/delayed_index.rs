//! The delayed message index: delivery times of entries, stored in buckets and shared by all
//! subscriptions of a topic.
//!
//! The delivery time is a property of the entry, so one index serves every subscription, including
//! later ones, and deliveries and acks do not modify it. Each subscription only tracks its progress
//! in time order (`IndexCursor`), and its reader skips indexed entries.
//!
//! A message is indexed when it is published, so it is not read before it is due. Up to one bucket
//! (`delayedDeliveryMinIndexCountPerBucket`) is held in memory. After a crash those entries are
//! re-read and tracked by the subscription that read them, until it has enough for the index to
//! take them over. A lost bucket loses no messages either: its entries are re-read. Small buckets
//! are merged when there are too many ([`merge`]).
//!
//! `Invariant:` an entry is indexed only if it is due later than any time up to which a
//! subscription has polled. So no subscription has already delivered it from its reader or passed
//! it in time order.

mod bucket;
pub(crate) mod encoding;
pub(crate) mod entry;
mod maintenance;
mod merge;
pub(crate) mod unindexed;

use bucket::{Bucket, PendingBucket, first_after};
use encoding::BlockBounds;
use entry::DelayedEntry;
use hulse_cursor::{Cursor, PositionSet, Run};
use hulse_events::log::{BucketId, SavedBucket};
use hulse_model::Position;
use merge::Merge;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The index of one topic. Most topics have none.
#[derive(Debug, Default)]
pub(crate) struct DelayedIndex {
    /// The most recently added entries.
    mutable: MutableBucket,
    /// The bucket being written.
    pending_bucket: Option<PendingBucket>,
    buckets: BTreeMap<BucketId, Bucket>,
    merge: Option<Merge>,
    /// Positions of all entries.
    positions: PositionSet,
    /// Incremented whenever the set of buckets changes.
    generation: u64,
}

#[derive(Debug, Default)]
struct MutableBucket {
    entries: BTreeSet<DelayedEntry>,
    positions: PositionSet,
    /// At this size, entries acknowledged by all subscriptions are pruned.
    prune_threshold: usize,
}

/// The next item in delivery time order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextDelayed {
    End,
    Entry(DelayedEntry),
    /// This block has to be read first.
    NeedsBlock(BucketId, u32),
}

/// The delivery time of an entry, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DueTime {
    At(u64),
    /// A lower bound: the exact time is in a block that is not cached.
    NotBefore(u64),
}

/// A subscription's cached blocks: the current block of each bucket.
pub(crate) type BlockCache = BTreeMap<BucketId, (u32, Vec<DelayedEntry>)>;

/// The id of the bucket that is not written yet. Ledger ids are never negative.
const PENDING_BUCKET_ID: BucketId = -1;

impl DelayedIndex {
    /// Builds the index from saved buckets. Also returns those that cannot be decoded, or do not fit the log.
    fn restore(saved: Vec<SavedBucket>, log_end: Position) -> (DelayedIndex, Vec<BucketId>) {
        let (mut delayed_index, mut unusable) = (DelayedIndex::default(), Vec::new());
        for SavedBucket { bucket, last, .. } in saved {
            // A restore of the metadata store can bring back a bucket without the end of its log. No cursor might
            // ever pass those entries.
            let is_within_log = |positions: &PositionSet| {
                (positions.runs()).all(|run| Position::new(run.ledger, run.last) <= log_end)
            };
            let directory = encoding::decode_directory(last);
            match directory.filter(|(_, positions)| is_within_log(positions)) {
                Some((blocks, positions)) => {
                    delayed_index.positions.merge(&positions);
                    let found = Bucket { blocks, positions };
                    delayed_index.buckets.insert(bucket, found);
                }
                None => unusable.push(bucket),
            }
        }
        (delayed_index, unusable)
    }

    /// Changes whenever the set of buckets changes.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The positions of all entries.
    pub fn positions(&self) -> &PositionSet {
        &self.positions
    }

    /// The ids of all buckets, including the pending one.
    pub fn buckets(&self) -> impl Iterator<Item = BucketId> + '_ {
        let pending_bucket = self.pending_bucket.as_ref().map(|_| PENDING_BUCKET_ID);
        self.buckets.keys().copied().chain(pending_bucket)
    }

    pub fn has_bucket(&self, bucket: BucketId) -> bool {
        self.buckets.contains_key(&bucket)
    }

    /// The first entry after `after` in the mutable bucket.
    pub fn next_in_mutable(&self, after: Option<DelayedEntry>) -> Option<DelayedEntry> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut later = self.mutable.entries.range((from, Bound::Unbounded));
        later.next().copied()
    }

    /// The first entry after `after` in a bucket, using the caller's cached `blocks`.
    pub fn next_in_bucket(
        &self,
        bucket: BucketId,
        after: Option<DelayedEntry>,
        blocks: &BlockCache,
    ) -> NextDelayed {
        if bucket == PENDING_BUCKET_ID {
            let pending_bucket = self.pending_bucket.as_ref();
            let next = pending_bucket
                .and_then(|pending_bucket| first_after(&pending_bucket.entries, after));
            return next.map_or(NextDelayed::End, NextDelayed::Entry);
        }
        let found = self.buckets.get(&bucket);
        found.map_or(NextDelayed::End, |found| found.next(bucket, after, blocks))
    }

    /// Counts the unacknowledged entries after `after`, using the caller's cached `blocks`.
    ///
    /// For a bucket that spans `after`, time order and ack state cannot be correlated. The count
    /// assumes that the earliest entries were acknowledged first.
    pub fn count_after(&self, after: DelayedEntry, cursor: &Cursor, blocks: &BlockCache) -> u64 {
        let left = |positions: &PositionSet| {
            positions.difference_count(cursor.mark_delete(), cursor.individually_acked())
        };
        let mutable = &self.mutable.entries;
        let later = match mutable.first().is_some_and(|first| *first <= after) {
            true => {
                let later = mutable.range((Bound::Excluded(after), Bound::Unbounded));
                later
                    .filter(|delayed| !cursor.is_acked(delayed.position()))
                    .count() as u64
            }
            false => u64::MAX,
        };
        let in_memory = self.pending_bucket.iter().map(|pending_bucket| {
            let passed = pending_bucket
                .entries
                .partition_point(|delayed| *delayed <= after);
            let later = pending_bucket.entries.len() - passed;
            (later as u64).min(left(&pending_bucket.bucket.positions))
        });
        let on_disk = self.buckets.iter().map(|(id, bucket)| {
            let later = bucket.count_after(after, blocks.get(id));
            later.min(left(&bucket.positions))
        });
        let all = in_memory.chain(on_disk).sum::<u64>();
        all + later.min(left(&self.mutable.positions))
    }

    /// The delivery time of the entry at `position`, which must sort after `after`.
    pub fn due(
        &self,
        position: Position,
        after: Option<DelayedEntry>,
        blocks: &BlockCache,
    ) -> Option<DueTime> {
        let in_memory = self
            .pending_bucket
            .iter()
            .flat_map(|pending_bucket| &pending_bucket.entries);
        let in_memory = in_memory.chain(&self.mutable.entries);
        let in_memory = in_memory.chain(blocks.values().flat_map(|(_, entries)| entries));
        let known = in_memory.filter(|delayed| delayed.position() == position);
        if let Some(delayed) = known.min() {
            return Some(DueTime::At(delayed.due_ms));
        }
        let mut buckets = self.buckets.iter();
        let (id, _) = buckets.find(|(_, bucket)| bucket.positions.contains(position))?;
        match self.next_in_bucket(*id, after, blocks) {
            NextDelayed::Entry(delayed) => Some(DueTime::NotBefore(delayed.due_ms)),
            _ => after.map(|after| DueTime::NotBefore(after.due_ms)),
        }
    }

    /// Approximate memory usage.
    pub fn bytes(&self) -> u64 {
        let pending_bucket = self
            .pending_bucket
            .as_ref()
            .map_or(0, |pending_bucket| pending_bucket.entries.len());
        let entries = pending_bucket + self.mutable.entries.len();
        let blocks = self.buckets.values().map(|bucket| bucket.blocks.len());
        let bytes =
            entries * size_of::<DelayedEntry>() + blocks.sum::<usize>() * size_of::<BlockBounds>();
        bytes as u64
    }

    fn add(&mut self, delayed: DelayedEntry) {
        let Position { ledger, entry } = delayed.position();
        let run = Run {
            ledger,
            first: entry,
            last: entry,
        };
        self.mutable.entries.insert(delayed);
        self.mutable.positions.insert(run);
        self.positions.insert(run);
    }

    /// Advances the generation and rebuilds the position set.
    fn on_buckets_changed(&mut self) {
        self.generation += 1;
        let mut positions = self.mutable.positions.clone();
        let pending_bucket = self
            .pending_bucket
            .iter()
            .map(|pending_bucket| &pending_bucket.bucket);
        for bucket in pending_bucket.chain(self.buckets.values()) {
            positions.merge(&bucket.positions);
        }
        self.positions = positions;
    }
}
