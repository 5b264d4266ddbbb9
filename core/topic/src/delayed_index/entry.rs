//! An entry that has to wait for its time.

use hulse_model::Position;

/// What is kept of it. In the order of delivery: chunks of a message have the same time and stay in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DelayedEntry {
    /// Not to be delivered before, milliseconds since 1970.
    pub due_ms: u64,
    pub ledger: i64,
    pub entry: u32,
    pub bytes: u32,
}

impl DelayedEntry {
    /// `None` for an entry number that no ledger gets to: `managedLedgerMaxEntriesPerLedger` is an int.
    pub fn new(due_ms: u64, position: Position, bytes: u64) -> Option<DelayedEntry> {
        Some(DelayedEntry {
            due_ms,
            ledger: position.ledger,
            entry: u32::try_from(position.entry).ok()?,
            bytes: u32::try_from(bytes).unwrap_or(u32::MAX),
        })
    }

    /// No entry that is due at this time comes after it.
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
