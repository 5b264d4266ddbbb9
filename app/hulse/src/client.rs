//! The client of `hulse produce`, `consume` and `tail`.

mod dialer;

use crate::connection_options::{AuthMethod, ConnectionOptions};
use crate::endpoint::{BrokerOptions, Endpoint};
use crate::exit;
use dialer::NamedDialer;
use hulse_client::gateway::with_dialer;
use hulse_client::{Client, Credentials, ErrorKind, Tls};
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// How long to retry an unreachable broker, or a producer or consumer that was never accepted.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a command waits for a first message before it says why none may come.
pub const HINT_DELAY: Duration = Duration::from_secs(2);

/// Why the first connection failed.
#[derive(Debug, Error)]
pub enum ConnectError {
    /// The URL or another option is wrong.
    #[error("{0}")]
    Usage(String),
    /// Nothing accepted the connection.
    #[error("{0}; is it running? `hulse standalone` starts one")]
    Unreachable(hulse_client::Error),
    /// The TLS or Pulsar handshake failed.
    #[error("{0}")]
    Rejected(hulse_client::Error),
}

impl ConnectError {
    pub fn exit_code(&self) -> u8 {
        match self {
            ConnectError::Usage(_) => exit::USAGE,
            ConnectError::Unreachable(error) | ConnectError::Rejected(error) => {
                exit::of_client(error)
            }
        }
    }
}

/// Connects. A failure of the first connection is an error; later failures are retried.
pub async fn connect(broker: &BrokerOptions) -> Result<Client, ConnectError> {
    let Endpoint { url, options } = &broker.service().map_err(ConnectError::Usage)?;
    let dialer = NamedDialer::new(url, options)
        .await
        .map_err(ConnectError::Usage)?;
    let service_url = dialer.service_url().to_owned();
    let client = with_dialer(Client::builder(&service_url), Arc::new(dialer))
        .credentials(credentials(options).map_err(ConnectError::Usage)?)
        .tls(tls(options, url).map_err(ConnectError::Usage)?)
        .operation_timeout(RETRY_TIMEOUT)
        .reconnect_timeout(RETRY_TIMEOUT)
        .prefer_service_url(service_url.starts_with("pulsar"));
    client.connect().await.map_err(|error| match error.kind() {
        ErrorKind::InvalidInput if error.to_string().starts_with(url) => {
            ConnectError::Usage(format!("the broker's URL {error}"))
        }
        ErrorKind::InvalidInput => ConnectError::Usage(error.to_string()),
        ErrorKind::Unreachable => ConnectError::Unreachable(error),
        _ => ConnectError::Rejected(error),
    })
}

fn credentials(options: &ConnectionOptions) -> Result<Credentials, String> {
    Ok(match options.auth_method()? {
        AuthMethod::None => Credentials::default(),
        AuthMethod::Token(token) => Credentials::token(token),
        AuthMethod::TokenFile(path) => Credentials::token_file(path),
        AuthMethod::Tls(certificate, key) => Credentials::tls(certificate, key),
        AuthMethod::Plugin(name, parameters) => {
            Credentials::from_plugin(&name, &parameters).map_err(|error| error.to_string())?
        }
    })
}

fn tls(options: &ConnectionOptions, url: &str) -> Result<Tls, String> {
    let settings = options.tls_settings(url)?;
    let mut tls = Tls::new()
        .allow_insecure(settings.allow_insecure)
        .verify_hostname(settings.verify_hostname);
    if let Some(path) = settings.trust_certificates {
        tls = tls.trust_certificates(path);
    }
    match (settings.certificate, settings.key) {
        (Some(certificate), Some(key)) => Ok(tls.client_certificate(certificate, key)),
        (None, None) => Ok(tls),
        _ => Err("--tls-cert and --tls-key must be given together".to_owned()),
    }
}
