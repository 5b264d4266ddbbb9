//! The warnings that need several components.

use super::LoadedTopic;
use crate::TopicEffect;
use crate::context::Context;
use crate::subscription::state::Subscription;
use hulse_cursor::Cursor;
use hulse_events::CursorRole;
use hulse_warnings::{Code, Observation, Warning};

impl LoadedTopic {
    /// Whether a new subscription with this cursor would never get a stored message, other than those that
    /// were given up.
    pub(super) fn starts_after_messages(&self, cursor: &Cursor) -> bool {
        let ranges = self.ledgers.entry_ranges();
        let mut from_start = Cursor::at(ranges.start().max(self.unsubscribed_at));
        if let Some(buffer) = self.ledgers.buffer() {
            from_start.ack_unrecorded(ranges, buffer.aborted());
        }
        let first = self.ledgers.first_unacked_message(&from_start);
        first.is_some_and(|first| cursor.is_acked(first))
    }

    /// Call when a subscription was to be created after stored messages. That may have been refused. To
    /// join a topic that others already consume is no mistake.
    pub(super) fn report_missed_start(
        &mut self,
        name: &str,
        warning: Warning,
        ctx: &mut Context<'_>,
    ) {
        if !self.subscriptions.note_missed_start(name) {
            return;
        }
        let is_consumed = self.subscriptions.iter().any(|other| {
            other.role() == CursorRole::User
                && other.cursor().is_durable()
                && !other.dispatcher().has_missed_start()
        });
        // Nothing is stored about the subscriptions that were deleted before this load.
        let may_be_consumed = !self.ledgers.has_written();
        if !is_consumed && !may_be_consumed {
            ctx.raise(warning.subscription(name));
        }
    }

    /// Call when a client or an operator has deleted a subscription.
    pub(super) fn note_unsubscribe(&mut self, removed: &Subscription) {
        if removed.is_durable_user()
            && !removed.dispatcher().has_missed_start()
            && let Some(last) = self.ledgers.entry_ranges().last()
        {
            self.unsubscribed_at = last;
        }
    }

    fn retains_messages(&self, ctx: &Context<'_>) -> bool {
        !self.backlog.is_trimmed_without_subscription()
            || ctx.config.settings.has_retention
            || self.subscriptions.compaction_subscription().is_some()
    }

    /// Call for a sampled send. A topic for live readers needs to retain nothing.
    pub(super) fn inspect_retention(&mut self, ctx: &mut Context<'_>) {
        let has_reader = || {
            self.subscriptions
                .iter()
                .any(|it| !it.cursor().is_durable())
        };
        if !self.retains_messages(ctx) && !has_reader() {
            self.may_warn_of_retention = true;
            ctx.raise(Warning::new(Code::UnretainedMessages));
        }
    }

    /// Call after each input.
    pub(super) fn finish_warnings(&mut self, ctx: &mut Context<'_>) {
        if self.may_warn_of_retention && self.retains_messages(ctx) {
            self.may_warn_of_retention = false;
            ctx.withdraw(Warning::new(Code::UnretainedMessages));
        }
        if std::mem::take(&mut ctx.shared.has_undescribed_producer) {
            self.describe_producers(ctx.effects);
        }
    }

    fn describe_producers(&self, effects: &mut [TopicEffect]) {
        for effect in effects {
            if let TopicEffect::Warning(observation) = effect
                && let Observation::Raised(warning) = &mut **observation
                && warning.code == Code::MixedKeyBatch
                && let Some(producer) = &mut warning.client
            {
                self.publisher.describe(producer);
            }
        }
    }

    /// Call before a deletion disconnects the clients.
    pub(crate) fn report_abandoned_consumers(&self, ctx: &mut Context<'_>) {
        if !ctx.config.allows_auto_creation() {
            for subscription in self.subscriptions.iter() {
                subscription.dispatcher().report_abandoned_consumers(ctx);
            }
        }
    }
}
