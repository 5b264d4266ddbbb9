//! Binds the configured ports.

use crate::BrokerSettings;
use crate::start_error::StartError;
use std::net::{Ipv6Addr, SocketAddr};
use tokio::net::TcpListener;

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

async fn listen(host: &str, port: u16) -> std::io::Result<TcpListener> {
    if host == "0.0.0.0" {
        // As in Pulsar, listen on all addresses, including IPv6 if available.
        if let Ok(listener) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
            return Ok(listener);
        }
    }
    TcpListener::bind((host, port)).await
}
