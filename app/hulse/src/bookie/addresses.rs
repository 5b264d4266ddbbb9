//! A bookie's id and addresses, derived as BookKeeper derives them.

use crate::config::bookie::NetworkSettings;
use hulse_auto_recovery::bookies::is_valid_id;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::text_format;
use hulse_os_io::host::Host;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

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
    pub fn find(settings: &NetworkSettings, data_directory: &Path) -> Result<Addresses, String> {
        let cookie = std::fs::read(data_directory.join("COOKIE")).unwrap_or_default();
        let owner = text_format::value(&cookie, "bookieHost");
        Addresses::find_with(settings, owner, Host::find)
    }

    /// `owner` is the id in the data directory's cookie.
    fn find_with(
        settings: &NetworkSettings,
        owner: Option<String>,
        find_host: impl Fn(Option<IpAddr>) -> Host,
    ) -> Result<Addresses, String> {
        let interface = settings.interface.as_deref().map(interface_address);
        let bound = settings.bind.or(interface.transpose()?);
        let (port, mut id) = (settings.port, settings.id.clone());
        let host = match &settings.advertised {
            Some(host) => host.trim_matches(['[', ']']).to_owned(),
            None => {
                let host = find_host(bound.filter(|address| !address.is_unspecified()));
                // A bookie that got its id from the unexpanded host name keeps it.
                let unexpanded = format!("{}:{port}", shorten(settings, &host.name));
                id = id.or(owner.filter(|owner| settings.uses_host_name && *owner == unexpanded));
                own_host(settings, &host)?
            }
        };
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
            id: id.unwrap_or_else(|| advertised.to_string()),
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

fn own_host(settings: &NetworkSettings, host: &Host) -> Result<String, String> {
    let unresolved = || format!("{} has no address: set advertisedAddress", host.name);
    let address = host.address.ok_or_else(unresolved)?;
    if address.is_loopback() && !settings.allows_loopback {
        return Err(format!(
            "other hosts cannot reach this bookie at {address}: set advertisedAddress or \
             listeningInterface, or allowLoopback=true"
        ));
    }
    Ok(match settings.uses_host_name {
        true => shorten(settings, &host.full_name).to_owned(),
        false => address.to_string(),
    })
}

fn shorten<'a>(settings: &NetworkSettings, name: &'a str) -> &'a str {
    match name.split_once('.') {
        Some((first, _)) if settings.shortens_host_name => first,
        _ => name,
    }
}

#[cfg(test)]
mod tests;
