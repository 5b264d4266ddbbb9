//! The HTTP connection limit, idle timeout and request read timeout. The timeouts are suspended
//! while a request is being handled.
//!
//! Each connection uses a file descriptor that binary protocol clients may need.

use super::transport::Transport;
use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use futures_util::future::select_all;
use hulse_broker::handle::{Admission, Port, Ticket};
use hulse_util::tls::PeerCertificate;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// Further connections wait in the kernel's accept queue.
pub(super) const HTTP_CONNECTIONS_MAX: usize = 256;

/// The share of connections that may be unauthenticated, with TLS or authentication on.
const UNAUTHENTICATED_MAX: usize = HTTP_CONNECTIONS_MAX / 2;

/// How long a connection may go without reading or writing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed from the first byte of a request to the end of its body. Without it, a trickling
/// client would evade the idle timeout forever.
const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener with a connection limit.
pub struct HttpListener {
    ports: Vec<Port>,
    permits: Arc<Semaphore>,
    admission: Arc<Admission>,
    authenticates: bool,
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
    descriptor: OnceLock<RawFd>,
    count: AtomicUsize,
    /// Set when a TLS handshake completes, with the client's verified certificate.
    tls: Arc<OnceLock<Option<PeerCertificate>>>,
    /// Held until a request has authenticated.
    ticket: Mutex<Option<Ticket>>,
    _permit: OwnedSemaphorePermit,
}

/// Keeps a request counted until dropped.
pub struct RequestGuard(ActiveRequests);

impl ActiveRequests {
    /// The client's address.
    pub fn peer(&self) -> SocketAddr {
        self.0.peer
    }

    /// The socket's file descriptor.
    pub fn descriptor(&self) -> RawFd {
        self.0.descriptor.get().copied().unwrap_or(-1)
    }

    /// Whether the connection uses TLS.
    pub fn is_tls(&self) -> bool {
        self.0.tls.get().is_some()
    }

    /// The common name of the client's verified certificate.
    pub fn certificate_name(&self) -> Option<&str> {
        self.0.tls.get()?.as_ref()?.common_name()
    }

    /// Exempts the connection from the limit of unauthenticated ones.
    pub fn mark_authenticated(&self) {
        self.ticket().take();
    }

    fn ticket(&self) -> MutexGuard<'_, Option<Ticket>> {
        self.0.ticket.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the connection must make room for a new one. Wakes the task when that changes.
    fn is_evicted(&self, context: &mut Context<'_>) -> bool {
        let mut ticket = self.ticket();
        (ticket.as_mut()).is_some_and(|ticket| Pin::new(ticket).poll(context).is_ready())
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
    /// Accepts on all of `ports`, which share the limits.
    pub fn new(ports: Vec<Port>, authenticates: bool) -> HttpListener {
        HttpListener {
            ports,
            admission: Admission::new(UNAUTHENTICATED_MAX),
            authenticates,
            permits: Arc::new(Semaphore::new(HTTP_CONNECTIONS_MAX)),
        }
    }
}

impl Listener for HttpListener {
    type Io = HttpConnection<Transport>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            // The semaphore is never closed, so this cannot fail.
            let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await else {
                continue;
            };
            // Neither port may starve the other.
            self.ports.rotate_left(1);
            // axum's `accept` retries on errors and backs off when file descriptors run out.
            let accepts =
                (self.ports.iter_mut()).map(|port| Box::pin(Listener::accept(&mut port.listener)));
            let ((socket, address), index, others) = select_all(accepts).await;
            drop(others);
            let acceptor = self.ports[index].acceptor.clone();
            let ticket = match self.authenticates || acceptor.is_some() {
                true => Some(self.admission.admit().await),
                false => None,
            };
            let mut connection = HttpConnection::new(Transport::Closed, address, permit);
            *connection.active_requests.ticket() = ticket;
            (connection.active_requests.0.descriptor).get_or_init(|| socket.as_raw_fd());
            connection.socket = match acceptor {
                None => Transport::Open(socket.into()),
                Some(acceptor) => {
                    let admission = Arc::clone(&self.admission);
                    let tls = Arc::clone(&connection.active_requests.0.tls);
                    Transport::Handshaking(Box::pin(async move {
                        let stream = admission.accept_tls(&acceptor, socket, address).await?;
                        tls.get_or_init(|| stream.peer_certificate().cloned());
                        Ok(stream)
                    }))
                }
            };
            return (connection, address);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.ports[0].address)
    }
}

impl<Io> HttpConnection<Io> {
    fn new(socket: Io, peer: SocketAddr, permit: OwnedSemaphorePermit) -> HttpConnection<Io> {
        HttpConnection {
            socket,
            active_requests: ActiveRequests(Arc::new(ConnectionState {
                peer,
                descriptor: OnceLock::new(),
                count: AtomicUsize::new(0),
                tls: Arc::default(),
                ticket: Mutex::default(),
                _permit: permit,
            })),
            idle_timer: Box::pin(sleep(IDLE_TIMEOUT)),
            request_started_at: None,
        }
    }

    pub fn into_socket(self) -> Io {
        self.socket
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
        if self.active_requests.is_evicted(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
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
        // Only TLS can keep a flush waiting. A completed one does not count as activity.
        match Pin::new(&mut self.socket).poll_flush(context) {
            Poll::Pending => self.apply_idle_timeout(context, Poll::Pending),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let attempt = Pin::new(&mut self.socket).poll_shutdown(context);
        self.apply_idle_timeout(context, attempt)
    }
}

#[cfg(test)]
mod tests;
