//! What became of the ledgers that the list names: the last writer's are sealed, those that were to go are deleted.

use super::{Opening, OpeningStep};
use crate::dropping;
use crate::machine::{ManagedLedger, Phase};
use crate::storage::{Call, Fault};
use crate::turn::{Effect, Owner, Turn};
use hulse_events::LogError;
use hulse_model::Now;
use std::collections::BTreeMap;

impl ManagedLedger {
    /// Ledgers without a number of entries were left open. Others were to be deleted, and may be there yet.
    pub(super) fn recover_ledgers(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let open: Vec<i64> = self
            .list
            .ledgers
            .iter()
            .filter(|listed| listed.entries == 0)
            .map(|l| l.ledger)
            .collect();
        let dropped = dropping::named_in(&self.list);
        if open.is_empty() && dropped.is_empty() {
            return self.claim(now, Some(self.version), effects);
        }
        let mut turn = Turn {
            now,
            tags: &mut self.tags,
            effects,
        };
        let mut asked = BTreeMap::new();
        for ledger in open {
            let tag = turn.call(&Owner::Log, |tag| Call::RecoverLedger { tag, ledger });
            asked.insert(tag, ledger);
        }
        for ledger in dropped {
            let tag = turn.call(&Owner::Log, |tag| Call::DeleteLedger { tag, ledger });
            asked.insert(tag, ledger);
        }
        self.go_on(OpeningStep::Ledgers(asked));
    }

    pub(super) fn ledger_recovered(
        &mut self,
        now: Now,
        ledger: i64,
        result: Result<(i64, u64), Fault>,
        effects: &mut Vec<Effect>,
    ) {
        match result {
            // Certain: it holds nothing, or is not there at all.
            Ok((-1, _)) | Err(Fault::Missing(_)) => {
                self.list.ledgers.retain(|listed| listed.ledger != ledger);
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
            }
            Err(Fault::Damaged(text)) => {
                return self.fail_to_open(LogError::Damaged(text), effects);
            }
            Err(_) if self.may_retry() => {
                let mut turn = Turn {
                    now,
                    tags: &mut self.tags,
                    effects,
                };
                let tag = turn.call(&Owner::Log, |tag| Call::RecoverLedger { tag, ledger });
                if let Phase::Opening(Opening {
                    step: OpeningStep::Ledgers(asked),
                    ..
                }) = &mut self.phase
                {
                    asked.insert(tag, ledger);
                }
                return;
            }
            Err(fault) => {
                return self.fail_to_open(fault.to_log_error(self.topic.as_str()), effects);
            }
        }
        self.claim_recovered(now, effects);
    }

    /// Claims the log when nothing more is to be known of its ledgers.
    pub(super) fn claim_recovered(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let done = matches!(&self.phase, Phase::Opening(Opening { step: OpeningStep::Ledgers(asked), .. }) if asked.is_empty());
        if done {
            self.claim(now, Some(self.version), effects);
        }
    }
}
