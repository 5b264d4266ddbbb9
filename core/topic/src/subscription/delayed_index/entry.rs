//! The index record of a delayed entry.

use hulse_model::Position;

/// Ordered by delivery time, then position, so the chunks of a message stay in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DelayedEntry {
    /// Earliest delivery time, in Unix milliseconds.
    pub due_ms: u64,
    pub ledger: i64,
    pub entry: u32,
    pub bytes: u32,
}

impl DelayedEntry {
    /// Returns `None` for an entry id that no ledger can reach: `managedLedgerMaxEntriesPerLedger`
    /// is an int.
    pub fn new(due_ms: u64, position: Position, bytes: u64) -> Option<DelayedEntry> {
        Some(DelayedEntry {
            due_ms,
            ledger: position.ledger,
            entry: u32::try_from(position.entry).ok()?,
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        })
    }

    /// A value that sorts after every entry due at `due_ms`.
    pub fn upper_bound(due_ms: u64) -> DelayedEntry {
        DelayedEntry {
            due_ms,
            ledger: i64::MAX,
            entry: u32::MAX,
            bytes: u32::MAX,
        }
    }

    pub fn position(self) -> Position {
        Position::new(self.ledger, i64::from(self.entry))
    }
}
