//! Tracks the ledgers that only this process knows of, so that a failed write leaks none.
//!
//! A ledger is created before the ledger list or a cursor's node refers to it. If that write fails, as on a full
//! disk, the log may close without having listed or deleted the ledger. Its driver then hands the ledger to the
//! next opening of the log, which deletes it unless the write turns out to have succeeded.
//!
//! That needs a store that applies writes in order, so that none of the earlier opening can still arrive. A
//! cluster's stores do not promise this, and its leader collects such ledgers instead.

use crate::context::{Context, Effect};
use crate::state_machine::ManagedLedger;
use hulse_model::Now;

/// The ledgers that this process has created, and has seen neither listed nor deleted.
#[derive(Debug, Default)]
pub(crate) struct UnlistedLedgers(Vec<i64>);

impl UnlistedLedgers {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, ledger: i64) {
        self.0.push(ledger);
    }

    pub(crate) fn remove(&mut self, ledger: i64) {
        self.remove_all(&[ledger]);
    }

    fn remove_all(&mut self, ledgers: &[i64]) {
        self.0.retain(|ledger| !ledgers.contains(ledger));
        // Most logs have none for most of the time.
        self.0.shrink_to_fit();
    }

    pub(crate) fn to_vec(&self) -> Vec<i64> {
        self.0.clone()
    }
}

impl ManagedLedger {
    /// Takes over the [`ManagedLedger::leftovers`] of an earlier opening. Call right after
    /// [`ManagedLedger::open`] or [`ManagedLedger::delete_unopened`].
    pub fn adopt_leftovers(&mut self, ledgers: Vec<i64>) {
        self.calls.unlisted = UnlistedLedgers(ledgers);
    }

    /// The ledgers of a closed log that may be neither listed nor deleted.
    #[must_use]
    pub fn leftovers(&self) -> Vec<i64> {
        if self.settings.is_clustered {
            return Vec::new();
        }
        let mut ledgers = self.calls.unlisted.to_vec();
        ledgers.extend(self.dropped.waiting());
        ledgers.sort_unstable();
        ledgers.dedup();
        ledgers
    }

    /// Call when the list has been stored.
    pub(crate) fn note_listed_ledgers(&mut self) {
        if !self.calls.unlisted.is_empty() {
            self.calls.unlisted.remove_all(&self.list.all_ledgers());
        }
    }

    /// Deletes the adopted leftovers that nothing refers to. Call once the list and all cursors are read.
    pub(crate) fn delete_leftovers(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.calls.unlisted.is_empty() {
            return;
        }
        self.note_listed_ledgers();
        for writer in self.cursors.values() {
            self.calls.unlisted.remove_all(&writer.own_ledgers());
        }
        let leftovers = self.calls.unlisted.to_vec();
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for ledger in leftovers {
            ctx.delete_in_background(ledger, 0);
        }
    }
}
