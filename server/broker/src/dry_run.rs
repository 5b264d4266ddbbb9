//! The steps of a start that can be tried beside a running broker.

use crate::{BrokerSettings, StartError, authentication};
use hulse_os_io::OsClock;
use hulse_util::tls::{Acceptor, Connector};
use std::net::{IpAddr, UdpSocket};

/// Loads the keys, certificates and credentials that a start would, and checks the listeners.
/// Listens on no port and connects to nothing.
pub fn check_start(settings: &BrokerSettings, is_clustered: bool) -> Result<(), StartError> {
    authentication::authenticator(settings, &OsClock::new())?;
    check_listeners(settings)?;
    if is_clustered {
        let mut settings = settings.clone();
        authentication::broker_credentials(&mut settings)?;
        Connector::new(&settings.tls.broker_client())
            .map_err(|error| StartError::Tls("connections to other brokers", error))?;
    }
    settings.edge.check_files().map_err(StartError::EdgeLink)
}

fn check_listeners(settings: &BrokerSettings) -> Result<(), StartError> {
    let (host, tls) = (settings.bind_address.as_str(), &settings.tls);
    let binary = settings.binary_port_enabled.then_some(settings.binary_port);
    let web = settings.web_port_enabled.then_some(settings.web_port);
    let web_tls = tls.web_server();
    let main = [
        ("brokerServicePort", host, binary, None),
        (
            "brokerServicePortTls",
            host,
            tls.binary_port,
            Some(&tls.server),
        ),
        ("webServicePort", host, web, None),
        ("webServicePortTls", host, tls.web_port, Some(&web_tls)),
    ];
    let named = settings.bind_addresses.iter().map(|it| {
        let tls = it.is_tls.then_some(&tls.server);
        ("bindAddresses", it.host.as_str(), Some(it.port), tls)
    });
    let mut taken: Vec<(_, IpAddr, u16)> = Vec::new();
    for (key, host, port, tls) in main.into_iter().chain(named) {
        let Some(port) = port else { continue };
        let acceptor = tls.map(Acceptor::new).transpose();
        acceptor.map_err(|error| StartError::Tls(key, error))?;
        // Only an address of this machine can be bound.
        let local = UdpSocket::bind((host, 0)).and_then(|socket| socket.local_addr());
        let address = format!("{host}:{port}");
        let ip = local
            .map_err(|reason| StartError::Listen {
                address,
                key,
                reason,
            })?
            .ip();
        for &(other_key, other_ip, other_port) in &taken {
            let overlaps = ip == other_ip || ip.is_unspecified() || other_ip.is_unspecified();
            if overlaps && port == other_port && port != 0 {
                return Err(StartError::SamePort(other_key, key, port));
            }
        }
        taken.push((key, ip, port));
    }
    Ok(())
}
