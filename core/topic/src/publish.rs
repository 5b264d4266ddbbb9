//! Publishing: producers, their access modes, deduplication and the publish rate limit.

pub(crate) mod admission;
mod append;
mod closing;
pub(crate) mod deduplication;
pub(crate) mod failure;
pub(crate) mod fencing;
mod held;
pub(crate) mod inbound;
mod producers;
mod rate_limit;
mod relayed;
mod stats;
mod warnings;

use crate::context::ClientKey;
use deduplication::Deduplication;
use hulse_model::{Instant, SessionId};
use producers::Producers;

/// The producers of a topic and their publishes in flight.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    producers: Producers,
    deduplication: Deduplication,
    /// The chunked messages that relays have been asked to start again.
    refused: Option<Box<relayed::MessageNames>>,
    failure: Option<Box<failure::AppendFailure>>,
    /// An entry was stored since the last [`Publisher::take_has_stored`].
    has_stored: bool,
    /// An admin client is unloading the topic, which closed producers are told.
    is_unloading: bool,
}

impl Publisher {
    /// Whether any producer is not the replicator of another cluster.
    pub(crate) fn has_local_producer(&self) -> bool {
        self.producers.iter().any(|it| it.replicator.is_none())
    }

    /// Whether a producer brings the entries of another site.
    pub(crate) fn is_relay(&self, client_key: ClientKey) -> bool {
        self.producers
            .get(client_key)
            .is_some_and(|producer| producer.relay.is_some())
    }

    /// The number of connected producers.
    pub(crate) fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// The number of producers that are connected or are being granted exclusive access.
    pub(crate) fn user_count(&self) -> usize {
        self.producers.len() + usize::from(self.producers.exclusive.is_granting())
    }

    /// When the oldest append in flight was issued.
    pub(crate) fn oldest_append_since(&self) -> Option<Instant> {
        self.producers
            .pending_appends
            .front()
            .map(|append| append.since)
    }

    /// Whether an append has failed, and no other may start until those in flight complete.
    pub(crate) fn is_fenced(&self) -> bool {
        self.producers.fenced
    }

    /// Whether any append is in flight.
    pub(crate) fn has_pending_appends(&self) -> bool {
        !self.producers.pending_appends.is_empty()
    }

    /// Whether an entry was stored since the last call.
    pub(crate) fn take_has_stored(&mut self) -> bool {
        std::mem::take(&mut self.has_stored)
    }

    /// The producers of a session.
    pub(crate) fn producers_of(&self, session: SessionId) -> Vec<ClientKey> {
        self.producers.keys_of(session)
    }

    /// All connected producers.
    pub(crate) fn producer_keys(&self) -> Vec<ClientKey> {
        self.producers
            .iter()
            .map(|producer| producer.client_key)
            .collect()
    }

    pub(crate) fn deduplication(&self) -> &Deduplication {
        &self.deduplication
    }

    pub(crate) fn deduplication_mut(&mut self) -> &mut Deduplication {
        &mut self.deduplication
    }

    /// Frees the empty queues of an idle topic.
    pub(crate) fn release_memory(&mut self) {
        self.producers.release_memory();
    }

    /// Prefetches the first producer into the CPU cache.
    pub(crate) fn prefetch(&self) {
        self.producers
            .iter()
            .take(1)
            .for_each(hulse_collections::prefetch);
    }

    /// Whether a publish under this name is in flight, which leaves its last sequence id
    /// undetermined.
    pub(crate) fn has_pending_publish(&self, name: &str) -> bool {
        !self.producers.pending_appends.is_empty() && self.deduplication.has_unpersisted(name)
    }
}
