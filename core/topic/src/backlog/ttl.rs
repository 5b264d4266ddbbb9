//! Message TTL (`ttlDurationDefaultInSeconds`): the broker acknowledges messages that stay
//! unacknowledged for too long.
//!
//! As in Pulsar, the check runs every few minutes, so a message can outlive its TTL by that
//! interval. A topic is also checked when it is opened and when its policies change. It stays
//! loaded while messages can still expire, unless very many topics are loaded.

use super::BacklogManager;
use super::age_search::AgeLimit;
use crate::context::Context;
use crate::subscription::Subscriptions;
use hulse_model::Position;
use hulse_warnings::Code;
use std::sync::Arc;

impl BacklogManager<'_> {
    fn has_ttl(&self) -> bool {
        !self.view().effective_ttl().is_zero() && !self.config.is_non_persistent()
    }

    /// Call when the backlog grows.
    pub(crate) fn schedule_expiry_check(&mut self, ctx: &Context<'_>) {
        self.state.expiry_due = match (self.has_ttl(), self.state.expiry_due) {
            (false, _) => None,
            (true, Some(due)) => Some(due),
            (true, None) => Some(
                ctx.now
                    .instant
                    .after(self.config.settings.expiry_check_interval),
            ),
        };
    }

    /// Expires messages without waiting for the next check.
    pub(crate) fn expire_now(&mut self, ctx: &mut Context<'_>) {
        self.state.expiry_due = self.has_ttl().then_some(ctx.now.instant);
        self.expire_if_due(ctx);
    }

    pub(crate) fn expire_if_due(&mut self, ctx: &mut Context<'_>) {
        if self.state.expiry_due.is_none_or(|at| at > ctx.now.instant) {
            return;
        }
        self.state.expiry_due = None;
        if self.has_ttl() && self.view().has_backlog() {
            let ttl_ms = u64::try_from(self.view().effective_ttl().as_millis()).unwrap_or(u64::MAX);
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
        let up_to = self.abort_transactions_up_to(up_to, "the TTL", ctx);
        self.release_dead_letters(up_to, ctx);
        for name in names {
            let expire = |subscriptions: &mut Subscriptions, ctx: &mut Context<'_>| {
                subscriptions.expire_up_to(self.ledgers, &name, up_to, ctx)
            };
            self.subscriptions.warn_if_taken(
                Code::ExpiredMessages,
                &name,
                self.ledgers,
                ctx,
                expire,
            );
        }
    }
}
