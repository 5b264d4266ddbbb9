//! Chooses between the local and the offloaded copy of a ledger. If one fails, the other is tried
//! once. If that fails too or does not exist, the read fails: the entries of an offloaded ledger are
//! never skipped.

use super::{Next, Read};
use crate::cache::TailCache;
use hulse_events::LogError;
use hulse_ledger_store::LedgerError;
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use hulse_managed_ledger::{LedgerRange, ManagedLedger};

/// The store request for the current range.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempt {
    is_offloaded: bool,
    /// The other copy has failed.
    is_second: bool,
    bytes_max: usize,
}

impl Read {
    /// The objects to fetch the current range from, or `None` for the ledger store.
    pub(crate) fn choose_copy(
        &mut self,
        ledgers: &ManagedLedger,
        ledger: i64,
        bytes_max: usize,
    ) -> Option<LedgerObjects> {
        let is_offloaded = match self.attempt.is_second {
            true => !self.attempt.is_offloaded,
            false => ledgers.reads_offloaded_first(ledger),
        };
        (self.attempt.is_offloaded, self.attempt.bytes_max) = (is_offloaded, bytes_max);
        is_offloaded.then(|| ledgers.offloaded_objects(ledger))?
    }

    pub(crate) fn handle_offload_error(
        &mut self,
        log: u32,
        ledgers: &ManagedLedger,
        cache: &mut TailCache,
        error: &OffloadError,
    ) -> Next {
        let Some(range) = self.in_flight else {
            return Next::Reply(self.reply());
        };
        let has_local_copy = ledgers.has_local_copy(range.ledger);
        if !has_local_copy && ledgers.offloaded_objects(range.ledger).is_none() {
            // The ledger was trimmed during the read.
            let error = LedgerError::NoSuchLedger(range.ledger);
            return self.handle_reply(log, ledgers, cache, Err(error));
        }
        let error = error.to_log_error(&format!("offloaded ledger {}", range.ledger));
        self.try_other_copy(range, has_local_copy, error)
    }

    pub(super) fn try_other_copy(
        &mut self,
        range: LedgerRange,
        has_other_copy: bool,
        error: LogError,
    ) -> Next {
        if !has_other_copy || std::mem::replace(&mut self.attempt.is_second, true) {
            return self.fail(error);
        }
        self.in_flight = Some(range);
        Next::Fetch(range, self.attempt.bytes_max)
    }
}
