//! Deletes a topic that has been inactive for too long, if the settings or a policy ask for it.
//!
//! The time since when it is inactive outlives an unload, and the topic is loaded again to be
//! deleted. It is not stored: after a restart or a change of owner the whole period starts over.
//! A non-persistent topic stays loaded for that time, because it would vanish and leave its schemas.

use super::Lifecycle;
use super::loading::MAINTENANCE_RETRY_AFTER;
use crate::TopicEffect;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::stats::unloaded::Inactivity;
use hulse_model::Instant;

impl Lifecycle {
    /// Tracks since when the topic has been inactive.
    pub(super) fn update_inactivity(&mut self, ctx: &Context<'_>) {
        let Some(loaded) = self.loaded().filter(|loaded| loaded.is_open()) else {
            return;
        };
        let is_inactive = ctx.config.settings.inactive_topics.is_enabled
            && !self.is_kept_when_inactive
            && ctx.admissions.is_empty()
            && loaded.is_inactive(ctx.config);
        let new = Inactivity {
            since: ctx.now.instant,
            reported_at: None,
        };
        let inactivity = self.retained.inactivity().unwrap_or(new);
        self.retained
            .set_inactivity(is_inactive.then_some(inactivity));
    }

    /// When the topic will have been inactive for too long. As in Pulsar, one with entries is also
    /// kept for the retention time.
    pub(super) fn inactivity_end(&self, config: &TopicConfig) -> Option<Instant> {
        let Inactivity { since, reported_at } = self.retained.inactivity()?;
        let settings = &config.settings;
        let mut duration = settings
            .inactive_topics
            .duration_max
            .max(settings.inactive_duration_min);
        if !self.loaded()?.ledgers().entry_ranges().is_empty() {
            duration = duration.max(settings.retention_age?);
        }
        Some(since.after(duration)).max(reported_at.map(|at| at.after(MAINTENANCE_RETRY_AFTER)))
    }

    /// When to delete the topic. Operations in progress complete first.
    pub(super) fn deletion_deadline(&self, config: &TopicConfig) -> Option<Instant> {
        self.inactivity_end(config).filter(|_| self.is_idle())
    }

    pub(super) fn delete_if_inactive(&mut self, ctx: &mut Context<'_>) {
        // The timeout that is being handled may have started an operation.
        self.update_idle_state(ctx);
        if self
            .deletion_deadline(ctx.config)
            .is_some_and(|at| at <= ctx.now.instant)
        {
            // A partition is only its log. A topic also has schemas and policies, so the broker deletes it.
            if ctx.config.name.partition().is_some() {
                self.retained.set_inactivity(None);
                return self.delete_as_inactive(ctx);
            }
            let reported_at = Some(ctx.now.instant);
            let inactivity = self
                .retained
                .inactivity()
                .map(|it| Inactivity { reported_at, ..it });
            self.retained.set_inactivity(inactivity);
            ctx.effects.push(TopicEffect::Inactive);
        }
    }
}
