//! A log seen closely, for those who ask what it is made of.

use crate::rollover::CurrentLedger;
use crate::state_machine::ManagedLedger;
use hulse_model::Position;

/// A log seen closely.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogDetails {
    /// In order.
    pub ledgers: Vec<LedgerDetails>,
    /// Where the records of each cursor lie, if it has a ledger of its own.
    pub cursor_ledgers: Vec<(String, i64)>,
    /// The version of the node of the list.
    pub version: i64,
    /// Where it ended, if it was terminated.
    pub terminated: Option<Position>,
}

/// A ledger of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerDetails {
    /// Its id.
    pub ledger: i64,
    /// Entries that are confirmed.
    pub entries: u64,
    /// Sum of their bytes.
    pub bytes: u64,
    /// It takes entries.
    pub is_open: bool,
}

impl ManagedLedger {
    /// What is known of its ledgers and cursors.
    #[must_use]
    pub fn details(&self) -> LogDetails {
        let ledgers = self.list.ledgers.iter().map(|listed| {
            let open = self
                .current
                .as_ref()
                .filter(|open| open.ledger == listed.ledger);
            let (entries, bytes) = match open.map(CurrentLedger::confirmed) {
                Some((last, bytes)) => (last.saturating_add(1).unsigned_abs(), bytes),
                None => (
                    listed.entries.max(0).unsigned_abs(),
                    listed.size.max(0).unsigned_abs(),
                ),
            };
            LedgerDetails {
                ledger: listed.ledger,
                entries,
                bytes,
                is_open: open.is_some(),
            }
        });
        let cursors = self.cursors.iter();
        LogDetails {
            ledgers: ledgers.collect(),
            cursor_ledgers: cursors
                .filter_map(|(name, writer)| Some((name.to_string(), writer.stored_ledger()?)))
                .collect(),
            version: self.version,
            terminated: self.list.terminated,
        }
    }
}
