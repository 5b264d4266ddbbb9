//! The ledgers that a ledger list refers to, for tools that compare topics with the ledger store.

use super::compacted::{self, COMPACTED, COMPACTING};
use super::ledger_list::{LedgerList, ListedLedger};
use crate::buckets::Buckets;
use crate::dropped_ledgers;
use crate::open::restored;
use std::collections::BTreeSet;

/// The list property behind [`LedgerList::partitions`].
pub(crate) const PARTITIONS_PROPERTY: &str = "hulse.partitions";

impl LedgerList {
    /// The ledgers that hold the topic's messages, and so must exist.
    #[must_use]
    pub fn required_ledgers(&self) -> Vec<i64> {
        let local = self
            .ledgers
            .iter()
            .filter(|listed| !listed.is_offloaded() && !listed.is_offloaded_by_pulsar());
        let compacted = compacted::ledger_in(self, COMPACTED);
        local.map(|listed| listed.ledger).chain(compacted).collect()
    }

    /// Those, and the ledgers that the topic can do without.
    #[must_use]
    pub fn all_ledgers(&self) -> Vec<i64> {
        let mut all: Vec<i64> = self.ledgers.iter().map(|listed| listed.ledger).collect();
        all.extend(compacted::ledgers_in(self));
        all.extend(Buckets::from_list(self).ledgers());
        all.extend(dropped_ledgers::listed_in(self));
        all
    }

    /// The listed ledgers that only the object store is to have, but whose deletion from the bookies is not
    /// known to have happened.
    #[must_use]
    pub fn undeleted_local_copies(&self) -> Vec<i64> {
        let dropped = dropped_ledgers::listed_in(self);
        let offloaded = self.ledgers.iter().filter(|listed| !listed.is_local());
        let ledgers = offloaded.map(|listed| listed.ledger);
        ledgers.filter(|ledger| dropped.contains(ledger)).collect()
    }

    /// Has the next load look for offloaded copies that are newer than this list.
    pub fn mark_restored(&mut self) {
        let next = self.highest_ledger().map_or(0, |last| last + 1);
        let first = self.ledgers.first().map_or(next, |it| it.ledger);
        if compacted::ledger_in(self, restored::PROPERTY).is_none() {
            compacted::set(self, restored::PROPERTY, Some(first.to_string()));
        }
    }

    /// The partition count of the log's topic when the log was first loaded, or 0 if none was recorded.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        let count = compacted::value_of(self, PARTITIONS_PROPERTY);
        count.and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    /// Records that count, for the labels of the log's ledgers.
    pub fn set_partitions(&mut self, count: u32) {
        let value = (count > 0).then(|| count.to_string());
        compacted::set(self, PARTITIONS_PROPERTY, value);
    }

    /// Adds a ledger that is newer than all. The next load finds its end.
    pub fn add_newer(&mut self, ledger: i64) {
        if self.highest_ledger() < Some(ledger) {
            self.ledgers.push(ListedLedger::open(ledger));
        }
    }

    /// Drops a ledger that is listed as open, and is known to have no confirmed entry.
    pub fn drop_empty(&mut self, ledger: i64) {
        let mut listed = self.ledgers.iter();
        if let Some(index) = listed.position(|open| open.ledger == ledger && open.entries == 0) {
            self.ledgers.remove(index);
            dropped_ledgers::add_to(self, ledger);
        }
    }

    /// Sets the end of a ledger that is listed as open.
    pub fn close(&mut self, ledger: i64, entries: i64, size: i64, now_ms: i64) {
        if let Some(listed) = self
            .ledgers
            .iter_mut()
            .find(|it| it.ledger == ledger && it.entries == 0)
        {
            (listed.entries, listed.size, listed.closed_at_ms) = (entries, size, now_ms);
        }
    }

    /// Takes a newer compacted ledger, given its last entry. Returns false if it is incomplete.
    pub fn replace_compacted(&mut self, ledger: i64, last_entry: &[u8]) -> bool {
        let Some(found) = compacted::of_last_entry(last_entry).filter(|it| it.ledger == ledger)
        else {
            return false;
        };
        if compacted::ledger_in(self, COMPACTING) == Some(ledger) {
            compacted::set(self, COMPACTING, None);
        }
        // A broker that runs through a restore takes it for an unfinished compaction, and drops it.
        dropped_ledgers::remove_from(self, ledger);
        if let Some(old) = compacted::ledger_in(self, COMPACTED).filter(|old| *old != ledger) {
            dropped_ledgers::add_to(self, old);
        }
        compacted::set(self, COMPACTED, Some(compacted::encode(&found)));
        // The ledgers up to its horizon may be gone.
        let horizon = found.summary.horizon;
        if self
            .ledgers
            .last()
            .is_none_or(|last| last.ledger < horizon.ledger)
        {
            self.highest_removed = self.highest_removed.max(Some(horizon.ledger));
            self.last_removed = self.last_removed.max(Some(horizon));
        }
        true
    }

    /// The id of the compacted ledger.
    #[must_use]
    pub fn compacted_ledger(&self) -> Option<i64> {
        compacted::ledger_in(self, COMPACTED)
    }

    /// The id of the ledger that a compaction is writing.
    #[must_use]
    pub fn compacting_ledger(&self) -> Option<i64> {
        compacted::ledger_in(self, COMPACTING)
    }

    /// Lets the topic go on without these ledgers. One that was offloaded is read from its copy.
    pub fn remove_lost(&mut self, lost: &BTreeSet<i64>) {
        if self
            .ledgers
            .iter()
            .any(|listed| lost.contains(&listed.ledger))
        {
            self.remember_highest();
        }
        self.ledgers.retain_mut(|listed| {
            let is_lost = lost.contains(&listed.ledger);
            match &mut listed.copy {
                Some(copy) if copy.is_complete => copy.is_local_deleted |= is_lost,
                _ => return !is_lost || listed.is_offloaded_by_pulsar(),
            }
            true
        });
        if compacted::ledger_in(self, COMPACTED).is_some_and(|ledger| lost.contains(&ledger)) {
            compacted::set(self, COMPACTED, None);
        }
    }

    /// Lets the topic go on with only the first entries of a ledger, which have `size` bytes.
    pub fn shorten(&mut self, ledger: i64, entries: i64, size: i64) {
        match self.ledgers.iter_mut().find(|it| it.ledger == ledger) {
            Some(listed) if listed.entries <= entries => {}
            Some(listed) if listed.copy.as_ref().is_none_or(|copy| !copy.is_complete) => {
                (listed.entries, listed.size, listed.messages) = (entries, size, None);
            }
            // The offloaded copy has all entries. Nothing else would delete what is left on the bookies.
            Some(listed) => {
                let was_local = listed.is_local();
                self.remove_lost(&[ledger].into());
                if was_local {
                    dropped_ledgers::add_to(self, ledger);
                }
            }
            // A part of a compacted view is of no use.
            None => self.remove_lost(&[ledger].into()),
        }
    }
}

#[cfg(test)]
mod tests;
