//! The index of delayed messages: which entries wait for which time, in buckets on disk, for all subscriptions of a topic.
//!
//! When an entry is due is a fact about the entry: one index serves every subscription, also one that comes later, and
//! nothing in it changes when something is delivered or acknowledged. Each subscription only remembers how far in the
//! order of times it has come ([`crate::dispatch::index_cursor`]), and its reader passes over what the index holds.
//!
//! A message comes into the index when it is published, so nobody reads it before its time. In memory are as many as a
//! bucket takes (`delayedDeliveryMinIndexCountPerBucket`). What a crash takes from there is read again, and then waits in
//! the subscription that read it; when it has enough for a bucket, the index takes them over. A bucket that is lost costs
//! no message either: its entries are read again. Where there are many buckets, small ones are put together ([`merge`]).
//!
//! `Invariant:` an entry comes into the index only if its time is later than any up to which a subscription has asked.
//! So none that has it from its reader delivered it before, and none has passed its place in the order of times.

mod bucket;
pub(crate) mod encoding;
pub(crate) mod entry;
mod merge;
pub(crate) mod unindexed;
mod upkeep;

use bucket::{Bucket, PendingBucket, first_after};
use encoding::BlockBounds;
use entry::DelayedEntry;
use hulse_cursor::{Cursor, PositionSet, Run};
use hulse_events::log::{BucketId, SavedBucket};
use hulse_model::Position;
use merge::Merge;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// What a topic knows of delays. Most topics have none.
#[derive(Debug, Default)]
pub(crate) struct DelayedIndex {
    /// Entries that came last.
    mutable: MutableBucket,
    /// Entries that are becoming a bucket.
    pending_bucket: Option<PendingBucket>,
    buckets: BTreeMap<BucketId, Bucket>,
    merge: Option<Merge>,
    /// Positions of all entries.
    positions: PositionSet,
    /// Another number when the buckets are others.
    generation: u64,
}

#[derive(Debug, Default)]
struct MutableBucket {
    entries: BTreeSet<DelayedEntry>,
    positions: PositionSet,
    /// When there are as many, those are forgotten that everybody has acknowledged.
    prune_threshold: usize,
}

/// What comes next in the order of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextDelayed {
    End,
    Entry(DelayedEntry),
    /// This block has to be read first.
    NeedsBlock(BucketId, u32),
}

/// When an entry is due, milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DueTime {
    At(u64),
    /// The time itself is in a block that is not in memory.
    NotBefore(u64),
}

/// Blocks that a subscription has in memory: of each bucket the one that it is in the middle of.
pub(crate) type BlockCache = BTreeMap<BucketId, (u32, Vec<DelayedEntry>)>;

/// The name of the bucket that is not written yet; ledgers have none below 0.
const PENDING_BUCKET_ID: BucketId = -1;

impl DelayedIndex {
    /// What was found on disk, and the buckets that cannot be understood.
    fn restore(saved: Vec<SavedBucket>) -> (DelayedIndex, Vec<BucketId>) {
        let (mut delayed_index, mut undecodable) = (DelayedIndex::default(), Vec::new());
        for SavedBucket { bucket, last, .. } in saved {
            match encoding::decode_directory(last) {
                Some((blocks, positions)) => {
                    delayed_index.positions.merge(&positions);
                    let found = Bucket { blocks, positions };
                    delayed_index.buckets.insert(bucket, found);
                }
                None => undecodable.push(bucket),
            }
        }
        (delayed_index, undecodable)
    }

    /// Another number when the buckets are others.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The positions of all entries.
    pub fn positions(&self) -> &PositionSet {
        &self.positions
    }

    /// The names of all buckets, the one that is not written yet included.
    pub fn buckets(&self) -> impl Iterator<Item = BucketId> + '_ {
        let pending_bucket = self.pending_bucket.as_ref().map(|_| PENDING_BUCKET_ID);
        self.buckets.keys().copied().chain(pending_bucket)
    }

    /// Whether this bucket is still there.
    pub fn has_bucket(&self, bucket: BucketId) -> bool {
        self.buckets.contains_key(&bucket)
    }

    /// The last entry of all.
    pub fn last(&self) -> Option<DelayedEntry> {
        let pending_bucket = self
            .pending_bucket
            .as_ref()
            .and_then(|pending_bucket| pending_bucket.entries.last());
        let buckets = self
            .buckets
            .values()
            .filter_map(|bucket| bucket.blocks.last());
        let buckets = buckets.map(|block| block.last);
        let mutable = self
            .mutable
            .entries
            .last()
            .into_iter()
            .chain(pending_bucket)
            .copied();
        buckets.chain(mutable).max()
    }

    /// The first entry after this one of those that came last.
    pub fn next_in_mutable(&self, after: Option<DelayedEntry>) -> Option<DelayedEntry> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut later = self.mutable.entries.range((from, Bound::Unbounded));
        later.next().copied()
    }

    /// The first entry after this one in a bucket. `blocks`: what the asker has in memory.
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

    /// Entries after this one that are not acknowledged. `blocks`: what the asker has in memory.
    ///
    /// Of what is in a bucket with some before and some after, the order of times is known and what is acknowledged is, but not
    /// both together: there it is as if the first ones were acknowledged first.
    pub fn count_after(&self, after: DelayedEntry, cursor: &Cursor, blocks: &BlockCache) -> u64 {
        let left = |positions: &PositionSet| {
            positions.difference_count(cursor.mark_delete(), cursor.individually_acked())
        };
        let mutable = &self.mutable.entries;
        let later = match mutable.first().is_some_and(|first| *first <= after) {
            true => {
                let later = mutable.range((Bound::Excluded(after), Bound::Unbounded));
                later.count() as u64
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

    /// When an entry is due that comes after this one.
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

    /// Memory that it takes, about.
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

    /// The buckets are others than before.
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
