//! A coordinator's stored state, for tools that work while no broker runs.

use super::table::Table;
use crate::records;
use bytes::Bytes;
use hulse_events::SavedCursor;
use hulse_events::transactions::{Outcome, TxnId};

/// The records of a coordinator.
#[derive(Debug)]
pub struct StoredCoordinator(Table);

impl StoredCoordinator {
    /// The record of a coordinator without transactions, which has used the ids before this one.
    #[must_use]
    pub fn record(next_sequence: u64) -> Bytes {
        records::encode(|out| Table::starting_at(next_sequence).encode(true, out))
    }

    /// Restores the records.
    ///
    /// # Errors
    /// They are unreadable.
    pub fn restore(saved: &SavedCursor) -> Result<StoredCoordinator, String> {
        let mut table = Table::default();
        let lost = records::decode(saved, |record| table.decode(record))?;
        lost.map_or(Ok(StoredCoordinator(table)), Err)
    }

    /// The transactions without an outcome.
    pub fn open(&self) -> impl Iterator<Item = TxnId> {
        self.0
            .iter()
            .filter(|(_, it)| it.outcome.is_none())
            .map(|(id, _)| id)
    }

    /// Whether it knows the transaction as committed.
    #[must_use]
    pub fn is_committed(&self, id: TxnId) -> bool {
        self.0
            .find(id)
            .is_some_and(|(_, outcome)| outcome == Some(Outcome::Committed))
    }

    /// No id from here on has been used.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.0.open_count_and_next_sequence().1
    }
}
