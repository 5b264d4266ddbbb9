//! Keeps a command on the broker or cluster that its user has named.
//!
//! A broker advertises addresses as its own machine sees them. Through a container's port or a tunnel,
//! they can lead to another broker. So whenever this machine is one of the two ends, both are asked who
//! they are, with an `OPTIONS` request that Hulse answers on every port.

use hulse_util::http::reqwest::{self, Client, Method};
use std::net::UdpSocket;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// What a server says of itself. It is empty for Apache Pulsar, and has no id for an older Hulse.
#[derive(Clone, Debug, Default)]
pub struct Description {
    /// The same for all brokers of a cluster, and for no others.
    pub id: Option<String>,
    /// The ports that it listens on, by scheme.
    pub ports: Vec<(String, u16)>,
}

impl Description {
    /// The port of a scheme, such as `http`.
    #[must_use]
    pub fn port(&self, scheme: &str) -> Option<u16> {
        Some(self.ports.iter().find(|(it, _)| it == scheme)?.1)
    }

    fn listens_at(&self, address: &str) -> bool {
        self.ports
            .iter()
            .any(|(_, it)| Some(*it) == split_port(address).1)
    }
}

/// The broker of a URL.
#[derive(Debug)]
pub struct NamedBroker {
    url: String,
    scheme: &'static str,
    /// Its hosts, each with its port.
    addresses: Vec<String>,
    client: Client,
    /// The latest, which still holds for the rest of a cluster while the named broker is down.
    description: Mutex<Description>,
}

impl NamedBroker {
    /// `url` has any of Pulsar's four schemes, and may list several hosts.
    pub fn new(url: &str, tls: &hulse_util::tls::Connector) -> reqwest::Result<NamedBroker> {
        let (scheme, hosts) = url.split_once("://").unwrap_or(("pulsar", url));
        let (scheme, default_port) = match scheme {
            "http" => ("http", 80),
            "https" => ("https", 443),
            "pulsar+ssl" => ("https", 6651),
            _ => ("http", 6650),
        };
        let addresses = hosts.trim_end_matches('/').split(',').map(|host| {
            let (host, port) = split_port(host.trim());
            format!("{host}:{}", port.unwrap_or(default_port))
        });
        Ok(NamedBroker {
            url: url.to_owned(),
            scheme,
            addresses: addresses.collect(),
            client: hulse_util::http::builder(&tls.config())
                .timeout(DESCRIBE_TIMEOUT)
                .build()?,
            description: Mutex::default(),
        })
    }

    /// The `host:port` of each host of the URL.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Asks the server at a `host:port`. `None` if there is none.
    pub async fn describe(&self, address: &str) -> Option<Description> {
        let url = format!("{}://{address}", self.scheme);
        let response = match self.client.request(Method::OPTIONS, url).send().await {
            Ok(response) => response,
            Err(error) => return (!error.is_connect()).then(Description::default),
        };
        let header = |name| response.headers().get(name)?.to_str().ok();
        let ports = header("x-hulse-ports")
            .unwrap_or_default()
            .split(' ')
            .filter_map(|it| {
                let (scheme, port) = it.split_once('=')?;
                Some((scheme.to_owned(), port.parse().ok()?))
            });
        Some(Description {
            id: header("x-hulse-id").map(str::to_owned),
            ports: ports.collect(),
        })
    }

    /// Asks the hosts of the URL, until one answers.
    pub async fn describe_named(&self) -> Description {
        let known = || {
            self.description
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        for address in &self.addresses {
            if let Some(found) = self.describe(address).await {
                *known() = found;
                break;
            }
        }
        known().clone()
    }

    /// Checks a `host:port` that the broker has given. `is_forwarded` says whether the URL is known to
    /// have another port than the broker.
    ///
    /// # Errors
    /// From this machine, the address leads to another broker.
    pub async fn check(&self, address: &str, is_forwarded: bool) -> Result<(), String> {
        if self.addresses.iter().any(|it| it == address) {
            return Ok(());
        }
        let (is_named_local, is_target_local) =
            (is_local(&self.addresses[0]).await, is_local(address).await);
        if !is_named_local && !is_target_local {
            return Ok(());
        }
        let named = self.describe_named().await;
        // The caller's own attempt fails too, and says why.
        let Some(target) = self.describe(address).await else {
            return Ok(());
        };
        let is_forwarded = is_forwarded
            || !named.ports.is_empty() && !self.addresses.iter().any(|it| named.listens_at(it));
        let is_other = match (named.id, target.id) {
            (Some(named), Some(target)) => named != target,
            (Some(named), None) if named.starts_with(STANDALONE) => true,
            _ => is_target_local && (is_forwarded || !is_named_local),
        };
        match is_other {
            true => Err(format!(
                "{} advertises {address}, which from this machine does not lead to it or its cluster; name the port \
                 that does, or correct the broker's advertisedAddress or advertisedListeners",
                self.url
            )),
            false => Ok(()),
        }
    }

    /// The address to dial for a binary one that the broker has given. A standalone broker's own is
    /// replaced by the named one.
    ///
    /// # Errors
    /// As for [`NamedBroker::check`].
    pub async fn resolve(&self, address: &str) -> Result<String, String> {
        if self.addresses != [address] && is_local(&self.addresses[0]).await {
            let named = self.describe_named().await;
            if named.listens_at(address) && named.id.is_some_and(|it| it.starts_with(STANDALONE)) {
                return Ok(self.addresses[0].clone());
            }
        }
        self.check(address, false)
            .await
            .map(|()| address.to_owned())
    }
}

/// How the id of a standalone broker begins.
const STANDALONE: &str = "standalone-";

/// The host and the port of an address.
#[must_use]
pub fn split_port(address: &str) -> (&str, Option<u16>) {
    let split = address
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)));
    split.map_or((address, None), |(host, port)| (host, Some(port)))
}

/// Whether a `host:port` is on this machine, which can bind only its own addresses.
pub async fn is_local(address: &str) -> bool {
    let mut found = tokio::net::lookup_host(address).await.into_iter().flatten();
    found.any(|it| UdpSocket::bind((it.ip(), 0)).is_ok())
}
