//! The end of a log's growth: what was asked for before is stored, then the list says where the log ended.

use crate::machine::{ManagedLedger, Phase};
use crate::turn::Effect;
use hulse_events::{LogError, LogReply};
use hulse_model::{Now, Position};

/// How far the end is.
#[derive(Debug, Default)]
pub(crate) struct Termination {
    /// No entry is taken any more, and the list does not say so yet.
    pub(crate) is_wanted: bool,
    /// The topic waits for the list to say it.
    pub(crate) is_awaited: bool,
    /// It was not told yet that the list says it. That stays so when it heard of an error: the list may be written later.
    is_news: bool,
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
            None => self.termination.is_wanted = true,
            // Perhaps it is not stored yet; a second write does no harm.
            Some(_) => self.unlisted = true,
        }
        self.advance(now, effects);
    }

    /// Whether it takes no more entries, for good.
    pub(crate) fn has_ended(&self) -> bool {
        self.termination.is_wanted || self.list.terminated.is_some()
    }

    /// No ledger is open and nothing waits for one: this is the end, if there is to be one.
    pub(crate) fn end_where_wanted(&mut self, effects: &mut Vec<Effect>) {
        if !self.termination.is_wanted {
            return;
        }
        let last = self.list.ledgers.last();
        let last = last.map_or(Position::EARLIEST, |listed| {
            Position::new(listed.ledger, listed.last_entry())
        });
        self.list.terminated = Some(last);
        self.unlisted = true;
        self.refuse_late(effects);
        self.termination.is_wanted = false;
        self.termination.is_news = true;
    }

    /// The list is stored, with the end if there is one.
    pub(crate) fn termination_written(&mut self, effects: &mut Vec<Effect>) {
        if let Some(last) = self.list.terminated
            && (self.termination.is_awaited || self.termination.is_news)
        {
            self.termination.is_awaited = false;
            self.termination.is_news = false;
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
