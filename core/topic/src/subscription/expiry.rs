//! Subscription expiry (`subscriptionExpirationTimeMinutes`): a durable subscription is deleted once
//! it has had no consumer for that long. Replicated subscriptions are exempt, as in Pulsar, and so are
//! paused ones, whose backlog an operator has asked to keep.
//!
//! The time since when it has had none is stored in its cursor, so it outlives a restart. Consumers
//! cannot connect while the broker is down, so each broker also waits for a grace period.

use super::Subscriptions;
use super::admin::is_replicated;
use super::state::Subscription;
use super::unsubscribe::SubscriptionDeletion;
use crate::TopicSettings;
use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_events::CursorProperty;
use hulse_model::Instant;
use std::time::Duration;

const UNUSED_SINCE_PROPERTY: &str = CursorProperty::UnusedSince.key();

/// The expiry timer of a subscription without consumers.
#[derive(Debug, Default)]
pub(super) struct ExpiryTimer {
    /// Since when this broker has seen no consumer. It outlives an unload.
    pub unused_since: Option<Instant>,
    /// When the subscription expires. Cleared to have it recomputed.
    pub due: Option<Instant>,
}

fn grace_period(settings: &TopicSettings) -> Duration {
    settings
        .subscription_expiry_grace
        .min(settings.subscription_expiry)
}

impl Subscription {
    fn may_expire(&self, settings: &TopicSettings) -> bool {
        !grace_period(settings).is_zero()
            && self.consumers().is_empty()
            && self.is_durable_user()
            && !is_replicated(self.cursor())
            && !self.dispatcher.is_paused()
    }

    /// Starts the timer if the subscription may expire, and stops it otherwise.
    pub(super) fn update_expiry(&mut self, ctx: &Context<'_>) {
        let settings = &ctx.config.settings;
        if !self.may_expire(settings) || !self.is_dispatching() {
            self.expiry.due = None;
            return;
        }
        // Consumers that an unload disconnects are expected back.
        if self.expiry.due.is_some() || self.persistence.is_flushing() {
            return;
        }
        let now_ms = i64::try_from(ctx.now.wall.0).unwrap_or(i64::MAX);
        let stored = self.cursor().properties().get(UNUSED_SINCE_PROPERTY);
        let since_ms = stored.copied().unwrap_or(now_ms).min(now_ms);
        self.dispatcher
            .set_cursor_property(UNUSED_SINCE_PROPERTY, Some(since_ms));
        let unused = Duration::from_millis(now_ms.abs_diff(since_ms));
        let expires = ctx
            .now
            .instant
            .after(settings.subscription_expiry.saturating_sub(unused));
        let seen_since = *self.expiry.unused_since.get_or_insert(ctx.now.instant);
        self.expiry.due = Some(expires.max(seen_since.after(grace_period(settings))));
    }

    /// Call when a consumer connects, or a pause begins or ends, whatever the settings are.
    pub(super) fn cancel_expiry(&mut self) {
        self.expiry = ExpiryTimer::default();
        self.dispatcher
            .set_cursor_property(UNUSED_SINCE_PROPERTY, None);
    }
}

impl Subscriptions {
    /// Starts deleting the subscription if it has expired. If the topic is being unloaded or the
    /// deletion fails, another grace period follows.
    pub(crate) fn expire_if_due(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        is_ready: bool,
        ctx: &mut Context<'_>,
    ) {
        let due = self.get(name).and_then(|found| found.expiry.due);
        if due.is_none_or(|at| at > ctx.now.instant) {
            return;
        }
        self.with_subscription(ledgers, name, ctx, |subscription, view, _| {
            subscription.expiry = ExpiryTimer::default();
            if is_ready && subscription.may_expire(view.settings) && subscription.is_dispatching() {
                subscription.deletion = Some(SubscriptionDeletion::new(None));
            }
        });
    }

    /// When the next subscription expires or needs its timer started.
    pub(crate) fn next_expiry(&self, ctx: &Context<'_>) -> Option<Instant> {
        let settings = &ctx.config.settings;
        let soon = ctx.now.instant.after(grace_period(settings));
        let expiring = self.iter().filter(|found| found.may_expire(settings));
        expiring.map(|found| found.expiry.due.unwrap_or(soon)).min()
    }
}
