//! Ledger recovery during open: fences and seals the previous owner's open ledgers, and deletes
//! dropped ones. See `crate::fencing`.

use super::OpeningStep;
use crate::context::{Caller, Context, Effect};
use crate::dropped_ledgers;
use crate::state_machine::ManagedLedger;
use crate::store::StoreError;
use hulse_events::LogError;
use hulse_model::Now;
use hulse_model::ledger::{LedgerError, LedgerRequest};
use std::collections::BTreeMap;

impl ManagedLedger {
    /// Ledgers listed without an entry count were left open. Dropped ledgers may still exist.
    pub(super) fn recover_ledgers(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let open: Vec<i64> = self
            .list
            .ledgers
            .iter()
            .filter(|listed| listed.entries == 0)
            .map(|l| l.ledger)
            .collect();
        let dropped = dropped_ledgers::listed_in(&self.list);
        if open.is_empty() && dropped.is_empty() {
            return self.claim(now, Some(self.version), effects);
        }
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        let mut pending = BTreeMap::new();
        for ledger in open {
            let call_id = ctx.call(&Caller::Log, |op_id| LedgerRequest::Recover {
                op_id,
                ledger,
            });
            pending.insert(call_id, ledger);
        }
        for ledger in dropped {
            let call_id = ctx.call(&Caller::Log, |op_id| LedgerRequest::Delete {
                op_id,
                ledger,
            });
            pending.insert(call_id, ledger);
        }
        self.set_opening_step(OpeningStep::Ledgers(pending));
    }

    pub(super) fn on_ledger_recovered(
        &mut self,
        now: Now,
        ledger: i64,
        result: Result<(i64, u64), LedgerError>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            // A listed ledger is never deleted. Its entries were confirmed, and it may only seem
            // missing, for example under a wrong ledger root.
            Err(error @ (LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..)))
                if self.settings.is_clustered && !self.settings.skip_missing_entries =>
            {
                let text = format!(
                    "{}: {error}. Restore it, or set autoSkipNonRecoverableData=true to skip it",
                    self.path
                );
                return self.fail_to_open(LogError::Damaged(text), effects);
            }
            // The ledger is definitely empty or missing.
            Ok((-1, _)) | Err(LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..)) => {
                if result.is_err() {
                    self.list.remember_highest();
                    self.list.ledgers.retain(|listed| listed.ledger != ledger);
                } else {
                    self.list.remove_empty(ledger);
                }
                self.dropped.push(ledger);
            }
            Ok((last, length)) => {
                if let Some(listed) = self
                    .list
                    .ledgers
                    .iter_mut()
                    .find(|listed| listed.ledger == ledger)
                {
                    listed.entries = last.saturating_add(1);
                    listed.size = i64::try_from(length).unwrap_or(i64::MAX);
                    listed.closed_at_ms = i64::try_from(now.wall.0).unwrap_or(i64::MAX).max(1);
                }
                self.list.last_stored_ms = 0;
                if self.list.next_index.is_some() {
                    return self.read_last_entry(now, (ledger, last), effects);
                }
            }
            Err(error @ LedgerError::Corrupt(..)) => {
                return self.fail_to_open(LogError::Damaged(error.to_string()), effects);
            }
            Err(_) if self.may_retry() => {
                let mut ctx = Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                };
                let call_id = ctx.call(&Caller::Log, |op_id| LedgerRequest::Recover {
                    op_id,
                    ledger,
                });
                if let Some(OpeningStep::Ledgers(pending)) = self.opening_step() {
                    pending.insert(call_id, ledger);
                }
                return;
            }
            Err(error) => {
                return self.fail_to_open(error.to_log_error(self.topic.as_str()), effects);
            }
        }
        self.claim_if_recovered(now, effects);
    }

    /// Claims the log once all recoveries and deletes have finished.
    pub(super) fn claim_if_recovered(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let done = matches!(self.opening_step(), Some(OpeningStep::Ledgers(pending)) if pending.is_empty());
        if done {
            self.claim(now, Some(self.version), effects);
        }
    }
}
