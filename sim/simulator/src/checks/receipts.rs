//! The same promise as in [`super::acks`], as a client sees it: what it acknowledged, with the receipt in its hand, does
//! not come again after the house was opened anew. (Within one life of the house a message may be on its way to one
//! client while another acknowledges it; the door sees that case exactly.)

use super::{MessagePlace, SubscriptionName};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The name of this check.
pub const CHECK: &str = "ack with a receipt undone";

/// Acks whose receipts came, by subscription.
#[derive(Debug, Default)]
pub struct Receipts {
    subscriptions: BTreeMap<SubscriptionName, Acked>,
    count: u64,
}

#[derive(Debug, Default)]
struct Acked {
    /// The life in which each was acknowledged first.
    single: BTreeMap<MessagePlace, u32>,
    /// The last of them, by life: most of what comes lies behind all that an earlier life knew.
    last_single: BTreeMap<u32, MessagePlace>,
    /// The last message that was acknowledged with all before it, by life.
    through: BTreeMap<u32, MessagePlace>,
    /// It was sent elsewhere once. From here nobody can tell which acks came after that; the door can.
    has_moved: bool,
}

impl Receipts {
    /// The receipt for the ack of one message came; `life` is that in which it was sent.
    pub fn confirmed(&mut self, subscription: &SubscriptionName, place: MessagePlace, life: u32) {
        self.count += 1;
        let acked = self.of(subscription);
        acked.single.entry(place).or_insert(life);
        let last = acked.last_single.entry(life).or_insert(place);
        *last = (*last).max(place);
    }

    /// The receipt for an ack of everything up to a message came.
    pub fn confirmed_through(
        &mut self,
        subscription: &SubscriptionName,
        place: MessagePlace,
        life: u32,
    ) {
        self.count += 1;
        let last = self.of(subscription).through.entry(life).or_insert(place);
        *last = (*last).max(place);
    }

    /// A client sends the subscription elsewhere.
    pub fn moves(&mut self, subscription: &SubscriptionName) {
        self.of(subscription).has_moved = true;
    }

    fn of(&mut self, subscription: &SubscriptionName) -> &mut Acked {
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
    pub fn received(
        &self,
        subscription: &SubscriptionName,
        place: MessagePlace,
        life: u32,
    ) -> Result<(), Violation> {
        let acked = self.subscriptions.get(subscription);
        let Some(acked) = acked.filter(|acked| !acked.has_moved) else {
            return Ok(());
        };
        let is_within = |lasts: &BTreeMap<u32, MessagePlace>| {
            let mut earlier = lasts.range(..life);
            earlier.any(|(_, last)| place <= *last)
        };
        let was_single = || acked.single.get(&place).is_some_and(|acked| *acked < life);
        if is_within(&acked.through) || (is_within(&acked.last_single) && was_single()) {
            return Err(Violation::new(
                CHECK,
                format!(
                    "{subscription} gets {place} in life {life}, after the receipt for its ack came in an earlier one"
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
