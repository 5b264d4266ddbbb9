//! The HTTP client for requests to other brokers.

use axum::body::Bytes;
use axum::http::header::CONTENT_TYPE;
use hulse_broker::handle::KeyedLimiter;
use hulse_util::credentials::Credentials;
use hulse_util::http::reqwest::{self, Client};
use hulse_util::http::root_cause;
use hulse_util::tls::Connector;
use hulse_util::tls::rustls::ClientConfig;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Each takes one of the other broker's HTTP connections.
const REQUESTS_PER_BROKER_MAX: usize = 16;

/// The same for each of the two lanes of transactions.
const CALLS_PER_BROKER_MAX: usize = 8;

/// Steady calls open no new connections.
const IDLE_CONNECTIONS_PER_BROKER_MAX: usize = 2 * CALLS_PER_BROKER_MAX;

/// Below the server's idle timeout, so that a request is not sent on a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub struct BrokerClient {
    tls: Connector,
    /// The broker's own, so a request must have been authorized before it is sent.
    credentials: Credentials,
    /// With the TLS configuration that it was built from.
    client: Mutex<Option<(Arc<ClientConfig>, Client)>>,
    /// By lane.
    limiters: [KeyedLimiter; 3],
}

/// Requests wait only for those in their own lane.
#[derive(Clone, Copy)]
pub enum Lane {
    Admin,
    /// The calls of transactions that clients wait for.
    Calls,
    /// The calls that wait for the disk.
    Commits,
}

/// Why a request has no result.
pub enum SendError {
    /// The broker did not receive it.
    NotSent(String),
    /// The broker may have executed it.
    NoResponse(String),
    /// The broker answered with an HTTP error, or the request or response is invalid.
    Failed(String),
}

impl BrokerClient {
    pub fn new(tls: Connector, credentials: Credentials) -> BrokerClient {
        BrokerClient {
            client: Mutex::default(),
            tls,
            credentials,
            limiters: [
                REQUESTS_PER_BROKER_MAX,
                CALLS_PER_BROKER_MAX,
                CALLS_PER_BROKER_MAX,
            ]
            .map(KeyedLimiter::new),
        }
    }

    /// The client for the current certificates.
    fn client(&self) -> reqwest::Result<Client> {
        let config = self.tls.config();
        let mut known = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, client)) = known.as_ref().filter(|(it, _)| Arc::ptr_eq(it, &config)) {
            return Ok(client.clone());
        }
        let client = hulse_util::http::builder(&config)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_BROKER_MAX)
            .build()?;
        *known = Some((config, client.clone()));
        Ok(client)
    }

    /// Posts JSON and returns the body of a successful response. The caller sets the time limit.
    pub async fn post(
        &self,
        url: &str,
        path: &str,
        json: Vec<u8>,
        lane: Lane,
    ) -> Result<Bytes, SendError> {
        let headers = self.credentials.http_headers().await;
        let headers =
            headers.map_err(|error| SendError::Failed(format!("cannot call {url}: {error}")))?;
        let failed = |error: reqwest::Error| {
            let cause = root_cause(&error);
            match () {
                () if error.is_builder() => {
                    SendError::Failed(format!("invalid broker URL {url}: {cause}"))
                }
                () if error.is_connect() => {
                    SendError::NotSent(format!("cannot connect to {url}: {cause}"))
                }
                () => SendError::NoResponse(format!("no response from {url}: {cause}")),
            }
        };
        let mut request = self.client().map_err(failed)?.post(format!("{url}{path}"));
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.header(CONTENT_TYPE, "application/json").body(json);
        let _permit = self.limiters[lane as usize].acquire(url).await;
        let mut response = request.send().await.map_err(failed)?;
        let body = hulse_util::http::body(&mut response, RESPONSE_BYTES_MAX).await;
        let too_large = || SendError::NoResponse(format!("the response of {url} is too large"));
        let body = body.map_err(failed)?.ok_or_else(too_large)?;
        if !response.status().is_success() {
            let (status, body) = (response.status(), String::from_utf8_lossy(&body));
            return Err(SendError::Failed(format!(
                "{url} answered {status}: {body}"
            )));
        }
        Ok(body.into())
    }
}
