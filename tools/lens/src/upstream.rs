//! The recorder's connections to brokers. Clients always reach the recorder without TLS.

use crate::frames::Chunk;
use crate::relay::encode_frame;
use hulse_connection::named_broker::NamedBroker;
use hulse_pulsar_wire::proto::CommandLookupTopicResponse;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_util::credentials::Credentials;
use hulse_util::tls::{Connector, Stream};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Timeout for connecting to the broker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay after a refused connection attempt.
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Default)]
pub struct Upstream {
    /// Set if brokers are reached over TLS.
    pub tls: Option<Connector>,
    /// For clients that present none.
    pub credentials: Credentials,
    pub named: Option<Arc<NamedBroker>>,
}

impl Upstream {
    /// Connects to `host:port`, retrying while it refuses connections. Expectation: the Rust client
    /// retries a refused connection, but gives up on one that is accepted and then closed.
    pub async fn connect(&self, target: &str) -> io::Result<Stream> {
        let target = &match &self.named {
            Some(named) => named.resolve(target).await.map_err(io::Error::other)?,
            None => target.to_owned(),
        };
        let connecting = async {
            let socket = loop {
                match TcpStream::connect(target).await {
                    Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                        sleep(CONNECT_RETRY_DELAY).await;
                    }
                    outcome => break outcome?,
                }
            };
            socket.set_nodelay(true)?;
            let host = target.rsplit_once(':').map_or(&**target, |(host, _)| host);
            match &self.tls {
                Some(connector) => connector.connect(host, socket).await,
                None => Ok(socket.into()),
            }
        };
        let connecting = timeout(CONNECT_TIMEOUT, connecting).await;
        let connected = connecting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        connected.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot reach {target}: {error}"))
        })
    }

    /// Adds the recorder's credentials to a CONNECT that has none.
    pub async fn authenticate(&self, first: &mut Chunk) -> io::Result<()> {
        if let Chunk::Frame(frame, bytes) = first
            && let Some(Cmd::Connect(connect)) = &mut frame.command.cmd
            && matches!(connect.auth_method_name(), "" | "none")
            && let Some(data) = self
                .credentials
                .auth_data()
                .await
                .map_err(io::Error::other)?
        {
            connect.auth_method_name = Some(self.credentials.method_name().to_owned());
            connect.auth_data = Some(data);
            // The client cannot answer a challenge, so the broker must close the connection instead.
            if let Some(flags) = &mut connect.feature_flags {
                flags.supports_auth_refresh = Some(false);
            }
            *bytes = encode_frame(frame);
        }
        Ok(())
    }

    /// With TLS, puts the broker's TLS address where the client looks for the plain one. Returns
    /// whether it did.
    pub fn use_tls_address(&self, response: &mut CommandLookupTopicResponse) -> bool {
        if self.tls.is_some() {
            let url = response.broker_service_url_tls.take();
            response.broker_service_url = url.map(|url| url.replacen("pulsar+ssl:", "pulsar:", 1));
        }
        self.tls.is_some()
    }
}
