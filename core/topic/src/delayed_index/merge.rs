//! Putting small buckets together, so that their number stays small.
//!
//! Their blocks are read one by one and merged in the order of times; what everybody has acknowledged is left out. The old
//! buckets go when the new one is on disk. A crash in between leaves both, and entries that are there twice come once.

use super::bucket::Bucket;
use super::encoding::{self, BucketEncoder};
use super::entry::DelayedEntry;
use super::{DelayedIndex, PENDING_BUCKET_ID};
use crate::Topic;
use crate::context::Context;
use bytes::Bytes;
use hulse_cursor::{PositionSet, Run};
use hulse_events::log::BucketId;
use hulse_events::{LogError, LogRequest};
use hulse_model::Position;
use std::collections::{BTreeMap, VecDeque};

/// So many are put together at once.
const SOURCES_MAX: usize = 16;

/// No bucket becomes larger: a million entries, of which the packed form is in memory while they are put together.
const BLOCKS_MAX: usize = 1000;

/// A bucket that is being made of others.
#[derive(Debug)]
pub(super) struct Merge {
    sources: BTreeMap<BucketId, Source>,
    packer: BucketEncoder,
    positions: PositionSet,
    /// Left out: everybody has acknowledged them.
    acked: PositionSet,
    /// The block being read (and of which bucket), or the bucket being written.
    op_id: u64,
    reading_bucket: BucketId,
    written: Option<Bucket>,
}

#[derive(Debug, Default)]
struct Source {
    entries: VecDeque<DelayedEntry>,
    next_block: u32,
    blocks: u32,
}

impl Merge {
    /// Goes on as far as the entries in memory reach. Answers the block that is needed next; none: that was all.
    fn advance(&mut self, is_acked: impl Fn(Position) -> bool) -> Option<(BucketId, u32)> {
        loop {
            let mut first: Option<(DelayedEntry, BucketId)> = None;
            for (bucket, source) in &mut self.sources {
                match source.entries.front() {
                    Some(delayed) => first = first.into_iter().chain([(*delayed, *bucket)]).min(),
                    None if source.next_block < source.blocks => {
                        source.next_block += 1;
                        return Some((*bucket, source.next_block - 1));
                    }
                    None => {}
                }
            }
            let (delayed, bucket) = first?;
            if let Some(source) = self.sources.get_mut(&bucket) {
                source.entries.pop_front();
            }
            let Position { ledger, entry } = delayed.position();
            let run = Run {
                ledger,
                first: entry,
                last: entry,
            };
            if is_acked(delayed.position()) {
                self.acked.insert(run);
            } else if self.positions.insert(run) > 0 {
                self.packer.push(delayed);
            }
        }
    }
}

impl DelayedIndex {
    /// The smallest buckets, as many as one may be made of.
    fn small_buckets(&self) -> BTreeMap<BucketId, Source> {
        let all = self.buckets.iter();
        let mut all: Vec<_> = all.map(|(id, bucket)| (bucket.blocks.len(), *id)).collect();
        all.sort_unstable();
        let mut sum = 0;
        let small = all.into_iter().take(SOURCES_MAX).take_while(|(blocks, _)| {
            sum += blocks;
            sum <= BLOCKS_MAX
        });
        let source = |(blocks, id): (usize, BucketId)| {
            let blocks = u32::try_from(blocks).unwrap_or(u32::MAX);
            let source = Source {
                blocks,
                ..Source::default()
            };
            (id, source)
        };
        small.map(source).collect()
    }
}

impl Topic {
    /// Begins to put buckets together, if there are too many.
    pub(super) fn maybe_merge_buckets(&mut self, ctx: &mut Context<'_>) {
        let max = self.settings.delayed_buckets_max.max(1);
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        if delayed_index.merge.is_some() || delayed_index.buckets.len() <= max {
            return;
        }
        let sources = delayed_index.small_buckets();
        if sources.len() > 1 {
            delayed_index.merge = Some(Merge {
                sources,
                packer: BucketEncoder::default(),
                positions: PositionSet::default(),
                acked: PositionSet::default(),
                op_id: 0,
                reading_bucket: PENDING_BUCKET_ID,
                written: None,
            });
            self.continue_merge(ctx);
        }
    }

    fn continue_merge(&mut self, ctx: &mut Context<'_>) {
        let Some(merge) = self
            .delayed_index
            .as_mut()
            .and_then(|delayed_index| delayed_index.merge.as_mut())
        else {
            return;
        };
        let subscriptions = &self.subscriptions;
        let needed = merge.advance(|position| {
            let mut all = subscriptions.values();
            all.all(|subscription| subscription.cursor.is_acked(position))
        });
        let op_id = ctx.next_op_id();
        merge.op_id = op_id;
        match needed {
            Some((bucket, block)) => {
                merge.reading_bucket = bucket;
                ctx.send_log_request(LogRequest::ReadBlock {
                    op_id,
                    bucket,
                    block,
                });
            }
            None => {
                let packer = std::mem::take(&mut merge.packer);
                let positions = std::mem::take(&mut merge.positions);
                let (blocks, bucket) = packer.finish(positions);
                merge.written = Some(bucket);
                ctx.send_log_request(LogRequest::WriteBucket { op_id, blocks });
            }
        }
    }

    /// A block was read that is to be put together with others. After a failure the buckets stay as they are, until the next
    /// one is written. A damaged one is given up, or it would be in the way each time.
    pub(super) fn on_merge_block_read(
        &mut self,
        op_id: u64,
        result: Result<Bytes, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        let merge = delayed_index
            .merge
            .as_mut()
            .filter(|merge| merge.op_id == op_id);
        let Some(merge) = merge else {
            return;
        };
        let is_damaged = matches!(result, Ok(_) | Err(LogError::Damaged(_)));
        let Some(entries) = result.ok().and_then(encoding::decode_block) else {
            let bucket = merge.reading_bucket;
            delayed_index.merge = None;
            // It may be gone for other reasons.
            if is_damaged && delayed_index.has_bucket(bucket) {
                self.discard_bucket(bucket, ctx);
            }
            return;
        };
        if let Some(source) = merge.sources.get_mut(&merge.reading_bucket) {
            source.entries = entries.into();
        }
        self.continue_merge(ctx);
    }

    /// The new bucket is on disk, or not. It takes the place of the others, unless one of them is gone meanwhile or somebody
    /// went back to what was left out.
    pub(super) fn on_merged_bucket_written(
        &mut self,
        op_id: u64,
        result: Result<BucketId, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(delayed_index) = &mut self.delayed_index else {
            return;
        };
        let Some(merge) = delayed_index.merge.take_if(|merge| merge.op_id == op_id) else {
            return;
        };
        let (Ok(id), Some(bucket)) = (result, merge.written) else {
            return;
        };
        let mut all = self.subscriptions.values();
        let is_valid = merge
            .sources
            .keys()
            .all(|old| delayed_index.has_bucket(*old))
            && all.all(|subscription| subscription.has_acked(&merge.acked));
        let mut removed = vec![id];
        if is_valid {
            removed = merge.sources.into_keys().collect();
            delayed_index
                .buckets
                .retain(|old, _| !removed.contains(old));
            delayed_index.buckets.insert(id, bucket);
            delayed_index.on_buckets_changed();
        }
        ctx.send_log_request(LogRequest::DeleteBuckets { buckets: removed });
    }
}
