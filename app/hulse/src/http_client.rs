//! Requests to a broker's HTTP API.

use crate::connection_options::ConnectionOptions;
use crate::endpoint::{BrokerOptions, discover_web_url};
use crate::exit;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_credentials::Credentials;
use hulse_model::name::url_encode;
use hulse_model::{NameError, TopicName};
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, LOCATION};
use reqwest::redirect::Policy;
use serde_json::Value;
use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Runtime;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

const REDIRECTS_MAX: usize = 10;

const CONCURRENT_REQUESTS_MAX: usize = 32;

/// A failed request.
#[derive(Debug, Error)]
pub enum HttpError {
    #[error("{0}")]
    Topic(#[from] NameError),
    #[error("'{0}' is not a valid broker HTTP URL; expected http://HOST:PORT or https://HOST:PORT")]
    Url(String),
    #[error("no response from {0}: {1}; is the broker running, and is this its webServicePort?")]
    Io(String, String),
    #[error("{0}")]
    Options(String),
    #[error("{0}")]
    Rejected(String),
}

/// A query may hold a token.
fn invalid_url(url: &str) -> HttpError {
    let before_query = url.split_once('?').map(|(it, _)| format!("{it}?…"));
    HttpError::Url(before_query.unwrap_or_else(|| url.to_owned()))
}

/// Prints the lines or the error and returns the exit code.
pub fn print(lines: Result<Vec<String>, HttpError>) -> ExitCode {
    match lines {
        Ok(lines) => exit::print_lines(&lines),
        Err(error @ (HttpError::Topic(_) | HttpError::Url(_) | HttpError::Options(_))) => {
            exit::with_error(exit::USAGE, &error)
        }
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

/// Queries an endpoint under `/hulse/` for a topic and returns its JSON array.
pub fn query_topic(
    broker: &BrokerOptions,
    endpoint: &str,
    topic: &TopicName,
    query: &[(&str, &Option<String>)],
) -> Result<Vec<Value>, HttpError> {
    let local = topic.to_string();
    let (domain, rest) = local.split_once("://").unwrap_or(("persistent", &local));
    let mut parts = rest.splitn(3, '/');
    let mut part = || parts.next().map(url_encode).unwrap_or_default();
    let mut path = format!(
        "/hulse/{endpoint}/{domain}/{}/{}/{}?",
        part(),
        part(),
        part()
    );
    for (name, value) in query {
        if let Some(value) = value {
            path += &format!("{name}={}&", url_encode(value));
        }
    }
    let (status, _, body) = HttpClient::of(broker)?.send(Method::GET, &path, None)?;
    match serde_json::from_slice(&body).unwrap_or_default() {
        Value::Array(all) => Ok(all),
        other => {
            let reason = other.get("reason").and_then(Value::as_str);
            let text = reason.map_or_else(
                || match status {
                    404 => format!("the broker returned HTTP 404; `hulse {endpoint}` needs Hulse"),
                    _ => format!("the broker returned HTTP {status}"),
                },
                str::to_owned,
            );
            Err(HttpError::Rejected(text))
        }
    }
}

/// The status, headers and body of a response.
pub type HttpResponse = (u16, HeaderMap, Vec<u8>);

/// A blocking client of one broker.
pub struct HttpClient {
    url: String,
    client: reqwest::Client,
    credentials: Credentials,
    runtime: Runtime,
}

impl HttpClient {
    /// A client of the broker that the options, the variables or a context name.
    pub fn of(broker: &BrokerOptions) -> Result<HttpClient, HttpError> {
        let endpoint = broker.web().map_err(HttpError::Options)?;
        let url = discover_web_url(&endpoint.url, |url| {
            let client = HttpClient::new(url, &endpoint.options).ok()?;
            let request = client.client.request(Method::OPTIONS, url);
            let response = client.runtime.block_on(async { request.send().await });
            let ports = response.ok()?.headers().get("x-hulse-ports")?.clone();
            ports.to_str().ok().map(str::to_owned)
        });
        HttpClient::new(&url.map_err(HttpError::Options)?, &endpoint.options)
    }

    /// Checks the URL and the options, without connecting.
    pub fn new(url: &str, options: &ConnectionOptions) -> Result<HttpClient, HttpError> {
        let settings = options.settings(url).map_err(HttpError::Options)?;
        let base = url.trim_end_matches('/');
        let address = base
            .strip_prefix("http://")
            .or(base.strip_prefix("https://"));
        if address.is_none_or(|address| address.contains('/')) {
            return Err(invalid_url(url));
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime =
            runtime.map_err(|error| HttpError::Rejected(format!("cannot start: {error}")))?;
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(Arc::unwrap_or_clone(settings.tls.config()))
            // The binary protocol ignores `http_proxy`, so requests to the same broker do too.
            .no_proxy()
            // The built-in policy drops the credentials when a broker redirects to another.
            .redirect(Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map_err(|error| explain(url, &error))?;
        Ok(HttpClient {
            url: url.to_owned(),
            client,
            credentials: settings.credentials,
            runtime,
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// The binary protocol's URL of a broker behind this one.
    pub fn service_url(&self) -> Result<String, HttpError> {
        let path = "/lookup/v2/topic/persistent/public/default/hulse";
        let (status, _, body) = self.send(Method::GET, path, None)?;
        let found: Value = serde_json::from_slice(&body).unwrap_or_default();
        let field = if self.url.starts_with("https") {
            "brokerUrlTls"
        } else {
            "brokerUrl"
        };
        found[field].as_str().map(str::to_owned).ok_or_else(|| {
            let url = &self.url;
            HttpError::Rejected(format!(
                "{url} answered a lookup with HTTP {status} and no {field}; give its pulsar:// URL"
            ))
        })
    }

    /// Sends one request. The body is JSON.
    pub fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<HttpResponse, HttpError> {
        self.runtime.block_on(self.request(method, path, body))
    }

    /// Requests all paths, some at a time.
    pub fn get_all(&self, paths: &[String]) -> Result<Vec<HttpResponse>, HttpError> {
        let requests = paths
            .iter()
            .map(|path| self.request(Method::GET, path, None));
        let responses = stream::iter(requests).buffered(CONCURRENT_REQUESTS_MAX);
        self.runtime.block_on(responses.try_collect())
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<HttpResponse, HttpError> {
        let url = self.url.as_str();
        let failed = |error| explain(url, &error);
        let headers = self.credentials.http_headers().await;
        let headers = headers.map_err(|error| HttpError::Rejected(error.to_string()))?;
        let mut target = format!("{}{path}", url.trim_end_matches('/'));
        for _ in 0..REDIRECTS_MAX {
            let mut request = self.client.request(method.clone(), &target);
            if method != Method::GET {
                request = request.header(CONTENT_TYPE, "application/json");
                request = request.body(body.clone().unwrap_or_default());
            }
            for (name, value) in &headers {
                request = request.header(*name, value);
            }
            let mut response = request.send().await.map_err(failed)?;
            let location = response.headers().get(LOCATION);
            let location =
                location.and_then(|location| response.url().join(location.to_str().ok()?).ok());
            if let Some(next) = location.filter(|_| response.status().is_redirection()) {
                if response.url().scheme() == "https" && next.scheme() != "https" {
                    return Err(HttpError::Rejected(format!(
                        "{url} redirects to {next}, without TLS"
                    )));
                }
                target = next.into();
                continue;
            }
            let mut body = Vec::new();
            while let Some(chunk) = response.chunk().await.map_err(failed)? {
                body.extend_from_slice(&chunk);
                if body.len() > RESPONSE_BYTES_MAX {
                    return Err(HttpError::Rejected(format!(
                        "the response exceeds {RESPONSE_BYTES_MAX} bytes"
                    )));
                }
            }
            let headers = std::mem::take(response.headers_mut());
            return Ok((response.status().as_u16(), headers, body));
        }
        Err(HttpError::Rejected(format!(
            "{url} redirects more than {REDIRECTS_MAX} times"
        )))
    }
}

fn explain(url: &str, error: &reqwest::Error) -> HttpError {
    let causes = || std::iter::successors(Some::<&dyn Error>(error), |&error| error.source());
    if error.is_builder() {
        invalid_url(url)
    } else if causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse)) {
        HttpError::Rejected(format!("{url} does not speak HTTP"))
    } else {
        HttpError::Io(url.to_owned(), causes().last().unwrap_or(error).to_string())
    }
}
