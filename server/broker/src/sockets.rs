//! Binds the configured ports.

use crate::BrokerSettings;
use crate::start_error::StartError;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket, lookup_host};

/// Connections that may wait to be accepted, as when all clients reconnect after a restart. The
/// kernel caps it at `net.core.somaxconn`.
const LISTEN_BACKLOG: u32 = 4096;

/// The bound ports. Nothing accepts on them yet.
pub struct Sockets {
    /// The binary protocol ports with their listener names. The first is `brokerServicePort`.
    pub binary: Vec<(TcpListener, Option<String>)>,
    /// The HTTP port.
    pub web: TcpListener,
    /// The address of the first binary protocol port.
    pub binary_address: SocketAddr,
    /// The address of the HTTP port.
    pub web_address: SocketAddr,
}

impl Sockets {
    /// Binds all ports.
    pub async fn bind(settings: &BrokerSettings) -> Result<Sockets, StartError> {
        let host = &settings.bind_address;
        let (main, binary_address) = bind(host, settings.binary_port, "brokerServicePort").await?;
        let (web, web_address) = bind(host, settings.web_port, "webServicePort").await?;
        let mut binary = vec![(main, None)];
        for address in &settings.bind_addresses {
            let (socket, _) = bind(&address.host, address.port, "bindAddresses").await?;
            binary.push((socket, Some(address.listener.clone())));
        }
        let listeners = binary.iter().map(|(socket, _)| socket).chain([&web]);
        if let Some(warning) = exposure_warning(listeners.flat_map(TcpListener::local_addr)) {
            tracing::warn!("{warning}");
        }
        Ok(Sockets {
            binary,
            web,
            binary_address,
            web_address,
        })
    }
}

async fn bind(
    host: &str,
    port: u16,
    key: &'static str,
) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |reason| StartError::Listen {
        address: format!("{host}:{port}"),
        key,
        reason,
    };
    let listener = listen(host, port).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}

async fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    if host == "0.0.0.0" {
        // As in Pulsar, listen on all addresses, including IPv6 if available.
        if let Ok(listener) = listen_at((Ipv6Addr::UNSPECIFIED, port).into()) {
            return Ok(listener);
        }
    }
    let mut result = Err(io::Error::other("the name has no address"));
    for address in lookup_host((host, port)).await? {
        result = result.or_else(|_| listen_at(address));
    }
    result
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

/// The warning for addresses that other hosts can reach, if there are any.
fn exposure_warning(addresses: impl Iterator<Item = SocketAddr>) -> Option<String> {
    let exposed = addresses.filter(|address| !address.ip().to_canonical().is_loopback());
    let exposed: Vec<String> = exposed.map(|address| address.to_string()).collect();
    (!exposed.is_empty()).then(|| {
        format!(
            "listening on {} without authentication: any host that reaches these ports can read, \
             publish and delete all data. Set bindAddress=127.0.0.1 or restrict access with a firewall",
            exposed.join(" and ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_beyond_loopback_are_warned_about() {
        let warning = |all: &[&str]| exposure_warning(all.iter().map(|one| one.parse().unwrap()));
        assert_eq!(
            warning(&["127.0.0.1:1", "[::1]:2", "[::ffff:127.0.0.1]:3"]),
            None
        );
        let text = warning(&["127.0.0.1:1", "[::]:6650", "0.0.0.0:8080"]).unwrap();
        assert!(
            text.starts_with("listening on [::]:6650 and 0.0.0.0:8080 without"),
            "{text}"
        );
    }

    /// With the usual backlog of 128 or 1024, the kernel drops the handshakes beyond it.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_backlog_holds_a_reconnect_storm() {
        let limit = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let count = limit.trim().parse::<usize>().unwrap().min(1500);
        let (_listener, address) = bind("127.0.0.1", 0, "brokerServicePort").await.unwrap();
        for _ in 0..count {
            // A closed connection stays in the queue until it is accepted.
            let timeout = std::time::Duration::from_secs(20);
            std::net::TcpStream::connect_timeout(&address, timeout).unwrap();
        }
    }
}
