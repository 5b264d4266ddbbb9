//! Diagnostics for `hulse why`: explains what blocks a message, a subscription or a producer.
//!
//! Nothing is recorded on the hot path. Explanations are derived from the live dispatch state, so
//! they cannot be stale. The reason `unknown` indicates a bug, and tests fail on it.

mod non_persistent;
pub(crate) mod opening;
pub(crate) mod producers;
pub(crate) mod reason;

use super::Inspector;
use crate::context::Context;
use crate::dispatch::PolicyWarning;
use crate::subscription::state::Subscription;
use hulse_events::{AdminResult, CursorRole, Explanation};
use hulse_model::{Now, Position};
use reason::Reason;
use std::sync::Arc;

/// Maximum number of entries scanned for one whose reason is not specific to that entry.
const SCAN_ENTRIES_MAX: usize = 1000;

impl Inspector<'_> {
    /// Handles the explain admin operation.
    pub(crate) fn explain(
        &self,

        subscription: Option<&str>,
        message: Option<(Position, Option<u32>)>,
        ctx: &Context<'_>,
    ) -> AdminResult {
        let now = ctx.now;
        let mut explanations = Vec::new();
        let names: Vec<&str> = match subscription {
            Some(name) => vec![name],
            None => {
                explanations.extend(self.why_producers_wait(ctx.admissions, ctx.shared, now));
                self.subscriptions
                    .iter()
                    .map(|found| &**found.name())
                    .collect()
            }
        };
        for name in names {
            match message {
                _ if self.config.is_non_persistent() => {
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
                    explanations.extend(self.why_incomplete(name, now));
                    explanations.extend(self.why_policy_inactive(name));
                    explanations.extend(self.why_acks_not_stored(name));
                }
            }
        }
        // A request for one subscription omits producers, but a failed write explains why no new
        // messages arrive.
        let fenced = (self.publisher.why_fenced())
            .map(|(reason, text)| (reason, format!("the topic is fenced: {text}")));
        let failed = fenced.or_else(|| self.publisher.why_write_failed(now));
        if let (Some(name), Some((reason, text))) = (subscription, failed)
            && !explanations.is_empty()
        {
            explanations.push(Explanation {
                about: format!("subscription '{name}'"),
                position: None,
                reason: reason.to_owned(),
                text,
            });
        }
        AdminResult::Explanations(explanations)
    }

    /// Explains why an entry is not being delivered to a subscription. The default is the first
    /// unacknowledged message. Returns `None` if the subscription does not exist.
    pub(crate) fn why(
        &self,
        subscription: &str,
        position: Option<Position>,
        now: Now,
    ) -> Option<Explanation> {
        let found = self.subscriptions.get(subscription)?;
        let view = self.subscriptions.view(self.ledgers, self.config);
        let first = || self.first_to_explain(found);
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

    /// An application waits only for messages. The broker's cursors have work with every entry.
    fn first_to_explain(&self, subscription: &Subscription) -> Option<Position> {
        let cursor = subscription.cursor();
        if subscription.role() == CursorRole::User {
            self.ledgers.first_unacked_message(cursor)
        } else {
            cursor.next_unacked(self.ledgers.entry_ranges(), cursor.mark_delete())
        }
    }

    /// Explains an incomplete message that holds back the mark-delete position. It is in no lag.
    fn why_incomplete(&self, subscription: &str, now: Now) -> Option<Explanation> {
        let found = self.subscriptions.get(subscription)?;
        let cursor = found.cursor();
        let first = cursor.next_unacked(self.ledgers.entry_ranges(), cursor.mark_delete())?;
        let is_complete = self.ledgers.chunks()?.message(first)?.end() < Position::LATEST;
        if is_complete || found.role() != CursorRole::User {
            return None;
        }
        self.why(subscription, Some(first), now)
    }

    /// Explains one message of a batch, by zero-based index. It may be acknowledged while others in
    /// its entry are not.
    pub(crate) fn why_batch_index(
        &self,
        subscription: &str,
        position: Position,
        index: u32,
        now: Now,
    ) -> Option<Explanation> {
        let explanation = self.why(subscription, Some(position), now)?;
        let found = self.subscriptions.get(subscription)?;
        let remaining = found.cursor().remaining(position);
        let is_index_acked = remaining.is_some_and(|left| !left.contains(index));
        let done = [Reason::Acknowledged, Reason::Filtered];
        let is_done = is_index_acked || done.iter().any(|done| done.code() == explanation.reason);
        if !is_done {
            return Some(explanation);
        }
        let (reason, text) = match found
            .dispatcher()
            .filters()
            .has_rejected(position, Some(index))
        {
            true => (Reason::Filtered, Reason::Filtered.to_string()),
            false if is_index_acked => {
                let text = "it is acknowledged; other messages in its batch are not";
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

    /// If the first unacknowledged entry has an entry-specific reason, such as being delivered,
    /// explains the first entry that has not. Returns `None` if there is no such later entry.
    pub(crate) fn why_next_undelivered(&self, subscription: &str, now: Now) -> Option<Explanation> {
        let found = self.subscriptions.get(subscription)?;
        let view = self.subscriptions.view(self.ledgers, self.config);
        let first = self.first_to_explain(found)?;
        let mut next = Some(first);
        for _ in 0..SCAN_ENTRIES_MAX {
            let position = next?;
            let is_different = position != first;
            if !found.why(position, &view, now).is_entry_specific()
                || is_different && found.dispatcher().has_stopped_at(position)
            {
                return is_different
                    .then(|| self.why(subscription, Some(position), now))
                    .flatten();
            }
            next = found
                .cursor()
                .next_unacked(self.ledgers.entry_ranges(), position);
        }
        let next = found.dispatcher().next_undecided(&view)?;
        self.why(subscription, Some(next), now)
    }

    fn why_acks_not_stored(&self, subscription: &str) -> Option<Explanation> {
        let error = self.subscriptions.get(subscription)?.save_error()?;
        Some(Explanation {
            about: format!("subscription '{subscription}'"),
            position: None,
            reason: "acks-not-stored".to_owned(),
            text: format!("its latest acknowledgements are not stored: {error}"),
        })
    }

    /// Reports properties that have no effect.
    fn why_policy_inactive(&self, subscription: &str) -> Vec<Explanation> {
        let Some(found) = self.subscriptions.get(subscription) else {
            return Vec::new();
        };
        let warnings = found.dispatcher().policy_warnings().into_iter();
        let explain = |warning: PolicyWarning| Explanation {
            about: format!("subscription '{subscription}'"),
            position: None,
            reason: warning.code.to_owned(),
            text: warning.text,
        };
        warnings.map(explain).collect()
    }

    /// Finds an unacknowledged entry with no known reason. Must return `None` for a quiescent
    /// topic.
    pub(crate) fn find_unexplained(&self, now: Now) -> Option<(Arc<str>, Position)> {
        let view = self.subscriptions.view(self.ledgers, self.config);
        self.subscriptions.iter().find_map(|found| {
            let mut next = found
                .cursor()
                .next_unacked(self.ledgers.entry_ranges(), found.cursor().mark_delete());
            while let Some(position) = next {
                if found.why(position, &view, now) == Reason::Unknown {
                    return Some((Arc::clone(found.name()), position));
                }
                next = found
                    .cursor()
                    .next_unacked(self.ledgers.entry_ranges(), position);
            }
            None
        })
    }
}
