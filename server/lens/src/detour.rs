//! The two places where what is said is changed, because the client would otherwise leave the proxy.
//!
//! A LOOKUP_RESPONSE names the broker to connect to. It is given `proxy_through_service_url`, the protocol's own way to
//! say "stay where you are": the client then connects to the proxy again and names the broker in CONNECT, which is how
//! the proxy learns whom to reach, also in a cluster. That name is taken out of CONNECT again, for the broker has not
//! asked for it. Nobody is reached who was not named by a broker: the recorder is no way into the network around it.
//! Expectation: pulsar-flex knows no such flag and goes to the url it is given, so it is given the proxy's.
//! CLOSE commands with an assigned url would lead away likewise; without it the client looks up again.

use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandConnect};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};

/// Brokers that clients were sent to through the proxy; a cluster has no more than this many.
const BROKERS_MAX: usize = 10_000;

/// What is known of the way, for all connections.
pub struct Detour {
    /// The url that clients reach the proxy by.
    own_url: String,
    /// The broker that all begin with, `host:port`.
    target: String,
    /// `host:port` of brokers that a broker has named, and whether their name in CONNECT is our doing.
    named: Mutex<BTreeMap<String, bool>>,
}

impl Detour {
    pub fn by(own_url: String, target: String) -> Detour {
        Detour {
            own_url,
            target,
            named: Mutex::new(BTreeMap::new()),
        }
    }

    /// Whom the client is to reach, `host:port`; what it says to them. True if it is changed.
    ///
    /// # Errors
    /// It names somebody whom no broker has named.
    pub fn depart(&self, connect: &mut CommandConnect) -> io::Result<(String, bool)> {
        let Some(broker) = connect.proxy_to_broker_url.clone() else {
            return Ok((self.target.clone(), false));
        };
        let named = self.named.lock().unwrap_or_else(PoisonError::into_inner);
        match named.get(&broker) {
            Some(true) => {
                connect.proxy_to_broker_url = None;
                Ok((broker, true))
            }
            Some(false) => Ok((broker, false)),
            None if broker == self.target => Ok((broker, false)),
            None => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!(
                    "the client wants to go on to {broker}, which no broker has named; hanging up"
                ),
            )),
        }
    }

    /// Keeps the client here. True if the command is changed.
    pub fn keep_here(&self, command: &mut BaseCommand, client_version: &str) -> bool {
        match &mut command.cmd {
            Some(Cmd::LookupTopicResponse(response)) => {
                let Some(url) = response.broker_service_url.clone() else {
                    return false;
                };
                if client_version.contains("Flex") {
                    response.broker_service_url = Some(self.own_url.clone());
                    return true;
                }
                let is_ours = response.proxy_through_service_url != Some(true);
                self.note(&url, is_ours);
                response.proxy_through_service_url = Some(true);
                is_ours
            }
            Some(Cmd::CloseProducer(close)) => {
                let led_away = close.assigned_broker_service_url.take().is_some();
                close.assigned_broker_service_url_tls.take().is_some() || led_away
            }
            Some(Cmd::CloseConsumer(close)) => {
                let led_away = close.assigned_broker_service_url.take().is_some();
                close.assigned_broker_service_url_tls.take().is_some() || led_away
            }
            _ => false,
        }
    }

    fn note(&self, url: &str, is_ours: bool) {
        let mut named = self.named.lock().unwrap_or_else(PoisonError::into_inner);
        let broker = host_and_port(url);
        if named.len() < BROKERS_MAX || named.contains_key(broker) {
            *named.entry(broker.to_owned()).or_default() |= is_ours;
        }
    }
}

/// `pulsar://host:port` without its scheme.
pub fn host_and_port(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}
