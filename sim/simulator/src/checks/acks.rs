//! Checks that a message is never redelivered to a subscription after its ack was confirmed, down
//! to the batch index.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, Delivery};
use hulse_model::{AckSet, Position};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "confirmed ack undone";

/// An ack: subscription, type and message ids.
pub type Ack = (SubscriptionName, AckKind, Vec<AckId>);

/// Confirmed acks, by subscription.
#[derive(Debug, Default)]
pub struct ConfirmedAcks {
    subscriptions: BTreeMap<SubscriptionName, Acked>,
    /// Subscriptions with a seek in progress. Until it completes, it is unknown which acks survive.
    seeking: BTreeSet<SubscriptionName>,
    /// Acks sent without a receipt request. They are durable once their topic is closed.
    sent: Vec<Ack>,
    /// While disk space is low, such acks may be lost: a closing topic tries only once to persist
    /// them.
    disk_is_low: bool,
    confirmed: u64,
}

#[derive(Debug)]
struct Acked {
    /// All entries before this position are acked.
    before: Position,
    /// Individually acked entries: fully (`None`), or except for the indexes in the set.
    entries: BTreeMap<Position, Option<AckSet>>,
}

impl ConfirmedAcks {
    /// Records acks that the broker reported as durable.
    pub fn confirmed(&mut self, subscription: &SubscriptionName, kind: AckKind, ids: &[AckId]) {
        if self.seeking.contains(subscription) {
            return;
        }
        self.confirmed += ids.len() as u64;
        let acked = self
            .subscriptions
            .entry(subscription.clone())
            .or_insert_with(|| Acked {
                before: Position::EARLIEST,
                entries: BTreeMap::new(),
            });
        for id in ids {
            acked.add(id);
            if kind == AckKind::Cumulative && id.position > acked.before {
                acked.before = id.position;
                acked.entries = acked.entries.split_off(&id.position);
            }
        }
    }

    /// Records an ack that requested no receipt.
    pub fn sent(&mut self, ack: Ack) {
        if !self.seeking.contains(&ack.0) && !self.disk_is_low {
            self.sent.push(ack);
        }
    }

    /// Sets whether disk space is low.
    pub fn disk_is_low(&mut self, is_low: bool) {
        self.disk_is_low = is_low;
        self.sent.clear();
    }

    /// Records a clean topic close, which makes all earlier acks durable.
    pub fn on_topic_closed(&mut self, topic: usize) {
        let of_topic = self.sent.extract_if(.., |ack| ack.0.topic == topic);
        for (subscription, kind, ids) in of_topic.collect::<Vec<Ack>>() {
            self.confirmed(&subscription, kind, &ids);
        }
    }

    /// Records the start of a seek, after which acked messages may be redelivered.
    pub fn begin_seek(&mut self, subscription: &SubscriptionName) {
        self.sent.retain(|ack| ack.0 != *subscription);
        self.subscriptions.remove(subscription);
        self.seeking.insert(subscription.clone());
    }

    /// Discards the acks of a subscription that was, or may have been, deleted.
    pub fn on_unsubscribe(&mut self, subscription: &SubscriptionName) {
        self.begin_seek(subscription);
        self.end_seek(subscription);
    }

    /// Discards the confirmed acks of a subscription.
    pub fn forget(&mut self, subscription: &SubscriptionName) {
        self.subscriptions.remove(subscription);
    }

    /// Records that a seek succeeded or failed.
    pub fn end_seek(&mut self, subscription: &SubscriptionName) {
        self.seeking.remove(subscription);
    }

    /// Discards pending seeks and unconfirmed acks.
    pub fn on_broker_exit(&mut self) {
        self.seeking.clear();
        self.sent.clear();
    }

    /// Checks a delivery to the subscription.
    ///
    /// # Errors
    /// The entry contains a message whose ack was confirmed.
    pub fn on_delivery(
        &self,
        subscription: &SubscriptionName,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let again = match self.subscriptions.get(subscription) {
            None => false,
            Some(acked) if delivery.position < acked.before => true,
            Some(acked) => match acked.entries.get(&delivery.position) {
                None => false,
                Some(None) => true,
                Some(Some(unacked)) => !delivery
                    .ack_set
                    .as_ref()
                    .is_some_and(|on_delivery| is_subset(on_delivery, unacked)),
            },
        };
        if !again {
            return Ok(());
        }
        Err(Violation::new(
            CHECK,
            format!(
                "{subscription}: {} (messages {:?}) was redelivered after its ack was confirmed",
                delivery.position, delivery.ack_set
            ),
        ))
    }

    /// How many acks were confirmed.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.confirmed
    }
}

impl Acked {
    fn add(&mut self, id: &AckId) {
        let Some(remaining) = &id.remaining else {
            self.entries.insert(id.position, None);
            return;
        };
        let unacked = self
            .entries
            .entry(id.position)
            .or_insert_with(|| Some(remaining.clone()));
        if let Some(unacked) = unacked {
            unacked.intersect(remaining);
        }
    }
}

fn is_subset(inner: &AckSet, outer: &AckSet) -> bool {
    let mut both = inner.clone();
    both.intersect(outer);
    both == *inner
}
