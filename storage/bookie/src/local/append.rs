//! Appends. Only the writer that created a ledger in this process can append, until the ledger is
//! sealed or fenced.

use hulse_ledger_store::{LedgerError, LedgerReply};

use super::{LocalEffect, LocalLedgerStore};

impl LocalLedgerStore {
    /// Prefetches these ledgers' writers into the CPU cache before handling appends or their
    /// replies.
    pub fn prefetch(&self, ledgers: impl Iterator<Item = i64>) {
        let writers = ledgers.filter_map(|ledger| self.writers.get(&ledger));
        writers.for_each(hulse_collections::prefetch);
    }

    pub(super) fn check_writable(&self, ledger: i64) -> Result<(), LedgerError> {
        if self.fenced.contains(&ledger) {
            return Err(LedgerError::Fenced(ledger));
        }
        match self.writers.get(&ledger) {
            Some(writer) if !writer.sealing => Ok(()),
            _ => Err(LedgerError::NotAllowed(
                ledger,
                "it is not open for writing here".into(),
            )),
        }
    }

    pub(super) fn on_appended(
        &mut self,
        ledger: i64,
        entry: i64,
        result: Result<(), LedgerError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        if result.is_ok()
            && let Some(writer) = self.writers.get_mut(&ledger)
        {
            writer.last_confirmed = entry;
        }
        effects.push(LocalEffect::Reply(LedgerReply::Appended {
            ledger,
            entry,
            result,
        }));
    }
}
