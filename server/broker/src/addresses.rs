//! Advertised listeners and their bind addresses.

use crate::BrokerSettings;
use hulse_ownership::BrokerAddress;
use hulse_session::{Listeners, ServiceAddress};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The URLs advertised for one listener. The operator is responsible for routing them to the
/// broker's ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// The listener name.
    pub name: String,
    /// `pulsar://host:port`.
    pub binary: Option<String>,
    /// `pulsar+ssl://host:port`.
    pub binary_tls: Option<String>,
    /// `http://host:port`.
    pub web: Option<String>,
    /// `https://host:port`.
    pub web_tls: Option<String>,
}

/// A binary protocol port associated with a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindAddress {
    /// The listener's name.
    pub listener: String,
    /// Name or address of the interface.
    pub host: String,
    /// The port; 0 picks a free one.
    pub port: u16,
    /// Whether the port uses TLS.
    pub is_tls: bool,
}

/// The URLs of one service of a broker or a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Urls {
    /// The URL without TLS.
    pub plain: Option<String>,
    /// The URL with TLS.
    pub tls: Option<String>,
}

impl Urls {
    /// The HTTP and HTTPS URLs.
    pub fn web_of(broker: &BrokerAddress) -> Urls {
        Urls {
            plain: broker.web_url.clone(),
            tls: broker.web_url_tls.clone(),
        }
    }

    /// The binary protocol's URLs.
    pub fn binary_of(broker: &BrokerAddress) -> Urls {
        Urls {
            plain: broker.binary_url.clone(),
            tls: broker.binary_url_tls.clone(),
        }
    }

    /// The URL for a client. One that needs TLS never gets the plain URL; any other prefers it.
    pub fn select(&self, needs_tls: bool) -> Option<&str> {
        let plain = self.plain.as_deref().filter(|_| !needs_tls);
        plain.or(self.tls.as_deref())
    }
}

/// The address for clients that specify no listener: the internal listener's, else the first
/// available, else `fallback` (`advertisedAddress` and a port).
fn main_address(
    settings: &BrokerSettings,
    select: fn(&AdvertisedListener) -> Option<&String>,
    fallback: Option<String>,
) -> Option<String> {
    let all = &settings.advertised_listeners;
    let is_internal = |listener: &&AdvertisedListener| {
        Some(&listener.name) == settings.internal_listener.as_ref()
    };
    let internal = all.iter().find(is_internal).and_then(select);
    let found = internal.or_else(|| all.iter().find_map(select));
    found.cloned().or(fallback)
}

/// The advertised binary protocol addresses. `fallback` applies if no listener has one.
pub fn binary(settings: &BrokerSettings, fallback: Urls) -> Listeners {
    let mut listeners = Listeners::single(ServiceAddress {
        url: main_address(
            settings,
            |listener| listener.binary.as_ref(),
            fallback.plain,
        ),
        url_tls: main_address(
            settings,
            |listener| listener.binary_tls.as_ref(),
            fallback.tls,
        ),
    });
    let named = settings.advertised_listeners.iter();
    let named = named.filter(|listener| listener.binary.is_some() || listener.binary_tls.is_some());
    listeners.named = named
        .map(|listener| {
            let address = ServiceAddress {
                url: listener.binary.clone(),
                url_tls: listener.binary_tls.clone(),
            };
            (listener.name.clone(), Arc::new(address))
        })
        .collect::<BTreeMap<_, _>>();
    listeners
}

/// The advertised HTTP and HTTPS URLs. `fallback` applies if no listener has one.
pub fn web(settings: &BrokerSettings, fallback: Urls) -> Urls {
    Urls {
        plain: main_address(settings, |listener| listener.web.as_ref(), fallback.plain),
        tls: main_address(settings, |listener| listener.web_tls.as_ref(), fallback.tls),
    }
}

/// The headers with which every port answers `OPTIONS`, since the binary protocol has no field for
/// them. By the ports, a command finds the REST API of a `pulsar://` URL. By the id, it tells whether an
/// address leads to the broker or cluster that its user has named.
pub fn description(urls: [&Urls; 2], id: String) -> [(&'static str, String); 2] {
    let port = |url: &String| {
        let (scheme, port) = (url.split_once(':')?.0, url.rsplit_once(':')?.1);
        Some(format!("{scheme}={port}"))
    };
    let urls = urls
        .into_iter()
        .flat_map(|it| it.plain.iter().chain(&it.tls));
    let ports = Vec::from_iter(urls.filter_map(port)).join(" ");
    [("x-hulse-ports", ports), ("x-hulse-id", id)]
}

/// The response of a binary port.
pub fn options_response(description: &[(&str, String)]) -> String {
    let headers = description
        .iter()
        .map(|(name, value)| format!("{name}: {value}\r\n"));
    let headers = String::from_iter(headers);
    format!("HTTP/1.1 204 No Content\r\n{headers}Connection: close\r\n\r\n")
}

#[cfg(test)]
mod tests;
