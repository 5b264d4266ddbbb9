//! Advertised listeners: the broker's named addresses for different networks. LOOKUP returns one of
//! them.

use hulse_events::{BrokerError, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum characters of a listener name echoed in an error.
const NAME_MAX: usize = 256;

/// A broker's service URLs. At least one is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceAddress {
    /// `pulsar://host:port`.
    pub url: Option<String>,
    /// `pulsar+ssl://host:port`.
    pub url_tls: Option<String>,
}

impl ServiceAddress {
    /// Whether LOOKUP sets `proxy_through_service_url`, so that clients keep the address they
    /// connected to. True for loopback addresses, which would not work from containers or through
    /// forwarded ports.
    #[must_use]
    pub fn is_proxied(&self) -> bool {
        let url = self.url.as_ref().or(self.url_tls.as_ref());
        url.is_some_and(|url| is_loopback(url))
    }
}

/// The addresses by listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// Used when neither the request nor the port selects a listener.
    pub main: Arc<ServiceAddress>,
    /// `advertisedListeners`.
    pub named: BTreeMap<String, Arc<ServiceAddress>>,
    /// The listener of the port that the client connected to (`bindAddresses`).
    pub port_listener: Option<String>,
}

impl Listeners {
    /// A single address for all clients.
    #[must_use]
    pub fn single(address: ServiceAddress) -> Listeners {
        Listeners {
            main: Arc::new(address),
            named: BTreeMap::new(),
            port_listener: None,
        }
    }

    /// The address for a client that has sent no LOOKUP, if only one can apply.
    pub(crate) fn unambiguous_address(&self) -> Option<&Arc<ServiceAddress>> {
        let is_unambiguous = self.port_listener.is_some() || self.named.len() <= 1;
        is_unambiguous.then(|| self.address("").ok())?
    }

    /// The address of the requested listener. `Expectation:` the Go client always sends a name,
    /// empty by default.
    ///
    /// # Errors
    ///
    /// The listener does not exist.
    pub fn address(&self, requested: &str) -> Result<&Arc<ServiceAddress>, BrokerError> {
        let Some(name) = self.selected(requested) else {
            return Ok(&self.main);
        };
        self.named.get(name).ok_or_else(|| no_such_listener(name))
    }

    /// The listener that the request or else the port selects.
    #[must_use]
    pub fn selected<'a>(&'a self, requested: &'a str) -> Option<&'a str> {
        let requested = Some(requested).filter(|name| !name.trim().is_empty());
        requested.or(self.port_listener.as_deref())
    }
}

/// The error for a listener that a broker does not have. The message is Pulsar's, because C++
/// clients match on it.
#[must_use]
pub fn no_such_listener(name: &str) -> BrokerError {
    let name: String = name.chars().take(NAME_MAX).collect();
    let text = format!("the broker do not have {name} listener");
    BrokerError::new(ErrorCode::ServiceNotReady, text)
}

fn is_loopback(url: &str) -> bool {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed
            .split_once(']')
            .map_or(bracketed, |(host, _)| host),
        None => authority
            .split_once(':')
            .map_or(authority, |(host, _)| host),
    };
    match host.parse::<std::net::IpAddr>() {
        Ok(address) => address.is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests;
