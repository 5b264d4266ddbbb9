//! Broker-wide limits on the memory of entries passing through connections.
//!
//! Per-connection limits add up with the number of connections, so three totals are also bounded:
//! - **Inbound**: a large message needs a permit before more than its prefix is read. Reading
//!   pauses until it has one. One caller's slow uploads can hold only a share of the permits.
//! - **Pending publishes**: a message counts until its receipt, whether it waits for a shard, a
//!   rate limit or the disk. At the limit, connections with pending publishes stop reading.
//! - **Outbound**: entries for a stalled socket are evicted and reloaded from the log once it is
//!   writable (see `connection::outbox`). Being slow does not get a client disconnected.
//!
//! A peer is disconnected only if it blocks others and its memory cannot be freed otherwise; see
//! [`write_stall_timeout`].

use crate::keyed_limiter::KeyedLimiter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// The default for `hulse.largeMessageMemoryMb`: the total size of the large messages being received.
pub const DEFAULT_INBOUND_BYTES: u32 = 24 * 1024 * 1024;

/// The default for `maxMessagePublishBufferSizeInMB`. A busy write path alone holds about 50 MB,
/// which must not cause throttling.
pub const DEFAULT_PUBLISH_BUFFER_BYTES: u64 = 64 * 1024 * 1024;

/// Above this, entries for stalled sockets are evicted.
pub const OUTBOUND_BYTES_SOFT_MAX: u64 = 12 * 1024 * 1024;

/// Above this, they are evicted almost immediately.
pub const OUTBOUND_BYTES_MAX: u64 = 24 * 1024 * 1024;

/// How long a socket may stall above the soft limit.
const SOFT_EVICTION_DELAY: Duration = Duration::from_millis(100);

/// How long a socket may stall above the hard limit. An active client reads every few milliseconds.
const HARD_EVICTION_DELAY: Duration = Duration::from_millis(10);

/// How long a socket with non-evictable data may stall above the hard limit before it is closed.
pub const WRITE_STALL_MAX: Duration = Duration::from_secs(5);

/// How long a peer may stall in a large message while others wait for a permit. Under socket memory
/// pressure, the kernel can stall healthy peers for seconds.
pub const READ_STALL_MAX: Duration = Duration::from_secs(30);

/// How long a large inbound message waits for outbound memory. Stalled sockets are evicted by then,
/// and many slow consumers must not block all producers.
const OUTBOUND_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Smaller event batches are not counted.
const TRACKED_BYTES_MIN: u64 = 64 * 1024;

/// How often to check for waiters once `READ_STALL_MAX` has passed.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The kind of data queued for a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutboundKind {
    /// Entries that can be reloaded from the log.
    Evictable,
    /// Only responses, very small entries and entries that are not stored.
    NonEvictable,
}

/// How long a socket may stall before its entries are evicted or, failing that, it is closed.
/// `None` means no limit.
pub fn write_stall_timeout(outbound_bytes: u64, kind: OutboundKind) -> Option<Duration> {
    match kind {
        OutboundKind::Evictable if outbound_bytes >= OUTBOUND_BYTES_MAX => {
            Some(HARD_EVICTION_DELAY)
        }
        OutboundKind::Evictable if outbound_bytes >= OUTBOUND_BYTES_SOFT_MAX => {
            Some(SOFT_EVICTION_DELAY)
        }
        OutboundKind::NonEvictable if outbound_bytes >= OUTBOUND_BYTES_MAX => Some(WRITE_STALL_MAX),
        _ => None,
    }
}

/// Tracks the memory used by all connections.
#[derive(Debug)]
pub struct MemoryManager {
    inbound: Arc<Semaphore>,
    inbound_bytes_max: u32,
    /// By caller. Each is two thirds of `inbound`, which by default leaves room for the largest message.
    inbound_shares: KeyedLimiter,
    /// Connections waiting for an `inbound` permit.
    waiters: AtomicU32,
    /// Total over all connections.
    pending_publish_bytes: AtomicU64,
    /// 0 means unlimited.
    pending_publish_bytes_max: AtomicU64,
    outbound_bytes: AtomicU64,
    /// Notified when outbound bytes cross a limit in either direction, or pending publishes fall
    /// below theirs.
    changed: Notify,
}

/// Memory for one large inbound message, released on drop.
#[derive(Debug)]
pub struct InboundPermit {
    _of_share: OwnedSemaphorePermit,
    _of_total: OwnedSemaphorePermit,
}

impl Default for MemoryManager {
    fn default() -> MemoryManager {
        MemoryManager::new(DEFAULT_INBOUND_BYTES, DEFAULT_PUBLISH_BUFFER_BYTES)
    }
}

impl MemoryManager {
    /// A publish buffer of 0 bytes is unlimited.
    pub fn new(inbound_bytes_max: u32, pending_publish_bytes_max: u64) -> MemoryManager {
        MemoryManager {
            inbound: Arc::new(Semaphore::new(inbound_bytes_max as usize)),
            inbound_bytes_max,
            inbound_shares: KeyedLimiter::new(inbound_bytes_max as usize / 3 * 2),
            waiters: AtomicU32::new(0),
            pending_publish_bytes: AtomicU64::new(0),
            pending_publish_bytes_max: pending_publish_bytes_max.into(),
            outbound_bytes: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    /// Acquires a permit for a message of this size, in FIFO order. Never returns `None` while the
    /// broker runs.
    pub async fn acquire_inbound(
        self: Arc<Self>,
        caller: String,
        bytes: u32,
    ) -> Option<InboundPermit> {
        let _waiter = Waiter::new(&self);
        let bytes = bytes.min(self.inbound_bytes_max);
        let inbound = Arc::clone(&self.inbound);
        let permit = InboundPermit {
            _of_share: self.inbound_shares.acquire_many(&caller, bytes).await?,
            _of_total: inbound.acquire_many_owned(bytes).await.ok()?,
        };
        // The message will also need outbound memory, possibly for many consumers.
        let _ = timeout(OUTBOUND_DRAIN_TIMEOUT, self.wait_for_outbound_capacity()).await;
        Some(permit)
    }

    /// Completes when a permit holder has been stalled for too long and another connection is
    /// waiting.
    pub async fn wait_for_read_stall(&self, since: Instant) {
        sleep_until(since + READ_STALL_MAX).await;
        while self.waiters.load(Ordering::Relaxed) == 0 {
            sleep_until(Instant::now() + STALL_CHECK_INTERVAL).await;
        }
    }

    /// Applies a change in one connection's pending publish bytes.
    pub fn update_pending_publishes(&self, before: u64, after: u64) {
        // Add before subtracting so that concurrent updates cannot underflow.
        self.pending_publish_bytes
            .fetch_add(after, Ordering::Relaxed);
        let from = self
            .pending_publish_bytes
            .fetch_sub(before, Ordering::Relaxed);
        if self.fills_publish_buffer(from) && !self.is_publish_buffer_full() {
            self.changed.notify_waiters();
        }
    }

    /// Waits until pending publishes are below the limit.
    pub async fn wait_for_publish_buffer(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if !self.is_publish_buffer_full() {
                return;
            }
            changed.await;
        }
    }

    /// Whether pending publishes have reached the limit.
    pub fn is_publish_buffer_full(&self) -> bool {
        self.fills_publish_buffer(self.pending_publish_bytes.load(Ordering::Relaxed))
    }

    fn fills_publish_buffer(&self, bytes: u64) -> bool {
        (1..=bytes).contains(&self.pending_publish_bytes_max.load(Ordering::Relaxed))
    }

    pub(crate) fn set_publish_buffer(&self, bytes: u64) {
        self.pending_publish_bytes_max
            .store(bytes, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Applies a change in one connection's outbound bytes.
    pub fn update_outbound(&self, before: u64, after: u64) {
        let (from, to) = if after >= before {
            let added = after - before;
            let from = self.outbound_bytes.fetch_add(added, Ordering::Relaxed);
            (from, from + added)
        } else {
            let removed = before - after;
            let from = self.outbound_bytes.fetch_sub(removed, Ordering::Relaxed);
            (from, from.saturating_sub(removed))
        };
        let crossed = |limit| (from >= limit) != (to >= limit);
        if crossed(OUTBOUND_BYTES_SOFT_MAX) || crossed(OUTBOUND_BYTES_MAX) {
            self.changed.notify_waiters();
        }
    }

    /// Completes when a socket stalled since `since` exceeds the timeout for the current memory
    /// use.
    pub async fn wait_for_write_stall(&self, since: Instant, kind: OutboundKind) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            match write_stall_timeout(self.outbound_bytes.load(Ordering::Relaxed), kind) {
                None => changed.await,
                Some(limit) if since.elapsed() >= limit => return,
                Some(limit) => drop(timeout_at(since + limit, changed).await),
            }
        }
    }

    /// Waits until outbound bytes are below the hard limit.
    pub async fn wait_for_outbound_capacity(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.outbound_bytes.load(Ordering::Relaxed) < OUTBOUND_BYTES_MAX {
                return;
            }
            changed.await;
        }
    }
}

/// Counts entries that are still in a connection's mailbox as outbound memory.
#[derive(Debug, Default)]
pub struct OutboundGuard(Option<(Arc<MemoryManager>, u64)>);

impl OutboundGuard {
    /// Counts `bytes` until the guard is dropped.
    pub fn new(memory: &Arc<MemoryManager>, bytes: u64) -> OutboundGuard {
        if bytes < TRACKED_BYTES_MIN {
            return OutboundGuard(None);
        }
        memory.update_outbound(0, bytes);
        OutboundGuard(Some((Arc::clone(memory), bytes)))
    }
}

impl Drop for OutboundGuard {
    fn drop(&mut self) {
        if let Some((memory, bytes)) = &self.0 {
            memory.update_outbound(*bytes, 0);
        }
    }
}

/// Keeps the waiter count correct even if the wait is cancelled.
struct Waiter<'a>(&'a MemoryManager);

impl Waiter<'_> {
    fn new(memory: &MemoryManager) -> Waiter<'_> {
        memory.waiters.fetch_add(1, Ordering::Relaxed);
        Waiter(memory)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
