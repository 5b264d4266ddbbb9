//! Non-persistent topics: messages go to the consumers available at that instant and are never
//! stored.
//!
//! Admission works as on any topic, but there is no log. Opening only checks that the namespace
//! exists, subscriptions last as long as their consumers, and the epoch as long as the topic. A
//! message without an available consumer is dropped and counted. Acks, seeks and redelivery
//! requests have no effect.

use super::permits::{Disposition, compute_cost};
use super::{Dispatcher, TopicView};
use crate::context::{ClientKey, Context};
use bytes::Bytes;
use hulse_events::{SessionEvent, StoredEntry};
use hulse_model::{Position, WallTime};

/// The position reported to clients for every non-persistent message.
pub(crate) const PLACEHOLDER_POSITION: Position = Position {
    ledger: 0,
    entry: 0,
};

/// The result of dispatching a message to one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DispatchOutcome {
    /// Delivered, or not meant for consumers.
    Handled,
    /// No consumer was available.
    Dropped,
}

impl Dispatcher {
    /// Delivers an entry to the selected consumer, if one is available.
    pub(crate) fn dispatch_non_persistent(
        &mut self,
        entry: &Bytes,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> DispatchOutcome {
        if self.is_replicator {
            return self.replicate_non_persistent(entry, ctx);
        }
        let Some(remaining) = self.filter_non_persistent(entry, view, ctx) else {
            return DispatchOutcome::Handled;
        };
        let Disposition::Deliver(cost) = compute_cost(entry, remaining, self.key_hasher()) else {
            return DispatchOutcome::Handled;
        };
        let owner = self
            .key_shared
            .as_ref()
            .and_then(|keys| keys.owner(cost.hash));
        let chosen = match &self.key_shared {
            Some(_) => owner.filter(|at| {
                let consumer = self.consumers.get(*at);
                consumer.is_some_and(|consumer| consumer.has_capacity_for(entry.len()))
            }),
            None => self.select_consumer(entry.len(), view.settings),
        };
        self.round_robin.end_batch();
        let Some(consumer) = chosen.and_then(|at| self.consumers.get_mut(at)) else {
            return DispatchOutcome::Dropped;
        };
        self.totals.messages_out += u64::from(cost.batch_size);
        self.totals.bytes_out += entry.len() as u64;
        let stored = StoredEntry {
            position: PLACEHOLDER_POSITION,
            body: entry.clone(),
        };
        let deliveries = vec![consumer.debit(stored, cost, 0, ctx.now)];
        let (session, consumer_id) = consumer.client_key;
        ctx.send_event(
            session,
            SessionEvent::Deliver {
                consumer_id,
                deliveries,
            },
        );
        DispatchOutcome::Handled
    }

    /// Counts messages of a non-persistent topic that no consumer could receive.
    pub fn count_dropped(&mut self, messages: u64) {
        self.totals.messages_dropped += messages;
    }

    /// Records the time of an ack, which has no other effect.
    pub fn on_non_persistent_ack(&mut self, client_key: ClientKey, now: WallTime) {
        if let Some(consumer) = self.consumer(client_key) {
            consumer.last.acked = now;
        }
    }
}
