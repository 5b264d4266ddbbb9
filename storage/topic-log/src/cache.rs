//! Bodies of recent entries, so that who reads the tail never touches storage.
//!
//! Two shelves, so that a reader of old entries does not push out the tail: what was appended gets
//! three quarters of the budget, what was read from storage one quarter. The oldest goes first, and nothing stays longer
//! than [`TTL`]: who has not read it by then is far behind, and the memory is given back.
//!
//! A body is a slice of the buffer in which its frame came from the socket, and would keep that whole
//! buffer alive. How large it is cannot be asked, so small bodies ([`COPY_BYTES_MAX`]) are always
//! copied: that costs less than 100 ns, and the budget then counts what is really kept. A larger body
//! is most of its buffer, or one of the few in it.

use bytes::Bytes;
use foldhash::fast::FixedState;
use hulse_model::{Instant, Position};
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// How long an entry stays at most.
pub const TTL: Duration = Duration::from_secs(5);

/// Bodies up to this size are copied when they are kept.
pub const COPY_BYTES_MAX: usize = 4 * 1024;
/// What an entry costs beside its body, about.
const OVERHEAD_BYTES: usize = 120;

/// Which log, and where in it. Numbers of logs are not used again, so what a closed log leaves here
/// is never found and goes with its age.
type Key = (u32, Position);

/// The cache of one shard.
#[derive(Debug)]
pub struct TailCache {
    /// Never walked.
    entries: HashMap<Key, Bytes, FixedState>,
    appended: EvictionQueue,
    read: EvictionQueue,
    now: Instant,
    /// Reads of entries that were there, and that were not.
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

#[derive(Debug)]
struct EvictionQueue {
    budget_bytes: usize,
    bytes: usize,
    order: VecDeque<(Instant, Key, usize)>,
}

impl TailCache {
    /// An empty one that keeps about so many bytes at most.
    #[must_use]
    pub fn new(budget_bytes: usize) -> TailCache {
        let read = budget_bytes / 4;
        let queue = |budget_bytes| EvictionQueue {
            budget_bytes,
            bytes: 0,
            order: VecDeque::new(),
        };
        TailCache {
            entries: HashMap::with_hasher(FixedState::default()),
            appended: queue(budget_bytes - read),
            read: queue(read),
            now: Instant(0),
            hits: 0,
            misses: 0,
        }
    }

    /// What is kept from now on is kept since this moment.
    pub fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Lets go of what has stayed too long; when to do so again, if anything is left.
    pub fn evict_expired(&mut self) -> Option<Instant> {
        let now = self.now;
        for queue in [&mut self.appended, &mut self.read] {
            while queue.next_expiry().is_some_and(|due| due <= now) {
                queue.evict_oldest(&mut self.entries);
            }
        }
        self.next_expiry()
    }

    /// When the oldest entry will have stayed too long.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        let due = [self.appended.next_expiry(), self.read.next_expiry()];
        Instant::earliest(&due)
    }

    /// A body as it should be kept for long.
    #[must_use]
    pub fn detached(body: &Bytes) -> Bytes {
        if body.len() <= COPY_BYTES_MAX {
            Bytes::copy_from_slice(body)
        } else {
            body.clone()
        }
    }

    /// Keeps an entry that was just stored; its body is [`detached`](TailCache::detached) already.
    pub fn insert_appended(&mut self, log: u32, position: Position, body: Bytes) {
        let now = self.now;
        self.appended
            .insert(&mut self.entries, now, (log, position), body);
    }

    /// Keeps an entry that was just read from storage.
    pub fn insert_read(&mut self, log: u32, position: Position, body: &Bytes) {
        self.read.insert(
            &mut self.entries,
            self.now,
            (log, position),
            TailCache::detached(body),
        );
    }

    /// An entry's body.
    #[must_use]
    pub fn get(&self, log: u32, position: Position) -> Option<Bytes> {
        self.entries.get(&(log, position)).cloned()
    }

    /// Bytes kept, with what keeping them costs.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.appended.bytes + self.read.bytes
    }

    /// Entries kept.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Nothing is kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl EvictionQueue {
    fn insert(
        &mut self,
        entries: &mut HashMap<Key, Bytes, FixedState>,
        now: Instant,
        key: Key,
        body: Bytes,
    ) {
        let cost = body.len() + OVERHEAD_BYTES;
        if cost > self.budget_bytes || entries.contains_key(&key) {
            return;
        }
        entries.insert(key, body);
        self.order.push_back((now, key, cost));
        self.bytes += cost;
        while self.bytes > self.budget_bytes && !self.order.is_empty() {
            self.evict_oldest(entries);
        }
    }

    fn evict_oldest(&mut self, entries: &mut HashMap<Key, Bytes, FixedState>) {
        if let Some((_, key, cost)) = self.order.pop_front() {
            entries.remove(&key);
            self.bytes -= cost;
        }
        if self.order.is_empty() {
            // The room for the most that ever waited is not kept either.
            self.order = VecDeque::new();
        }
    }

    fn next_expiry(&self) -> Option<Instant> {
        let (since, _, _) = self.order.front()?;
        Some(since.after(TTL))
    }
}
