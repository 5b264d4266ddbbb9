//! Appends entries to the current ledger, or queues them while no ledger is open.

use crate::context::{Caller, Context, Effect};
use crate::rollover::{CurrentLedger, Outcome, PendingAdd};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreError;
use hulse_events::{LogError, LogReply};
use hulse_model::Now;
use hulse_model::ledger::LedgerError;

impl ManagedLedger {
    pub(crate) fn append(&mut self, now: Now, add: PendingAdd, effects: &mut Vec<Effect>) {
        let op_id = add.op_id;
        if matches!(self.phase, Phase::Closing) || self.termination.is_requested {
            return self.late_appends.push(op_id);
        }
        if let Some(error) = self.append_error() {
            return effects.push(Effect::Reply(LogReply::NotStored { op_id, error }));
        }
        match &self.current {
            Some(current) if !current.is_closing() && self.queued_appends.is_empty() => {
                self.add_to_current(now, add, effects)
            }
            _ => {
                self.queued_appends.push_back(add);
                self.advance(now, effects);
            }
        }
    }

    fn append_error(&self) -> Option<LogError> {
        match &self.phase {
            Phase::Opening(_) => Some(LogError::Io(format!(
                "the log of {} is not open yet",
                self.topic
            ))),
            Phase::Closing | Phase::Deleting(_) | Phase::Closed => {
                Some(LogError::Io(format!("the log of {} is closed", self.topic)))
            }
            Phase::Open => {
                self.list.terminated?;
                Some(LogError::Terminated(self.topic.to_string()))
            }
        }
    }

    /// Writes an entry to the current ledger.
    pub(crate) fn add_to_current(&mut self, now: Now, add: PendingAdd, effects: &mut Vec<Effect>) {
        self.note_write(now);
        let Some(current) = &mut self.current else {
            return;
        };
        let (entry, last_confirmed, length) = current.add_entry(&add);
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        ctx.append(
            &Caller::Log,
            current.ledger,
            entry,
            last_confirmed,
            length,
            add.body,
        );
        if current.is_full(&self.settings, now.instant) {
            self.roll_over(now, effects);
        }
    }

    pub(crate) fn on_appended(
        &mut self,
        now: Now,
        ledger: i64,
        entry: i64,
        result: Result<(), LedgerError>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(current) = self
            .current
            .as_mut()
            .filter(|current| current.ledger == ledger)
        else {
            return;
        };
        if matches!(result, Err(LedgerError::Fenced(_))) {
            return self.on_fenced(now, effects);
        }
        match current.handle_reply(entry, result) {
            Outcome::Stored(op_id, position) => {
                self.list.last_stored_ms = now.wall.0;
                effects.push(Effect::Reply(LogReply::Stored { op_id, position }));
            }
            Outcome::Failed(op_ids, error) => {
                let error = error.to_log_error(self.topic.as_str());
                for op_id in op_ids {
                    effects.push(Effect::Reply(LogReply::NotStored {
                        op_id,
                        error: error.clone(),
                    }));
                }
                self.fail_queued_appends(&error, effects);
            }
            Outcome::Ignored => {}
        }
        let closing = matches!(self.phase, Phase::Closing) || self.termination.is_requested;
        let is_due =
            |current: &CurrentLedger| (current.is_closing() || closing) && current.is_drained();
        if self.current.as_ref().is_some_and(is_due) {
            self.advance(now, effects);
        }
    }

    /// Rejects appends that arrived after `Close` or `Terminate`. Called last, so that replies stay
    /// in order.
    pub(crate) fn reject_late_appends(&mut self, effects: &mut Vec<Effect>) {
        let error = match self.is_terminated() {
            true => LogError::Terminated(self.topic.to_string()),
            false => LogError::Io(format!("the log of {} is closed", self.topic)),
        };
        for op_id in self.late_appends.drain(..) {
            let error = error.clone();
            effects.push(Effect::Reply(LogReply::NotStored { op_id, error }));
        }
    }

    /// Fails the appends that wait for a ledger, in order.
    pub(crate) fn fail_queued_appends(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        for PendingAdd { op_id, .. } in self.queued_appends.drain(..) {
            effects.push(Effect::Reply(LogReply::NotStored {
                op_id,
                error: error.clone(),
            }));
        }
    }
}
