//! Checks that every message delivered to a subscription with a dead-letter policy is eventually
//! acked or dead-lettered, and that it is dead-lettered only after the maximum number of
//! deliveries.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, Delivery};
use hulse_model::{AckSet, Position, TopicName, WallTime};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "acked or dead-lettered";

const MAX_DELIVERIES_PROPERTY: &str = "hulse.dead-letter.max-deliveries";

/// Tracks the messages of all subscriptions with a dead-letter policy.
#[derive(Debug, Default)]
pub struct DeadLetters {
    subscriptions: BTreeMap<SubscriptionName, SubscriptionState>,
    delivery_count: u64,
    /// Unix milliseconds.
    expect_unique_since: u64,
    /// Positions of the dead letters published since `expect_unique_since`.
    positions: BTreeMap<Origin, Position>,
}

#[derive(Debug)]
struct SubscriptionState {
    topic: TopicName,
    deliveries_max: u32,
    entries: BTreeMap<Position, Entry>,
}

#[derive(Debug)]
struct Entry {
    deliveries: u32,
    /// The uuid of a chunked message. Its chunks are dead-lettered together.
    uuid: Option<String>,
    /// Batch indexes that are neither acked nor dead-lettered.
    outstanding: AckSet,
}

impl SubscriptionState {
    /// The entry's delivery count; for a chunk, the maximum over all chunks of its message.
    fn deliveries_of(&self, position: Position) -> Option<u32> {
        let entry = self.entries.get(&position)?;
        let of_message = self.entries.values();
        let others = of_message.filter(|other| other.uuid.is_some() && other.uuid == entry.uuid);
        let max = others.map(|other| other.deliveries).max();
        Some(entry.deliveries.max(max.unwrap_or(0)))
    }
}

impl DeadLetters {
    /// Requires that dead letters published from `at` onward have no duplicates. `None` disables
    /// the check.
    pub fn expect_unique_since(&mut self, at: Option<WallTime>) {
        self.expect_unique_since = at.map_or(u64::MAX, |at| at.0);
        self.positions.clear();
    }

    /// Starts tracking a subscription if its properties set a dead-letter policy.
    pub fn on_subscribe(
        &mut self,
        subscription: &SubscriptionName,
        topic: &TopicName,
        properties: &[(String, String)],
    ) {
        let mut properties = properties.iter();
        let Some((_, max)) = properties.find(|(key, _)| key == MAX_DELIVERIES_PROPERTY) else {
            return;
        };
        let state = SubscriptionState {
            topic: topic.clone(),
            deliveries_max: max.parse().unwrap_or(0),
            entries: BTreeMap::new(),
        };
        self.subscriptions
            .entry(subscription.clone())
            .or_insert(state);
    }

    /// Records a delivery to the subscription.
    pub fn on_delivery(&mut self, subscription: &SubscriptionName, delivery: &Delivery) {
        let Some(state) = self.subscriptions.get_mut(subscription) else {
            return;
        };
        let entry = state.entries.entry(delivery.position).or_insert_with(|| {
            let metadata = metadata_of(&delivery.entry).unwrap_or_default();
            let messages = metadata.num_messages_in_batch.unwrap_or(1);
            let all = || AckSet::full(messages.unsigned_abs());
            Entry {
                deliveries: 0,
                uuid: metadata.uuid,
                outstanding: delivery.ack_set.clone().unwrap_or_else(all),
            }
        });
        entry.deliveries += 1;
    }

    /// Records an ack. Shared and Key_Shared consumers do not ack cumulatively.
    pub fn on_ack(&mut self, subscription: &SubscriptionName, kind: AckKind, ids: &[AckId]) {
        let Some(state) = self.subscriptions.get_mut(subscription) else {
            return;
        };
        for id in ids.iter().filter(|_| kind == AckKind::Individual) {
            if let Some(entry) = state.entries.get_mut(&id.position) {
                match &id.remaining {
                    Some(remaining) => entry.outstanding.intersect(remaining),
                    None => entry.outstanding = AckSet::full(0),
                }
            }
        }
    }

    /// Checks a delivery from a dead-letter topic.
    ///
    /// # Errors
    /// The dead letter has an unknown origin, is premature or is a duplicate.
    pub fn on_dead_letter(&mut self, delivery: &Delivery) -> Result<(), Violation> {
        let metadata = metadata_of(&delivery.entry).unwrap_or_default();
        let published_ms = metadata.publish_time.unwrap_or(0);
        let origin = Origin::from_metadata(&metadata);
        let Some(origin) = origin else {
            let text = format!("{} has no origin properties", delivery.position);
            return Err(Violation::new(CHECK, text));
        };
        let mut all = self.subscriptions.iter_mut();
        let found = all.find(|(name, state)| {
            *name.name == *origin.subscription && state.topic.as_str() == origin.topic
        });
        let found = found.map(|(_, state)| (state.deliveries_of(origin.position), state));
        let Some((Some(deliveries), state)) = found else {
            let text = format!("{origin:?} was never delivered");
            return Err(Violation::new(CHECK, text));
        };
        let max = state.deliveries_max;
        if deliveries < max {
            let text =
                format!("{origin:?} was dead-lettered after {deliveries} of {max} deliveries");
            return Err(Violation::new(CHECK, text));
        }
        if let Some(entry) = state.entries.get_mut(&origin.position) {
            match origin.index {
                Some(index) => entry.outstanding.clear(index),
                None => entry.outstanding = AckSet::full(0),
            }
        }
        self.delivery_count += 1;
        let is_new = published_ms >= self.expect_unique_since;
        let before = is_new.then(|| {
            *self
                .positions
                .entry(origin.clone())
                .or_insert(delivery.position)
        });
        match before.filter(|before| *before != delivery.position) {
            None => Ok(()),
            Some(before) => {
                let text = format!(
                    "{origin:?} is stored at both {before} and {}",
                    delivery.position
                );
                Err(Violation::new("duplicate dead letter", text))
            }
        }
    }

    /// Number of dead-letter deliveries, including redeliveries.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.delivery_count
    }

    /// Call at the end of a run.
    ///
    /// # Errors
    /// A message was neither acked nor dead-lettered.
    pub fn finish(&self) -> Result<(), Violation> {
        for (name, state) in &self.subscriptions {
            let mut entries = state.entries.iter();
            if let Some((position, entry)) =
                entries.find(|(_, entry)| !entry.outstanding.is_empty())
            {
                let text = format!(
                    "{name}: messages {:?} of {position} are neither acked nor dead-lettered \
                     after {} deliveries",
                    entry.outstanding, entry.deliveries
                );
                return Err(Violation::new(CHECK, text));
            }
        }
        Ok(())
    }
}

/// The original message, according to a dead letter's properties.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    topic: String,
    subscription: String,
    position: Position,
    index: Option<u32>,
}

impl Origin {
    fn from_metadata(metadata: &MessageMetadata) -> Option<Origin> {
        let property = |name: &str| {
            let mut pairs = metadata.properties.iter();
            pairs
                .find(|pair| pair.key() == name)
                .map(|pair| pair.value().to_owned())
        };
        let id = property("ORIGIN_MESSAGE_ID")?;
        let mut parts = id.split(':');
        let position = Position::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        Some(Origin {
            topic: property("REAL_TOPIC")?,
            subscription: property("REAL_SUBSCRIPTION")?,
            position,
            // The batch index follows the partition.
            index: parts.nth(1).and_then(|index| index.parse().ok()),
        })
    }
}

fn metadata_of(entry: &[u8]) -> Option<MessageMetadata> {
    let headers = EntryHeaders::parse(entry).ok()?;
    MessageMetadata::decode(headers.metadata).ok()
}
