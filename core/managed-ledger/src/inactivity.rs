//! Seals the ledgers of a log that nobody writes to, so that its next owner has none to recover.
//! The next entry or cursor record starts a new ledger. In a cluster, a trial ledger first shows that
//! this is possible, because an open ledger still takes writes when the metadata store refuses a new one.

use crate::context::{Caller, Context, Effect};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply::{self, Ledger};
use hulse_model::ledger::LedgerReply;
use hulse_model::{Instant, Now};
use std::time::Duration;

/// Tells when nothing has been written for a while. A write does not move its deadline, because
/// that would cost a timer update for each entry.
#[derive(Debug, Default)]
pub(crate) struct InactivityTimer {
    inactive_at: Instant,
    deadline: Option<Instant>,
}

impl InactivityTimer {
    pub(crate) fn on_write(&mut self, now: Instant, timeout: Option<Duration>) {
        if let Some(timeout) = timeout {
            self.inactive_at = now.after(timeout);
            self.deadline.get_or_insert(self.inactive_at);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// True once for each period of inactivity.
    fn take_expiry(&mut self, now: Instant) -> bool {
        if self.deadline.is_none_or(|at| now < at) {
            return false;
        }
        self.deadline = Some(self.inactive_at).filter(|at| now < *at);
        self.deadline.is_none()
    }
}

impl ManagedLedger {
    pub(crate) fn note_write(&mut self, now: Now) {
        (self.inactivity).on_write(now.instant, self.settings.inactive_timeout);
    }

    pub(crate) fn seal_if_inactive(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.inactivity.take_expiry(now.instant) || !matches!(self.phase, Phase::Open) {
            return;
        }
        if self.settings.is_clustered {
            self.request_ledger(now, &Caller::InactivityCheck, self.settings.quorum, effects);
        } else {
            self.seal_inactive(now, effects);
        }
    }

    pub(crate) fn on_inactivity_checked(
        &mut self,
        now: Now,
        reply: &StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        self.delete_orphan(now, reply, effects);
        let was_written = self.inactivity.deadline().is_some();
        if was_written || !matches!(self.phase, Phase::Open) {
            return;
        }
        if let Ledger(LedgerReply::Created { result: Ok(_), .. }) = reply {
            self.seal_inactive(now, effects);
            self.advance(now, effects);
        } else {
            self.note_write(now);
        }
    }

    fn seal_inactive(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_writing = self.current.as_ref().is_some_and(|it| !it.is_drained())
            || self.cursors.values().any(|it| it.is_busy());
        if is_writing {
            return self.note_write(now);
        }
        if let Some(current) = &mut self.current {
            current.start_closing();
        }
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        for writer in self.cursors.values_mut() {
            writer.seal_inactive(&mut ctx);
        }
    }
}
