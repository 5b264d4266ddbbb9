//! What a pause, the skip of a message, a release and a redrive must do.

use crate::changes::Change;
use crate::messages::Message;
use crate::{Answer, Cursor, Delivery, Effect, Log, MessageId, Model, Policy, Scope, Session};
use std::time::Duration;

impl Model {
    fn changes_for(&self, session: &Session) -> impl Iterator<Item = &Change> {
        self.changes_of(Scope::log(session.log).of(session.subscription))
    }

    pub(crate) fn may_be_released(&self, session: &Session, delivery: Delivery) -> bool {
        let sent_at = self.messages[delivery.id].sent_at;
        if self.had_policy(Scope::log(session.log), Policy::NoDelays, sent_at) {
            return true;
        }
        self.changes_for(session).any(|it| match it.effect {
            Effect::Release(Some(position)) => position == delivery.place.0,
            Effect::Release(None) => it.ended > sent_at,
            _ => false,
        })
    }

    /// Nothing is dispatched while a subscription is paused, and no message after it was skipped.
    pub(crate) fn check_control(&mut self, session: &Session, delivery: Delivery) {
        let dispatched_after = session.started.max(self.messages[delivery.id].sent_at);
        let forbids = |change: &&Change| {
            let undoes = |it: &Change| match (change.effect, it.effect) {
                _ if it.ended < change.started => false,
                (Effect::Pause, Effect::Resume | Effect::HandBack)
                | (Effect::SkipMessage(_), Effect::Seek(_) | Effect::SeekTime(_)) => true,
                _ => it.is_deletion() || it.is_restore(),
            };
            (change.effect == Effect::Pause || change.effect == Effect::SkipMessage(delivery))
                && change.answer == Answer::Done
                && change.ended < dispatched_after
                && !self.changes_for(session).any(undoes)
        };
        let found = self
            .changes_for(session)
            .find(forbids)
            .map(|it| (it.effect, it.started));
        if let Some((effect, at)) = found {
            let text = format!(
                "{}, after {effect:?} at {at:?}",
                self.describe(session.subscription, delivery.id)
            );
            self.find(
                "delivered against an operator's request",
                text,
                self.former_owner(session.log, at),
            );
        }
    }

    /// Whether a subscription may be waiting for this resume or release.
    pub fn may_be_held(&self, subscription: usize, log: Log, lift: Effect) -> bool {
        if lift != Effect::Resume {
            let is_delayed = |message: &Message| {
                message.log.topic == log.topic
                    && message
                        .content
                        .delay
                        .is_some_and(|delay| message.sent_at + delay > self.now)
            };
            return !self.subscriptions[subscription].settings.kind.is_ordered()
                && self.messages.iter().any(is_delayed);
        }
        let resumes = self
            .changes_of(Scope::log(log).of(subscription))
            .filter(|change| {
                change.effect == lift
                    && change.answer == Answer::Done
                    && change.scope.log.is_some() == log.partition.is_some()
            });
        let resumed_at = resumes
            .map(|change| change.started)
            .max()
            .unwrap_or_default();
        let mut changes = self.changes_of_subscription(subscription);
        changes.any(|change| {
            change.ended > resumed_at && (change.effect == Effect::Pause || change.is_restore())
        })
    }

    /// Returns the time, for [`Model::see_redrive`].
    pub fn begin_redrive(&mut self) -> Duration {
        self.redrives.push(self.now);
        self.now
    }

    /// A redrive has no backlog left.
    pub fn see_redrive(&mut self, subscription: usize, site: usize, asked_at: Duration) {
        // The restore of a standalone broker takes newer dead letters back, along with their originals' acks.
        let restores = self.changes_of(Scope::site(site));
        let restores = restores.filter(|change| change.is_restore());
        let restored_at = restores.map(|change| change.ended).max();
        let is_edge = self.settings.topology.edge() == Some(site);
        let since = match restored_at {
            Some(at) if is_edge => at,
            _ => Duration::ZERO,
        };
        for progress in self.subscriptions[subscription].messages.values_mut() {
            progress.must_return |= progress
                .dead_lettered
                .is_some_and(|(at, of)| (since..asked_at).contains(&at) && of == site);
        }
    }

    /// Whether a redrive has returned a dead letter that the subscription has yet to get.
    pub(crate) fn awaits_return(&self, subscription: usize, id: MessageId) -> bool {
        let state = &self.subscriptions[subscription];
        let progress = state.messages.get(&id);
        let is_missing =
            progress.is_some_and(|progress| progress.must_return && !progress.has_returned);
        // The copy stays in its region, whose cursor follows that of the consumer's region.
        if !is_missing || state.settings.is_replicated {
            return false;
        }
        // Nobody has seen where the copy is stored, so any later move may have passed it.
        let since = self.redrives[0].max(self.messages[id].sent_at);
        let is_discarded = self.discards.iter().any(|discard| {
            discard.cursor == Cursor::Subscription(subscription) && discard.at > since
        });
        let is_passed = self.changes_of_subscription(subscription).any(|change| {
            change.ended > since
                && (change.is_deletion() || change.is_restore() || change.is_seek())
        });
        !is_discarded && !is_passed
    }

    /// A consumer has got a dead letter that was returned to `addressee`.
    pub fn deliver_returned(&mut self, session: &Session, id: MessageId, addressee: &str) {
        let is_own = self.subscriptions[session.subscription].settings.name == addressee;
        self.progress(session.subscription, id).has_returned = true;
        if !self.may_have_failed(session.subscription, id) || !is_own || self.redrives.is_empty() {
            let text = format!(
                "{} was returned to {addressee}",
                self.describe(session.subscription, id)
            );
            self.find("foreign message", text, None);
        }
    }
}
