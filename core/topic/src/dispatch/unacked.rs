//! Limits on unacknowledged messages per consumer, per subscription and per broker.

use super::Dispatcher;
use super::consumer::Consumer;
use crate::TopicSettings;

impl Dispatcher {
    /// After a delivery, blocks the consumer or subscription if it has reached its limit.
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

    /// After a release, unblocks the consumer or subscription if it is down to half of its limit.
    /// Deferred permits then apply.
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

    /// Sets the limit that applies while the broker-wide limit is exceeded, or lifts it.
    pub(crate) fn set_unacked_share(&mut self, share: Option<u64>, settings: &TopicSettings) {
        self.unacked_share = share;
        self.unacked_limit_reached = self.exceeds_unacked_limit(settings);
    }

    /// Applies changed limits. Consumers below them resume immediately instead of at the next ack.
    pub(crate) fn apply_unacked_limits(&mut self, settings: &TopicSettings) {
        let max = settings.unacked_per_consumer_max;
        let is_free = |consumer: &&mut Consumer| max == 0 || consumer.unacked < max;
        let free = self.consumers.iter_mut().filter(is_free);
        free.for_each(Consumer::unblock);
        self.unacked_limit_reached = self.exceeds_unacked_limit(settings);
    }
}
