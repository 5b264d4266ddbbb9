//! Checks that no message expires before its TTL. Entries before an expired entry may expire with
//! it: publish times of different producers are not monotonic, and the broker only searches for the
//! last expired entry.

use super::message_loss::ConfirmedMessages;
use super::{MessageName, SubscriptionName};
use crate::violation::Violation;
use hulse_model::{Position, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The name of this check.
pub const CHECK: &str = "premature expiry";

/// The send times of stored messages, and how far each subscription has been checked.
#[derive(Debug)]
pub struct ExpiryChecker {
    ttl: Duration,
    /// By topic.
    entries: BTreeMap<(usize, Position), Stored>,
    /// All entries before this position are acked and accounted for.
    checked_up_to: BTreeMap<SubscriptionName, Position>,
    expired: u64,
}

#[derive(Debug)]
struct Stored {
    sent: WallTime,
    messages: Vec<MessageName>,
}

impl ExpiryChecker {
    /// Creates a checker for the given message TTL.
    #[must_use]
    pub fn new(ttl: Duration) -> ExpiryChecker {
        ExpiryChecker {
            ttl,
            entries: BTreeMap::new(),
            checked_up_to: BTreeMap::new(),
            expired: 0,
        }
    }

    /// Records the receipt for an entry and its send time.
    pub fn on_stored(
        &mut self,
        topic: usize,
        position: Position,
        sent: WallTime,
        messages: Vec<MessageName>,
    ) {
        for (name, checked_up_to) in &mut self.checked_up_to {
            if name.topic == topic {
                *checked_up_to = position.min(*checked_up_to);
            }
        }
        let stored = Stored { sent, messages };
        self.entries.insert((topic, position), stored);
    }

    /// Checks a subscription that has no backlog before `next`. Legitimately expired messages count
    /// as received from now on. `precedes_expired` tells whether the log has an expired entry after
    /// a position, possibly one without a receipt.
    ///
    /// # Errors
    /// A message expired early.
    pub fn checked_up_to(
        &mut self,
        subscription: &SubscriptionName,
        next: Position,
        now: WallTime,
        confirmed: &mut ConfirmedMessages,
        precedes_expired: impl Fn(Position) -> bool,
    ) -> Result<(), Violation> {
        let before = match self.checked_up_to.get_mut(subscription) {
            Some(checked_up_to) => checked_up_to,
            None => self
                .checked_up_to
                .entry(subscription.clone())
                .or_insert(Position::EARLIEST),
        };
        if *before >= next {
            return Ok(());
        }
        let topic = subscription.topic;
        let between = self.entries.range((topic, *before)..(topic, next));
        *before = next;
        let ttl_ms = self.ttl.as_millis() as u64;
        let is_expired = |stored: &Stored| stored.sent.0 + ttl_ms <= now.0;
        let last_expired = between.clone().rev().find(|(_, stored)| is_expired(stored));
        let last_expired = last_expired.map(|((_, position), _)| *position);
        for ((_, position), stored) in between {
            for message in &stored.messages {
                if !confirmed.is_missing(subscription, *message) {
                    continue;
                }
                if last_expired.is_none_or(|last| *position > last) && !precedes_expired(*position)
                {
                    let age = now.0.saturating_sub(stored.sent.0);
                    let text = format!(
                        "{subscription} skipped {message} at {position}, sent {age} ms ago with \
                         a TTL of {ttl_ms} ms"
                    );
                    return Err(Violation::new(CHECK, text));
                }
                confirmed.on_expired(subscription, *message);
                self.expired += 1;
            }
        }
        Ok(())
    }

    /// Number of messages that expired undelivered.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.expired
    }
}
