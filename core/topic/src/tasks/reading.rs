//! Tasks that look at single entries.

use super::unreadable;
use crate::Topic;
use crate::consumers::is_reserved;
use crate::newcomers::{WaitsFor, Wish};
use crate::subscription::{Subscription, View};
use crate::turn::{Asker, Quest, Turn, refusal};
use hulse_cursor::Cursor;
use hulse_events::{LogError, LogRequest, RefusalCode, StoredEntry, TaskResult, TopicTask, Which};
use hulse_model::Position;

impl Topic {
    pub(super) fn read_for(&mut self, asker: Asker, which: Which, turn: &mut Turn<'_>) {
        let count = self.extent.count(self.extent.start(), self.extent.end());
        let start = self.extent.start();
        let position = match which {
            Which::At(position) => Some(position).filter(|at| self.extent.contains(*at)),
            Which::FromFirst(n) => {
                let n = n.clamp(1, count.max(1));
                self.extent.nth_after(start, n - 1)
            }
            Which::FromLast(n) => {
                let before = count.checked_sub(n.max(1));
                before.and_then(|before| self.extent.nth_after(start, before))
            }
            Which::Unacked { subscription, n } => {
                let Some(found) = self.subscriptions.get(subscription.as_str()) else {
                    return self.peek_first(asker, subscription, n, turn);
                };
                let view = self.view();
                (n > 0)
                    .then(|| found.nth_unacked(Some(n), &view))
                    .flatten()
                    .filter(|_| found.cursor.backlog(&self.extent) >= n)
            }
        };
        let Some(position) = position else {
            return asker.end_task(Ok(TaskResult::Entry(None)), turn);
        };
        let ticket = turn.ticket();
        turn.errands.quests.insert(ticket, Quest::Entry(asker));
        let positions = vec![position];
        turn.ask(LogRequest::ReadAt { ticket, positions });
    }

    /// Expectation: who looks into a subscription that is not there makes it (Pulsar's `findOrCreateSubscription`).
    fn peek_first(&mut self, asker: Asker, subscription: String, n: u64, turn: &mut Turn<'_>) {
        let allowed = self.settings.auto_create_subscriptions && !is_reserved(&subscription);
        let cursor = Cursor::at(self.extent.start());
        if !allowed || !self.create_subscription_at(&subscription, cursor, turn) {
            let text = format!(
                "Subscription {subscription} not found for topic {}",
                self.name
            );
            return asker.end_task(Err(refusal(RefusalCode::SubscriptionNotFound, text)), turn);
        }
        let waits_for = WaitsFor::Subscription(subscription.clone());
        let task = Box::new(TopicTask::Read(Which::Unacked { subscription, n }));
        let request_id = asker.request_id;
        let wish = Wish::Task {
            request_id,
            task,
            since: turn.now.moment,
        };
        self.wait(asker.seat.0, wish, waits_for, turn);
    }

    /// The entry that a task asked for was read, or is not there any more.
    pub(crate) fn entry_read(
        asker: Asker,
        result: Result<Vec<StoredEntry>, LogError>,
        turn: &mut Turn<'_>,
    ) {
        let result = match result {
            Ok(entries) => Ok(TaskResult::Entry(entries.into_iter().next())),
            Err(error) => Err(unreadable(&error)),
        };
        asker.end_task(result, turn);
    }
}

impl Subscription {
    /// The nth entry (from 1) that is not acknowledged, or the last one there is; for `None` the last of the topic.
    pub(super) fn nth_unacked(&self, n: Option<u64>, view: &View<'_>) -> Option<Position> {
        let Some(n) = n else {
            return view.extent.last();
        };
        let mut left = n;
        let mut last = None;
        for hole in self.cursor.holes(view.extent) {
            if left == 0 {
                break;
            }
            let size = (hole.last - hole.first).unsigned_abs() + 1;
            let taken = left.min(size);
            left -= taken;
            let offset = i64::try_from(taken - 1).unwrap_or(i64::MAX);
            let entry = hole.first.saturating_add(offset);
            last = Some(Position::new(hole.ledger, entry));
        }
        last
    }
}
