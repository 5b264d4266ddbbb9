//! Which broker a command talks to: the URL and the credentials from options, variables and contexts.

use crate::connection_options::{ConnectionOptions, variable};
use crate::context::{BROKER_URL, Context, WEB_URL};
use crate::http_client::HttpClient;
use clap::Args;
use hulse_connection::ConnectionSettings;

pub const DEFAULT_URL: &str = "pulsar://localhost:6650";

const DEFAULT_WEB_URL: &str = "http://localhost:8080";

/// Pulsar's binary scheme and port, and the HTTP scheme and port that go with them.
const STANDARD_PORTS: [[&str; 4]; 2] = [
    ["pulsar://", ":6650", "http://", ":8080"],
    ["pulsar+ssl://", ":6651", "https://", ":8443"],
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
    /// For the REST API. The URL is still a binary one if only the broker can tell its HTTP port.
    pub fn web(&self) -> Result<Endpoint, String> {
        self.resolve([WEB_URL, BROKER_URL], DEFAULT_WEB_URL, web_url)
    }

    /// For producers and consumers, which can also look topics up over HTTP.
    pub fn service(&self) -> Result<Endpoint, String> {
        self.resolve([BROKER_URL, WEB_URL], DEFAULT_URL, str::to_owned)
    }

    /// `keys` are the context's URLs, the preferred one first.
    fn resolve(
        &self,
        keys: [&str; 2],
        default: &str,
        convert: fn(&str) -> String,
    ) -> Result<Endpoint, String> {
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
        let saved = keys
            .iter()
            .chain(&["serviceUrl"])
            .find_map(|key| context.get(key));
        let url = convert(other.as_deref().or(saved).unwrap_or(default));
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
    let settings = endpoint.options.settings(&endpoint.url)?;
    if !is_http(&endpoint.url) {
        return Ok((endpoint.url, settings));
    }
    let client = HttpClient::new(&endpoint.url, &endpoint.options);
    let url = client.and_then(|client| client.service_url());
    Ok((url.map_err(|error| error.to_string())?, settings))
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

/// The HTTP URL for a standard binary port, or else the URL itself. Guessing for another port could
/// send a deletion to the wrong broker of that host.
fn web_url(url: &str) -> String {
    let convert = |[scheme, port, web_scheme, web_port]: [&str; 4]| {
        let address = url.trim_end_matches('/').strip_prefix(scheme)?;
        let host = address.strip_suffix(port).unwrap_or(address);
        let has_port = host.rsplit(']').next().is_some_and(|it| it.contains(':'));
        (!has_port && !host.contains(',')).then(|| format!("{web_scheme}{host}{web_port}"))
    };
    let converted = STANDARD_PORTS.into_iter().find_map(convert);
    converted.unwrap_or_else(|| url.to_owned())
}

/// Asks the broker behind a binary URL for its HTTP port, which Hulse tells. `ask` sends `OPTIONS` to
/// a URL, and returns the header with the ports. Any other URL stays as it is.
pub fn discover_web_url(
    url: &str,
    ask: impl FnOnce(&str) -> Option<String>,
) -> Result<String, String> {
    let is_its = |[scheme, ..]: &[&str; 4]| url.starts_with(scheme);
    let Some([scheme, _, web_scheme, _]) = STANDARD_PORTS.into_iter().find(is_its) else {
        return Ok(url.to_owned());
    };
    let discover = || {
        let address = url[scheme.len()..].trim_end_matches('/');
        let (host, port) = address
            .rsplit_once(':')
            .filter(|_| !address.contains(','))?;
        let ports = ask(&format!("{web_scheme}{address}"))?;
        let port_of = |scheme: &str| {
            let mut all = ports.split(' ').filter_map(|it| it.split_once('='));
            let found = all.find(|(name, _)| *name == scheme.trim_end_matches("://"));
            found.and_then(|(_, port)| port.parse::<u16>().ok())
        };
        // Behind a port mapping, its HTTP port may belong to another broker here.
        (port_of(scheme)? == port.parse::<u16>().ok()?).then_some(())?;
        Some(format!("{web_scheme}{host}:{}", port_of(web_scheme)?))
    };
    discover().ok_or_else(|| {
        format!(
            "the HTTP port of '{url}' is unknown, since no Hulse broker has this port as its own; \
             expected {web_scheme}HOST:PORT, or a context with both URLs (`hulse contexts save`)"
        )
    })
}

#[cfg(test)]
mod tests;
