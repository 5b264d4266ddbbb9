//! Which broker a command talks to: the URL and the credentials from options, variables and contexts.

use crate::connection_options::{ConnectionOptions, variable};
use crate::context::{BROKER_URL, Context, WEB_URL};
use crate::http_client::{HttpError, WebClient, runtime};
use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hulse_connection::ConnectionSettings;
use hulse_connection::named_broker::{NamedBroker, is_local, split_port};

pub const DEFAULT_URL: &str = "pulsar://localhost:6650";

const DEFAULT_WEB_URL: &str = "http://localhost:8080";

/// Pulsar's binary scheme and port, and the HTTP scheme and port that go with them.
const STANDARD_PORTS: [[(&str, u16); 2]; 2] = [
    [("pulsar", 6650), ("http", 8080)],
    [("pulsar+ssl", 6651), ("https", 8443)],
];

/// A broker and how to connect to it.
#[derive(Args)]
pub struct BrokerOptions {
    /// The broker, as pulsar://HOST:PORT or http://HOST:PORT [default: the context's, or localhost]
    /// [env: HULSE_URL]
    #[arg(long, value_name = "URL", global = true)]
    pub url: Option<String>,
    #[command(flatten)]
    pub connection: ConnectionOptions,
}

/// A URL, and the options with what a context adds to them.
pub struct Endpoint {
    pub url: String,
    pub options: ConnectionOptions,
}

impl BrokerOptions {
    /// For the REST API. The URL may be a binary one: see `find_web_url`.
    pub fn web(&self) -> Result<Endpoint, String> {
        self.resolve([WEB_URL, BROKER_URL], DEFAULT_WEB_URL)
    }

    /// For producers and consumers, which can also look topics up over HTTP.
    pub fn service(&self) -> Result<Endpoint, String> {
        self.resolve([BROKER_URL, WEB_URL], DEFAULT_URL)
    }

    /// `keys` are the context's URLs, the preferred one first.
    fn resolve(&self, keys: [&str; 2], default: &str) -> Result<Endpoint, String> {
        let is_named = self.connection.names_context();
        let given = self.url.clone();
        let given = given.or_else(|| variable("HULSE_URL").filter(|_| !is_named));
        let mut context = self.connection.context()?;
        let is_saved = |url: &str| keys.iter().any(|key| is_same(context.get(key), url));
        let other = given.filter(|url| !is_saved(url));
        // The credentials of one broker must not reach another by default.
        if other.is_some() && !is_named {
            context = Context::default();
        }
        let url = match other {
            Some(url) => url,
            None => context.required_url(keys, default)?.to_owned(),
        };
        let options = self.connection.with_defaults(&context, &url);
        Ok(Endpoint { url, options })
    }
}

/// The binary URL and settings of a tool that connects to exactly one broker. It uses a context only
/// if an option names it, because a proxy lends its credentials to its clients.
pub fn direct(
    url: &str,
    connection: &ConnectionOptions,
) -> Result<(String, ConnectionSettings), String> {
    let mut endpoint = Endpoint {
        url: url.to_owned(),
        options: connection.clone(),
    };
    if connection.names_context() {
        let url = Some(endpoint.url).filter(|url| url != DEFAULT_URL);
        let connection = endpoint.options;
        endpoint = BrokerOptions { url, connection }.service()?;
    }
    let (mut settings, mut url) = (endpoint.options.settings(&endpoint.url)?, endpoint.url);
    if is_http(&url) {
        let find = || runtime()?.block_on(WebClient::new(&url, &endpoint.options)?.service_url());
        url = find().map_err(|error| error.to_string())?;
    }
    let named = NamedBroker::new(&url, &settings.tls).map_err(|error| error.to_string())?;
    settings.named = Some(named.into());
    Ok((url, settings))
}

pub fn is_http(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

pub fn is_tls(url: &str) -> bool {
    url.starts_with("pulsar+ssl://") || url.starts_with("https://")
}

fn is_same(saved: Option<&str>, url: &str) -> bool {
    saved.is_some_and(|saved| saved.trim_end_matches('/') == url.trim_end_matches('/'))
}

/// The URL of the host that answers first, if the URL lists several. They are asked at once, since a
/// machine that is gone does not even refuse.
async fn choose_host(Endpoint { url, options }: &Endpoint) -> Result<String, HttpError> {
    let Some((scheme, hosts)) = url.split_once("://") else {
        return Ok(url.clone());
    };
    let is_list = hosts.contains(',') && !hosts.trim_end_matches('/').contains(['/', '?', '@']);
    if !is_list {
        return Ok(url.clone());
    }
    let tls = options.settings(url).map_err(HttpError::Options)?.tls;
    let named = &NamedBroker::new(url, &tls).map_err(|_| HttpError::Url(url.clone()))?;
    let mut answers = FuturesUnordered::new();
    for address in named.addresses() {
        answers.push(async move { (address, named.describe(address).await) });
    }
    // Apache Pulsar describes itself as little as a host that times out, so it is the second choice.
    let mut undescribed = None;
    while let Some((address, description)) = answers.next().await {
        match description {
            Some(description) if description.id.is_some() => {
                return Ok(format!("{scheme}://{address}"));
            }
            Some(_) => undescribed = undescribed.or(Some(address)),
            None => {}
        }
    }
    // If none answers, the request to the first one says why.
    let address = undescribed.unwrap_or(&named.addresses()[0]);
    Ok(format!("{scheme}://{address}"))
}

/// The HTTP URL of one broker of the endpoint. For a binary URL it is that of the broker behind it. A
/// wrong guess could send a deletion to another broker of that host.
pub async fn find_web_url(endpoint: &Endpoint) -> Result<String, HttpError> {
    let (url, options) = (&choose_host(endpoint).await?, &endpoint.options);
    let is_its = |[(scheme, _), _]: &[(&str, u16); 2]| url.starts_with(&format!("{scheme}://"));
    let Some([(scheme, standard), (web_scheme, web_standard)]) =
        STANDARD_PORTS.into_iter().find(is_its)
    else {
        return Ok(url.clone());
    };
    let unknown = || {
        HttpError::Options(format!(
            "the HTTP port of '{url}' is unknown, since no Hulse broker has this port as its own; \
             expected {web_scheme}://HOST:PORT, or a context with both URLs (`hulse contexts save`)"
        ))
    };
    let tls = options.settings(url).map_err(HttpError::Options)?.tls;
    let named = NamedBroker::new(url, &tls).map_err(|_| unknown())?;
    let [address] = named.addresses() else {
        return Err(unknown());
    };
    let (host, port) = split_port(address);
    let usual = (port == Some(standard)).then_some(web_standard);
    let id_at = async |port| named.describe(&format!("{host}:{port}")).await?.id;
    let found = match (named.describe(address).await, usual) {
        (Some(it), _) if it.id.is_some() => {
            let mut found = None;
            for port in it.port(web_scheme).into_iter().chain([web_standard]) {
                if found.is_none() && id_at(port).await == it.id {
                    found = Some(port);
                }
            }
            found
        }
        // An older release. Behind a port mapping, its HTTP port may belong to another broker here.
        (Some(it), _) if !it.ports.is_empty() => {
            it.port(web_scheme).filter(|_| it.port(scheme) == port)
        }
        // Apache Pulsar has the binary port, and Hulse the other.
        (Some(_), Some(usual)) if is_local(address).await && id_at(usual).await.is_some() => None,
        (None, None) => {
            let text = format!("cannot reach the broker at {address}; is it running?");
            return Err(HttpError::Unreachable(text));
        }
        (_, usual) => usual,
    };
    Ok(format!(
        "{web_scheme}://{host}:{}",
        found.ok_or_else(unknown)?
    ))
}
