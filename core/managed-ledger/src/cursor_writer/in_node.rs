//! Stores a cursor in its node. In a cluster this is also the way out when no ledger can be written:
//! acknowledgements are what frees the space of full bookies, so they must need none.
//!
//! Every record tries a ledger first, so the cursor returns to one as soon as that is possible.

use super::{CursorWriter, Records, Step};
use crate::context::Context;
use crate::formats::cursor_node::CursorNode;
use crate::record::{Kind, State};
use crate::store::StoreError;
use bytes::Bytes;
use hulse_events::LogError;
use hulse_events::cursor_role::CursorRole;
use hulse_events::log::OpId;
use hulse_model::ledger::LedgerError;

impl CursorWriter {
    pub(super) fn write_inline(&mut self, ctx: &mut Context, op_id: OpId, snapshot: Bytes) {
        // Bookies keep a deleted ledger for a while. Unless the node names it, a restore of the metadata
        // store would take it for a newer state.
        let mut previous = self.own_ledgers();
        previous.extend(
            self.newest_ledger
                .filter(|newest| !previous.contains(newest)),
        );
        let node = CursorNode::Inline {
            snapshot: snapshot.clone(),
            previous,
        };
        self.step = Step::WritingInline {
            write: self.write_node(ctx, &node),
            op_id,
            state: State {
                snapshot,
                deltas: Vec::new(),
            },
        };
    }

    /// Whether the ledgers that the cursor has left must stay until it has a new one. A restore of the metadata
    /// store takes the node back. Other cursors then only repeat messages, but this one would forget commits.
    pub(super) fn keeps_replaced_ledgers(&self) -> bool {
        self.settings.is_clustered
            && self.stored_ledger.is_none()
            && CursorRole::of(&self.name) == CursorRole::Transactions
    }

    /// Handles records that no new ledger took.
    pub(super) fn fall_back_to_node(
        &mut self,
        ctx: &mut Context,
        op_id: OpId,
        mut records: Records,
        cause: &LedgerError,
    ) {
        let error = match records.pop() {
            Some((Kind::Snapshot, snapshot)) if self.settings.is_clustered => {
                if snapshot.len() <= self.settings.node_cursor_bytes_max {
                    return self.write_inline(ctx, op_id, snapshot);
                }
                // A part of it would lose the confirmed acknowledgements in the stored state.
                LogError::CursorTooLarge(cause.to_string())
            }
            _ => self.record_error(cause),
        };
        self.abandon_ledger();
        ctx.reply_cursor_saved(op_id, &self.name, Err(error));
    }

    /// The error for a record that only a ledger could have stored.
    pub(super) fn record_error(&self, cause: &LedgerError) -> LogError {
        match self.settings.is_clustered {
            true => LogError::SnapshotNeeded(cause.to_string()),
            false => cause.to_log_error(&self.path),
        }
    }
}
