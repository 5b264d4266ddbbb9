//! The broker connection of the command-line tools and of a broker to its peers: drives the client state machine over TCP and
//! reconnects on failure.

mod address;
pub mod named_broker;

pub use address::{is_tls, parse_service_url, split_hosts};
use bytes::{BufMut, BytesMut};
use hulse_model::{Now, WallTime};
use hulse_pulsar_wire::client::{
    AuthData, Client, ClientEffect, ClientEvent, ClientFrame, ClientInput, ClientRequest,
    ClientSettings,
};
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_util::credentials::{Credentials, CredentialsError};
use hulse_util::tls::{Connector, Stream};
use named_broker::NamedBroker;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};

/// Timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to retry an unreachable broker, or a producer or consumer that was never accepted.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum reconnect backoff. Short, because the commands are interactive.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Read buffer size in bytes.
const READ_BYTES: usize = 64 * 1024;

/// A connection failure.
#[derive(Debug, Error)]
pub enum ConnectionError {
    /// An advertised address leads to another broker than the one that was named.
    #[error("{0}")]
    OtherBroker(String),
    /// The URL is invalid.
    #[error(
        "--url {0}: expected pulsar://host:port or pulsar+ssl://host:port, as in pulsar://localhost:6650"
    )]
    BadUrl(String),
    /// The TLS handshake failed.
    #[error("cannot use the broker at {address}: {reason}")]
    Handshake {
        /// Host and port.
        address: String,
        /// The TLS error.
        reason: io::Error,
    },
    /// The TCP connection failed.
    #[error(
        "cannot reach the broker at {address}: {reason}; is it running? `hulse standalone` starts one"
    )]
    Unreachable {
        /// Host and port.
        address: String,
        /// The I/O error.
        reason: io::Error,
    },
    /// The broker rejected the connection.
    #[error("cannot use the broker at {address}: {reason}")]
    Rejected {
        /// Host and port.
        address: String,
        /// The broker's error message, if it sent one.
        reason: String,
    },
    /// The server does not speak the Pulsar protocol.
    #[error(
        "the server at {0} does not speak the Pulsar protocol; is this the web port? pulsar:// \
         needs the brokerServicePort, and a TLS port needs pulsar+ssl://"
    )]
    WrongProtocol(String),
    /// The connection was lost and could not be re-established in time.
    #[error("the broker at {0} has been unreachable for {RETRY_TIMEOUT:?}; giving up")]
    ReconnectTimeout(String),
    /// The credentials could not be obtained.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// The options of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionSettings {
    /// The limit of pending sends per producer.
    pub pending_sends_max: usize,
    /// What the connection presents to the broker.
    pub credentials: Credentials,
    /// Used for a `pulsar+ssl://` URL.
    pub tls: Connector,
    /// Checks the addresses of other brokers, for a URL that a user has given.
    pub named: Option<Arc<NamedBroker>>,
}

impl Default for ConnectionSettings {
    fn default() -> ConnectionSettings {
        ConnectionSettings {
            pending_sends_max: ClientSettings::default().pending_sends_max,
            credentials: Credentials::none(),
            tls: Connector::default(),
            named: None,
        }
    }
}

/// A client session with its connection.
pub struct Connection {
    address: String,
    client: Client,
    credentials: Credentials,
    /// Whether the broker waits for new credentials.
    is_challenged: bool,
    /// The origin of the monotonic time that the client is given.
    started: Instant,
    /// Set if the connection uses TLS.
    tls: Option<Connector>,
    named: Option<Arc<NamedBroker>>,
    socket: Option<Stream>,
    inbound: BytesMut,
    outbound: BytesMut,
    effects: Vec<ClientEffect>,
    events: VecDeque<ClientEvent>,
    wake_at: Option<hulse_model::Instant>,
    reconnect_at: Option<Instant>,
    disconnected_since: Option<Instant>,
    /// Whether a handshake ever succeeded. Only then are failures retried.
    was_ready: bool,
    /// Why the first connection failed.
    connect_error: Option<ConnectionError>,
}

impl Connection {
    /// Connects. A failure of the first connection is an error; later failures are retried.
    pub async fn open(url: &str) -> Result<Connection, ConnectionError> {
        Connection::open_with_settings(url, ConnectionSettings::default()).await
    }

    /// Like [`Connection::open`], with a limit of pending sends per producer.
    pub async fn open_with(
        url: &str,
        pending_sends_max: usize,
    ) -> Result<Connection, ConnectionError> {
        let settings = ConnectionSettings {
            pending_sends_max,
            ..ConnectionSettings::default()
        };
        Connection::open_with_settings(url, settings).await
    }

    /// Like [`Connection::open`], with options.
    pub async fn open_with_settings(
        url: &str,
        settings: ConnectionSettings,
    ) -> Result<Connection, ConnectionError> {
        let address = parse_service_url(url)?;
        let auth_data = auth_data(&settings.credentials).await?;
        let tls = is_tls(url).then_some(settings.tls);
        let socket = connect(&address, tls.as_ref()).await?;
        let mut connection = Connection {
            address,
            client: Client::new(ClientSettings {
                open_retry_timeout: Some(RETRY_TIMEOUT),
                follow_lookups: true,
                use_tls: tls.is_some(),
                backoff_max: BACKOFF_MAX,
                pending_sends_max: settings.pending_sends_max,
                ..ClientSettings::default()
            }),
            credentials: settings.credentials,
            is_challenged: false,
            started: Instant::now(),
            tls,
            named: settings.named,
            socket: Some(socket),
            inbound: BytesMut::new(),
            outbound: BytesMut::new(),
            effects: Vec::new(),
            events: VecDeque::new(),
            wake_at: None,
            reconnect_at: None,
            disconnected_since: None,
            was_ready: false,
            connect_error: None,
        };
        connection.client.set_auth_data(auth_data);
        connection.handle_input(ClientInput::Connected);
        Ok(connection)
    }

    /// Submits a request. The response arrives as an event.
    pub fn request(&mut self, request: ClientRequest) {
        self.handle_input(ClientInput::Request(request));
    }

    /// The number of sends awaiting a receipt.
    pub fn pending_sends(&self) -> usize {
        self.client.pending_sends()
    }

    /// The maximum message size that the broker last announced.
    pub fn max_message_size(&self) -> u32 {
        self.client.max_message_size()
    }

    /// Returns the next client event. Cancel safe.
    pub async fn next(&mut self) -> Result<ClientEvent, ConnectionError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            if let Some(error) = self.connect_error.take() {
                return Err(error);
            }
            self.step().await?;
        }
    }

    /// Waits for one I/O or timer event and passes it to the client.
    async fn step(&mut self) -> Result<(), ConnectionError> {
        if self.is_challenged {
            self.respond_to_challenge().await;
        }
        let timer = self.wake_at.map(|deadline| {
            let left = deadline.since(self.monotonic_now());
            Instant::now() + left.min(Duration::from_secs(3600))
        });
        let timer = async {
            match timer {
                Some(instant) => sleep_until(instant).await,
                None => std::future::pending().await,
            }
        };
        let Some(socket) = &mut self.socket else {
            return self.reconnect().await;
        };
        self.inbound.reserve(READ_BYTES);
        // Yields `None` after a write and the byte count after a read.
        let transfer = poll_fn(|context| {
            if self.outbound.is_empty() {
                let _ = pin!(socket.flush()).poll(context)?;
            } else if pin!(socket.write_buf(&mut self.outbound))
                .poll(context)?
                .is_ready()
            {
                return Poll::Ready(io::Result::Ok(None));
            }
            pin!(socket.read_buf(&mut self.inbound))
                .poll(context)
                .map_ok(Some)
        });
        let result = tokio::select! {
            biased;
            result = transfer => result,
            () = timer => {
                self.wake_at = None;
                self.handle_input(ClientInput::Timeout);
                return Ok(());
            }
        };
        match result {
            Ok(None) => {}
            Ok(Some(0)) => self.handle_disconnect("connection closed by the broker"),
            Err(error) => self.handle_disconnect(&format!("connection error: {error}")),
            Ok(Some(_)) => self.decode(),
        }
        Ok(())
    }

    async fn respond_to_challenge(&mut self) {
        let auth_data = auth_data(&self.credentials).await;
        self.is_challenged = false;
        match auth_data {
            Ok(Some(data)) => self.handle_input(ClientInput::AuthResponse(data)),
            Ok(None) => {}
            Err(error) => self.handle_disconnect(&error.to_string()),
        }
    }

    /// Reconnects to the original broker, or to the one it redirected to.
    async fn reconnect(&mut self) -> Result<(), ConnectionError> {
        if let Some(at) = self.reconnect_at {
            sleep_until(at).await;
        }
        let since = *self.disconnected_since.get_or_insert_with(Instant::now);
        if since.elapsed() > RETRY_TIMEOUT {
            return Err(ConnectionError::ReconnectTimeout(self.address.clone()));
        }
        self.reconnect_at = None;
        match auth_data(&self.credentials).await {
            Ok(auth_data) => self.client.set_auth_data(auth_data),
            Err(error) => {
                tracing::warn!("{error}");
                self.handle_input(ClientInput::Disconnected);
                return Ok(());
            }
        }
        let address = self
            .client
            .target_broker()
            .unwrap_or(&self.address)
            .to_owned();
        let address = match &self.named {
            Some(named) => named
                .resolve(&address)
                .await
                .map_err(ConnectionError::OtherBroker)?,
            None => address,
        };
        match connect(&address, self.tls.as_ref()).await {
            Ok(socket) => {
                self.socket = Some(socket);
                self.handle_input(ClientInput::Connected);
            }
            Err(error) => {
                match error {
                    ConnectionError::Unreachable { reason, .. } => {
                        tracing::warn!("cannot reach the broker at {address}: {reason}")
                    }
                    error => tracing::warn!("{error}"),
                }
                self.handle_input(ClientInput::Disconnected);
            }
        }
        Ok(())
    }

    fn handle_disconnect(&mut self, reason: &str) {
        self.report_disconnect(reason);
        self.drop_connection();
        self.handle_input(ClientInput::Disconnected);
    }

    /// Logs the disconnect, or records it as fatal if no handshake ever succeeded.
    fn report_disconnect(&mut self, reason: &str) {
        let address = self.address.clone();
        if self.was_ready {
            tracing::warn!("disconnected from the broker at {address}, reconnecting: {reason}");
        } else if self.connect_error.is_none() {
            let reason = reason.to_owned();
            self.connect_error = Some(ConnectionError::Rejected { address, reason });
        }
    }

    fn decode(&mut self) {
        let received = self.inbound.len();
        while self.socket.is_some() {
            match decode_frame(&mut self.inbound, self.client.max_frame_size()) {
                Ok(Some(frame)) => self.handle_input(ClientInput::Frame(frame)),
                Ok(None) if self.inbound.len() == received => {
                    return self.handle_input(ClientInput::PartialFrame);
                }
                Ok(None) => return,
                Err(error) => {
                    if !self.was_ready {
                        self.connect_error =
                            Some(ConnectionError::WrongProtocol(self.address.clone()));
                    }
                    return self.handle_input(ClientInput::InvalidFrame(error));
                }
            }
        }
    }

    fn monotonic_now(&self) -> hulse_model::Instant {
        hulse_model::Instant(self.started.elapsed().as_nanos() as u64)
    }

    fn handle_input(&mut self, input: ClientInput) {
        let now = Now {
            instant: self.monotonic_now(),
            wall: WallTime(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64),
        };
        self.client.handle(now, input, &mut self.effects);
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                ClientEffect::SendFrame(frame) => write(&frame, &mut self.outbound),
                ClientEffect::Event(event) => {
                    if matches!(event, ClientEvent::Ready { .. }) {
                        self.disconnected_since = None;
                        self.was_ready = true;
                    }
                    self.events.push_back(event);
                }
                ClientEffect::AuthChallenge => self.is_challenged = true,
                ClientEffect::WakeAt(deadline) => self.wake_at = Some(deadline),
                ClientEffect::Close { reason } => {
                    if !self.client.is_switching_broker() {
                        self.report_disconnect(&reason);
                    }
                    self.drop_connection();
                }
                ClientEffect::Reconnect { after } => {
                    self.reconnect_at = Some(Instant::now() + after)
                }
            }
        }
    }

    fn drop_connection(&mut self) {
        self.socket = None;
        self.is_challenged = false;
        self.inbound.clear();
        self.outbound.clear();
    }
}

/// The current credentials for CONNECT or AUTH_RESPONSE.
pub async fn auth_data(credentials: &Credentials) -> Result<Option<AuthData>, CredentialsError> {
    let method = credentials.method_name().to_owned();
    let data = credentials.auth_data().await?;
    Ok(data.map(|data| AuthData { method, data }))
}

fn write(frame: &ClientFrame, into: &mut BytesMut) {
    match &frame.payload {
        Some(payload) => {
            encode_payload_header(&frame.command, payload.len(), into);
            into.put_slice(payload);
        }
        None => encode_command(&frame.command, into),
    }
}

/// Connects to `host:port` with a timeout, and starts TLS if there is a connector.
pub async fn connect(address: &str, tls: Option<&Connector>) -> Result<Stream, ConnectionError> {
    let socket = connect_tcp(address)
        .await
        .map_err(|reason| ConnectionError::Unreachable {
            address: address.to_owned(),
            reason,
        })?;
    let Some(connector) = tls else {
        return Ok(socket.into());
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let stream = timeout(CONNECT_TIMEOUT, connector.connect(host, socket)).await;
    let timed_out = |_| {
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "TLS handshake timed out",
        ))
    };
    stream
        .unwrap_or_else(timed_out)
        .map_err(|reason| ConnectionError::Handshake {
            address: address.to_owned(),
            reason,
        })
}

async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
        .await
        .map_err(|_| {
            io::Error::new(
                io::ErrorKind::TimedOut,
                format!("timed out after {CONNECT_TIMEOUT:?}"),
            )
        })??;
    socket.set_nodelay(true)?;
    Ok(socket)
}
