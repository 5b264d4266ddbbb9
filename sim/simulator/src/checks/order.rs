//! Checks that a producer's messages are first delivered in order: all of them for Exclusive and
//! Failover, and per key for Key_Shared.

use super::{MessageName, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "producer order";

/// The set of messages within which order is guaranteed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OrderScope {
    /// All messages of a producer.
    Producer,
    /// A producer's messages with this key.
    Key(u64),
}

/// What each subscription has seen.
#[derive(Debug, Default)]
pub struct Order {
    seen: BTreeMap<SubscriptionName, Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The highest message number, by producer and scope.
    highest: BTreeMap<(usize, OrderScope), u64>,
    /// The number seen first, by producer.
    first: BTreeMap<usize, u64>,
}

impl Order {
    /// Records a message's first delivery to a subscription. With `starts_at_latest`, a resent
    /// message may be new to the subscription although it is older than the first one received.
    ///
    /// # Errors
    /// A later message was received earlier.
    pub fn first_received(
        &mut self,
        subscription: &SubscriptionName,
        message: MessageName,
        scope: OrderScope,
        starts_at_latest: bool,
    ) -> Result<(), Violation> {
        let seen = match self.seen.get_mut(subscription) {
            Some(seen) => seen,
            None => self.seen.entry(subscription.clone()).or_default(),
        };
        let first = seen.first.entry(message.producer).or_insert(message.number);
        if starts_at_latest && message.number < *first {
            return Ok(());
        }
        let key = (message.producer, scope);
        let before = seen.highest.insert(key, message.number);
        match before {
            Some(highest) if highest > message.number => Err(Violation::new(
                CHECK,
                format!(
                    "{subscription} first saw {message} after number {highest} of the same producer ({scope:?})"
                ),
            )),
            _ => Ok(()),
        }
    }
}
