//! OAuth 2.0 options.

use super::Credentials;
use crate::{Error, Result};
use hulse_util::credentials::OAuth2Settings;
use std::path::PathBuf;

impl Credentials {
    /// Tokens from an OAuth 2.0 issuer, by the client credentials grant (feature `oauth2`).
    pub fn oauth2(options: OAuth2) -> Result<Credentials> {
        let credentials = hulse_util::credentials::Credentials::oauth2(options.0);
        credentials.map(Credentials).map_err(Error::invalid)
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
