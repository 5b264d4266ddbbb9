//! What somebody may see who looks at one topic closely: more than `stats`, and too much for every page of metrics.

use crate::Topic;
use crate::admin::is_replicated;
use crate::subscription::Subscription;
use hulse_cursor::{EntryRanges, Run};
use hulse_model::Position;

/// Runs of acknowledged entries that are listed; there may be millions.
const RUNS_MAX: usize = 1000;

/// A topic seen closely.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicDetails {
    /// Entries that are there.
    pub entries: u64,
    /// Appends under way.
    pub pending_appends: usize,
    /// By name.
    pub subscriptions: Vec<SubscriptionDetails>,
}

/// A subscription seen closely.
#[derive(Clone, Debug, PartialEq)]
pub struct SubscriptionDetails {
    /// Its name.
    pub name: String,
    /// Its own key-value pairs.
    pub properties: Vec<(String, String)>,
    /// Somebody wants it to be replicated.
    pub is_replicated: bool,
    /// The entry that is read next.
    pub read_position: Position,
    /// The runs of entries acknowledged ahead of the mark, the first thousand.
    pub individually_acked: Vec<Run>,
    /// A read for it is under way.
    pub is_reading: bool,
}

impl Topic {
    /// The topic as it is now, closely.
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
