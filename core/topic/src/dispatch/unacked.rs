//! Limits of what a Shared consumer, its subscription, and all consumers of the broker may hold unacknowledged.

use crate::consumer::Consumer;
use crate::subscription::Subscription;
use crate::{Topic, TopicEffect, TopicSettings};
use hulse_model::Now;

impl Subscription {
    /// After a delivery: stops who reached a limit.
    pub(crate) fn maybe_block(&mut self, at: usize, settings: &TopicSettings) {
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let per_consumer = settings.unacked_per_consumer_max;
        if per_consumer > 0 && consumer.unacked >= per_consumer {
            consumer.blocked = true;
        }
        if self.exceeds_unacked_limit(settings) {
            self.unacked_limit_reached = true;
        }
    }

    fn exceeds_unacked_limit(&self, settings: &TopicSettings) -> bool {
        let per_subscription = settings.unacked_per_subscription_max;
        let share = self.unacked_share;
        (per_subscription > 0 && self.unacked >= per_subscription)
            || share.is_some_and(|share| self.unacked > share)
    }

    /// After something was given up: lets go on who is at half of the limit, with the permits granted meanwhile.
    pub(crate) fn maybe_unblock(&mut self, at: usize, settings: &TopicSettings) {
        if let Some(consumer) = self.consumers.get_mut(at)
            && consumer.blocked
            && consumer.unacked <= settings.unacked_per_consumer_max / 2
        {
            consumer.unblock();
        }
        self.maybe_unblock_subscription(settings);
    }

    pub(crate) fn maybe_unblock_subscription(&mut self, settings: &TopicSettings) {
        let is_below = |limit: u64| self.unacked == 0 || self.unacked < limit / 2;
        let per_subscription = settings.unacked_per_subscription_max;
        let can_resume = (per_subscription == 0 || is_below(per_subscription))
            && self.unacked_share.is_none_or(is_below);
        if self.unacked_limit_reached && can_resume {
            self.unacked_limit_reached = false;
        }
    }

    /// All consumers of the broker together hold too many (then it may hold only so many), or no more.
    pub(crate) fn set_unacked_share(&mut self, share: Option<u64>, settings: &TopicSettings) {
        self.unacked_share = share;
        self.unacked_limit_reached = self.exceeds_unacked_limit(settings);
    }

    /// The limits are others now: whoever is below them goes on at once, not when something is acknowledged.
    pub(crate) fn apply_unacked_limits(&mut self, settings: &TopicSettings) {
        let max = settings.unacked_per_consumer_max;
        let is_free = |consumer: &&mut Consumer| max == 0 || consumer.unacked < max;
        let free = self.consumers.iter_mut().filter(is_free);
        free.for_each(Consumer::unblock);
        self.unacked_limit_reached = self.exceeds_unacked_limit(settings);
    }
}

impl Topic {
    /// Messages that consumers hold of it, where they are counted (Shared and Key_Shared).
    #[must_use]
    pub fn unacked(&self) -> u64 {
        let all = self.subscriptions.values();
        all.map(|subscription| subscription.unacked).sum()
    }

    /// All consumers of the broker together hold too many messages from now on, and a subscription only gets more while it
    /// holds no more than this; `None`: they no longer do.
    pub fn limit_unacked(&mut self, now: Now, share: Option<u64>, effects: &mut Vec<TopicEffect>) {
        self.unacked_share = share;
        // Nobody consumes before it is open, and one that nobody has come to yet would go back to sleep.
        if self.is_open() {
            self.with_context(now, effects, |topic, ctx| {
                for subscription in topic.subscriptions.values_mut() {
                    subscription.set_unacked_share(share, &topic.settings);
                }
                topic.drive_subscriptions(ctx);
            });
        }
    }
}
