//! The warnings about where a subscription starts, and about the messages that it loses to policies.

use super::Subscriptions;
use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_model::Position;
use hulse_warnings::{Code, Warning};

impl Subscriptions {
    /// Notes that a subscription was created after stored messages. Returns false if it does not exist.
    pub(crate) fn note_missed_start(&mut self, name: &str) -> bool {
        let Some(subscription) = self.by_name.get_mut(name) else {
            return false;
        };
        subscription.dispatcher.set_missed_start(true);
        true
    }

    /// Call when a seek begins. It chooses the position on purpose, and disconnects the consumers.
    pub(crate) fn withdraw_at_seek(&mut self, name: &str, ctx: &mut Context<'_>) {
        if let Some(subscription) = self.by_name.get_mut(name) {
            subscription.dispatcher.set_missed_start(false);
            for code in [Code::LateSubscription, Code::EndlessBatch] {
                ctx.withdraw(Warning::new(code).subscription(name));
            }
        }
    }

    /// Runs a policy's step that acknowledges entries, and warns if that takes messages.
    pub(crate) fn warn_if_taken<T>(
        &mut self,
        code: Code,
        name: &str,
        ledgers: &Ledgers,
        ctx: &mut Context<'_>,
        step: impl FnOnce(&mut Subscriptions, &mut Context<'_>) -> T,
    ) -> T {
        let before = self.backlog_of(name, ledgers);
        let result = step(self, ctx);
        let after = self.backlog_of(name, ledgers);
        if before.first_message != after.first_message {
            let taken = before.entries.saturating_sub(after.entries);
            ctx.raise(Warning::new(code).subscription(name).count(taken));
        }
        result
    }

    /// Call before a policy deletes a subscription.
    pub(crate) fn warn_of_deleted_backlog(
        &self,
        name: &str,
        ledgers: &Ledgers,
        ctx: &mut Context<'_>,
    ) {
        let backlog = self.backlog_of(name, ledgers);
        if backlog.first_message.is_some() {
            let warning = Warning::new(Code::DeletedBacklog).subscription(name);
            ctx.raise(warning.count(backlog.entries));
        }
    }

    fn backlog_of(&self, name: &str, ledgers: &Ledgers) -> BacklogState {
        let Some(subscription) = self.get(name).filter(|found| found.has_durable_backlog()) else {
            return BacklogState::default();
        };
        BacklogState {
            first_message: ledgers.first_unacked_message(subscription.cursor()),
            entries: subscription.cursor().backlog(ledgers.entry_ranges()),
        }
    }
}

#[derive(Default)]
struct BacklogState {
    /// `None` also if only markers are left.
    first_message: Option<Position>,
    entries: u64,
}
