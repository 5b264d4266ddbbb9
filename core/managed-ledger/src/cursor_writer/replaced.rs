//! Deletes a cursor's replaced ledgers.
//!
//! A backup of the metadata may still refer to one. A subscription then falls back to an older
//! state, but the cursor of transactions would lose commits. So its ledgers stay for as long as the
//! entries that they describe.

use super::CursorWriter;
use crate::context::Context;
use hulse_events::transactions::{CURSOR_NAME, coordinator_of};

/// How many replaced ledgers the cursor of transactions keeps.
const KEPT_MIN: usize = 2;
const KEPT_MAX: usize = 100;

impl CursorWriter {
    /// Takes the replaced ledgers in the node of a restored cursor.
    pub(crate) fn restore_replaced(&mut self, ctx: &mut Context, ledgers: Vec<i64>) {
        self.stale_ledgers = ledgers;
        self.delete_replaced(ctx);
    }

    /// Notes the first ledger of the topic's entries.
    pub(crate) fn set_first_data_ledger(&mut self, ledger: Option<i64>) {
        self.first_data_ledger = ledger.unwrap_or(i64::MAX);
    }

    pub(super) fn delete_replaced(&mut self, ctx: &mut Context) {
        let kept = if &*self.name != CURSOR_NAME {
            0
        } else if coordinator_of(&self.topic).is_some() {
            KEPT_MIN
        } else {
            // The one before these was in use when the first data ledger was created.
            let later = self
                .stale_ledgers
                .iter()
                .filter(|id| **id > self.first_data_ledger);
            (later.count() + 1).clamp(KEPT_MIN, KEPT_MAX)
        };
        self.stale_ledgers.sort_unstable();
        let kept = self
            .stale_ledgers
            .split_off(self.stale_ledgers.len().saturating_sub(kept));
        for ledger in std::mem::replace(&mut self.stale_ledgers, kept) {
            ctx.delete_in_background(ledger, 0);
        }
    }
}
