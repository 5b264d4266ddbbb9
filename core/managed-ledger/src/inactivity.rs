//! Seals the ledgers of a log that nobody writes to, so that its next owner has none to recover.
//! The next entry or cursor record starts a new ledger.

use crate::context::{Context, Effect};
use crate::state_machine::{ManagedLedger, Phase};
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
