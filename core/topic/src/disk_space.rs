//! Disk pressure handling. While the disk is nearly full, producers are rejected so that the
//! remaining space serves reads, acks and deletions. Clients keep their pending messages and
//! reconnect automatically.

use crate::Topic;
use crate::context::{Context, broker_error};
use hulse_events::{BrokerError, ErrorCode, LogRequest};

impl Topic {
    /// Sets whether the disk is nearly full.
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

    /// Frees space before the disk fills up. A topic without subscriptions normally keeps its data
    /// for a while for future subscribers; dropping that first may avoid blocking producers.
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
            // Exclude later entries: a subscription may exist by the time they are stored.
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

    /// Deletes unneeded data that normal trimming would keep: a fully consumed open ledger (kept
    /// until rollover) and data without subscriptions (kept for future subscribers). Does nothing
    /// while appends are in flight; the last append reply calls it again.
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

    /// The error for new producers while the disk is nearly full. Of Pulsar's two quota errors,
    /// this is the one that clients retry.
    pub(crate) fn disk_full_error(&self) -> Option<BrokerError> {
        (self.producers.disk_is_full && !self.is_non_persistent()).then(|| {
            let text =
                "the broker's disk is nearly full: publishing resumes when space is available";
            broker_error(ErrorCode::ProducerBlockedQuotaExceededError, text)
        })
    }
}
