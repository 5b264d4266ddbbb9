//! Tracks obsolete ledgers until they are deleted.
//!
//! The write that removes a ledger from the list records it in a property, and only then is the
//! ledger deleted. After a crash or a failed delete, the next open or list write retries. This
//! costs no extra write: the next list write clears the property.
//!
//! A cursor's node does the same for its previous ledger and, when the cursor is deleted, for all
//! its ledgers. Only a cursor ledger that is half initialized at a crash stays unreferenced:
//! registering it first would add a write to every first acknowledgement, and it holds just one
//! snapshot. Without a crash, [`crate::unlisted_ledgers`] finds it.

use crate::context::{Context, Effect};
use crate::formats::ledger_list::LedgerList;
use crate::state_machine::ManagedLedger;
use hulse_model::Now;

/// The ledger list property that holds the dropped ledger ids, separated by spaces.
pub(crate) const PROPERTY: &str = "hulse.dropped";

/// Ledgers removed from the list but not yet deleted.
#[derive(Debug, Default)]
pub(crate) struct DroppedLedgers {
    /// To be deleted when the list is stored without them.
    waiting: Vec<i64>,
    deleting: Vec<i64>,
}

impl DroppedLedgers {
    /// Whether some are neither deleted nor being deleted.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Those ledgers.
    pub(crate) fn waiting(&self) -> &[i64] {
        &self.waiting
    }

    /// Schedules a ledger for deletion after the next list write.
    pub(crate) fn push(&mut self, ledger: i64) {
        self.waiting.push(ledger);
    }

    /// The highest waiting id. Not always the last one pushed, because failed deletes are queued
    /// again.
    pub(crate) fn highest(&self) -> Option<i64> {
        self.waiting.iter().copied().max()
    }

    /// Records the dropped ledgers in a list that is about to be written.
    pub(crate) fn record_in(&self, list: &mut LedgerList) {
        list.properties.retain(|(key, _)| key != PROPERTY);
        let ids: Vec<String> = self
            .waiting
            .iter()
            .chain(&self.deleting)
            .map(i64::to_string)
            .collect();
        if !ids.is_empty() {
            list.properties.push((PROPERTY.to_owned(), ids.join(" ")));
        }
    }

    /// Queues the ledger again if the delete failed.
    pub(crate) fn on_delete_finished(&mut self, ledger: i64, is_deleted: bool) {
        self.deleting.retain(|deleting| *deleting != ledger);
        if !is_deleted {
            self.waiting.push(ledger);
        }
    }
}

/// The dropped ledgers recorded in a stored list.
pub(crate) fn listed_in(list: &LedgerList) -> Vec<i64> {
    let stored = list.properties.iter().find(|(key, _)| key == PROPERTY);
    let ids = stored.map_or("", |(_, value)| value).split_whitespace();
    ids.filter_map(|ledger| ledger.parse().ok()).collect()
}

/// Records one more in a stored list.
pub(crate) fn add_to(list: &mut LedgerList, ledger: i64) {
    let waiting = listed_in(list).into_iter().chain([ledger]).collect();
    set_in(list, waiting);
}

/// Keeps a ledger that a stored list has dropped from being deleted.
pub(crate) fn remove_from(list: &mut LedgerList, ledger: i64) {
    let mut waiting = listed_in(list);
    waiting.retain(|dropped| *dropped != ledger);
    set_in(list, waiting);
}

fn set_in(list: &mut LedgerList, waiting: Vec<i64>) {
    DroppedLedgers {
        waiting,
        deleting: Vec::new(),
    }
    .record_in(list);
}

impl ManagedLedger {
    /// Deletes the dropped ledgers, once the list is stored without them.
    pub(crate) fn delete_dropped(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for ledger in std::mem::take(&mut self.dropped.waiting) {
            self.dropped.deleting.push(ledger);
            ctx.delete_in_background(ledger, 0);
        }
    }
}
