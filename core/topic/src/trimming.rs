//! Determines how much of the log can be trimmed.

use crate::Topic;
use crate::context::Context;
use hulse_events::LogRequest;
use hulse_model::Position;

impl Topic {
    /// Sends the trim position to the log if it has changed. A backward seek or a new subscription
    /// at Earliest moves it back, which protects the entries that still exist.
    pub(crate) fn update_trim_position(&mut self, ctx: &mut Context<'_>) {
        self.delete_acked_buckets(ctx);
        let up_to = self.trim_position();
        let no_subscription =
            !self.has_durable_subscription() && self.dead_letters_retained_after().is_none();
        if (up_to, no_subscription) != self.trimmed_to {
            let positions = self
                .subscriptions
                .values()
                .map(|subscription| subscription.cursor.mark_delete());
            if let Some(slowest) = positions.min() {
                self.message_counts.on_mark_delete(slowest);
            }
            self.trimmed_to = (up_to, no_subscription);
            ctx.send_log_request(LogRequest::Trim {
                up_to,
                no_subscription,
            });
            self.trim_if_disk_full(ctx);
        }
    }

    /// The lowest persisted mark-delete position of the durable subscriptions. Without any,
    /// everything can be trimmed, as in Pulsar; otherwise a topic with only producers would fill
    /// the disk. Dead letters retained for a first subscription and entries needed by deduplication
    /// are excluded.
    pub(crate) fn trim_position(&self) -> Position {
        let slowest = self
            .persisted_mark_deletes()
            .min()
            .or_else(|| self.dead_letters_retained_after());
        let snapshot = self
            .sequence_snapshot_position()
            .unwrap_or(Position::LATEST);
        slowest.unwrap_or(Position::LATEST).min(snapshot)
    }

    pub(crate) fn has_durable_subscription(&self) -> bool {
        self.persisted_mark_deletes().next().is_some()
    }

    fn persisted_mark_deletes(&self) -> impl Iterator<Item = Position> {
        let all = self.subscriptions.values();
        let durable = all.filter(|subscription| subscription.cursor.is_durable());
        durable.map(|subscription| subscription.persistence.persisted_mark_delete)
    }

    /// Updates the state after the log has deleted ledgers.
    pub(crate) fn on_trimmed(&mut self, first: Position, ctx: &mut Context<'_>) {
        self.entry_ranges.on_trimmed(first);
        self.ledger_sizes.on_trimmed(first);
        self.message_counts.on_trimmed(first);
        self.sealed.retain(|(ledger, _)| *ledger >= first.ledger);
        for subscription in self.subscriptions.values_mut() {
            let before = subscription.cursor.mark_delete();
            subscription.cursor.clamp(&self.entry_ranges);
            if subscription.cursor.mark_delete() != before {
                subscription.release_to_mark_delete(&self.settings);
            }
            if let Some(seek) = &mut subscription.seek {
                seek.clamp(&self.entry_ranges);
            }
        }
        self.drive_subscriptions(ctx);
    }
}
