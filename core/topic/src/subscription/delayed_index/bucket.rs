//! The in-memory metadata of a bucket.

use super::encoding::{BLOCK_ENTRIES, BlockBounds};
use super::entry::DelayedEntry;
use super::{BlockCache, NextDelayed};
use bytes::Bytes;
use hulse_cursor::PositionSet;
use hulse_events::log::BucketId;
use hulse_model::Instant;

/// A bucket on disk.
#[derive(Debug)]
pub(super) struct Bucket {
    pub blocks: Vec<BlockBounds>,
    pub positions: PositionSet,
}

/// A bucket that is being written.
#[derive(Debug)]
pub(super) struct PendingBucket {
    /// Sorted by delivery time.
    pub entries: Vec<DelayedEntry>,
    /// The encoded entries.
    pub blocks: Vec<Bytes>,
    /// The metadata that stays in memory after the write.
    pub bucket: Bucket,
    /// The write in flight.
    pub op_id: Option<u64>,
    /// When to retry a failed write.
    pub retry_at: Option<Instant>,
}

impl Bucket {
    /// The bucket's first entry after `after`.
    pub fn next(
        &self,
        id: BucketId,
        after: Option<DelayedEntry>,
        blocks: &BlockCache,
    ) -> NextDelayed {
        let passed = self
            .blocks
            .partition_point(|block| Some(block.last) <= after);
        let Some(block) = self.blocks.get(passed) else {
            return NextDelayed::End;
        };
        if Some(block.first) > after {
            return NextDelayed::Entry(block.first);
        }
        match blocks.get(&id) {
            Some((at, entries)) if *at as usize == passed => {
                first_after(entries, after).map_or(NextDelayed::End, NextDelayed::Entry)
            }
            _ => NextDelayed::NeedsBlock(id, passed as u32),
        }
    }

    /// Counts the entries after `after`. If its block is not cached, assumes that delivery times
    /// are spread evenly over the block.
    pub fn count_after(
        &self,
        after: DelayedEntry,
        in_memory: Option<&(u32, Vec<DelayedEntry>)>,
    ) -> u64 {
        let passed = self.blocks.partition_point(|block| block.last <= after);
        let Some(block) = self.blocks.get(passed) else {
            return 0;
        };
        // All blocks but the last are full.
        let left = self.positions.count();
        let left = left.saturating_sub((passed * BLOCK_ENTRIES) as u64);
        if block.first > after {
            return left;
        }
        let before = match in_memory {
            Some((at, entries)) if *at as usize == passed => {
                entries.partition_point(|delayed| *delayed <= after) as u64
            }
            _ => {
                let size = left.min(BLOCK_ENTRIES as u64);
                let whole = block.last.due_ms - block.first.due_ms;
                let part = after.due_ms.saturating_sub(block.first.due_ms);
                let share = u128::from(size) * u128::from(part) / u128::from(whole.max(1));
                u64::try_from(share).unwrap_or(size).min(size)
            }
        };
        left.saturating_sub(before)
    }
}

pub(super) fn first_after(
    sorted: &[DelayedEntry],
    after: Option<DelayedEntry>,
) -> Option<DelayedEntry> {
    let passed = sorted.partition_point(|delayed| Some(*delayed) <= after);
    sorted.get(passed).copied()
}
