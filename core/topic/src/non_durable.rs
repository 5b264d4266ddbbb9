//! Non-durable subscriptions, as used by readers. They do not prevent trimming, are never persisted
//! and are removed with their last consumer.

use crate::Topic;
use crate::context::Context;
use crate::cursor_persistence::CursorPersistence;
use crate::subscription::Subscription;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::{AddConsumer, InitialPosition};
use hulse_model::Position;
use std::sync::Arc;

impl Topic {
    /// Returns false if the subscription limit is reached.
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

    /// Removes a non-durable subscription without consumers. After a seek it is kept for a while,
    /// so that the client can reconnect at the new position.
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

/// A reader's initial mark-delete position, as in Pulsar. The start entry is included (the client
/// drops what it has already seen), entry -1 means the start of that ledger, and a start past the
/// end falls back to the initial position.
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
