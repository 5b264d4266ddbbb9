//! Subscriptions in memory only, which is how readers read: they hold nothing back from being trimmed, are never
//! saved, and vanish with their last consumer.

use crate::Topic;
use crate::context::Context;
use crate::cursor_persistence::CursorPersistence;
use crate::subscription::Subscription;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::{AddConsumer, InitialPosition};
use hulse_model::Position;
use std::sync::Arc;

impl Topic {
    /// Makes a subscription in memory; false if there are too many.
    pub(crate) fn create_non_durable(&mut self, add: &AddConsumer, ctx: &mut Context<'_>) -> bool {
        if self.has_too_many_subscriptions() {
            return false;
        }
        let start = add.start.as_ref().map(|(position, _)| *position);
        let mut cursor = Cursor::non_durable(initial_mark_delete(
            start,
            add.initial_position,
            &self.entry_ranges,
        ));
        cursor.clamp(&self.entry_ranges);
        let cursor = cursor.with_string_properties(&add.properties);
        let name: Arc<str> = add.subscription.as_str().into();
        let mut subscription = Subscription::new(
            name.clone(),
            cursor,
            CursorPersistence::non_durable(),
            self.settings.dispatch_rate_of(&add.subscription),
        );
        self.load_subscription_filter(&mut subscription, ctx);
        self.subscriptions.insert(name, Box::new(subscription));
        true
    }

    /// A subscription in memory is nothing without consumers. One that its own seek has disconnected is kept for a
    /// while: a client comes back to where it wanted to be.
    pub(crate) fn remove_unused_non_durable(&mut self, name: &str, ctx: &mut Context<'_>) {
        let Some(subscription) = self.subscriptions.get(name) else {
            return;
        };
        let waits = subscription
            .reconnect_deadline
            .is_some_and(|at| at > ctx.now.instant);
        if !subscription.cursor.is_durable() && subscription.consumers.is_empty() && !waits {
            self.remove_subscription(name, ctx);
            self.retry_admissions_if_unfenced(name, ctx);
        }
    }
}

/// Where a reader's mark stands, as in Pulsar: a named entry is read again (the client drops what it has had of it),
/// entry -1 means "from the first of that ledger on", beyond the end counts the initial position.
fn initial_mark_delete(
    start: Option<Position>,
    initial: InitialPosition,
    entry_ranges: &EntryRanges,
) -> Position {
    let wanted = match start {
        Some(start) if start.ledger >= 0 && start.entry >= 0 => Some(start.before()),
        other => other,
    };
    match (wanted, initial) {
        (Some(mark_delete), _) if mark_delete <= entry_ranges.end() => mark_delete,
        (_, InitialPosition::Latest) => entry_ranges.end(),
        (_, InitialPosition::Earliest) => entry_ranges.start(),
    }
}
