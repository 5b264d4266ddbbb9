//! Limits the memory that all sockets hold for messages.
//!
//! Each socket applies backpressure by itself, but takes one message of any size, and there can be
//! many sockets. When their sum exceeds the limit, those that have gone longest without progress are
//! closed. That loses nothing: what was not acknowledged is delivered again.
//!
//! A socket holds a message several times over, and before it is counted. So the sockets take turns with
//! large ones, and the one whose turn it is stays open.

use futures_util::task::AtomicWaker;
use hulse_client::gateway::Meter;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// Memory is counted in whole units, so a socket that holds less is never closed.
const UNIT_BYTES: usize = 64 * 1024;

/// How long a socket keeps its turn against another that needs it.
const TURN_TIME: Duration = Duration::from_secs(30);

pub(crate) struct Memory {
    units_max: usize,
    message_bytes_max: usize,
    /// Counts events, to order them.
    clock: AtomicU64,
    holders: Mutex<Holders>,
}

#[derive(Default)]
struct Holders {
    /// The accounts with at least one unit.
    by_id: BTreeMap<u64, (usize, Arc<Status>)>,
    units: usize,
    /// The evicted accounts whose memory is not yet free.
    closing: BTreeSet<u64>,
    /// The account with a large message, and since when.
    turn: Option<(u64, Instant, Arc<Status>)>,
}

/// The memory of one socket.
pub(crate) struct Account {
    memory: Arc<Memory>,
    id: u64,
    bytes: AtomicUsize,
    has_turn: AtomicBool,
    has_lacked_turn: AtomicBool,
    status: Arc<Status>,
}

#[derive(Default)]
struct Status {
    progressed_at: AtomicU64,
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl Memory {
    /// A message that is one entry is delivered whatever the limit.
    pub fn new(bytes_max: usize, entry_bytes_max: usize) -> Arc<Memory> {
        Arc::new(Memory {
            message_bytes_max: (bytes_max / 2).max(entry_bytes_max),
            units_max: bytes_max / UNIT_BYTES,
            clock: AtomicU64::new(0),
            holders: Mutex::default(),
        })
    }

    pub fn open(self: &Arc<Memory>) -> Arc<Account> {
        Arc::new(Account {
            memory: Arc::clone(self),
            id: self.clock.fetch_add(1, Relaxed),
            bytes: AtomicUsize::new(0),
            has_turn: AtomicBool::new(false),
            has_lacked_turn: AtomicBool::new(false),
            status: Arc::default(),
        })
    }

    /// A larger message needs the turn.
    fn large_bytes(&self) -> usize {
        self.units_max * UNIT_BYTES / 8
    }

    fn holders(&self) -> MutexGuard<'_, Holders> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holders {
    fn remove(&mut self, id: u64) -> Option<Arc<Status>> {
        let (units, status) = self.by_id.remove(&id)?;
        self.units -= units;
        Some(status)
    }

    fn remove_slowest(&mut self) -> Option<Arc<Status>> {
        let turn = self.turn.as_ref().map(|(id, ..)| id);
        let others = self.by_id.iter().filter(|(id, _)| Some(*id) != turn);
        let slowest = others.min_by_key(|(_, (_, it))| it.progressed_at.load(Relaxed));
        let id = *slowest?.0;
        self.closing.insert(id);
        self.remove(id)
    }
}

impl Status {
    fn evict(&self) {
        self.is_evicted.store(true, Relaxed);
        self.waker.wake();
    }
}

impl Meter for Account {
    fn keeps(&self, added_bytes: usize) -> bool {
        // All subscriptions get an entry at once, and parse it faster than evicted sockets close.
        let overtakes = |it: &Holders| {
            !it.closing.is_empty() && it.units + added_bytes / UNIT_BYTES > self.memory.units_max
        };
        if added_bytes >= UNIT_BYTES {
            self.record_progress();
            if overtakes(&self.memory.holders()) {
                self.status.evict();
            }
        }
        self.add(added_bytes);
        !self.is_evicted()
    }

    fn admit(&self, bytes: usize) -> Result<(), String> {
        let max = self.memory.message_bytes_max;
        if bytes > max {
            return Err(format!(
                "its {bytes} bytes exceed {max}; raise webSocketPulsarClientMemoryLimitInMB"
            ));
        }
        if bytes <= self.memory.large_bytes() {
            return Ok(());
        }
        let turn = &mut self.memory.holders().turn;
        if let Some((.., status)) =
            turn.take_if(|(id, since, _)| *id != self.id && since.elapsed() > TURN_TIME)
        {
            status.evict();
        }
        let (id, ..) =
            turn.get_or_insert_with(|| (self.id, Instant::now(), Arc::clone(&self.status)));
        let has_turn = *id == self.id;
        self.has_turn.store(has_turn, Relaxed);
        self.has_lacked_turn.store(!has_turn, Relaxed);
        has_turn
            .then_some(())
            .ok_or_else(|| "another socket is receiving a large one; try again".to_owned())
    }
}

impl Account {
    pub fn has_lacked_turn(&self) -> bool {
        self.has_lacked_turn.load(Relaxed)
    }

    fn end_turn(&self) {
        if self.has_turn.swap(false, Relaxed) {
            self.memory
                .holders()
                .turn
                .take_if(|(id, ..)| *id == self.id);
        }
    }

    /// Records what the socket holds now.
    pub fn set(&self, bytes: usize) {
        if bytes <= self.memory.large_bytes() {
            self.end_turn();
        }
        self.update(self.bytes.swap(bytes, Relaxed), bytes);
    }

    /// Records what has arrived since, while the socket's task may not run.
    pub fn add(&self, bytes: usize) {
        let before = self.bytes.fetch_add(bytes, Relaxed);
        self.update(before, before + bytes);
    }

    pub fn record_progress(&self) {
        let now = self.memory.clock.fetch_add(1, Relaxed);
        self.status.progressed_at.store(now, Relaxed);
    }

    /// Whether the socket must close at once.
    pub fn is_evicted(&self) -> bool {
        self.status.is_evicted.load(Relaxed)
    }

    pub fn poll_evicted(&self, cx: &Context<'_>) -> Poll<()> {
        self.status.waker.register(cx.waker());
        match self.is_evicted() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    fn update(&self, before: usize, after: usize) {
        if before / UNIT_BYTES == after / UNIT_BYTES {
            return;
        }
        let mut holders = self.memory.holders();
        // A socket that had nothing to do was not slow.
        if holders.remove(self.id).is_none() {
            self.record_progress();
        }
        let units = self.bytes.load(Relaxed) / UNIT_BYTES;
        if units > 0 && !self.is_evicted() {
            holders.units += units;
            holders
                .by_id
                .insert(self.id, (units, Arc::clone(&self.status)));
        }
        while holders.units > self.memory.units_max
            && let Some(slowest) = holders.remove_slowest()
        {
            slowest.evict();
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.end_turn();
        let mut holders = self.memory.holders();
        holders.remove(self.id);
        holders.closing.remove(&self.id);
    }
}

/// A stream that reports the size of each read.
pub(crate) struct Metered<S, F> {
    stream: S,
    report: F,
}

impl<S, F: Fn(usize)> Metered<S, F> {
    pub fn new(stream: S, report: F) -> Metered<S, F> {
        Metered { stream, report }
    }
}

impl<S: AsyncRead + Unpin, F: Fn(usize) + Unpin> AsyncRead for Metered<S, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, into))?;
        (self.report)(into.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin, F: Unpin> AsyncWrite for Metered<S, F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
