//! When each subscription of a topic wants to be woken.

use crate::subscription::Subscription;
use hulse_collections::SmallMap;
use hulse_model::Moment;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The moments of all of them.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    by_moment: SmallMap<(Moment, Arc<str>), ()>,
}

impl Timers {
    /// The earliest.
    pub fn first(&self) -> Option<Moment> {
        self.by_moment.first_key_value().map(|((at, _), ())| *at)
    }

    /// Whose moment is here, in order of moment, then name.
    pub fn due(&self, now: Moment) -> Vec<Arc<str>> {
        let due = self.by_moment.keys().take_while(|(at, _)| *at <= now);
        due.map(|(_, name)| name.clone()).collect()
    }

    /// Something happened to this subscription.
    pub fn note(&mut self, subscription: &mut Subscription) {
        let due = subscription.next_due();
        if due == subscription.timer {
            return;
        }
        self.forget(subscription);
        if let Some(at) = due {
            self.by_moment.insert((at, subscription.name.clone()), ());
        }
        subscription.timer = due;
    }

    /// It is gone.
    pub fn forget(&mut self, subscription: &Subscription) {
        if let Some(at) = subscription.timer {
            self.by_moment.remove(&(at, subscription.name.clone()));
        }
    }

    /// Whether these are all that there are; what a check of the whole topic asks.
    pub fn are(&self, all: &BTreeSet<(Moment, Arc<str>)>) -> bool {
        self.by_moment.keys().eq(all)
    }
}
