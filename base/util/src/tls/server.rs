//! The server's side of TLS.

use crate::tls::algorithms::{self, signatures};
use crate::tls::chain::Purpose;
use crate::tls::reload::{Reloading, Source};
use crate::tls::trust::{self, Trust};
use crate::tls::{Error, PeerCertificate, REFRESH_INTERVAL, Stream, files};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// A listener's certificate, and how it verifies clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerSettings {
    /// The server's certificate, followed by any intermediate ones.
    pub certificate: PathBuf,
    /// The private key of `certificate`.
    pub key: PathBuf,
    /// The certificates that clients are verified against. The system's are never used for this.
    pub trust_certificates: Option<PathBuf>,
    /// Refuses a client without a certificate.
    pub require_client_certificate: bool,
    /// Admits a client with an untrusted certificate. It gets no [`PeerCertificate`].
    pub allow_insecure: bool,
    /// The allowed protocols, such as `TLSv1.3`. Empty allows TLS 1.2 and 1.3.
    pub protocols: Vec<String>,
    /// The allowed cipher suites, by their Java names. Empty allows all supported ones.
    pub ciphers: Vec<String>,
    /// How often the files are checked for changes. Zero checks for each connection.
    pub refresh_interval: Duration,
}

impl Default for ServerSettings {
    fn default() -> ServerSettings {
        ServerSettings {
            certificate: PathBuf::new(),
            key: PathBuf::new(),
            trust_certificates: None,
            require_client_certificate: false,
            allow_insecure: false,
            protocols: Vec::new(),
            ciphers: Vec::new(),
            refresh_interval: REFRESH_INTERVAL,
        }
    }
}

/// The listener's configuration, from one reading of the files.
pub(crate) struct Loaded {
    config: Arc<ServerConfig>,
    verifier: Arc<ClientVerifier>,
}

impl Source for ServerSettings {
    type Loaded = Loaded;

    fn files(&self) -> Vec<&Path> {
        let own = [self.certificate.as_path(), &self.key].into_iter();
        own.chain(self.trust_certificates.as_deref()).collect()
    }

    fn refresh_interval(&self) -> Duration {
        self.refresh_interval
    }

    fn load(&self) -> Result<Loaded, Error> {
        let (provider, versions) = algorithms::select(&self.protocols, &self.ciphers)?;
        let verifier = Arc::new(ClientVerifier::new(self)?);
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| Error::Settings(error.to_string()))?
            .with_client_cert_verifier(Arc::clone(&verifier) as _)
            .with_cert_resolver(files::identity(&self.certificate, &self.key)?);
        // A resumed session would keep the identity of a certificate that has since expired.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let config = Arc::new(config);
        Ok(Loaded { config, verifier })
    }
}

/// Starts TLS on accepted connections. The caller limits the time of a handshake.
#[derive(Clone)]
pub struct Acceptor(Arc<Reloading<ServerSettings>>);

impl Acceptor {
    /// Reads the files.
    pub fn new(settings: &ServerSettings) -> Result<Acceptor, Error> {
        Ok(Acceptor(Arc::new(Reloading::new(settings.clone())?)))
    }

    /// Performs the handshake.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let loaded = self.0.current();
        // Reads bypass a buffer this small, and thousands of connections need no memory for it.
        let socket = BufReader::with_capacity(1, socket);
        let acceptor = TlsAcceptor::from(Arc::clone(&loaded.config));
        let stream = acceptor.accept(socket).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let verifier = &loaded.verifier;
        let certificate = chain
            .split_first()
            .filter(|(leaf, rest)| {
                !verifier.allow_insecure || verifier.verify(leaf, rest, UnixTime::now()).is_ok()
            })
            .and_then(|(leaf, _)| PeerCertificate::new(leaf));
        Ok(Stream::tls(stream.into(), certificate))
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.source().fmt(formatter)
    }
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Option<Trust>,
    issuer_names: Vec<DistinguishedName>,
    is_required: bool,
    allow_insecure: bool,
}

impl ClientVerifier {
    fn new(settings: &ServerSettings) -> Result<ClientVerifier, Error> {
        let trust = settings.trust_certificates.as_deref().map(Trust::read);
        let trust = trust.transpose()?.inspect(Trust::warn_of_dates);
        if settings.require_client_certificate && !settings.allow_insecure && trust.is_none() {
            let text = "client certificates are required, but no trusted certificates are set";
            return Err(Error::Settings(text.to_owned()));
        }
        let selective = trust.as_ref().filter(|_| !settings.allow_insecure);
        Ok(ClientVerifier {
            issuer_names: selective.map(Trust::issuer_names).unwrap_or_default(),
            trust,
            is_required: settings.require_client_certificate,
            allow_insecure: settings.allow_insecure,
        })
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let trust = self.trust.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        trust.verify(leaf, rest, Purpose::Client, now)
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.trust.is_some() || self.is_required
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuer_names
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if !self.allow_insecure {
            self.verify(leaf, intermediates, now)?;
        }
        Ok(ClientCertVerified::assertion())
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
