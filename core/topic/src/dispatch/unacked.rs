//! Limits of what a Shared consumer, its subscription, and all consumers of the broker may hold unacknowledged.

use crate::consumer::Consumer;
use crate::subscription::Subscription;
use crate::{Topic, TopicEffect, TopicSettings};
use hulse_model::Now;

impl Subscription {
    /// After a delivery: stops who reached a limit.
    pub(crate) fn block_where_due(&mut self, at: usize, settings: &TopicSettings) {
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        let per_consumer = settings.unacked_per_consumer_max;
        if per_consumer > 0 && consumer.unacked >= per_consumer {
            consumer.blocked = true;
        }
        if self.holds_too_many(settings) {
            self.unacked_limit_reached = true;
        }
    }

    fn holds_too_many(&self, settings: &TopicSettings) -> bool {
        let own = settings.unacked_per_subscription_max;
        let share = self.unacked_share;
        (own > 0 && self.unacked >= own) || share.is_some_and(|share| self.unacked > share)
    }

    /// After something was given up: lets go on who is at half of the limit, with the permits granted meanwhile.
    pub(crate) fn unblock_where_due(&mut self, at: usize, settings: &TopicSettings) {
        if let Some(consumer) = self.consumers.get_mut(at)
            && consumer.blocked
            && consumer.unacked <= settings.unacked_per_consumer_max / 2
        {
            consumer.unblock();
        }
        self.unblock_subscription_where_due(settings);
    }

    pub(crate) fn unblock_subscription_where_due(&mut self, settings: &TopicSettings) {
        let is_below = |limit: u64| self.unacked == 0 || self.unacked < limit / 2;
        let own = settings.unacked_per_subscription_max;
        let may_go_on = (own == 0 || is_below(own)) && self.unacked_share.is_none_or(is_below);
        if self.unacked_limit_reached && may_go_on {
            self.unacked_limit_reached = false;
        }
    }

    /// All consumers of the broker together hold too many (then it may hold only so many), or no more.
    pub(crate) fn hold_to_share(&mut self, share: Option<u64>, settings: &TopicSettings) {
        self.unacked_share = share;
        self.unacked_limit_reached = self.holds_too_many(settings);
    }

    /// The limits are others now: whoever is below them goes on at once, not when something is acknowledged.
    pub(crate) fn hold_to_limits(&mut self, settings: &TopicSettings) {
        let most = settings.unacked_per_consumer_max;
        let is_free = |consumer: &&mut Consumer| most == 0 || consumer.unacked < most;
        let free = self.consumers.iter_mut().filter(is_free);
        free.for_each(Consumer::unblock);
        self.unacked_limit_reached = self.holds_too_many(settings);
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
            self.in_turn(now, effects, |topic, turn| {
                for subscription in topic.subscriptions.values_mut() {
                    subscription.hold_to_share(share, &topic.settings);
                }
                topic.settle_all(turn);
            });
        }
    }
}
