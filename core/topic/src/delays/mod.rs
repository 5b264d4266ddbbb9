//! The index of delayed messages: which entries wait for which time, in buckets on disk, for all subscriptions of a topic.
//!
//! When an entry is due is a fact about the entry: one index serves every subscription, also one that comes later, and
//! nothing in it changes when something is delivered or acknowledged. Each subscription only remembers how far in the
//! order of times it has come ([`crate::dispatch::place`]), and its reader passes over what the index holds.
//!
//! A message comes into the index when it is published, so nobody reads it before its time. In memory are as many as a
//! bucket takes (`delayedDeliveryMinIndexCountPerBucket`). What a crash takes from there is read again, and then waits in
//! the subscription that read it; when it has enough for a bucket, the index takes them over. A bucket that is lost costs
//! no message either: its entries are read again. Where there are many buckets, small ones are put together ([`merging`]).
//!
//! `Invariant:` an entry comes into the index only if its time is later than any up to which a subscription has asked.
//! So none that has it from its reader delivered it before, and none has passed its place in the order of times.

mod bucket;
pub(crate) mod early;
mod merging;
pub(crate) mod packing;
mod tending;
pub(crate) mod unread;

use bucket::{Bucket, Draft, next_of};
use early::Early;
use hulse_cursor::{Ahead, Cursor, Run};
use hulse_events::log::{BucketId, SavedBucket};
use hulse_model::Position;
use merging::Merge;
use packing::Edges;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// What a topic knows of delays. Most topics have none.
#[derive(Debug, Default)]
pub(crate) struct Delays {
    /// Entries that came last.
    fresh: Fresh,
    /// Entries that are becoming a bucket.
    draft: Option<Draft>,
    buckets: BTreeMap<BucketId, Bucket>,
    merge: Option<Merge>,
    /// Positions of all entries.
    positions: Ahead,
    /// Another number when the buckets are others.
    state: u64,
}

#[derive(Debug, Default)]
struct Fresh {
    entries: BTreeSet<Early>,
    positions: Ahead,
    /// When there are as many, those are forgotten that everybody has acknowledged.
    tidy_at: usize,
}

/// What comes next in the order of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Nothing,
    Entry(Early),
    /// This block has to be read first.
    Block(BucketId, u32),
}

/// When an entry is due, milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    At(u64),
    /// The time itself is in a block that is not in memory.
    NotBefore(u64),
}

/// Blocks that a subscription has in memory: of each bucket the one that it is in the middle of.
pub(crate) type Blocks = BTreeMap<BucketId, (u32, Vec<Early>)>;

/// The name of the bucket that is not written yet; ledgers have none below 0.
const DRAFT: BucketId = -1;

impl Delays {
    /// What was found on disk, and the buckets that cannot be understood.
    fn restore(saved: Vec<SavedBucket>) -> (Delays, Vec<BucketId>) {
        let (mut delays, mut strange) = (Delays::default(), Vec::new());
        for SavedBucket { bucket, last, .. } in saved {
            match packing::unpack_directory(last) {
                Some((blocks, positions)) => {
                    delays.positions.unite(&positions);
                    let found = Bucket { blocks, positions };
                    delays.buckets.insert(bucket, found);
                }
                None => strange.push(bucket),
            }
        }
        (delays, strange)
    }

    /// Another number when the buckets are others.
    pub fn state(&self) -> u64 {
        self.state
    }

    /// The positions of all entries.
    pub fn positions(&self) -> &Ahead {
        &self.positions
    }

    /// The names of all buckets, the one that is not written yet included.
    pub fn buckets(&self) -> impl Iterator<Item = BucketId> + '_ {
        let draft = self.draft.as_ref().map(|_| DRAFT);
        self.buckets.keys().copied().chain(draft)
    }

    /// Whether this bucket is still there.
    pub fn has(&self, bucket: BucketId) -> bool {
        self.buckets.contains_key(&bucket)
    }

    /// The last entry of all.
    pub fn last(&self) -> Option<Early> {
        let draft = self.draft.as_ref().and_then(|draft| draft.entries.last());
        let buckets = self
            .buckets
            .values()
            .filter_map(|bucket| bucket.blocks.last());
        let buckets = buckets.map(|block| block.last);
        let fresh = self.fresh.entries.last().into_iter().chain(draft).copied();
        buckets.chain(fresh).max()
    }

    /// The first entry after this one of those that came last.
    pub fn next_fresh(&self, after: Option<Early>) -> Option<Early> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut later = self.fresh.entries.range((from, Bound::Unbounded));
        later.next().copied()
    }

    /// The first entry after this one in a bucket. `blocks`: what the asker has in memory.
    pub fn next_of(&self, bucket: BucketId, after: Option<Early>, blocks: &Blocks) -> Next {
        if bucket == DRAFT {
            let draft = self.draft.as_ref();
            let next = draft.and_then(|draft| next_of(&draft.entries, after));
            return next.map_or(Next::Nothing, Next::Entry);
        }
        let found = self.buckets.get(&bucket);
        found.map_or(Next::Nothing, |found| found.next(bucket, after, blocks))
    }

    /// Entries after this one that are not acknowledged. `blocks`: what the asker has in memory.
    ///
    /// Of what is in a bucket with some before and some after, the order of times is known and what is acknowledged is, but not
    /// both together: there it is as if the first ones were acknowledged first.
    pub fn count_after(&self, after: Early, cursor: &Cursor, blocks: &Blocks) -> u64 {
        let left = |positions: &Ahead| positions.count_without(cursor.mark(), cursor.acked_ahead());
        let fresh = &self.fresh.entries;
        let later = match fresh.first().is_some_and(|first| *first <= after) {
            true => {
                let later = fresh.range((Bound::Excluded(after), Bound::Unbounded));
                later.count() as u64
            }
            false => u64::MAX,
        };
        let in_memory = self.draft.iter().map(|draft| {
            let passed = draft.entries.partition_point(|early| *early <= after);
            let later = draft.entries.len() - passed;
            (later as u64).min(left(&draft.bucket.positions))
        });
        let on_disk = self.buckets.iter().map(|(id, bucket)| {
            let later = bucket.count_after(after, blocks.get(id));
            later.min(left(&bucket.positions))
        });
        let all = in_memory.chain(on_disk).sum::<u64>();
        all + later.min(left(&self.fresh.positions))
    }

    /// When an entry is due that comes after this one.
    pub fn due(&self, position: Position, after: Option<Early>, blocks: &Blocks) -> Option<Due> {
        let in_memory = self.draft.iter().flat_map(|draft| &draft.entries);
        let in_memory = in_memory.chain(&self.fresh.entries);
        let in_memory = in_memory.chain(blocks.values().flat_map(|(_, entries)| entries));
        let known = in_memory.filter(|early| early.position() == position);
        if let Some(early) = known.min() {
            return Some(Due::At(early.due_ms));
        }
        let mut buckets = self.buckets.iter();
        let (id, _) = buckets.find(|(_, bucket)| bucket.positions.contains(position))?;
        match self.next_of(*id, after, blocks) {
            Next::Entry(early) => Some(Due::NotBefore(early.due_ms)),
            _ => after.map(|after| Due::NotBefore(after.due_ms)),
        }
    }

    /// Memory that it takes, about.
    pub fn bytes(&self) -> u64 {
        let draft = self.draft.as_ref().map_or(0, |draft| draft.entries.len());
        let entries = draft + self.fresh.entries.len();
        let blocks = self.buckets.values().map(|bucket| bucket.blocks.len());
        let bytes = entries * size_of::<Early>() + blocks.sum::<usize>() * size_of::<Edges>();
        bytes as u64
    }

    fn add(&mut self, early: Early) {
        let Position { ledger, entry } = early.position();
        let run = Run {
            ledger,
            first: entry,
            last: entry,
        };
        self.fresh.entries.insert(early);
        self.fresh.positions.insert(run);
        self.positions.insert(run);
    }

    /// The buckets are others than before.
    fn changed(&mut self) {
        self.state += 1;
        let mut positions = self.fresh.positions.clone();
        let draft = self.draft.iter().map(|draft| &draft.bucket);
        for bucket in draft.chain(self.buckets.values()) {
            positions.unite(&bucket.positions);
        }
        self.positions = positions;
    }
}
