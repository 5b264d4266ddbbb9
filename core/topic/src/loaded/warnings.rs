//! The warnings that need several components.

use super::LoadedTopic;
use crate::context::Context;
use hulse_cursor::Cursor;
use hulse_events::{AddConsumer, CursorRole};
use hulse_warnings::{Code, Warning};

impl LoadedTopic {
    /// Whether a new subscription with this cursor would never get a stored message.
    pub(super) fn starts_after_messages(&self, cursor: &Cursor) -> bool {
        let from_start = Cursor::at(self.ledgers.entry_ranges().start());
        let first = self.ledgers.first_unacked_message(&from_start);
        first.is_some_and(|first| cursor.is_acked(first))
    }

    /// The warning for a consumer whose new subscription does so. To join a topic that others already
    /// consume is no mistake.
    pub(super) fn warning_of_missed_start(&self, add: &AddConsumer) -> Option<Warning> {
        let is_consumed = self.subscriptions.iter().any(|other| {
            other.role() == CursorRole::User
                && other.cursor().is_durable()
                && !other.dispatcher().has_missed_start()
        });
        (!is_consumed).then(|| {
            Warning::new(Code::LateSubscription)
                .subscription(&add.subscription)
                .client(&add.name, &add.client_version, &add.address)
        })
    }

    fn retains_messages(&self, ctx: &Context<'_>) -> bool {
        !self.backlog.is_trimmed_without_subscription()
            || ctx.config.settings.has_retention
            || self.subscriptions.compaction_subscription().is_some()
    }

    /// Call for a sampled send.
    pub(super) fn inspect_retention(&mut self, ctx: &mut Context<'_>) {
        if !self.retains_messages(ctx) {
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
        if let Some(mut warning) = ctx.shared.warning_of_producer.take() {
            if let Some(producer) = &mut warning.client {
                self.publisher.describe(producer);
            }
            ctx.raise(*warning);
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
