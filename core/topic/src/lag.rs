//! Lag: how far a subscription is behind, in messages and in time.
//!
//! Worked out from what is not acknowledged whenever somebody looks, so it is true at that moment. `tally` says what of it
//! is guessed.

use crate::delayed_index::DelayedIndex;
use crate::message_counts::{Count, MessageCounts};
use crate::subscription::Subscription;
use crate::{Topic, TopicStats};
use hulse_cursor::EntryRanges;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// Runs of entries that are looked at for one subscription; what lies behind them counts as they do.
pub(crate) const HOLES_MAX: usize = 10_000;

/// How far a subscription is behind. Every message that it has not acknowledged is in one of the first four.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// Messages that whoever has permits can get now. Those that an entry filter will leave out are among them.
    pub deliverable: u64,
    /// Messages that wait for the time they name.
    pub delayed: u64,
    /// Messages that rest after they were given back, or are on their way to the dead-letter topic.
    pub in_backoff: u64,
    /// Messages that consumers have and have not acknowledged.
    pub in_flight: u64,
    /// How many of all these are guessed.
    pub estimated: u64,
    /// The first entry that is not acknowledged, and when it was stored, milliseconds since 1970, if that is known.
    pub oldest: Option<(Position, Option<u64>)>,
    /// Where that is not known: when it was stored about, if that is.
    pub oldest_estimated_ms: Option<u64>,
}

impl Lag {
    /// Everything that is not acknowledged.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.deliverable + self.delayed + self.in_backoff + self.in_flight
    }

    /// Until nothing is left, if so many messages go on coming and being acknowledged each second. `None`: never.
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
    /// Messages that came since an earlier look at the same topic, and those that a subscription has acknowledged since. A
    /// subscription that was not there then has acknowledged none.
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
    /// `due_until`: messages for a later time, milliseconds since 1970, are not due yet.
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
        // Clients send messages that name a time one by one.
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

    /// Messages of entries that nobody gets now because they were given back.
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

    /// Where the active consumer is.
    pub(crate) fn delivered_to(&self) -> Position {
        let held = self.reader.buffer.front();
        let read_to = match self.consumers.is_empty() {
            true => self.cursor.mark_delete(),
            false => self.reader.read_to,
        };
        held.map_or(read_to, |first| first.position.before())
    }

    /// Messages in entries after a position that are not acknowledged.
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
            // Something is left of it, also where the guess is too small for that.
            let acked = size.saturating_sub(left.count_within(size).max(1));
            sum.messages = sum.messages.saturating_sub(u64::from(acked));
            // The sum may be known, and not what this one has of it.
            sum.estimated += whole.estimated;
        }
        sum.estimated = sum.estimated.min(sum.messages);
        sum
    }
}
