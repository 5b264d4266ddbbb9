//! Caches recent entries so that tailing reads never touch storage.
//!
//! Two FIFO queues keep backlog reads from evicting the tail: appended entries get three quarters
//! of the budget, entries read from storage one quarter. Nothing stays longer than [`TTL`]; a
//! consumer that has not read an entry by then is lagging, and the memory is released.
//!
//! A body is a slice of a socket read buffer and would keep that whole buffer alive. The buffer's
//! size is unknown, so small bodies ([`COPY_BYTES_MAX`]) are always copied. That takes less than
//! 100 ns and keeps the budget accurate. A larger body fills most of its buffer or shares it with
//! few others. The smallest share blocks with their neighbours in the queue, which saves two
//! allocations each.

pub(crate) mod demand;

use bytes::{Bytes, BytesMut};
use foldhash::fast::FixedState;
use hulse_model::{Instant, Position};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::time::Duration;

/// The maximum time an entry stays cached.
pub const TTL: Duration = Duration::from_secs(5);

/// Bodies up to this size are copied when cached.
pub const COPY_BYTES_MAX: usize = 4 * 1024;
/// Bodies up to this size are copied into shared blocks. Connections copy them again, so a stalled
/// socket keeps no block alive.
const PACKED_BYTES_MAX: usize = 512;
const BLOCK_BYTES: usize = 8 * 1024;
/// Approximate memory per entry in addition to its body.
const OVERHEAD_BYTES: usize = 120;

/// Log number and position. Log numbers are not reused, so a closed log's entries are never found
/// and simply expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key(u32, Position);

type Entries = HashMap<Key, Bytes, BuildHasherDefault<KeyHasher>>;

/// Entries are added, read and evicted in order, so eight in a row get adjacent slots. That saves
/// most of the CPU cache misses of a large table.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Key(log, Position { ledger, entry }) = *self;
        let row = FixedState::default().hash_one((log, ledger, entry >> 3));
        // The table takes the slot from the low bits, and compares the high bits first.
        let place = entry.cast_unsigned() & 7;
        state.write_u64(row ^ place ^ (place << 61));
    }
}

/// Passes on the hash that [`Key`] has computed.
#[derive(Debug, Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("Invariant: a key writes one number");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The cache of one shard.
#[derive(Debug)]
pub struct TailCache {
    /// Never iterated.
    entries: Entries,
    appended: EvictionQueue,
    read: EvictionQueue,
    now: Instant,
    /// Cache hit and miss counters.
    pub(crate) hits: u64,
    pub(crate) hit_bytes: u64,
    pub(crate) misses: u64,
    pub(crate) entries_missed: u64,
    pub(crate) bytes_missed: u64,
}

#[derive(Debug, Default)]
struct EvictionQueue {
    budget_bytes: usize,
    bytes: usize,
    order: VecDeque<(Instant, Key, usize)>,
    evictions: u64,
    /// The unused rest of the newest block.
    block: BytesMut,
}

impl TailCache {
    /// Creates an empty cache limited to about `budget_bytes`.
    #[must_use]
    pub fn new(budget_bytes: usize) -> TailCache {
        let mut cache = TailCache {
            entries: Entries::default(),
            appended: EvictionQueue::default(),
            read: EvictionQueue::default(),
            now: Instant(0),
            hits: 0,
            hit_bytes: 0,
            misses: 0,
            entries_missed: 0,
            bytes_missed: 0,
        };
        cache.resize(budget_bytes);
        cache
    }

    /// Changes the limit, and evicts what exceeds it.
    pub fn resize(&mut self, budget_bytes: usize) {
        let read = budget_bytes / 4;
        for (queue, bytes) in [
            (&mut self.read, read),
            (&mut self.appended, budget_bytes - read),
        ] {
            queue.budget_bytes = bytes;
            queue.evict_excess(&mut self.entries);
        }
    }

    /// Sets the time used for insertion and expiry.
    pub fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Evicts expired entries and returns the next expiry, if any.
    pub fn evict_expired(&mut self) -> Option<Instant> {
        let now = self.now;
        for queue in [&mut self.appended, &mut self.read] {
            while queue.next_expiry().is_some_and(|due| due <= now) {
                queue.evict_oldest(&mut self.entries);
            }
        }
        self.next_expiry()
    }

    /// When the oldest entry expires.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        let due = [self.appended.next_expiry(), self.read.next_expiry()];
        Instant::earliest(&due)
    }

    /// Caches an entry that was just stored.
    pub fn insert_appended(&mut self, log: u32, position: Position, body: Bytes) {
        let now = self.now;
        self.appended
            .insert(&mut self.entries, now, Key(log, position), body);
    }

    /// Caches an entry that was just read from storage.
    pub fn insert_read(&mut self, log: u32, position: Position, body: &Bytes) {
        self.read.insert(
            &mut self.entries,
            self.now,
            Key(log, position),
            body.clone(),
        );
    }

    /// An entry's body.
    #[must_use]
    pub fn get(&self, log: u32, position: Position) -> Option<Bytes> {
        self.entries.get(&Key(log, position)).cloned()
    }

    pub(crate) fn count_hit(&mut self, body: &Bytes) {
        self.hits += 1;
        self.hit_bytes += body.len() as u64;
    }

    pub(crate) fn count_miss(&mut self, body: &Bytes) {
        self.entries_missed += 1;
        self.bytes_missed += body.len() as u64;
    }

    /// The entries that were evicted for lack of room.
    pub(crate) fn evictions(&self) -> u64 {
        self.appended.evictions + self.read.evictions
    }

    /// Cached bytes, including overhead.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.appended.bytes + self.read.bytes
    }

    /// The number of cached entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl EvictionQueue {
    fn insert(&mut self, entries: &mut Entries, now: Instant, key: Key, body: Bytes) {
        let cost = body.len() + OVERHEAD_BYTES;
        if cost > self.budget_bytes {
            return;
        }
        let Entry::Vacant(vacant) = entries.entry(key) else {
            return;
        };
        vacant.insert(self.detach(body));
        self.order.push_back((now, key, cost));
        self.bytes += cost;
        self.evict_excess(entries);
    }

    /// Copies a small body so that it does not keep its read buffer alive.
    fn detach(&mut self, body: Bytes) -> Bytes {
        if body.len() > COPY_BYTES_MAX {
            return body;
        }
        if body.len() > PACKED_BYTES_MAX {
            return Bytes::copy_from_slice(&body);
        }
        if self.block.capacity() < body.len() {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(&body);
        self.block.split().freeze()
    }

    fn evict_excess(&mut self, entries: &mut Entries) {
        while self.bytes > self.budget_bytes && !self.order.is_empty() {
            self.evictions += 1;
            self.evict_oldest(entries);
        }
    }

    fn evict_oldest(&mut self, entries: &mut Entries) {
        if let Some((_, key, cost)) = self.order.pop_front() {
            entries.remove(&key);
            self.bytes -= cost;
        }
        if self.order.is_empty() {
            // Release the queue's peak capacity too.
            self.order = VecDeque::new();
        }
    }

    fn next_expiry(&self) -> Option<Instant> {
        let (since, _, _) = self.order.front()?;
        Some(since.after(TTL))
    }
}

#[cfg(test)]
mod tests;
