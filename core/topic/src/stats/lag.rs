//! Subscription lag, in messages and in time.
//!
//! Lag is computed on demand from the unacknowledged entries, so it is always current.
//! `message_counts` determines which part is estimated.

use super::Inspector;
use super::snapshot::TopicStats;
use crate::subscription::state::Subscription;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// The lag of a subscription. Each unacknowledged message is counted in one of the first four
/// fields. A chunked message counts once, from its last chunk on, and a marker not at all.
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
    /// The first unacknowledged message and, if known, when it was stored (Unix milliseconds).
    pub oldest: Option<(Position, Option<u64>)>,
    /// An estimate of that time if it is not known exactly.
    pub oldest_estimated_ms: Option<u64>,
    /// Without either, when the entry's ledger was sealed; otherwise 0.
    pub oldest_sealed_ms: u64,
    /// For Pulsar's statistics: the delayed chunks that `delayed` leaves out.
    #[serde(default)]
    pub delayed_chunks: u64,
    /// For Pulsar's statistics: like `oldest`, if the backlog begins with a marker or an earlier chunk.
    #[serde(default)]
    pub older_entry: Option<(Position, Option<u64>)>,
}

impl Lag {
    /// The total number of unacknowledged messages.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.deliverable + self.delayed + self.in_backoff + self.in_flight
    }

    /// The entries that wait for their delivery time.
    #[must_use]
    pub fn delayed_entries(&self) -> u64 {
        self.delayed + self.delayed_chunks
    }

    /// The first unacknowledged entry and, if known, when it was stored (Unix milliseconds).
    #[must_use]
    pub fn oldest_entry(&self) -> Option<(Position, Option<u64>)> {
        self.older_entry.or(self.oldest)
    }

    /// When that entry was stored, or else an estimate.
    #[must_use]
    pub fn oldest_entry_millis(&self) -> Option<u64> {
        let (_, stored_ms) = self.oldest_entry()?;
        stored_ms.or(self.oldest_estimated_ms)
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
    /// The messages stored, counted as in a [`Lag`].
    #[must_use]
    pub fn whole_messages_in(&self) -> u64 {
        self.messages_in.saturating_sub(self.earlier_chunks_in)
    }

    /// The messages published, and those acknowledged by `subscription`, since an earlier snapshot
    /// of the same topic. The latter is 0 if the subscription did not exist then.
    #[must_use]
    pub fn progress_since(&self, before: &TopicStats, subscription: &str) -> (u64, u64) {
        let lag_of = |stats: &TopicStats| {
            let mut all = stats.subscriptions.iter();
            let found = all.find(|one| one.name == subscription)?;
            Some(found.lag.messages())
        };
        let published = self
            .whole_messages_in()
            .saturating_sub(before.whole_messages_in());
        let acked = lag_of(before).zip(lag_of(self));
        let acked = acked.map_or(0, |(before, now)| (before + published).saturating_sub(now));
        (published, acked)
    }
}

impl Inspector<'_> {
    /// Messages due after `delivery_cutoff` (Unix milliseconds) count as delayed.
    pub(super) fn lag(&self, subscription: &Subscription, delivery_cutoff: u64) -> Lag {
        let delayed_index = self.subscriptions.delayed_index();
        let mut lag = subscription
            .dispatcher()
            .lag(self.ledgers, delayed_index, delivery_cutoff);
        if let (Some((oldest, None)), None) = (lag.oldest, lag.oldest_estimated_ms) {
            lag.oldest_sealed_ms = self.ledgers.sealed_at_ms(oldest.ledger).unwrap_or(0);
        }
        lag
    }
}
