//! What of its log a topic still needs: the rest may go.

use crate::Topic;
use crate::context::Context;
use hulse_events::LogRequest;
use hulse_model::Position;

impl Topic {
    /// What all durable subscriptions have acknowledged on disk is needed by nobody. One that goes back, or a new one
    /// that begins at the first entry, needs it again, as far as it is still there.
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

    /// Up to where all durable subscriptions have acknowledged everything on disk. Where there is none, nobody needs
    /// anything, as in Pulsar: full ledgers go in the end, or a topic that is only published to would fill the disk. What a
    /// dead-letter topic holds is kept for a while until somebody comes for it.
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

    /// Whether anybody has subscribed for good.
    pub(crate) fn has_durable_subscription(&self) -> bool {
        self.persisted_mark_deletes().next().is_some()
    }

    fn persisted_mark_deletes(&self) -> impl Iterator<Item = Position> {
        let all = self.subscriptions.values();
        let durable = all.filter(|subscription| subscription.cursor.is_durable());
        durable.map(|subscription| subscription.persistence.persisted_mark_delete)
    }

    /// Ledgers are gone.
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
