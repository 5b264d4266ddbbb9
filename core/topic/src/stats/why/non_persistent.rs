//! Explains what would happen to a message published now on a non-persistent topic.

use super::reason::Reason;
use crate::stats::Inspector;
use hulse_events::Explanation;
use hulse_model::{Now, Position};

impl Inspector<'_> {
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
            Some(found) => found.dispatcher().why_drops(now),
            None => Some(Reason::NoConsumer),
        };
        let (reason, text) = match (position, drops) {
            (Some(_), _) => {
                let text = "a non-persistent topic stores nothing: messages are delivered immediately or dropped";
                ("not-kept", text.to_owned())
            }
            (None, Some(reason)) => {
                let has_keys = found.is_some_and(|found| found.dispatcher().is_key_shared());
                let which = if has_keys { " with some keys" } else { "" };
                let text = format!("a message published now{which} is dropped: {reason}");
                (reason.code(), text)
            }
            (None, None) => {
                let dropped = found.map_or(0, |found| found.dispatcher().totals().messages_dropped);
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
