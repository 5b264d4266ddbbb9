//! How to reach the stream. Each field's comment names its configuration key.

use crate::Error;
use async_nats::{ConnectOptions, ServerAddr};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

const STREAM_NAME_BYTES_MAX: usize = 64;

/// The settings of the stores.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    /// `nats://HOST:PORT` or `tls://HOST:PORT`, or several with commas between (`hulse.storage`).
    pub url: String,
    /// The stream's name, which is also the first token of its subjects (`hulse.natsStream`).
    pub stream: String,
    /// The number of replicas of a new stream (`hulse.natsReplicas`).
    pub replicas: u32,
    /// `hulse.natsUser`.
    pub user: Option<String>,
    /// `hulse.natsPassword`.
    pub password: Option<String>,
    /// `hulse.natsToken`.
    pub token: Option<String>,
    /// The trusted certificates; `None` trusts the system's (`hulse.natsTlsTrustCertsFilePath`).
    pub trust_certificates: Option<PathBuf>,
    /// The client certificate (`hulse.natsTlsCertificateFilePath`).
    pub certificate: Option<PathBuf>,
    /// Its private key (`hulse.natsTlsKeyFilePath`).
    pub key: Option<PathBuf>,
    /// The size limit of the stream, in addition to JetStream's; 0 for none (`hulse.diskSpaceMb`).
    pub bytes_max: u64,
    /// How long metadata outlives the snapshot that replaces it. By then the server must have
    /// synced the snapshot, or a power failure could take both.
    pub metadata_deletion_delay: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            url: String::new(),
            stream: "hulse".to_owned(),
            replicas: 1,
            user: None,
            password: None,
            token: None,
            trust_certificates: None,
            certificate: None,
            key: None,
            bytes_max: 0,
            metadata_deletion_delay: Duration::from_secs(180),
        }
    }
}

/// Leaves out everything that may hold a secret.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("stream", &self.stream)
            .field("replicas", &self.replicas)
            .finish_non_exhaustive()
    }
}

impl Settings {
    /// Checks the settings without any I/O. An error never repeats a value.
    ///
    /// # Errors
    /// A value is invalid, or one that another needs is missing.
    pub fn check(&self) -> Result<(), Error> {
        self.servers()?;
        let is_name = (1..=STREAM_NAME_BYTES_MAX).contains(&self.stream.len())
            && (self.stream.bytes()).all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
        let problem = if !is_name {
            "hulse.natsStream must be 1 to 64 letters, digits, '-' and '_'"
        } else if self.user.is_some() != self.password.is_some() {
            "set both hulse.natsUser and hulse.natsPassword, or neither"
        } else if self.user.is_some() && self.token.is_some() {
            "set hulse.natsUser or hulse.natsToken, not both"
        } else if self.certificate.is_some() != self.key.is_some() {
            "set both hulse.natsTlsCertificateFilePath and hulse.natsTlsKeyFilePath, or neither"
        } else {
            return Ok(());
        };
        Err(Error::Unsuitable(problem.to_owned()))
    }

    /// Checks the certificates and the key.
    ///
    /// # Errors
    /// A file is unusable, or the NATS client would read only a part of it.
    pub fn check_files(&self) -> Result<(), Error> {
        let tls = hulse_util::tls::ClientSettings {
            trust_certificates: self.trust_certificates.clone(),
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ..Default::default()
        };
        let unusable = |error| Error::Unsuitable(format!("cannot set up TLS for NATS: {error}"));
        tls.config().map_err(unusable)?;
        let files = [tls.trust_certificates, tls.certificate, tls.key];
        for path in files.iter().flatten() {
            hulse_util::tls::require_plain_pem(path).map_err(unusable)?;
        }
        Ok(())
    }

    /// `HOST:PORT` of each server, for messages. Empty if the URL is invalid.
    #[must_use]
    pub fn addresses(&self) -> String {
        let servers = self.servers().unwrap_or_default();
        let address = |server: &ServerAddr| match server.host() {
            host if host.contains(':') => format!("[{host}]:{}", server.port()),
            host => format!("{host}:{}", server.port()),
        };
        servers.iter().map(address).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn servers(&self) -> Result<Vec<ServerAddr>, Error> {
        if self.url.contains('@') {
            return Err(Error::Unsuitable(
                "hulse.storage must not contain credentials: set hulse.natsUser and \
                 hulse.natsPassword, or hulse.natsToken"
                    .to_owned(),
            ));
        }
        let parse = |url: &str| {
            let (scheme, address) = url.trim().trim_end_matches('/').split_once("://")?;
            let is_plain = matches!(scheme, "nats" | "tls") && !address.contains(['/', '?', '#']);
            let server: ServerAddr = format!("{scheme}://{address}").parse().ok()?;
            (is_plain && !server.host().is_empty()).then_some(server)
        };
        let servers: Option<Vec<_>> = self.url.split(',').map(parse).collect();
        servers.ok_or_else(|| {
            Error::Unsuitable(
                "hulse.storage must be empty, nats://HOST:PORT, tls://HOST:PORT, or several such \
                 URLs separated by commas"
                    .to_owned(),
            )
        })
    }

    /// The credentials and certificates. The client reads the files for each connection, and
    /// requires TLS if any is set.
    pub(crate) fn connect_options(&self) -> Result<ConnectOptions, Error> {
        self.check_files()?;
        let mut options = ConnectOptions::new();
        if let (Some(user), Some(password)) = (self.user.clone(), self.password.clone()) {
            options = options.user_and_password(user, password);
        }
        if let Some(token) = self.token.clone() {
            options = options.token(token);
        }
        if let Some(path) = self.trust_certificates.clone() {
            options = options.add_root_certificates(path);
        }
        if let (Some(certificate), Some(key)) = (self.certificate.clone(), self.key.clone()) {
            options = options.add_client_certificate(certificate, key);
        }
        Ok(options)
    }
}
