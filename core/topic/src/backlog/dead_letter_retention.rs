//! Retention on dead-letter topics without a subscription. Other topics discard such messages, but
//! dead letters are meant to be inspected later. They are retained like a subscription's backlog,
//! subject to `hulse.deadLettersKeptMinutes`, the message TTL and the backlog quota.

use super::{Backlog, BacklogManager, BacklogView};
use crate::context::Context;
use crate::dispatch::resume_point::ResumePoint;
use crate::properties::TopicProperties;
use crate::subscription::latest::leave_unpublished;
use hulse_cursor::Cursor;
use hulse_events::InitialPosition;
use hulse_events::dead_letter::DEAD_LETTERS_PROPERTY;
use hulse_model::Position;
use std::time::Duration;

impl Backlog {
    /// Restores the dead-letter mark and the retention position after the log is opened.
    pub fn restore_dead_letter_retention(&mut self, properties: &TopicProperties) {
        let value = properties.get(DEAD_LETTERS_PROPERTY);
        self.is_dead_letter_topic |= value.is_some();
        let position = value.and_then(|value| value.split_once(':'));
        let position = position.and_then(|(ledger, entry)| {
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        });
        self.dead_letters_released_to = position.unwrap_or(Position::EARLIEST);
    }
}

impl BacklogView<'_> {
    /// Entries after this position are retained for the first subscription. `None` if a durable
    /// subscription other than a replicator's exists, or dead-letter retention does not apply.
    pub(super) fn dead_letters_retained_after(&self) -> Option<Position> {
        let has_retention = self.config.settings.dead_letter_retention != Some(Duration::ZERO);
        let applies =
            has_retention && self.state.is_dead_letter_topic && !self.config.is_non_persistent();
        let mut subscriptions = self.subscriptions.iter();
        let is_unsubscribed =
            applies && !subscriptions.any(|subscription| subscription.is_durable_user());
        is_unsubscribed.then(|| {
            self.state
                .dead_letters_released_to
                .max(self.ledgers.entry_ranges().start())
        })
    }

    /// The lifetime of unacknowledged messages; zero means unlimited.
    pub(super) fn effective_ttl(&self) -> Duration {
        let ttl = self.config.settings.message_ttl;
        let retention = self.config.settings.dead_letter_retention;
        match retention.filter(|_| self.dead_letters_retained_after().is_some()) {
            Some(retention) if ttl.is_zero() => retention,
            Some(retention) => retention.min(ttl),
            None => ttl,
        }
    }

    /// The cursor of a new durable subscription.
    pub(crate) fn cursor_at(&self, position: InitialPosition) -> Cursor {
        let mut cursor = Cursor::at(match position {
            // A dead-letter topic retains messages for its first subscription. Few clients set an
            // initial position, and the default, Latest, would discard them all unseen.
            InitialPosition::Latest => self
                .dead_letters_retained_after()
                .unwrap_or_else(|| self.ledgers.entry_ranges().end()),
            InitialPosition::Earliest => self.ledgers.entry_ranges().start(),
        });
        if position == InitialPosition::Earliest {
            let (ranges, compacted) = (self.ledgers.entry_ranges(), self.ledgers.compacted());
            ResumePoint::after(Position::EARLIEST).place(&mut cursor, ranges, compacted);
        } else {
            let ledgers = self.ledgers;
            leave_unpublished(
                &mut cursor,
                ledgers.entry_ranges(),
                ledgers.buffer(),
                ledgers.chunks(),
            );
        }
        cursor
    }
}

impl BacklogManager<'_> {
    /// Called for each producer of dead letters, so that topics with custom names also retain
    /// messages. If the property is not persisted, the next such producer after a load sets it again.
    pub(crate) fn mark_as_dead_letter_topic(
        &mut self,
        properties: &mut TopicProperties,
        ctx: &mut Context<'_>,
    ) {
        if !self.state.is_dead_letter_topic && !self.config.is_non_persistent() {
            self.state.is_dead_letter_topic = true;
            properties.set_broker_property(DEAD_LETTERS_PROPERTY, "true".to_owned(), ctx);
            self.update_trim_position(ctx);
        }
    }

    /// When the last durable subscription is deleted, retains only the entries after its
    /// mark-delete position.
    pub(crate) fn retain_dead_letters_after(
        &mut self,
        mark_delete: Position,
        properties: &mut TopicProperties,
        ctx: &mut Context<'_>,
    ) {
        if self
            .view()
            .dead_letters_retained_after()
            .is_some_and(|after| after < mark_delete)
        {
            self.state.dead_letters_released_to = mark_delete;
            properties.set_broker_property(DEAD_LETTERS_PROPERTY, mark_delete.to_string(), ctx);
        }
    }

    /// Stops retaining dead letters that have expired or been evicted.
    pub(super) fn release_dead_letters(&mut self, up_to: Position, ctx: &mut Context<'_>) {
        if self
            .view()
            .dead_letters_retained_after()
            .is_some_and(|after| after < up_to)
        {
            self.state.dead_letters_released_to = up_to;
            ctx.report(format!(
                "{}: the dead-letter topic has no subscription; messages up to {up_to} can now be deleted",
                self.config.name
            ));
            self.update_trim_position(ctx);
        }
    }
}
