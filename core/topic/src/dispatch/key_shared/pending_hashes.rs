//! Tracks which consumer has unacknowledged messages for each hash. With key ordering there is at
//! most one: a reassigned hash drains first (PIP-379).

use super::by_hash::{self, ByHash};
use crate::context::ClientKey;

/// Hashes with unacknowledged entries.
#[derive(Debug, Default)]
pub(crate) struct PendingHashes {
    by_hash: ByHash<PendingHash>,
}

/// The unacknowledged state of one hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingHash {
    pub client_key: ClientKey,
    /// The hash was reassigned, and its new owner is waiting for these acks.
    pub is_draining: bool,
    /// Entries delivered and not acknowledged; never 0.
    pub entries: u32,
    /// How often an entry was deferred because the hash is draining.
    pub blocked_attempts: u32,
}

impl PendingHashes {
    pub fn get(&self, hash: u16) -> Option<&PendingHash> {
        self.by_hash.get(&hash)
    }

    /// Iterates in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &PendingHash)> {
        self.by_hash.iter().map(|(hash, pending)| (*hash, pending))
    }

    /// Updates the draining flags after a reassignment. `owner` maps a hash to its new consumer.
    pub fn reassign_all(&mut self, owner: impl Fn(u16) -> Option<ClientKey>) {
        for (hash, pending) in &mut self.by_hash {
            pending.is_draining = owner(*hash) != Some(pending.client_key);
        }
    }

    /// Records a delivered entry.
    pub fn hold(&mut self, hash: u16, client_key: ClientKey) {
        let pending = self.by_hash.entry(hash).or_insert(PendingHash {
            client_key,
            is_draining: false,
            entries: 0,
            blocked_attempts: 0,
        });
        // Invariant: a key never has unacknowledged messages at two consumers.
        assert!(
            pending.client_key == client_key,
            "hash {hash} is held by {:?} and was delivered to {client_key:?}",
            pending.client_key
        );
        pending.entries += 1;
    }

    /// Releases one entry. If it was the last of its hash, returns the removed state.
    pub fn release(&mut self, hash: u16) -> Option<PendingHash> {
        let pending = self.by_hash.get_mut(&hash)?;
        pending.entries -= 1;
        if pending.entries > 0 {
            return None;
        }
        by_hash::remove(&mut self.by_hash, hash)
    }

    pub fn count_blocked_attempt(&mut self, hash: u16) {
        if let Some(pending) = self.by_hash.get_mut(&hash) {
            pending.blocked_attempts = pending.blocked_attempts.saturating_add(1);
        }
    }
}
