//! Internal statistics of one topic: more detailed than `stats`, and too costly for every metrics
//! scrape.

use super::Inspector;
use hulse_cursor::Run;
use hulse_model::Position;
use serde::{Deserialize, Serialize};

/// Internal statistics of a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicDetails {
    /// Number of stored entries.
    pub entries: u64,
    /// Number of appends in flight.
    pub pending_appends: usize,
    /// Subscriptions, sorted by name.
    pub subscriptions: Vec<SubscriptionDetails>,
}

/// Internal statistics of a subscription.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubscriptionDetails {
    /// The subscription name.
    pub name: String,
    /// The subscription properties.
    pub properties: Vec<(String, String)>,
    /// Whether the subscription is marked as replicated.
    pub is_replicated: bool,
    /// The entry that is read next.
    pub read_position: Position,
    /// The first thousand individually acknowledged ranges after the mark-delete position.
    pub individually_acked: Vec<Run>,
    /// The number of all such ranges.
    pub acked_ranges: usize,
    /// The size of the cursor's snapshot, if it has such ranges.
    pub acked_ranges_bytes: usize,
    /// Whether a read is in flight.
    pub is_reading: bool,
    /// Whether that read is for redelivery.
    pub is_replaying: bool,
}

impl Inspector<'_> {
    /// Returns the current internal statistics.
    pub(crate) fn details(&self) -> TopicDetails {
        TopicDetails {
            entries: self.ledgers.entry_ranges().count(
                self.ledgers.entry_ranges().start(),
                self.ledgers.entry_ranges().end(),
            ),
            pending_appends: self.publisher.pending_append_count(),
            subscriptions: self
                .subscriptions
                .iter()
                .map(|subscription| {
                    subscription
                        .dispatcher()
                        .details(self.ledgers.entry_ranges())
                })
                .collect(),
        }
    }
}
