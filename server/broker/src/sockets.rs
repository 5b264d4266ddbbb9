//! Binds the configured ports.

use crate::BrokerSettings;
use crate::addresses::Urls;
use crate::server::url;
use crate::start_error::StartError;
use hulse_util::tls::{Acceptor, ServerSettings};
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket, lookup_host};

/// Connections that may wait to be accepted, as when all clients reconnect after a restart. The
/// kernel caps it at `net.core.somaxconn`.
const LISTEN_BACKLOG: u32 = 4096;

/// A bound port. Nothing accepts on it yet.
pub struct Port {
    /// The listening socket.
    pub listener: TcpListener,
    /// Its address.
    pub address: SocketAddr,
    /// Set on a TLS port.
    pub acceptor: Option<Acceptor>,
}

/// A port that the caller has bound for a key.
pub struct BoundPort {
    /// Such as `brokerServicePort`.
    pub key: String,
    /// The listening socket.
    pub listener: TcpListener,
    /// Where clients connect: its own address, or that of a proxy in front of it.
    pub address: SocketAddr,
}

/// All bound ports.
pub struct Sockets {
    /// The binary protocol's plain port, then its TLS port. There is at least one.
    pub binary: Vec<Port>,
    /// The same for HTTP.
    pub web: Vec<Port>,
    /// The ports of `bindAddresses`, with their listener names.
    pub named: Vec<(Port, String)>,
}

impl Sockets {
    /// Reads the certificates and binds all ports that are not in `bound`.
    pub async fn bind(
        settings: &BrokerSettings,
        mut bound: Vec<BoundPort>,
    ) -> Result<Sockets, StartError> {
        let (host, tls) = (&settings.bind_address, &settings.tls);
        let plain = settings.binary_port_enabled.then_some(settings.binary_port);
        let keys = ["brokerServicePort", "brokerServicePortTls"];
        let binary = bind_pair(
            host,
            [plain, tls.binary_port],
            keys,
            &tls.server,
            &mut bound,
        )
        .await?;
        let plain = settings.web_port_enabled.then_some(settings.web_port);
        let keys = ["webServicePort", "webServicePortTls"];
        let web = bind_pair(
            host,
            [plain, tls.web_port],
            keys,
            &tls.web_server(),
            &mut bound,
        )
        .await?;
        let mut named = Vec::new();
        for address in &settings.bind_addresses {
            let tls = address.is_tls.then_some(&tls.server);
            let port = Port::bind(&address.host, address.port, "bindAddresses", tls, None).await?;
            named.push((port, address.listener.clone()));
        }
        let all = binary
            .iter()
            .chain(named.iter().map(|(port, _)| port))
            .chain(&web);
        let ports = all.map(|port| (port.address, port.acceptor.is_some()));
        if let Some(warning) = exposure_warning(settings, ports) {
            tracing::warn!("{warning}");
        }
        Ok(Sockets { binary, web, named })
    }

    /// The URLs of the binary protocol ports and of the HTTP ports on `host`.
    pub fn urls(&self, host: &str) -> (Urls, Urls) {
        let url_of = |ports: &[Port], scheme, is_tls| {
            let port = ports
                .iter()
                .find(|port| port.acceptor.is_some() == is_tls)?;
            Some(url(scheme, host, port.address.port()))
        };
        let urls = |ports, plain, tls| Urls {
            plain: url_of(ports, plain, false),
            tls: url_of(ports, tls, true),
        };
        (
            urls(&self.binary, "pulsar", "pulsar+ssl"),
            urls(&self.web, "http", "https"),
        )
    }
}

impl Port {
    async fn bind(
        host: &str,
        port: u16,
        key: &'static str,
        tls: Option<&ServerSettings>,
        bound: Option<BoundPort>,
    ) -> Result<Port, StartError> {
        let acceptor = tls.map(Acceptor::new).transpose();
        let acceptor = acceptor.map_err(|error| StartError::Tls(key, error))?;
        let (listener, address) = match bound {
            Some(bound) => (bound.listener, bound.address),
            None => bind(host, port, key).await?,
        };
        Ok(Port {
            listener,
            address,
            acceptor,
        })
    }
}

/// Binds a protocol's plain and TLS ports.
async fn bind_pair(
    host: &str,
    numbers: [Option<u16>; 2],
    keys: [&'static str; 2],
    tls: &ServerSettings,
    bound: &mut Vec<BoundPort>,
) -> Result<Vec<Port>, StartError> {
    let mut ports = Vec::new();
    for ((number, key), tls) in numbers.into_iter().zip(keys).zip([None, Some(tls)]) {
        if let Some(number) = number {
            let bound = bound.extract_if(.., |it| it.key == key).next();
            ports.push(Port::bind(host, number, key, tls, bound).await?);
        }
    }
    match ports.is_empty() {
        true => Err(StartError::NoPort(keys[0])),
        false => Ok(ports),
    }
}

/// Binds the port of a key.
pub async fn bind(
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

/// The warning for unprotected ports that other hosts can reach, if there are any. A port is its
/// address and whether it uses TLS.
fn exposure_warning(
    settings: &BrokerSettings,
    ports: impl Iterator<Item = (SocketAddr, bool)>,
) -> Option<String> {
    let (authentication, tls) = (&settings.authentication, &settings.tls.server);
    let limits_anonymous =
        authentication.anonymous_role.is_empty() || settings.authorization.is_enabled;
    let authenticates = authentication.enabled && limits_anonymous;
    let is_tls_enough = authenticates || tls.require_client_certificate && !tls.allow_insecure;
    let exposed: Vec<String> = ports
        .filter(|(_, is_tls)| !(*is_tls && is_tls_enough))
        .filter(|(address, _)| !address.ip().to_canonical().is_loopback())
        .map(|(address, _)| address.to_string())
        .collect();
    let danger = if authenticates {
        "without TLS: tokens, passwords and messages can be read on the network"
    } else if authentication.enabled {
        "with anonymousUserRole and without authorization: any host that reaches these ports can \
         read, publish and delete all data"
    } else {
        "without authentication: any host that reaches these ports can read, publish and delete \
         all data. Set authenticationEnabled=true or bindAddress=127.0.0.1, or restrict access \
         with a firewall"
    };
    (!exposed.is_empty()).then(|| format!("listening on {} {danger}", exposed.join(" and ")))
}

#[cfg(test)]
mod tests;
