//! A buffer's stored state, for tools that work while no broker runs.

use super::entries::Entries;
use super::outcomes::Outcomes;
use super::replay::transaction_of;
use crate::records;
use bytes::Bytes;
use hulse_cursor::{EntryRanges, PositionSet};
use hulse_events::transactions::{Outcome, TxnId};
use hulse_events::{SavedCursor, StoredEntry};
use hulse_model::Position;

/// The records of a buffer, and the entries after them.
#[derive(Debug)]
pub struct StoredBuffer(Entries);

impl StoredBuffer {
    /// The record of a log whose transactions have all ended, although its entries may not say so.
    #[must_use]
    pub fn record(last: Position, aborted: &PositionSet) -> Bytes {
        records::encode(|out| Entries::underived(last, aborted).encode(true, out))
    }

    /// Restores the records.
    ///
    /// # Errors
    /// The records are unreadable, or lack the outcomes of entries that a restore has brought back.
    pub fn restore(saved: &SavedCursor, ranges: &EntryRanges) -> Result<StoredBuffer, String> {
        let mut entries = Entries::undecoded();
        let lost = records::decode(saved, |record| entries.decode(record))?;
        lost.map_or(Ok(()), Err)?;
        if ranges
            .first()
            .is_some_and(|first| first <= entries.forgotten_to())
        {
            return Err(
                "a restore has brought back entries; load the topic once with Hulse".to_owned(),
            );
        }
        entries.retain_existing(ranges);
        entries.limit_to(ranges.end());
        Ok(StoredBuffer(entries))
    }

    /// The entries after this one must be replayed.
    #[must_use]
    pub fn last(&self) -> Position {
        self.0.last()
    }

    /// Takes the next entry.
    pub fn replay(&mut self, entry: &StoredEntry, ranges: &EntryRanges) {
        self.0.add(entry.position, transaction_of(entry));
        if let Some(outcomes) = Outcomes::decode(&entry.body) {
            self.0.replay(outcomes, ranges);
        }
    }

    /// The aborted entries, if the open transactions that are not committed are aborted.
    pub fn into_aborted(
        mut self,
        is_committed: impl Fn(TxnId) -> bool,
        ranges: &EntryRanges,
    ) -> PositionSet {
        for id in Vec::from_iter(
            self.0
                .open()
                .map(|it| it.id)
                .filter(|id| !is_committed(*id)),
        ) {
            self.0.end(id, Outcome::Aborted, ranges);
        }
        self.0.aborted().clone()
    }
}
