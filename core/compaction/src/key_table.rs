//! The number of the latest message of each key, in 17 bytes per slot whatever the key's length.
//!
//! A key is represented by 106 bits of its keyed hash. With ten million keys in the table and a
//! billion looked up, two of them collide in one of 10^15 rounds.

use siphasher::sip128::SipHasher13;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// The table is split so that growing one part takes little time and memory.
const PARTS: usize = 1024;

type Part = HashMap<Fingerprint, u32, BuildHasherDefault<PassThrough>>;

/// What a table key is derived from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Name<'a> {
    Key(&'a [u8]),
    /// The id shared by the chunks of a message.
    ChunkedMessage(&'a [u8]),
}

#[derive(Debug)]
pub(crate) struct KeyTable {
    seed: u64,
    /// Never iterated.
    parts: Vec<Part>,
    capacity: usize,
}

impl KeyTable {
    pub(crate) fn new(seed: u64) -> KeyTable {
        KeyTable {
            seed,
            parts: vec![Part::default(); PARTS],
            capacity: 0,
        }
    }

    /// The allocated size. A hash map has a control byte per slot, and fills seven of eight.
    pub(crate) fn bytes(&self) -> usize {
        self.capacity / 7 * 8 * (size_of::<(Fingerprint, u32)>() + 1)
    }

    pub(crate) fn insert(&mut self, name: Name<'_>, number: u32) {
        let (part, fingerprint) = self.locate(name);
        let part = &mut self.parts[part];
        let before = part.capacity();
        part.insert(fingerprint, number);
        self.capacity += part.capacity() - before;
    }

    pub(crate) fn get(&self, name: Name<'_>) -> Option<u32> {
        let (part, fingerprint) = self.locate(name);
        self.parts[part].get(&fingerprint).copied()
    }

    fn locate(&self, name: Name<'_>) -> (usize, Fingerprint) {
        let (kind, bytes) = match name {
            Name::Key(bytes) => (0, bytes),
            Name::ChunkedMessage(bytes) => (1, bytes),
        };
        let hash = SipHasher13::new_with_keys(self.seed, kind).hash(bytes);
        let words = [hash.h1 as u32, (hash.h1 >> 32) as u32, hash.h2 as u32];
        ((hash.h2 >> 32) as usize % PARTS, Fingerprint(words))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint([u32; 3]);

impl Hash for Fingerprint {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Fingerprint([low, high, _]) = *self;
        hasher.write_u64(u64::from(high) << 32 | u64::from(low));
    }
}

/// Uses a fingerprint as its own hash.
#[derive(Clone, Copy, Debug, Default)]
struct PassThrough(u64);

impl Hasher for PassThrough {
    fn write(&mut self, _: &[u8]) {
        unreachable!("a fingerprint is hashed as one number");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
