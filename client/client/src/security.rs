//! Credentials.

#[cfg(feature = "oauth2")]
mod oauth2;
#[cfg(feature = "tls")]
mod tls;

#[cfg(feature = "oauth2")]
pub use oauth2::OAuth2;
#[cfg(feature = "tls")]
pub use tls::Tls;

use crate::{Error, ErrorKind, Result};
use hulse_pulsar_wire::client::AuthData;
use hulse_util::credentials::CredentialsError;
use std::path::PathBuf;

/// What the client presents to the broker. It is obtained again for each connection, and when the
/// broker reports that it has expired. `Debug` shows no secret.
#[derive(Clone, Debug, Default)]
pub struct Credentials(pub(crate) hulse_util::credentials::Credentials);

impl Credentials {
    /// A fixed token.
    pub fn token(token: impl Into<String>) -> Credentials {
        Credentials(hulse_util::credentials::Credentials::token(token))
    }

    /// The token in a file, which may be replaced while the client runs.
    pub fn token_file(path: impl Into<PathBuf>) -> Credentials {
        Credentials(hulse_util::credentials::Credentials::token_file(path))
    }

    /// The token that `supplier` returns. It runs on the client's task and must not block.
    pub fn token_supplier(
        supplier: impl Fn() -> Result<String, Box<dyn std::error::Error + Send + Sync>>
        + Send
        + Sync
        + 'static,
    ) -> Credentials {
        Credentials(hulse_util::credentials::Credentials::token_supplier(
            supplier,
        ))
    }

    /// A user name and password.
    pub fn basic(user: &str, password: &str) -> Credentials {
        Credentials(hulse_util::credentials::Credentials::basic(user, password))
    }

    /// Reads Pulsar's `authPlugin` and `authParams`, as in `client.conf`. The plugin is a Java
    /// class name or one of `token`, `basic`, `tls` and `oauth2`.
    pub fn from_plugin(plugin: &str, parameters: &str) -> Result<Credentials> {
        let credentials = hulse_util::credentials::Credentials::from_plugin(plugin, parameters);
        credentials.map(Credentials).map_err(Error::invalid)
    }

    pub(crate) async fn auth_data(&self) -> Result<Option<AuthData>> {
        let data = self.0.auth_data().await.map_err(to_error)?;
        let method = self.0.method_name().to_owned();
        Ok(data.map(|data| AuthData { method, data }))
    }

    pub(crate) async fn http_headers(&self) -> Result<Vec<(&'static str, String)>> {
        self.0.http_headers().await.map_err(to_error)
    }
}

fn to_error(error: CredentialsError) -> Error {
    match error {
        CredentialsError::Unavailable(_) => Error::new(ErrorKind::Unavailable, error),
        error => Error::new(ErrorKind::Authentication, error),
    }
}
