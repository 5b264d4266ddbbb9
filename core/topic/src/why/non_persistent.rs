//! Explains what would happen to a message published now on a non-persistent topic.

use super::message::unavailability;
use super::reason::Reason;
use crate::Topic;
use crate::subscription::Subscription;
use hulse_events::Explanation;
use hulse_model::{Now, Position};

/// The highest sticky key hash. The lowest is 1.
const HASH_MAX: i32 = 65_535;

impl Topic {
    /// Explains whether a subscription would receive a message published now. Nothing is known
    /// about earlier messages.
    pub(super) fn why_non_persistent(
        &self,
        subscription: &str,
        position: Option<Position>,
        now: Now,
    ) -> Explanation {
        let found = self.subscriptions.get(subscription);
        let drops = match found {
            Some(found) => found.why_drops(now),
            None => Some(Reason::NoConsumer),
        };
        let (reason, text) = match (position, drops) {
            (Some(_), _) => {
                let text = "a non-persistent topic stores nothing: messages are delivered immediately or dropped";
                ("not-kept", text.to_owned())
            }
            (None, Some(reason)) => {
                let has_keys = found.is_some_and(|found| found.key_shared.is_some());
                let which = if has_keys { " with some keys" } else { "" };
                let text = format!("a message published now{which} is dropped: {reason}");
                (reason.code(), text)
            }
            (None, None) => {
                let dropped = found.map_or(0, |found| found.totals.messages_dropped);
                let text = format!(
                    "a message published now is delivered; {dropped} were dropped so far because \
                     no consumer was available"
                );
                ("caught-up", text)
            }
        };
        Explanation {
            about: format!("subscription '{subscription}'"),
            position,
            reason: reason.to_owned(),
            text,
        }
    }
}

impl Subscription {
    fn why_drops(&self, now: Now) -> Option<Reason> {
        if self.consumers.is_empty() {
            return Some(Reason::NoConsumer);
        }
        let Some(keys) = &self.key_shared else {
            let is_dropped = !self.has_available_consumer();
            return is_dropped
                .then(|| self.why_no_available_consumer(now))
                .flatten();
        };
        // Each consumer gets the messages of its keys, regardless of the others' capacity.
        let mut all = self.consumers.iter();
        let unavailable = all.find_map(|consumer| {
            Some(Reason::ConsumerUnavailable {
                basis: "by its key",
                name: consumer.name.clone(),
                unavailability: unavailability(consumer, now)?,
            })
        });
        // Sticky consumers may leave hashes unassigned.
        let widths = keys
            .owners()
            .map(|(first, last, _)| last.min(HASH_MAX) - first.max(1) + 1);
        unavailable.or((widths.sum::<i32>() < HASH_MAX).then_some(Reason::UnassignedKey))
    }
}
