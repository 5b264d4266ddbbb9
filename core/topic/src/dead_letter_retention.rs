//! What a dead-letter topic holds before anybody has subscribed to it. On other topics nobody needs such messages; here
//! somebody will come to see what went wrong. They are kept as if a subscription had all of them before it: for as long as
//! `hulse.deadLettersKeptMinutes` says or messages live, and within the backlog quota.

use crate::Topic;
use crate::context::Context;
use crate::lookup::is_dead_letter_or_retry_topic;
use hulse_events::LogRequest;
use hulse_model::Position;
use std::time::Duration;

/// A topic that has it is one for dead letters although its name may not say so: the broker has brought some. Its value:
/// the place after which they are kept, once somebody has had those before and is gone (`7:3`); otherwise `true`.
pub(crate) const DEAD_LETTERS_PROPERTY: &str = "hulse.dead-letters";

impl Topic {
    /// The broker comes with dead letters. They wait here for somebody also if the topic has a name of its own; should the
    /// property not be stored, the next ones bring it again.
    pub(crate) fn mark_as_dead_letter_topic(&mut self, ctx: &mut Context<'_>) {
        let is_dead_letter_topic = is_dead_letter_or_retry_topic(&self.name)
            || self.properties.contains_key(DEAD_LETTERS_PROPERTY);
        if !is_dead_letter_topic && !self.is_non_persistent() {
            self.set_dead_letters_property("true".to_owned(), ctx);
            self.update_trim_position(ctx);
        }
    }

    /// The last durable subscription is gone. What lies up to its mark is nobody's any more; the rest waits for the next one.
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

    /// The log is open: from where on it keeps what nobody has had.
    pub(crate) fn restore_dead_letter_retention(&mut self) {
        let position = self.properties.get(DEAD_LETTERS_PROPERTY);
        let position = position.and_then(|value| value.split_once(':'));
        let position = position.and_then(|(ledger, entry)| {
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        });
        self.dead_letters_released_to = position.unwrap_or(Position::EARLIEST);
    }

    /// Entries after this one are kept for whoever subscribes first; `None`: somebody has, or no one is waited for.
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

    /// Entries after this one are waited for: by the durable subscription that is furthest behind, or by the first one.
    pub(crate) fn backlog_start(&self) -> Option<Position> {
        let slowest = self
            .slowest_subscription()
            .map(|(_, mark_delete)| mark_delete);
        slowest.or_else(|| self.dead_letters_retained_after())
    }

    /// How long messages live that nobody acknowledges; zero: for ever.
    pub(crate) fn effective_ttl(&self) -> Duration {
        let ttl = self.settings.message_ttl;
        let retention = self.settings.dead_letter_retention;
        match retention.filter(|_| self.dead_letters_retained_after().is_some()) {
            Some(retention) if ttl.is_zero() => retention,
            Some(retention) => retention.min(ttl),
            None => ttl,
        }
    }

    /// Nobody came for them in time.
    pub(crate) fn release_dead_letters(&mut self, up_to: Position, ctx: &mut Context<'_>) {
        if self
            .dead_letters_retained_after()
            .is_some_and(|after| after < up_to)
        {
            self.dead_letters_released_to = up_to;
            ctx.report(format!(
                "{}: nobody has subscribed to these dead letters: those up to {up_to} may go",
                self.name
            ));
            self.update_trim_position(ctx);
        }
    }
}
