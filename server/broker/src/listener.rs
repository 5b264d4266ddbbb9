//! The door of the binary protocol: lets connections in, or tells them why not.

use crate::connection::{Connection, Stage, linger};
use crate::counters::add;
use crate::house::House;
use crate::registry::Limits;
use crate::visits;
use bytes::BytesMut;
use hulse_events::RefusalCode;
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
const TROUBLE_WAIT: Duration = Duration::from_millis(100);

/// Trouble that lasts is told again after so long.
const TELL_AGAIN: Duration = Duration::from_secs(60);

/// Files that connections leave for everything else: without one for its next segment, the log would have to end the
/// process. Where fewer than four times as many may be open, a quarter.
const OWN_FILES: u64 = 512;

/// What the system may keep of a connection's bytes before it sends them.
const UNSENT_BYTES_MAX: u32 = 256 * 1024;

/// Accepts until the process leaves. `settings`: for sessions that begin at this port.
pub async fn listen(
    house: Arc<House>,
    settings: Arc<SessionSettings>,
    listener: TcpListener,
    mut stage: watch::Receiver<Stage>,
) {
    let files = Files::new(hulse_os_io::limits::open_files());
    let mut told_at: Option<Instant> = None;
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stage.wait_for(|stage| *stage != Stage::Serving) => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((socket, peer)) => {
                // One of IPv4 that came in at a door for both.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                if !files.has_room_behind(socket.as_raw_fd()) {
                    add(&house.counters.connections_refused, 1);
                    drop(socket);
                    tell_now_and_then(&mut told_at, &house, &files.trouble());
                    continue;
                }
                welcome(&house, &settings, socket, peer, &stage);
            }
            Err(error) => {
                tell_now_and_then(&mut told_at, &house, &format!("{error}"));
                sleep(TROUBLE_WAIT).await;
            }
        }
    }
}

/// A crowd is turned away with a line a minute, not one for each.
fn tell_now_and_then(told_at: &mut Option<Instant>, house: &House, why: &str) {
    if told_at.is_none_or(|at| at.elapsed() >= TELL_AGAIN) {
        *told_at = Some(Instant::now());
        tracing::warn!(
            "connections are turned away, {} are served: {why}. Raise the limit of open files (ulimit -n, or \
             LimitNOFILE= of systemd) and start again, or connect fewer clients",
            house.registry.connections()
        );
    }
}

/// How many files connections may take, and old segments of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Files {
    most: u64,
    for_connections: u64,
}

impl Files {
    pub(crate) fn new(most: Option<u64>) -> Files {
        let most = most.unwrap_or(u64::MAX);
        Files {
            most,
            for_connections: most - OWN_FILES.min(most / 4),
        }
    }

    /// The system gives the lowest number that is free: it says how many are taken, about.
    fn has_room_behind(self, number: i32) -> bool {
        u64::try_from(number).is_ok_and(|number| number < self.for_connections)
    }

    /// Closed segments that stay open for readers: a quarter of what connections leave. HTTP may have half of it, and the log
    /// has to be able to open another file at any time.
    pub(crate) fn for_segments(self) -> usize {
        usize::try_from((self.most - self.for_connections) / 4).unwrap_or(usize::MAX)
    }

    fn trouble(self) -> String {
        let Files { most, .. } = self;
        format!("this process may open {most} files, and keeps the last for its data")
    }
}

fn welcome(
    house: &Arc<House>,
    settings: &Arc<SessionSettings>,
    socket: TcpStream,
    peer: SocketAddr,
    stage: &watch::Receiver<Stage>,
) {
    // Without it, small answers would wait for more; a socket that refuses it works all the same.
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!("cannot set TCP_NODELAY for {peer}: {error}");
    }
    if let Err(error) = hulse_os_io::unsent::limit_unsent(&socket, UNSENT_BYTES_MAX) {
        tracing::debug!("cannot limit what is kept for {peer}: {error}");
    }
    let limits = Limits {
        connections_max: house.settings.connections_max,
        per_address_max: house.settings.connections_per_address_max,
    };
    match house.registry.admit(peer.ip(), limits) {
        Ok((session, letterbox)) => {
            add(&house.counters.connections_opened, 1);
            tracing::debug!("{peer} connected as {session}");
            let connection = Connection::new(
                Arc::clone(house),
                Arc::clone(settings),
                socket,
                peer,
                session,
                letterbox,
                stage.clone(),
            );
            visits::spawn(connection.serve());
        }
        Err(why) => {
            add(&house.counters.connections_refused, 1);
            tracing::warn!("turned {peer} away: {why}");
            tokio::spawn(turn_away(socket, why));
        }
    }
}

/// Said right after the accept, before CONNECT (SEMANTICS 3.1).
async fn turn_away(mut socket: TcpStream, why: String) {
    let frame = hulse_session::handshake_error(RefusalCode::NotAllowedError, &why);
    let mut bytes = BytesMut::new();
    hulse_pulsar_wire::frame::encode_command(&frame.command, &mut bytes);
    if socket.write_all(&bytes).await.is_ok() {
        linger(socket).await;
    }
}

#[cfg(test)]
mod tests {
    use super::Files;

    #[test]
    fn connections_leave_some_files_for_the_data() {
        let files = Files::new(Some(20_000));
        assert!(files.has_room_behind(19_487) && !files.has_room_behind(19_488));
        let few = Files::new(Some(256));
        assert!(few.has_room_behind(191) && !few.has_room_behind(192));
        assert!(Files::new(None).has_room_behind(i32::MAX));
        assert_eq!((files.for_segments(), few.for_segments()), (128, 16));
    }
}
