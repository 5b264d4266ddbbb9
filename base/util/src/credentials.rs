//! The credentials that a client presents to a broker. Start with [`Credentials`].
//!
//! No error or `Debug` output of this module contains a token, password or client secret.

#[cfg(feature = "oauth2")]
pub mod issuer;
pub mod url;

#[cfg(feature = "oauth2")]
mod oauth2;
mod plugin;
mod secret;

#[cfg(feature = "oauth2")]
pub use oauth2::OAuth2Settings;
pub use secret::Secret;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
#[cfg(feature = "oauth2")]
use oauth2::OAuth2;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The HTTP header that names the authentication method.
pub const METHOD_HEADER: &str = "X-Pulsar-Auth-Method-Name";

/// The error of a token supplier.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why credentials could not be created or obtained.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// The plugin or its parameters are wrong. Retrying does not help.
    #[error("invalid authentication settings: {0}")]
    Invalid(String),
    /// A file, supplier or issuer gave no token.
    #[error("cannot obtain a token: {0}")]
    Unavailable(String),
}

/// What a client presents. The default presents nothing. Clones share their cached token.
#[derive(Clone, Default)]
pub struct Credentials(Option<Arc<Source>>);

enum Source {
    Token(Secret),
    TokenFile(PathBuf),
    TokenSupplier(Box<dyn Fn() -> Result<String, BoxError> + Send + Sync>),
    #[cfg(feature = "oauth2")]
    OAuth2(Box<OAuth2>),
    /// `user:password`.
    Basic(Secret),
    Tls {
        certificate: PathBuf,
        key: PathBuf,
    },
}

impl Credentials {
    fn new(source: Source) -> Credentials {
        Credentials(Some(Arc::new(source)))
    }

    /// No credentials.
    pub fn none() -> Credentials {
        Credentials(None)
    }

    /// A fixed token.
    pub fn token(token: impl Into<String>) -> Credentials {
        Credentials::new(Source::Token(Secret::new(token)))
    }

    /// The token in a file, which is read again for each connection and refresh.
    pub fn token_file(path: impl Into<PathBuf>) -> Credentials {
        Credentials::new(Source::TokenFile(path.into()))
    }

    /// The token that `supplier` returns for each connection and refresh. It must not block for
    /// long.
    pub fn token_supplier(
        supplier: impl Fn() -> Result<String, BoxError> + Send + Sync + 'static,
    ) -> Credentials {
        Credentials::new(Source::TokenSupplier(Box::new(supplier)))
    }

    /// A user name and password.
    pub fn basic(user: &str, password: &str) -> Credentials {
        Credentials::new(Source::Basic(Secret::new(format!("{user}:{password}"))))
    }

    /// A TLS client certificate and its key, as PEM files.
    pub fn tls(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Credentials {
        let (certificate, key) = (certificate.into(), key.into());
        Credentials::new(Source::Tls { certificate, key })
    }

    /// Tokens from an OAuth 2.0 issuer, by the client credentials grant. The first is requested
    /// when it is needed.
    #[cfg(feature = "oauth2")]
    pub fn oauth2(settings: OAuth2Settings) -> Result<Credentials, CredentialsError> {
        let flow = Box::new(OAuth2::new(settings)?);
        Ok(Credentials::new(Source::OAuth2(flow)))
    }

    /// Parses Pulsar's `authPlugin` and `authParams`. The plugin is a Java class name or one of
    /// `token`, `basic`, `tls` and `oauth2`; an empty one gives no credentials.
    pub fn from_plugin(plugin: &str, parameters: &str) -> Result<Credentials, CredentialsError> {
        plugin::parse(plugin.trim(), parameters.trim())
    }

    /// Whether nothing is presented.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// The method's name in CONNECT.
    pub fn method_name(&self) -> &'static str {
        match self.0.as_deref() {
            None => "none",
            Some(Source::Basic(_)) => "basic",
            Some(Source::Tls { .. }) => "tls",
            Some(_) => "token",
        }
    }

    /// The certificate and key files that the TLS connection must present.
    pub fn client_certificate(&self) -> Option<(&Path, &Path)> {
        match self.0.as_deref()? {
            Source::Tls { certificate, key } => Some((certificate, key)),
            _ => None,
        }
    }

    /// The token, if it is given or in a file. Others are obtained anew before they expire.
    #[doc(hidden)]
    pub async fn configured_token(&self) -> Option<Secret> {
        match self.0.as_deref()? {
            source @ (Source::Token(_) | Source::TokenFile(_)) => source.current().await.ok(),
            _ => None,
        }
    }

    /// The current data for CONNECT or AUTH_RESPONSE; `None` without credentials.
    pub async fn auth_data(&self) -> Result<Option<Bytes>, CredentialsError> {
        let Some(source) = &self.0 else {
            return Ok(None);
        };
        let data = source.current().await?;
        Ok(Some(Bytes::copy_from_slice(data.expose().as_bytes())))
    }

    /// The current headers for an HTTP request.
    pub async fn http_headers(&self) -> Result<Vec<(&'static str, String)>, CredentialsError> {
        let Some(source) = self.0.as_deref() else {
            return Ok(Vec::new());
        };
        let data = source.current().await?;
        let authorization = match source {
            Source::Tls { .. } => None,
            Source::Basic(_) => Some(format!("Basic {}", STANDARD.encode(data.expose()))),
            _ => Some(format!("Bearer {}", data.expose())),
        };
        let mut headers = vec![(METHOD_HEADER, self.method_name().to_owned())];
        headers.extend(authorization.map(|value| ("Authorization", value)));
        Ok(headers)
    }
}

impl Source {
    async fn current(&self) -> Result<Secret, CredentialsError> {
        let unavailable = CredentialsError::Unavailable;
        let token = match self {
            Source::Basic(pair) => return Ok(pair.clone()),
            Source::Tls { .. } => return Ok(Secret::default()),
            Source::Token(token) => token.clone(),
            Source::TokenFile(path) => {
                let text = crate::text_file::read(path)
                    .map_err(|error| unavailable(format!("{}: {error}", path.display())))?;
                Secret::new(text)
            }
            Source::TokenSupplier(supplier) => {
                Secret::new(supplier().map_err(|error| unavailable(error.to_string()))?)
            }
            #[cfg(feature = "oauth2")]
            Source::OAuth2(flow) => flow.token().await?,
        };
        let token = token.expose().trim();
        // A token goes into an HTTP header unchanged.
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            let text = "the token is empty or is not a single line of ASCII text";
            return Err(unavailable(text.to_owned()));
        }
        Ok(Secret::new(token))
    }
}

/// Credentials are equal if both are empty or one is a clone of the other.
impl PartialEq for Credentials {
    fn eq(&self, other: &Credentials) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Credentials {}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.method_name())
    }
}
