//! The same promise as in [`super::acks`], as a client sees it: what it acknowledged, with the receipt in its hand, does
//! not come again after the house was opened anew. (Within one life of the house a message may be on its way to one
//! client while another acknowledges it; the door sees that case exactly.)

use super::{MessageLocation, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "ack with a receipt undone";

/// Acks whose receipts came, by subscription.
#[derive(Debug, Default)]
pub struct AckReceipts {
    subscriptions: BTreeMap<SubscriptionName, Acked>,
    count: u64,
}

#[derive(Debug, Default)]
struct Acked {
    /// The life in which each was acknowledged first.
    individual: BTreeMap<MessageLocation, u32>,
    /// The last of them, by life: most of what comes lies behind all that an earlier life knew.
    last_individual: BTreeMap<u32, MessageLocation>,
    /// The last message that was acknowledged with all before it, by life.
    cumulative: BTreeMap<u32, MessageLocation>,
    /// It was sent elsewhere once. From here nobody can tell which acks came after that; the door can.
    had_seek: bool,
}

impl AckReceipts {
    /// The receipt for the ack of one message came; `life` is that in which it was sent.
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

    /// The receipt for an ack of everything up to a message came.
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

    /// A client sends the subscription elsewhere.
    pub fn on_seek(&mut self, subscription: &SubscriptionName) {
        self.state_mut(subscription).had_seek = true;
    }

    fn state_mut(&mut self, subscription: &SubscriptionName) -> &mut Acked {
        if !self.subscriptions.contains_key(subscription) {
            self.subscriptions
                .insert(subscription.clone(), Acked::default());
        }
        // Invariant: it was put there.
        self.subscriptions.get_mut(subscription).expect("is there")
    }

    /// A message came, on a connection that was opened in that life of the house.
    ///
    /// # Errors
    /// It was acknowledged and confirmed in an earlier life.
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
                    "{subscription} gets {location} in life {generation}, after the receipt for its ack came in an earlier one"
                ),
            ));
        }
        Ok(())
    }

    /// How many receipts came.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }
}
