//! Accepts HTTP connections within their limit, and applies the idle timeout and the request read timeout. The timeouts are suspended
//! while a request is being handled.
//!
//! Each connection uses a file descriptor that binary protocol clients may need.

use super::error::{ApiError, ApiResult};
use super::fair_share::{Account, FairShare, Grant};
use super::slots::{Eviction, Slot, Slots};
use super::transport::Transport;
use axum::serve::Listener;
use futures_util::FutureExt;
use futures_util::future::{FusedFuture, select_all};
use hulse_broker::handle::{Admission, HTTP_RESERVED_FILES, Port, Ticket, check_descriptor};
use hulse_util::tls::PeerCertificate;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// How long a connection may go without reading or writing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed from the first byte of a request to the end of its body. Without it, a trickling
/// client would evade the idle timeout forever.
const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener with a connection limit.
pub struct HttpListener {
    ports: Vec<Port>,
    connections_max: usize,
    slots: Arc<Slots>,
    admission: Arc<Admission>,
    authenticates: bool,
}

/// A connection that enforces the timeouts.
pub struct HttpConnection<Io> {
    socket: Io,
    active_requests: ActiveRequests,
    eviction: Eviction,
    idle_timer: Pin<Box<Sleep>>,
    /// When the request now being read started to arrive.
    request_started_at: Option<Instant>,
}

/// Counts a connection's requests in progress. They suspend the idle timeout and hold the
/// connection's slot even after the client disconnects.
#[derive(Clone, Debug)]
pub struct ActiveRequests(Arc<ConnectionState>);

#[derive(Debug)]
struct ConnectionState {
    peer: SocketAddr,
    descriptor: OnceLock<RawFd>,
    count: AtomicUsize,
    /// A request waits for its share, or its refusal is not written yet. An eviction refuses it at once, and
    /// closes the connection after that write.
    is_unadmitted: AtomicBool,
    /// Set when a TLS handshake completes, with the client's verified certificate.
    tls: Arc<OnceLock<Option<PeerCertificate>>>,
    /// Held until a request has authenticated.
    ticket: Mutex<Option<Ticket>>,
    slot: Slot,
}

/// Keeps a request counted until dropped.
pub struct RequestGuard(ActiveRequests);

/// A request's place among the concurrent ones. Its connection is not evicted meanwhile.
pub struct AdmittedRequest {
    connection: ActiveRequests,
    _grant: Grant,
}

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

    /// Whether the connection must make room for a new unauthenticated one. Wakes the task when that changes.
    fn is_evicted(&self, context: &mut Context<'_>) -> bool {
        let mut ticket = self.ticket();
        (ticket.as_mut()).is_some_and(|ticket| Pin::new(ticket).poll(context).is_ready())
    }

    /// Whether a new connection waits for a slot.
    pub fn is_slot_wanted(&self) -> bool {
        self.0.slot.is_wanted()
    }

    /// Waits until the account may have another request in progress.
    pub async fn admit(
        &self,
        requests: &Arc<FairShare>,
        account: &Account,
    ) -> ApiResult<AdmittedRequest> {
        // Waiting must not count towards the idle timeout.
        let _guard = self.begin();
        self.0.is_unadmitted.store(true, Ordering::Relaxed);
        let grant = tokio::select! {
            biased;
            _ = self.0.slot.eviction() => {
                let text = "its connection was closed to make room for a new one (maxHttpServerConnections)";
                return Err(ApiError::new(503, text));
            }
            grant = requests.acquire(account, 1) => grant?,
        };
        self.0.is_unadmitted.store(false, Ordering::Relaxed);
        self.0.slot.on_admitted();
        Ok(AdmittedRequest {
            connection: self.clone(),
            _grant: grant,
        })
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

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        self.connection.0.slot.on_handled();
    }
}

impl HttpListener {
    /// Accepts on all of `ports`, which share the limits.
    pub fn new(ports: Vec<Port>, connections_max: usize, authenticates: bool) -> HttpListener {
        HttpListener {
            ports,
            connections_max,
            slots: Arc::default(),
            // With TLS or authentication on, half of the connections may be unauthenticated.
            admission: Admission::new(connections_max.div_ceil(2)),
            authenticates,
        }
    }

    /// The next connection, once it has a slot.
    pub async fn accept(&mut self) -> HttpConnection<Transport> {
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
        let slot = self.slots.admit(self.limit_for(socket.as_raw_fd())).await;
        let mut connection = HttpConnection::new(Transport::Closed, address, slot);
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
        connection
    }

    /// Once only the reserved descriptors are left, a connection beyond HTTP's part of them must replace another.
    fn limit_for(&self, descriptor: RawFd) -> usize {
        if check_descriptor(descriptor).is_ok() {
            return self.connections_max;
        }
        let open = self.slots.count();
        self.connections_max.min(open.max(HTTP_RESERVED_FILES))
    }
}

impl<Io> HttpConnection<Io> {
    fn new(socket: Io, peer: SocketAddr, slot: Slot) -> HttpConnection<Io> {
        HttpConnection {
            socket,
            eviction: slot.eviction(),
            active_requests: ActiveRequests(Arc::new(ConnectionState {
                peer,
                descriptor: OnceLock::new(),
                count: AtomicUsize::new(0),
                is_unadmitted: AtomicBool::new(false),
                tls: Arc::default(),
                ticket: Mutex::default(),
                slot,
            })),
            idle_timer: Box::pin(sleep(IDLE_TIMEOUT)),
            request_started_at: None,
        }
    }

    pub fn active_requests(&self) -> ActiveRequests {
        self.active_requests.clone()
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
        let has_lost_slot =
            self.eviction.is_terminated() || self.eviction.poll_unpin(context).is_ready();
        let owes_refusal = self.active_requests.0.is_unadmitted.load(Ordering::Relaxed);
        if has_lost_slot && !owes_refusal || self.active_requests.is_evicted(context) {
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
        let state = &self.active_requests.0;
        state.is_unadmitted.store(false, Ordering::Relaxed);
        if attempt.is_ready() {
            state.slot.on_written();
        }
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
