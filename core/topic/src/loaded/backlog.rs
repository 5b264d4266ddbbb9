//! Applies the backlog quota and disk pressure to producers.

use super::LoadedTopic;
use crate::admission_queue::WaitsFor;
use crate::backlog::quota::QuotaStatus;
use crate::context::Context;
use hulse_events::{LogError, StoredEntry};
use hulse_model::Position;

impl LoadedTopic {
    /// Enforces the quota now.
    pub(crate) fn check_backlog(&mut self, ctx: &mut Context<'_>) {
        self.backlog_manager(ctx.config).cancel_backlog_check();
        if !self.is_open() || ctx.config.is_non_persistent() {
            return;
        }
        if let Some(reason) = self.backlog_manager(ctx.config).enforce_quota(ctx) {
            self.disconnect_producers_for_quota(&reason, ctx);
        }
        if self.backlog(ctx.config).has_backlog() {
            self.backlog_manager(ctx.config).schedule_backlog_check(ctx);
        }
    }

    /// Continues the quota check and the admissions that waited for the age of the oldest entry.
    pub(super) fn on_backlog_age_read(
        &mut self,
        position: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let Some(reason) = self
            .backlog_manager(ctx.config)
            .on_oldest_read(position, result, ctx)
        {
            self.disconnect_producers_for_quota(&reason, ctx);
        }
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::BacklogAge, ctx);
        self.backlog_manager(ctx.config).finish_oldest_read();
    }

    /// Closes producers once their pending publishes complete. They are rejected when they
    /// reconnect.
    fn disconnect_producers_for_quota(&mut self, reason: &str, ctx: &mut Context<'_>) {
        let for_relays = self
            .backlog(ctx.config)
            .quota_status_for_relay(ctx.now.wall);
        let keys = match for_relays {
            QuotaStatus::Within => self.publisher.local_producers(),
            _ => self.publisher.producer_keys(),
        };
        let count = keys.len();
        if count == 0 {
            return;
        }
        ctx.report(format!(
            "{}: {reason}: disconnecting {count} producers",
            ctx.config.name
        ));
        // Otherwise a producer waiting for exclusive access would be promoted and publish until the
        // next check.
        self.retry_admissions(|pending| pending.waits_for == WaitsFor::Exclusive, ctx);
        self.disconnect_gracefully(keys, ctx);
    }

    /// Disconnects producers when the disk becomes nearly full, and admits waiting exclusive
    /// producers when it has space again.
    pub(crate) fn apply_disk_state(&mut self, ctx: &mut Context<'_>) {
        if ctx.config.disk_full_error().is_some() {
            self.disconnect_producers_gracefully(ctx);
            self.backlog_manager(ctx.config).trim_if_disk_full(ctx);
        } else {
            self.publisher.admit_candidate(ctx);
            self.publisher.promote_next(ctx);
        }
    }

    /// Whether the topic keeps data only for future subscribers.
    pub(crate) fn is_unsubscribed(&self) -> bool {
        self.backlog.is_trimmed_without_subscription() && self.subscriptions.is_empty()
    }

    /// Deletes the data that is kept for future subscribers.
    pub(crate) fn free_disk_space(&mut self, ctx: &mut Context<'_>) {
        self.backlog_manager(ctx.config).trim_unsubscribed(ctx);
    }

    /// Deletes what is consumed. The open ledger stays while it takes writes, because there would
    /// be no other.
    pub(crate) fn free_bookie_space(&mut self, ctx: &mut Context<'_>) {
        let is_written = self.publisher.take_has_stored() || self.publisher.has_pending_appends();
        if self.is_ready() && !self.ledgers.entry_ranges().is_empty() {
            // Entries after the last snapshot are kept for a replay.
            self.publisher.deduplication_mut().save_sequences(ctx);
            self.backlog_manager(ctx.config)
                .trim_consumed(!is_written, ctx);
        }
    }
}
