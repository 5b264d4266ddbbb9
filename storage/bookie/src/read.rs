//! Reading entries, from any thread.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use hulse_disk_log::{Location, ReadError, StoredEntry};
use hulse_ledger_store::{Entry, LedgerError};

use crate::index::Ledgers;

/// Maximum entries per index lookup. The index is locked only during the lookup.
const LOOKUP_BATCH_ENTRIES: i64 = 1024;

/// The index, shared between the writer and the readers.
#[derive(Debug, Default)]
pub(crate) struct LedgerIndex {
    ledgers: RwLock<Ledgers>,
    /// Set if recovery could not read part of a segment.
    unreadable: OnceLock<Unreadable>,
}

/// Describes segment data that was unreadable at startup and may hold entries missing from the
/// index.
#[derive(Debug)]
pub(crate) struct Unreadable {
    /// Path of the newest affected segment.
    pub(crate) path: String,
    /// Ledgers whose last indexed entry is in a later segment, so that their end is certain.
    pub(crate) known_ends: BTreeSet<i64>,
}

impl Unreadable {
    fn error(&self, ledger: i64, what: &str) -> LedgerError {
        LedgerError::Io(format!(
            "{what} of ledger {ledger} may be in {}, which was partly unreadable at startup; \
             check the disk and restart, or restore the file from a backup",
            self.path
        ))
    }
}

impl LedgerIndex {
    pub(crate) fn set_unreadable(&self, unreadable: Unreadable) {
        // Only set once, during recovery.
        drop(self.unreadable.set(unreadable));
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Ledgers> {
        // Even if an update panicked, the index is still consistent per ledger.
        self.ledgers
            .read()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Ledgers> {
        self.ledgers
            .write()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// Reads committed entries. Cheap to clone and usable from any thread.
#[derive(Clone, Debug)]
pub struct BookieReader {
    pub(crate) index: Arc<LedgerIndex>,
}

impl BookieReader {
    pub(crate) fn new(index: Arc<LedgerIndex>) -> BookieReader {
        BookieReader { index }
    }

    /// Reads consecutive entries from `first` up to `last`, limited to `bytes_max` body bytes but
    /// at least one entry. Stops before a damaged entry.
    ///
    /// # Errors
    /// The ledger or first entry is missing, the first entry is damaged, or an I/O error occurred.
    pub fn read(
        &self,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LedgerError> {
        if first < 0 || last < first {
            return Err(LedgerError::NotAllowed(
                ledger,
                format!("invalid entry range {first} to {last}"),
            ));
        }
        self.read_ahead(ledger, first, last, bytes_max);
        let mut found: Vec<Entry> = Vec::new();
        let mut bytes_left = bytes_max;
        let mut next = first;
        while next <= last && (found.is_empty() || bytes_left > 0) {
            let (batch, fault) =
                self.read_range(ledger, (next, last), bytes_left, found.is_empty());
            let count = batch.len();
            for stored in batch {
                bytes_left = bytes_left.saturating_sub(stored.body.len());
                next = stored.entry + 1;
                found.push(Entry {
                    entry: stored.entry,
                    body: stored.body,
                });
            }
            match fault {
                Some(fault) if found.is_empty() => return Err(fault),
                Some(_) => break,
                None if count == 0 => break,
                None => {}
            }
        }
        Ok(found)
    }

    /// The last entry id and length of a ledger, or (-1, 0) if it has no entries here. If the last
    /// entries are damaged, the length is computed from the last intact entry and the sizes of the
    /// later records.
    ///
    /// # Errors
    /// An I/O error occurred, or the ledger may end in data that was unreadable at startup.
    pub fn last_entry(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        match self.index.unreadable.get() {
            Some(unreadable) if !unreadable.known_ends.contains(&ledger) => {
                Err(unreadable.error(ledger, "the last entries"))
            }
            _ => self.last_indexed_entry(ledger),
        }
    }

    /// Like `last_entry`, for a ledger created since startup, which is always fully indexed.
    ///
    /// # Errors
    /// An I/O error occurred.
    pub fn last_indexed_entry(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        let Some(last) = self
            .index
            .read()
            .get(&ledger)
            .and_then(|found| found.last())
        else {
            return Ok((-1, 0));
        };
        let mut damaged_bytes = 0;
        for entry in (0..=last).rev() {
            let Some(range) = self.find(ledger, entry, 1) else {
                continue;
            };
            let read = range.locations().map(|(segment, locations)| {
                damaged_bytes += locations
                    .first()
                    .map_or(0, |location| location.body_bytes());
                segment.read(ledger, entry, &locations, usize::MAX)
            });
            match read {
                Ok((found, _)) if !found.is_empty() => {
                    let length = found.first().map_or(0, |stored| stored.length);
                    let own = found.first().map_or(0, |stored| stored.body.len() as u64);
                    let length = length.saturating_add(damaged_bytes).saturating_sub(own);
                    return Ok((last, length));
                }
                Ok((_, Some(ReadError::Io(text) | ReadError::OpenFailed(text))))
                | Err(ReadError::Io(text) | ReadError::OpenFailed(text)) => {
                    return Err(LedgerError::Io(text));
                }
                Ok(_) | Err(ReadError::Damaged(_)) => {}
            }
        }
        Ok((last, damaged_bytes))
    }

    /// Only with `needs_one` does it read an entry that exceeds `bytes_max`.
    fn read_range(
        &self,
        ledger: i64,
        (first, last): (i64, i64),
        bytes_max: usize,
        needs_one: bool,
    ) -> (Vec<StoredEntry>, Option<LedgerError>) {
        let count_max = (last - first).saturating_add(1).min(LOOKUP_BATCH_ENTRIES) as u32;
        let Some(range) = self.find(ledger, first, count_max) else {
            return (Vec::new(), Some(self.missing_entry_error(ledger, first)));
        };
        let classify = |fault| match fault {
            ReadError::Damaged(text) => (first, text),
            ReadError::Io(text) | ReadError::OpenFailed(text) => (-1, text),
        };
        let is_too_large = |it: &Location| !needs_one && it.body_bytes() > bytes_max as u64;
        let (found, fault) = match range.locations() {
            Ok((_, locations)) if locations.first().is_some_and(is_too_large) => (Vec::new(), None),
            Ok((segment, locations)) => segment.read(ledger, first, &locations, bytes_max),
            Err(fault) => (Vec::new(), Some(fault)),
        };
        let fault = fault.map(classify).map(|(entry, text)| match entry {
            -1 => LedgerError::Io(text),
            _ => LedgerError::Corrupt(ledger, first, text),
        });
        (found, fault)
    }

    fn find(&self, ledger: i64, first: i64, count_max: u32) -> Option<crate::index::EntryRange> {
        self.index.read().get(&ledger)?.find(first, count_max)
    }

    fn missing_entry_error(&self, ledger: i64, entry: i64) -> LedgerError {
        if let Some(unreadable) = self.index.unreadable.get() {
            return unreadable.error(ledger, &format!("entry {entry}"));
        }
        match self.index.read().get(&ledger).map(|found| found.last()) {
            None | Some(None) => LedgerError::NoSuchLedger(ledger),
            Some(Some(last)) if entry > last => LedgerError::NoSuchEntry(ledger, entry),
            Some(Some(_)) => LedgerError::Corrupt(ledger, entry, "its record is missing".into()),
        }
    }
}
