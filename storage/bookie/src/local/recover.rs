//! Ledger recovery: fence the writer, find the last entry, seal the ledger.
//!
//! The only possible writer is in this process, so fencing is an in-memory flag. The last-entry
//! request reaches the bookie after all accepted appends, so the reply includes them.

use bytes::Bytes;
use hulse_ledger_store::{LedgerError, LedgerReply, OpId};
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataRequest, Stat};

use super::{LocalEffect, LocalLedgerStore, PendingOp, ledger_error};
use crate::metadata::{self, LedgerMetadataFormat};
use crate::paths::ledger_path;
use crate::requests::BookieRequest;

/// Maximum retries after a version conflict.
const ATTEMPTS_MAX: u32 = 5;

/// A recovery in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecoverOp {
    caller: OpId,
    ledger: i64,
    attempts: u32,
}

impl LocalLedgerStore {
    pub(super) fn recover(&mut self, caller: OpId, ledger: i64, effects: &mut Vec<LocalEffect>) {
        if self.writers.remove(&ledger).is_some() {
            self.fenced.insert(ledger);
        }
        let recover = RecoverOp {
            caller,
            ledger,
            attempts: 0,
        };
        self.read_key(recover, effects);
    }

    fn read_key(&mut self, recover: RecoverOp, effects: &mut Vec<LocalEffect>) {
        let op_id = self.register_op(PendingOp::RecoverRead(recover));
        effects.push(LocalEffect::Metadata(MetadataRequest::Get {
            op_id,
            path: ledger_path(recover.ledger),
        }));
    }

    pub(super) fn on_recovery_metadata(
        &mut self,
        recover: RecoverOp,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        let (value, stat) = match result {
            Ok(Some(found)) => found,
            Ok(None) => {
                return reply(
                    recover,
                    Err(LedgerError::NoSuchLedger(recover.ledger)),
                    effects,
                );
            }
            Err(error) => return reply(recover, Err(ledger_error(error)), effects),
        };
        let metadata = match metadata::decode(&value) {
            Ok(metadata) => metadata,
            Err(text) => return reply(recover, Err(LedgerError::Io(text)), effects),
        };
        if let Some(end) = metadata::sealed_end(&metadata) {
            return reply(recover, Ok(end), effects);
        }
        let ledger = recover.ledger;
        let op_id = self.register_op(PendingOp::RecoverLast(recover, metadata, stat.version));
        effects.push(LocalEffect::Bookie(BookieRequest::LastEntry {
            op_id,
            ledger,
            is_new: self.ids.first.is_some_and(|first| ledger >= first),
        }));
    }

    pub(super) fn on_recovery_last_entry(
        &mut self,
        recover: RecoverOp,
        metadata: LedgerMetadataFormat,
        version: i64,
        result: Result<(i64, u64), LedgerError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        let (last, length) = match result {
            Ok(end) => end,
            Err(error) => return reply(recover, Err(error), effects),
        };
        let op_id = self.register_op(PendingOp::RecoverClose(recover, last, length));
        effects.push(LocalEffect::Metadata(MetadataRequest::Put {
            op_id,
            path: ledger_path(recover.ledger),
            value: metadata::encode(&metadata::closed(metadata, last, length)),
            expect: Expect::Version(version),
            kind: KeyKind::Persistent,
        }));
    }

    pub(super) fn on_recovery_sealed(
        &mut self,
        mut recover: RecoverOp,
        end: (i64, u64),
        result: Result<(), MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        match result {
            Ok(()) => reply(recover, Ok(end), effects),
            // Another recovery or the writer sealed the ledger first. Use its result.
            Err(MetadataError::BadVersion(..)) if recover.attempts < ATTEMPTS_MAX => {
                recover.attempts += 1;
                self.read_key(recover, effects);
            }
            Err(error) => reply(recover, Err(ledger_error(error)), effects),
        }
    }
}

fn reply(
    recover: RecoverOp,
    result: Result<(i64, u64), LedgerError>,
    effects: &mut Vec<LocalEffect>,
) {
    effects.push(LocalEffect::Reply(LedgerReply::Recovered {
        op_id: recover.caller,
        ledger: recover.ledger,
        result,
    }));
}
