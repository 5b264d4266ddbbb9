//! The timers of a topic's subscriptions.

use super::state::Subscription;
use hulse_collections::SmallMap;
use hulse_model::Instant;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The next deadline of each subscription.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    by_deadline: SmallMap<(Instant, Arc<str>), ()>,
}

impl Timers {
    /// The earliest deadline.
    pub fn first(&self) -> Option<Instant> {
        self.by_deadline.first_key_value().map(|((at, _), ())| *at)
    }

    /// The subscriptions whose deadline has passed, ordered by deadline, then name.
    pub fn due(&self, now: Instant) -> Vec<Arc<str>> {
        let due = self.by_deadline.keys().take_while(|(at, _)| *at <= now);
        due.map(|(_, name)| name.clone()).collect()
    }

    /// Re-registers a subscription's deadline after its state has changed.
    pub fn update(&mut self, subscription: &mut Subscription) {
        let due = subscription.next_deadline();
        if due == subscription.timer {
            return;
        }
        self.remove(subscription);
        if let Some(at) = due {
            self.by_deadline
                .insert((at, subscription.name().clone()), ());
        }
        subscription.timer = due;
    }

    pub fn remove(&mut self, subscription: &Subscription) {
        if let Some(at) = subscription.timer {
            self.by_deadline.remove(&(at, subscription.name().clone()));
        }
    }

    /// Whether exactly these timers are registered. Used by the invariant check.
    pub fn equals(&self, all: &BTreeSet<(Instant, Arc<str>)>) -> bool {
        self.by_deadline.keys().eq(all)
    }
}
