//! Sealing a ledger by its writer.

use hulse_ledger_store::{LedgerError, LedgerReply, OpId};
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataRequest};

use super::{LocalEffect, LocalLedgerStore, PendingOp, ledger_error};
use crate::metadata;
use crate::paths::ledger_path;

impl LocalLedgerStore {
    pub(super) fn seal(
        &mut self,
        caller: OpId,
        ledger: i64,
        last_entry: i64,
        length: u64,
        effects: &mut Vec<LocalEffect>,
    ) {
        if let Err(error) = self.check_sealable(ledger, last_entry) {
            return reply(caller, ledger, Err(error), effects);
        }
        let Some(writer) = self.writers.get_mut(&ledger) else {
            return;
        };
        let metadata = match metadata::decode(&writer.key) {
            Ok(metadata) => metadata,
            Err(text) => return reply(caller, ledger, Err(LedgerError::Io(text)), effects),
        };
        writer.sealing = true;
        let expect = Expect::Version(writer.version);
        let value = metadata::encode(&metadata::closed(metadata, last_entry, length));
        let op_id = self.register_op(PendingOp::Seal { caller, ledger });
        effects.push(LocalEffect::Metadata(MetadataRequest::Put {
            op_id,
            path: ledger_path(ledger),
            value,
            expect,
            kind: KeyKind::Persistent,
        }));
    }

    fn check_sealable(&self, ledger: i64, last_entry: i64) -> Result<(), LedgerError> {
        self.check_writable(ledger)?;
        match self.writers.get(&ledger) {
            Some(writer) if writer.last_confirmed != last_entry => {
                let text = format!(
                    "it cannot be sealed after entry {last_entry}: the last confirmed one is {}",
                    writer.last_confirmed
                );
                Err(LedgerError::NotAllowed(ledger, text))
            }
            _ => Ok(()),
        }
    }

    /// Removes the writer regardless of the result. If the outcome is unknown, a later recovery
    /// resolves it.
    pub(super) fn on_sealed(
        &mut self,
        caller: OpId,
        ledger: i64,
        result: Result<(), MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        self.writers.remove(&ledger);
        let result = result.map_err(|error| match error {
            MetadataError::BadVersion(..) => LedgerError::Fenced(ledger),
            other => ledger_error(other),
        });
        reply(caller, ledger, result, effects);
    }
}

fn reply(
    op_id: OpId,
    ledger: i64,
    result: Result<(), LedgerError>,
    effects: &mut Vec<LocalEffect>,
) {
    effects.push(LocalEffect::Reply(LedgerReply::Sealed {
        op_id,
        ledger,
        result,
    }));
}
