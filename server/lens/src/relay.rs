//! One connection: whatever one side says is written down and handed to the other.

use crate::detour::Detour;
use crate::frames::{Frames, Heard};
use crate::redirect::Lookups;
use crate::secrets;
use crate::writer::Pen;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::{Endpoint, LineEvent};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// How long the broker may take to answer the call.
const CONNECT_WAIT: Duration = Duration::from_secs(10);

/// After a refusal.
const CONNECT_PAUSE: Duration = Duration::from_millis(50);

/// How long a client may take to say who it is.
const FIRST_FRAME_WAIT: Duration = Duration::from_secs(30);

/// What all connections share.
pub struct Road {
    /// The broker that all begin with, `host:port`.
    pub target: String,
    pub detour: Detour,
}

/// From the client's call to the end of either side.
pub async fn run(client: TcpStream, connection: u32, road: Arc<Road>, pen: Pen) {
    pen.note(connection, LineEvent::Opened).await;
    let by = match talk(client, connection, &road, &pen).await {
        Ok(by) => by,
        Err(error) => {
            tracing::warn!("connection {connection}: {error}");
            Endpoint::Broker
        }
    };
    pen.note(connection, LineEvent::Closed(by)).await;
}

async fn talk(client: TcpStream, connection: u32, road: &Road, pen: &Pen) -> io::Result<Endpoint> {
    client.set_nodelay(true)?;
    let (from_client, to_client) = client.into_split();
    let mut from_client = Frames::of(from_client);
    let first = timeout(FIRST_FRAME_WAIT, from_client.next()).await;
    let Some(mut first) =
        first.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the client says nothing"))??
    else {
        return Ok(Endpoint::Client);
    };
    let (target, client_version) = depart(&mut first, road)?;
    let broker = reach(&target).await?;
    let (from_broker, mut to_broker) = broker.into_split();
    note(connection, Endpoint::Client, &first, pen).await;
    let first = bytes_of(first);
    to_broker.write_all(&first).await?;
    let between = Between {
        detour: &road.detour,
        client_version,
        lookups: Lookups::of(first),
    };
    let mut to_client = to_client;
    let up = pass(
        &mut from_client,
        &mut to_broker,
        Some(&between),
        Endpoint::Client,
        connection,
        pen,
    );
    let mut from_broker = Frames::of(from_broker);
    let down = pass(
        &mut from_broker,
        &mut to_client,
        Some(&between),
        Endpoint::Broker,
        connection,
        pen,
    );
    // When one side has ended, nothing it says can be answered: the other side is told by the end of its connection.
    tokio::select! {
        biased;
        by = down => Ok(by),
        by = up => Ok(by),
    }
}

/// A broker that is away for a moment is waited for. Expectation: the Rust client gives up when a door opens with nobody
/// behind it, and comes back to one that is shut.
pub(crate) async fn reach(target: &str) -> io::Result<TcpStream> {
    let connecting = async {
        loop {
            match TcpStream::connect(target).await {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    sleep(CONNECT_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    };
    let connecting = timeout(CONNECT_WAIT, connecting).await;
    let connected = connecting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let broker = connected
        .map_err(|error| io::Error::new(error.kind(), format!("cannot reach {target}: {error}")))?;
    broker.set_nodelay(true)?;
    Ok(broker)
}

/// Whom the first frame is for, and what the client calls itself.
fn depart(first: &mut Heard, road: &Road) -> io::Result<(String, String)> {
    let Heard::Frame(frame, bytes) = first else {
        return Ok((road.target.clone(), String::new()));
    };
    let Some(Cmd::Connect(connect)) = &mut frame.command.cmd else {
        return Ok((road.target.clone(), String::new()));
    };
    let version = connect.client_version.clone().unwrap_or_default();
    let (target, changed) = road.detour.depart(connect)?;
    if changed {
        *bytes = encoded(frame);
    }
    Ok((target, version))
}

/// What the recorder has to say between the two.
pub(crate) struct Between<'a> {
    detour: &'a Detour,
    client_version: String,
    lookups: Lookups,
}

impl Between<'_> {
    async fn change(&self, speaker: Endpoint, connection: u32, heard: &mut Heard) {
        let Heard::Frame(frame, bytes) = heard else {
            return;
        };
        if speaker == Endpoint::Client {
            return self.lookups.note(&frame.command);
        }
        let is_followed = match self.lookups.follow(&mut frame.command).await {
            Ok(is_followed) => is_followed,
            Err(error) => {
                tracing::warn!(
                    "connection {connection}: the client is sent to another broker, where it is not recorded: {error}"
                );
                false
            }
        };
        let is_kept = self
            .detour
            .keep_here(&mut frame.command, &self.client_version);
        if is_followed || is_kept {
            *bytes = encoded(frame);
        }
    }
}

pub(crate) fn encoded(frame: &Frame) -> Bytes {
    let mut bytes = BytesMut::new();
    match &frame.payload {
        None => encode_command(&frame.command, &mut bytes),
        Some(entry) => {
            encode_payload_header(&frame.command, entry.len(), &mut bytes);
            bytes.extend_from_slice(entry);
        }
    }
    bytes.freeze()
}

fn bytes_of(heard: Heard) -> Bytes {
    match heard {
        Heard::Frame(_, bytes) | Heard::Bytes(bytes) => bytes,
    }
}

/// Until one of the two is gone; says which. Who does not take what is said to them is gone, too: a client that ends in the
/// middle of a conversation breaks the connection instead of closing it.
pub(crate) async fn pass(
    from: &mut Frames<impl AsyncRead + Unpin>,
    to: &mut (impl AsyncWrite + Unpin),
    between: Option<&Between<'_>>,
    speaker: Endpoint,
    connection: u32,
    pen: &Pen,
) -> Endpoint {
    loop {
        let mut heard = match from.next().await {
            Ok(Some(heard)) => heard,
            Ok(None) => return speaker,
            Err(error) => return broke(speaker, connection, &error),
        };
        // Written down as it was said: the change is the proxy's.
        note(connection, speaker, &heard, pen).await;
        if let Some(between) = between {
            between.change(speaker, connection, &mut heard).await;
        }
        if let Err(error) = to.write_all(&bytes_of(heard)).await {
            let listener = match speaker {
                Endpoint::Client => Endpoint::Broker,
                Endpoint::Broker => Endpoint::Client,
            };
            return broke(listener, connection, &error);
        }
    }
}

fn broke(by: Endpoint, connection: u32, error: &io::Error) -> Endpoint {
    tracing::debug!("connection {connection}: {by:?} broke it: {error}");
    by
}

async fn note(connection: u32, speaker: Endpoint, heard: &Heard, pen: &Pen) {
    let said = match heard {
        Heard::Bytes(bytes) => LineEvent::Bytes(speaker, secrets::hide_unread(speaker, bytes)),
        Heard::Frame(frame, _) => {
            let mut frame = frame.clone();
            secrets::hide(&mut frame.command);
            LineEvent::Frame(speaker, frame)
        }
    };
    pen.note(connection, said).await;
}
