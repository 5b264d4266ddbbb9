//! Closes the log and drops the loaded state: after draining, or because the log was lost.

use super::loading::MAINTENANCE_RETRY_AFTER;
use super::{Lifecycle, SHUTTING_DOWN_MESSAGE, State};
use crate::context::Context;
use hulse_events::{ErrorCode, LogError, LogRequest};
use hulse_model::Instant;

impl Lifecycle {
    /// Disconnects all clients and starts closing the log.
    pub(crate) fn shut_down(&mut self, ctx: &mut Context<'_>) {
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, SHUTTING_DOWN_MESSAGE, ctx);
        if let Some(loaded) = self.loaded_mut() {
            loaded.shut_down(ctx);
        }
    }

    /// Closes the log once no writes are in flight.
    pub(crate) fn close_if_drained(&mut self, ctx: &mut Context<'_>) {
        if self
            .loaded_mut()
            .is_some_and(|loaded| loaded.finish_draining(ctx))
        {
            match ctx.config.is_non_persistent() {
                true => self.on_log_closed(None, ctx),
                false => ctx.send_log_request(LogRequest::Close),
            }
        }
    }

    /// Handles the closed log. `due` is when it next needs maintenance if it stays unloaded.
    pub(crate) fn on_log_closed(&mut self, due: Option<Instant>, ctx: &mut Context<'_>) {
        if !self.is_closing() {
            return;
        }
        let policies_due = self
            .loaded()
            .and_then(|loaded| loaded.next_check_while_unloaded(ctx));
        self.maintenance_due =
            Instant::earliest(&[due, policies_due, self.inactivity_end(ctx.config)]);
        self.drop_loaded("The topic was closed", ctx);
        if self.deletion.is_some() {
            return self.open_for_deletion(ctx);
        }
        self.open_if_needed(ctx);
    }

    /// Handles a log that was fenced by another owner or has become unusable.
    pub(crate) fn on_log_lost(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        let text = format!(
            "{}: the topic log was lost: {error}; disconnecting clients so that they look the topic up again",
            ctx.config.name
        );
        ctx.report(text);
        self.schedule_maintenance(
            self.loaded()
                .and_then(|it| it.replication_due(ctx).or(it.coordinator_due(ctx))),
        );
        // Only an open log is trimmed, and its clients might never reopen it.
        self.schedule_maintenance(Some(ctx.now.instant.after(MAINTENANCE_RETRY_AFTER)));
        self.evict_clients(&error.to_string(), ctx);
        self.drop_loaded(&error.to_string(), ctx);
        self.finish_deletion(Err(error.clone()), ctx);
    }

    /// Rejects the waiting requests with a retriable error and disconnects all clients.
    pub(super) fn evict_clients(&mut self, reason: &str, ctx: &mut Context<'_>) {
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, reason, ctx);
        if let Some(loaded) = self.loaded_mut() {
            loaded.disconnect_clients(ctx);
        }
    }

    /// Drops the loaded state and fails its pending operations.
    pub(super) fn drop_loaded(&mut self, reason: &str, ctx: &mut Context<'_>) {
        self.retained.set_bytes_stored(self.bytes_stored());
        if let State::Loaded(loaded) = std::mem::take(&mut self.state) {
            // Invariant: an unloaded topic has no clients. They would never be notified.
            debug_assert!(
                loaded.publisher().producer_count() == 0 && !loaded.subscriptions().has_consumers()
            );
            loaded.close(&mut self.retained, reason, ctx);
        }
        ctx.shared.last_stale_op_id = ctx.next_op_id();
    }
}
