//! The contract of dead letters: the failures and the backoff of a message are never forgotten, only
//! a message that has failed is moved, the dead letters of a key keep their order, and a redrive
//! returns each once, to where it was. `schemas` and `applications` check that it is still the same message.

use crate::{Effect, Known, Log, MessageId, Model, Position, Session};
use std::time::Duration;

const UNSTORED_FAILURE: Known = Known::exception(
    "UnstoredFailure",
    "Consumers must be able to drain a full disk, so a message is delivered again even if its count cannot be stored.",
);

/// The broker stores the time of a failure in whole milliseconds.
const CLOCK_RESOLUTION: Duration = Duration::from_millis(1);

/// The delay before the first redelivery, which doubles up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    fn after_failure(self, number: u32) -> Duration {
        let factor = 2_u32.saturating_pow(number - 1);
        self.first.saturating_mul(factor).min(self.max)
    }
}

/// A negative ack, or an ack in a transaction, which fails if that is aborted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejection {
    at: Duration,
    session: Duration,
    entry: (Log, Position),
    is_in_transaction: bool,
}

impl Rejection {
    /// Whether the broker has got this one first, and for an earlier entry.
    fn precedes(self, other: Rejection) -> bool {
        let ((log, position), (other_log, other_position)) = (self.entry, other.entry);
        !self.is_in_transaction
            && self.session == other.session
            && self.at <= other.at
            && log == other_log
            && position < other_position
    }
}

/// The highest redelivery count that a subscription's consumers have seen for an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenCount {
    count: u32,
    at: Duration,
}

impl Model {
    /// A negative ack is sent for the entry that holds a message.
    pub fn reject(&mut self, session: &Session, position: Position) {
        self.record_rejection(session, position, false);
    }

    pub(crate) fn record_rejection(
        &mut self,
        session: &Session,
        position: Position,
        is_in_transaction: bool,
    ) {
        let rejection = Rejection {
            at: self.now,
            session: session.started,
            entry: (session.log, position),
            is_in_transaction,
        };
        let copies = &self.logs[&session.log].copies;
        let ids = copies.range((position, 0)..=(position, u32::MAX));
        for id in Vec::from_iter(ids.map(|(_, id)| *id)) {
            // The transaction's abort would be a later failure.
            let is_held =
                !is_in_transaction && self.may_be_held_by_transaction(session.subscription, id);
            let progress = self.progress(session.subscription, id);
            progress.is_rejected = true;
            progress.first_rejection.get_or_insert(rejection);
            if !is_held {
                progress.last_rejection = Some(rejection);
            }
        }
    }

    /// Whether a transaction that has acknowledged a message may still be open.
    fn may_be_held_by_transaction(&self, subscription: usize, id: MessageId) -> bool {
        let progress = self.subscriptions[subscription].messages.get(&id);
        let acks = progress.into_iter().flat_map(|progress| &progress.acks);
        acks.filter_map(|ack| ack.transaction)
            .any(|number| !self.has_ended(number, self.now))
    }

    /// Whether the broker may have counted a failed delivery. No client knows what was on its way when
    /// a connection was lost.
    pub(crate) fn may_have_failed(&self, subscription: usize, id: MessageId) -> bool {
        let state = &self.subscriptions[subscription];
        let progress = state.messages.get(&id);
        progress.is_some_and(|progress| progress.is_rejected)
            || (state.settings.counts_lost_connections && self.is_disturbed())
    }

    /// Whether a message may be on its way to the dead-letter topic, or there.
    pub(crate) fn may_be_moved(&self, subscription: usize, id: MessageId) -> bool {
        self.subscriptions[subscription].settings.has_dead_letters
            && self.may_have_failed(subscription, id)
    }

    /// The dead-letter topic has delivered a copy that it had not delivered before.
    pub fn see_dead_letter(&mut self, subscription: usize, id: MessageId, site: usize) {
        let now = self.now;
        let settings = self.subscriptions[subscription].settings.clone();
        let may_repeat = settings.has_client_dead_letters
            || settings.is_replicated
            || self.is_disturbed()
            || !self.has_one_copy(id)
            || self.has_moved_cursor(subscription);
        let progress = self.progress(subscription, id);
        progress.dead_letters += 1;
        progress.dead_lettered.get_or_insert((now, site));

        if !progress.is_rejected {
            self.check_guilty(subscription, id);
        } else if progress.dead_letters == 1 {
            self.check_dead_letter_order(subscription, id);
        } else if !may_repeat {
            self.find_for("dead letter stored twice", subscription, id, "", None);
        }
    }

    fn has_one_copy(&self, id: MessageId) -> bool {
        let mut places = self.messages[id].places.iter();
        places.all(|(log, _)| self.is_stored_once(id, *log))
    }

    /// A lost connection takes the last attempt of at most one entry.
    fn check_guilty(&mut self, subscription: usize, id: MessageId) {
        if !self.may_have_failed(subscription, id) {
            return self.find_for("dead letter without a cause", subscription, id, "", None);
        }
        let state = &mut self.subscriptions[subscription];
        if let Some((log, (position, _))) = self.messages[id].places.first() {
            state.unrejected_dead_letters.insert((*log, *position));
        }
        let (entries, sessions) = (state.unrejected_dead_letters.len(), state.session_count);
        if entries > sessions {
            let detail = format!(", as one of {entries} entries for {sessions} connections");
            self.find_for("innocent message moved", subscription, id, &detail, None);
        }
    }

    /// A message that had failed for the last time when a later one of its key first failed is moved first.
    fn check_dead_letter_order(&mut self, subscription: usize, id: MessageId) {
        let state = &self.subscriptions[subscription];
        let settings = &state.settings;
        let Some(last_rejection) = state.messages[&id].last_rejection else {
            return;
        };
        // In these cases the rejections do not tell when a message has failed, or its first dead letter may be lost.
        if settings.has_client_dead_letters
            || settings.counts_lost_connections
            || settings.is_replicated
            || self.has_moved_cursor(subscription)
            || !self.has_one_copy(id)
        {
            return;
        }
        let key = self.messages[id].content.key;
        let overtaker = state.messages.iter().find(|(other, progress)| {
            let failed_later = |first| last_rejection.precedes(first);
            progress.dead_letters > 0
                && progress.first_rejection.is_some_and(failed_later)
                && self.messages[**other].content.key == key
                && self.has_one_copy(**other)
        });
        if let Some((other, _)) = overtaker {
            let detail = format!(", by message {other}");
            self.find_for("dead letter overtaken", subscription, id, &detail, None);
        }
    }

    /// A message that has failed `count` times comes no earlier than all their backoffs allow.
    fn check_backoff(&mut self, session: &Session, id: MessageId, count: u32) {
        let subscription = session.subscription;
        let state = &self.subscriptions[subscription];
        let settings = &state.settings;
        let progress = state.messages.get(&id);
        let first_rejection = progress.and_then(|progress| progress.first_rejection);
        let (Some(backoff), Some(first_rejection)) = (settings.backoff, first_rejection) else {
            return;
        };
        let is_released = self
            .changes_of_subscription(subscription)
            .any(|change| matches!(change.effect, Effect::Release(_)));
        if is_released || settings.counts_lost_connections || settings.is_replicated {
            return;
        }
        let slack = self.settings.clock_skew + CLOCK_RESOLUTION;
        let delays = (1..=count).map(|number| backoff.after_failure(number).saturating_sub(slack));
        let due = first_rejection.at + delays.sum::<Duration>();
        if self.now < due {
            let detail = format!(" comes after {count} failures, before {due:?}");
            self.find_for("backoff ended early", subscription, id, &detail, None);
        }
    }

    /// The broker has sent a message with this redelivery count. Under a delivery limit, it has stored
    /// that count before.
    pub fn see_redelivery_count(
        &mut self,
        session: &Session,
        id: MessageId,
        position: Position,
        count: u32,
    ) {
        self.check_backoff(session, id, count);
        let (subscription, now) = (session.subscription, self.now);
        let state = &mut self.subscriptions[subscription];
        let settings = &state.settings;
        // A replicated subscription is created in other regions without its consumers' properties.
        if !settings.has_dead_letters || settings.has_client_dead_letters || settings.is_replicated
        {
            return;
        }
        let seen = SeenCount { count, at: now };
        let highest = *state
            .redelivery_counts
            .entry((session.log, position))
            .and_modify(|highest| {
                if count > highest.count {
                    *highest = seen;
                }
            })
            .or_insert(seen);
        // An earlier consumer's copy may have been on its way for longer.
        if count >= highest.count || session.started < highest.at {
            return;
        }
        // Pulsar has no place for the counts.
        let is_handed_back = self
            .changes_of_subscription(subscription)
            .any(|change| change.effect == Effect::HandBack && change.ended > highest.at);
        if !is_handed_back && !self.has_moved_cursor(subscription) {
            let detail = format!(" comes with a count of {count} after {}", highest.count);
            let is_unstored = self.has_failed_save_since_failure(session, id);
            let known = is_unstored.then_some(UNSTORED_FAILURE);
            self.find_for("failures forgotten", subscription, id, &detail, known);
        }
    }

    /// Whether a write of the cursor has failed that can have had this message's count.
    fn has_failed_save_since_failure(&self, session: &Session, id: MessageId) -> bool {
        let state = &self.subscriptions[session.subscription];
        let progress = state.messages.get(&id);
        let earliest_failure = match progress.and_then(|progress| progress.first_rejection) {
            Some(rejection) if !state.settings.counts_lost_connections => rejection.at,
            _ => self.messages[id].sent_at,
        };
        let failed_at = state.failed_saves.get(&session.log);
        failed_at.is_some_and(|at| *at >= earliest_failure)
    }

    /// Whether a write of any of a log's cursors has failed.
    pub fn has_failed_save(&self, log: Log) -> bool {
        let mut all = self.subscriptions.iter();
        all.any(|state| state.failed_saves.contains_key(&log))
    }

    /// A broker has reported that it could not store a subscription's cursor.
    pub fn see_failed_save(&mut self, subscription: usize, log: Log) {
        let failed_saves = &mut self.subscriptions[subscription].failed_saves;
        failed_saves.insert(log, self.now);
    }

    /// A consumer has got a copy that a redrive has stored at this position.
    pub fn see_return(&mut self, session: &Session, id: MessageId, position: Position) {
        let (subscription, log) = (session.subscription, session.log);
        let progress = self.progress(subscription, id);
        progress.returned_copies.insert((log, position));
        let mut places = self.messages[id].places.iter();
        let is_where_it_was = places.any(|(earlier, _)| *earlier == log);
        if !is_where_it_was && !self.was_deleted(log.topic) {
            let detail = format!(" came from {log}");
            let check = "returned to another partition";
            self.find_for(check, subscription, id, &detail, None);
        }
    }

    /// A redrive's cursor is being deleted, so the next one returns everything again.
    pub fn forget_redrives(&mut self, subscription: usize) {
        self.subscriptions[subscription].has_forgotten_redrives = true;
    }

    /// Without faults, redrives return a message as often as it has become a dead letter.
    pub(crate) fn check_returned_once(&mut self, subscription: usize) {
        let state = &self.subscriptions[subscription];
        if self.is_disturbed()
            || state.has_forgotten_redrives
            || self.has_moved_cursor(subscription)
        {
            return;
        }
        let repeated = state
            .messages
            .iter()
            .filter(|(_, progress)| progress.returned_copies.len() > progress.dead_letters.max(1));
        for id in Vec::from_iter(repeated.map(|(id, _)| *id)) {
            self.find_for("dead letter returned twice", subscription, id, "", None);
        }
    }

    pub(crate) fn has_moved_cursor(&self, subscription: usize) -> bool {
        self.changes_of_subscription(subscription)
            .any(|change| change.moves_cursor())
    }
}
