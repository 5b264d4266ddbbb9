//! The messages of a partition that the application has received and not yet answered. All are
//! tracked with an ack timeout; otherwise only chunked ones, whose id does not name every chunk.

use super::Delivery;
use hulse_pulsar_wire::client::MessageId as AckId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Beyond this number, a message whose last attempt timed out gets another.
const EXHAUSTED_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct Unacked {
    /// Each with its deadline.
    messages: BTreeMap<AckId, (Option<Instant>, Arc<Delivery>)>,
    /// Their last attempt timed out. They become dead letters when they return, so that no payload
    /// has to be kept.
    exhausted: BTreeSet<AckId>,
}

impl Unacked {
    pub fn add(&mut self, id: AckId, deadline: Option<Instant>, delivery: Arc<Delivery>) {
        self.messages.insert(id, (deadline, delivery));
    }

    pub fn remove(&mut self, id: AckId) -> Option<Arc<Delivery>> {
        self.exhausted.remove(&id);
        Some(self.messages.remove(&id)?.1)
    }

    pub fn remove_up_to(&mut self, id: AckId) {
        while (self.messages.first_key_value()).is_some_and(|(first, _)| *first <= id) {
            self.messages.pop_first();
        }
    }

    /// Forgets the messages, which can no longer be acknowledged.
    pub fn clear(&mut self) {
        self.messages.clear();
    }

    /// Removes the messages that have timed out, and returns each with its delivery.
    pub fn take_expired(&mut self, now: Instant) -> Vec<(AckId, Arc<Delivery>)> {
        let is_due = |_: &AckId, (deadline, _): &mut (Option<Instant>, _)| {
            deadline.is_some_and(|deadline| deadline <= now)
        };
        let expired = self.messages.extract_if(.., is_due);
        let expired = expired.map(|(id, (_, delivery))| {
            if delivery.is_last_attempt()
                && self.exhausted.insert(id)
                && self.exhausted.len() > EXHAUSTED_MAX
            {
                self.exhausted.pop_first();
            }
            (id, delivery)
        });
        expired.collect()
    }

    pub fn is_exhausted(&self, id: AckId) -> bool {
        self.exhausted.contains(&id)
    }
}
