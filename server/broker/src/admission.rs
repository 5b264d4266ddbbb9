//! Limits the connections of a listener whose peers have not authenticated yet.
//!
//! At the limit, a new connection waits until the oldest has had its grace period, and then replaces
//! it. Silent peers therefore cannot keep others out, and a burst of reconnecting clients waits in
//! the kernel's queue instead of being dropped.

use hulse_util::tls::{Acceptor, Stream};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// How long a connection is safe from being replaced.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The least time between two log lines of one listener.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// One listener's unauthenticated connections.
#[derive(Debug)]
pub struct Admission {
    max: usize,
    state: Mutex<State>,
    released: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// By order of arrival. Dropping a sender evicts its connection.
    pending: BTreeMap<u64, (Instant, oneshot::Sender<()>)>,
    last_id: u64,
    logged_at: Option<Instant>,
}

/// A connection's place. Drop it once the peer has authenticated. As a future, it completes when
/// the connection has been replaced and must close.
#[derive(Debug)]
pub struct Ticket {
    admission: Arc<Admission>,
    id: u64,
    evicted: oneshot::Receiver<()>,
}

impl Admission {
    /// Allows `max` unauthenticated connections.
    pub fn new(max: usize) -> Arc<Admission> {
        Arc::new(Admission {
            max,
            state: Mutex::default(),
            released: Notify::new(),
        })
    }

    /// Waits for a place for an accepted connection.
    pub async fn admit(self: &Arc<Self>) -> Ticket {
        loop {
            match self.try_admit() {
                Ok(ticket) => return ticket,
                Err(retry_at) => _ = timeout_at(retry_at, self.released.notified()).await,
            }
        }
    }

    fn try_admit(self: &Arc<Self>) -> Result<Ticket, Instant> {
        let (mut state, now) = (self.lock(), Instant::now());
        if state.pending.len() >= self.max
            && let Some(oldest) = state.pending.first_entry()
        {
            let evictable_at = oldest.get().0 + GRACE_PERIOD;
            if now < evictable_at {
                return Err(evictable_at);
            }
            oldest.remove();
            if state.may_log() {
                let max = self.max;
                tracing::warn!("{max} connections have not authenticated: closing the oldest");
            }
        }
        let (sender, evicted) = oneshot::channel();
        state.last_id += 1;
        let id = state.last_id;
        state.pending.insert(id, (now, sender));
        Ok(Ticket {
            admission: Arc::clone(self),
            id,
            evicted,
        })
    }

    /// Performs a TLS handshake within its deadline, and logs a failure.
    pub async fn accept_tls(
        &self,
        acceptor: &Acceptor,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> io::Result<Stream> {
        let accepted = timeout(TLS_HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await;
        let accepted = accepted.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
        if let Err(error) = &accepted {
            // Health checks connect and close.
            let kind = error.kind();
            let is_probe = matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
            match !is_probe && self.lock().may_log() {
                true => tracing::info!("TLS handshake with {peer} failed: {error}"),
                false => tracing::debug!("TLS handshake with {peer} failed: {error}"),
            }
        }
        accepted
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn may_log(&mut self) -> bool {
        let is_due = self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if is_due {
            self.logged_at = Some(Instant::now());
        }
        is_due
    }
}

impl Future for Ticket {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.evicted.is_terminated() {
            true => Poll::Ready(()),
            false => Pin::new(&mut self.evicted).poll(context).map(drop),
        }
    }
}

/// Completes when the connection must close, so never without a ticket.
pub(crate) async fn evicted(ticket: &mut Option<Ticket>) {
    match ticket {
        Some(ticket) => ticket.await,
        None => std::future::pending().await,
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.admission.lock().pending.remove(&self.id);
        self.admission.released.notify_one();
    }
}

#[cfg(test)]
mod tests;
