//! REDELIVER_UNACKNOWLEDGED_MESSAGES: Shared and Key_Shared replay what the consumer holds, the others begin again after the mark.

use crate::TopicSettings;
use crate::context::ClientKey;
use crate::subscription::Subscription;
use hulse_model::{Instant, Position};

impl Subscription {
    /// A consumer wants entries again: the named ones, or (none named, or of the other types) all that are not acknowledged.
    /// No permits are given back: the client grants anew what it threw away.
    pub fn redeliver(
        &mut self,
        client_key: ClientKey,
        positions: &[Position],
        epoch: Option<u64>,
        settings: &TopicSettings,
        now: Instant,
    ) {
        if self.is_individual_ack_mode() {
            if let Some(at) = self.index_of(client_key) {
                self.redeliver_pending(at, positions, settings, now);
            }
            return;
        }
        let is_active = self.active.client_key == Some(client_key);
        let Some(consumer) = self.consumer(client_key) else {
            return;
        };
        // Expectation: a client counts its epoch up with each request and drops messages of older epochs.
        if epoch < consumer.epoch && epoch.is_some() {
            return;
        }
        consumer.epoch = epoch.or(consumer.epoch);
        if is_active {
            self.rewind();
        }
    }
}
