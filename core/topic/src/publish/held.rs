//! The publishes of a producer that wait for a verdict on a transaction or for the chunk index, and
//! those behind them. They count as pending on their connection.

use super::Publisher;
use crate::context::{ClientKey, Context};
use hulse_events::transactions::TxnId;
use hulse_events::{Publish, SessionEvent};
use hulse_transactions::Fingerprint;

impl Publisher {
    pub(crate) fn hold(&mut self, client_key: ClientKey, publish: Publish) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.pending += 1;
            producer.held.push_back(publish);
        }
    }

    pub(crate) fn first_held(&self, client_key: ClientKey) -> Option<&Publish> {
        self.producers.get(client_key)?.held.front()
    }

    pub(crate) fn pop_held(&mut self, client_key: ClientKey) -> Option<Publish> {
        let producer = self.producers.get_mut(client_key)?;
        producer.held.pop_front().inspect(|_| producer.pending -= 1)
    }

    /// See [`hulse_transactions::LatestSends::repeats`].
    pub(crate) fn repeats(&mut self, client_key: ClientKey, id: TxnId, send: Fingerprint) -> bool {
        let producer = self.producers.get_mut(client_key);
        producer.is_some_and(|producer| producer.latest_in_transactions.repeats(id, send))
    }

    /// The producer must be disconnected, or it would wait for their receipts.
    pub(super) fn drop_held(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        let (session, producer_id) = client_key;
        while self.pop_held(client_key).is_some() {
            ctx.send_event(session, SessionEvent::Dropped { producer_id });
        }
    }
}
