//! The recorder: accepts connections, relays them and writes the transcript until stopped.

use crate::address_rewrite::{AddressRewriter, host_and_port};
use crate::faults::Faults;
use crate::relay::{self, Shared};
use crate::upstream::Upstream;
use crate::writer::{self, LineSender};
use hulse_util::credentials::Credentials;
use hulse_util::tls::Connector;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Maximum concurrent connections. Further clients wait to be accepted.
const CONNECTIONS_MAX: usize = 1024;

/// Recorder settings.
#[derive(Clone, Debug, Default)]
pub struct RecordSettings {
    /// Listen address, `host:port`. Port 0 selects a free port.
    pub listen: String,
    /// The broker, `pulsar://host:port` or `pulsar+ssl://host:port`.
    pub to: String,
    /// Used for a `pulsar+ssl://` broker.
    pub tls: Connector,
    /// Presented for clients that have no credentials of their own.
    pub credentials: Credentials,
    /// Checks the addresses that lookups return.
    pub named: Option<Arc<hulse_connection::named_broker::NamedBroker>>,
}

/// Recorder errors.
#[derive(Debug, Error)]
pub enum RecordError {
    /// The listen address is in use or not local.
    #[error("cannot listen on {address}: {reason}; choose another address with --listen")]
    Listen {
        /// The address.
        address: String,
        /// The OS error.
        reason: io::Error,
    },
    /// The broker URL is invalid.
    #[error(
        "--to {0}: expected pulsar://host:port or pulsar+ssl://host:port, as in pulsar://localhost:6650"
    )]
    BadUrl(String),
    /// Writing the transcript failed.
    #[error("the transcript cannot be written: {0}")]
    Write(#[from] io::Error),
}

/// Totals of a finished recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    /// Lines of the transcript.
    pub lines: u64,
    /// Connections.
    pub connections: u64,
}

/// A recorder bound to its listen address.
pub struct Recorder {
    listener: TcpListener,
    address: SocketAddr,
    target: String,
    upstream: Upstream,
    faults: Arc<Faults>,
    /// Whether the broker advertises this address as its own.
    is_advertised: bool,
}

impl Recorder {
    /// Binds the listener.
    ///
    /// # Errors
    /// The broker URL is invalid, or the address cannot be bound.
    pub async fn bind(settings: &RecordSettings) -> Result<Recorder, RecordError> {
        let target = parse_target(&settings.to)?;
        let failed = |reason| RecordError::Listen {
            address: settings.listen.clone(),
            reason,
        };
        let listener = TcpListener::bind(&settings.listen).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Recorder {
            listener,
            address,
            target,
            upstream: Upstream {
                named: settings.named.clone(),
                tls: settings
                    .to
                    .starts_with("pulsar+ssl://")
                    .then(|| settings.tls.clone()),
                credentials: settings.credentials.clone(),
            },
            faults: Arc::default(),
            is_advertised: false,
        })
    }

    /// Relays to a broker that advertises the listener's address as its own, so no address is rewritten.
    /// A connection with TLS passes unread.
    ///
    /// # Errors
    /// The listener has no address.
    pub fn in_front_of(broker: SocketAddr, listener: TcpListener) -> io::Result<Recorder> {
        Ok(Recorder {
            address: listener.local_addr()?,
            listener,
            target: broker.to_string(),
            upstream: Upstream::default(),
            faults: Arc::default(),
            is_advertised: true,
        })
    }

    /// Applies these rules to the relayed frames. A transcript then shows what the client sent and
    /// received.
    #[must_use]
    pub fn with_faults(self, faults: Arc<Faults>) -> Recorder {
        Recorder { faults, ..self }
    }

    /// The service URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("pulsar://{}", self.address)
    }

    /// Relays and records until `stop` completes, then closes all connections and flushes the
    /// transcript.
    ///
    /// # Errors
    /// The transcript cannot be written.
    pub async fn run(
        self,
        transcript: Box<dyn Write + Send>,
        stop: impl Future<Output = ()>,
    ) -> Result<RecordSummary, RecordError> {
        let (sender, writer_thread) = writer::start(transcript);
        self.serve(sender, stop).await;
        let joined = tokio::task::spawn_blocking(move || writer_thread.join()).await;
        let Ok(Ok(outcome)) = joined else {
            return Err(io::Error::other("the writer thread stopped").into());
        };
        let written = outcome?;
        Ok(RecordSummary {
            lines: written.lines,
            connections: written.connections,
        })
    }

    /// Relays without recording until `stop` completes, then closes all connections.
    pub async fn relay(&self, stop: impl Future<Output = ()>) {
        self.serve(LineSender::disabled(), stop).await;
    }

    async fn serve(&self, sender: LineSender, stop: impl Future<Output = ()>) {
        let shared = Arc::new(Shared {
            rewriter: (!self.is_advertised)
                .then(|| AddressRewriter::new(self.url(), self.target.clone())),
            target: self.target.clone(),
            upstream: self.upstream.clone(),
            faults: Arc::clone(&self.faults),
        });
        let mut connections = JoinSet::new();
        let mut number = 0_u32;
        tokio::pin!(stop);
        loop {
            tokio::select! {
                () = &mut stop => break,
                // The caller reports the writer's error.
                () = sender.closed() => break,
                _ = connections.join_next(), if !connections.is_empty() => {}
                accepted = self.listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    let Ok((client, _)) = accepted else {
                        // Probably out of file descriptors. Wait for a connection to close.
                        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                        continue;
                    };
                    number = number.wrapping_add(1);
                    connections.spawn(relay::run(client, number, Arc::clone(&shared), sender.clone()));
                }
            }
        }
        connections.shutdown().await;
    }
}

pub(crate) fn parse_target(url: &str) -> Result<String, RecordError> {
    let target = url
        .strip_prefix("pulsar://")
        .or(url.strip_prefix("pulsar+ssl://"))
        .map(host_and_port)
        .filter(|target| !target.is_empty())
        .ok_or_else(|| RecordError::BadUrl(url.to_owned()))?;
    let has_port = target
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    match has_port {
        true => Ok(target.to_owned()),
        false => Err(RecordError::BadUrl(url.to_owned())),
    }
}
