//! Key_Shared: all messages of a key go to one consumer, in their order.
//!
//! Keys fall into slots, consumers have slots. An entry that its consumer cannot take now waits by itself and with those
//! of its slot that come after it; everybody else is served. When a slot goes to another consumer, what waits of it does
//! so until the former one has acknowledged, or lost, what it holds: a slot is never at two consumers at a time.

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

use crate::consumer::Consumer;
use crate::consumer_list::ConsumerList;
use crate::context::ClientKey;
use crate::dispatch::chunks::Chunk;
use crate::{DrainingHash, TopicSettings};
use hulse_cursor::Cursor;
use hulse_events::KeySharedPolicy;
use hulse_model::Position;
use owners::HashOwners;
use pending_hashes::{PendingHash, PendingHashes};
use selector::{ConsumerSelector, HashRange, KeyHasher};
use std::collections::{BTreeMap, BTreeSet};
use waiting::{EntrySize, WaitingEntries};

/// Who gets which keys, who holds some, and what waits. Lives from the first consumer to the last.
#[derive(Debug)]
pub(crate) struct KeyShared {
    /// What all consumers want; slots aside.
    pub sharing: KeySharedPolicy,
    selector: ConsumerSelector,
    /// What the assignment comes to.
    owners: HashOwners,
    /// Empty where messages may overtake each other.
    pub pending_hashes: PendingHashes,
    pub waiting: WaitingEntries,
    /// The last read was of entries that had waited: the next one is of new ones, if there are any.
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

    /// First and last slots, and the index of the consumer that has them.
    pub fn owners(&self) -> impl Iterator<Item = (i32, i32, usize)> {
        self.owners.iter()
    }

    /// Slots that have to be given up, with the index of the consumer that holds them. Looks at all that are held.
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

    /// A consumer came. `consumers`: with it, in their new order.
    pub fn add_consumer(&mut self, consumer: &Consumer, consumers: &ConsumerList) {
        let sharing = KeySharedPolicy {
            hash_ranges: consumer.hash_ranges.clone(),
            ..self.sharing
        };
        self.selector
            .add(consumer.client_key, &consumer.name, &sharing);
        self.assign(consumers);
    }

    /// Consumers left, and what they held was put back. `consumers`: those who stay.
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

    /// The index of the consumer that has a slot.
    pub fn owner(&self, hash: u16) -> Option<usize> {
        self.owners.get(hash)
    }

    /// The index of the consumer that may get entries of a slot now.
    pub fn recipient(&self, hash: u16, consumers: &ConsumerList) -> Option<usize> {
        recipient(&self.owners, &self.pending_hashes, hash, consumers)
    }

    /// Why nobody more can be given slots, in Pulsar's words.
    pub fn capacity_error(&self) -> Option<String> {
        self.selector.capacity_error()
    }

    /// Who has one of these slots, which a newcomer wants for itself.
    pub fn conflict(&self, ranges: &[(i32, i32)]) -> Option<ClientKey> {
        self.selector.conflict(ranges)
    }

    /// An entry was delivered, where messages may not overtake each other.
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

    /// All chunks of a message that were delivered are acknowledged, and more were to come: whoever got them wants no others.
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

    /// An entry was given up by its consumer. Answers whether a slot is drained by that.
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

    /// Asserts what must hold between two inputs. Costs as much as there is.
    pub fn check(&self, consumers: &ConsumerList) {
        let mut held: BTreeMap<u16, (ClientKey, u32)> = BTreeMap::new();
        for consumer in consumers.iter().filter(|_| !self.sharing.out_of_order) {
            for pending in consumer.pending_acks.values() {
                let (client_key, entries) =
                    held.entry(pending.hash).or_insert((consumer.client_key, 0));
                // Invariant: messages of one key are never at two consumers at a time.
                assert!(
                    *client_key == consumer.client_key,
                    "slot {} is split",
                    pending.hash
                );
                *entries += 1;
            }
        }
        let known = self.pending_hashes.iter();
        let known = known.map(|(hash, held)| (hash, (held.client_key, held.entries)));
        // Invariant: who holds what is known.
        assert!(known.collect::<BTreeMap<_, _>>() == held, "holders differ");
        for (hash, held) in self.pending_hashes.iter() {
            let owner = self.owner(hash).and_then(|at| consumers.get(at));
            let is_draining = owner.is_none_or(|owner| owner.client_key != held.client_key);
            // Invariant: a slot drains where it is held by another than its owner, and only there.
            assert!(
                held.is_draining == is_draining,
                "slot {hash} drains or does not"
            );
        }
        let is_consistent = self
            .waiting
            .is_consistent(|hash| self.recipient(hash, consumers));
        // Invariant: what waits is found by whoever may get it.
        assert!(is_consistent, "entries wait for the wrong consumer");
    }

    /// An entry cannot be delivered now.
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

    /// An entry was acknowledged that nobody held.
    pub fn on_untracked_ack(&mut self, cursor: &Cursor, consumers: &ConsumerList) {
        let (owners, pending_hashes) = (&self.owners, &self.pending_hashes);
        let recipient = |hash| recipient(owners, pending_hashes, hash, consumers);
        self.waiting.on_untracked_ack(cursor, recipient);
    }

    /// Many were.
    pub fn remove_acked(&mut self, cursor: &Cursor, consumers: &ConsumerList) {
        let (owners, pending_hashes) = (&self.owners, &self.pending_hashes);
        let recipient = |hash| recipient(owners, pending_hashes, hash, consumers);
        self.waiting.remove_acked(cursor, recipient);
    }

    /// An entry was acknowledged: if it waited, it does no more.
    pub fn on_acked(&mut self, position: Position, consumers: &ConsumerList) {
        if let Some(hash) = self.waiting.hash_of(position) {
            self.remove_waiting(hash, position, consumers);
        }
    }

    /// An entry that waited is at hand again, or lost.
    pub fn remove_waiting(&mut self, hash: u16, position: Position, consumers: &ConsumerList) {
        let recipient = self.recipient(hash, consumers);
        self.waiting.remove(hash, position, recipient);
    }
}

/// Who holds some of a slot keeps getting it while it has a chunked message half: nobody else could put that together.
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
