//! The HTTP connection limit, idle timeout and request read timeout. The timeouts are suspended
//! while a request is being handled.
//!
//! Each connection uses a file descriptor that binary protocol clients may need.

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

/// Further connections wait in the kernel's accept queue.
pub(super) const HTTP_CONNECTIONS_MAX: usize = 256;

/// How long a connection may go without reading or writing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed from the first byte of a request to the end of its body. Without it, a trickling
/// client would evade the idle timeout forever.
const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener with a connection limit.
pub struct HttpListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
}

/// A connection that enforces the timeouts.
pub struct HttpConnection<Io> {
    socket: Io,
    active_requests: ActiveRequests,
    idle_timer: Pin<Box<Sleep>>,
    /// When the request now being read started to arrive.
    request_started_at: Option<Instant>,
}

/// Counts a connection's requests in progress. They suspend the idle timeout and hold the
/// connection's permit even after the client disconnects.
#[derive(Clone, Debug)]
pub struct ActiveRequests(Arc<ConnectionState>);

#[derive(Debug)]
struct ConnectionState {
    peer: SocketAddr,
    count: AtomicUsize,
    _permit: OwnedSemaphorePermit,
}

/// Keeps a request counted until dropped.
pub struct RequestGuard(ActiveRequests);

impl ActiveRequests {
    /// The client's address.
    pub fn peer(&self) -> SocketAddr {
        self.0.peer
    }

    /// Marks a request as in progress.
    pub fn begin(&self) -> RequestGuard {
        self.0.count.fetch_add(1, Ordering::Relaxed);
        RequestGuard(self.clone())
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.0.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connected<IncomingStream<'_, HttpListener>> for ActiveRequests {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> ActiveRequests {
        stream.io().active_requests.clone()
    }
}

impl HttpListener {
    /// Wraps a TCP listener.
    pub fn new(listener: TcpListener) -> HttpListener {
        HttpListener {
            listener,
            permits: Arc::new(Semaphore::new(HTTP_CONNECTIONS_MAX)),
        }
    }
}

impl Listener for HttpListener {
    type Io = HttpConnection<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            // The semaphore is never closed, so this cannot fail.
            let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await else {
                continue;
            };
            // axum's `accept` retries on errors and backs off when file descriptors run out.
            let (socket, address) = Listener::accept(&mut self.listener).await;
            return (HttpConnection::new(socket, address, permit), address);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl<Io> HttpConnection<Io> {
    fn new(socket: Io, peer: SocketAddr, permit: OwnedSemaphorePermit) -> HttpConnection<Io> {
        HttpConnection {
            socket,
            active_requests: ActiveRequests(Arc::new(ConnectionState {
                peer,
                count: AtomicUsize::new(0),
                _permit: permit,
            })),
            idle_timer: Box::pin(sleep(IDLE_TIMEOUT)),
            request_started_at: None,
        }
    }

    /// Called after each completed read.
    fn request_timed_out(&mut self) -> bool {
        if self.active_requests.0.count.load(Ordering::Relaxed) > 0 {
            self.request_started_at = None;
            return false;
        }
        self.request_started_at
            .get_or_insert_with(Instant::now)
            .elapsed()
            > REQUEST_READ_TIMEOUT
    }

    /// Resets the idle timer if the I/O attempt completed, and fails a pending attempt once the
    /// timer expires.
    fn apply_idle_timeout<T>(
        &mut self,
        context: &mut Context<'_>,
        attempt: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match attempt {
            Poll::Ready(outcome) => {
                self.idle_timer
                    .as_mut()
                    .reset(Instant::now() + IDLE_TIMEOUT);
                Poll::Ready(outcome)
            }
            Poll::Pending => loop {
                ready!(self.idle_timer.as_mut().poll(context));
                if self.active_requests.0.count.load(Ordering::Relaxed) == 0 {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                self.idle_timer
                    .as_mut()
                    .reset(Instant::now() + IDLE_TIMEOUT);
            },
        }
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for HttpConnection<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let attempt = Pin::new(&mut self.socket).poll_read(context, into);
        if attempt.is_ready() && self.request_timed_out() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.apply_idle_timeout(context, attempt)
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for HttpConnection<Io> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    /// Without vectored writes, hyper copies each body into a per-connection buffer that no budget
    /// covers.
    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let attempt = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        self.request_started_at = None;
        self.apply_idle_timeout(context, attempt)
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

    const PEER: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    #[tokio::test(start_paused = true)]
    async fn only_idle_connections_time_out() {
        let permits = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&permits).acquire_owned().await.unwrap();
        let (ours, mut theirs) = duplex(64);
        let mut connection = HttpConnection::new(ours, PEER, permit);
        for _ in 0..3 {
            tokio::time::advance(IDLE_TIMEOUT - Duration::from_secs(1)).await;
            theirs.write_all(b"x").await.unwrap();
            assert_eq!(connection.read_u8().await.unwrap(), b'x');
            connection.write_all(b"y").await.unwrap();
        }
        let silent = connection.read_u8().await.unwrap_err();
        assert_eq!(silent.kind(), io::ErrorKind::TimedOut);
        assert_eq!(permits.available_permits(), 0);
        drop(connection);
        assert_eq!(permits.available_permits(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn trickled_request_times_out() {
        let permits = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&permits).acquire_owned().await.unwrap();
        let (ours, mut theirs) = duplex(64);
        let mut connection = HttpConnection::new(ours, PEER, permit);
        let mut bytes = 0;
        let closed = loop {
            tokio::time::advance(IDLE_TIMEOUT - Duration::from_secs(1)).await;
            theirs.write_all(b"x").await.unwrap();
            match connection.read_u8().await {
                Ok(_) => bytes += 1,
                Err(error) => break error,
            }
        };
        assert_eq!((closed.kind(), bytes), (io::ErrorKind::TimedOut, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn active_request_suspends_idle_timeout_and_holds_permit() {
        let permits = Arc::new(Semaphore::new(1));
        let permit = Arc::clone(&permits).acquire_owned().await.unwrap();
        let (ours, _theirs) = duplex(64);
        let mut connection = HttpConnection::new(ours, PEER, permit);
        let guard = connection.active_requests.begin();
        let waited = tokio::time::timeout(3 * IDLE_TIMEOUT, connection.read_u8()).await;
        assert!(waited.is_err(), "the connection must stay open");
        drop(connection);
        assert_eq!(
            permits.available_permits(),
            0,
            "the request is still in progress"
        );
        drop(guard);
        assert_eq!(permits.available_permits(), 1);
    }

    #[tokio::test]
    async fn accept_waits_at_the_connection_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut http_listener = HttpListener::new(listener);
        http_listener.permits = Arc::new(Semaphore::new(1));
        let address = http_listener.local_addr().unwrap();
        let _clients = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        let (first, _) = Listener::accept(&mut http_listener).await;
        {
            let second = Listener::accept(&mut http_listener);
            tokio::pin!(second);
            let polled = std::future::poll_fn(|context| Poll::Ready(second.as_mut().poll(context)));
            assert!(polled.await.is_pending());
            drop(first);
            second.await;
        }
    }
}
