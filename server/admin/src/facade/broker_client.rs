//! The HTTP client for requests to other brokers.

use super::keyed_limiter::KeyedLimiter;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::Request;
use axum::http::header::CONTENT_TYPE;
use hulse_credentials::Credentials;
use hulse_tls::Connector;
use hulse_tls::rustls::ClientConfig;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::error::Error;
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

type HttpClient = Client<HttpsConnector<HttpConnector>, Body>;

pub struct BrokerClient {
    tls: Connector,
    /// The broker's own, so a request must have been authorized before it is sent.
    credentials: Credentials,
    /// With the TLS configuration that it was built from.
    client: Mutex<(Arc<ClientConfig>, HttpClient)>,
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

fn http_client(tls: Arc<ClientConfig>) -> (Arc<ClientConfig>, HttpClient) {
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_nodelay(true);
    connector.enforce_http(false);
    let client = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_BROKER_MAX)
        .build(HttpsConnector::from((connector, Arc::clone(&tls))));
    (tls, client)
}

impl BrokerClient {
    pub fn new(tls: Connector, credentials: Credentials) -> BrokerClient {
        BrokerClient {
            client: Mutex::new(http_client(tls.config())),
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
    fn client(&self) -> HttpClient {
        let config = self.tls.config();
        let mut client = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(&client.0, &config) {
            *client = http_client(config);
        }
        client.1.clone()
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
        let request = Request::post(format!("{url}{path}"));
        let request = headers
            .into_iter()
            .fold(request, |request, (name, value)| {
                request.header(name, value)
            })
            .header(CONTENT_TYPE, "application/json")
            .body(Body::from(json))
            .map_err(|error| SendError::Failed(format!("invalid broker URL {url}: {error}")))?;
        let _permit = self.limiters[lane as usize].acquire(url).await;
        let response =
            self.client()
                .request(request)
                .await
                .map_err(|error| match error.is_connect() {
                    true => SendError::NotSent({
                        let cause = error.source().map(|cause| format!(": {cause}"));
                        format!("cannot connect to {url}{}", cause.unwrap_or_default())
                    }),
                    false => SendError::NoResponse(format!("no response from {url}: {error}")),
                })?;
        let (head, body) = response.into_parts();
        let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX)
            .await
            .map_err(|error| {
                SendError::NoResponse(format!("cannot read the response of {url}: {error}"))
            })?;
        if !head.status.is_success() {
            let (status, body) = (head.status, String::from_utf8_lossy(&body));
            return Err(SendError::Failed(format!(
                "{url} answered {status}: {body}"
            )));
        }
        Ok(body)
    }
}
