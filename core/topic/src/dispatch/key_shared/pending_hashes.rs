//! Which consumer holds messages of which slot. Where order is kept there is one per slot at most: a slot that was
//! assigned to somebody else drains first (PIP-379).

use crate::context::ClientKey;
use crate::dispatch::chunks::Chunk;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

/// Chunked messages under way that are remembered.
const CHUNKED_MAX: usize = 1000;

/// By slot. Bounded by the number of slots.
#[derive(Debug, Default)]
pub(crate) struct PendingHashes {
    by_hash: HashMap<u16, PendingHash, BuildHasherDefault<FibonacciHasher>>,
    /// Chunked messages whose last chunk was not delivered yet, with their slots.
    chunked: BTreeMap<u64, u16>,
}

/// After a rush the room is given back that was needed for more slots than this.
const RETAINED_CAPACITY_MAX: usize = 1024;

/// Slots are hashes already, and so few that nobody can make many of them fall together here.
#[derive(Debug, Default)]
struct FibonacciHasher(u64);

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

/// What is held of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingHash {
    pub client_key: ClientKey,
    /// The slot was given to somebody else meanwhile, who waits for this to be acknowledged.
    pub is_draining: bool,
    /// Entries delivered and not acknowledged; never 0.
    pub entries: u32,
    /// Chunked messages that it has a part of.
    pub chunked: u32,
    /// Times that an entry had to wait because the slot is draining.
    pub blocked_attempts: u32,
}

impl PendingHashes {
    pub fn get(&self, hash: u16) -> Option<&PendingHash> {
        self.by_hash.get(&hash)
    }

    /// In no order.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &PendingHash)> {
        self.by_hash.iter().map(|(hash, pending)| (*hash, pending))
    }

    /// Slots were assigned anew. `owner`: who has which.
    pub fn reassign_all(&mut self, owner: impl Fn(u16) -> Option<ClientKey>) {
        for (hash, pending) in &mut self.by_hash {
            pending.is_draining = owner(*hash) != Some(pending.client_key);
        }
    }

    /// An entry was delivered.
    pub fn hold(&mut self, hash: u16, client_key: ClientKey) {
        let pending = self.by_hash.entry(hash).or_insert(PendingHash {
            client_key,
            is_draining: false,
            entries: 0,
            chunked: 0,
            blocked_attempts: 0,
        });
        // Invariant: messages of one key are never at two consumers at a time.
        assert!(
            pending.client_key == client_key,
            "slot {hash} is held by {:?} and was delivered to {client_key:?}",
            pending.client_key
        );
        pending.entries += 1;
    }

    /// An entry was given up. If it was the last one of its slot, answers how that was held.
    pub fn release(&mut self, hash: u16) -> Option<PendingHash> {
        let pending = self.by_hash.get_mut(&hash)?;
        pending.entries -= 1;
        if pending.entries > 0 {
            return None;
        }
        let pending = self.by_hash.remove(&hash);
        if pending.is_some_and(|pending| pending.chunked > 0) {
            // Whoever gets the slot next gets these messages from their first chunk on.
            self.chunked.retain(|_, other| *other != hash);
        }
        if self.by_hash.is_empty() && self.by_hash.capacity() > RETAINED_CAPACITY_MAX {
            self.by_hash = HashMap::default();
        }
        pending
    }

    pub fn count_blocked_attempt(&mut self, hash: u16) {
        if let Some(pending) = self.by_hash.get_mut(&hash) {
            pending.blocked_attempts = pending.blocked_attempts.saturating_add(1);
        }
    }

    /// Nobody holds any chunk of this message, and it was not whole. Answers its slot if that is free to go elsewhere since then.
    pub fn on_chunks_abandoned(&mut self, message: u64) -> Option<u16> {
        let hash = self.chunked.remove(&message)?;
        let pending = self.by_hash.get_mut(&hash)?;
        pending.chunked = pending.chunked.saturating_sub(1);
        (pending.chunked == 0).then_some(hash)
    }

    /// A chunk was delivered. Answers whether its slot is free to go elsewhere since then.
    pub fn on_chunk_delivered(&mut self, hash: u16, chunk: &Chunk) -> bool {
        let Some(pending) = self.by_hash.get_mut(&hash) else {
            return false;
        };
        if chunk.is_last {
            let was_known = self.chunked.remove(&chunk.message).is_some();
            pending.chunked -= u32::from(was_known && pending.chunked > 0);
            return was_known && pending.chunked == 0;
        }
        if !self.chunked.contains_key(&chunk.message) {
            pending.chunked += 1;
            if self.chunked.len() >= CHUNKED_MAX {
                let is_in_progress = |hash: &u16| {
                    self.by_hash
                        .get(hash)
                        .is_some_and(|pending| pending.chunked > 0)
                };
                self.chunked.retain(|_, hash| is_in_progress(hash));
            }
            // Beyond the limit its end goes unnoticed: the slot moves when everything of it is acknowledged.
            if self.chunked.len() < CHUNKED_MAX {
                self.chunked.insert(chunk.message, hash);
            }
        }
        false
    }
}
