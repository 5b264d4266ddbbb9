//! The client's side of TLS.

use crate::tls::algorithms::{self, signatures};
use crate::tls::chain::Purpose;
use crate::tls::reload::{Reloading, Source};
use crate::tls::stand_in::StandIn;
use crate::tls::trust::{self, Trust};
use crate::tls::{Error, REFRESH_INTERVAL, Stream, certificate, files};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Without a buffer, rustls reads 4 KiB per system call.
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// How to verify a server, and the certificate to present to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSettings {
    /// The trusted certificates. `None` trusts the system's.
    pub trust_certificates: Option<PathBuf>,
    /// The client's certificate, followed by any intermediate ones.
    pub certificate: Option<PathBuf>,
    /// The private key of `certificate`.
    pub key: Option<PathBuf>,
    /// Accepts any server certificate, for any name.
    pub allow_insecure: bool,
    /// Requires the server's certificate to name the host. On by default.
    pub verify_hostname: bool,
    /// The allowed protocols, such as `TLSv1.3`. Empty allows TLS 1.2 and 1.3.
    pub protocols: Vec<String>,
    /// The allowed cipher suites, by their Java names. Empty allows all supported ones.
    pub ciphers: Vec<String>,
    /// How often a [`Connector`] checks the files for changes.
    pub refresh_interval: Duration,
}

impl Default for ClientSettings {
    fn default() -> ClientSettings {
        ClientSettings {
            trust_certificates: None,
            certificate: None,
            key: None,
            allow_insecure: false,
            verify_hostname: true,
            protocols: Vec::new(),
            ciphers: Vec::new(),
            refresh_interval: REFRESH_INTERVAL,
        }
    }
}

impl ClientSettings {
    /// A configuration from the files' present contents, for libraries that take one.
    pub fn config(&self) -> Result<Arc<ClientConfig>, Error> {
        self.load().map(Arc::new)
    }
}

impl Source for ClientSettings {
    type Loaded = ClientConfig;

    fn files(&self) -> Vec<&Path> {
        let all = [&self.trust_certificates, &self.certificate, &self.key];
        all.into_iter().filter_map(Option::as_deref).collect()
    }

    fn refresh_interval(&self) -> Duration {
        self.refresh_interval
    }

    fn load(&self) -> Result<ClientConfig, Error> {
        let (provider, versions) = algorithms::select(&self.protocols, &self.ciphers)?;
        let trust = self.trust_certificates.as_deref().map(Trust::read);
        let verifier = ServerVerifier {
            trust: trust.transpose()?,
            allow_insecure: self.allow_insecure,
            verify_hostname: self.verify_hostname,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| Error::Settings(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match (&self.certificate, &self.key) {
            (Some(chain), Some(key)) => {
                Ok(builder.with_client_cert_resolver(files::identity(chain, key)?))
            }
            (None, None) => Ok(builder.with_no_client_auth()),
            (Some(path), None) => Err(Error::file(path, "the certificate's key is not set")),
            (None, Some(path)) => Err(Error::file(path, "the key's certificate is not set")),
        }
    }
}

/// Starts TLS on outbound connections. The caller limits the time of a handshake.
#[derive(Clone)]
pub struct Connector(Arc<Reloading<ClientSettings>>);

impl Connector {
    /// Reads the files.
    pub fn new(settings: &ClientSettings) -> Result<Connector, Error> {
        Ok(Connector(Arc::new(Reloading::new(settings.clone())?)))
    }

    /// The configuration for a new connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.current()
    }

    /// Performs the handshake with `host`, a name or an IP address.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        handshake(self.config(), host, socket).await
    }

    /// Like [`Connector::connect`], and negotiates HTTP/2, as gRPC servers require.
    pub async fn connect_http2(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let mut config = Arc::unwrap_or_clone(self.config());
        config.alpn_protocols = vec![b"h2".to_vec()];
        handshake(Arc::new(config), host, socket).await
    }
}

impl Default for Connector {
    fn default() -> Connector {
        Connector::new(&ClientSettings::default()).expect("Invariant: the defaults name no file")
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.source().fmt(formatter)
    }
}

async fn handshake(config: Arc<ClientConfig>, host: &str, socket: TcpStream) -> io::Result<Stream> {
    let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
    match TlsConnector::from(config)
        .connect(server_name(host)?, socket)
        .await
    {
        Ok(stream) => Ok(Stream::tls(stream.into(), None)),
        Err(error) => Err(io::Error::new(
            error.kind(),
            format!("TLS handshake failed: {error}"),
        )),
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        let text = format!("{host:?} is not a valid host name for TLS");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })
}

fn system_roots() -> &'static RootCertStore {
    static ROOTS: LazyLock<RootCertStore> = LazyLock::new(|| {
        let found = rustls_native_certs::load_native_certs();
        for error in found.errors {
            tracing::warn!("cannot read the system's trusted certificates: {error}");
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        roots
    });
    &ROOTS
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Option<Trust>,
    allow_insecure: bool,
    verify_hostname: bool,
}

impl ServerVerifier {
    fn verify_name(
        &self,
        leaf: &CertificateDer<'_>,
        name: &ServerName<'_>,
    ) -> Result<(), rustls::Error> {
        // As in Java, the CN is a fallback. Public authorities always name hosts in the extension.
        let parsed = certificate::parse(leaf)?;
        if self.trust.is_some() && certificate::common_name_matches(&parsed, &name.to_str()) {
            return Ok(());
        }
        let stand_in = StandIn::of_leaf(leaf)?;
        let leaf = stand_in.der();
        let leaf =
            ParsedCertificate::try_from(&leaf).map_err(|_| CertificateError::NotValidForName)?;
        verify_server_name(&leaf, name)
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.allow_insecure {
            return Ok(ServerCertVerified::assertion());
        }
        match &self.trust {
            Some(trust) => trust.verify(leaf, intermediates, Purpose::Server, now)?,
            None => verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(leaf)?,
                system_roots(),
                intermediates,
                now,
                signatures().all,
            )?,
        }
        if self.verify_hostname {
            self.verify_name(leaf, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        trust::verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        trust::verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures().supported_schemes()
    }
}
