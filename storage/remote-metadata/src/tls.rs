//! TLS to ZooKeeper and etcd.

use crate::ConnectError;
use crate::address::Provider;
use hulse_util::tls::{ClientSettings, Connector, Stream, read_pem};
use hyper_util::rt::TokioIo;
use std::cell::RefCell;
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tonic::transport::Uri;
use zookeeper_client as zk;

/// How to secure the connections to one store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// The certificates. For ZooKeeper, only the files and `verify_hostname` apply, and
    /// `trust_certificates` is required.
    pub settings: ClientSettings,
    /// For etcd, the name that the servers' certificates have instead of their hosts.
    pub authority: Option<String>,
}

/// The loaded certificates of one store.
pub(crate) enum Tls {
    /// With the last usable contents of the files.
    ZooKeeper(ClientSettings, Box<RefCell<zk::TlsOptions>>),
    Etcd(EtcdConnector),
}

impl Tls {
    pub fn new(provider: Provider, options: &TlsOptions) -> Result<Tls, ConnectError> {
        let failed = |error: &dyn Error| ConnectError::Tls(error.to_string());
        let settings = &options.settings;
        Ok(match provider {
            Provider::ZooKeeper => {
                let loaded = load_for_zookeeper(settings).map_err(|error| failed(&*error))?;
                Tls::ZooKeeper(settings.clone(), Box::new(loaded.into()))
            }
            Provider::Etcd => Tls::Etcd(EtcdConnector {
                connector: Connector::new(settings).map_err(|error| failed(&error))?,
                authority: options.authority.clone(),
            }),
        })
    }

    /// Rereads the files for a new connection.
    pub fn zookeeper(&self) -> Option<zk::TlsOptions> {
        let Tls::ZooKeeper(settings, loaded) = self else {
            return None;
        };
        match load_for_zookeeper(settings) {
            Ok(options) => _ = loaded.replace(options),
            Err(error) => tracing::error!(
                "cannot reload ZooKeeper's TLS files, so the previous ones stay in use: {error}"
            ),
        }
        Some(loaded.borrow().clone())
    }

    /// Whether the connection must be made by name, because ZooKeeper's client library verifies the
    /// certificate against what it connects to.
    pub fn needs_name(&self) -> bool {
        matches!(self, Tls::ZooKeeper(settings, _) if settings.verify_hostname)
    }

    /// A connector to any address of the server `name`.
    pub fn etcd(&self, name: &str) -> Option<EtcdConnector> {
        let host = || name.rsplit_once(':').map(|(host, _)| host.to_owned());
        match self {
            Tls::Etcd(connector) => Some(EtcdConnector {
                authority: connector.authority.clone().or_else(host),
                ..connector.clone()
            }),
            Tls::ZooKeeper(..) => None,
        }
    }
}

/// The client library builds its own TLS configuration.
fn load_for_zookeeper(settings: &ClientSettings) -> Result<zk::TlsOptions, Box<dyn Error>> {
    // For its messages about unusable files.
    settings.config()?;
    let trusted = settings.trust_certificates.as_ref();
    let trusted = read_pem(trusted.ok_or("ZooKeeper's trust store is not set")?)?;
    let mut options = zk::TlsOptions::new().with_pem_ca(&trusted)?;
    if let (Some(certificate), Some(key)) = (&settings.certificate, &settings.key) {
        options = options.with_pem_identity(&read_pem(certificate)?, &read_pem(key)?)?;
    }
    if !settings.verify_hostname {
        // SAFETY: the function only sets a flag; the library marks it unsafe as a warning.
        #[allow(unsafe_code)]
        return Ok(unsafe { options.with_no_hostname_verification() });
    }
    Ok(options)
}

/// Opens the connections of a gRPC channel.
#[derive(Clone)]
pub(crate) struct EtcdConnector {
    connector: Connector,
    authority: Option<String>,
}

impl tower_service::Service<Uri> for EtcdConnector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let EtcdConnector {
            connector,
            authority,
        } = self.clone();
        Box::pin(async move {
            let server = uri.authority().ok_or(io::ErrorKind::InvalidInput)?;
            let socket = TcpStream::connect(server.as_str()).await?;
            socket.set_nodelay(true)?;
            let name = authority.as_deref().unwrap_or(server.host());
            connector
                .connect_http2(name, socket)
                .await
                .map(TokioIo::new)
        })
    }
}
