//! Under which addresses clients reach this broker. Networks see it differently, so addresses have the names of
//! listeners, and a LOOKUP is answered with that of one.

use hulse_events::{BrokerError, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Longest name of a listener that an answer repeats, characters.
const NAME_MAX: usize = 256;

/// An address; at least one of the two is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceAddress {
    /// `pulsar://host:port`.
    pub url: Option<String>,
    /// The same under TLS, `pulsar+ssl://host:port`.
    pub url_tls: Option<String>,
}

impl ServiceAddress {
    /// Whether LOOKUP tells clients to keep to the address they used for the lookup. So it is for a loopback address,
    /// which means something else on every machine: clients in containers and behind forwarded ports get through.
    #[must_use]
    pub fn is_proxied(&self) -> bool {
        let url = self.url.as_ref().or(self.url_tls.as_ref());
        url.is_some_and(|url| is_loopback(url))
    }
}

/// The addresses by listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// For who asks for none and came by a port that has none.
    pub main: Arc<ServiceAddress>,
    /// `advertisedListeners`.
    pub named: BTreeMap<String, Arc<ServiceAddress>>,
    /// The listener of the port that a session's client came by (`bindAddresses`).
    pub port_listener: Option<String>,
}

impl Listeners {
    /// One address for all.
    #[must_use]
    pub fn single(address: ServiceAddress) -> Listeners {
        Listeners {
            main: Arc::new(address),
            named: BTreeMap::new(),
            port_listener: None,
        }
    }

    /// The address for who has not asked, if there is no doubt which one he means.
    pub(crate) fn unambiguous_address(&self) -> Option<&Arc<ServiceAddress>> {
        let is_unambiguous = self.port_listener.is_some() || self.named.len() <= 1;
        is_unambiguous.then(|| self.address("").ok())?
    }

    /// The address for who asks for that listener; `Expectation:` Go always asks, for one without a name.
    ///
    /// # Errors
    /// There is no such listener. The words are Pulsar's: C++ clients know them.
    pub fn address(&self, requested: &str) -> Result<&Arc<ServiceAddress>, BrokerError> {
        let requested = Some(requested).filter(|name| !name.trim().is_empty());
        let Some(name) = requested.or(self.port_listener.as_deref()) else {
            return Ok(&self.main);
        };
        self.named.get(name).ok_or_else(|| {
            let name: String = name.chars().take(NAME_MAX).collect();
            let text = format!("the broker do not have {name} listener");
            BrokerError::new(ErrorCode::ServiceNotReady, text)
        })
    }
}

/// Whether a service URL names the machine it is read on.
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
#[path = "listeners_tests.rs"]
mod tests;
