//! What of its log a topic still needs: the rest may go.

use crate::Topic;
use crate::turn::Turn;
use hulse_events::LogRequest;
use hulse_model::Position;

impl Topic {
    /// What all durable subscriptions have acknowledged on disk is needed by nobody. One that goes back, or a new one
    /// that begins at the first entry, needs it again, as far as it is still there.
    pub(crate) fn trim_where_possible(&mut self, turn: &mut Turn<'_>) {
        self.forget_delays(turn);
        let up_to = self.needed_by_nobody();
        let no_subscription = !self.has_durable() && self.unclaimed_after().is_none();
        if (up_to, no_subscription) != self.trimmed_to {
            let marks = self.subscriptions.values().map(|found| found.cursor.mark());
            if let Some(slowest) = marks.min() {
                self.tally.acked_to(slowest);
            }
            self.trimmed_to = (up_to, no_subscription);
            turn.ask(LogRequest::Trim {
                up_to,
                no_subscription,
            });
            self.make_room(turn);
        }
    }

    /// Up to where all durable subscriptions have acknowledged everything on disk. Where there is none, nobody needs
    /// anything, as in Pulsar: full ledgers go in the end, or a topic that is only published to would fill the disk. What a
    /// dead-letter topic holds is kept for a while until somebody comes for it.
    pub(crate) fn needed_by_nobody(&self) -> Position {
        let slowest = self
            .durable_marks()
            .min()
            .or_else(|| self.unclaimed_after());
        let uncounted = self.uncounted_after().unwrap_or(Position::LATEST);
        slowest.unwrap_or(Position::LATEST).min(uncounted)
    }

    /// Whether anybody has subscribed for good.
    pub(crate) fn has_durable(&self) -> bool {
        self.durable_marks().next().is_some()
    }

    fn durable_marks(&self) -> impl Iterator<Item = Position> {
        let all = self.subscriptions.values();
        let durable = all.filter(|found| found.cursor.is_durable());
        durable.map(|found| found.saving.durable_mark)
    }

    /// Ledgers are gone.
    pub(crate) fn trimmed(&mut self, first: Position, turn: &mut Turn<'_>) {
        self.extent.trimmed(first);
        self.volume.trimmed(first);
        self.tally.trimmed(first);
        self.sealed.retain(|(ledger, _)| *ledger >= first.ledger);
        for subscription in self.subscriptions.values_mut() {
            let before = subscription.cursor.mark();
            subscription.cursor.clamp(&self.extent);
            if subscription.cursor.mark() != before {
                subscription.let_go_to_mark(&self.settings);
            }
            if let Some(seek) = &mut subscription.seek {
                seek.clamp(&self.extent);
            }
        }
        self.settle_all(turn);
    }
}
