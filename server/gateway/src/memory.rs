//! Limits the memory that all sockets hold for messages.
//!
//! Each socket applies backpressure by itself, but takes one message of any size, and there can be
//! many sockets. When their sum exceeds the limit, those that have gone longest without progress are
//! closed. That loses nothing: what was not acknowledged is delivered again.

use futures_util::task::AtomicWaker;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Memory is counted in whole units, so a socket that holds less is never closed.
const UNIT_BYTES: usize = 64 * 1024;

pub(crate) struct Memory {
    units_max: usize,
    /// Counts events, to order them.
    clock: AtomicU64,
    holders: Mutex<Holders>,
}

#[derive(Default)]
struct Holders {
    /// The accounts with at least one unit.
    by_id: BTreeMap<u64, (usize, Arc<Status>)>,
    units: usize,
}

/// The memory of one socket.
pub(crate) struct Account {
    memory: Arc<Memory>,
    id: u64,
    bytes: AtomicUsize,
    status: Arc<Status>,
}

#[derive(Default)]
struct Status {
    progressed_at: AtomicU64,
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl Memory {
    pub fn new(bytes_max: usize) -> Arc<Memory> {
        Arc::new(Memory {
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
            status: Arc::default(),
        })
    }

    /// The largest message to deliver. A socket holds it several times over.
    pub fn message_bytes_max(&self) -> u32 {
        (self.units_max * UNIT_BYTES / 8)
            .try_into()
            .unwrap_or(u32::MAX)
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
        let slowest = (self.by_id.iter()).min_by_key(|(_, (_, it))| it.progressed_at.load(Relaxed));
        self.remove(*slowest?.0)
    }
}

impl Account {
    /// Records what the socket holds now.
    pub fn set(&self, bytes: usize) {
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
            slowest.is_evicted.store(true, Relaxed);
            slowest.waker.wake();
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.memory.holders().remove(self.id);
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
