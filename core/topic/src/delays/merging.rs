//! Putting small buckets together, so that their number stays small.
//!
//! Their blocks are read one by one and merged in the order of times; what everybody has acknowledged is left out. The old
//! buckets go when the new one is on disk. A crash in between leaves both, and entries that are there twice come once.

use super::bucket::Bucket;
use super::early::Early;
use super::packing::{self, Packer};
use super::{DRAFT, Delays};
use crate::Topic;
use crate::turn::Turn;
use bytes::Bytes;
use hulse_cursor::{Ahead, Run};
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
    packer: Packer,
    positions: Ahead,
    /// Left out: everybody has acknowledged them.
    done: Ahead,
    /// The block being read (and of which bucket), or the bucket being written.
    ticket: u64,
    reads: BucketId,
    written: Option<Bucket>,
}

#[derive(Debug, Default)]
struct Source {
    entries: VecDeque<Early>,
    next_block: u32,
    blocks: u32,
}

impl Merge {
    /// Goes on as far as the entries in memory reach. Answers the block that is needed next; none: that was all.
    fn go_on(&mut self, is_done: impl Fn(Position) -> bool) -> Option<(BucketId, u32)> {
        loop {
            let mut first: Option<(Early, BucketId)> = None;
            for (bucket, source) in &mut self.sources {
                match source.entries.front() {
                    Some(early) => first = first.into_iter().chain([(*early, *bucket)]).min(),
                    None if source.next_block < source.blocks => {
                        source.next_block += 1;
                        return Some((*bucket, source.next_block - 1));
                    }
                    None => {}
                }
            }
            let (early, bucket) = first?;
            if let Some(source) = self.sources.get_mut(&bucket) {
                source.entries.pop_front();
            }
            let Position { ledger, entry } = early.position();
            let run = Run {
                ledger,
                first: entry,
                last: entry,
            };
            if is_done(early.position()) {
                self.done.insert(run);
            } else if self.positions.insert(run) > 0 {
                self.packer.push(early);
            }
        }
    }
}

impl Delays {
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
    pub(super) fn merge_where_many(&mut self, turn: &mut Turn<'_>) {
        let most = self.settings.delayed_buckets_max.max(1);
        let Some(delays) = &mut self.delays else {
            return;
        };
        if delays.merge.is_some() || delays.buckets.len() <= most {
            return;
        }
        let sources = delays.small_buckets();
        if sources.len() > 1 {
            delays.merge = Some(Merge {
                sources,
                packer: Packer::default(),
                positions: Ahead::default(),
                done: Ahead::default(),
                ticket: 0,
                reads: DRAFT,
                written: None,
            });
            self.go_on_merging(turn);
        }
    }

    fn go_on_merging(&mut self, turn: &mut Turn<'_>) {
        let Some(merge) = self
            .delays
            .as_mut()
            .and_then(|delays| delays.merge.as_mut())
        else {
            return;
        };
        let subscriptions = &self.subscriptions;
        let needed = merge.go_on(|position| {
            let mut all = subscriptions.values();
            all.all(|found| found.cursor.is_acked(position))
        });
        let ticket = turn.ticket();
        merge.ticket = ticket;
        match needed {
            Some((bucket, block)) => {
                merge.reads = bucket;
                turn.ask(LogRequest::ReadBlock {
                    ticket,
                    bucket,
                    block,
                });
            }
            None => {
                let packer = std::mem::take(&mut merge.packer);
                let positions = std::mem::take(&mut merge.positions);
                let (blocks, bucket) = packer.finish(positions);
                merge.written = Some(bucket);
                turn.ask(LogRequest::WriteBucket { ticket, blocks });
            }
        }
    }

    /// A block was read that is to be put together with others. After a failure the buckets stay as they are, until the next
    /// one is written. A damaged one is given up, or it would be in the way each time.
    pub(super) fn merged_block_read(
        &mut self,
        ticket: u64,
        result: Result<Bytes, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let Some(delays) = &mut self.delays else {
            return;
        };
        let merge = delays.merge.as_mut().filter(|merge| merge.ticket == ticket);
        let Some(merge) = merge else {
            return;
        };
        let is_damaged = matches!(result, Ok(_) | Err(LogError::Damaged(_)));
        let Some(entries) = result.ok().and_then(packing::unpack) else {
            let bucket = merge.reads;
            delays.merge = None;
            // It may be gone for other reasons.
            if is_damaged && delays.has(bucket) {
                self.lose_bucket(bucket, turn);
            }
            return;
        };
        if let Some(source) = merge.sources.get_mut(&merge.reads) {
            source.entries = entries.into();
        }
        self.go_on_merging(turn);
    }

    /// The new bucket is on disk, or not. It takes the place of the others, unless one of them is gone meanwhile or somebody
    /// went back to what was left out.
    pub(super) fn merged_bucket_written(
        &mut self,
        ticket: u64,
        result: Result<BucketId, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let Some(delays) = &mut self.delays else {
            return;
        };
        let Some(merge) = delays.merge.take_if(|merge| merge.ticket == ticket) else {
            return;
        };
        let (Ok(id), Some(bucket)) = (result, merge.written) else {
            return;
        };
        let mut all = self.subscriptions.values();
        let is_good = merge.sources.keys().all(|old| delays.has(*old))
            && all.all(|found| found.has_acked(&merge.done));
        let mut gone = vec![id];
        if is_good {
            gone = merge.sources.into_keys().collect();
            delays.buckets.retain(|old, _| !gone.contains(old));
            delays.buckets.insert(id, bucket);
            delays.changed();
        }
        turn.ask(LogRequest::ForgetBuckets { buckets: gone });
    }
}
