//! Ledgers that nobody needs any more, until they are gone.
//!
//! The list that is written without a ledger names it in a property instead, and only then is it deleted. A crash in
//! between, or a deletion that fails, leaves it to the next opening or the next write of the list. That costs no write: when
//! it is gone, the property says so with whatever is written next. The node of a cursor does the same for the ledger
//! before the one it names, and when the cursor is removed, for all that it leaves. Only a cursor's ledger that a crash finds half
//! made is named by nothing: to name it first would cost every first acknowledgement a write more, and it holds one snapshot.

use crate::context::{Context, Effect};
use crate::formats::ledger_list::LedgerList;
use crate::state_machine::ManagedLedger;
use hulse_model::Now;

/// The property of the list that names them, with spaces between.
pub(crate) const PROPERTY: &str = "hulse.dropped";

/// On their way out.
#[derive(Debug, Default)]
pub(crate) struct DroppedLedgers {
    /// To be deleted when the list is stored without them.
    waiting: Vec<i64>,
    /// Being deleted.
    deleting: Vec<i64>,
}

impl DroppedLedgers {
    /// It goes when the list is next stored.
    pub(crate) fn push(&mut self, ledger: i64) {
        self.waiting.push(ledger);
    }

    /// Not always the last one that was dropped: one whose deletion failed waits again.
    pub(crate) fn highest(&self) -> Option<i64> {
        self.waiting.iter().copied().max()
    }

    /// A list that is about to be written names them.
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

    /// The deletion ended.
    pub(crate) fn on_delete_finished(&mut self, ledger: i64, is_deleted: bool) {
        self.deleting.retain(|deleting| *deleting != ledger);
        if !is_deleted {
            self.waiting.push(ledger);
        }
    }
}

/// Those that a stored list names.
pub(crate) fn listed_in(list: &LedgerList) -> Vec<i64> {
    let stored = list.properties.iter().find(|(key, _)| key == PROPERTY);
    let ids = stored.map_or("", |(_, value)| value).split_whitespace();
    ids.filter_map(|ledger| ledger.parse().ok()).collect()
}

impl ManagedLedger {
    /// The list is stored without them.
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
