//! Merges small buckets to bound their number.
//!
//! Blocks are read one at a time and merged by delivery time, omitting entries that all
//! subscriptions have acknowledged. The old buckets are deleted once the new one is on disk. A
//! crash in between leaves both; duplicated entries are still delivered once.

use super::bucket::Bucket;
use super::encoding::{self, BucketEncoder};
use super::entry::DelayedEntry;
use super::{DelayedIndex, PENDING_BUCKET_ID};
use crate::context::Context;
use crate::ledgers::Ledgers;
use crate::subscription::Subscriptions;
use bytes::Bytes;
use hulse_cursor::{PositionSet, Run};
use hulse_events::log::BucketId;
use hulse_events::{LogError, LogRequest};
use hulse_model::Position;
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of buckets in one merge.
const SOURCES_MAX: usize = 16;

/// Maximum size of a merged bucket: about a million entries, which are held encoded in memory
/// during the merge.
const BLOCKS_MAX: usize = 1000;

/// A merge in progress.
#[derive(Debug)]
pub(super) struct Merge {
    sources: BTreeMap<BucketId, Source>,
    packer: BucketEncoder,
    positions: PositionSet,
    /// Entries omitted because all subscriptions have acknowledged them.
    acked: PositionSet,
    /// The block read or bucket write in flight.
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
    /// Merges the buffered entries. Returns the next block to read, or `None` when finished.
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
    /// The smallest buckets that fit into one merge.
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

impl Subscriptions {
    /// Starts a merge if there are too many buckets.
    pub(super) fn maybe_merge_buckets(&mut self, ctx: &mut Context<'_>) {
        let max = ctx.config.settings.delayed_buckets_max.max(1);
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
        let subscriptions = &self.by_name;
        let needed = merge.advance(|position| {
            let mut all = subscriptions.values();
            all.all(|subscription| subscription.cursor().is_acked(position))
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

    /// Handles a block read for the merge. A failure abandons the merge until the next bucket is
    /// written. A damaged bucket is discarded, or it would fail every merge.
    pub(super) fn on_merge_block_read(
        &mut self,
        ledgers: &Ledgers,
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
            // The bucket may already have been deleted.
            if is_damaged && delayed_index.has_bucket(bucket) {
                self.discard_bucket(ledgers, bucket, ctx);
            }
            return;
        };
        if let Some(source) = merge.sources.get_mut(&merge.reading_bucket) {
            source.entries = entries.into();
        }
        self.continue_merge(ctx);
    }

    /// Replaces the source buckets with the merged one, unless a source was deleted meanwhile or a
    /// subscription now needs an omitted entry.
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
        let mut all = self.by_name.values();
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
