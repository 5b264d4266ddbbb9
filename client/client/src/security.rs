//! Credentials and TLS options.

use crate::{Error, ErrorKind, Result};
use hulse_client_core::AuthData;
use hulse_credentials::{CredentialsError, OAuth2Settings};
use hulse_tls::Connector;
use std::path::PathBuf;

/// What the client presents to the broker. It is obtained again for each connection, and when the
/// broker reports that it has expired. `Debug` shows no secret.
#[derive(Clone, Debug, Default)]
pub struct Credentials(hulse_credentials::Credentials);

impl Credentials {
    /// A fixed token.
    pub fn token(token: impl Into<String>) -> Credentials {
        Credentials(hulse_credentials::Credentials::token(token))
    }

    /// The token in a file, which may be replaced while the client runs.
    pub fn token_file(path: impl Into<PathBuf>) -> Credentials {
        Credentials(hulse_credentials::Credentials::token_file(path))
    }

    /// The token that `supplier` returns. It runs on the client's task and must not block.
    pub fn token_supplier(
        supplier: impl Fn() -> Result<String, Box<dyn std::error::Error + Send + Sync>>
        + Send
        + Sync
        + 'static,
    ) -> Credentials {
        Credentials(hulse_credentials::Credentials::token_supplier(supplier))
    }

    /// A user name and password.
    pub fn basic(user: &str, password: &str) -> Credentials {
        Credentials(hulse_credentials::Credentials::basic(user, password))
    }

    /// A TLS client certificate and its key, as PEM files. The certificate's common name is the
    /// role.
    pub fn tls(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Credentials {
        Credentials(hulse_credentials::Credentials::tls(certificate, key))
    }

    /// Tokens from an OAuth 2.0 issuer, by the client credentials grant.
    pub fn oauth2(options: OAuth2) -> Result<Credentials> {
        let credentials = hulse_credentials::Credentials::oauth2(options.0);
        credentials.map(Credentials).map_err(Error::invalid)
    }

    /// Reads Pulsar's `authPlugin` and `authParams`, as in `client.conf`. The plugin is a Java
    /// class name or one of `token`, `basic`, `tls` and `oauth2`.
    pub fn from_plugin(plugin: &str, parameters: &str) -> Result<Credentials> {
        let credentials = hulse_credentials::Credentials::from_plugin(plugin, parameters);
        credentials.map(Credentials).map_err(Error::invalid)
    }

    pub(crate) async fn auth_data(&self) -> Result<Option<AuthData>> {
        let data = self.0.auth_data().await.map_err(|error| match error {
            CredentialsError::Unavailable(_) => Error::new(ErrorKind::Unavailable, error),
            error => Error::new(ErrorKind::Authentication, error),
        })?;
        let method = self.0.method_name().to_owned();
        Ok(data.map(|data| AuthData { method, data }))
    }
}

/// Where and how to request OAuth 2.0 tokens; see [`Credentials::oauth2`].
#[derive(Clone, Debug)]
#[must_use]
pub struct OAuth2(OAuth2Settings);

impl OAuth2 {
    /// `key_url` is the path, or the `file:` or `data:` URL, of a JSON object with `client_id` and
    /// `client_secret`.
    pub fn new(issuer_url: impl Into<String>, key_url: impl Into<String>) -> OAuth2 {
        OAuth2(OAuth2Settings::new(issuer_url, key_url))
    }

    /// The audience to request.
    pub fn audience(mut self, audience: impl Into<String>) -> OAuth2 {
        self.0.audience = Some(audience.into());
        self
    }

    /// The scopes to request, separated by spaces.
    pub fn scope(mut self, scope: impl Into<String>) -> OAuth2 {
        self.0.scope = Some(scope.into());
        self
    }

    /// A PEM file with the certificates to trust for the issuer, instead of the system's.
    pub fn trust_certificates(mut self, path: impl Into<PathBuf>) -> OAuth2 {
        self.0.trust_certificates = Some(path.into());
        self
    }
}

/// The options of `pulsar+ssl://` connections. By default the broker's certificate must chain to
/// one of the system's and name the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Tls(hulse_tls::ClientSettings);

impl Tls {
    /// The default options.
    pub fn new() -> Tls {
        Tls::default()
    }

    /// A PEM file with the certificates to trust, instead of the system's.
    pub fn trust_certificates(mut self, path: impl Into<PathBuf>) -> Tls {
        self.0.trust_certificates = Some(path.into());
        self
    }

    /// A certificate and key, as PEM files, for a broker that requires one. To authenticate with
    /// it, use [`Credentials::tls`] instead.
    pub fn client_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Tls {
        (self.0.certificate, self.0.key) = (Some(certificate.into()), Some(key.into()));
        self
    }

    /// Whether to accept any certificate. Default: false.
    pub fn allow_insecure(mut self, allow: bool) -> Tls {
        self.0.allow_insecure = allow;
        self
    }

    /// Whether the certificate must name the broker's host. Default: true.
    pub fn verify_hostname(mut self, verify: bool) -> Tls {
        self.0.verify_hostname = verify;
        self
    }

    pub(crate) fn connector(mut self, credentials: &Credentials) -> Result<Connector> {
        if let Some((certificate, key)) = credentials.0.client_certificate() {
            self = self.client_certificate(certificate, key);
        }
        Connector::new(&self.0).map_err(Error::invalid)
    }
}
