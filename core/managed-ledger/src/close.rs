//! Closes a log: finishes pending operations, seals all ledgers and stores the ledger list, so that
//! the next open needs no recovery.

use crate::context::{Context, Effect};
use crate::cursor_writer::{CursorOp, WriterStatus};
use crate::state_machine::{ManagedLedger, Phase};
use hulse_events::{LogError, LogReply};
use hulse_model::{Instant, Now};
use std::time::Duration;

/// How soon a log that has closed with unfinished work is loaded again.
pub(crate) const REOPEN_AFTER_FAILURE: Duration = Duration::from_secs(60);
use std::sync::Arc;

impl ManagedLedger {
    /// Seals all ledgers once pending operations have finished.
    pub(crate) fn close(&mut self, now: Now, effects: &mut Vec<Effect>) {
        match self.phase {
            Phase::Open => {}
            Phase::Closing => return,
            Phase::Opening(_) => {
                let error = LogError::Io(format!(
                    "the log of {} was closed while it was being opened",
                    self.topic
                ));
                self.phase = Phase::Closed;
                effects.push(Effect::Reply(LogReply::OpenFailed { error }));
                return effects.push(Effect::Reply(LogReply::Closed { due: None }));
            }
            Phase::Deleting(_) => return,
            Phase::Closed => return effects.push(Effect::Reply(LogReply::Closed { due: None })),
        }
        self.phase = Phase::Closing;
        self.stop_offloading(now, effects);
        self.fail_bucket_ops(&self.not_open_error(), effects);
        self.fail_compaction(now, &self.not_open_error(), effects);
        let names: Vec<Arc<str>> = self.cursors.keys().cloned().collect();
        for name in names {
            let Some(writer) = self.cursors.get_mut(&name) else {
                continue;
            };
            match writer.submit(
                &mut Context {
                    now,
                    calls: &mut self.calls,
                    effects,
                },
                CursorOp::Close,
            ) {
                WriterStatus::Active => {}
                WriterStatus::Finished => drop(self.cursors.remove(&name)),
                WriterStatus::Fenced => return self.on_fenced(now, effects),
            }
        }
        self.advance(now, effects);
    }

    pub(crate) fn abort_close(&mut self, now: Now, error: &LogError, effects: &mut Vec<Effect>) {
        self.phase = Phase::Closed;
        self.discard_next_ledger(now, effects);
        self.fail_trims(error, effects);
        self.reject_late_appends(effects);
        self.fail_termination(error, effects);
        // The next load does what is left.
        let retry_at = now.instant.after(REOPEN_AFTER_FAILURE);
        let due = Instant::earliest(&[self.maintenance_due(now, effects), Some(retry_at)]);
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for writer in self.cursors.values_mut() {
            writer.fail_pending(&mut ctx, error);
        }
        self.cursors.clear();
        ctx.reply(match self.delete_requested {
            true => LogReply::Deleted {
                result: Err(error.clone()),
            },
            false => LogReply::Closed { due },
        });
    }
}
