//! The producers of a topic.

use super::append::PendingAppend;
use super::fencing::ExclusiveAccess;
use super::inbound::{InboundReplicator, RelayKind};
use super::rate_limit::ThrottledPublish;
use super::relayed::Relay;
use super::warnings::ProducerWatch;
use crate::context::ClientKey;
use hulse_collections::{SmallMap, SmallQueue};
use hulse_events::{AccessMode, AddProducer};
use hulse_model::{RequestId, WallTime};
use hulse_transactions::LatestSends;
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::VecDeque;

/// A producer that was admitted.
#[derive(Debug)]
pub(super) struct Producer {
    pub client_key: ClientKey,
    pub name: String,
    pub user_provided_name: bool,
    /// Counts the client's (re)connects.
    pub epoch: u64,
    pub access_mode: AccessMode,
    pub watch: ProducerWatch,
    /// It is a broker's, and sends dead letters whose order must hold.
    pub carries_dead_letters: bool,
    /// One of those has been refused, and no later one may overtake it.
    pub is_stopped: bool,
    /// Number of publishes without a response.
    pub pending: u64,
    /// Those of them that wait for a transaction coordinator.
    pub held: VecDeque<hulse_events::Publish>,
    pub latest_in_transactions: LatestSends,
    /// Its library may send a new entry after one with a higher sequence id.
    pub reorders_ids: bool,
    /// A CLOSE_PRODUCER that waits for the pending publishes.
    pub close_request: Option<RequestId>,
    /// The broker will close the producer once its pending publishes complete.
    pub is_disconnecting: bool,
    pub messages_in: u64,
    pub entries_in: u64,
    pub bytes_in: u64,
    /// Messages dropped by the connection (non-persistent topics).
    pub messages_dropped: u64,
    pub chunks_in: u64,
    pub encrypted: bool,
    /// Set if this is the replicator of another cluster.
    pub replicator: Option<Box<InboundReplicator>>,
    /// Set for a replicator and for the edge link.
    pub relay: Option<Box<Relay>>,
    pub metadata: Vec<(String, String)>,
    pub is_aggregated_by_name: bool,
    pub client_version: String,
    pub address: String,
    pub connected_since: WallTime,
}

impl Producer {
    pub fn relay_kind(&self) -> Option<RelayKind> {
        self.relay.as_deref().map(Relay::kind)
    }

    pub fn new(
        client_key: ClientKey,
        name: String,
        add: AddProducer,
        connected_since: WallTime,
    ) -> Producer {
        Producer {
            client_key,
            replicator: InboundReplicator::of(&name, &add),
            relay: RelayKind::of(&add).map(Relay::new),
            name,
            user_provided_name: add.user_provided_name,
            epoch: add.epoch,
            access_mode: add.access_mode,
            watch: ProducerWatch::new(&add.client_version),
            carries_dead_letters: add.carries_dead_letters,
            is_stopped: false,
            pending: 0,
            held: VecDeque::new(),
            latest_in_transactions: LatestSends::new(add.may_double_a_send),
            reorders_ids: add.reorders_ids,
            close_request: None,
            is_disconnecting: false,
            messages_in: 0,
            entries_in: 0,
            bytes_in: 0,
            messages_dropped: 0,
            chunks_in: 0,
            encrypted: add.encrypted,
            metadata: add.metadata,
            is_aggregated_by_name: add.is_aggregated_by_name,
            client_version: add.client_version,
            address: add.address,
            connected_since,
        }
    }
}

/// All producers, indexed by key and by name, and their pending publishes.
#[derive(Debug, Default)]
pub(super) struct Producers {
    /// Sorted by key. The producers are boxed, so that a search reads few cache lines and a change moves little.
    by_key: SmallVec<(ClientKey, Box<Producer>), 1>,
    /// The index that was found last. A publish and its receipt each need their producer several times.
    recent: Cell<usize>,
    by_name: SmallMap<String, ClientKey>,
    /// Appends in flight, in order. Bounded by each session's limit on pending publishes.
    pub pending_appends: SmallQueue<PendingAppend>,
    /// Total size of `pending_appends`.
    pub pending_bytes: u64,
    /// An append failed. No producer is admitted until all pending appends complete.
    pub fenced: bool,

    pub exclusive: ExclusiveAccess,

    /// Publishes waiting for the rate limiter, in order. Bounded like `pending_appends`.
    pub throttled: VecDeque<ThrottledPublish>,
}

impl Producers {
    pub fn get(&self, client_key: ClientKey) -> Option<&Producer> {
        let index = self.search(client_key).ok()?;
        Some(&self.by_key[index].1)
    }

    pub fn get_mut(&mut self, client_key: ClientKey) -> Option<&mut Producer> {
        let index = self.search(client_key).ok()?;
        Some(&mut self.by_key[index].1)
    }

    /// The index of a producer, or else the one at which it belongs.
    fn search(&self, client_key: ClientKey) -> Result<usize, usize> {
        let recent = self.by_key.get(self.recent.get());
        if recent.is_none_or(|(key, _)| *key != client_key) {
            let index = self
                .by_key
                .binary_search_by_key(&client_key, |(key, _)| *key)?;
            self.recent.set(index);
        }
        Ok(self.recent.get())
    }

    pub fn key_by_name(&self, name: &str) -> Option<ClientKey> {
        self.by_name.get(name).copied()
    }

    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Producer> {
        self.by_key.iter().map(|(_, producer)| &**producer)
    }

    pub fn keys_of(&self, session: hulse_model::SessionId) -> Vec<ClientKey> {
        let first = self
            .by_key
            .partition_point(|((other, _), _)| *other < session);
        let keys = self.by_key[first..].iter().map(|(key, _)| *key);
        keys.take_while(|(other, _)| *other == session).collect()
    }

    pub fn insert(&mut self, producer: Producer) {
        let client_key = producer.client_key;
        let taken = self.by_name.insert(producer.name.clone(), client_key);
        // Invariant: producer names are unique, as checked at admission.
        assert!(
            taken.is_none(),
            "producer name '{}' was assigned twice",
            producer.name
        );
        let Err(index) = self.search(client_key) else {
            // Invariant: producer keys are unique, as checked at admission.
            panic!("producer {client_key:?} was admitted twice");
        };
        self.by_key.insert(index, (client_key, Box::new(producer)));
    }

    pub fn remove(&mut self, client_key: ClientKey) -> Option<Producer> {
        let index = self.search(client_key).ok()?;
        let (_, producer) = self.by_key.remove(index);
        if self.by_key.len() <= self.by_key.capacity() / 4 {
            self.by_key.shrink_to_fit();
        }
        self.by_name.remove(&producer.name);
        for append in self
            .pending_appends
            .iter_mut()
            .filter(|append| append.client_key == Some(client_key))
        {
            append.client_key = None;
        }
        self.throttled
            .retain(|throttled| throttled.client_key != client_key);
        Some(*producer)
    }

    /// Frees the empty queues of an idle topic.
    pub fn release_memory(&mut self) {
        self.pending_appends = SmallQueue::default();
        self.throttled = VecDeque::new();
    }

    pub fn check(&self) {
        // Invariant: both maps contain the same producers.
        assert!(
            self.by_name.len() == self.by_key.len(),
            "producers by name and by key differ"
        );
        for (name, client_key) in self.by_name.iter() {
            assert!(
                self.get(*client_key)
                    .is_some_and(|producer| producer.name == *name),
                "'{name}' has no producer"
            );
        }
        let bytes: u64 = self.pending_appends.iter().map(|append| append.bytes).sum();
        // Invariant: `pending_bytes` is the sum over `pending_appends`.
        assert!(
            bytes == self.pending_bytes,
            "pending bytes: counted {}, actual {bytes}",
            self.pending_bytes
        );
        for producer in self.iter() {
            let client_key = Some(producer.client_key);
            let pending = self
                .pending_appends
                .iter()
                .filter(|append| append.client_key == client_key)
                .count();
            let throttled = self.throttled.iter();
            let throttled = throttled.filter(|throttled| Some(throttled.client_key) == client_key);
            let pending = (pending + throttled.count() + producer.held.len()) as u64;
            // Invariant: each publish gets exactly one response.
            assert!(
                pending == producer.pending,
                "producer '{}': pending {}",
                producer.name,
                producer.pending
            );
            // Invariant: a closing producer remains only while it has pending publishes.
            assert!(
                (producer.close_request.is_none() && !producer.is_disconnecting) || pending > 0,
                "producer '{}' is closing with nothing pending",
                producer.name
            );
        }
        // Invariant: every throttled publish belongs to a connected producer.
        assert!(
            self.throttled
                .iter()
                .all(|throttled| self.get(throttled.client_key).is_some()),
            "a throttled publish has no producer"
        );
        if let Some(client_key) = self.exclusive.client_key() {
            // Invariant: the exclusive producer is the only connected producer.
            assert!(
                self.by_key.len() == 1 && self.get(client_key).is_some(),
                "{client_key:?} has exclusive access, but {} producers are connected",
                self.by_key.len()
            );
        }
        // Invariant: a fenced topic has pending appends and no producers.
        assert!(
            !self.fenced || (self.by_key.is_empty() && !self.pending_appends.is_empty()),
            "the topic is fenced with producers or without pending appends"
        );
    }
}
