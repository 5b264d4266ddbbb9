//! Disk pressure handling. While the disk is nearly full, producers are rejected so that the
//! remaining space serves reads, acks and deletions. Clients keep their pending messages and
//! reconnect automatically.

use super::BacklogManager;
use crate::context::Context;
use hulse_events::LogRequest;

impl BacklogManager<'_> {
    /// Deletes the data that a topic without subscriptions keeps for future subscribers.
    pub(crate) fn trim_unsubscribed(&mut self, ctx: &mut Context<'_>) {
        self.trim_unneeded(false, ctx);
    }

    /// Deletes what the subscriptions have consumed. Without any, the data stays: bookies are also
    /// read-only for other reasons than space.
    pub(crate) fn trim_consumed(&mut self, include_open_ledger: bool, ctx: &mut Context<'_>) {
        if self.view().has_durable_subscription() {
            self.trim_unneeded(include_open_ledger, ctx);
        }
    }

    fn trim_unneeded(&mut self, include_open_ledger: bool, ctx: &mut Context<'_>) {
        // Exclude later entries: a subscription may exist by the time they are stored.
        let up_to = self
            .view()
            .trim_position(self.publisher)
            .min(self.ledgers.entry_ranges().end());
        let op_id = ctx.next_op_id();
        ctx.send_log_request(LogRequest::TrimNow {
            op_id,
            up_to,
            ignore_retention: false,
            include_open_ledger,
        });
    }

    /// Deletes unneeded data that normal trimming would keep: a fully consumed open ledger (kept
    /// until rollover) and data without subscriptions (kept for future subscribers). Does nothing
    /// while appends are in flight; the last append reply calls it again.
    pub(crate) fn trim_if_disk_full(&mut self, ctx: &mut Context<'_>) {
        let is_settled =
            !self.publisher.has_pending_appends() && !self.ledgers.entry_ranges().is_empty();
        if !(self.config.disk_is_full || self.config.is_over_disk_share) || !is_settled {
            return;
        }
        let up_to = self.view().trim_position(self.publisher);
        if up_to >= self.ledgers.entry_ranges().end() {
            let op_id = ctx.next_op_id();
            ctx.send_log_request(LogRequest::TrimNow {
                op_id,
                up_to,
                ignore_retention: false,
                include_open_ledger: true,
            });
        }
    }
}
