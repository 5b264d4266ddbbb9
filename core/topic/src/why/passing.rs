//! Non-persistent topics: what becomes of a message that is published now.

use super::message::cannot;
use super::reason::Reason;
use crate::Topic;
use crate::subscription::Subscription;
use hulse_events::Why;
use hulse_model::{Now, Position};

/// The last of the slots that keys are shared out by. The first is 1: no key has slot 0.
const LAST_SLOT: i32 = 65_535;

impl Topic {
    /// Whether a subscription would get a message that is published now. Of earlier ones nothing can be said.
    pub(super) fn why_passing(
        &self,
        subscription: &str,
        position: Option<Position>,
        now: Now,
    ) -> Why {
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
                let has_keys = found.is_some_and(|found| found.keys.is_some());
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
        Why {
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
        let Some(keys) = &self.keys else {
            let is_dropped = !self.has_taker();
            return is_dropped.then(|| self.why_no_taker(now)).flatten();
        };
        // Each gets the messages of its keys, whatever the others could take.
        let mut all = self.consumers.iter();
        let cannot = all.find_map(|consumer| {
            Some(Reason::Taker {
                of: "by its key",
                name: consumer.name.clone(),
                cannot: cannot(consumer, now)?,
            })
        });
        // Those who name their slots may leave some out.
        let spans = keys
            .owners()
            .map(|(first, last, _)| last.min(LAST_SLOT) - first.max(1) + 1);
        cannot.or((spans.sum::<i32>() < LAST_SLOT).then_some(Reason::NobodysKey))
    }
}
