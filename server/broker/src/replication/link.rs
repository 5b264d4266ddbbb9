//! One connection to a remote broker: the socket, TLS and credentials. The shard speaks the
//! protocol.

use super::endpoint::{Endpoint, Endpoints};
use super::submit;
use crate::threads::shard_inbox::ShardInbox;
use bytes::BytesMut;
use hulse_pulsar_wire::client::{AuthData, ClientFrame};
use hulse_pulsar_wire::frame::{
    DEFAULT_MAX_MESSAGE_SIZE, decode_frame, encode_command, encode_payload_header, max_frame_size,
    missing_bytes,
};
use hulse_replicator::{LinkId, NetworkEvent};
use hulse_util::tls::Stream;
use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};

/// The time limit of a connection attempt, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of a read or a write, unless a frame is larger.
const BUFFER_BYTES: usize = 64 * 1024;

type Failure = Box<dyn Error + Send + Sync>;

/// What the shard asks of an open connection.
pub(super) enum Outgoing {
    Frames(Vec<ClientFrame>),
    RefreshCredentials,
}

pub(super) struct Link {
    pub id: LinkId,
    pub remote: String,
    pub endpoints: Arc<Endpoints>,
    pub inbox: Arc<ShardInbox>,
}

impl Link {
    /// Connects after a delay, to the service URL unless an address is given, and reports the end.
    pub async fn run(
        self,
        address: Option<String>,
        after: Duration,
        outgoing: UnboundedReceiver<Outgoing>,
    ) {
        sleep(after).await;
        let reason = match self.endpoints.get(&self.remote).await {
            Err(reason) => reason,
            Ok(endpoint) => {
                let address = address.unwrap_or_else(|| endpoint.next_address());
                tokio::select! {
                    Err(error) = self.serve(&endpoint, &address, outgoing) => format!("{address}: {error}"),
                    () = self.endpoints.changed(&self.remote, &endpoint) => {
                        format!("the record of {} has changed", self.remote)
                    }
                }
            }
        };
        let link = self.id;
        submit(&self.inbox, NetworkEvent::Closed { link, reason }, 0).await;
    }

    async fn serve(
        &self,
        endpoint: &Endpoint,
        address: &str,
        outgoing: UnboundedReceiver<Outgoing>,
    ) -> Result<Infallible, Failure> {
        let auth_data = auth_data(endpoint).await?;
        let stream = timeout(CONNECT_TIMEOUT, connect(endpoint, address)).await;
        let (reader, writer) = tokio::io::split(stream.map_err(|_| "the connection timed out")??);
        let connected = NetworkEvent::Connected {
            link: self.id,
            address: address.to_owned(),
            is_tls: endpoint.is_tls,
            auth_data,
        };
        submit(&self.inbox, connected, 0).await;
        tokio::select! {
            biased;
            result = self.read(reader) => result,
            result = self.write(endpoint, writer, outgoing) => result,
        }
    }

    async fn read(&self, mut socket: ReadHalf<Stream>) -> Result<Infallible, Failure> {
        let limit = max_frame_size(
            self.endpoints
                .message_size_max()
                .max(DEFAULT_MAX_MESSAGE_SIZE),
        );
        let mut buffer = BytesMut::new();
        loop {
            let missing = missing_bytes(&buffer, limit).unwrap_or(0);
            if buffer.capacity() - buffer.len() < missing.max(BUFFER_BYTES / 4) {
                buffer.reserve(missing.max(BUFFER_BYTES));
            }
            if socket.read_buf(&mut buffer).await? == 0 {
                return Err("the remote closed the connection".into());
            }
            let (mut frames, before) = (Vec::new(), buffer.len());
            while let Some(frame) = decode_frame(&mut buffer, limit)? {
                frames.push(frame);
            }
            let (link, bytes) = (self.id, before - buffer.len());
            let event = if frames.is_empty() {
                NetworkEvent::PartialFrame { link }
            } else {
                NetworkEvent::Frames { link, frames }
            };
            submit(&self.inbox, event, bytes).await;
        }
    }

    async fn write(
        &self,
        endpoint: &Endpoint,
        mut socket: WriteHalf<Stream>,
        mut outgoing: UnboundedReceiver<Outgoing>,
    ) -> Result<Infallible, Failure> {
        let mut buffer = BytesMut::new();
        loop {
            match outgoing.recv().await.ok_or("the broker is stopping")? {
                Outgoing::RefreshCredentials => {
                    let auth_data = auth_data(endpoint).await?;
                    let auth_data = auth_data.ok_or("the remote asks for credentials")?;
                    let link = self.id;
                    submit(
                        &self.inbox,
                        NetworkEvent::Credentials { link, auth_data },
                        0,
                    )
                    .await;
                }
                Outgoing::Frames(frames) => {
                    for ClientFrame { command, payload } in frames {
                        let payload = payload.unwrap_or_default();
                        match payload.is_empty() {
                            true => encode_command(&command, &mut buffer),
                            false => encode_payload_header(&command, payload.len(), &mut buffer),
                        }
                        if buffer.len() + payload.len() < BUFFER_BYTES {
                            buffer.extend_from_slice(&payload);
                        } else {
                            socket
                                .write_all_buf(&mut bytes::Buf::chain(&mut buffer, payload))
                                .await?;
                        }
                    }
                }
            }
            if outgoing.is_empty() {
                socket.write_all_buf(&mut buffer).await?;
                socket.flush().await?;
            }
        }
    }
}

async fn auth_data(endpoint: &Endpoint) -> Result<Option<AuthData>, Failure> {
    let method = endpoint.credentials.method_name().to_owned();
    let data = endpoint.credentials.auth_data().await?;
    Ok(data.map(|data| AuthData { method, data }))
}

async fn connect(endpoint: &Endpoint, address: &str) -> std::io::Result<Stream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    match endpoint.is_tls {
        true => {
            endpoint
                .connector
                .connect(host.trim_matches(['[', ']']), socket)
                .await
        }
        false => Ok(Stream::from(socket)),
    }
}
