//! The connections of the HTTP door: not more than a few, and none that says nothing, or does not come to the point, while
//! nobody works for it.
//!
//! Each costs a file descriptor, which clients of the binary protocol need.

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// Connections at a time; those beyond wait in the system's queue.
pub(super) const VISITORS_MAX: usize = 256;

/// How long a connection may take nothing and say nothing.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How long it may take to ask for something, from the first byte of the request to the last one of its body. A byte now and
/// then is no silence, and would keep a place for ever.
const ASKING_MAX: Duration = Duration::from_secs(60);

/// A listener that lets in so many.
pub struct Visitors {
    listener: TcpListener,
    room: Arc<Semaphore>,
}

/// A connection that is closed when it has been silent for too long.
pub struct Visitor<Io> {
    socket: Io,
    wishes: Wishes,
    silence: Pin<Box<Sleep>>,
    /// Since when it asks, if nobody works for it and it gets no answer.
    asks_since: Option<Instant>,
}

/// How many requests of a connection are being worked on: until they are answered it has nothing to say, and if it hangs up,
/// its place is taken until they are done.
#[derive(Clone, Debug)]
pub struct Wishes(Arc<Place>);

#[derive(Debug)]
struct Place {
    wishes: AtomicUsize,
    _room: OwnedSemaphorePermit,
}

/// One of them, until it is dropped.
pub struct Wish(Wishes);

impl Wishes {
    /// Somebody begins to work on one.
    pub fn begin(&self) -> Wish {
        self.0.wishes.fetch_add(1, Ordering::Relaxed);
        Wish(self.clone())
    }
}

impl Drop for Wish {
    fn drop(&mut self) {
        self.0.0.wishes.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connected<IncomingStream<'_, Visitors>> for Wishes {
    fn connect_info(stream: IncomingStream<'_, Visitors>) -> Wishes {
        stream.io().wishes.clone()
    }
}

impl Visitors {
    /// Of this listener.
    pub fn of(listener: TcpListener) -> Visitors {
        Visitors {
            listener,
            room: Arc::new(Semaphore::new(VISITORS_MAX)),
        }
    }
}

impl Listener for Visitors {
    type Io = Visitor<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            // Nobody closes the semaphore, so this waits and does not fail.
            let Ok(room) = Arc::clone(&self.room).acquire_owned().await else {
                continue;
            };
            // This one goes on after an error, and waits where descriptors are short.
            let (socket, address) = Listener::accept(&mut self.listener).await;
            return (Visitor::new(socket, room), address);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl<Io> Visitor<Io> {
    fn new(socket: Io, room: OwnedSemaphorePermit) -> Visitor<Io> {
        Visitor {
            socket,
            wishes: Wishes(Arc::new(Place {
                wishes: AtomicUsize::new(0),
                _room: room,
            })),
            silence: Box::pin(sleep(SILENCE_MAX)),
            asks_since: None,
        }
    }

    /// It has said something.
    fn asks_for_too_long(&mut self) -> bool {
        if self.wishes.0.wishes.load(Ordering::Relaxed) > 0 {
            self.asks_since = None;
            return false;
        }
        self.asks_since.get_or_insert_with(Instant::now).elapsed() > ASKING_MAX
    }

    /// What became of an attempt: something happened, or nothing yet, or nothing for too long.
    fn heard<T>(
        &mut self,
        context: &mut Context<'_>,
        attempt: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match attempt {
            Poll::Ready(outcome) => {
                self.silence.as_mut().reset(Instant::now() + SILENCE_MAX);
                Poll::Ready(outcome)
            }
            Poll::Pending => loop {
                ready!(self.silence.as_mut().poll(context));
                if self.wishes.0.wishes.load(Ordering::Relaxed) == 0 {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                self.silence.as_mut().reset(Instant::now() + SILENCE_MAX);
            },
        }
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for Visitor<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let attempt = Pin::new(&mut self.socket).poll_read(context, into);
        if attempt.is_ready() && self.asks_for_too_long() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.heard(context, attempt)
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for Visitor<Io> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    /// Otherwise hyper copies each body into a buffer that the connection keeps, and that no budget counts.
    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let attempt = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        self.asks_since = None;
        self.heard(context, attempt)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test(start_paused = true)]
    async fn who_says_nothing_is_closed_and_who_speaks_now_and_then_is_not() {
        let room = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&room).acquire_owned().await.unwrap();
        let (ours, mut theirs) = duplex(64);
        let mut visitor = Visitor::new(ours, permit);
        for _ in 0..3 {
            tokio::time::advance(SILENCE_MAX - Duration::from_secs(1)).await;
            theirs.write_all(b"x").await.unwrap();
            assert_eq!(visitor.read_u8().await.unwrap(), b'x');
            visitor.write_all(b"y").await.unwrap();
        }
        let silent = visitor.read_u8().await.unwrap_err();
        assert_eq!(silent.kind(), io::ErrorKind::TimedOut);
        assert_eq!(room.available_permits(), 0);
        drop(visitor);
        assert_eq!(room.available_permits(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn who_asks_a_byte_at_a_time_keeps_no_place() {
        let room = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&room).acquire_owned().await.unwrap();
        let (ours, mut theirs) = duplex(64);
        let mut visitor = Visitor::new(ours, permit);
        let mut bytes = 0;
        let closed = loop {
            tokio::time::advance(SILENCE_MAX - Duration::from_secs(1)).await;
            theirs.write_all(b"x").await.unwrap();
            match visitor.read_u8().await {
                Ok(_) => bytes += 1,
                Err(error) => break error,
            }
        };
        assert_eq!((closed.kind(), bytes), (io::ErrorKind::TimedOut, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_for_an_answer_may_be_silent_and_keeps_its_place() {
        let room = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&room).acquire_owned().await.unwrap();
        let (ours, _theirs) = duplex(64);
        let mut visitor = Visitor::new(ours, permit);
        let wish = visitor.wishes.begin();
        let waited = tokio::time::timeout(3 * SILENCE_MAX, visitor.read_u8()).await;
        assert!(waited.is_err(), "nobody closed it");
        drop(visitor);
        assert_eq!(room.available_permits(), 0, "its wish is still worked on");
        drop(wish);
        assert_eq!(room.available_permits(), 1);
    }

    #[tokio::test]
    async fn one_too_many_waits_until_another_has_left() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut visitors = Visitors::of(listener);
        visitors.room = Arc::new(Semaphore::new(1));
        let address = visitors.local_addr().unwrap();
        let _clients = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        let (first, _) = Listener::accept(&mut visitors).await;
        {
            let second = Listener::accept(&mut visitors);
            tokio::pin!(second);
            let polled = std::future::poll_fn(|context| Poll::Ready(second.as_mut().poll(context)));
            assert!(polled.await.is_pending());
            drop(first);
            second.await;
        }
    }
}
