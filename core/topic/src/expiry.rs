//! Expiry (`ttlDurationDefaultInSeconds`, message TTL): what nobody has acknowledged in time is taken as acknowledged.
//!
//! As in Pulsar it is looked for every few minutes, so a message may live longer by that. A topic that is opened is looked
//! through at once, and one with something left to expire stays open for it, unless it is one of very many.

use crate::Topic;
use crate::age_search::AgeLimit;
use crate::context::Context;
use hulse_model::{Instant, Position};
use std::sync::Arc;

/// When messages are looked for that are too old.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCheck {
    /// The next time; `None`: nothing can be too old.
    pub due: Option<Instant>,
}

impl Topic {
    fn has_ttl(&self) -> bool {
        !self.effective_ttl().is_zero() && !self.is_non_persistent()
    }

    /// Something waits, or the settings say something else.
    pub(crate) fn schedule_expiry_check(&mut self, ctx: &Context<'_>) {
        self.expiry.due = match (self.has_ttl(), self.expiry.due) {
            (false, _) => None,
            (true, Some(due)) => Some(due),
            (true, None) => Some(ctx.now.instant.after(self.settings.expiry_check_interval)),
        };
    }

    /// The topic was opened: what became too old meanwhile need not wait.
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

    /// Takes them as acknowledged by these subscriptions.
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
                        "{}: subscription '{}': old messages cannot expire: {error}",
                        view.topic, subscription.name
                    )),
                }
            });
        }
    }
}
