//! Non-durable subscriptions, as used by readers. They do not prevent trimming, are never persisted
//! and are removed with their last consumer.

use super::Subscriptions;
use super::cursor_persistence::CursorPersistence;
use super::latest::leave_unpublished;
use super::state::Subscription;
use crate::compaction::baseline::Baseline;
use crate::context::Context;
use crate::dispatch::resume_point::ResumePoint;
use crate::ledgers::Ledgers;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::{AddConsumer, InitialPosition};
use hulse_model::{Instant, Position};
use std::sync::Arc;

impl Subscriptions {
    /// Returns false if the subscription limit is reached.
    pub(crate) fn create_non_durable(
        &mut self,
        ledgers: &Ledgers,
        add: &AddConsumer,
        ctx: &mut Context<'_>,
    ) -> bool {
        if self.has_too_many_subscriptions(ctx.config) {
            return false;
        }
        let start = add.start.as_ref().map(|(position, _)| *position);
        let mut cursor = Cursor::non_durable(initial_mark_delete(
            start,
            add.initial_position,
            ledgers.entry_ranges(),
        ));
        let point = ResumePoint::after(match (start, add.initial_position) {
            (None, InitialPosition::Earliest) => Position::EARLIEST,
            _ => cursor.mark_delete(),
        });
        cursor.clamp(ledgers.entry_ranges());
        // Expectation: a reader of `hulse-client` that has got every entry resumes beyond the last one.
        if start.is_some_and(|start| start != Position::LATEST) {
            ledgers.leave_whole(&mut cursor);
        } else {
            leave_unpublished(
                &mut cursor,
                ledgers.entry_ranges(),
                ledgers.buffer(),
                ledgers.chunks(),
            );
        }
        if add.read_compacted {
            // The topic's first compaction may come before the reader's first read.
            Baseline::resume(&mut cursor, point.after, ledgers.entry_ranges());
        }
        point.place(&mut cursor, ledgers.entry_ranges(), ledgers.compacted());
        let cursor = cursor.with_string_properties(&add.properties);
        let name: Arc<str> = add.subscription.as_str().into();
        let mut subscription = Subscription::new(
            name.clone(),
            cursor,
            CursorPersistence::non_durable(),
            ctx.config.settings.dispatch_rate_of(&add.subscription),
        );
        subscription.note_skipped_at_start(ledgers.buffer());
        self.load_subscription_filter(&mut subscription, ctx);
        self.by_name.insert(name, Box::new(subscription));
        true
    }

    /// Call after disconnecting all consumers for good.
    pub(crate) fn remove_all_unused_non_durable(&mut self, ctx: &mut Context<'_>) {
        let names = self.by_name.keys();
        let unused = names.filter(|name| self.is_unused_non_durable(name, ctx.now.instant));
        for name in unused.cloned().collect::<Vec<_>>() {
            self.remove_subscription(&name, ctx);
        }
    }

    /// Whether this is a non-durable subscription without consumers. After a seek it is kept for a
    /// while, so that the client can reconnect at the new position.
    pub(crate) fn is_unused_non_durable(&self, name: &str, now: Instant) -> bool {
        self.get(name).is_some_and(|subscription| {
            let waits = subscription.reconnect_deadline.is_some_and(|at| at > now);
            let is_kept = subscription.cursor().is_durable() || subscription.is_replicator();
            !is_kept && subscription.consumers().is_empty() && !waits
        })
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
