//! A client pool whose connections the driver carries, and the requests that both directions make.

use crate::schemas::SchemaDenials;
use crate::{Context, LinkId, NetworkRequest};
use hulse_events::replication::{EDGE_REMOTE, LINK_VERSION_SUFFIX};
use hulse_pulsar_wire::client::{
    AuthData, ClientEffect, ClientError, ClientEvent, ClientSettings, ConnectionId, Pool,
};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandPartitionedTopicMetadata, ServerError};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest delay before another attempt.
pub(crate) const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// The connections to one remote.
pub(crate) struct Links {
    pub remote: String,
    pub pool: Pool,
    use_tls: bool,
    open: BTreeMap<LinkId, ConnectionId>,
    /// The `host:port` that the service URL last led to.
    pub address: String,
    /// Why a connection ended, until it is taken.
    loss: Option<String>,
    /// Why the service URL is not connected.
    pub error: Option<String>,
    pub schema_denials: SchemaDenials,
}

impl Links {
    pub fn new(remote: &str, use_tls: bool) -> Links {
        let settings = ClientSettings {
            backoff_max: RETRY_DELAY_MAX,
            // The topics limit what they deliver.
            pending_sends_max: usize::MAX,
            use_tls,
            is_replicator: remote != EDGE_REMOTE,
            client_version: ClientSettings::default().client_version + LINK_VERSION_SUFFIX,
            ..ClientSettings::default()
        };
        Links {
            remote: remote.to_owned(),
            // A broker behind NAT may advertise an address that this one cannot reach.
            pool: Pool::new(settings, true),
            use_tls,
            open: BTreeMap::new(),
            address: String::new(),
            loss: None,
            error: None,
            schema_denials: SchemaDenials::default(),
        }
    }

    pub fn connection(&self, link: LinkId) -> Option<ConnectionId> {
        self.open.get(&link).copied()
    }

    /// Starts the handshake. Returns false if the pool had to be replaced instead, with all its
    /// producers and consumers, because it would follow lookups to the wrong ports.
    pub fn on_connected(
        &mut self,
        id: ConnectionId,
        (address, is_tls): (String, bool),
        auth_data: Option<AuthData>,
        ctx: &mut Context<'_>,
    ) -> bool {
        if is_tls != self.use_tls {
            self.close_all(ctx);
            *self = Links::new(&self.remote, is_tls);
            return false;
        }
        self.pool.handle_connected(ctx.now, id, &address, auth_data);
        if id == Pool::SERVICE {
            self.address = address;
        }
        true
    }

    pub fn on_closed(&mut self, id: ConnectionId, reason: String, ctx: &mut Context<'_>) {
        self.forget(id, reason.clone(), ctx);
        self.pool.handle_disconnected(ctx.now, id, reason);
    }

    pub fn close_all(&mut self, ctx: &mut Context<'_>) {
        for link in std::mem::take(&mut self.open).into_keys() {
            ctx.network(NetworkRequest::Close { link });
        }
    }

    /// Why a connection has ended since the last call.
    pub fn take_loss(&mut self) -> Option<String> {
        self.loss.take()
    }

    /// Passes the pool's frames to the driver, and returns its events.
    pub fn take_events(&mut self, ctx: &mut Context<'_>) -> Vec<ClientEvent> {
        let (mut events, mut effects) = (Vec::new(), Vec::new());
        while let Some(id) = self.pool.take_effects(ctx.now, &mut effects) {
            // Frames precede a close, and none follows until the next link is connected.
            let (link, mut frames) = (self.link_of(id), Vec::new());
            for effect in effects.drain(..) {
                match effect {
                    ClientEffect::SendFrame(frame) => frames.push(frame),
                    ClientEffect::Event(ClientEvent::Ready { .. }) if id != Pool::SERVICE => {}
                    ClientEffect::Event(event) => events.push(event),
                    ClientEffect::Close { reason } => self.forget(id, reason, ctx),
                    ClientEffect::AuthChallenge => {
                        if let Some(link) = link {
                            ctx.network(NetworkRequest::RefreshCredentials { link });
                        }
                    }
                    ClientEffect::Reconnect { after } => self.connect(id, after, ctx),
                    ClientEffect::WakeAt(_) => {}
                }
            }
            if let Some(link) = link.filter(|it| !frames.is_empty() && self.open.contains_key(it)) {
                ctx.network(NetworkRequest::Send { link, frames });
            }
        }
        events
    }

    fn link_of(&self, id: ConnectionId) -> Option<LinkId> {
        let mut all = self.open.iter();
        all.find_map(|(link, connection)| (*connection == id).then_some(*link))
    }

    fn connect(&mut self, id: ConnectionId, after: Duration, ctx: &mut Context<'_>) {
        let link = ctx.next_id();
        self.open.insert(link, id);
        ctx.network(NetworkRequest::Connect {
            link,
            remote: self.remote.clone(),
            address: self.pool.address(id).map(str::to_owned),
            after,
        });
    }

    fn forget(&mut self, id: ConnectionId, reason: String, ctx: &mut Context<'_>) {
        if let Some(link) = self.link_of(id) {
            self.open.remove(&link);
            ctx.network(NetworkRequest::Close { link });
        }
        if id == Pool::SERVICE {
            self.error = Some(reason.clone());
        }
        self.loss = Some(reason);
    }

    /// Asks for a topic's partition count; see [`partition_count`]. Returns false if the service
    /// URL is not connected.
    pub fn request_partitions(
        &mut self,
        token: u64,
        topic: &str,
        may_create: bool,
        ctx: &Context<'_>,
    ) -> bool {
        let request = |request_id| {
            Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
                topic: Some(topic.to_owned()),
                request_id: Some(request_id),
                metadata_auto_creation_enabled: Some(may_create),
                ..Default::default()
            })
        };
        self.pool.call(ctx.now, None, token, request).is_ok()
    }
}

/// The partition count in a response; `None` if the topic does not exist.
pub(crate) fn partition_count(
    result: Result<Box<Cmd>, ClientError>,
) -> Result<Option<u32>, String> {
    match result.map(|response| *response) {
        Ok(Cmd::PartitionMetadataResponse(response)) => match response.error {
            None => Ok(Some(response.partitions())),
            Some(code) if code == ServerError::TopicNotFound as i32 => Ok(None),
            Some(_) => Err(refused("the lookup", response.message())),
        },
        Err(error) if error.code == Some(ServerError::TopicNotFound) => Ok(None),
        other => Err(failure("the lookup", other)),
    }
}

pub(crate) fn refused(request: &str, reason: &str) -> String {
    format!("the remote refused {request}: {reason}")
}

/// Describes an error, or a response of the wrong type.
pub(crate) fn failure(request: &str, result: Result<Cmd, ClientError>) -> String {
    match result {
        Ok(response) => refused(request, response.command_type().as_str_name()),
        Err(error) if error.code.is_some() => refused(request, &error.message),
        Err(error) => error.message,
    }
}
