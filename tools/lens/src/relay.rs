//! Relays and records one connection, and applies the fault rules to its frames.

use crate::address_rewrite::AddressRewriter;
use crate::faults::{self, Action, Faults, Injector};
use crate::frames::{Chunk, FrameReader, Selection};
use crate::redirect::Lookups;
use crate::secrets;
use crate::upstream::Upstream;
use crate::writer::LineSender;
use bytes::{Bytes, BytesMut};
use hulse_pulsar_wire::frame::{Frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_transcript::{Endpoint, LineEvent};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until, timeout};

/// Timeout for the client's first frame.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(30);

/// Frames that arrive together are written together, up to this size.
const WRITE_BYTES: usize = 64 * 1024;

/// State shared by all connections.
pub struct Shared {
    /// The initial broker, `host:port`.
    pub target: String,
    /// `None` if the broker advertises the proxy's address.
    pub rewriter: Option<AddressRewriter>,
    pub upstream: Upstream,
    pub faults: Arc<Faults>,
}

/// Relays an accepted connection until either side closes it.
pub async fn run(client: TcpStream, connection: u32, shared: Arc<Shared>, sender: LineSender) {
    sender.record(connection, LineEvent::Opened).await;
    let closed_by = match relay_connection(client, connection, &shared, &sender).await {
        Ok(closed_by) => closed_by,
        Err(error) => {
            tracing::warn!("connection {connection}: {error}");
            Endpoint::Broker
        }
    };
    sender
        .record(connection, LineEvent::Closed(closed_by))
        .await;
}

async fn relay_connection(
    client: TcpStream,
    connection: u32,
    shared: &Shared,
    sender: &LineSender,
) -> io::Result<Endpoint> {
    client.set_nodelay(true)?;
    let (from_client, mut to_client) = client.into_split();
    let mut from_client = FrameReader::new(from_client);
    let first = timeout(FIRST_FRAME_TIMEOUT, from_client.next()).await;
    let Some(mut first) = first.map_err(|_| {
        io::Error::new(
            io::ErrorKind::TimedOut,
            "timed out waiting for the client's first frame",
        )
    })??
    else {
        return Ok(Endpoint::Client);
    };
    let (target, client_version) = route_first_frame(&mut first, shared)?;
    // Hulse's commands ask who the broker is, which is no traffic of the protocol.
    if let Chunk::Bytes(request) = &first
        && request.starts_with(b"OPTIONS ")
    {
        let mut broker = shared.upstream.connect(&target).await?;
        send(&mut broker, request).await?;
        timeout(
            FIRST_FRAME_TIMEOUT,
            tokio::io::copy(&mut broker, &mut to_client),
        )
        .await??;
        return Ok(Endpoint::Broker);
    }
    let injector = Injector::new(&shared.faults);
    let action = injector.select(Endpoint::Client, &first);
    if let Some(refusal) = faults::refusal_of(action, &first) {
        record_chunk(connection, Endpoint::Client, &first, sender).await;
        record_chunk(connection, Endpoint::Broker, &refusal, sender).await;
        send(&mut to_client, &into_bytes(refusal)).await?;
        return Ok(Endpoint::Broker);
    }
    if let Some(Action::Delay(time)) = action {
        sleep(time).await;
    }
    let broker = shared.upstream.connect(&target).await?;
    let (from_broker, mut to_broker) = tokio::io::split(broker);
    record_chunk(connection, Endpoint::Client, &first, sender).await;
    shared.upstream.authenticate(&mut first).await?;
    send(&mut to_broker, &faults::apply(action, &first)).await?;
    if let Some(Action::Cut(_)) = action {
        return Ok(Endpoint::Broker);
    }
    let interceptor = Interceptor {
        rewriter: shared.rewriter.as_ref(),
        client_version,
        lookups: Lookups::new(into_bytes(first)).through(shared.upstream.clone()),
        injector,
    };
    let up = forward(
        &mut from_client,
        &mut to_broker,
        Some(&interceptor),
        Endpoint::Client,
        connection,
        sender,
    );
    let mut from_broker = FrameReader::new(from_broker);
    let down = forward(
        &mut from_broker,
        &mut to_client,
        Some(&interceptor),
        Endpoint::Broker,
        connection,
        sender,
    );
    // When one side closes, close the other too.
    tokio::select! {
        biased;
        closed_by = down => Ok(closed_by),
        closed_by = up => Ok(closed_by),
    }
}

/// Returns the target broker and the client version.
fn route_first_frame(first: &mut Chunk, shared: &Shared) -> io::Result<(String, String)> {
    let (Chunk::Frame(frame, bytes), Some(rewriter)) = (first, &shared.rewriter) else {
        return Ok((shared.target.clone(), String::new()));
    };
    let Some(Cmd::Connect(connect)) = &mut frame.command.cmd else {
        return Ok((shared.target.clone(), String::new()));
    };
    let version = connect.client_version.clone().unwrap_or_default();
    let (target, changed) = rewriter.route_connect(connect)?;
    if changed {
        *bytes = encode_frame(frame);
    }
    Ok((target, version))
}

/// Follows redirects and rewrites addresses for one connection.
pub(crate) struct Interceptor<'a> {
    rewriter: Option<&'a AddressRewriter>,
    client_version: String,
    lookups: Lookups,
    injector: Injector<'a>,
}

impl Interceptor<'_> {
    /// The commands that `intercept` and the fault rules need decoded.
    fn selection(&self) -> Selection {
        Selection::of(|kind| {
            matches!(
                kind,
                Type::Lookup | Type::LookupResponse | Type::CloseProducer | Type::CloseConsumer
            ) || self.injector.inspects(kind)
        })
    }

    async fn intercept(&self, speaker: Endpoint, connection: u32, chunk: &mut Chunk) {
        let (Chunk::Frame(frame, bytes), Some(rewriter)) = (chunk, self.rewriter) else {
            return;
        };
        if speaker == Endpoint::Client {
            return self.lookups.track(&frame.command);
        }
        let is_followed = match self.lookups.follow(&mut frame.command).await {
            Ok(is_followed) => is_followed,
            Err(error) => {
                tracing::warn!(
                    "connection {connection}: the client is redirected to another broker, where \
                     it is not recorded: {error}"
                );
                false
            }
        };
        let is_rewritten =
            rewriter.rewrite_broker_command(&mut frame.command, &self.client_version);
        if is_followed || is_rewritten {
            *bytes = encode_frame(frame);
        }
    }
}

pub(crate) fn encode_frame(frame: &Frame) -> Bytes {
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

pub(crate) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

fn into_bytes(chunk: Chunk) -> Bytes {
    match chunk {
        Chunk::Frame(_, bytes) | Chunk::Bytes(bytes) => bytes,
    }
}

/// Forwards one direction until a peer disconnects, and returns that peer. A write error counts as
/// a disconnect by the receiver, because a client that exits abruptly resets the connection.
pub(crate) async fn forward(
    from: &mut FrameReader<impl AsyncRead + Unpin>,
    to: &mut (impl AsyncWrite + Unpin),
    interceptor: Option<&Interceptor<'_>>,
    speaker: Endpoint,
    connection: u32,
    sender: &LineSender,
) -> Endpoint {
    let selection = match interceptor {
        Some(interceptor) if !sender.is_enabled() => interceptor.selection(),
        _ => Selection::ALL,
    };
    let injector = interceptor.map(|interceptor| &interceptor.injector);
    let refusals = injector.filter(|_| speaker == Endpoint::Broker);
    let mut to = BufWriter::with_capacity(WRITE_BYTES, to);
    let forwarding = async {
        loop {
            if !from.has_frame() {
                to.flush().await?;
            }
            let next = match refusals {
                None => from.next_of(selection).await,
                Some(refusals) => tokio::select! {
                    next = from.next_of(selection) => next,
                    refusal = refusals.next_refusal() => {
                        record_chunk(connection, speaker, &refusal, sender).await;
                        to.write_all(&into_bytes(refusal)).await?;
                        continue;
                    }
                },
            };
            let mut chunk = match next {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return Ok(speaker),
                Err(error) => return Ok(log_broken(speaker, connection, &error)),
            };
            let action = injector.and_then(|injector| injector.select(speaker, &chunk));
            // Record the original frame, before any rewrite.
            if speaker == Endpoint::Client {
                record_chunk(connection, speaker, &chunk, sender).await;
            }
            if let Some(Action::Delay(time)) = action {
                to.flush().await?;
                sleep_until(from.read_at() + time).await;
            }
            if speaker == Endpoint::Broker {
                record_received(connection, action, &chunk, sender).await;
            }
            if let (Some(injector), Some(refusal)) = (injector, faults::refusal_of(action, &chunk))
            {
                injector.refuse(refusal).await;
                continue;
            }
            if let Some(interceptor) = interceptor {
                if is_lookup_response(&chunk) {
                    // Following a redirect must not hold back earlier frames.
                    to.flush().await?;
                }
                interceptor.intercept(speaker, connection, &mut chunk).await;
            }
            to.write_all(&faults::apply(action, &chunk)).await?;
            if let Some(Action::Cut(_)) = action {
                to.flush().await?;
                return Ok(Endpoint::Broker);
            }
        }
    };
    forwarding.await.unwrap_or_else(|error: io::Error| {
        let receiver = match speaker {
            Endpoint::Client => Endpoint::Broker,
            Endpoint::Broker => Endpoint::Client,
        };
        log_broken(receiver, connection, &error)
    })
}

fn is_lookup_response(chunk: &Chunk) -> bool {
    matches!(chunk, Chunk::Frame(frame, _) if matches!(frame.command.cmd, Some(Cmd::LookupTopicResponse(_))))
}

fn log_broken(closed_by: Endpoint, connection: u32, error: &io::Error) -> Endpoint {
    tracing::debug!("connection {connection}: broken by {closed_by:?}: {error}");
    closed_by
}

/// Records what the client receives of a chunk from the broker, but with the original addresses.
async fn record_received(
    connection: u32,
    action: Option<Action>,
    chunk: &Chunk,
    sender: &LineSender,
) {
    let (Chunk::Frame(frame, _), Some(Action::Corrupt | Action::Cut(_) | Action::Drop), true) =
        (chunk, action, sender.is_enabled())
    else {
        return record_chunk(connection, Endpoint::Broker, chunk, sender).await;
    };
    let mut frame = frame.clone();
    secrets::redact(&mut frame.command);
    let bytes = encode_frame(&frame);
    let received = faults::apply(action, &Chunk::Frame(frame, bytes));
    if let Ok(Some(chunk)) = FrameReader::new(&*received).next().await {
        record_chunk(connection, Endpoint::Broker, &chunk, sender).await;
    }
}

async fn record_chunk(connection: u32, speaker: Endpoint, chunk: &Chunk, sender: &LineSender) {
    if !sender.is_enabled() {
        return;
    }
    let event = match chunk {
        Chunk::Bytes(bytes) => LineEvent::Bytes(speaker, secrets::redact_undecoded(speaker, bytes)),
        Chunk::Frame(frame, _) => {
            let mut frame = frame.clone();
            secrets::redact(&mut frame.command);
            LineEvent::Frame(speaker, frame)
        }
    };
    sender.record(connection, event).await;
}

#[cfg(test)]
mod tests;
