//! Retention on dead-letter topics without a subscription. Other topics discard such messages, but
//! dead letters are meant to be inspected later. They are retained like a subscription's backlog,
//! subject to `hulse.deadLettersKeptMinutes`, the message TTL and the backlog quota.

use crate::Topic;
use crate::context::Context;
use crate::lookup::is_dead_letter_or_retry_topic;
use hulse_events::LogRequest;
use hulse_model::Position;
use std::time::Duration;

/// Marks a topic that the broker has sent dead letters to, whatever its name. The value is `true`,
/// or the position after which entries are retained (`7:3`) if a deleted subscription consumed the
/// earlier ones.
pub(crate) const DEAD_LETTERS_PROPERTY: &str = "hulse.dead-letters";

impl Topic {
    /// Called when the broker's dead-letter producer connects, so that topics with custom names
    /// also retain messages. If the property is not persisted, later dead letters set it again.
    pub(crate) fn mark_as_dead_letter_topic(&mut self, ctx: &mut Context<'_>) {
        let is_dead_letter_topic = is_dead_letter_or_retry_topic(&self.name)
            || self.properties.contains_key(DEAD_LETTERS_PROPERTY);
        if !is_dead_letter_topic && !self.is_non_persistent() {
            self.set_dead_letters_property("true".to_owned(), ctx);
            self.update_trim_position(ctx);
        }
    }

    /// When the last durable subscription is deleted, retains only the entries after its
    /// mark-delete position.
    pub(crate) fn retain_dead_letters_after(
        &mut self,
        mark_delete: Position,
        ctx: &mut Context<'_>,
    ) {
        if self
            .dead_letters_retained_after()
            .is_some_and(|after| after < mark_delete)
        {
            self.dead_letters_released_to = mark_delete;
            self.set_dead_letters_property(mark_delete.to_string(), ctx);
        }
    }

    fn set_dead_letters_property(&mut self, value: String, ctx: &mut Context<'_>) {
        self.properties
            .insert(DEAD_LETTERS_PROPERTY.to_owned(), value.clone());
        let op_id = ctx.next_op_id();
        let changes = vec![(DEAD_LETTERS_PROPERTY.to_owned(), Some(value))];
        ctx.send_log_request(LogRequest::SetProperties { op_id, changes });
    }

    /// Restores the retention position from the properties after the log is opened.
    pub(crate) fn restore_dead_letter_retention(&mut self) {
        let position = self.properties.get(DEAD_LETTERS_PROPERTY);
        let position = position.and_then(|value| value.split_once(':'));
        let position = position.and_then(|(ledger, entry)| {
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        });
        self.dead_letters_released_to = position.unwrap_or(Position::EARLIEST);
    }

    /// Entries after this position are retained for the first subscription. `None` if a durable
    /// subscription exists or dead-letter retention does not apply.
    pub(crate) fn dead_letters_retained_after(&self) -> Option<Position> {
        let has_retention = self.settings.dead_letter_retention != Some(Duration::ZERO);
        let is_dead_letter_topic = is_dead_letter_or_retry_topic(&self.name)
            || self.properties.contains_key(DEAD_LETTERS_PROPERTY);
        let applies = has_retention && is_dead_letter_topic && !self.is_non_persistent();
        let mut subscriptions = self.subscriptions.values();
        let is_unsubscribed =
            applies && !subscriptions.any(|subscription| subscription.cursor.is_durable());
        is_unsubscribed.then(|| self.dead_letters_released_to.max(self.entry_ranges.start()))
    }

    /// The position after which the backlog starts, for the slowest durable subscription or for
    /// retained dead letters.
    pub(crate) fn backlog_start(&self) -> Option<Position> {
        let slowest = self
            .slowest_subscription()
            .map(|(_, mark_delete)| mark_delete);
        slowest.or_else(|| self.dead_letters_retained_after())
    }

    /// The lifetime of unacknowledged messages; zero means unlimited.
    pub(crate) fn effective_ttl(&self) -> Duration {
        let ttl = self.settings.message_ttl;
        let retention = self.settings.dead_letter_retention;
        match retention.filter(|_| self.dead_letters_retained_after().is_some()) {
            Some(retention) if ttl.is_zero() => retention,
            Some(retention) => retention.min(ttl),
            None => ttl,
        }
    }

    /// Stops retaining dead letters that have expired or been evicted.
    pub(crate) fn release_dead_letters(&mut self, up_to: Position, ctx: &mut Context<'_>) {
        if self
            .dead_letters_retained_after()
            .is_some_and(|after| after < up_to)
        {
            self.dead_letters_released_to = up_to;
            ctx.report(format!(
                "{}: the dead-letter topic has no subscription; messages up to {up_to} can now be deleted",
                self.name
            ));
            self.update_trim_position(ctx);
        }
    }
}
