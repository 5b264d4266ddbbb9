//! The compacted ledger of an in-memory log.

use bytes::Bytes;
use hulse_events::compaction::{CompactedLedger, CompactionRequest};
use hulse_events::{LogError, LogReply};

#[derive(Debug, Default)]
pub(super) struct StoredCompaction {
    compacted: Option<(CompactedLedger, Vec<Bytes>)>,
    writing: Option<(i64, Vec<Bytes>)>,
}

impl StoredCompaction {
    /// Drops an unfinished ledger and returns the compacted one.
    pub(super) fn open(&mut self) -> Option<CompactedLedger> {
        self.writing = None;
        self.compacted.as_ref().map(|(compacted, _)| *compacted)
    }

    pub(super) fn blocks_of(&self, ledger: i64) -> Option<&Vec<Bytes>> {
        let (compacted, blocks) = self.compacted.as_ref()?;
        (compacted.ledger == ledger).then_some(blocks)
    }

    pub(super) fn serve(
        &mut self,
        request: CompactionRequest,
        last_ledger: &mut i64,
    ) -> Option<LogReply> {
        let (op_id, ledger) = match request {
            CompactionRequest::Create { op_id } => {
                *last_ledger += 1;
                self.writing = Some((*last_ledger, Vec::new()));
                (op_id, Some(*last_ledger))
            }
            CompactionRequest::Append { op_id, block } => {
                let ledger = self.writing.as_mut().map(|(ledger, blocks)| {
                    blocks.push(block);
                    *ledger
                });
                (op_id, ledger)
            }
            CompactionRequest::Commit { op_id, summary } => {
                let ledger = self.writing.take().map(|(ledger, blocks)| {
                    self.compacted = Some((CompactedLedger { ledger, summary }, blocks));
                    ledger
                });
                (op_id, ledger)
            }
            CompactionRequest::Abort => {
                self.writing = None;
                return None;
            }
            CompactionRequest::Delete => {
                *self = StoredCompaction::default();
                return None;
            }
        };
        let result = ledger.ok_or_else(|| LogError::Io("no ledger is being written".to_owned()));
        Some(LogReply::Compaction { op_id, result })
    }
}
