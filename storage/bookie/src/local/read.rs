//! Reads. If the bookie has no entries for a ledger, the ledger metadata determines which error to
//! return.

use bytes::Bytes;
use hulse_ledger_store::{Entry, LedgerError, LedgerReply, OpId};
use hulse_metadata_store::{MetadataError, MetadataRequest, Stat};

use super::{LocalEffect, LocalLedgerStore, PendingOp, ledger_error};
use crate::paths::ledger_path;

impl LocalLedgerStore {
    pub(super) fn on_read(
        &mut self,
        caller: OpId,
        ledger: i64,
        first: i64,
        result: Result<Vec<Entry>, LedgerError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        if result != Err(LedgerError::NoSuchLedger(ledger)) {
            return reply(caller, ledger, first, result, effects);
        }
        let op_id = self.register_op(PendingOp::ReadCheck {
            caller,
            ledger,
            first,
        });
        effects.push(LocalEffect::Metadata(MetadataRequest::Get {
            op_id,
            path: ledger_path(ledger),
        }));
    }

    pub(super) fn on_read_checked(
        &mut self,
        caller: OpId,
        ledger: i64,
        first: i64,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        let error = match result {
            Ok(None) => LedgerError::NoSuchLedger(ledger),
            Ok(Some(_)) => LedgerError::NoSuchEntry(ledger, first),
            Err(error) => ledger_error(error),
        };
        reply(caller, ledger, first, Err(error), effects);
    }
}

fn reply(
    op_id: OpId,
    ledger: i64,
    first: i64,
    result: Result<Vec<Entry>, LedgerError>,
    effects: &mut Vec<LocalEffect>,
) {
    effects.push(LocalEffect::Reply(LedgerReply::Read {
        op_id,
        ledger,
        first,
        result,
    }));
}
