//! Under which addresses this broker is reached, by the names of listeners, and the ports that belong to them.

use crate::BrokerSettings;
use hulse_session::{Listeners, ServiceAddress};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The addresses of a listener, as URLs. What they mean is the affair of whoever forwards them to our ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// Its name.
    pub name: String,
    /// `pulsar://host:port`.
    pub binary: Option<String>,
    /// `pulsar+ssl://host:port`: a proxy's.
    pub binary_tls: Option<String>,
    /// `http://host:port`.
    pub web: Option<String>,
    /// `https://host:port`: a proxy's.
    pub web_tls: Option<String>,
}

/// A port of the binary protocol whose clients belong to a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindAddress {
    /// The listener's name.
    pub listener: String,
    /// Name or address of the interface.
    pub host: String,
    /// The port; 0: any free one.
    pub port: u16,
}

/// The address of who asks for no listener: the internal one's, or else the first there is, or else `own`, which is made
/// of `advertisedAddress` and a port.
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

/// Where clients find the binary protocol. `own`: where they do without any listeners.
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

/// Where clients find the pages, without and with TLS. `own`: where they do without any listeners.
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
