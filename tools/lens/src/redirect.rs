//! Follows lookup redirects on the client's behalf and returns the final response. A client that
//! followed a redirect itself would bypass the recorder.

use crate::address_rewrite::host_and_port;
use crate::frames::{Chunk, FrameReader};
use crate::relay::{encode_frame, send};
use crate::upstream::Upstream;
use bytes::Bytes;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{BaseCommand, CommandLookupTopic, CommandLookupTopicResponse};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum redirects per lookup, as in the Java client.
const REDIRECTS_MAX: usize = 20;

/// Maximum pending lookups per client, as in the Java client.
const PENDING_LOOKUPS_MAX: usize = 50_000;

/// Timeout for one lookup, including all redirects.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The lookups of one client.
pub struct Lookups {
    /// The client's CONNECT frame.
    connect_frame: Bytes,
    upstream: Upstream,
    pending: Mutex<BTreeMap<u64, CommandLookupTopic>>,
}

impl Lookups {
    pub fn new(connect_frame: Bytes) -> Lookups {
        Lookups {
            connect_frame,
            upstream: Upstream::default(),
            pending: Mutex::default(),
        }
    }

    /// Sets how other brokers are reached.
    pub fn through(self, upstream: Upstream) -> Lookups {
        Lookups { upstream, ..self }
    }

    /// Records a lookup request from the client.
    pub fn track(&self, command: &BaseCommand) {
        if let Some(Cmd::LookupTopic(lookup)) = &command.cmd {
            let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
            if pending.len() < PENDING_LOOKUPS_MAX {
                pending.insert(lookup.request_id(), lookup.clone());
            }
        }
    }

    /// Replaces a redirect with the final lookup response. Returns whether `command` changed.
    ///
    /// # Errors
    /// A broker in the redirect chain could not be queried.
    pub async fn follow(&self, command: &mut BaseCommand) -> io::Result<bool> {
        let Some(Cmd::LookupTopicResponse(response)) = &mut command.cmd else {
            return Ok(false);
        };
        let is_changed = self.upstream.use_tls_address(response);
        match self.take_pending(response.request_id()) {
            Some(lookup) if is_redirect(response) => {
                let following = timeout(
                    LOOKUP_TIMEOUT,
                    self.follow_redirects(lookup, response.clone()),
                );
                *response = following.await.map_err(|_| io::ErrorKind::TimedOut)??;
                Ok(true)
            }
            _ => Ok(is_changed),
        }
    }

    fn take_pending(&self, request_id: u64) -> Option<CommandLookupTopic> {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.remove(&request_id)
    }

    async fn follow_redirects(
        &self,
        mut lookup: CommandLookupTopic,
        mut response: CommandLookupTopicResponse,
    ) -> io::Result<CommandLookupTopicResponse> {
        for _ in 0..REDIRECTS_MAX {
            if !is_redirect(&response) {
                return Ok(response);
            }
            lookup.authoritative = response.authoritative;
            response = self
                .send_lookup(response.broker_service_url(), &lookup)
                .await?;
            self.upstream.use_tls_address(&mut response);
        }
        Err(io::Error::other("too many lookup redirects"))
    }

    async fn send_lookup(
        &self,
        url: &str,
        lookup: &CommandLookupTopic,
    ) -> io::Result<CommandLookupTopicResponse> {
        let (from_broker, mut to_broker) =
            tokio::io::split(self.upstream.connect(host_and_port(url)).await?);
        let mut from_broker = FrameReader::new(from_broker);
        send(&mut to_broker, &self.connect_frame).await?;
        loop {
            let Some(Chunk::Frame(frame, _)) = from_broker.next().await? else {
                return Err(io::Error::other(format!("{url} closed the connection")));
            };
            match frame.command.cmd {
                Some(Cmd::Connected(_)) => {
                    let command = BaseCommand::new(Cmd::LookupTopic(lookup.clone()));
                    let payload = None;
                    send(&mut to_broker, &encode_frame(&Frame { command, payload })).await?;
                }
                Some(Cmd::LookupTopicResponse(response)) => return Ok(response),
                Some(Cmd::Ping(_)) => {}
                _ => {
                    return Err(io::Error::other(format!("{url} rejected the client")));
                }
            }
        }
    }
}

fn is_redirect(response: &CommandLookupTopicResponse) -> bool {
    response.response() == LookupType::Redirect && response.broker_service_url.is_some()
}

#[cfg(test)]
mod tests;
