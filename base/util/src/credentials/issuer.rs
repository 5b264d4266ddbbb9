//! Requests to an OAuth 2.0 or OpenID Connect issuer. They follow no redirect and use no proxy, and
//! their time and response size are limited.

use crate::credentials::Credentials;
use crate::tls::ClientSettings;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// The size limit of a response.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// Kubernetes serves its key set only as the second type.
const DOCUMENTS: &str = "application/json, application/jwk-set+json";

/// An HTTP client for issuers.
#[derive(Clone, Debug)]
pub struct IssuerClient(Client);

impl IssuerClient {
    /// Trusts the certificates in a PEM file, or else the system's. A request may take the sum of
    /// the timeouts.
    pub fn new(
        trust_certificates: Option<&Path>,
        connect_timeout: Duration,
        read_timeout: Duration,
    ) -> Result<IssuerClient, String> {
        let tls = ClientSettings {
            trust_certificates: trust_certificates.map(Path::to_owned),
            ..ClientSettings::default()
        };
        let tls = tls.config().map_err(|error| error.to_string())?;
        let builder = crate::http::builder(&tls)
            .pool_max_idle_per_host(0)
            .connect_timeout(connect_timeout)
            .timeout(connect_timeout.saturating_add(read_timeout));
        builder.build().map(IssuerClient).map_err(describe)
    }

    /// Gets a JSON document.
    pub async fn get(&self, url: &str) -> Result<Value, String> {
        send(self.0.get(parse_url(url)?), DOCUMENTS).await
    }

    /// Like [`IssuerClient::get`], with the current token of `credentials`.
    pub async fn get_as(&self, url: &str, credentials: &Credentials) -> Result<Value, String> {
        let token = credentials.auth_data().await;
        let token = token
            .map_err(|error| error.to_string())?
            .unwrap_or_default();
        let request = self.0.get(parse_url(url)?);
        send(
            request.bearer_auth(String::from_utf8_lossy(&token)),
            DOCUMENTS,
        )
        .await
    }

    /// Gets the issuer's discovery document.
    pub async fn discover(&self, issuer: &str) -> Result<Value, String> {
        let issuer = issuer.trim_end_matches('/');
        self.get(&format!("{issuer}/.well-known/openid-configuration"))
            .await
    }

    pub(crate) async fn post(&self, url: &str, form: &[(&str, &str)]) -> Result<Value, String> {
        send(self.0.post(parse_url(url)?).form(form), "application/json").await
    }
}

/// Whether `url` is an `https` URL; an error if it is not an `http` URL either.
pub fn is_https(url: &str) -> Result<bool, String> {
    Ok(parse_url(url)?.scheme() == "https")
}

fn parse_url(url: &str) -> Result<Url, String> {
    Url::parse(url)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or_else(|| "expected an http:// or https:// URL".to_owned())
}

async fn send(request: RequestBuilder, accepted: &str) -> Result<Value, String> {
    let request = request.header("Accept", accepted);
    let mut response = request.send().await.map_err(describe)?;
    let body = crate::http::body(&mut response, RESPONSE_BYTES_MAX).await;
    let body = body
        .map_err(describe)?
        .ok_or("the response is larger than 1 MiB")?;
    let document: Option<Value> = serde_json::from_slice(&body).ok();
    let status = response.status();
    if status.is_success() {
        return document.ok_or_else(|| "the response is not JSON".to_owned());
    }
    // Only the error code is quoted, because a description may repeat the request.
    let is_code = |code: &&str| {
        code.len() <= 40 && code.bytes().all(|it| it.is_ascii_lowercase() || it == b'_')
    };
    let code = document.as_ref().and_then(|it| it["error"].as_str());
    Err(match code.filter(is_code) {
        Some(code) => format!("HTTP {status} ({code})"),
        None => format!("HTTP {status}"),
    })
}

/// The error with its causes.
fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = Vec::from_iter(crate::http::causes(&error).map(ToString::to_string));
    causes.join(": ")
}
