//! Parsing of hosts, `advertisedListeners` and `bindAddresses`.

use hulse_broker::{AdvertisedListener, BindAddress, BrokerSettings};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;

/// Validates a host name or IP address and strips IPv6 brackets. A port or scheme is invalid.
pub fn host(text: &str) -> Option<String> {
    let is_name = |name: &str| {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
        !name.is_empty() && name.chars().all(is_valid)
    };
    let bare = text
        .strip_prefix('[')
        .and_then(|t| t.strip_suffix(']'))
        .unwrap_or(text);
    let is_ipv6 = match bare.split_once('%') {
        Some((address, zone)) => address.parse::<Ipv6Addr>().is_ok() && is_name(zone),
        None => bare.parse::<Ipv6Addr>().is_ok(),
    };
    (is_ipv6 || is_name(text)).then(|| bare.to_owned())
}

/// A parsed `NAME:SCHEME://HOST:PORT`.
struct Address<'a> {
    listener: &'a str,
    scheme: String,
    /// The host as written, including any brackets.
    host: &'a str,
    port: u16,
}

impl Address<'_> {
    fn parse(text: &str) -> Option<Address<'_>> {
        let (listener, url) = text.split_once(':')?;
        let (scheme, authority) = url.trim().split_once("://")?;
        let authority = authority.strip_suffix('/').unwrap_or(authority);
        let (host, port) = authority.rsplit_once(':')?;
        let listener = listener.trim();
        let is_ipv6 = self::host(host)?.contains(':');
        let is_valid = !listener.is_empty() && (!is_ipv6 || host.starts_with('['));
        is_valid.then_some(Address {
            listener,
            scheme: scheme.to_ascii_lowercase(),
            host,
            port: port.parse().ok()?,
        })
    }
}

fn parts(text: &str) -> impl Iterator<Item = Option<Address<'_>>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    parts.map(Address::parse)
}

/// Parses `advertisedListeners`. Returns `None` if Pulsar would reject the value or an address
/// could never be reached.
pub fn parse_advertised(text: &str) -> Option<Vec<AdvertisedListener>> {
    let mut all: Vec<AdvertisedListener> = Vec::new();
    let mut owners = BTreeMap::new();
    for part in parts(text) {
        let part = part.filter(|part| part.port != 0)?;
        let owner = *owners
            .entry((part.host, part.port))
            .or_insert(part.listener);
        if owner != part.listener {
            return None;
        }
        let at = match all.iter().position(|one| one.name == part.listener) {
            Some(at) => at,
            None => {
                all.push(AdvertisedListener {
                    name: part.listener.to_owned(),
                    ..AdvertisedListener::default()
                });
                all.len() - 1
            }
        };
        let one = all.get_mut(at)?;
        let slot = match part.scheme.as_str() {
            "pulsar" => &mut one.binary,
            "pulsar+ssl" => &mut one.binary_tls,
            "http" => &mut one.web,
            "https" => &mut one.web_tls,
            _ => return None,
        };
        let url = format!("{}://{}:{}", part.scheme, part.host, part.port);
        if slot.replace(url).is_some() {
            return None;
        }
    }
    Some(all)
}

/// Parses `bindAddresses`.
pub fn parse_bind_addresses(text: &str) -> Option<Vec<BindAddress>> {
    let convert = |part: Option<Address<'_>>| {
        let part = part.filter(|part| ["pulsar", "pulsar+ssl"].contains(&&*part.scheme))?;
        Some(BindAddress {
            listener: part.listener.to_owned(),
            host: host(part.host)?,
            port: part.port,
            is_tls: part.scheme == "pulsar+ssl",
        })
    };
    parts(text).map(convert).collect()
}

fn is_advertised(settings: &BrokerSettings, name: &str) -> bool {
    let mut names = settings.advertised_listeners.iter().map(|one| &one.name);
    names.any(|known| known == name)
}

/// The internal listener's name, if listeners are advertised and it is not among them.
pub fn missing_listener(settings: &BrokerSettings) -> Option<&str> {
    let name = settings.internal_listener.as_deref()?;
    let has_others = !settings.advertised_listeners.is_empty();
    (has_others && !is_advertised(settings, name)).then_some(name)
}

/// Warnings about listeners that depend on a proxy or on client configuration.
pub fn warnings(settings: &BrokerSettings) -> Vec<String> {
    let mut warnings = Vec::new();
    let encrypted = settings.advertised_listeners.iter();
    let encrypted = encrypted.flat_map(|one| one.binary_tls.iter().chain(&one.web_tls));
    for url in encrypted.filter(|_| !super::tls::has_tls_port(settings)) {
        warnings.push(format!(
            "advertisedListeners sends clients to {url}: no TLS port is set, so a proxy \
             must terminate TLS there"
        ));
    }
    for address in &settings.bind_addresses {
        if !is_advertised(settings, &address.listener) {
            warnings.push(format!(
                "bindAddresses has a port for the listener {0}, which is not in \
                 advertisedListeners: clients of that port must name another listener in each \
                 lookup",
                address.listener
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests;
