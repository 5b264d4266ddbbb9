//! The end of a log's growth: what was asked for before is stored, then the list says where the log ended.

use crate::context::Effect;
use crate::state_machine::{ManagedLedger, Phase};
use hulse_events::{LogError, LogReply};
use hulse_model::{Now, Position};

/// How far the end is.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// No entry is taken any more, and the list does not say so yet.
    pub(crate) is_requested: bool,
    /// The topic waits for the list to say it.
    pub(crate) is_awaited: bool,
    /// It was not told yet that the list says it. That stays so when it heard of an error: the list may be written later.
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
            // Perhaps it is not stored yet; a second write does no harm.
            Some(_) => self.list_dirty = true,
        }
        self.advance(now, effects);
    }

    /// Whether it takes no more entries, for good.
    pub(crate) fn is_terminated(&self) -> bool {
        self.termination.is_requested || self.list.terminated.is_some()
    }

    /// No ledger is open and nothing waits for one: this is the end, if there is to be one.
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

    /// The list is stored, with the end if there is one.
    pub(crate) fn on_termination_stored(&mut self, effects: &mut Vec<Effect>) {
        if let Some(last) = self.list.terminated
            && (self.termination.is_awaited || self.termination.is_unreported)
        {
            self.termination.is_awaited = false;
            self.termination.is_unreported = false;
            effects.push(Effect::Reply(LogReply::Terminated { result: Ok(last) }));
        }
    }

    /// Whether the end will be stored is unknown: the list has it, or will have it, and is written when storage recovers.
    pub(crate) fn fail_termination(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        if std::mem::take(&mut self.termination.is_awaited) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::Terminated { result }));
        }
    }
}
