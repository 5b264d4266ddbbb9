//! The disk under all topics: while it is nearly full nobody publishes, so that what is left serves those who read,
//! acknowledge and delete. Clients keep what they want to send and come back by themselves.

use crate::Topic;
use crate::context::{Context, broker_error};
use hulse_events::{BrokerError, ErrorCode, LogRequest};

impl Topic {
    /// The disk is nearly full now, or has room again.
    pub fn set_disk_full(
        &mut self,
        now: hulse_model::Now,
        is_full: bool,
        effects: &mut Vec<crate::TopicEffect>,
    ) {
        let was_full = std::mem::replace(&mut self.producers.disk_is_full, is_full);
        if is_full == was_full || !self.is_open() || self.is_non_persistent() {
            return;
        }
        self.with_context(now, effects, |topic, ctx| match is_full {
            true => {
                topic.disconnect_producers_gracefully(ctx);
                topic.trim_if_disk_full(ctx);
            }
            false => {
                topic.admit_candidate(ctx);
                topic.promote_next(ctx);
            }
        });
    }

    /// The disk will be short soon. What nobody subscribes to is kept for a while for those who may still come; it goes first, so
    /// that nobody has to stop.
    pub fn trim_if_unsubscribed(
        &mut self,
        now: hulse_model::Now,
        effects: &mut Vec<crate::TopicEffect>,
    ) {
        let (_, no_subscription) = self.trimmed_to;
        if !self.is_open() || !no_subscription || !self.subscriptions.is_empty() {
            return;
        }
        self.with_context(now, effects, |topic, ctx| {
            // Not what comes later: somebody may have subscribed by then.
            let up_to = topic.trim_position().min(topic.entry_ranges.end());
            let op_id = ctx.next_op_id();
            ctx.send_log_request(LogRequest::TrimNow {
                op_id,
                up_to,
                ignore_retention: false,
                include_open_ledger: false,
            });
        });
    }

    /// Lets go of what nobody needs, where that takes more than waiting: an open ledger that is consumed, which would stay
    /// until it is full or old, and what nobody subscribes to, which is kept for a while for those who may still come.
    /// While anything is being stored nothing can go; the last answer to that asks again.
    pub(crate) fn trim_if_disk_full(&mut self, ctx: &mut Context<'_>) {
        let is_settled = self.producers.pending_appends.is_empty() && !self.entry_ranges.is_empty();
        if !self.producers.disk_is_full || !is_settled {
            return;
        }
        let up_to = self.trim_position();
        if up_to >= self.entry_ranges.end() {
            let op_id = ctx.next_op_id();
            ctx.send_log_request(LogRequest::TrimNow {
                op_id,
                up_to,
                ignore_retention: false,
                include_open_ledger: true,
            });
        }
    }

    /// Why nobody may come to publish now. Of Pulsar's two errors for a topic that is too full this is the one after
    /// which clients try again.
    pub(crate) fn disk_full_error(&self) -> Option<BrokerError> {
        (self.producers.disk_is_full && !self.is_non_persistent()).then(|| {
            let text =
                "the broker's disk is nearly full: it takes messages again when there is room";
            broker_error(ErrorCode::ProducerBlockedQuotaExceededError, text)
        })
    }
}
