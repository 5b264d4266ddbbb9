//! Key_Shared subscriptions: all messages of a key go to one consumer, in order.
//!
//! Keys map to hashes, and hashes to consumers. An entry that its consumer cannot receive waits,
//! along with later entries of the same hash, while other hashes proceed. Entries of a reassigned
//! hash wait until the previous consumer has acknowledged or released its own, so a hash is never
//! pending at two consumers.

pub(crate) mod admission;
mod auto_split;
mod consistent_hash;
mod dispatcher;
mod owners;
pub(in crate::dispatch) mod packed_queue;
pub(crate) mod pending_hashes;
pub(crate) mod selector;
pub(crate) mod sticky;
pub(crate) mod waiting;

use super::chunks::Chunk;
use super::consumer::Consumer;
use super::consumer_list::ConsumerList;
use crate::context::ClientKey;
use crate::{DrainingHash, TopicSettings};
use hulse_cursor::Cursor;
use hulse_events::KeySharedPolicy;
use hulse_model::Position;
use owners::HashOwners;
use pending_hashes::{PendingHash, PendingHashes};
use selector::{ConsumerSelector, HashRange, KeyHasher};
use std::collections::{BTreeMap, BTreeSet};
use waiting::{EntrySize, WaitingEntries};

/// Hash assignment, pending hashes and waiting entries. Exists while consumers are connected.
#[derive(Debug)]
pub(crate) struct KeyShared {
    /// The policy shared by all consumers, apart from their hash ranges.
    pub sharing: KeySharedPolicy,
    selector: ConsumerSelector,
    /// Lookup table derived from `selector`.
    owners: HashOwners,
    /// Empty if out-of-order delivery is allowed.
    pub pending_hashes: PendingHashes,
    pub waiting: WaitingEntries,
    /// If set, the next read prefers new entries.
    pub last_read_was_replay: bool,
}

impl KeyShared {
    pub fn new(sharing: KeySharedPolicy, settings: &TopicSettings) -> KeyShared {
        KeyShared {
            selector: ConsumerSelector::new(sharing.is_sticky, settings),
            sharing,
            owners: HashOwners::default(),
            pending_hashes: PendingHashes::default(),
            waiting: WaitingEntries::new(settings.key_shared.unpacked_max),
            last_read_was_replay: false,
        }
    }

    pub fn hasher(&self) -> KeyHasher {
        self.selector.hasher()
    }

    /// The ranges as (first hash, last hash, consumer index).
    pub fn owners(&self) -> impl Iterator<Item = (i32, i32, usize)> {
        self.owners.iter()
    }

    /// The draining hashes, with the index of the consumer that holds each. Scans all pending
    /// hashes.
    pub fn draining(&self, consumers: &ConsumerList) -> Vec<(usize, DrainingHash)> {
        let convert = |(hash, held): (u16, &PendingHash)| {
            let draining = DrainingHash {
                hash,
                entries: held.entries,
                blocked_attempts: held.blocked_attempts,
            };
            Some((consumers.index_of(held.client_key)?, draining))
        };
        let moved = self
            .pending_hashes
            .iter()
            .filter(|(_, held)| held.is_draining);
        let mut draining: Vec<_> = moved.filter_map(convert).collect();
        draining.sort_unstable_by_key(|(_, draining)| draining.hash);
        draining
    }

    /// `consumers` must already include the new consumer.
    pub fn add_consumer(&mut self, consumer: &Consumer, consumers: &ConsumerList) {
        let sharing = KeySharedPolicy {
            hash_ranges: consumer.hash_ranges.clone(),
            ..self.sharing
        };
        self.selector
            .add(consumer.client_key, &consumer.name, &sharing);
        self.assign(consumers);
    }

    /// Call after requeuing the removed consumers' pending acks. `consumers` are those that remain.
    pub fn remove_consumers(
        &mut self,
        client_keys: &BTreeSet<ClientKey>,
        consumers: &ConsumerList,
    ) {
        self.selector.remove(client_keys);
        self.assign(consumers);
    }

    fn assign(&mut self, consumers: &ConsumerList) {
        let index: BTreeMap<ClientKey, usize> = (consumers.iter().enumerate())
            .map(|(at, consumer)| (consumer.client_key, at))
            .collect();
        let convert =
            |range: HashRange| Some((range.first, range.last, *index.get(&range.client_key)?));
        let ranges = self.selector.ranges().into_iter().filter_map(convert);
        self.owners = HashOwners::new(ranges.collect());
        let KeyShared {
            owners,
            pending_hashes,
            waiting,
            ..
        } = self;
        pending_hashes.reassign_all(|hash| Some(consumers.get(owners.get(hash)?)?.client_key));
        waiting.reassign_all(|hash| recipient(owners, pending_hashes, hash, consumers));
    }

    /// Index of the consumer that a hash is assigned to.
    pub fn owner(&self, hash: u16) -> Option<usize> {
        self.owners.get(hash)
    }

    /// Index of the consumer that may receive entries of a hash now.
    pub fn recipient(&self, hash: u16, consumers: &ConsumerList) -> Option<usize> {
        recipient(&self.owners, &self.pending_hashes, hash, consumers)
    }

    /// Pulsar's error message if no range is left for another consumer.
    pub fn capacity_error(&self) -> Option<String> {
        self.selector.capacity_error()
    }

    /// An existing consumer whose ranges overlap `ranges`.
    pub fn conflict(&self, ranges: &[(i32, i32)]) -> Option<ClientKey> {
        self.selector.conflict(ranges)
    }

    /// Records a delivery. Only called with key ordering.
    pub fn on_delivered(
        &mut self,
        hash: u16,
        client_key: ClientKey,
        chunk: Option<&Chunk>,
        consumers: &ConsumerList,
    ) {
        self.pending_hashes.hold(hash, client_key);
        if let Some(chunk) = chunk {
            let before = self.recipient(hash, consumers);
            if self.pending_hashes.on_chunk_delivered(hash, chunk) {
                let after = self.recipient(hash, consumers);
                self.waiting.reassign(hash, before, after);
            }
        }
    }

    /// The consumer acknowledged all delivered chunks of an incomplete message, so it does not
    /// expect the rest.
    pub fn on_chunks_abandoned(&mut self, message: u64, consumers: &ConsumerList) {
        if let Some(hash) = self.pending_hashes.on_chunks_abandoned(message) {
            let held = self
                .pending_hashes
                .get(hash)
                .filter(|held| held.is_draining);
            let before = held.and_then(|held| consumers.index_of(held.client_key));
            let after = self.recipient(hash, consumers);
            if held.is_some() {
                self.waiting.reassign(hash, before, after);
            }
        }
    }

    /// Records a released pending ack. Returns whether its hash has finished draining.
    pub fn on_released(&mut self, hash: u16, consumers: &ConsumerList) -> bool {
        if self.sharing.out_of_order {
            return false;
        }
        let Some(held) = self.pending_hashes.release(hash) else {
            return false;
        };
        if !held.is_draining {
            return false;
        }
        let owner = self.owner(hash);
        let before = (held.chunked > 0).then(|| consumers.index_of(held.client_key));
        self.waiting.reassign(hash, before.flatten(), owner);
        owner.is_some()
    }

    /// Asserts the invariants that hold between inputs. Scans all state.
    pub fn check(&self, consumers: &ConsumerList) {
        let mut held: BTreeMap<u16, (ClientKey, u32)> = BTreeMap::new();
        for consumer in consumers.iter().filter(|_| !self.sharing.out_of_order) {
            for pending in consumer.pending_acks.values() {
                let (client_key, entries) =
                    held.entry(pending.hash).or_insert((consumer.client_key, 0));
                // Invariant: a key never has unacknowledged messages at two consumers.
                assert!(
                    *client_key == consumer.client_key,
                    "hash {} is pending at two consumers",
                    pending.hash
                );
                *entries += 1;
            }
        }
        let known = self.pending_hashes.iter();
        let known = known.map(|(hash, held)| (hash, (held.client_key, held.entries)));
        // Invariant: the pending hashes match the consumers' pending acks.
        assert!(
            known.collect::<BTreeMap<_, _>>() == held,
            "pending hashes do not match the pending acks"
        );
        for (hash, held) in self.pending_hashes.iter() {
            let owner = self.owner(hash).and_then(|at| consumers.get(at));
            let is_draining = owner.is_none_or(|owner| owner.client_key != held.client_key);
            // Invariant: a hash is draining exactly if it is pending at a consumer other than its
            // owner.
            assert!(
                held.is_draining == is_draining,
                "hash {hash} has the wrong draining state"
            );
        }
        let is_consistent = self
            .waiting
            .is_consistent(|hash| self.recipient(hash, consumers));
        // Invariant: each waiting entry is indexed under its recipient.
        assert!(is_consistent, "entries wait for the wrong consumer");
    }

    /// Defers an entry that cannot be delivered now.
    pub fn defer(
        &mut self,
        hash: u16,
        position: Position,
        size: EntrySize,
        consumers: &ConsumerList,
    ) {
        let recipient = self.recipient(hash, consumers);
        self.waiting.add(hash, position, size, recipient);
    }

    /// Records an ack of an entry that no consumer held.
    pub fn on_untracked_ack(&mut self, cursor: &Cursor, consumers: &ConsumerList) {
        let (owners, pending_hashes) = (&self.owners, &self.pending_hashes);
        let recipient = |hash| recipient(owners, pending_hashes, hash, consumers);
        self.waiting.on_untracked_ack(cursor, recipient);
    }

    /// Removes all acknowledged waiting entries.
    pub fn remove_acked(&mut self, cursor: &Cursor, consumers: &ConsumerList) {
        let (owners, pending_hashes) = (&self.owners, &self.pending_hashes);
        let recipient = |hash| recipient(owners, pending_hashes, hash, consumers);
        self.waiting.remove_acked(cursor, recipient);
    }

    /// Removes an acknowledged entry if it was waiting.
    pub fn on_acked(&mut self, position: Position, consumers: &ConsumerList) {
        if let Some(hash) = self.waiting.hash_of(position) {
            self.remove_waiting(hash, position, consumers);
        }
    }

    /// Removes a waiting entry that was re-read or is lost.
    pub fn remove_waiting(&mut self, hash: u16, position: Position, consumers: &ConsumerList) {
        let recipient = self.recipient(hash, consumers);
        self.waiting.remove(hash, position, recipient);
    }
}

/// A draining hash stays with its previous consumer while a chunked message is partly delivered,
/// because no other consumer could reassemble it.
fn recipient(
    owners: &HashOwners,
    pending_hashes: &PendingHashes,
    hash: u16,
    consumers: &ConsumerList,
) -> Option<usize> {
    match pending_hashes.get(hash).filter(|held| held.is_draining) {
        None => owners.get(hash),
        Some(held) if held.chunked > 0 => consumers.index_of(held.client_key),
        Some(_) => None,
    }
}
