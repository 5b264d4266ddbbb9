//! The binary protocol listener, which accepts connections and enforces connection limits.

use crate::admission::{Admission, Ticket, evicted};
use crate::connection::{BrokerStage, Connection, Transport, linger};
use crate::context::BrokerContext;
use crate::counters::add;
use crate::inline_poll;
use crate::pipe::Pipe;
use crate::registry::{ConnectionLimits, Mailbox};
use crate::sockets::Port;
use bytes::BytesMut;
use hulse_events::ErrorCode;
use hulse_model::SessionId;
use hulse_session::{Principal, SessionSettings};
use hulse_util::tls::{Acceptor, Stream};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::sleep;

/// Delay after `accept` fails, typically for lack of file descriptors or memory.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// File descriptors that connections may not use, capped at a quarter of the limit. The process
/// would have to exit if the log could not open its next segment.
const RESERVED_FILES: u64 = 512;

/// The part of those that HTTP connections may use, so that a broker with too many clients can be asked why.
pub const HTTP_RESERVED_FILES: usize = RESERVED_FILES as usize / 2;

/// Limit on unsent bytes in the kernel's socket buffer.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;

/// Connections per port that have not completed CONNECT, with TLS or authentication on.
const UNAUTHENTICATED_MAX: usize = 1024;

/// Accepts connections until shutdown. `settings` apply to sessions on this port.
pub async fn listen(
    broker: Arc<BrokerContext>,
    settings: Arc<SessionSettings>,
    port: Port,
    mut stage: watch::Receiver<BrokerStage>,
) {
    let files = FileBudget::new(hulse_os_io::limits::open_files());
    let mut warned_at: Option<Instant> = None;
    let is_limited = port.acceptor.is_some() || broker.settings.authentication.enabled;
    let admission = Admission::new(UNAUTHENTICATED_MAX);
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stage.wait_for(|stage| *stage != BrokerStage::Serving) => return,
            accepted = port.listener.accept() => accepted,
        };
        match accepted {
            Ok((socket, peer)) => {
                // Convert IPv4-mapped addresses from a dual-stack socket.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                if !files.allows_connection(socket.as_raw_fd()) {
                    add(&broker.counters.connections_rejected, 1);
                    drop(socket);
                    warn_rate_limited(&mut warned_at, &broker, &files.limit_message());
                    continue;
                }
                configure(&socket, peer);
                let ticket = match is_limited {
                    true => Some(admission.admit().await),
                    false => None,
                };
                let incoming = Incoming {
                    broker: Arc::clone(&broker),
                    settings: Arc::clone(&settings),
                    stage: stage.clone(),
                    peer,
                    ticket,
                };
                match port.acceptor.clone() {
                    None => incoming.start(socket.into()),
                    Some(acceptor) => {
                        tokio::spawn(incoming.start_tls(socket, acceptor, Arc::clone(&admission)));
                    }
                }
            }
            Err(error) => {
                warn_rate_limited(&mut warned_at, &broker, &format!("{error}"));
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Logs at most one warning per minute about rejected connections.
fn warn_rate_limited(warned_at: &mut Option<Instant>, broker: &BrokerContext, reason: &str) {
    if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
        *warned_at = Some(Instant::now());
        tracing::warn!(
            "rejecting new connections ({} open): {reason}. Raise the open file limit (ulimit -n, \
             or LimitNOFILE= in systemd) and restart, or connect fewer clients",
            broker.registry.connections()
        );
    }
}

/// Divides the open file limit between connections and log segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileBudget {
    max: u64,
    for_connections: u64,
}

impl FileBudget {
    pub(crate) fn new(max: Option<u64>) -> FileBudget {
        let max = max.unwrap_or(u64::MAX);
        FileBudget {
            max,
            for_connections: max - RESERVED_FILES.min(max / 4),
        }
    }

    /// The kernel assigns the lowest free descriptor, so `fd` approximates the number in use.
    fn allows_connection(self, fd: i32) -> bool {
        u64::try_from(fd).is_ok_and(|fd| fd < self.for_connections)
    }

    /// How many sealed segments stay open for reads: a quarter of the reserved descriptors. HTTP
    /// may use half, and the log must always be able to open another file.
    pub(crate) fn for_segments(self) -> usize {
        usize::try_from((self.max - self.for_connections) / 4).unwrap_or(usize::MAX)
    }

    fn limit_message(self) -> String {
        let FileBudget { max, .. } = self;
        format!(
            "the open file limit is {max} and the remaining descriptors are reserved for storage"
        )
    }
}

/// Fails if a long-lived connection with this descriptor would take one that storage needs.
pub fn check_descriptor(fd: i32) -> Result<(), String> {
    let files = FileBudget::new(hulse_os_io::limits::open_files());
    (files.allows_connection(fd).then_some(())).ok_or_else(|| files.limit_message())
}

/// The most HTTP connections that the open file limit allows. Three quarters stay with the binary protocol.
#[must_use]
pub fn http_files_max() -> usize {
    const WITHOUT_LIMIT: u64 = 1 << 20;
    let files =
        hulse_os_io::limits::open_files().map_or(WITHOUT_LIMIT, |max| max.min(WITHOUT_LIMIT));
    HTTP_RESERVED_FILES.max(files as usize / 4)
}

/// Sets the options of a socket that carries messages.
pub fn configure(socket: &TcpStream, peer: SocketAddr) {
    // Avoids delaying small responses. The connection still works if this fails.
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!("cannot set TCP_NODELAY for {peer}: {error}");
    }
    if let Err(error) = hulse_os_io::socket::limit_unsent(socket, UNSENT_BYTES_MAX) {
        tracing::debug!("cannot limit unsent socket bytes for {peer}: {error}");
    }
}

/// An accepted connection that has no session yet.
struct Incoming {
    broker: Arc<BrokerContext>,
    settings: Arc<SessionSettings>,
    stage: watch::Receiver<BrokerStage>,
    peer: SocketAddr,
    ticket: Option<Ticket>,
}

impl Incoming {
    async fn start_tls(mut self, socket: TcpStream, acceptor: Acceptor, admission: Arc<Admission>) {
        let accepted = tokio::select! {
            accepted = admission.accept_tls(&acceptor, socket, self.peer) => accepted.ok(),
            () = evicted(&mut self.ticket) => None,
        };
        match accepted {
            Some(stream) => self.start(stream),
            None => add(&self.broker.counters.connections_rejected, 1),
        }
    }

    fn start(self, stream: Stream) {
        let Incoming { broker, peer, .. } = self;
        match register(&broker, peer) {
            Ok((session, mailbox)) => {
                tracing::debug!("{peer} connected as {session}");
                let (settings, stage) = (self.settings, self.stage);
                let socket = Transport::Socket(stream.into());
                let connection =
                    Connection::new(broker, settings, socket, peer, session, mailbox, stage);
                inline_poll::spawn(connection.with_ticket(self.ticket).serve());
            }
            Err(reason) => {
                tracing::warn!("rejected connection from {peer}: {reason}");
                tokio::spawn(reject_connection(stream, reason));
            }
        }
    }
}

/// Serves a connection that the HTTP server has handed over. It authenticates as on a binary port.
pub fn serve_upgraded(
    broker: &Arc<BrokerContext>,
    stage: watch::Receiver<BrokerStage>,
    peer: SocketAddr,
    stream: Stream,
) {
    let incoming = Incoming {
        broker: Arc::clone(broker),
        settings: Arc::clone(&broker.session_settings),
        stage,
        peer: SocketAddr::new(peer.ip().to_canonical(), peer.port()),
        ticket: None,
    };
    incoming.start(stream);
}

/// Connects a client in this process on behalf of `peer`, which is authenticated as `principal`.
pub fn connect_in_process(
    broker: &Arc<BrokerContext>,
    stage: watch::Receiver<BrokerStage>,
    peer: SocketAddr,
    principal: Principal,
) -> Result<Pipe, String> {
    if *stage.borrow() != BrokerStage::Serving {
        return Err("the broker is stopping".to_owned());
    }
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let (session, mailbox) = register(broker, peer)?;
    let [client, server] = Pipe::pair();
    let (settings, pipe) = (
        Arc::clone(&broker.session_settings),
        Transport::Pipe(server),
    );
    let connection = Connection::new(
        Arc::clone(broker),
        settings,
        pipe,
        peer,
        session,
        mailbox,
        stage,
    );
    inline_poll::spawn(connection.with_principal(principal).serve());
    Ok(client)
}

fn register(broker: &BrokerContext, peer: SocketAddr) -> Result<(SessionId, Mailbox), String> {
    let limits = ConnectionLimits {
        connections_max: broker.settings.connections_max,
        per_address_max: broker.settings.connections_per_address_max,
    };
    (broker.registry.register(peer.ip(), limits))
        .inspect(|_| add(&broker.counters.connections_opened, 1))
        .inspect_err(|_| add(&broker.counters.connections_rejected, 1))
}

/// Sends the error right after accept, without waiting for CONNECT.
async fn reject_connection(mut stream: Stream, reason: String) {
    let frame = hulse_session::handshake_error(ErrorCode::NotAllowedError, &reason);
    let mut bytes = BytesMut::new();
    frame.command.encode_header(0, &mut bytes);
    if stream.write_all(&bytes).await.is_ok() {
        linger(stream).await;
    }
}

#[cfg(test)]
mod tests;
