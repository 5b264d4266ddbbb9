//! Where messages live for a while only, one may vanish when its time is over, and not before. (What lies before one that is
//! too old goes with it: times of several producers do not rise evenly, and only the place of the last old one is looked for.)

use super::confirmed::Confirmed;
use super::{MessageName, SubscriptionName};
use crate::violation::Violation;
use hulse_model::{Position, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// The name of this check.
pub const CHECK: &str = "nothing vanishes before its time";

/// When stored messages were sent, and up to where each subscription was looked at.
#[derive(Debug)]
pub struct Lifetimes {
    ttl: Duration,
    /// By topic.
    entries: BTreeMap<(usize, Position), Stored>,
    /// What is before this is acknowledged, and whoever had to get it has it.
    passed: BTreeMap<SubscriptionName, Position>,
    vanished: u64,
}

#[derive(Debug)]
struct Stored {
    sent: WallTime,
    messages: Vec<MessageName>,
}

impl Lifetimes {
    /// Messages live so long.
    #[must_use]
    pub fn new(ttl: Duration) -> Lifetimes {
        Lifetimes {
            ttl,
            entries: BTreeMap::new(),
            passed: BTreeMap::new(),
            vanished: 0,
        }
    }

    /// The receipt came for an entry that was sent then.
    pub fn stored(
        &mut self,
        topic: usize,
        position: Position,
        sent: WallTime,
        messages: Vec<MessageName>,
    ) {
        for (name, passed) in &mut self.passed {
            if name.topic == topic {
                *passed = position.min(*passed);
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
    pub fn passed(
        &mut self,
        subscription: &SubscriptionName,
        next: Position,
        now: WallTime,
        confirmed: &mut Confirmed,
        is_before_old: impl Fn(Position) -> bool,
    ) -> Result<(), Violation> {
        let before = match self.passed.get_mut(subscription) {
            Some(passed) => passed,
            None => self
                .passed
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
        let is_old = |stored: &Stored| stored.sent.0 + ttl_ms <= now.0;
        let last_old = between.clone().rev().find(|(_, stored)| is_old(stored));
        let last_old = last_old.map(|((_, position), _)| *position);
        for ((_, position), stored) in between {
            for message in &stored.messages {
                if !confirmed.is_missing(subscription, *message) {
                    continue;
                }
                if last_old.is_none_or(|last| *position > last) && !is_before_old(*position) {
                    let age = now.0.saturating_sub(stored.sent.0);
                    let text = format!(
                        "{subscription} will never get {message} at {position}, which was sent {age} ms ago and lives for \
                         {ttl_ms}"
                    );
                    return Err(Violation::new(CHECK, text));
                }
                confirmed.vanished(subscription, *message);
                self.vanished += 1;
            }
        }
        Ok(())
    }

    /// Messages that vanished.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.vanished
    }
}
