//! Finds out whether a cluster's stores would give the log a new ledger, by creating one and deleting
//! it again. That takes enough writable bookies and a metadata store that accepts writes, and a
//! failure comes in the store's own words.

use crate::context::{Caller, Effect};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreError;
use crate::store::StoreReply::{self, Ledger};
use hulse_events::LogReply;
use hulse_events::log::OpId;
use hulse_model::Now;
use hulse_model::ledger::LedgerReply;

impl ManagedLedger {
    pub(crate) fn check_writes(&mut self, now: Now, op_id: OpId, effects: &mut Vec<Effect>) {
        let takes_appends = matches!(self.phase, Phase::Open) && !self.is_terminated();
        let result = self.check_list_size(0);
        if self.settings.is_clustered && takes_appends && result.is_ok() {
            self.request_ledger(
                now,
                &Caller::WriteCheck(op_id),
                self.settings.quorum,
                effects,
            );
        } else {
            effects.push(Effect::Reply(LogReply::WritesChecked { op_id, result }));
        }
    }

    pub(crate) fn on_write_checked(
        &mut self,
        now: Now,
        op_id: OpId,
        reply: &StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        self.delete_orphan(now, reply, effects);
        let result = match reply {
            Ledger(LedgerReply::Created {
                result: Err(error), ..
            }) => Err(error.to_log_error(self.topic.as_str())),
            _ => Ok(()),
        };
        effects.push(Effect::Reply(LogReply::WritesChecked { op_id, result }));
    }
}
