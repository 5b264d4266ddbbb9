//! One bucket: what of it is in memory.

use super::early::Early;
use super::packing::{BLOCK_ENTRIES, Edges};
use super::{Blocks, Next};
use bytes::Bytes;
use hulse_cursor::Ahead;
use hulse_events::log::BucketId;
use hulse_model::Moment;

/// A bucket on disk.
#[derive(Debug)]
pub(super) struct Bucket {
    pub blocks: Vec<Edges>,
    pub positions: Ahead,
}

/// Entries on their way there.
#[derive(Debug)]
pub(super) struct Draft {
    /// In the order of their times.
    pub entries: Vec<Early>,
    /// The same, as it is written.
    pub blocks: Vec<Bytes>,
    /// What stays in memory when it is on disk.
    pub bucket: Bucket,
    /// Under which it is being written.
    pub ticket: Option<u64>,
    /// It could not be written, and is tried again then.
    pub retry_at: Option<Moment>,
}

impl Bucket {
    /// Its first entry after this one.
    pub fn next(&self, id: BucketId, after: Option<Early>, blocks: &Blocks) -> Next {
        let passed = self
            .blocks
            .partition_point(|block| Some(block.last) <= after);
        let Some(block) = self.blocks.get(passed) else {
            return Next::Nothing;
        };
        if Some(block.first) > after {
            return Next::Entry(block.first);
        }
        match blocks.get(&id) {
            Some((at, entries)) if *at as usize == passed => {
                next_of(entries, after).map_or(Next::Nothing, Next::Entry)
            }
            _ => Next::Block(id, passed as u32),
        }
    }

    /// How many of its entries come after this one. Where the block that it lies in is not in memory, it is as if their times
    /// were spread evenly over that.
    pub fn count_after(&self, after: Early, in_memory: Option<&(u32, Vec<Early>)>) -> u64 {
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
                entries.partition_point(|early| *early <= after) as u64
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

/// The first one after this one.
pub(super) fn next_of(sorted: &[Early], after: Option<Early>) -> Option<Early> {
    let passed = sorted.partition_point(|early| Some(*early) <= after);
    sorted.get(passed).copied()
}
