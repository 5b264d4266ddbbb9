//! Why: what keeps a message from being delivered, a subscription from going on, a producer from publishing.
//!
//! Nothing is noted for this while messages flow: the answer is worked out from the state that delivery itself works with,
//! so it cannot be out of date. An answer `unknown` is a fault of ours, and tests that meet one fail.

mod message;
mod non_persistent;
pub(crate) mod opening;
mod producers;
mod reason;

use crate::Topic;
use crate::context::{Caller, Context};
use hulse_events::{AdminResult, Explanation};
use hulse_model::{Now, Position};
use reason::Reason;
use std::sync::Arc;

/// Messages that are looked at for one that waits for something that the others do not.
const SCAN_ENTRIES_MAX: usize = 1000;

impl Topic {
    /// For somebody who asks.
    pub(crate) fn explain(
        &self,
        caller: Caller,
        subscription: Option<&str>,
        message: Option<(Position, Option<u32>)>,
        ctx: &mut Context<'_>,
    ) {
        let now = ctx.now;
        let mut explanations = Vec::new();
        let names: Vec<&str> = match subscription {
            Some(name) => vec![name],
            None => {
                explanations.extend(self.why_producers_wait(now));
                self.subscriptions.keys().map(AsRef::as_ref).collect()
            }
        };
        for name in names {
            match message {
                _ if self.is_non_persistent() => {
                    let position = message.map(|(position, _)| position);
                    explanations.push(self.why_non_persistent(name, position, now));
                }
                Some((position, Some(index))) => {
                    explanations.extend(self.why_batch_index(name, position, index, now));
                }
                Some((position, None)) => explanations.extend(self.why(name, Some(position), now)),
                None => {
                    explanations.extend(self.why(name, None, now));
                    explanations.extend(self.why_next_undelivered(name, now));
                    explanations.extend(self.why_policy_inactive(name));
                }
            }
        }
        // Who asks about one subscription does not hear of producers, and this is why nothing new comes to it.
        if let (Some(name), Some((reason, text))) = (subscription, self.why_fenced())
            && !explanations.is_empty()
        {
            explanations.push(Explanation {
                about: format!("subscription '{name}'"),
                position: None,
                reason: reason.to_owned(),
                text: format!("the topic is fenced: {text}"),
            });
        }
        caller.respond(Ok(AdminResult::Explanations(explanations)), ctx);
    }

    /// Why an entry is not delivered to a subscription now; without a position, of the first that it has not acknowledged:
    /// that is also why its mark does not move. `None`: there is no such subscription.
    #[must_use]
    pub fn why(
        &self,
        subscription: &str,
        position: Option<Position>,
        now: Now,
    ) -> Option<Explanation> {
        let found = self.subscriptions.get(subscription)?;
        let view = self.view();
        let first = || {
            found
                .cursor
                .next_unacked(&self.entry_ranges, found.cursor.mark_delete())
        };
        let Some(position) = position.or_else(first) else {
            return Some(Explanation {
                about: format!("subscription '{subscription}'"),
                position: None,
                reason: "caught-up".to_owned(),
                text: "everything is acknowledged".to_owned(),
            });
        };
        let reason = found.why(position, &view, now);
        Some(Explanation {
            about: format!("subscription '{subscription}'"),
            position: Some(position),
            reason: reason.code().to_owned(),
            text: reason.to_string(),
        })
    }

    /// The same of one message of a batch, counted from 0: it may be done with while others of its entry are not.
    #[must_use]
    pub fn why_batch_index(
        &self,
        subscription: &str,
        position: Position,
        index: u32,
        now: Now,
    ) -> Option<Explanation> {
        let explanation = self.why(subscription, Some(position), now)?;
        let found = self.subscriptions.get(subscription)?;
        let remaining = found.cursor.remaining(position);
        let is_index_acked = remaining.is_some_and(|left| !left.contains(index));
        let done = [Reason::Acknowledged, Reason::Filtered];
        let is_done = is_index_acked || done.iter().any(|done| done.code() == explanation.reason);
        if !is_done {
            return Some(explanation);
        }
        let (reason, text) = match found.has_rejected_batch_index(position, index) {
            true => (Reason::Filtered, Reason::Filtered.to_string()),
            false if is_index_acked => {
                let text = "it is acknowledged; others of its batch are not";
                (Reason::Acknowledged, text.to_owned())
            }
            false => (Reason::Acknowledged, Reason::Acknowledged.to_string()),
        };
        Some(Explanation {
            reason: reason.code().to_owned(),
            text,
            ..explanation
        })
    }

    /// Where the first unacknowledged entry has a reason of its own, as that somebody has it: why the first one that has none is
    /// not delivered. `None`: there is no such entry, or the other reason says all.
    #[must_use]
    pub fn why_next_undelivered(&self, subscription: &str, now: Now) -> Option<Explanation> {
        let found = self.subscriptions.get(subscription)?;
        let view = self.view();
        let first = found
            .cursor
            .next_unacked(&self.entry_ranges, found.cursor.mark_delete())?;
        let mut next = Some(first);
        for _ in 0..SCAN_ENTRIES_MAX {
            let position = next?;
            if !found.why(position, &view, now).is_entry_specific() {
                let is_different = position != first;
                return is_different
                    .then(|| self.why(subscription, Some(position), now))
                    .flatten();
            }
            next = found.cursor.next_unacked(&self.entry_ranges, position);
        }
        let read = found.reader.buffer.front().map(|entry| entry.position);
        let next = read.or_else(|| Some(found.next_to_read(&view)?.0))?;
        self.why(subscription, Some(next), now)
    }

    /// The subscription has a policy for messages that are given back, and its consumers are of a type that has no use for it.
    fn why_policy_inactive(&self, subscription: &str) -> Option<Explanation> {
        let text = self
            .subscriptions
            .get(subscription)?
            .inactive_policy_warning()?;
        Some(Explanation {
            about: format!("subscription '{subscription}'"),
            position: None,
            reason: "policy-idle".to_owned(),
            text,
        })
    }

    /// Every entry that no reason is known for. To be asked when nothing is under way; then it must find nothing.
    #[must_use]
    pub fn find_unexplained(&self, now: Now) -> Option<(Arc<str>, Position)> {
        let view = self.view();
        self.subscriptions.values().find_map(|found| {
            let mut next = found
                .cursor
                .next_unacked(&self.entry_ranges, found.cursor.mark_delete());
            while let Some(position) = next {
                if found.why(position, &view, now) == Reason::Unknown {
                    return Some((Arc::clone(&found.name), position));
                }
                next = found.cursor.next_unacked(&self.entry_ranges, position);
            }
            None
        })
    }
}
