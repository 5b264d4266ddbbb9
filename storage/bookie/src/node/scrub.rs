//! Reads a ledger's entries only to find damage, which [`Lookup::take_damaged`] then reports.

use super::Lookup;

const IDS_PER_STEP: u32 = 1024;
const BYTES_PER_STEP: usize = 256 * 1024;

/// The reads of one ledger. Each item is the number of bytes that a step has read.
pub struct Scrub {
    lookup: Lookup,
    ledger: i64,
    /// The entries that are left, the highest first.
    entries: Vec<i64>,
}

impl Scrub {
    /// Lists the ledger's entries, which reads the disk.
    #[must_use]
    pub fn new(lookup: Lookup, ledger: i64) -> Scrub {
        let mut entries = lookup.entry_ids(ledger).unwrap_or_default();
        entries.reverse();
        Scrub {
            lookup,
            ledger,
            entries,
        }
    }
}

impl Iterator for Scrub {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        let first = self.entries.pop()?;
        let found = (self.lookup).records(self.ledger, first, IDS_PER_STEP, BYTES_PER_STEP);
        let found = found.unwrap_or_default();
        for stored in &found {
            self.entries.pop_if(|next| *next == stored.entry);
        }
        Some(found.iter().map(|stored| stored.body.len()).sum())
    }
}
