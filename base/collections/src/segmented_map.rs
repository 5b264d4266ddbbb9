//! A hash map split into segments that resize independently. Resizing a single map of 100,000
//! topics would block a shard for milliseconds.

use foldhash::fast::FixedState;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

/// Must be a power of two. 100,000 entries give about 400 per segment.
const SEGMENTS: usize = 256;

/// Up to this many entries use a single segment.
const SPLIT_THRESHOLD: usize = 512;

/// Seeded differently from the segments; otherwise all keys in a segment would share hash bits.
const SEGMENT_HASHER: FixedState = FixedState::with_seed(1);

/// An unordered map with short resize pauses. Hashing is deterministic, so do not key it by numbers
/// that peers choose.
#[derive(Debug)]
pub struct SegmentedMap<K, V> {
    /// One segment, or [`SEGMENTS`].
    segments: Vec<HashMap<K, V, FixedState>>,
    len: usize,
}

impl<K, V> Default for SegmentedMap<K, V> {
    fn default() -> Self {
        SegmentedMap {
            segments: vec![HashMap::default()],
            len: 0,
        }
    }
}

impl<K: Hash + Eq, V> SegmentedMap<K, V> {
    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the map contains `key`.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Returns the value for `key`.
    #[inline]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.segments[self.segment_index(key)].get(key)
    }

    /// Returns the value for `key` mutably.
    #[inline]
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let segment_index = self.segment_index(key);
        self.segments[segment_index].get_mut(key)
    }

    /// Returns the value for `key`, inserting the default if it is missing.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.split_if_large();
        let segment_index = self.segment_index(&key);
        self.segments[segment_index].entry(key).or_insert_with(|| {
            self.len += 1;
            V::default()
        })
    }

    /// Inserts a value and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.split_if_large();
        let segment_index = self.segment_index(&key);
        let previous = self.segments[segment_index].insert(key, value);
        self.len += usize::from(previous.is_none());
        previous
    }

    /// Removes and returns the value for `key`.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let segment_index = self.segment_index(key);
        let removed = self.segments[segment_index].remove(key);
        self.len -= usize::from(removed.is_some());
        removed
    }

    /// Iterates in arbitrary order. Sort first if the order affects behavior.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.segments.iter().flatten()
    }

    /// Iterates over the values in arbitrary order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    #[inline]
    fn segment_index(&self, key: &K) -> usize {
        SEGMENT_HASHER.hash_one(key) as usize & (self.segments.len() - 1)
    }

    fn split_if_large(&mut self) {
        if self.len < SPLIT_THRESHOLD || self.segments.len() == SEGMENTS {
            return;
        }
        let many = (0..SEGMENTS).map(|_| HashMap::default()).collect();
        for (key, value) in std::mem::replace(&mut self.segments, many)
            .into_iter()
            .flatten()
        {
            let segment_index = self.segment_index(&key);
            self.segments[segment_index].insert(key, value);
        }
    }
}

#[cfg(test)]
mod tests;
