//! REDELIVER_UNACKNOWLEDGED_MESSAGES: Shared and Key_Shared replay the consumer's pending acks;
//! Exclusive and Failover rewind to the mark-delete position.

use super::Dispatcher;
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_model::{Instant, Position};

impl Dispatcher {
    /// Redelivers `positions`, or all unacknowledged entries if it is empty or the type is
    /// Exclusive or Failover. Permits are not refunded: the client grants new ones for the messages
    /// it discarded.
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
        // Expectation: a client increments its epoch with each request and drops messages from
        // older epochs.
        if epoch < consumer.epoch && epoch.is_some() {
            return;
        }
        consumer.epoch = epoch.or(consumer.epoch);
        if is_active {
            self.rewind();
        }
    }
}
