//! Decides from a log's reads whether its entries are worth caching.
//!
//! Entries that nobody reads again cost a copy, and evict those of other logs.

use hulse_events::StoredEntry;
use hulse_model::Position;

/// A log's entries are not cached once this much has been appended without a read.
pub(crate) const UNREAD_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// A log's reads are not cached once this much has been read without going back. A redelivery goes
/// back, and so does a second subscription.
pub(crate) const SCANNED_BYTES_MAX: u32 = 4 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Demand {
    unread_bytes: u32,
    scanned_bytes: u32,
    last_read: Position,
}

impl Demand {
    pub(crate) fn new() -> Demand {
        Demand {
            unread_bytes: 0,
            scanned_bytes: 0,
            last_read: Position::EARLIEST,
        }
    }

    /// Records a stored entry, and returns whether to cache it.
    pub(crate) fn on_stored(&mut self, bytes: usize) -> bool {
        add(&mut self.unread_bytes, bytes);
        self.unread_bytes <= UNREAD_BYTES_MAX
    }

    pub(crate) fn caches_reads(&self) -> bool {
        self.scanned_bytes < SCANNED_BYTES_MAX
    }

    pub(crate) fn on_read(&mut self, entries: &[StoredEntry]) {
        self.unread_bytes = 0;
        for entry in entries {
            if entry.position <= self.last_read {
                self.scanned_bytes = 0;
            }
            self.last_read = entry.position;
            add(&mut self.scanned_bytes, entry.body.len());
        }
    }
}

fn add(sum: &mut u32, bytes: usize) {
    *sum = sum.saturating_add(u32::try_from(bytes).unwrap_or(u32::MAX));
}
