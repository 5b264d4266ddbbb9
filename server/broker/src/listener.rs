//! The door of the binary protocol: lets connections in, or tells them why not.

use crate::connection::{BrokerStage, Connection, linger};
use crate::context::BrokerContext;
use crate::counters::add;
use crate::inline_poll;
use crate::registry::ConnectionLimits;
use bytes::BytesMut;
use hulse_events::ErrorCode;
use hulse_session::SessionSettings;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

/// How long to wait when the system has no more descriptors or memory for a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Trouble that lasts is told again after so long.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Files that connections leave for everything else: without one for its next segment, the log would have to end the
/// process. Where fewer than four times as many may be open, a quarter.
const RESERVED_FILES: u64 = 512;

/// What the system may keep of a connection's bytes before it sends them.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;

/// Accepts until the process leaves. `settings`: for sessions that begin at this port.
pub async fn listen(
    broker: Arc<BrokerContext>,
    settings: Arc<SessionSettings>,
    listener: TcpListener,
    mut stage: watch::Receiver<BrokerStage>,
) {
    let files = FileBudget::new(hulse_os_io::limits::open_files());
    let mut warned_at: Option<Instant> = None;
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stage.wait_for(|stage| *stage != BrokerStage::Serving) => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((socket, peer)) => {
                // One of IPv4 that came in at a door for both.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                if !files.allows_connection(socket.as_raw_fd()) {
                    add(&broker.counters.connections_rejected, 1);
                    drop(socket);
                    warn_rate_limited(&mut warned_at, &broker, &files.limit_message());
                    continue;
                }
                start_connection(&broker, &settings, socket, peer, &stage);
            }
            Err(error) => {
                warn_rate_limited(&mut warned_at, &broker, &format!("{error}"));
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// A crowd is turned away with a line a minute, not one for each.
fn warn_rate_limited(warned_at: &mut Option<Instant>, broker: &BrokerContext, reason: &str) {
    if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
        *warned_at = Some(Instant::now());
        tracing::warn!(
            "connections are turned away, {} are served: {reason}. Raise the limit of open files (ulimit -n, or \
             LimitNOFILE= of systemd) and start again, or connect fewer clients",
            broker.registry.connections()
        );
    }
}

/// How many files connections may take, and old segments of the log.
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

    /// The system gives the lowest number that is free: it says how many are taken, about.
    fn allows_connection(self, fd: i32) -> bool {
        u64::try_from(fd).is_ok_and(|fd| fd < self.for_connections)
    }

    /// Closed segments that stay open for readers: a quarter of what connections leave. HTTP may have half of it, and the log
    /// has to be able to open another file at any time.
    pub(crate) fn for_segments(self) -> usize {
        usize::try_from((self.max - self.for_connections) / 4).unwrap_or(usize::MAX)
    }

    fn limit_message(self) -> String {
        let FileBudget { max, .. } = self;
        format!("this process may open {max} files, and keeps the last for its data")
    }
}

fn start_connection(
    broker: &Arc<BrokerContext>,
    settings: &Arc<SessionSettings>,
    socket: TcpStream,
    peer: SocketAddr,
    stage: &watch::Receiver<BrokerStage>,
) {
    // Without it, small answers would wait for more; a socket that refuses it works all the same.
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!("cannot set TCP_NODELAY for {peer}: {error}");
    }
    if let Err(error) = hulse_os_io::unsent::limit_unsent(&socket, UNSENT_BYTES_MAX) {
        tracing::debug!("cannot limit what is kept for {peer}: {error}");
    }
    let limits = ConnectionLimits {
        connections_max: broker.settings.connections_max,
        per_address_max: broker.settings.connections_per_address_max,
    };
    match broker.registry.register(peer.ip(), limits) {
        Ok((session, mailbox)) => {
            add(&broker.counters.connections_opened, 1);
            tracing::debug!("{peer} connected as {session}");
            let connection = Connection::new(
                Arc::clone(broker),
                Arc::clone(settings),
                socket,
                peer,
                session,
                mailbox,
                stage.clone(),
            );
            inline_poll::spawn(connection.serve());
        }
        Err(reason) => {
            add(&broker.counters.connections_rejected, 1);
            tracing::warn!("turned {peer} away: {reason}");
            tokio::spawn(reject_connection(socket, reason));
        }
    }
}

/// Said right after the accept, before CONNECT (SEMANTICS 3.1).
async fn reject_connection(mut socket: TcpStream, reason: String) {
    let frame = hulse_session::handshake_error(ErrorCode::NotAllowedError, &reason);
    let mut bytes = BytesMut::new();
    hulse_pulsar_wire::frame::encode_command(&frame.command, &mut bytes);
    if socket.write_all(&bytes).await.is_ok() {
        linger(socket).await;
    }
}

#[cfg(test)]
mod tests {
    use super::FileBudget;

    #[test]
    fn file_descriptors_are_reserved_for_storage() {
        let files = FileBudget::new(Some(20_000));
        assert!(files.allows_connection(19_487) && !files.allows_connection(19_488));
        let few = FileBudget::new(Some(256));
        assert!(few.allows_connection(191) && !few.allows_connection(192));
        assert!(FileBudget::new(None).allows_connection(i32::MAX));
        assert_eq!((files.for_segments(), few.for_segments()), (128, 16));
    }
}
