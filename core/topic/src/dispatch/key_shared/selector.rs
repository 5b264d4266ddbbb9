//! Assigns sticky key hashes to Key_Shared consumers. The configuration and the consumers' policy
//! choose one of three selectors.

use super::auto_split::AutoSplitSelector;
use super::consistent_hash::ConsistentHashSelector;
use super::sticky::StickySelector;
use crate::TopicSettings;
use crate::context::ClientKey;
use hulse_events::KeySharedPolicy;
use hulse_model::hash::{consistent_sticky_key_hash, sticky_key_hash};
use std::collections::BTreeSet;

/// An inclusive range of hashes owned by one consumer. Lists of ranges are sorted and disjoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HashRange {
    pub first: i32,
    pub last: i32,
    pub client_key: ClientKey,
}

/// Maps keys to sticky key hashes. No key has hash 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyHasher {
    /// For the consistent hashing selector.
    ConsistentHash,
    /// For the range selectors.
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

/// Maps hashes to consumers, like Pulsar's `StickyKeyConsumerSelector`.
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

    /// Pulsar's error message if no range is left for another consumer.
    pub fn capacity_error(&self) -> Option<String> {
        match self {
            ConsumerSelector::AutoSplit(auto_split) => auto_split.capacity_error(),
            ConsumerSelector::ConsistentHash(_) | ConsumerSelector::Sticky(_) => None,
        }
    }

    /// An existing consumer whose ranges overlap `ranges`.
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
