//! Entries blocked by an earlier entry of the same hash that is in redelivery backoff. A long
//! backoff can accumulate very many, and they should not block other keys, so they are packed.

use crate::dispatch::consumer::PendingAck;
use crate::dispatch::key_shared::packed_queue::PackedQueue;
use crate::dispatch::key_shared::waiting::{EntrySize, PACKING_RATIO};
use hulse_model::Position;
use std::collections::BTreeMap;

/// Enough for thousands of redelivered entries interleaved with new ones. An entry that fits no run
/// is not packed.
const RUNS_MAX: usize = 8;

/// Blocked entries by hash, in position order.
#[derive(Debug, Default)]
pub(super) struct BlockedEntries {
    by_hash: BTreeMap<u16, HashQueue>,
    len: usize,
    /// Total number of messages, as of insertion.
    messages: u64,
    may_have_acked: bool,
}

/// The blocked entries of one hash. Most arrive in position order, but released or redelivered ones
/// return among newer ones, so there are several sorted, non-empty runs. `Invariant:` an earlier
/// run ends after a later one.
#[derive(Debug, Default)]
struct HashQueue {
    runs: Vec<PackedQueue>,
}

impl HashQueue {
    fn first(&self) -> Option<Position> {
        self.runs.iter().filter_map(PackedQueue::first).min()
    }

    fn push(&mut self, position: Position, size: EntrySize) -> bool {
        let fitting = self.runs.iter().position(|run| run.ends_before(position));
        let at = fitting.unwrap_or(self.runs.len());
        if at == RUNS_MAX {
            return false;
        }
        if at == self.runs.len() {
            self.runs.push(PackedQueue::default());
        }
        self.runs[at].push(position, size);
        true
    }

    fn pop(&mut self) -> Option<(Position, EntrySize)> {
        let runs = self.runs.iter().enumerate();
        let (at, _) = runs.min_by_key(|(_, run)| run.first())?;
        let first = self.runs[at].pop();
        if self.runs[at].len() == 0 {
            self.runs.remove(at);
        }
        first
    }

    fn contains(&self, position: Position) -> bool {
        self.runs.iter().any(|run| run.contains(position))
    }
}

impl BlockedEntries {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Memory usage, in units of one unpacked entry.
    pub fn weight(&self) -> usize {
        self.len / PACKING_RATIO
    }

    /// Returns false if the entry fits no run and must be stored elsewhere.
    pub fn push(&mut self, position: Position, pending: PendingAck) -> bool {
        let size = EntrySize {
            bytes: pending.bytes,
            messages: pending.remaining,
        };
        let fits = self
            .by_hash
            .entry(pending.hash)
            .or_default()
            .push(position, size);
        if fits {
            self.len += 1;
            self.messages += u64::from(size.messages);
        }
        fits
    }

    /// Records an ack of an entry that no consumer held. If it is here, that is detected when it is
    /// released.
    pub fn on_untracked_ack(&mut self) {
        self.may_have_acked |= self.len > 0;
    }

    /// The total number of messages, unless some may have been acknowledged.
    pub fn messages(&self) -> Option<u64> {
        (!self.may_have_acked).then_some(self.messages)
    }

    /// The first blocked entry of a hash.
    pub fn first(&self, hash: u16) -> Option<Position> {
        self.by_hash.get(&hash)?.first()
    }

    pub fn contains(&self, hash: u16, position: Position) -> bool {
        let queue = self.by_hash.get(&hash);
        queue.is_some_and(|queue| queue.contains(position))
    }

    /// The hash of a blocked entry. May scan all entries.
    pub fn hash_of(&self, position: Position) -> Option<u16> {
        let mut hashes = self.by_hash.iter();
        let found = hashes.find(|(_, queue)| queue.contains(position))?;
        Some(*found.0)
    }

    pub fn positions(&self) -> impl Iterator<Item = Position> + '_ {
        let queues = self.by_hash.values();
        let all = queues.flat_map(|queue| queue.runs.iter().flat_map(PackedQueue::iter));
        all.map(|(position, _)| position)
    }

    /// Removes up to `max` entries of a hash that precede `before`.
    pub fn take(&mut self, hash: u16, before: Position, max: usize) -> Vec<(Position, PendingAck)> {
        let mut taken = Vec::new();
        let Some(queue) = self.by_hash.get_mut(&hash) else {
            return taken;
        };
        while taken.len() < max
            && queue.first().is_some_and(|first| first < before)
            && let Some((position, size)) = queue.pop()
        {
            self.messages -= u64::from(size.messages);
            // Requeuing uses only the bytes and remaining messages, so the true batch size is not
            // needed.
            let pending = PendingAck {
                batch_size: size.messages,
                remaining: size.messages,
                bytes: size.bytes,
                hash,
            };
            taken.push((position, pending));
        }
        self.len -= taken.len();
        if queue.first().is_none() {
            self.by_hash.remove(&hash);
        }
        self.may_have_acked &= self.len > 0;
        taken
    }

    /// Removes entries up to `mark_delete`.
    pub fn on_mark_delete(&mut self, mark_delete: Position) {
        let hashes: Vec<u16> = self.by_hash.keys().copied().collect();
        for hash in hashes {
            drop(self.take(hash, mark_delete.after(), usize::MAX));
        }
    }
}
