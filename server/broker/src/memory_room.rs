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
//! What is left are peers that keep others waiting and could be served in no other way; see [`patience`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// Bytes of large messages that are being read.
pub const ARRIVING_BYTES_MAX: u32 = 24 * 1024 * 1024;

/// What `maxMessagePublishBufferSizeInMB` says where nobody says anything. The way to the disk alone holds some 50 MB when it is
/// busy, and that shall not stop anybody.
pub const UNANSWERED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Bytes that wait for sockets above which entries are put away that do not move ...
pub const LEAVING_BYTES_TIGHT: u64 = 12 * 1024 * 1024;

/// ... and above which that is done at once.
pub const LEAVING_BYTES_MAX: u64 = 24 * 1024 * 1024;

/// How long a socket may take nothing while memory is tight.
const PATIENCE_WHEN_TIGHT: Duration = Duration::from_millis(100);

/// How long, when there is none left: who reads takes something every few milliseconds.
const PATIENCE_WHEN_FULL: Duration = Duration::from_millis(10);

/// How long a socket may take nothing of what is kept nowhere else, when there is no memory left.
pub const STANDSTILL_MAX: Duration = Duration::from_secs(5);

/// How long a peer may stop in the middle of a large message that others wait for. Where the system is short of memory for
/// sockets, it lets some wait for seconds that would gladly go on.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How long a large message waits at most for others to leave: a socket that takes nothing is out of the way by then, and
/// many that take a little at a time shall not stop everybody who publishes.
const DEPARTURE_WAIT: Duration = Duration::from_millis(500);

/// Less than this in a batch of letters is not worth counting.
const HELD_BYTES_MIN: u64 = 64 * 1024;

/// How often somebody who stands still is looked at after that.
const LOOK: Duration = Duration::from_secs(1);

/// What waits for a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// Entries that can be read again.
    OnDiskToo,
    /// Nothing but answers, very small entries and those that are kept nowhere else.
    OnlyHere,
}

/// How long a socket may take nothing before what waits for it has to go: entries from memory, or else the peer.
/// `None`: as long as it likes.
pub fn patience(leaving_bytes: u64, waiting: Waiting) -> Option<Duration> {
    match waiting {
        Waiting::OnDiskToo if leaving_bytes >= LEAVING_BYTES_MAX => Some(PATIENCE_WHEN_FULL),
        Waiting::OnDiskToo if leaving_bytes >= LEAVING_BYTES_TIGHT => Some(PATIENCE_WHEN_TIGHT),
        Waiting::OnlyHere if leaving_bytes >= LEAVING_BYTES_MAX => Some(STANDSTILL_MAX),
        _ => None,
    }
}

/// The counts.
#[derive(Debug)]
pub struct MemoryRoom {
    arriving: Arc<Semaphore>,
    /// Who waits for a share of `arriving`.
    waiting: AtomicU32,
    /// Messages without a receipt, of all connections.
    unanswered_bytes: AtomicU64,
    unanswered_bytes_max: u64,
    leaving_bytes: AtomicU64,
    /// A limit of what leaves was passed, upwards or downwards, or that of messages without a receipt, downwards.
    changed: Notify,
}

/// A share of what may arrive; given back when dropped.
pub type Share = OwnedSemaphorePermit;

impl Default for MemoryRoom {
    fn default() -> MemoryRoom {
        MemoryRoom::new(UNANSWERED_BYTES_MAX)
    }
}

impl MemoryRoom {
    /// An empty one, for so many bytes of messages without a receipt; 0: any number.
    pub fn new(unanswered_bytes_max: u64) -> MemoryRoom {
        MemoryRoom {
            arriving: Arc::new(Semaphore::new(ARRIVING_BYTES_MAX as usize)),
            waiting: AtomicU32::new(0),
            unanswered_bytes: AtomicU64::new(0),
            unanswered_bytes_max: match unanswered_bytes_max {
                0 => u64::MAX,
                max => max,
            },
            leaving_bytes: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    /// Waits for a share for a message of this size; first come, first served. `None` never comes while a broker lives.
    pub async fn share(self: Arc<Self>, bytes: u32) -> Option<Share> {
        let _waiting = Waiter::new(&self);
        let bytes = bytes.min(ARRIVING_BYTES_MAX);
        let arriving = Arc::clone(&self.arriving);
        let share = arriving.acquire_many_owned(bytes).await.ok();
        // What comes in goes out again, perhaps to many.
        let _ = timeout(DEPARTURE_WAIT, self.has_room()).await;
        share
    }

    /// Waits until somebody who has a share and stands still since then has done so for too long: others wait for it.
    pub async fn is_in_the_way(&self, since: Instant) {
        sleep_until(since + SILENCE_MAX).await;
        while self.waiting.load(Ordering::Relaxed) == 0 {
            sleep_until(Instant::now() + LOOK).await;
        }
    }

    /// What one connection has under way has changed.
    pub fn unanswered_changed(&self, before: u64, now: u64) {
        // Two steps, so that it never passes zero: others change it too.
        self.unanswered_bytes.fetch_add(now, Ordering::Relaxed);
        let from = self.unanswered_bytes.fetch_sub(before, Ordering::Relaxed);
        if from >= self.unanswered_bytes_max && !self.is_scarce() {
            self.changed.notify_waiters();
        }
    }

    /// Waits until messages without a receipt leave some memory.
    pub async fn is_plentiful(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if !self.is_scarce() {
                return;
            }
            changed.await;
        }
    }

    /// Messages without a receipt have all the memory there is for them.
    pub fn is_scarce(&self) -> bool {
        self.unanswered_bytes.load(Ordering::Relaxed) >= self.unanswered_bytes_max
    }

    /// What waits for one socket has changed.
    pub fn leaving_changed(&self, before: u64, now: u64) {
        let (from, to) = if now >= before {
            let added = now - before;
            let from = self.leaving_bytes.fetch_add(added, Ordering::Relaxed);
            (from, from + added)
        } else {
            let gone = before - now;
            let from = self.leaving_bytes.fetch_sub(gone, Ordering::Relaxed);
            (from, from.saturating_sub(gone))
        };
        let passed = |limit| (from >= limit) != (to >= limit);
        if passed(LEAVING_BYTES_TIGHT) || passed(LEAVING_BYTES_MAX) {
            self.changed.notify_waiters();
        }
    }

    /// Waits until a socket that takes nothing since then has done so for longer than there is patience.
    pub async fn runs_out_of_patience(&self, since: Instant, waiting: Waiting) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            match patience(self.leaving_bytes.load(Ordering::Relaxed), waiting) {
                None => changed.await,
                Some(patience) if since.elapsed() >= patience => return,
                Some(patience) => drop(timeout_at(since + patience, changed).await),
            }
        }
    }

    /// Waits until entries may be brought back.
    pub async fn has_room(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.leaving_bytes.load(Ordering::Relaxed) < LEAVING_BYTES_MAX {
                return;
            }
            changed.await;
        }
    }
}

/// Entries on their way to a connection that has not looked yet: they count with those that wait for its socket.
#[derive(Debug, Default)]
pub struct Held(Option<(Arc<MemoryRoom>, u64)>);

impl Held {
    /// So many bytes, from now on until it is dropped.
    pub fn new(room: &Arc<MemoryRoom>, bytes: u64) -> Held {
        if bytes < HELD_BYTES_MIN {
            return Held(None);
        }
        room.leaving_changed(0, bytes);
        Held(Some((Arc::clone(room), bytes)))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some((room, bytes)) = &self.0 {
            room.leaving_changed(*bytes, 0);
        }
    }
}

/// Counted as long as it waits, also if it gives up.
struct Waiter<'a>(&'a MemoryRoom);

impl Waiter<'_> {
    fn new(room: &MemoryRoom) -> Waiter<'_> {
        room.waiting.fetch_add(1, Ordering::Relaxed);
        Waiter(room)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
