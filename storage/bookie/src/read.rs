//! Reading entries, from any thread.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use hulse_disk_log::{ReadFault, Stored};
use hulse_ledger_store::{Entry, LedgerError};

use crate::index::Ledgers;

/// Places looked up at once; the index is locked only for that.
const ENTRIES_AT_ONCE: i64 = 1024;

/// The index, shared between the writer and the readers.
#[derive(Debug, Default)]
pub(crate) struct Shelf {
    ledgers: RwLock<Ledgers>,
    /// What the disk could not read at the start, if anything.
    unread: OnceLock<Unread>,
}

/// Parts of segments that the disk could not read at the start: entries may lie there that the index does not know.
#[derive(Debug)]
pub(crate) struct Unread {
    /// The file of the last such segment.
    pub(crate) place: String,
    /// Ledgers whose last known entry lies in a later segment: they end there.
    pub(crate) sure: BTreeSet<i64>,
}

impl Unread {
    fn fault(&self, ledger: i64, what: &str) -> LedgerError {
        LedgerError::Io(format!(
            "{what} of ledger {ledger} may lie in {}, which the disk could not read whole when this program started; check \
             the disk and start again, or put a copy in its place",
            self.place
        ))
    }
}

impl Shelf {
    pub(crate) fn note_unread(&self, unread: Unread) {
        // Recovery says so once.
        drop(self.unread.set(unread));
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Ledgers> {
        // Changes of the index do not panic half way; if one did, what it held is still consistent per ledger.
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

/// Reads what was committed. Clones are cheap and may live on other threads.
#[derive(Clone, Debug)]
pub struct BookieReader {
    pub(crate) shelf: Arc<Shelf>,
}

impl BookieReader {
    pub(crate) fn new(shelf: Arc<Shelf>) -> BookieReader {
        BookieReader { shelf }
    }

    /// Entries from `first` on, consecutive, up to `last`, at least one and then no more than `bytes_max` of
    /// bodies. A damaged entry ends the run before it.
    ///
    /// # Errors
    /// Nothing could be read: no such ledger here, no such entry, the first one is damaged, or the disk said no.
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
                format!("there are no entries {first} to {last}"),
            ));
        }
        self.announce(ledger, first, last, bytes_max);
        let mut found: Vec<Entry> = Vec::new();
        let mut bytes_left = bytes_max;
        let mut next = first;
        while next <= last && (found.is_empty() || bytes_left > 0) {
            let (some, fault) = self.read_stretch(ledger, next, last, bytes_left);
            let count = some.len();
            for stored in some {
                let bytes = stored.body.len();
                if !found.is_empty() && bytes > bytes_left {
                    return Ok(found);
                }
                bytes_left = bytes_left.saturating_sub(bytes);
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

    /// The last entry of a ledger and the sum of its body bytes; (-1, 0) if nothing of it is here. If the last
    /// entries are damaged, the sum is worked out from the last good one and the lengths of the others.
    ///
    /// # Errors
    /// The disk said no, now or when it was asked for everything at the start.
    pub fn last_entry(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        match self.shelf.unread.get() {
            Some(unread) if !unread.sure.contains(&ledger) => {
                Err(unread.fault(ledger, "the last entries"))
            }
            _ => self.last_known(ledger),
        }
    }

    /// The same of a ledger that was made since the start, so that nothing of it can be unknown.
    ///
    /// # Errors
    /// The disk said no.
    pub fn last_known(&self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        let Some(last) = self
            .shelf
            .read()
            .get(&ledger)
            .and_then(|found| found.last())
        else {
            return Ok((-1, 0));
        };
        let mut damaged_bytes = 0;
        for entry in (0..=last).rev() {
            let Some(stretch) = self.find(ledger, entry, 1) else {
                continue;
            };
            let read = stretch.places().map(|(segment, places)| {
                damaged_bytes += places.first().map_or(0, |place| place.body_bytes());
                segment.read(ledger, entry, &places, usize::MAX)
            });
            match read {
                Ok((found, _)) if !found.is_empty() => {
                    let length = found.first().map_or(0, |stored| stored.length);
                    let own = found.first().map_or(0, |stored| stored.body.len() as u64);
                    let length = length.saturating_add(damaged_bytes).saturating_sub(own);
                    return Ok((last, length));
                }
                Ok((_, Some(ReadFault::Io(text) | ReadFault::Unopened(text))))
                | Err(ReadFault::Io(text) | ReadFault::Unopened(text)) => {
                    return Err(LedgerError::Io(text));
                }
                Ok(_) | Err(ReadFault::Damaged(_)) => {}
            }
        }
        Ok((last, damaged_bytes))
    }

    fn read_stretch(
        &self,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    ) -> (Vec<Stored>, Option<LedgerError>) {
        let count_max = (last - first).saturating_add(1).min(ENTRIES_AT_ONCE) as u32;
        let Some(stretch) = self.find(ledger, first, count_max) else {
            return (Vec::new(), Some(self.why_missing(ledger, first)));
        };
        let sorted = |fault| match fault {
            ReadFault::Damaged(text) => (first, text),
            ReadFault::Io(text) | ReadFault::Unopened(text) => (-1, text),
        };
        let (found, fault) = match stretch.places() {
            Ok((segment, places)) => segment.read(ledger, first, &places, bytes_max),
            Err(fault) => (Vec::new(), Some(fault)),
        };
        let fault = fault.map(sorted).map(|(entry, text)| match entry {
            -1 => LedgerError::Io(text),
            _ => LedgerError::Corrupt(ledger, first, text),
        });
        (found, fault)
    }

    fn find(&self, ledger: i64, first: i64, count_max: u32) -> Option<crate::index::Stretch> {
        self.shelf.read().get(&ledger)?.find(first, count_max)
    }

    fn why_missing(&self, ledger: i64, entry: i64) -> LedgerError {
        if let Some(unread) = self.shelf.unread.get() {
            return unread.fault(ledger, &format!("entry {entry}"));
        }
        match self.shelf.read().get(&ledger).map(|found| found.last()) {
            None | Some(None) => LedgerError::NoSuchLedger(ledger),
            Some(Some(last)) if entry > last => LedgerError::NoSuchEntry(ledger, entry),
            Some(Some(_)) => {
                LedgerError::Corrupt(ledger, entry, "its record is not to be found".into())
            }
        }
    }
}
