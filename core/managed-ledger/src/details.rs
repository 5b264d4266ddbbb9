//! A log's ledgers and cursor ledgers, for internal stats.

use crate::rollover::CurrentLedger;
use crate::state_machine::ManagedLedger;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// The internal stats of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogDetails {
    /// The data ledgers, oldest first.
    pub ledgers: Vec<LedgerDetails>,
    /// Name and ledger id of each cursor that has a cursor ledger.
    pub cursor_ledgers: Vec<(String, i64)>,
    /// Those cursor ledgers that take no more records.
    pub closed_cursor_ledgers: Vec<i64>,
    /// The version of the ledger list's node.
    pub version: i64,
    /// The last position, if the log is terminated.
    pub terminated: Option<Position>,
    /// The last entry, if the log has none left.
    pub last_removed: Option<Position>,
    /// When the log was created, milliseconds since 1970; 0 if that is unknown.
    pub created_ms: u64,
    /// When the last entry was stored; 0 if that is unknown.
    pub last_stored_ms: u64,
}

/// A ledger of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerDetails {
    /// The ledger id.
    pub ledger: i64,
    /// Number of confirmed entries.
    pub entries: u64,
    /// Total size of the confirmed entries.
    pub bytes: u64,
    /// Whether the ledger is open for writing.
    pub is_open: bool,
    /// Whether it has a complete copy in an object store.
    #[serde(default)]
    pub is_offloaded: bool,
    /// Whether that is the only copy.
    #[serde(default)]
    pub is_local_deleted: bool,
}

impl ManagedLedger {
    /// Describes the log's ledgers and cursors.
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
                is_offloaded: listed.is_offloaded(),
                is_local_deleted: !listed.is_local(),
            }
        });
        let cursors = self.cursors.iter();
        LogDetails {
            ledgers: ledgers.collect(),
            cursor_ledgers: cursors
                .filter_map(|(name, writer)| Some((name.to_string(), writer.stored_ledger()?)))
                .collect(),
            closed_cursor_ledgers: self
                .cursors
                .values()
                .filter_map(|it| it.closed_ledger())
                .collect(),
            version: self.version,
            terminated: self.list.terminated,
            last_removed: self.list.last_removed,
            created_ms: self.list.created_ms,
            last_stored_ms: self.list.last_stored_ms,
        }
    }
}
