//! The ledgers that a ledger list refers to, for tools that compare topics with the ledger store.

use super::compacted::{self, COMPACTED};
use super::ledger_list::LedgerList;
use crate::buckets::Buckets;
use crate::dropped_ledgers;
use std::collections::BTreeSet;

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
            // An offloaded copy has all entries, and a part of a compacted view is of no use.
            _ => self.remove_lost(&[ledger].into()),
        }
    }
}

#[cfg(test)]
mod tests;
