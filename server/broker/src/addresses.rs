//! Advertised listeners and their bind addresses.

use crate::BrokerSettings;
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
    /// `pulsar+ssl://host:port` of a TLS-terminating proxy.
    pub binary_tls: Option<String>,
    /// `http://host:port`.
    pub web: Option<String>,
    /// `https://host:port` of a TLS-terminating proxy.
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
pub fn binary(settings: &BrokerSettings, fallback: String) -> Listeners {
    let mut listeners = Listeners::single(ServiceAddress {
        url: main_address(
            settings,
            |listener| listener.binary.as_ref(),
            Some(fallback),
        ),
        url_tls: main_address(settings, |listener| listener.binary_tls.as_ref(), None),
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

/// The advertised HTTP and HTTPS URLs. `fallback` applies if no listener has an HTTP URL.
pub fn web(settings: &BrokerSettings, fallback: String) -> (String, Option<String>) {
    let url = main_address(settings, |listener| listener.web.as_ref(), None).unwrap_or(fallback);
    (
        url,
        main_address(settings, |listener| listener.web_tls.as_ref(), None),
    )
}

#[cfg(test)]
#[path = "addresses_tests.rs"]
mod tests;
