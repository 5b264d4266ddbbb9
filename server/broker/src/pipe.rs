//! A two-way byte stream in memory. Unlike tokio's `DuplexStream`, it reports readiness, which
//! connections wait for, and holds no memory while it is empty.

use bytes::{Buf, BufMut, BytesMut};
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::poll_proceed;

/// The unread bytes of one direction.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// One end. Dropping it closes both directions.
pub struct Pipe {
    inbound: Arc<Mutex<Direction>>,
    outbound: Arc<Mutex<Direction>>,
}

#[derive(Default)]
struct Direction {
    buffer: BytesMut,
    is_closed: bool,
    /// The reader of an empty buffer, or the writer of a full one.
    waiter: Option<Waker>,
}

impl Pipe {
    pub(crate) fn pair() -> [Pipe; 2] {
        let [one, other]: [Arc<Mutex<Direction>>; 2] = Default::default();
        [(one.clone(), other.clone()), (other, one)]
            .map(|(inbound, outbound)| Pipe { inbound, outbound })
    }

    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        poll_unless(&self.inbound, 0, cx)
    }

    pub(crate) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        poll_unless(&self.outbound, BUFFER_BYTES_MAX, cx)
    }

    /// Returns 0 at the end of the stream.
    pub(crate) fn try_read(&self, max: usize, into: &mut impl BufMut) -> io::Result<usize> {
        let mut direction = lock(&self.inbound);
        if direction.buffer.is_empty() && !direction.is_closed {
            return Err(ErrorKind::WouldBlock.into());
        }
        let count = direction.buffer.len().min(max);
        into.put((&mut direction.buffer).take(count));
        if direction.buffer.is_empty() {
            direction.buffer = BytesMut::new();
        }
        wake(direction);
        Ok(count)
    }

    pub(crate) fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut direction = lock(&self.outbound);
        let (room, offered) = (
            BUFFER_BYTES_MAX - direction.buffer.len(),
            slices.iter().map(|it| it.len()).sum(),
        );
        match (direction.is_closed, room) {
            (true, _) => return Err(ErrorKind::BrokenPipe.into()),
            (false, 0) => return Err(ErrorKind::WouldBlock.into()),
            (false, _) => direction.buffer.reserve(room.min(offered)),
        }
        for slice in slices {
            let room = BUFFER_BYTES_MAX - direction.buffer.len();
            direction.buffer.put(Buf::take(&**slice, room));
        }
        wake(direction);
        Ok(room.min(offered))
    }
}

fn lock(direction: &Mutex<Direction>) -> MutexGuard<'_, Direction> {
    direction.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits while an open direction holds exactly `length` bytes.
fn poll_unless(direction: &Mutex<Direction>, length: usize, cx: &mut Context<'_>) -> Poll<()> {
    let (budget, mut direction) = (ready!(poll_proceed(cx)), lock(direction));
    if direction.buffer.len() == length && !direction.is_closed {
        direction.waiter = Some(cx.waker().clone());
        return Poll::Pending;
    }
    budget.made_progress();
    Poll::Ready(())
}

fn wake(mut direction: MutexGuard<'_, Direction>) {
    let waiter = direction.waiter.take();
    drop(direction);
    waiter.into_iter().for_each(Waker::wake);
}

fn close(direction: &Mutex<Direction>) {
    let mut direction = lock(direction);
    direction.is_closed = true;
    wake(direction);
}

impl Drop for Pipe {
    fn drop(&mut self) {
        close(&self.outbound);
        close(&self.inbound);
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        (self.poll_readable(cx)).map(|()| self.try_read(into.remaining(), into).map(drop))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_writable(cx).map(|()| self.try_write(slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        close(&self.outbound);
        Poll::Ready(Ok(()))
    }
}
