//! Writes and replaces the compacted ledger.
//!
//! A new ledger is named in the ledger list before its first append. One list write then makes it
//! the compacted ledger and drops the previous one, so a crash or a new owner finds exactly one of
//! them, and deletes the other.
//!
//! The list is changed only when a write starts. Dropped ledgers are deleted after whichever write
//! is in flight, and that must be the one that stops referring to them.

use crate::context::{Caller, Context, Effect};
use crate::formats::FormatError;
use crate::formats::compacted::{self, COMPACTED, COMPACTING};
use crate::formats::label::{Contents, custom_metadata};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger};
use crate::store::{CallId, StoreError};
use bytes::Bytes;
use hulse_events::compaction::{CompactedLedger, CompactedSummary, CompactionRequest};
use hulse_events::log::OpId;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use hulse_model::ledger::{LedgerReply, LedgerRequest};
use std::collections::VecDeque;

/// The compaction state of a log. Most logs have none.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The compacted ledger, as last reported to the topic.
    stored: Option<CompactedLedger>,
    /// The next list write drops the compacted ledger.
    is_deleted: bool,
    write: Option<Write>,
}

/// The ledger that is being written.
#[derive(Debug)]
struct Write {
    /// -1 until it is created.
    ledger: i64,
    step: Step,
    /// The requests that wait for a reply, in order.
    pending: VecDeque<OpId>,
    appended: i64,
    bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Creating(CallId),
    /// Naming the ledger in the list. `is_written`: the write in flight does.
    Registering {
        is_written: bool,
    },
    Appending,
    /// Appending the summary, with which the ledger describes itself.
    Describing(CompactedSummary),
    Sealing(CallId, CompactedSummary),
    Committing {
        summary: CompactedSummary,
        is_written: bool,
    },
}

impl ManagedLedger {
    /// Whether a compacted ledger is being written.
    #[must_use]
    pub fn is_compacting(&self) -> bool {
        self.compaction.iter().any(|state| state.write.is_some())
    }

    pub(crate) fn compacted_ledger(&self) -> Option<CompactedLedger> {
        self.compaction.as_ref()?.stored
    }

    /// Takes the compacted ledger from the list that was just read. A ledger that the previous owner
    /// was writing is deleted after the claim: until then, that owner may still commit it.
    pub(crate) fn restore_compaction(&mut self) -> Result<(), FormatError> {
        let stored = compacted::decode(&self.list)?;
        self.compaction = stored.map(|_| {
            Box::new(Compaction {
                stored,
                ..Compaction::default()
            })
        });
        self.drop_named(COMPACTING);
        Ok(())
    }

    pub(crate) fn handle_compaction(
        &mut self,
        now: Now,
        request: CompactionRequest,
        effects: &mut Vec<Effect>,
    ) {
        let (op_id, is_accepted) = match request {
            CompactionRequest::Create { op_id } => {
                (op_id, self.create_compacted(now, op_id, effects))
            }
            CompactionRequest::Append { op_id, block } => {
                (op_id, self.append_compacted(now, op_id, block, effects))
            }
            CompactionRequest::Commit { op_id, summary } => {
                (op_id, self.seal_compacted(now, op_id, summary, effects))
            }
            CompactionRequest::Abort => {
                self.abort_compacted(now, effects);
                return self.advance(now, effects);
            }
            CompactionRequest::Delete => return self.delete_compacted(now, effects),
        };
        if !is_accepted {
            let text = format!("the log of {} is not ready for compaction", self.topic);
            let result = Err(LogError::Io(text));
            effects.push(Effect::Reply(LogReply::Compaction { op_id, result }));
        }
    }

    fn create_compacted(&mut self, now: Now, op_id: OpId, effects: &mut Vec<Effect>) -> bool {
        if !matches!(self.phase, Phase::Open) || self.is_compacting() {
            return false;
        }
        let custom = custom_metadata(&self.topic, Contents::Compacted, self.birth(), &[]);
        let quorum = self.settings.quorum;
        let create = |op_id| LedgerRequest::Create {
            op_id,
            quorum,
            custom,
        };
        let call_id = self.call(now, &Caller::Compaction, effects, create);
        self.compaction.get_or_insert_default().write = Some(Write {
            ledger: -1,
            step: Step::Creating(call_id),
            pending: VecDeque::from([op_id]),
            appended: 0,
            bytes: 0,
        });
        true
    }

    fn append_compacted(
        &mut self,
        now: Now,
        op_id: OpId,
        block: Bytes,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let write = write_of(&mut self.compaction);
        let Some(write) = write.filter(|write| write.step == Step::Appending) else {
            return false;
        };
        let (ledger, entry) = (write.ledger, write.appended);
        let confirmed = entry - write.pending.len() as i64 - 1;
        write.appended += 1;
        write.bytes += block.len() as u64;
        write.pending.push_back(op_id);
        let calls = &mut self.calls;
        let mut ctx = Context {
            now,
            calls,
            effects,
        };
        let caller = Caller::Compaction;
        ctx.append(&caller, ledger, entry, confirmed, write.bytes, block);
        true
    }

    fn seal_compacted(
        &mut self,
        now: Now,
        op_id: OpId,
        summary: CompactedSummary,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(write) = write_of(&mut self.compaction).filter(|write| {
            let is_complete = write.appended > 0 && write.appended == i64::from(summary.blocks);
            write.step == Step::Appending && write.pending.is_empty() && is_complete
        }) else {
            return false;
        };
        let calls = &mut self.calls;
        let mut ctx = Context {
            now,
            calls,
            effects,
        };
        let (ledger, entry) = (write.ledger, write.appended);
        let body = compacted::last_entry(&CompactedLedger { ledger, summary });
        write.bytes += body.len() as u64;
        ctx.append(
            &Caller::Compaction,
            ledger,
            entry,
            entry - 1,
            write.bytes,
            body,
        );
        write.step = Step::Describing(summary);
        write.pending.push_back(op_id);
        true
    }

    pub(crate) fn handle_compaction_reply(
        &mut self,
        now: Now,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Some(write) = write_of(&mut self.compaction) else {
            return self.delete_orphan(now, &reply, effects);
        };
        let next = match (write.step, &reply) {
            (Step::Creating(call_id), Ledger(LedgerReply::Created { op_id, result }))
                if call_id == *op_id =>
            {
                result.clone().map(|ledger| {
                    write.ledger = ledger;
                    Step::Registering { is_written: false }
                })
            }
            (Step::Appending, Ledger(LedgerReply::Appended { ledger, result, .. }))
                if *ledger == write.ledger =>
            {
                if result.is_ok() {
                    return write.confirm(effects);
                }
                result.clone().map(|()| Step::Appending)
            }
            (Step::Describing(summary), Ledger(LedgerReply::Appended { ledger, result, .. }))
                if *ledger == write.ledger =>
            {
                if result.is_ok() {
                    let mut ctx = Context {
                        now,
                        calls: &mut self.calls,
                        effects,
                    };
                    let call_id =
                        ctx.seal(&Caller::Compaction, *ledger, write.appended, write.bytes);
                    write.step = Step::Sealing(call_id, summary);
                    return;
                }
                result.clone().map(|()| write.step)
            }
            (
                Step::Sealing(call_id, summary),
                Ledger(LedgerReply::Sealed { op_id, result, .. }),
            ) if call_id == *op_id => {
                let is_written = false;
                result.clone().map(|()| Step::Committing {
                    summary,
                    is_written,
                })
            }
            _ => return self.delete_orphan(now, &reply, effects),
        };
        match next {
            Ok(step) => {
                write.step = step;
                self.list_dirty = true;
            }
            Err(error) => {
                self.fail_compaction(now, &error.to_log_error(self.topic.as_str()), effects)
            }
        }
        self.advance(now, effects);
    }

    /// Applies the pending changes to the list, which is about to be written.
    pub(crate) fn record_compaction(&mut self) {
        let Some(mut state) = self.compaction.take() else {
            return;
        };
        if std::mem::take(&mut state.is_deleted) {
            self.drop_named(COMPACTED);
        }
        let writing = state.write.as_ref().map(|write| write.ledger);
        if compacted::ledger_in(&self.list, COMPACTING) != writing {
            self.drop_named(COMPACTING);
        }
        if let Some(Write { ledger, step, .. }) = &mut state.write {
            match step {
                Step::Registering { is_written } => {
                    *is_written = true;
                    compacted::set(&mut self.list, COMPACTING, Some(ledger.to_string()));
                }
                Step::Committing {
                    summary,
                    is_written: is_written @ false,
                } => {
                    *is_written = true;
                    let (ledger, summary) = (*ledger, *summary);
                    self.drop_named(COMPACTED);
                    compacted::store(&mut self.list, &CompactedLedger { ledger, summary });
                    compacted::set(&mut self.list, COMPACTING, None);
                }
                _ => {}
            }
        }
        self.compaction = Some(state);
    }

    /// Continues the write once the list is stored.
    pub(crate) fn on_compaction_stored(&mut self, effects: &mut Vec<Effect>) {
        let Some(state) = &mut self.compaction else {
            return;
        };
        let Some(write) = &mut state.write else {
            return;
        };
        match write.step {
            Step::Registering { is_written: true } => {
                write.step = Step::Appending;
                write.confirm(effects);
            }
            Step::Committing {
                summary,
                is_written: true,
            } => {
                write.confirm(effects);
                let ledger = write.ledger;
                state.stored = Some(CompactedLedger { ledger, summary });
                state.write = None;
            }
            _ => {}
        }
    }

    /// Ends the write and fails its requests.
    pub(crate) fn fail_compaction(
        &mut self,
        now: Now,
        error: &LogError,
        effects: &mut Vec<Effect>,
    ) {
        for op_id in self.end_write(now, effects) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::Compaction { op_id, result }));
        }
    }

    fn abort_compacted(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let step = write_of(&mut self.compaction).map(|write| write.step);
        if !matches!(
            step,
            Some(Step::Describing(_) | Step::Sealing(..) | Step::Committing { .. })
        ) {
            self.end_write(now, effects);
        }
    }

    fn delete_compacted(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.end_write(now, effects);
        if let Some(state) = &mut self.compaction {
            (state.stored, state.is_deleted) = (None, true);
            self.list_dirty = true;
        }
        self.advance(now, effects);
    }

    /// Deletes the unfinished ledger, unless a list write may have committed it. Returns the
    /// requests without a reply.
    fn end_write(&mut self, now: Now, effects: &mut Vec<Effect>) -> VecDeque<OpId> {
        let write = self
            .compaction
            .as_mut()
            .and_then(|state| state.write.take());
        let Some(write) = write else {
            return VecDeque::new();
        };
        match write.step {
            Step::Creating(_)
            | Step::Committing {
                is_written: true, ..
            } => {}
            _ => {
                self.list_dirty = true;
                let calls = &mut self.calls;
                let mut ctx = Context {
                    now,
                    calls,
                    effects,
                };
                ctx.delete_in_background(write.ledger, 0);
            }
        }
        write.pending
    }

    /// Moves the ledger that a property names to the dropped ledgers.
    fn drop_named(&mut self, property: &str) {
        if let Some(ledger) = compacted::ledger_in(&self.list, property) {
            compacted::set(&mut self.list, property, None);
            self.dropped.push(ledger);
        }
    }
}

impl Write {
    /// Replies to the oldest request.
    fn confirm(&mut self, effects: &mut Vec<Effect>) {
        if let Some(op_id) = self.pending.pop_front() {
            let result = Ok(self.ledger);
            effects.push(Effect::Reply(LogReply::Compaction { op_id, result }));
        }
    }
}

fn write_of(compaction: &mut Option<Box<Compaction>>) -> Option<&mut Write> {
    compaction.as_mut()?.write.as_mut()
}
