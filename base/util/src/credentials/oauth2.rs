//! The OAuth 2.0 client credentials grant, with a cached token.

use crate::credentials::issuer::{IssuerClient, is_https};
use crate::credentials::{CredentialsError, Secret, url};
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;

/// How long a valid token is used without another request after the issuer has failed.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Where and how to request tokens. Fields name Pulsar's parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuth2Settings {
    /// The issuer, whose discovery document names the token endpoint: `issuerUrl`.
    pub issuer_url: String,
    /// A `file:` or `data:` URL, or the path, of a JSON object with `client_id` and
    /// `client_secret`. It is read for each request: `privateKey`.
    pub private_key: Secret,
    /// The audience to request: `audience`.
    pub audience: Option<String>,
    /// The scopes to request, separated by spaces: `scope`.
    pub scope: Option<String>,
    /// The certificates to trust instead of the system's: `trustCertsFilePath`.
    pub trust_certificates: Option<PathBuf>,
    /// `connectTimeout`.
    pub connect_timeout: Duration,
    /// `readTimeout`.
    pub read_timeout: Duration,
}

impl OAuth2Settings {
    /// Settings with Pulsar's defaults and this key URL.
    pub fn new(issuer_url: impl Into<String>, private_key: impl Into<String>) -> OAuth2Settings {
        OAuth2Settings {
            issuer_url: issuer_url.into(),
            private_key: Secret::new(private_key),
            audience: None,
            scope: None,
            trust_certificates: None,
            connect_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(30),
        }
    }

    /// Settings with Pulsar's defaults and this client id and secret.
    pub fn with_client_secret(issuer_url: impl Into<String>, id: &str, secret: &str) -> Self {
        let key = serde_json::json!({ "client_id": id, "client_secret": secret });
        OAuth2Settings::new(issuer_url, format!("data:application/json,{key}"))
    }
}

pub(crate) struct OAuth2 {
    settings: OAuth2Settings,
    client: IssuerClient,
    /// Locked during a request, so that concurrent callers share its result.
    cached: Mutex<Option<Cached>>,
}

/// Times are on the wall clock, which also advances while the machine is suspended.
struct Cached {
    token: Secret,
    requested_at: SystemTime,
    lifetime: Duration,
    /// The age at which a new token is requested.
    renew_after: Duration,
}

impl Cached {
    fn younger_than(&self, age: Duration) -> Option<Secret> {
        let is_younger = self.requested_at.elapsed().is_ok_and(|it| it < age);
        is_younger.then(|| self.token.clone())
    }
}

impl OAuth2 {
    pub fn new(settings: OAuth2Settings) -> Result<OAuth2, CredentialsError> {
        let invalid = CredentialsError::Invalid;
        is_https(&settings.issuer_url).map_err(|error| invalid(format!("issuerUrl: {error}")))?;
        read_key(&settings.private_key).map_err(invalid)?;
        let trusted = settings.trust_certificates.as_deref();
        let client = IssuerClient::new(trusted, settings.connect_timeout, settings.read_timeout);
        Ok(OAuth2 {
            client: client.map_err(invalid)?,
            cached: Mutex::new(None),
            settings,
        })
    }

    /// The cached token, or a new one after three quarters of its lifetime. While the issuer
    /// fails, the cached one is used until it expires.
    pub async fn token(&self) -> Result<Secret, CredentialsError> {
        let mut cached = self.cached.lock().await;
        let fresh = |it: &Cached| it.younger_than(it.renew_after);
        if let Some(token) = cached.as_ref().and_then(fresh) {
            return Ok(token);
        }
        let error = match self.request().await {
            Ok(new) => return Ok(cached.insert(new).token.clone()),
            Err(error) => format!("{}: {error}", self.settings.issuer_url),
        };
        let Some(token) = cached.as_ref().and_then(|it| it.younger_than(it.lifetime)) else {
            return Err(CredentialsError::Unavailable(error));
        };
        if let Some(it) = cached.as_mut() {
            let age = it.requested_at.elapsed().unwrap_or_default();
            it.renew_after = it.lifetime.min(age + RETRY_DELAY);
        }
        tracing::warn!("cannot renew the OAuth 2.0 token: {error}");
        Ok(token)
    }

    async fn request(&self) -> Result<Cached, String> {
        let settings = &self.settings;
        let (id, secret) = read_key(&settings.private_key)?;
        let discovery = self.client.discover(&settings.issuer_url).await?;
        let endpoint = discovery["token_endpoint"].as_str();
        let endpoint = endpoint.ok_or("the discovery document has no token_endpoint")?;
        if is_https(&settings.issuer_url)? && !is_https(endpoint)? {
            return Err("the token endpoint does not use https".to_owned());
        }
        let mut form = vec![
            ("grant_type", "client_credentials"),
            ("client_id", id.as_str()),
            ("client_secret", secret.expose()),
        ];
        form.extend(settings.audience.as_deref().map(|it| ("audience", it)));
        form.extend(settings.scope.as_deref().map(|it| ("scope", it)));
        let requested_at = SystemTime::now();
        let response = self.client.post(endpoint, &form).await?;
        let token = response["access_token"].as_str();
        let expires_in = &response["expires_in"];
        // Some issuers send the number as a string.
        let seconds = expires_in
            .as_u64()
            .or_else(|| expires_in.as_str()?.parse().ok());
        let lifetime = Duration::from_secs(seconds.unwrap_or(0));
        Ok(Cached {
            token: Secret::new(token.ok_or("the response has no access_token")?),
            requested_at,
            lifetime,
            renew_after: lifetime / 4 * 3,
        })
    }
}

/// The client's id and secret.
fn read_key(location: &Secret) -> Result<(String, Secret), String> {
    let location = location.expose();
    let bytes =
        url::read(location).unwrap_or_else(|| crate::text_file::read_bytes(location.as_ref()));
    let text = bytes.and_then(|bytes| crate::text_file::decode(&bytes));
    let text = text.map_err(|error| format!("cannot read privateKey: {error}"))?;
    let key: Value = serde_json::from_str(&text).unwrap_or_default();
    match (key["client_id"].as_str(), key["client_secret"].as_str()) {
        (Some(id), Some(secret)) => Ok((id.to_owned(), Secret::new(secret))),
        _ => Err("privateKey must be a JSON object with client_id and client_secret".to_owned()),
    }
}

#[cfg(test)]
mod tests;
