//! When ledgers go: whenever they may, and at once where somebody waits for it.

use crate::machine::{ManagedLedger, Phase};
use crate::roll::CurrentLedger;
use crate::settings::Settings;
use crate::trim::{self, Trim};
use crate::turn::Effect;
use hulse_events::log::Ticket;
use hulse_events::{LogError, LogReply};
use hulse_model::{Now, Position};
use std::time::Duration;

/// A trim that somebody waits for.
#[derive(Debug)]
pub(crate) struct AskedTrim {
    pub(crate) ticket: Ticket,
    pub(crate) up_to: Position,
    /// Retention keeps nothing.
    pub(crate) regardless: bool,
}

impl ManagedLedger {
    pub(crate) fn trim_now(&mut self, now: Now, asked: AskedTrim, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open) {
            let (ticket, text) = (
                asked.ticket,
                format!("the log of {} is not open", self.topic),
            );
            let result = Err(LogError::Io(text));
            return effects.push(Effect::Reply(LogReply::TrimDone { ticket, result }));
        }
        self.trims.push_back(asked);
        self.advance(now, effects);
    }

    /// Ends the open ledger if everything in it is consumed: only closed ones can go.
    pub(crate) fn leave_consumed_ledger(&mut self, consumed: Position) {
        if let Some(current) = &mut self.current
            && self.waiting.is_empty()
            && current.is_settled()
            && current.confirmed().0 >= 0
            && Position::new(current.ledger, current.confirmed().0) <= consumed
        {
            current.end();
        }
    }

    /// What may go now.
    pub(crate) fn trim(&mut self, now: Now) -> Trim {
        let asked = self.trims.front();
        let consumed = match (asked, self.consumed) {
            // Somebody may have subscribed since that was asked for.
            (Some(asked), Some(mark)) if !asked.regardless => asked.up_to.min(mark),
            (Some(asked), _) => asked.up_to,
            (None, Some(mark)) => mark,
            (None, None) => return Trim::default(),
        };
        // The last ledger of a terminated log stays: it says where the log ended.
        let is_last_kept = self.current.is_some() || self.list.terminated.is_some();
        let sealed = self
            .list
            .ledgers
            .len()
            .saturating_sub(usize::from(is_last_kept));
        let current = self.current.as_ref().map(CurrentLedger::confirmed);
        let bytes_open = current.map_or(0, |(_, bytes)| bytes);
        let sealed = self.list.ledgers.get(..sealed).unwrap_or_default();
        if asked.is_some_and(|asked| asked.regardless) {
            let nothing_kept = Settings {
                retention_age: Some(Duration::ZERO),
                retention_bytes: Some(0),
                ..Settings::clone(&self.settings)
            };
            return trim::decide(sealed, bytes_open, consumed, &nothing_kept, now.wall);
        }
        let waiting =
            (asked.is_none() && self.no_subscription).then(|| for_those_to_come(&self.settings));
        let settings = waiting.as_ref().unwrap_or(&self.settings);
        let trim = trim::decide(sealed, bytes_open, consumed, settings, now.wall);
        self.trim_again_at = trim.look_again.map(|pause| now.moment.after(pause));
        trim
    }

    /// Nothing more may go: whoever waited for that hears it, and the next one has its turn.
    pub(crate) fn trims_done(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Some(AskedTrim { ticket, .. }) = self.trims.pop_front() {
            let result = Ok(());
            effects.push(Effect::Reply(LogReply::TrimDone { ticket, result }));
            self.advance(now, effects);
        }
    }

    pub(crate) fn fail_trims(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        for AskedTrim { ticket, .. } in self.trims.drain(..) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::TrimDone { ticket, result }));
        }
    }
}

/// What nobody subscribes to yet is kept for as long as an open ledger at most, however soon ledgers are closed: somebody
/// who publishes, starts the broker again and only then subscribes finds everything.
pub(crate) fn for_those_to_come(settings: &Settings) -> Settings {
    let nothing = (Some(Duration::ZERO), Some(0));
    let mut settings = settings.clone();
    if (settings.retention_age, settings.retention_bytes) == nothing {
        settings.retention_age = Some(settings.rollover_age_max);
        settings.retention_bytes = None;
    }
    settings
}
