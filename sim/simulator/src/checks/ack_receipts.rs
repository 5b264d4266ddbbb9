//! The invariant of [`super::acks`] as a client sees it: a message with an ack receipt is not
//! redelivered after a broker restart. Within one broker generation, a delivery to one client can
//! race with another's ack; the shard checker covers that case.

use super::{MessageLocation, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "ack with a receipt undone";

/// Acks with a receipt, by subscription.
#[derive(Debug, Default)]
pub struct AckReceipts {
    subscriptions: BTreeMap<SubscriptionName, Acked>,
    count: u64,
}

#[derive(Debug, Default)]
struct Acked {
    /// The broker generation in which each message was first acked.
    individual: BTreeMap<MessageLocation, u32>,
    /// The highest individual ack of each generation. Most deliveries come after all of these,
    /// which saves a lookup.
    last_individual: BTreeMap<u32, MessageLocation>,
    /// The highest cumulative ack of each generation.
    cumulative: BTreeMap<u32, MessageLocation>,
    /// A seek occurred. Only the shard checker can tell which acks came after it.
    had_seek: bool,
}

impl AckReceipts {
    /// Records the receipt for an individual ack that was sent in `generation`.
    pub fn confirm_individual(
        &mut self,
        subscription: &SubscriptionName,
        location: MessageLocation,
        generation: u32,
    ) {
        self.count += 1;
        let acked = self.state_mut(subscription);
        acked.individual.entry(location).or_insert(generation);
        let last = acked.last_individual.entry(generation).or_insert(location);
        *last = (*last).max(location);
    }

    /// Records the receipt for a cumulative ack.
    pub fn confirm_cumulative(
        &mut self,
        subscription: &SubscriptionName,
        location: MessageLocation,
        generation: u32,
    ) {
        self.count += 1;
        let last = self
            .state_mut(subscription)
            .cumulative
            .entry(generation)
            .or_insert(location);
        *last = (*last).max(location);
    }

    /// Records a seek, which disables this check for the subscription.
    pub fn on_seek(&mut self, subscription: &SubscriptionName) {
        self.state_mut(subscription).had_seek = true;
    }

    fn state_mut(&mut self, subscription: &SubscriptionName) -> &mut Acked {
        if !self.subscriptions.contains_key(subscription) {
            self.subscriptions
                .insert(subscription.clone(), Acked::default());
        }
        // Invariant: inserted above.
        self.subscriptions
            .get_mut(subscription)
            .expect("inserted above")
    }

    /// Checks a message received on a connection opened in `generation`.
    ///
    /// # Errors
    /// Its ack was confirmed in an earlier generation.
    pub fn on_receive(
        &self,
        subscription: &SubscriptionName,
        location: MessageLocation,
        generation: u32,
    ) -> Result<(), Violation> {
        let acked = self.subscriptions.get(subscription);
        let Some(acked) = acked.filter(|acked| !acked.had_seek) else {
            return Ok(());
        };
        let is_within = |lasts: &BTreeMap<u32, MessageLocation>| {
            let mut earlier = lasts.range(..generation);
            earlier.any(|(_, last)| location <= *last)
        };
        let was_acked_individually = || {
            acked
                .individual
                .get(&location)
                .is_some_and(|acked| *acked < generation)
        };
        if is_within(&acked.cumulative)
            || (is_within(&acked.last_individual) && was_acked_individually())
        {
            return Err(Violation::new(
                CHECK,
                format!(
                    "{subscription} received {location} in broker generation {generation}, but its ack \
                     was confirmed in an earlier one"
                ),
            ));
        }
        Ok(())
    }

    /// Number of ack receipts.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }
}
