//! The memory that entries may take on their way through connections, all of them together.
//!
//! A connection has limits of its own, and a thousand connections have a thousand times as much. So what is large is
//! counted here too, on both ways:
//! - **In**: a large message needs a share before more than its beginning is read. Who has none yet is not read from.
//! - **Under way**: a message keeps its memory until it has its receipt, be it in front of a desk, at a topic whose rate is
//!   used up, or behind a slow disk. When all of them together are too many, whoever has one under way is not read from.
//! - **Out**: entries that a socket does not take are put away when they are too many, and brought back from the log
//!   when that socket takes something again (see `connection::outbox`). Nobody is closed for being slow.
//!
//! What is left are peers that keep others waiting and could be served in no other way; see [`write_stall_timeout`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// Bytes of large messages that are being read.
pub const INBOUND_BYTES_MAX: u32 = 24 * 1024 * 1024;

/// What `maxMessagePublishBufferSizeInMB` says where nobody says anything. The way to the disk alone holds some 50 MB when it is
/// busy, and that shall not stop anybody.
pub const DEFAULT_PUBLISH_BUFFER_BYTES: u64 = 64 * 1024 * 1024;

/// Bytes that wait for sockets above which entries are put away that do not move ...
pub const OUTBOUND_BYTES_SOFT_MAX: u64 = 12 * 1024 * 1024;

/// ... and above which that is done at once.
pub const OUTBOUND_BYTES_MAX: u64 = 24 * 1024 * 1024;

/// How long a socket may take nothing while memory is tight.
const SOFT_EVICTION_DELAY: Duration = Duration::from_millis(100);

/// How long, when there is none left: who reads takes something every few milliseconds.
const HARD_EVICTION_DELAY: Duration = Duration::from_millis(10);

/// How long a socket may take nothing of what is kept nowhere else, when there is no memory left.
pub const WRITE_STALL_MAX: Duration = Duration::from_secs(5);

/// How long a peer may stop in the middle of a large message that others wait for. Where the system is short of memory for
/// sockets, it lets some wait for seconds that would gladly go on.
pub const READ_STALL_MAX: Duration = Duration::from_secs(30);

/// How long a large message waits at most for others to leave: a socket that takes nothing is out of the way by then, and
/// many that take a little at a time shall not stop everybody who publishes.
const OUTBOUND_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Less than this in a batch of letters is not worth counting.
const TRACKED_BYTES_MIN: u64 = 64 * 1024;

/// How often somebody who stands still is looked at after that.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What waits for a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutboundKind {
    /// Entries that can be read again.
    Evictable,
    /// Nothing but answers, very small entries and those that are kept nowhere else.
    NonEvictable,
}

/// How long a socket may take nothing before what waits for it has to go: entries from memory, or else the peer.
/// `None`: as long as it likes.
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

/// The counts.
#[derive(Debug)]
pub struct MemoryManager {
    inbound: Arc<Semaphore>,
    /// Who waits for a share of `arriving`.
    waiters: AtomicU32,
    /// Messages without a receipt, of all connections.
    pending_publish_bytes: AtomicU64,
    pending_publish_bytes_max: u64,
    outbound_bytes: AtomicU64,
    /// A limit of what leaves was passed, upwards or downwards, or that of messages without a receipt, downwards.
    changed: Notify,
}

/// A share of what may arrive; given back when dropped.
pub type InboundPermit = OwnedSemaphorePermit;

impl Default for MemoryManager {
    fn default() -> MemoryManager {
        MemoryManager::new(DEFAULT_PUBLISH_BUFFER_BYTES)
    }
}

impl MemoryManager {
    /// An empty one, for so many bytes of messages without a receipt; 0: any number.
    pub fn new(pending_publish_bytes_max: u64) -> MemoryManager {
        MemoryManager {
            inbound: Arc::new(Semaphore::new(INBOUND_BYTES_MAX as usize)),
            waiters: AtomicU32::new(0),
            pending_publish_bytes: AtomicU64::new(0),
            pending_publish_bytes_max: match pending_publish_bytes_max {
                0 => u64::MAX,
                max => max,
            },
            outbound_bytes: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    /// Waits for a share for a message of this size; first come, first served. `None` never comes while a broker lives.
    pub async fn acquire_inbound(self: Arc<Self>, bytes: u32) -> Option<InboundPermit> {
        let _waiter = Waiter::new(&self);
        let bytes = bytes.min(INBOUND_BYTES_MAX);
        let inbound = Arc::clone(&self.inbound);
        let permit = inbound.acquire_many_owned(bytes).await.ok();
        // What comes in goes out again, perhaps to many.
        let _ = timeout(OUTBOUND_DRAIN_TIMEOUT, self.wait_for_outbound_capacity()).await;
        permit
    }

    /// Waits until somebody who has a share and stands still since then has done so for too long: others wait for it.
    pub async fn wait_for_read_stall(&self, since: Instant) {
        sleep_until(since + READ_STALL_MAX).await;
        while self.waiters.load(Ordering::Relaxed) == 0 {
            sleep_until(Instant::now() + STALL_CHECK_INTERVAL).await;
        }
    }

    /// What one connection has under way has changed.
    pub fn update_pending_publishes(&self, before: u64, after: u64) {
        // Two steps, so that it never passes zero: others change it too.
        self.pending_publish_bytes
            .fetch_add(after, Ordering::Relaxed);
        let from = self
            .pending_publish_bytes
            .fetch_sub(before, Ordering::Relaxed);
        if from >= self.pending_publish_bytes_max && !self.is_publish_buffer_full() {
            self.changed.notify_waiters();
        }
    }

    /// Waits until messages without a receipt leave some memory.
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

    /// Messages without a receipt have all the memory there is for them.
    pub fn is_publish_buffer_full(&self) -> bool {
        self.pending_publish_bytes.load(Ordering::Relaxed) >= self.pending_publish_bytes_max
    }

    /// What waits for one socket has changed.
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

    /// Waits until a socket that takes nothing since then has done so for longer than there is patience.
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

    /// Waits until entries may be brought back.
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

/// Entries on their way to a connection that has not looked yet: they count with those that wait for its socket.
#[derive(Debug, Default)]
pub struct OutboundGuard(Option<(Arc<MemoryManager>, u64)>);

impl OutboundGuard {
    /// So many bytes, from now on until it is dropped.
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

/// Counted as long as it waits, also if it gives up.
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
