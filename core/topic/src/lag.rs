//! Subscription lag, in messages and in time.
//!
//! Lag is computed on demand from the unacknowledged entries, so it is always current.
//! `message_counts` determines which part is estimated.

use crate::delayed_index::DelayedIndex;
use crate::message_counts::{Count, MessageCounts};
use crate::subscription::Subscription;
use crate::{Topic, TopicStats};
use hulse_cursor::EntryRanges;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// Maximum number of unacknowledged ranges examined per subscription. The rest is extrapolated.
pub(crate) const HOLES_MAX: usize = 10_000;

/// The lag of a subscription. Each unacknowledged message is counted in one of the first four
/// fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// Messages that can be delivered now, including those that an entry filter will reject.
    pub deliverable: u64,
    /// Messages waiting for their delivery time.
    pub delayed: u64,
    /// Messages in redelivery backoff or being dead-lettered.
    pub in_backoff: u64,
    /// Messages delivered but not acknowledged.
    pub in_flight: u64,
    /// How many of the messages above are estimated.
    pub estimated: u64,
    /// The first unacknowledged entry and, if known, when it was stored (Unix milliseconds).
    pub oldest: Option<(Position, Option<u64>)>,
    /// An estimate of that time if it is not known exactly.
    pub oldest_estimated_ms: Option<u64>,
}

impl Lag {
    /// The total number of unacknowledged messages.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.deliverable + self.delayed + self.in_backoff + self.in_flight
    }

    /// Time until the backlog is empty at these rates, in messages per second. `None` means never.
    #[must_use]
    pub fn seconds_to_drain(&self, publish_rate: f64, ack_rate: f64) -> Option<f64> {
        match self.messages() {
            0 => Some(0.0),
            messages => {
                (ack_rate > publish_rate).then(|| messages as f64 / (ack_rate - publish_rate))
            }
        }
    }
}

impl TopicStats {
    /// The messages published, and those acknowledged by `subscription`, since an earlier snapshot
    /// of the same topic. The latter is 0 if the subscription did not exist then.
    #[must_use]
    pub fn progress_since(&self, before: &TopicStats, subscription: &str) -> (u64, u64) {
        let lag_of = |stats: &TopicStats| {
            let mut all = stats.subscriptions.iter();
            let found = all.find(|one| one.name == subscription)?;
            Some(found.lag.messages())
        };
        let published = self.messages_in.saturating_sub(before.messages_in);
        let acked = lag_of(before).zip(lag_of(self));
        let acked = acked.map_or(0, |(before, now)| (before + published).saturating_sub(now));
        (published, acked)
    }
}

impl Topic {
    /// Messages due after `delivery_cutoff` (Unix milliseconds) count as delayed.
    pub(crate) fn lag(&self, subscription: &Subscription, delivery_cutoff: u64) -> Lag {
        let delayed_index = self.delayed_index.as_deref();
        subscription.lag(
            &self.entry_ranges,
            &self.message_counts,
            (delayed_index, delivery_cutoff),
        )
    }
}

impl Subscription {
    fn lag(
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
        let delayed = self.delayed_count(delayed_index, delivery_cutoff);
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
}
