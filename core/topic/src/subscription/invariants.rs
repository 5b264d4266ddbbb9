//! Invariants that hold after every input.

use super::Subscriptions;
use super::state::Subscription;
use crate::stats::leak_check::Leak;
use std::collections::BTreeSet;

impl Subscriptions {
    /// Asserts the invariants that hold between inputs.
    pub(crate) fn check(&self) {
        for (client_key, name) in self.consumers.iter() {
            // Invariant: every registered consumer is attached to its subscription.
            assert!(
                self.get(name).is_some_and(|subscription| subscription
                    .dispatcher
                    .consumer(*client_key)
                    .is_some()),
                "{client_key:?} is not attached to a subscription"
            );
        }
        let attached: usize = self
            .iter()
            .filter(|subscription| !subscription.is_replicator())
            .map(|subscription| subscription.consumers().len())
            .sum();
        // Invariant: every attached consumer is registered with the topic.
        assert!(
            attached == self.consumers.len(),
            "{attached} consumers are attached, {} are registered",
            self.consumers.len()
        );
        self.iter().for_each(Subscription::check);
        let timers: BTreeSet<_> = self
            .iter()
            .filter_map(|subscription| Some((subscription.timer?, subscription.name().clone())))
            .collect();
        // Invariant: every subscription deadline has a timer.
        assert!(self.timers.equals(&timers), "timers differ");
    }
}

impl Subscription {
    fn check(&self) {
        self.dispatcher.check();
        // Invariant: a non-durable subscription has a consumer, or is waiting for it to reconnect
        // after a seek.
        assert!(
            self.dispatcher.cursor().is_durable()
                || !self.dispatcher.consumers().is_empty()
                || self.is_replicator()
                || self.seek.is_some()
                || self.reconnect_deadline.is_some(),
            "non-durable subscription '{}' should have been removed",
            self.dispatcher.name()
        );
        // Invariant: the persisted mark-delete position is never after the one in memory.
        assert!(
            self.persistence.persisted_mark_delete <= self.dispatcher.cursor().mark_delete(),
            "'{}': the persisted mark-delete position is after the one in memory",
            self.dispatcher.name()
        );
    }

    pub fn find_leak(&self) -> Option<Leak> {
        let waiters = self.persistence.waiters();
        let receipts = (waiters > 0).then_some(("pending ack receipts", waiters));
        self.dispatcher.find_leak().or(receipts)
    }
}
