//! Where messages live for a while only, one may vanish when its time is over, and not before. (What lies before one that is
//! too old goes with it: times of several producers do not rise evenly, and only the place of the last old one is looked for.)

use super::message_loss::ConfirmedMessages;
use super::{MessageName, SubscriptionName};
use crate::violation::Violation;
use hulse_model::{Position, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The name of this check.
pub const CHECK: &str = "nothing vanishes before its time";

/// When stored messages were sent, and up to where each subscription was looked at.
#[derive(Debug)]
pub struct ExpiryChecker {
    ttl: Duration,
    /// By topic.
    entries: BTreeMap<(usize, Position), Stored>,
    /// What is before this is acknowledged, and whoever had to get it has it.
    checked_up_to: BTreeMap<SubscriptionName, Position>,
    expired: u64,
}

#[derive(Debug)]
struct Stored {
    sent: WallTime,
    messages: Vec<MessageName>,
}

impl ExpiryChecker {
    /// Messages live so long.
    #[must_use]
    pub fn new(ttl: Duration) -> ExpiryChecker {
        ExpiryChecker {
            ttl,
            entries: BTreeMap::new(),
            checked_up_to: BTreeMap::new(),
            expired: 0,
        }
    }

    /// The receipt came for an entry that was sent then.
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

    /// A subscription has nothing left to be done before `next`. What vanished rightly counts as received from now on.
    /// `is_before_old`: whether the log has an old entry behind this one, which no client may know to be stored.
    ///
    /// # Errors
    /// Something vanished before its time.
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
                        "{subscription} will never get {message} at {position}, which was sent {age} ms ago and lives for \
                         {ttl_ms}"
                    );
                    return Err(Violation::new(CHECK, text));
                }
                confirmed.on_expired(subscription, *message);
                self.expired += 1;
            }
        }
        Ok(())
    }

    /// Messages that vanished.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.expired
    }
}
