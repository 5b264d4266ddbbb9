//! Assigns sticky key hashes to Key_Shared consumers. The configuration and the consumers' policy
//! choose one of three selectors.

use super::auto_split::AutoSplitSelector;
use super::consistent_hash::ConsistentHashSelector;
use super::sticky::StickySelector;
use crate::ClientKey;
use hulse_model::hash::{consistent_sticky_key_hash, sticky_key_hash};
use std::collections::BTreeSet;

/// An inclusive range of hashes owned by one consumer. Lists of ranges are sorted and disjoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashRange {
    /// Its lowest hash.
    pub first: i32,
    /// Its highest hash.
    pub last: i32,
    /// Its consumer.
    pub client_key: ClientKey,
}

/// Maps keys to sticky key hashes. No key has hash 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHasher {
    /// For the consistent hashing selector.
    ConsistentHash,
    /// For the range selectors.
    Range,
}

impl KeyHasher {
    /// The hash of a key.
    #[inline]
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
pub struct ConsumerSelector(Selector);

#[derive(Debug)]
enum Selector {
    ConsistentHash(ConsistentHashSelector),
    AutoSplit(AutoSplitSelector),
    Sticky(StickySelector),
}

impl ConsumerSelector {
    /// Sticky consumers name their ranges. Otherwise each gets `replica_points` on a ring or, without
    /// those, half of the widest range.
    pub fn new(is_sticky: bool, replica_points: Option<u32>) -> ConsumerSelector {
        ConsumerSelector(match replica_points {
            _ if is_sticky => Selector::Sticky(StickySelector::default()),
            Some(points) => Selector::ConsistentHash(ConsistentHashSelector::new(points)),
            None => Selector::AutoSplit(AutoSplitSelector::default()),
        })
    }

    /// How its keys are hashed.
    pub fn hasher(&self) -> KeyHasher {
        match &self.0 {
            Selector::ConsistentHash(_) => KeyHasher::ConsistentHash,
            Selector::AutoSplit(_) | Selector::Sticky(_) => KeyHasher::Range,
        }
    }

    /// Pulsar's error message if no range is left for another consumer.
    pub fn capacity_error(&self) -> Option<String> {
        match &self.0 {
            Selector::AutoSplit(auto_split) => auto_split.capacity_error(),
            Selector::ConsistentHash(_) | Selector::Sticky(_) => None,
        }
    }

    /// An existing consumer whose ranges overlap `ranges`.
    pub fn conflict(&self, ranges: &[(i32, i32)]) -> Option<ClientKey> {
        match &self.0 {
            Selector::Sticky(sticky) => sticky.conflict(ranges),
            Selector::ConsistentHash(_) | Selector::AutoSplit(_) => None,
        }
    }

    /// Adds a consumer. Only a sticky one has `ranges`.
    pub fn add(&mut self, client_key: ClientKey, name: &str, ranges: &[(i32, i32)]) {
        match &mut self.0 {
            Selector::ConsistentHash(ring) => ring.add(client_key, name),
            Selector::AutoSplit(auto_split) => auto_split.add(client_key),
            Selector::Sticky(sticky) => sticky.add(client_key, ranges),
        }
    }

    /// Removes consumers.
    pub fn remove(&mut self, client_keys: &BTreeSet<ClientKey>) {
        match &mut self.0 {
            Selector::ConsistentHash(ring) => ring.remove(client_keys),
            Selector::AutoSplit(auto_split) => auto_split.remove(client_keys),
            Selector::Sticky(sticky) => sticky.remove(client_keys),
        }
    }

    /// The current assignment.
    pub fn ranges(&self) -> Vec<HashRange> {
        match &self.0 {
            Selector::ConsistentHash(ring) => ring.ranges(),
            Selector::AutoSplit(auto_split) => auto_split.ranges(),
            Selector::Sticky(sticky) => sticky.ranges().to_vec(),
        }
    }
}
