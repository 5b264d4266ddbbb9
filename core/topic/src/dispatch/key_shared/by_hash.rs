//! A map from sticky key hashes.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// Bounded by the size of the hash space.
pub(super) type ByHash<T> = HashMap<u16, T, BuildHasherDefault<FibonacciHasher>>;

/// An empty map with a larger capacity is freed.
const RETAINED_CAPACITY_MAX: usize = 1024;

/// Removes a hash, and frees a large map that is then empty.
pub(super) fn remove<T>(map: &mut ByHash<T>, hash: u16) -> Option<T> {
    let removed = map.remove(&hash);
    if map.is_empty() && map.capacity() > RETAINED_CAPACITY_MAX {
        *map = ByHash::default();
    }
    removed
}

/// The keys are already hashes, and too few for an attacker to cause many collisions.
#[derive(Debug, Default)]
pub(super) struct FibonacciHasher(u64);

impl Hasher for FibonacciHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u16(u16::from(*byte));
        }
    }

    fn write_u16(&mut self, hash: u16) {
        // Spreads neighbours, and fills the upper bits, which the map looks at first.
        self.0 = (self.0 ^ u64::from(hash)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
