//! One connection of a replay.

use super::inbox::{Content, content_of};
use crate::address_rewrite::host_and_port;
use crate::frames::{Chunk, FrameReader};
use crate::redirect::Lookups;
use crate::relay::{encode_frame, send};
use crate::upstream::Upstream;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, encode_command};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandLookupTopicResponse, CommandPong};
use hulse_util::tls::Stream;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// How long a broker may refuse to read.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// What a broker did.
pub enum Event {
    Frame(Box<BaseCommand>, Content),
    /// Bytes that are not a frame.
    Invalid,
    Closed,
}

struct Shared {
    writer: Mutex<WriteHalf<Stream>>,
    lookups: Lookups,
}

pub struct Link {
    shared: Arc<Shared>,
    reader: JoinHandle<()>,
    is_open: bool,
}

/// Replaces the credentials of a recorded CONNECT, and returns the address to send it to. A client
/// that named a broker to the recorder had just looked it up, so it gets the last lookup's broker.
pub async fn prepare_connect(
    mut frame: Frame,
    target: &str,
    last_lookup: Option<&CommandLookupTopicResponse>,
    upstream: &Upstream,
) -> io::Result<(String, Bytes)> {
    let mut address = target;
    if let Some(Cmd::Connect(connect)) = &mut frame.command.cmd {
        if !matches!(connect.auth_method_name(), "" | "none") {
            (connect.auth_method_name, connect.auth_data) = (None, None);
        }
        (connect.original_auth_data, connect.original_auth_method) = (None, None);
        if let (Some(_), Some(lookup)) = (connect.proxy_to_broker_url.take(), last_lookup) {
            let broker = host_and_port(lookup.broker_service_url());
            match lookup.proxy_through_service_url() {
                true => connect.proxy_to_broker_url = Some(broker.to_owned()),
                false => address = broker,
            }
        }
    }
    let bytes = encode_frame(&frame);
    let mut chunk = Chunk::Frame(Box::new(frame), bytes);
    upstream.authenticate(&mut chunk).await?;
    let (Chunk::Frame(_, bytes) | Chunk::Bytes(bytes)) = chunk;
    Ok((address.to_owned(), bytes))
}

impl Link {
    /// Connects. `connect` is used on other brokers, to follow the redirect of a lookup.
    pub async fn open(
        upstream: &Upstream,
        address: &str,
        connect: Bytes,
        number: u32,
        events: UnboundedSender<(u32, Event)>,
    ) -> io::Result<Link> {
        let (reader, writer) = tokio::io::split(upstream.connect(address).await?);
        let shared = Arc::new(Shared {
            writer: Mutex::new(writer),
            lookups: Lookups::new(connect).through(upstream.clone()),
        });
        Ok(Link {
            reader: tokio::spawn(read(reader, Arc::clone(&shared), number, events)),
            shared,
            is_open: true,
        })
    }

    /// Notes a command that is about to be sent.
    pub fn track(&self, command: &BaseCommand) {
        self.shared.lookups.track(command);
    }

    /// A write error is ignored, because the reader reports the closed connection.
    pub async fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let sending = async { send(&mut *self.shared.writer.lock().await, bytes).await };
        match timeout(WRITE_TIMEOUT, sending).await {
            Ok(_) => Ok(()),
            Err(_) => Err(io::Error::other("the broker has stopped reading")),
        }
    }

    /// Ends the client's half of the connection.
    pub async fn shut_down(&self) {
        let closing = async { self.shared.writer.lock().await.shutdown().await };
        // The broker may have closed it already.
        let _ = timeout(WRITE_TIMEOUT, closing).await;
    }

    /// False once [`Event::Closed`] has been processed, which follows all frames.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    pub fn set_closed(&mut self) {
        self.is_open = false;
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

async fn read(
    reader: ReadHalf<Stream>,
    shared: Arc<Shared>,
    number: u32,
    events: UnboundedSender<(u32, Event)>,
) {
    let mut frames = FrameReader::new(reader);
    // The receiver outlives every link.
    let emit = |event| drop(events.send((number, event)));
    while let Ok(Some(chunk)) = frames.next().await {
        let Chunk::Frame(mut frame, _) = chunk else {
            emit(Event::Invalid);
            break;
        };
        if matches!(frame.command.cmd, Some(Cmd::Ping(_))) {
            let mut pong = BytesMut::new();
            encode_command(&BaseCommand::new(Cmd::Pong(CommandPong {})), &mut pong);
            // The next read reports a closed connection.
            let _ = send(&mut *shared.writer.lock().await, &pong).await;
            continue;
        }
        if let Err(error) = shared.lookups.follow(&mut frame.command).await {
            tracing::warn!("connection {number}: cannot follow a lookup's redirect: {error}");
        }
        let content = content_of(&frame);
        emit(Event::Frame(Box::new(frame.command), content));
    }
    emit(Event::Closed);
}
