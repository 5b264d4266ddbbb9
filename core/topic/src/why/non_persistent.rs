//! Non-persistent topics: what becomes of a message that is published now.

use super::message::unavailability;
use super::reason::Reason;
use crate::Topic;
use crate::subscription::Subscription;
use hulse_events::Explanation;
use hulse_model::{Now, Position};

/// The last of the slots that keys are shared out by. The first is 1: no key has slot 0.
const HASH_MAX: i32 = 65_535;

impl Topic {
    /// Whether a subscription would get a message that is published now. Of earlier ones nothing can be said.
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
                let text = "a non-persistent topic keeps nothing: its messages are delivered at once, or dropped";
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
                    "a message published now is delivered; {dropped} were dropped so far because nobody could take them"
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
        // Each gets the messages of its keys, whatever the others could take.
        let mut all = self.consumers.iter();
        let unavailable = all.find_map(|consumer| {
            Some(Reason::ConsumerUnavailable {
                basis: "by its key",
                name: consumer.name.clone(),
                unavailability: unavailability(consumer, now)?,
            })
        });
        // Those who name their slots may leave some out.
        let widths = keys
            .owners()
            .map(|(first, last, _)| last.min(HASH_MAX) - first.max(1) + 1);
        unavailable.or((widths.sum::<i32>() < HASH_MAX).then_some(Reason::UnassignedKey))
    }
}
