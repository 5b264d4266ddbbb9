//! What a pause, the skip of a message, a release and a redrive must do.

use crate::changes::Change;
use crate::{Answer, Delivery, Effect, MessageId, Model, Scope, Session};
use std::time::Duration;

impl Model {
    fn changes_for(&self, session: &Session) -> impl Iterator<Item = &Change> {
        self.changes_of(Scope::log(session.log).of(session.subscription))
    }

    pub(crate) fn may_be_released(&self, session: &Session, delivery: Delivery) -> bool {
        self.changes_for(session).any(|it| match it.effect {
            Effect::Release(Some(position)) => position == delivery.place.0,
            Effect::Release(None) => it.ended > self.messages[delivery.id].sent_at,
            _ => false,
        })
    }

    /// Nothing is dispatched while a subscription is paused, and no message after it was skipped.
    pub(crate) fn check_control(&mut self, session: &Session, delivery: Delivery) {
        let is_ordered = self.subscriptions[session.subscription]
            .settings
            .kind
            .is_ordered();
        // The rest of a chunked message comes first, and for a single consumer what is between.
        let may_finish = is_ordered && !self.logs[&session.log].chunks.is_empty();
        let dispatched_after = session.started.max(if may_finish {
            Duration::ZERO
        } else {
            self.messages[delivery.id].sent_at
        });
        let forbids = |change: &&Change| {
            let undoes = |it: &Change| match (change.effect, it.effect) {
                _ if it.ended < change.started => false,
                (Effect::Pause, Effect::Resume | Effect::HandBack)
                | (Effect::SkipMessage(_), Effect::Seek(_)) => true,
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

    /// Returns the time, for [`Model::see_redrive`].
    pub fn begin_redrive(&mut self) -> Duration {
        self.has_redriven = true;
        self.now
    }

    /// A redrive has no backlog left.
    pub fn see_redrive(&mut self, subscription: usize, site: usize, asked_at: Duration) {
        for progress in self.subscriptions[subscription].messages.values_mut() {
            progress.must_return |= progress
                .dead_lettered
                .is_some_and(|(at, of)| at < asked_at && of == site);
        }
    }

    /// Whether a dead letter that has returned may have been acknowledged without a delivery.
    pub(crate) fn may_skip_returned(&self, subscription: usize) -> bool {
        let settings = &self.subscriptions[subscription].settings;
        self.settings.ttl.is_some()
            || settings.is_replicated
            || self.changes_of_subscription(subscription).any(|it| {
                it.effect == Effect::Skip
                    || it.is_deletion()
                    || it.is_restore()
                    || matches!(it.effect, Effect::Seek(_))
            })
    }

    /// A consumer has got a dead letter that was returned to `addressee`.
    pub fn deliver_returned(&mut self, session: &Session, id: MessageId, addressee: &str) {
        let is_own = self.subscriptions[session.subscription].settings.name == addressee;
        let progress = self.progress(session.subscription, id);
        progress.has_returned = true;
        if !progress.is_rejected || !is_own || !self.has_redriven {
            let text = format!(
                "{} was returned to {addressee}",
                self.describe(session.subscription, id)
            );
            self.find("foreign message", text, None);
        }
    }
}
