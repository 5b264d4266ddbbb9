//! Deletes a cursor and its ledgers.
//!
//! A cursor that never had a ledger is deleted by removing its node. Otherwise the node first
//! becomes a tombstone that lists the remaining ledgers, and the caller gets its reply. Then the
//! ledgers are deleted, and the node last. After a crash, the next open of the log finishes the
//! work.

use super::{CursorWriter, Fenced, Step};
use crate::context::{Context, TRIES_MAX};
use crate::formats::cursor_node::CursorNode;
use crate::node_write::{NodeWrite, Progress};
use crate::store::StoreError;
use crate::store::StoreReply::{self, Ledger, Metadata};
use hulse_events::log::OpId;
use hulse_model::ledger::{LedgerError, LedgerReply};
use hulse_model::metadata::{Expect, MetadataReply, MetadataRequest, Stat};

impl CursorWriter {
    /// A deleted cursor whose tombstone an earlier process left.
    pub(crate) fn removed(mut self, version: i64, ledgers: Vec<i64>) -> CursorWriter {
        self.version = Some(version);
        self.stale_ledgers = ledgers;
        self.is_removed = true;
        self
    }

    /// Resumes the interrupted deletion of a [`CursorWriter::removed`] cursor.
    pub(crate) fn resume_deletion(&mut self, ctx: &mut Context) {
        if self.is_removed && matches!(self.step, Step::Idle) {
            self.delete_next_ledger(ctx, 0);
        }
    }

    pub(super) fn remove(&mut self, ctx: &mut Context, op_id: OpId) {
        if self.is_removed && self.unconfirmed_writes.is_empty() {
            self.reply_deleted(ctx, op_id, Ok(()));
            return self.delete_next_ledger(ctx, 0);
        }
        let ledgers = self.own_ledgers();
        if ledgers.is_empty() {
            return self.start_node_deletion(ctx, Some(op_id), 0);
        }
        let write = self.write_node(ctx, &CursorNode::Removed { ledgers });
        self.step = Step::WritingTombstone { write, op_id };
    }

    /// All ledgers of this cursor that may exist.
    pub(crate) fn own_ledgers(&self) -> Vec<i64> {
        let open = self.open.as_ref().map(|open| open.ledger);
        let open = open.filter(|open| Some(*open) != self.stored_ledger);
        let doubtful = self.stale_ledgers.iter().copied();
        doubtful.chain(self.stored_ledger).chain(open).collect()
    }

    pub(super) fn handle_tombstone_reply(
        &mut self,
        ctx: &mut Context,
        reply: StoreReply,
        mut write: Box<NodeWrite>,
        op_id: OpId,
    ) -> Result<(), Fenced> {
        match write.handle_reply(ctx, reply) {
            Progress::Pending => self.step = Step::WritingTombstone { write, op_id },
            Progress::Done(version) => {
                self.stale_ledgers = self.own_ledgers();
                self.version = Some(version);
                self.is_removed = true;
                (self.stored_ledger, self.open, self.base_state) = (None, None, None);
                self.needs_snapshot = false;
                self.reply_deleted(ctx, op_id, Ok(()));
                self.delete_next_ledger(ctx, 0);
            }
            Progress::Conflict(_) => {
                self.step = Step::WritingTombstone { write, op_id };
                return Err(Fenced);
            }
            Progress::Stalled(error) => {
                (self.version, self.unconfirmed_writes) = write.into_known();
                self.abandon_ledger();
                self.reply_deleted(ctx, op_id, Err(error.to_log_error(&self.path)));
            }
        }
        Ok(())
    }

    /// Deletes the tombstone's ledgers one at a time, then the node.
    fn delete_next_ledger(&mut self, ctx: &mut Context, tries: u32) {
        match self.stale_ledgers.last() {
            Some(ledger) => {
                let pending_call = ctx.delete_ledger(&self.caller, *ledger);
                self.step = Step::DeletingLedgers {
                    pending_call,
                    tries,
                };
            }
            None => self.start_node_deletion(ctx, None, 0),
        }
    }

    pub(super) fn on_ledger_deleted(&mut self, ctx: &mut Context, reply: &StoreReply, tries: u32) {
        match reply {
            Ledger(LedgerReply::Deleted {
                result: Ok(()) | Err(LedgerError::NoSuchLedger(_)),
                ..
            }) => {
                self.stale_ledgers.pop();
                self.delete_next_ledger(ctx, 0);
            }
            // The tombstone keeps listing the ledgers, for the next open or the next cursor with
            // this name.
            _ if tries + 1 >= TRIES_MAX => {
                let left = self.stale_ledgers.iter();
                left.for_each(|ledger| ctx.delete_in_background(*ledger, 0));
            }
            _ => self.delete_next_ledger(ctx, tries + 1),
        }
    }

    /// `op_id` is the operation to reply to, unless the deletion was already confirmed.
    fn start_node_deletion(&mut self, ctx: &mut Context, op_id: Option<OpId>, tries: u32) {
        let path = self.path.clone();
        let pending_call = ctx.call(&self.caller, |op_id| MetadataRequest::Get { op_id, path });
        self.step = Step::DeletingNode {
            pending_call,
            tries,
            op_id,
        };
    }

    /// Reads the node and, if it is as we left it, deletes it at that version. An absent node ends
    /// the deletion; an unknown outcome causes another read.
    pub(super) fn handle_node_deletion_reply(
        &mut self,
        ctx: &mut Context,
        reply: StoreReply,
        tries: u32,
        op_id: Option<OpId>,
    ) -> Result<(), Fenced> {
        match reply {
            Metadata(MetadataReply::Got {
                result: Ok(None), ..
            })
            | Metadata(MetadataReply::Deleted { result: Ok(()), .. }) => {
                self.version = None;
                self.unconfirmed_writes.clear();
                self.base_state = None;
                self.is_removed = false;
                if let Some(op_id) = op_id {
                    self.reply_deleted(ctx, op_id, Ok(()));
                }
            }
            Metadata(MetadataReply::Got {
                result: Ok(Some((value, Stat { version, .. }))),
                ..
            }) => {
                if Some(version) != self.version && !self.unconfirmed_writes.contains(&Some(value))
                {
                    self.step = Step::DeletingNode {
                        pending_call: 0,
                        tries,
                        op_id,
                    };
                    return Err(Fenced);
                }
                let path = self.path.clone();
                let pending_call = ctx.call(&self.caller, |op_id| MetadataRequest::Delete {
                    op_id,
                    path,
                    expect: Expect::Version(version),
                });
                self.step = Step::DeletingNode {
                    pending_call,
                    tries,
                    op_id,
                };
            }
            Metadata(MetadataReply::Got {
                result: Err(error), ..
            })
            | Metadata(MetadataReply::Deleted {
                result: Err(error), ..
            }) => {
                if tries + 1 < TRIES_MAX {
                    self.start_node_deletion(ctx, op_id, tries + 1);
                    return Ok(());
                }
                // The node may be gone, so further records in the ledger might never be found.
                self.unconfirmed_writes.push(None);
                self.abandon_ledger();
                if let Some(op_id) = op_id {
                    self.reply_deleted(ctx, op_id, Err(error.to_log_error(&self.path)));
                }
            }
            _ => {
                self.step = Step::DeletingNode {
                    pending_call: 0,
                    tries,
                    op_id,
                }
            }
        }
        Ok(())
    }
}
