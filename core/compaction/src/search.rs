//! Finds the blocks of a compacted ledger that follow a position.

use crate::block::Record;
use hulse_events::compaction::CompactedLedger;
use hulse_model::Position;

/// A reader's place in a compacted ledger. It tries the next block first, and bisects if that is
/// too early, so the ledger needs no index. The reader's position must not move back.
#[derive(Clone, Copy, Debug)]
pub struct BlockSearch {
    ledger: i64,
    blocks: u32,
    /// Earlier blocks have nothing after the reader's position.
    low: u32,
    /// While bisecting, the last candidate.
    high: Option<u32>,
}

impl BlockSearch {
    /// Starts at the first block.
    #[must_use]
    pub fn new(compacted: &CompactedLedger) -> BlockSearch {
        BlockSearch {
            ledger: compacted.ledger,
            blocks: compacted.summary.blocks,
            low: 0,
            high: None,
        }
    }

    /// The ledger that is searched.
    #[must_use]
    pub fn ledger(&self) -> i64 {
        self.ledger
    }

    /// The block to read, or `None` after the last.
    #[must_use]
    pub fn next_block(&self) -> Option<u32> {
        let block = self.low.midpoint(self.high.unwrap_or(self.low));
        (self.low < self.blocks).then_some(block)
    }

    /// Takes the records of [`Self::next_block`]. Returns those that directly follow `after`, which
    /// are none if it was another block.
    pub fn on_block(&mut self, mut records: Vec<Record>, after: Position) -> Vec<Record> {
        let Some(block) = self.next_block() else {
            return Vec::new();
        };
        let skipped = records.partition_point(|record| record.position <= after);
        if skipped == records.len() {
            self.low = block + 1;
            let high = self.high.filter(|high| *high >= self.low);
            self.high = high.or(Some(self.blocks - 1));
            Vec::new()
        } else if skipped == 0 && block > self.low {
            self.high = Some(block);
            Vec::new()
        } else {
            (self.low, self.high) = (block + 1, None);
            records.split_off(skipped)
        }
    }
}
