//! Requests to a broker's HTTP API.

use crate::connection_options::ConnectionOptions;
use crate::endpoint::{BrokerOptions, find_web_url};
use crate::exit;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_connection::named_broker::{NamedBroker, is_local, split_port};
use hulse_util::credentials::Credentials;
use hulse_util::http::REDIRECTS_MAX;
use reqwest::header::{CONNECTION, CONTENT_TYPE, HeaderMap, UPGRADE};
use reqwest::{Method, RequestBuilder, Upgraded, Url};
use serde_json::Value;
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Runtime;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

const CONCURRENT_REQUESTS_MAX: usize = 32;

/// A failed request.
#[derive(Debug, Error)]
pub enum HttpError {
    #[error("'{0}' is not a valid broker HTTP URL; expected http://HOST:PORT or https://HOST:PORT")]
    Url(String),
    #[error("no response from {0}: {1}; is the broker running, and is this its webServicePort?")]
    Io(String, String),
    #[error("{0} redirects to {1}, which does not respond: {2}")]
    Redirect(String, String, String),
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Options(String),
    #[error("{0}")]
    Rejected(String),
}

impl HttpError {
    pub fn exit_code(&self) -> u8 {
        match self {
            HttpError::Url(_) | HttpError::Options(_) => exit::USAGE,
            HttpError::Io(..) | HttpError::Redirect(..) | HttpError::Unreachable(_) => {
                exit::UNAVAILABLE
            }
            HttpError::Rejected(_) => exit::FAILED,
        }
    }
}

/// A query may hold a token.
fn invalid_url(url: &str) -> HttpError {
    let before_query = url.split_once('?').map(|(it, _)| format!("{it}?…"));
    HttpError::Url(before_query.unwrap_or_else(|| url.to_owned()))
}

/// The status, headers and body of a response.
pub type HttpResponse = (u16, HeaderMap, Vec<u8>);

/// A client of one broker's web port.
pub struct WebClient {
    url: String,
    client: reqwest::Client,
    credentials: Credentials,
    named: NamedBroker,
}

/// The same, but blocking.
pub struct HttpClient {
    web: WebClient,
    runtime: Runtime,
}

pub fn runtime() -> Result<Runtime, HttpError> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    (builder.enable_all().build())
        .map_err(|error| HttpError::Rejected(format!("cannot start: {error}")))
}

impl HttpClient {
    /// A client of the broker that the options, the variables or a context name.
    pub fn of(broker: &BrokerOptions) -> Result<HttpClient, HttpError> {
        let (endpoint, runtime) = (broker.web().map_err(HttpError::Options)?, runtime()?);
        let url = runtime.block_on(find_web_url(&endpoint))?;
        let web = WebClient::new(&url, &endpoint.options)?;
        Ok(HttpClient { web, runtime })
    }

    pub fn url(&self) -> &str {
        &self.web.url
    }

    /// Sends one request. The body is JSON.
    pub fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<HttpResponse, HttpError> {
        self.runtime.block_on(self.web.request(method, path, body))
    }

    /// Requests all paths, some at a time.
    pub fn get_all(&self, paths: &[String]) -> Result<Vec<HttpResponse>, HttpError> {
        let requests = paths
            .iter()
            .map(|path| self.web.request(Method::GET, path, None));
        let responses = stream::iter(requests).buffered(CONCURRENT_REQUESTS_MAX);
        self.runtime.block_on(responses.try_collect())
    }
}

impl WebClient {
    /// Checks the URL and the options, without connecting.
    pub fn new(url: &str, options: &ConnectionOptions) -> Result<WebClient, HttpError> {
        let settings = options.settings(url).map_err(HttpError::Options)?;
        let base = url.trim_end_matches('/');
        let address = (base.strip_prefix("http://")).or(base.strip_prefix("https://"));
        if address.is_none_or(|address| address.contains('/')) {
            return Err(invalid_url(url));
        }
        let client = hulse_util::http::builder(&settings.tls.config()).timeout(REQUEST_TIMEOUT);
        let failed = |error| explain(url, &error);
        Ok(WebClient {
            url: url.to_owned(),
            client: client.build().map_err(failed)?,
            credentials: settings.credentials,
            named: NamedBroker::new(url, &settings.tls).map_err(failed)?,
        })
    }

    /// Fails if a `host:port` that the broker has given leads to another.
    pub async fn check(&self, address: &str) -> Result<(), HttpError> {
        let is_forwarded = is_local(address).await && self.is_forwarded().await;
        (self.named.check(address, is_forwarded).await).map_err(HttpError::Unreachable)
    }

    /// Whether no broker of the cluster has the URL's port. Apache Pulsar tells only so, and only a
    /// superuser.
    async fn is_forwarded(&self) -> bool {
        let brokers = async {
            let request = self
                .prepare(Method::GET, &self.target("/admin/v2/brokers"))
                .await;
            let body = request.ok()?.send().await.ok()?.bytes().await.ok()?;
            serde_json::from_slice::<Vec<String>>(&body).ok()
        };
        let port = split_port(&self.named.addresses()[0]).1;
        (brokers.await)
            .is_some_and(|all| !all.is_empty() && all.iter().all(|it| split_port(it).1 != port))
    }

    /// The binary protocol's URL of a broker behind this one.
    pub async fn service_url(&self) -> Result<String, HttpError> {
        let path = "/lookup/v2/topic/persistent/public/default/hulse";
        let (status, _, body) = self.request(Method::GET, path, None).await?;
        let found: Value = serde_json::from_slice(&body).unwrap_or_default();
        let field = if self.url.starts_with("https") {
            "brokerUrlTls"
        } else {
            "brokerUrl"
        };
        let Some((scheme, address)) = found[field].as_str().and_then(|it| it.split_once("://"))
        else {
            let url = &self.url;
            return Err(HttpError::Rejected(format!(
                "{url} answered a lookup with HTTP {status} and no {field}; give its pulsar:// URL"
            )));
        };
        self.check(address).await?;
        Ok(format!("{scheme}://{address}"))
    }

    /// A connection of the binary protocol through this port, which only Hulse offers.
    pub async fn upgrade(&self) -> Result<Upgraded, HttpError> {
        let request = self
            .prepare(Method::GET, &self.target("/hulse/connect"))
            .await?;
        let request = request
            .header(CONNECTION, "Upgrade")
            .header(UPGRADE, "pulsar");
        let failed = |error| explain(&self.url, &error);
        let response = request.send().await.map_err(failed)?;
        match response.status().as_u16() {
            101 => response.upgrade().await.map_err(failed),
            status => Err(HttpError::Rejected(format!(
                "the broker returned HTTP {status}"
            ))),
        }
    }

    fn target(&self, path: &str) -> String {
        format!("{}{path}", self.url.trim_end_matches('/'))
    }

    async fn prepare(&self, method: Method, target: &str) -> Result<RequestBuilder, HttpError> {
        let headers = self.credentials.http_headers().await;
        let headers = headers.map_err(|error| HttpError::Rejected(error.to_string()))?;
        // Hulse then asks a topic's owner itself, whose port this machine may not reach.
        let request = self
            .client
            .request(method, target)
            .header("X-Hulse-Forward", "true");
        Ok(
            (headers.into_iter()).fold(request, |request, (name, value)| {
                request.header(name, value)
            }),
        )
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<HttpResponse, HttpError> {
        let (url, mut redirect) = (self.url.as_str(), None::<Url>);
        for _ in 0..=REDIRECTS_MAX {
            let failed = |error: reqwest::Error| match &redirect {
                Some(to) => {
                    let origin = to.origin().ascii_serialization();
                    HttpError::Redirect(
                        url.to_owned(),
                        origin,
                        hulse_util::http::root_cause(&error),
                    )
                }
                None => explain(url, &error),
            };
            let target = redirect
                .as_ref()
                .map_or_else(|| self.target(path), Url::to_string);
            let mut request = self.prepare(method.clone(), &target).await?;
            if method != Method::GET {
                request = request.header(CONTENT_TYPE, "application/json");
                request = request.body(body.clone().unwrap_or_default());
            }
            let mut response = request.send().await.map_err(failed)?;
            let Some(next) =
                hulse_util::http::redirect_of(&response).map_err(HttpError::Rejected)?
            else {
                let body = hulse_util::http::body(&mut response, RESPONSE_BYTES_MAX).await;
                let too_large = format!("the response exceeds {RESPONSE_BYTES_MAX} bytes");
                let body = body
                    .map_err(failed)?
                    .ok_or(HttpError::Rejected(too_large))?;
                let headers = std::mem::take(response.headers_mut());
                return Ok((response.status().as_u16(), headers, body));
            };
            let (host, port) = (next.host_str(), next.port_or_known_default());
            let address = format!("{}:{}", host.unwrap_or_default(), port.unwrap_or_default());
            self.check(&address).await?;
            redirect = Some(next);
        }
        Err(HttpError::Rejected(format!(
            "{url} redirects more than {REDIRECTS_MAX} times"
        )))
    }
}

fn explain(url: &str, error: &reqwest::Error) -> HttpError {
    if error.is_builder() {
        invalid_url(url)
    } else if hulse_util::http::causes(error)
        .any(|it| it.downcast_ref().is_some_and(hyper::Error::is_parse))
    {
        HttpError::Rejected(format!("{url} does not speak HTTP"))
    } else {
        HttpError::Io(url.to_owned(), hulse_util::http::root_cause(error))
    }
}
