//! Internal statistics of one topic: more detailed than `stats`, and too costly for every metrics
//! scrape.

use crate::Topic;
use crate::admin::is_replicated;
use crate::subscription::Subscription;
use hulse_cursor::{EntryRanges, Run};
use hulse_model::Position;

/// Maximum number of acknowledged ranges listed. A cursor may have millions.
const RUNS_MAX: usize = 1000;

/// Internal statistics of a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicDetails {
    /// Number of stored entries.
    pub entries: u64,
    /// Number of appends in flight.
    pub pending_appends: usize,
    /// Subscriptions, sorted by name.
    pub subscriptions: Vec<SubscriptionDetails>,
}

/// Internal statistics of a subscription.
#[derive(Clone, Debug, PartialEq)]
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
    /// Whether a read is in flight.
    pub is_reading: bool,
}

impl Topic {
    /// Returns the current internal statistics.
    #[must_use]
    pub fn details(&self) -> TopicDetails {
        TopicDetails {
            entries: self
                .entry_ranges
                .count(self.entry_ranges.start(), self.entry_ranges.end()),
            pending_appends: self.producers.pending_appends.len(),
            subscriptions: self
                .subscriptions
                .values()
                .map(|subscription| subscription_details(subscription, &self.entry_ranges))
                .collect(),
        }
    }
}

fn subscription_details(
    subscription: &Subscription,
    entry_ranges: &EntryRanges,
) -> SubscriptionDetails {
    let cursor = &subscription.cursor;
    let pairs = cursor.string_properties().iter();
    let read_to = subscription.reader.read_to.max(cursor.mark_delete());
    SubscriptionDetails {
        name: subscription.name.to_string(),
        properties: pairs
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        is_replicated: is_replicated(cursor),
        read_position: entry_ranges
            .next_valid(read_to)
            .unwrap_or_else(|| read_to.after()),
        individually_acked: cursor.acked_runs().take(RUNS_MAX).collect(),
        is_reading: subscription.reader.in_flight.is_some(),
    }
}
