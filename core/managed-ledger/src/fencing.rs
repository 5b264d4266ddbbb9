//! Fencing: how a log stops when another owner has taken it over.
//!
//! A new owner fences the previous one while it opens the log (`open/fence_and_recover.rs`): it
//! recovers the open ledgers and writes the ledger list. The previous owner notices at its next
//! write, in one of two ways:
//!
//! - an append to a data or cursor ledger fails with `LedgerError::Fenced`;
//! - a compare-and-set of the ledger list or a cursor node fails with `MetadataError::BadVersion`
//!   (`node_write.rs`).
//!
//! In a cluster the shard also makes every write conditional on its lease, which stops a previous
//! owner from creating or deleting nodes.
//!
//! The previous owner then fails all pending operations with `LogError::Fenced` and accepts no more.

use crate::context::{Context, Effect};
use crate::list_update::Step;
use crate::state_machine::{ManagedLedger, Phase};
use hulse_events::{LogError, LogReply};
use hulse_model::Now;

impl ManagedLedger {
    /// Another owner has taken over the log.
    pub fn on_fenced(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let error = LogError::Fenced(self.topic.to_string());
        self.fail_log(now, error, effects);
    }

    /// Fails all pending operations and sends `Lost` to the topic.
    pub(crate) fn fail_log(&mut self, now: Now, error: LogError, effects: &mut Vec<Effect>) {
        self.phase = Phase::Closed;
        self.step = Step::Idle;
        self.discard_next_ledger(now, effects);
        self.stop_offloading(now, effects);
        for op_id in self
            .current
            .take()
            .map(|mut current| current.abort())
            .unwrap_or_default()
        {
            effects.push(Effect::Reply(LogReply::NotStored {
                op_id,
                error: error.clone(),
            }));
        }
        self.fail_queued_appends(&error, effects);
        self.fail_properties(&error, effects);
        self.fail_bucket_ops(&error, effects);
        self.fail_compaction(now, &error, effects);
        self.fail_trims(&error, effects);
        self.reject_late_appends(effects);
        self.fail_termination(&error, effects);
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for writer in self.cursors.values_mut() {
            writer.fail_pending(&mut ctx, &error);
        }
        self.cursors.clear();
        ctx.reply(LogReply::Lost { error });
    }
}
