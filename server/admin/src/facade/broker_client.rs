//! The HTTP client for requests to other brokers.

use super::keyed_limiter::KeyedLimiter;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::Request;
use axum::http::header::CONTENT_TYPE;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::time::Duration;

/// Each takes one of the other broker's HTTP connections.
const REQUESTS_PER_BROKER_MAX: usize = 16;

const IDLE_CONNECTIONS_PER_BROKER_MAX: usize = 4;

/// Below the server's idle timeout, so that a request is not sent on a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

pub struct BrokerClient {
    client: Client<HttpConnector, Body>,
    limiter: KeyedLimiter,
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
    pub fn new() -> BrokerClient {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_BROKER_MAX)
            .build(connector);
        let limiter = KeyedLimiter::new(REQUESTS_PER_BROKER_MAX);
        BrokerClient { client, limiter }
    }

    /// Posts JSON and returns the body of a successful response. The caller sets the time limit.
    pub async fn post(&self, url: &str, path: &str, json: Vec<u8>) -> Result<Bytes, SendError> {
        let request = Request::post(format!("{url}{path}"))
            .header(CONTENT_TYPE, "application/json")
            .body(Body::from(json))
            .map_err(|error| SendError::Failed(format!("invalid broker URL {url}: {error}")))?;
        let _permit = self.limiter.acquire(url).await;
        let response =
            self.client
                .request(request)
                .await
                .map_err(|error| match error.is_connect() {
                    true => SendError::NotSent(format!("cannot connect to {url}")),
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
