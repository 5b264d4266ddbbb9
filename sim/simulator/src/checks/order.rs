//! Messages of one producer arrive in order, the first time at least: all of them where one consumer is active at a time,
//! those of one key where keys are shared out.

use super::{MessageName, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "order of a producer";

/// Messages that keep their order among each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OrderScope {
    /// All of a producer.
    Producer,
    /// Those of one of its keys.
    Key(u64),
}

/// What each subscription has seen.
#[derive(Debug, Default)]
pub struct Order {
    seen: BTreeMap<SubscriptionName, Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The highest number, by producer and line.
    highest: BTreeMap<(usize, OrderScope), u64>,
    /// The number seen first, by producer.
    first: BTreeMap<usize, u64>,
}

impl Order {
    /// The subscription got the message for the first time. `begins_late`: not with the first message of the topic. Then what
    /// a producer sends again may be new to it, though it was sent before the first that it saw.
    ///
    /// # Errors
    /// It got a later one before.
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
