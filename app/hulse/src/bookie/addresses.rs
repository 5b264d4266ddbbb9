//! A bookie's id and addresses, derived as BookKeeper derives them.

use crate::config::bookie::NetworkSettings;
use hulse_auto_recovery::bookies::is_valid_id;
use hulse_bookkeeper_wire::registration::Address;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};

/// Where a bookie listens, and what it tells its clients.
#[derive(Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The id by which ledgers name the bookie.
    pub id: String,
    /// The address in its registration.
    pub advertised: Address,
    /// The host and port of the bookie's protocol.
    pub listen: (String, u16),
    /// Those of HTTP.
    pub http: Option<(String, u16)>,
}

impl Addresses {
    /// Looks up the interface and the host name where the settings ask for them.
    pub fn find(settings: &NetworkSettings) -> Result<Addresses, String> {
        let interface = settings.interface.as_deref().map(interface_address);
        let bound = settings.bind.or(interface.transpose()?);
        let host = match &settings.advertised {
            Some(host) => host.trim_matches(['[', ']']).to_owned(),
            None => own_host(settings, bound.filter(|address| !address.is_unspecified()))?,
        };
        let port = settings.port;
        let advertised = Address { host, port };
        if !is_valid_id(&advertised.host) {
            let host = &advertised.host;
            return Err(format!(
                "advertisedAddress: {host:?} is not a host name or an IP address"
            ));
        }
        let bound = bound.unwrap_or(Ipv4Addr::UNSPECIFIED.into()).to_string();
        let http = settings.http.clone();
        Ok(Addresses {
            id: (settings.id.clone()).unwrap_or_else(|| advertised.to_string()),
            advertised,
            http: http.map(|(host, port)| (host.unwrap_or_else(|| bound.clone()), port)),
            listen: (bound, port),
        })
    }
}

fn interface_address(name: &str) -> Result<IpAddr, String> {
    let all = if_addrs::get_if_addrs().map_err(|error| format!("listeningInterface: {error}"))?;
    let addresses = all.iter().filter(|interface| interface.name == name);
    let address = addresses.map(|it| it.ip()).min_by_key(IpAddr::is_ipv6);
    address.ok_or_else(|| {
        let mut names: Vec<&str> = all.iter().map(|it| it.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        format!(
            "listeningInterface={name} has no address; these have one: {}",
            names.join(", ")
        )
    })
}

fn own_host(settings: &NetworkSettings, bound: Option<IpAddr>) -> Result<String, String> {
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let address = bound.or_else(|| {
        let addresses = (name.as_str(), 0).to_socket_addrs().ok()?.map(|it| it.ip());
        addresses.min_by_key(|address| (address.is_loopback(), address.is_ipv6()))
    });
    let address = address.ok_or_else(|| format!("{name} has no address: set advertisedAddress"))?;
    if address.is_loopback() && !settings.allows_loopback {
        return Err(format!(
            "other hosts cannot reach this bookie at {address}: set advertisedAddress or \
             listeningInterface, or allowLoopback=true"
        ));
    }
    Ok(
        match (settings.uses_host_name, settings.shortens_host_name) {
            (false, _) => address.to_string(),
            (true, false) => name,
            (true, true) => name.split('.').next().unwrap_or_default().to_owned(),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::{Addresses, NetworkSettings};

    fn on_loopback() -> NetworkSettings {
        NetworkSettings {
            port: 3181,
            id: None,
            advertised: None,
            interface: Some(
                if cfg!(target_os = "linux") {
                    "lo"
                } else {
                    "lo0"
                }
                .to_owned(),
            ),
            bind: None,
            uses_host_name: false,
            shortens_host_name: false,
            allows_loopback: true,
            http: Some((None, 8000)),
        }
    }

    #[test]
    fn the_interface_gives_the_id_and_limits_both_listeners() {
        let found = Addresses::find(&on_loopback()).unwrap();
        assert_eq!(found.id, "127.0.0.1:3181");
        assert_eq!(found.listen, ("127.0.0.1".to_owned(), 3181));
        assert_eq!(found.http, Some(("127.0.0.1".to_owned(), 8000)));
    }

    #[test]
    fn loopback_is_advertised_only_on_request() {
        let mut settings = on_loopback();
        settings.allows_loopback = false;
        assert!(
            Addresses::find(&settings)
                .unwrap_err()
                .contains("allowLoopback")
        );
        settings.advertised = Some("localhost".to_owned());
        assert_eq!(Addresses::find(&settings).unwrap().id, "localhost:3181");
        settings.id = Some("b1".to_owned());
        assert_eq!(Addresses::find(&settings).unwrap().id, "b1");
        settings.interface = Some("missing0".to_owned());
        assert!(
            Addresses::find(&settings)
                .unwrap_err()
                .contains("missing0 has no address")
        );
    }
}
