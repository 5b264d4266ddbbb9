//! Ledger deletion: metadata first, then entries. After a crash in between, garbage collection
//! removes the entries at the next startup.

use hulse_ledger_store::{LedgerReply, OpId};
use hulse_metadata_store::{Expect, MetadataError, MetadataRequest};

use super::{LocalEffect, LocalLedgerStore, PendingOp, ledger_error};
use crate::paths::ledger_path;
use crate::requests::BookieRequest;

impl LocalLedgerStore {
    pub(super) fn delete(&mut self, caller: OpId, ledger: i64, effects: &mut Vec<LocalEffect>) {
        self.writers.remove(&ledger);
        let op_id = self.register_op(PendingOp::DeleteKey { caller, ledger });
        effects.push(LocalEffect::Metadata(MetadataRequest::Delete {
            op_id,
            path: ledger_path(ledger),
            expect: Expect::Anything,
        }));
    }

    pub(super) fn on_key_deleted(
        &mut self,
        caller: OpId,
        ledger: i64,
        result: Result<(), MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        if result.is_ok() {
            self.fenced.remove(&ledger);
        }
        if result.is_err() || ledger <= self.keep_entries_up_to {
            let result = result.map_err(ledger_error);
            effects.push(LocalEffect::Reply(LedgerReply::Deleted {
                op_id: caller,
                ledger,
                result,
            }));
            return;
        }
        let op_id = self.register_op(PendingOp::DeleteEntries { caller, ledger });
        effects.push(LocalEffect::Bookie(BookieRequest::DeleteLedger {
            op_id,
            ledger,
        }));
    }
}
