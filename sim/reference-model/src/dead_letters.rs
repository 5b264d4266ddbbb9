//! The contract of dead letters: the failures of a message are never forgotten, and a redrive returns
//! it once, to where it was. `schemas` and `applications` check that it is still the same message.

use crate::{MessageId, Model, Position, Session};
use std::time::Duration;

/// The highest redelivery count that a subscription's consumers have seen for an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeenCount {
    count: u32,
    at: Duration,
}

impl Model {
    /// The broker has sent a message with this redelivery count. Under a delivery limit, it has stored
    /// that count before.
    pub fn see_redelivery_count(
        &mut self,
        session: &Session,
        id: MessageId,
        position: Position,
        count: u32,
    ) {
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
        if !self.has_moved_cursor(subscription) {
            let detail = format!(" comes with a count of {count} after {}", highest.count);
            self.find_for("failures forgotten", subscription, id, &detail, None);
        }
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
