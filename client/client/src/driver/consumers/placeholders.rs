//! Keeps a Shared subscription of Apache Pulsar from losing its last consumer while that subscribes
//! again.
//!
//! When the first consumer returns, the broker forgets what it has to redeliver and goes back instead.
//! If a redelivery is still being read, it goes back only after the next message has been published.
//! So a consumer without permits takes the partition's place for that time.

use super::State;
use crate::SubscriptionType;
use hulse_model::ConsumerId;
use hulse_pulsar_wire::client::{ClientRequest, Subscribe};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

/// Above the ids of the partitions' consumers.
const FIRST_ID: ConsumerId = 1 << 62;

/// By the id of the partition.
#[derive(Default)]
pub(super) struct Placeholders(BTreeMap<ConsumerId, Placeholder>);

struct Placeholder {
    id: ConsumerId,
    is_answered: bool,
}

impl Placeholders {
    /// Notes a response to SUBSCRIBE. A refusal, such as for the number of consumers, counts too.
    pub fn note_answer(&mut self, id: ConsumerId) {
        if id >= FIRST_ID {
            (self.0.values_mut()).for_each(|it| it.is_answered |= it.id == id);
        }
    }
}

impl State {
    /// Whether a partition may subscribe again. If not, its placeholder is on its way.
    pub(super) fn hold_place(&mut self, id: ConsumerId) -> bool {
        let slot = self.consumers.slots.get(&id).filter(|it| {
            it.partition.options.subscription_type == SubscriptionType::Shared
                && !it.partition.is_on_hulse.load(Relaxed)
        });
        let Some(slot) = slot else { return true };
        if let Some(placeholder) = self.consumers.placeholders.0.get(&id) {
            return placeholder.is_answered;
        }
        let options = Subscribe {
            must_exist: true,
            ..slot.options.clone()
        };
        let consumer_id = FIRST_ID + self.next_token();
        let placeholder = Placeholder {
            id: consumer_id,
            is_answered: false,
        };
        self.consumers.placeholders.0.insert(id, placeholder);
        let request = ClientRequest::Subscribe(Subscribe {
            consumer_id,
            ..options
        });
        self.pool.request(self.now, request);
        false
    }

    /// Closes the partition's placeholder, if it has one.
    pub(super) fn release_place(&mut self, id: ConsumerId) {
        if let Some(placeholder) = self.consumers.placeholders.0.remove(&id) {
            (self.pool).request(self.now, ClientRequest::CloseConsumer(placeholder.id));
        }
    }
}
