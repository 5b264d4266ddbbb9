//! Message TTL (`ttlDurationDefaultInSeconds`): the broker acknowledges messages that stay
//! unacknowledged for too long.
//!
//! As in Pulsar, the check runs every few minutes, so a message can outlive its TTL by that
//! interval. A topic is also checked when it is opened. It stays loaded while messages can still
//! expire, unless very many topics are loaded.

use crate::Topic;
use crate::age_search::AgeLimit;
use crate::context::Context;
use hulse_model::{Instant, Position};
use std::sync::Arc;

/// The schedule of the expiry check.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCheck {
    /// The next check; `None` if nothing can expire.
    pub due: Option<Instant>,
}

impl Topic {
    fn has_ttl(&self) -> bool {
        !self.effective_ttl().is_zero() && !self.is_non_persistent()
    }

    /// Call when the backlog grows or the settings change.
    pub(crate) fn schedule_expiry_check(&mut self, ctx: &Context<'_>) {
        self.expiry.due = match (self.has_ttl(), self.expiry.due) {
            (false, _) => None,
            (true, Some(due)) => Some(due),
            (true, None) => Some(ctx.now.instant.after(self.settings.expiry_check_interval)),
        };
    }

    /// Immediately expires messages that aged out while the topic was unloaded.
    pub(crate) fn expire_on_open(&mut self, ctx: &mut Context<'_>) {
        self.expiry.due = self.has_ttl().then_some(ctx.now.instant);
        self.expire_if_due(ctx);
    }

    pub(crate) fn expire_if_due(&mut self, ctx: &mut Context<'_>) {
        if !self.is_open() || self.expiry.due.is_none_or(|at| at > ctx.now.instant) {
            return;
        }
        self.expiry.due = None;
        let has_backlog = self
            .backlog_start()
            .is_some_and(|mark_delete| mark_delete < self.entry_ranges.end());
        if self.has_ttl() && has_backlog {
            let ttl_ms = u64::try_from(self.effective_ttl().as_millis()).unwrap_or(u64::MAX);
            let time_ms = ctx.now.wall.0.saturating_sub(ttl_ms);
            self.start_age_search(time_ms, AgeLimit::Ttl, ctx);
            self.schedule_expiry_check(ctx);
        }
    }

    /// Acknowledges entries up to `up_to` on the named subscriptions.
    pub(crate) fn expire_to(
        &mut self,
        names: Vec<Arc<str>>,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        self.release_dead_letters(up_to, ctx);
        for name in names {
            self.with_subscription(&name, ctx, |subscription, view, ctx| {
                let before = subscription.cursor.backlog(view.entry_ranges);
                match subscription.ack_to(up_to, view) {
                    Ok(()) => {
                        let after = subscription.cursor.backlog(view.entry_ranges);
                        subscription.totals.expired += before.saturating_sub(after);
                        subscription.totals.expired_at = ctx.now.wall;
                    }
                    Err(error) => ctx.report(format!(
                        "{}: subscription '{}': failed to expire messages: {error}",
                        view.topic, subscription.name
                    )),
                }
            });
        }
    }
}
