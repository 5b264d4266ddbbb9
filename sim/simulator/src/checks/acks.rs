//! No confirmed ack is undone: what was acknowledged, and the ack confirmed, is never delivered to that subscription
//! again, batch index included.

use super::SubscriptionName;
use crate::violation::Violation;
use hulse_events::{AckId, AckKind, Delivery};
use hulse_model::{AckSet, Position};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this check.
pub const CHECK: &str = "confirmed ack undone";

/// By whom, and what.
pub type Ack = (SubscriptionName, AckKind, Vec<AckId>);

/// What is acknowledged and confirmed, by subscription.
#[derive(Debug, Default)]
pub struct ConfirmedAcks {
    subscriptions: BTreeMap<SubscriptionName, Acked>,
    /// Subscriptions that are on their way elsewhere: until they are there, nobody knows which acks will be left.
    seeking: BTreeSet<SubscriptionName>,
    /// Acks that nobody wanted a receipt for: they are on disk when their topic is closed.
    sent: Vec<Ack>,
    /// The disk may refuse some of them. A topic tries once before it is closed.
    disk_is_low: bool,
    confirmed: u64,
}

#[derive(Debug)]
struct Acked {
    /// Everything before this.
    before: Position,
    /// Of these entries everything (`None`), or everything but what is in the set.
    entries: BTreeMap<Position, Option<AckSet>>,
}

impl ConfirmedAcks {
    /// Acks are on disk, it is said.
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

    /// An ack went in for which nobody wants a receipt.
    pub fn sent(&mut self, ack: Ack) {
        if !self.seeking.contains(&ack.0) && !self.disk_is_low {
            self.sent.push(ack);
        }
    }

    /// Others have filled the disk, or made room again.
    pub fn disk_is_low(&mut self, is_low: bool) {
        self.disk_is_low = is_low;
        self.sent.clear();
    }

    /// A topic was closed in good order: whatever went in before that is on disk.
    pub fn on_topic_closed(&mut self, topic: usize) {
        let of_topic = self.sent.extract_if(.., |ack| ack.0.topic == topic);
        for (subscription, kind, ids) in of_topic.collect::<Vec<Ack>>() {
            self.confirmed(&subscription, kind, &ids);
        }
    }

    /// Somebody sends the subscription elsewhere: what was acknowledged may come again.
    pub fn begin_seek(&mut self, subscription: &SubscriptionName) {
        self.sent.retain(|ack| ack.0 != *subscription);
        self.subscriptions.remove(subscription);
        self.seeking.insert(subscription.clone());
    }

    /// It is gone, and what was acknowledged means nothing any more; or nobody knows.
    pub fn on_unsubscribe(&mut self, subscription: &SubscriptionName) {
        self.begin_seek(subscription);
        self.end_seek(subscription);
    }

    /// It is there, or stayed where it was.
    pub fn end_seek(&mut self, subscription: &SubscriptionName) {
        self.seeking.remove(subscription);
    }

    /// The house has died: whoever was on the way is somewhere.
    pub fn on_broker_exit(&mut self) {
        self.seeking.clear();
        self.sent.clear();
    }

    /// An entry is on its way to a consumer of the subscription.
    ///
    /// # Errors
    /// It holds a message whose ack was confirmed.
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
                "{subscription} is sent {} (messages {:?}) again after its ack was confirmed",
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
