//! Topic termination: stores earlier appends, then records the last position in the ledger list.

use crate::context::Effect;
use crate::state_machine::{ManagedLedger, Phase};
use hulse_events::{LogError, LogReply};
use hulse_model::{Now, Position};

/// The progress of a termination.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// Appends are rejected, but the list has no terminated position yet.
    pub(crate) is_requested: bool,
    /// The topic is waiting for a reply.
    pub(crate) is_awaited: bool,
    /// Success has not been reported yet. Stays set after an error reply, because a later list
    /// write may succeed.
    is_unreported: bool,
}

impl ManagedLedger {
    pub(crate) fn terminate(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open) {
            let result = Err(LogError::Io(format!(
                "the log of {} is not open",
                self.topic
            )));
            return effects.push(Effect::Reply(LogReply::Terminated { result }));
        }
        self.termination.is_awaited = true;
        match self.list.terminated {
            None => self.termination.is_requested = true,
            // The position may not be stored yet; a second write is harmless.
            Some(_) => self.list_dirty = true,
        }
        self.advance(now, effects);
    }

    /// Whether the log permanently rejects appends.
    pub(crate) fn is_terminated(&self) -> bool {
        self.termination.is_requested || self.list.terminated.is_some()
    }

    /// Sets the terminated position. Called when no ledger is open and no append is queued.
    pub(crate) fn terminate_if_requested(&mut self, effects: &mut Vec<Effect>) {
        if !self.termination.is_requested {
            return;
        }
        let last = self.list.ledgers.last();
        let last = last.map_or(Position::EARLIEST, |listed| {
            Position::new(listed.ledger, listed.last_entry())
        });
        self.list.terminated = Some(last);
        self.list_dirty = true;
        self.reject_late_appends(effects);
        self.termination.is_requested = false;
        self.termination.is_unreported = true;
    }

    /// Reports the termination, if any, once the list is stored.
    pub(crate) fn on_termination_stored(&mut self, effects: &mut Vec<Effect>) {
        if let Some(last) = self.list.terminated
            && (self.termination.is_awaited || self.termination.is_unreported)
        {
            self.termination.is_awaited = false;
            self.termination.is_unreported = false;
            effects.push(Effect::Reply(LogReply::Terminated { result: Ok(last) }));
        }
    }

    /// Fails the request. The termination may still be stored, because the list is written again
    /// when storage recovers.
    pub(crate) fn fail_termination(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        if std::mem::take(&mut self.termination.is_awaited) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::Terminated { result }));
        }
    }
}
