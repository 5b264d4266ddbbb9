//! Rewrites broker addresses so that clients stay connected through the proxy.
//!
//! The proxy sets `proxy_through_service_url` in LOOKUP_RESPONSE. The client then reconnects to the
//! proxy and names the target broker in CONNECT, which also works for a cluster. The proxy strips
//! that name from CONNECT because the broker did not request proxying. Only addresses advertised by
//! a broker are accepted, so the recorder is not an open proxy.
//!
//! Expectation: pulsar-flex ignores the flag and connects to the returned URL, so it is given the
//! proxy's URL.
//!
//! Assigned broker URLs are removed from CLOSE commands, which makes the client repeat the lookup.

use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConnect};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};

/// Maximum number of broker addresses remembered.
const BROKERS_MAX: usize = 10_000;

/// Routing state shared by all connections.
pub struct AddressRewriter {
    /// The URL at which clients reach the proxy.
    own_url: String,
    /// The initial broker, `host:port`.
    target: String,
    /// Brokers seen in lookup responses (`host:port`), and whether the proxy set
    /// `proxy_through_service_url` for them.
    known_brokers: Mutex<BTreeMap<String, bool>>,
}

impl AddressRewriter {
    pub fn new(own_url: String, target: String) -> AddressRewriter {
        AddressRewriter {
            own_url,
            target,
            known_brokers: Mutex::new(BTreeMap::new()),
        }
    }

    /// Returns the target broker (`host:port`) and whether `connect` was modified.
    ///
    /// # Errors
    /// The client requested an address that no broker advertised.
    pub fn route_connect(&self, connect: &mut CommandConnect) -> io::Result<(String, bool)> {
        let Some(broker) = connect.proxy_to_broker_url.clone() else {
            return Ok((self.target.clone(), false));
        };
        let known_brokers = self
            .known_brokers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        match known_brokers.get(&broker) {
            Some(true) => {
                connect.proxy_to_broker_url = None;
                Ok((broker, true))
            }
            Some(false) => Ok((broker, false)),
            None if broker == self.target => Ok((broker, false)),
            None => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!(
                    "the client requested {broker}, which no broker has advertised; closing the connection"
                ),
            )),
        }
    }

    /// Rewrites addresses that would bypass the proxy. Returns whether the command was modified.
    pub fn rewrite_broker_command(&self, command: &mut BaseCommand, client_version: &str) -> bool {
        match &mut command.cmd {
            Some(Cmd::LookupTopicResponse(response)) => {
                let Some(url) = response.broker_service_url.clone() else {
                    return false;
                };
                if client_version.contains("Flex") {
                    response.broker_service_url = Some(self.own_url.clone());
                    return true;
                }
                let set_by_proxy = response.proxy_through_service_url != Some(true);
                self.register_broker(&url, set_by_proxy);
                response.proxy_through_service_url = Some(true);
                set_by_proxy
            }
            Some(Cmd::CloseProducer(close)) => {
                let had_url = close.assigned_broker_service_url.take().is_some();
                close.assigned_broker_service_url_tls.take().is_some() || had_url
            }
            Some(Cmd::CloseConsumer(close)) => {
                let had_url = close.assigned_broker_service_url.take().is_some();
                close.assigned_broker_service_url_tls.take().is_some() || had_url
            }
            _ => false,
        }
    }

    fn register_broker(&self, url: &str, set_by_proxy: bool) {
        let mut known_brokers = self
            .known_brokers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let broker = host_and_port(url);
        if known_brokers.len() < BROKERS_MAX || known_brokers.contains_key(broker) {
            *known_brokers.entry(broker.to_owned()).or_default() |= set_by_proxy;
        }
    }
}

/// `pulsar://host:port` without its scheme.
pub fn host_and_port(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}

#[cfg(test)]
mod tests;
