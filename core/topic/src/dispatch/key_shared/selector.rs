//! Which consumer of a Key_Shared subscription gets which slots: three ways, chosen by configuration and consumers.

use super::auto_split::AutoSplitSelector;
use super::consistent_hash::ConsistentHashSelector;
use super::sticky::StickySelector;
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_events::KeySharedPolicy;
use hulse_model::hash::{consistent_sticky_key_hash, sticky_key_hash};
use std::collections::BTreeSet;

/// Slots of one consumer, both ends included. In one list they are in order and apart from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HashRange {
    pub first: i32,
    pub last: i32,
    pub client_key: ClientKey,
}

/// How keys become slots. 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyHasher {
    /// For the ring.
    ConsistentHash,
    /// For ranges.
    Range,
}

impl KeyHasher {
    pub fn hash(self, key: &[u8]) -> u16 {
        let hash = match self {
            KeyHasher::ConsistentHash => consistent_sticky_key_hash(key),
            KeyHasher::Range => sticky_key_hash(key),
        };
        // Both stay below 2^16.
        hash as u16
    }
}

/// Who has which slots.
#[derive(Debug)]
pub(crate) enum ConsumerSelector {
    ConsistentHash(ConsistentHashSelector),
    AutoSplit(AutoSplitSelector),
    Sticky(StickySelector),
}

impl ConsumerSelector {
    pub fn new(is_sticky: bool, settings: &TopicSettings) -> ConsumerSelector {
        match (is_sticky, settings.key_shared.use_consistent_hashing) {
            (true, _) => ConsumerSelector::Sticky(StickySelector::default()),
            (false, true) => ConsumerSelector::ConsistentHash(ConsistentHashSelector::new(
                settings.key_shared.replica_points,
            )),
            (false, false) => ConsumerSelector::AutoSplit(AutoSplitSelector::default()),
        }
    }

    pub fn hasher(&self) -> KeyHasher {
        match self {
            ConsumerSelector::ConsistentHash(_) => KeyHasher::ConsistentHash,
            ConsumerSelector::AutoSplit(_) | ConsumerSelector::Sticky(_) => KeyHasher::Range,
        }
    }

    /// Why one more consumer cannot be given anything, in Pulsar's words.
    pub fn capacity_error(&self) -> Option<String> {
        match self {
            ConsumerSelector::AutoSplit(auto_split) => auto_split.capacity_error(),
            ConsumerSelector::ConsistentHash(_) | ConsumerSelector::Sticky(_) => None,
        }
    }

    /// Whose slots a newcomer names, too.
    pub fn conflict(&self, ranges: &[(i32, i32)]) -> Option<ClientKey> {
        match self {
            ConsumerSelector::Sticky(sticky) => sticky.conflict(ranges),
            ConsumerSelector::ConsistentHash(_) | ConsumerSelector::AutoSplit(_) => None,
        }
    }

    pub fn add(&mut self, client_key: ClientKey, name: &str, sharing: &KeySharedPolicy) {
        match self {
            ConsumerSelector::ConsistentHash(ring) => ring.add(client_key, name),
            ConsumerSelector::AutoSplit(auto_split) => auto_split.add(client_key),
            ConsumerSelector::Sticky(sticky) => sticky.add(client_key, &sharing.hash_ranges),
        }
    }

    pub fn remove(&mut self, client_keys: &BTreeSet<ClientKey>) {
        match self {
            ConsumerSelector::ConsistentHash(ring) => ring.remove(client_keys),
            ConsumerSelector::AutoSplit(auto_split) => auto_split.remove(client_keys),
            ConsumerSelector::Sticky(sticky) => sticky.remove(client_keys),
        }
    }

    pub fn ranges(&self) -> Vec<HashRange> {
        match self {
            ConsumerSelector::ConsistentHash(ring) => ring.ranges(),
            ConsumerSelector::AutoSplit(auto_split) => auto_split.ranges(),
            ConsumerSelector::Sticky(sticky) => sticky.ranges().to_vec(),
        }
    }
}
