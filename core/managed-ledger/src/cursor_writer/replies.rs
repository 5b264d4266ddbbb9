//! Handles storage replies for a cursor writer.

use super::{CursorWriter, Fenced, Records, Step};
use crate::context::{Context, TRIES_MAX};
use crate::cursor_ledger::CursorLedger;
use crate::formats::cursor_node::{self, CursorNode};
use crate::node_write::Progress;
use crate::store::StoreError;
use crate::store::StoreReply::{self, Ledger};
use bytes::Bytes;
use hulse_events::log::OpId;
use hulse_model::ledger::{LedgerError, LedgerReply};

impl CursorWriter {
    pub(super) fn handle_step_reply(
        &mut self,
        ctx: &mut Context,
        reply: StoreReply,
    ) -> Result<(), Fenced> {
        let call_id = reply.op_id();
        match std::mem::replace(&mut self.step, Step::Idle) {
            Step::WritingInline {
                mut write,
                op_id,
                state,
            } => match write.handle_reply(ctx, reply) {
                Progress::Pending => {
                    self.step = Step::WritingInline {
                        write,
                        op_id,
                        state,
                    }
                }
                Progress::Done(version) => {
                    self.on_switched(ctx, version, None, op_id);
                    self.base_state = Some(state);
                }
                Progress::Conflict(_) => {
                    self.step = Step::WritingInline {
                        write,
                        op_id,
                        state,
                    };
                    return Err(Fenced);
                }
                Progress::Stalled(error) => {
                    (self.version, self.unconfirmed_writes) = write.into_known();
                    self.fail(ctx, op_id, &error);
                }
            },
            Step::CreatingLedger {
                pending_call,
                tries,
                op_id,
                records,
            } if call_id == Some(pending_call) => {
                if let Ledger(LedgerReply::Created { result, .. }) = reply {
                    self.on_created(ctx, result, tries, op_id, records);
                }
            }
            Step::SwitchingLedger {
                mut write,
                ledger,
                op_id,
            } => match write.handle_reply(ctx, reply) {
                Progress::Pending => {
                    self.step = Step::SwitchingLedger {
                        write,
                        ledger,
                        op_id,
                    }
                }
                Progress::Done(version) => self.on_switched(ctx, version, Some(ledger), op_id),
                Progress::Conflict(_) => {
                    self.step = Step::SwitchingLedger {
                        write,
                        ledger,
                        op_id,
                    };
                    return Err(Fenced);
                }
                Progress::Stalled(error) => {
                    (self.version, self.unconfirmed_writes) = write.into_known();
                    self.stale_ledgers.push(ledger.ledger);
                    self.fail(ctx, op_id, &error);
                }
            },
            Step::DeletingNode {
                pending_call,
                tries,
                op_id,
            } if call_id == Some(pending_call) => {
                return self.handle_node_deletion_reply(ctx, reply, tries, op_id);
            }
            Step::WritingTombstone { write, op_id } => {
                return self.handle_tombstone_reply(ctx, reply, write, op_id);
            }
            Step::DeletingLedgers {
                pending_call,
                tries,
            } if call_id == Some(pending_call) => {
                self.on_ledger_deleted(ctx, &reply, tries);
            }
            // A ledger that could not be sealed is recovered by the next owner.
            Step::Sealing {
                pending_call,
                is_closing,
            } if call_id == Some(pending_call) => {
                if is_closing {
                    self.step = Step::Finished;
                }
            }
            other => self.step = other,
        }
        Ok(())
    }

    fn on_created(
        &mut self,
        ctx: &mut Context,
        result: Result<i64, LedgerError>,
        tries: u32,
        op_id: OpId,
        records: Records,
    ) {
        if result.is_err()
            && self.is_rolling_over
            && let (Some(open), [(kind, body)]) = (&mut self.open, &records[..])
        {
            return open.write(ctx, &self.caller, &self.settings, *kind, body, Some(op_id));
        }
        match result {
            Ok(id) => {
                self.newest_ledger = Some(id);
                let mut ledger = CursorLedger::new(id);
                for (kind, body) in &records {
                    ledger.write(ctx, &self.caller, &self.settings, *kind, body, None);
                }
                self.step = Step::InitializingLedger {
                    ledger,
                    records,
                    op_id,
                };
            }
            Err(_) if tries + 1 < TRIES_MAX => self.create_ledger(ctx, op_id, records, tries + 1),
            // It is the metadata store that does not respond.
            Err(error @ LedgerError::Timeout(_)) => self.fail(ctx, op_id, &error),
            Err(error) => self.fall_back_to_node(ctx, op_id, records, &error),
        }
    }

    fn fallback_of(&self, records: &Records) -> Option<Bytes> {
        let (_, first) = records.first()?;
        cursor_node::fallback_of(first, self.settings.node_snapshot_bytes_max)
    }

    pub(super) fn on_appended(
        &mut self,
        ctx: &mut Context,
        ledger: i64,
        entry: i64,
        result: Result<(), LedgerError>,
    ) -> Result<(), Fenced> {
        if matches!(result, Err(LedgerError::Fenced(_))) {
            return Err(Fenced);
        }
        if let Some(open) = self.open.as_mut().filter(|open| open.ledger == ledger) {
            let (op_ids, outcome) = match open.handle_reply(entry, result) {
                Ok(stored) => (stored, Ok(())),
                Err((failed, error)) => (failed, Err(self.record_error(&error))),
            };
            for op_id in op_ids {
                ctx.reply_cursor_saved(op_id, &self.name, outcome.clone());
            }
            return Ok(());
        }
        match std::mem::replace(&mut self.step, Step::Idle) {
            Step::InitializingLedger {
                ledger: mut new_ledger,
                records,
                op_id,
            } if new_ledger.ledger == ledger => match new_ledger.handle_reply(entry, result) {
                Ok(_) if new_ledger.is_busy() => {
                    self.step = Step::InitializingLedger {
                        ledger: new_ledger,
                        records,
                        op_id,
                    }
                }
                Ok(_) => {
                    let previous = self.stale_ledgers.iter().copied().chain(self.stored_ledger);
                    let node = CursorNode::InLedger {
                        ledger,
                        fallback: self.fallback_of(&records),
                        previous: previous.collect(),
                    };
                    let write = self.write_node(ctx, &node);
                    self.step = Step::SwitchingLedger {
                        write,
                        ledger: new_ledger,
                        op_id,
                    };
                }
                Err((_, error)) => {
                    ctx.delete_in_background(ledger, 0);
                    self.fall_back_to_node(ctx, op_id, records, &error);
                }
            },
            // A reply for an abandoned ledger.
            other => self.step = other,
        }
        Ok(())
    }

    /// The node now refers to `ledger`, or holds the state itself.
    fn on_switched(
        &mut self,
        ctx: &mut Context,
        version: i64,
        ledger: Option<CursorLedger>,
        op_id: OpId,
    ) {
        self.version = Some(version);
        self.stale_ledgers.extend(self.stored_ledger);
        self.stored_ledger = ledger.as_ref().map(|open| open.ledger);
        if let Some(listed) = self.stored_ledger {
            ctx.calls.unlisted.remove(listed);
        }
        self.delete_replaced(ctx);
        self.open = ledger;
        self.base_state = None;
        self.is_removed = false;
        self.needs_snapshot = false;
        ctx.reply_cursor_saved(op_id, &self.name, Ok(()));
    }

    fn fail(&mut self, ctx: &mut Context, op_id: OpId, error: &impl StoreError) {
        self.abandon_ledger();
        ctx.reply_cursor_saved(op_id, &self.name, Err(error.to_log_error(&self.path)));
    }

    /// Requires the next record to be a snapshot, which starts a new ledger.
    pub(super) fn abandon_ledger(&mut self) {
        self.needs_snapshot = true;
        self.base_state = None;
        self.open = None;
    }
}
