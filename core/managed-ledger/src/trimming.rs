//! Trims ledgers automatically and on request.

use crate::context::Effect;
use crate::retention::{self, TrimDecision};
use crate::rollover::CurrentLedger;
use crate::settings::Settings;
use crate::state_machine::{ManagedLedger, Phase};
use hulse_events::log::OpId;
use hulse_events::{LogError, LogReply};
use hulse_model::{Now, Position};
use std::time::Duration;

/// A pending `TrimNow` request.
#[derive(Debug)]
pub(crate) struct TrimRequest {
    pub(crate) op_id: OpId,
    pub(crate) up_to: Position,
    pub(crate) ignore_retention: bool,
}

impl ManagedLedger {
    pub(crate) fn trim_now(&mut self, now: Now, request: TrimRequest, effects: &mut Vec<Effect>) {
        if !matches!(self.phase, Phase::Open) {
            let (op_id, text) = (
                request.op_id,
                format!("the log of {} is not open", self.topic),
            );
            let result = Err(LogError::Io(text));
            return effects.push(Effect::Reply(LogReply::TrimDone { op_id, result }));
        }
        self.trims.push_back(request);
        self.advance(now, effects);
    }

    /// Closes the current ledger if it is fully consumed, because only sealed ledgers can be
    /// trimmed.
    pub(crate) fn close_consumed_ledger(&mut self, consumed: Position) {
        if let Some(current) = &mut self.current
            && self.queued_appends.is_empty()
            && current.is_drained()
            && current.confirmed().0 >= 0
            && Position::new(current.ledger, current.confirmed().0) <= consumed
        {
            current.start_closing();
        }
    }

    /// Decides which ledgers can be trimmed now.
    pub(crate) fn trim(&mut self, now: Now) -> TrimDecision {
        let request = self.trims.front();
        let consumed = match (request, self.consumed) {
            // A subscription may have been created since the request.
            (Some(request), Some(mark_delete)) if !request.ignore_retention => {
                request.up_to.min(mark_delete)
            }
            (Some(request), _) => request.up_to,
            (None, Some(mark_delete)) => mark_delete,
            (None, None) => return TrimDecision::default(),
        };
        // The last ledger of a terminated log stays for as long as an open one may.
        let last = self
            .list
            .ledgers
            .last()
            .filter(|_| self.list.terminated.is_some() && request.is_none());
        let kept_for = last.and_then(|it| {
            let age =
                Duration::from_millis(now.wall.0.saturating_sub(it.closed_at_ms.unsigned_abs()));
            self.settings
                .rollover_age_max
                .checked_sub(age)
                .filter(|it| !it.is_zero())
        });
        let is_last_kept = self.current.is_some() || kept_for.is_some();
        let sealed = self
            .list
            .ledgers
            .len()
            .saturating_sub(usize::from(is_last_kept));
        let current = self.current.as_ref().map(CurrentLedger::confirmed);
        let bytes_open = current.map_or(0, |(_, bytes)| bytes);
        let sealed = self.list.ledgers.get(..sealed).unwrap_or_default();
        if request.is_some_and(|request| request.ignore_retention) {
            let no_retention = Settings {
                retention_age: Some(Duration::ZERO),
                retention_bytes: Some(0),
                ..Settings::clone(&self.settings)
            };
            return retention::decide(sealed, bytes_open, consumed, &no_retention, now.wall);
        }
        let extended = (request.is_none() && self.no_subscription)
            .then(|| retention_without_subscription(&self.settings));
        let settings = extended.as_ref().unwrap_or(&self.settings);
        let trim = retention::decide(sealed, bytes_open, consumed, settings, now.wall);
        let pause = trim.recheck_after.into_iter().chain(kept_for).min();
        self.trim_again_at = pause.map(|pause| now.instant.after(pause));
        trim
    }

    /// Replies to the first request once nothing more can be trimmed, and starts the next.
    pub(crate) fn complete_trim_request(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if let Some(TrimRequest { op_id, .. }) = self.trims.pop_front() {
            let result = Ok(());
            effects.push(Effect::Reply(LogReply::TrimDone { op_id, result }));
            self.advance(now, effects);
        }
    }

    pub(crate) fn fail_trims(&mut self, error: &LogError, effects: &mut Vec<Effect>) {
        for TrimRequest { op_id, .. } in self.trims.drain(..) {
            let result = Err(error.clone());
            effects.push(Effect::Reply(LogReply::TrimDone { op_id, result }));
        }
    }
}

/// Without retention or a subscription, keeps entries for the maximum rollover time, however early
/// their ledger was sealed. A user who publishes, restarts the broker and only then subscribes
/// still finds all messages.
pub(crate) fn retention_without_subscription(settings: &Settings) -> Settings {
    let no_retention = (Some(Duration::ZERO), Some(0));
    let mut settings = settings.clone();
    if (settings.retention_age, settings.retention_bytes) == no_retention {
        settings.retention_age = Some(settings.rollover_age_max);
        settings.retention_bytes = None;
    }
    settings
}
