//! Counts the unacknowledged messages of a subscription.

use super::Dispatcher;
use crate::Lag;
use crate::ledgers::message_counts::{Count, MessageCounts};
use crate::subscription::delayed_index::DelayedIndex;
use hulse_cursor::{EntryRanges, Run};
use hulse_model::Position;

/// Maximum number of unacknowledged ranges examined per subscription. The rest is extrapolated.
const HOLES_MAX: usize = 10_000;

impl Dispatcher {
    pub fn lag(
        &self,
        entry_ranges: &EntryRanges,
        message_counts: &MessageCounts,
        (delayed_index, delivery_cutoff): (Option<&DelayedIndex>, u64),
    ) -> Lag {
        let mut all = self.messages_after(self.cursor.mark_delete(), entry_ranges, message_counts);
        let in_flight = match self.is_individual_ack_mode() {
            true => self.unacked,
            false => {
                let undelivered =
                    self.messages_after(self.delivered_to(), entry_ranges, message_counts);
                all.estimated = all.estimated.max(undelivered.estimated);
                all.messages.saturating_sub(undelivered.messages)
            }
        };
        // Clients do not batch delayed messages, so entries equal messages.
        let delayed = match self.is_replicator {
            true => 0,
            false => self.delayed_count(delayed_index, delivery_cutoff),
        };
        let in_backoff = self.retried_messages(message_counts);
        let oldest = self
            .cursor
            .next_unacked(entry_ranges, self.cursor.mark_delete());
        let since_ms = oldest.and_then(|oldest| message_counts.store_time_ms(oldest));
        let estimated_ms = oldest.and_then(|oldest| message_counts.estimated_store_time_ms(oldest));
        Lag {
            deliverable: all
                .messages
                .saturating_sub(in_flight + delayed + in_backoff),
            delayed,
            in_backoff,
            in_flight,
            estimated: all.estimated,
            oldest: oldest.map(|oldest| (oldest, since_ms)),
            oldest_estimated_ms: estimated_ms.filter(|_| since_ms.is_none()),
            oldest_sealed_ms: 0,
        }
    }

    /// Number of messages in backoff or being dead-lettered.
    fn retried_messages(&self, message_counts: &MessageCounts) -> u64 {
        let Some(retries) = &self.retries else {
            return 0;
        };
        let (positions, packed) = retries.positions();
        let positions = positions.filter(|position| !self.cursor.is_acked(*position));
        let left = positions.map(|position| {
            let whole = message_counts.count(position.ledger, position.entry, position.entry);
            let size = u32::try_from(whole.messages).unwrap_or(u32::MAX);
            let left = self.cursor.remaining(position);
            left.map_or(size, |left| left.count_within(size))
        });
        packed + left.map(u64::from).sum::<u64>()
    }

    /// The position up to which the active consumer has been sent entries.
    pub(crate) fn delivered_to(&self) -> Position {
        let held = self.reader.buffer.front();
        let read_to = match self.consumers.is_empty() {
            true => self.cursor.mark_delete(),
            false => self.reader.read_to,
        };
        held.map_or(read_to, |first| first.position.before())
    }

    /// Counts the unacknowledged messages after a position.
    fn messages_after(
        &self,
        after: Position,
        entry_ranges: &EntryRanges,
        message_counts: &MessageCounts,
    ) -> Count {
        let mut sum = Count::default();
        let (mut holes, mut entries) = (0, 0);
        let after = after.max(self.cursor.mark_delete());
        for hole in self.cursor.holes_after(entry_ranges, after).take(HOLES_MAX) {
            sum.add(message_counts.count(hole.ledger, hole.first, hole.last));
            entries += (hole.last - hole.first).unsigned_abs() + 1;
            holes += 1;
        }
        if holes == HOLES_MAX && after == self.cursor.mark_delete() {
            let left = self.cursor.backlog(entry_ranges).saturating_sub(entries);
            let estimate = u128::from(left) * u128::from(sum.messages) / u128::from(entries.max(1));
            let estimate = u64::try_from(estimate).unwrap_or(u64::MAX);
            sum.add(Count::estimated(estimate));
        }
        for (position, left) in self.cursor.partially_acked(after).take(HOLES_MAX) {
            let whole = message_counts.count(position.ledger, position.entry, position.entry);
            let size = u32::try_from(whole.messages).unwrap_or(u32::MAX);
            // At least one message remains, even if the estimated batch size is too small.
            let acked = size.saturating_sub(left.count_within(size).max(1));
            sum.messages = sum.messages.saturating_sub(u64::from(acked));
            // The total may be exact while this entry's share is not.
            sum.estimated += whole.estimated;
        }
        sum.estimated = sum.estimated.min(sum.messages);
        sum
    }

    /// The ranges whose message counts are estimated in the lag.
    pub fn estimated_runs<'a>(
        &'a self,
        entry_ranges: &'a EntryRanges,
        message_counts: &'a MessageCounts,
    ) -> impl Iterator<Item = Run> + 'a {
        let holes = |after| self.cursor.holes_after(entry_ranges, after).take(HOLES_MAX);
        let mark_delete = self.cursor.mark_delete();
        // With a single active consumer, lag separates delivered from undelivered entries.
        let held =
            (!self.is_individual_ack_mode()).then(|| holes(self.delivered_to().max(mark_delete)));
        let partly = self.cursor.partially_acked(mark_delete).take(HOLES_MAX);
        let retried = self.retries.iter().flat_map(|found| found.positions().0);
        let retried = retried.filter(|position| !self.cursor.is_acked(*position));
        let single = partly.map(|(position, _)| position);
        let single = single.chain(retried.take(HOLES_MAX)).map(|position| Run {
            ledger: position.ledger,
            first: position.entry,
            last: position.entry,
        });
        let all = holes(mark_delete)
            .chain(held.into_iter().flatten())
            .chain(single);
        all.flat_map(|run| message_counts.estimated_runs(run))
    }
}
