//! One connection: handshake, keepalive, reconnect backoff, request ids and deadlines.

use crate::client::congestion::Congestion;
use crate::client::context::Context;
use crate::client::interface::{AuthData, ClientEffect, ClientEvent};
use crate::client::requests::{PendingRequests, Request};
use crate::client::settings::ClientSettings;
use crate::frame::{DEFAULT_MAX_MESSAGE_SIZE, Frame};
use crate::proto::base_command::Cmd;
use crate::proto::{
    self, CommandAuthResponse, CommandConnect, CommandConnected, CommandPing, CommandPong,
    FeatureFlags,
};
use bytes::Bytes;
use hulse_model::{Instant, RequestId};
use std::sync::Arc;
use std::time::Duration;

/// The protocol version this client speaks.
const PROTOCOL_VERSION: i32 = 21;

/// While one frame takes this long to arrive, the broker is told at this pace that the client is alive.
const SLOW_FRAME_INTERVAL: Duration = Duration::from_secs(1);

/// A connection to one broker or proxy, across reconnects.
#[derive(Debug)]
pub struct Connection {
    settings: Arc<ClientSettings>,
    state: State,
    failures: u32,
    max_message_size: u32,
    is_hulse: bool,
    supports_topic_watchers: bool,
    requests: PendingRequests,
    auth_data: Option<AuthData>,
    congestion: Congestion,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Down,
    /// CONNECT was sent; waiting for CONNECTED.
    Handshaking {
        next_tick: Instant,
    },
    Up {
        next_tick: Instant,
        ping_pending: bool,
        /// Since when a frame has been arriving, or when that was last accounted for.
        receiving_since: Option<Instant>,
    },
}

/// A frame that concerns the users of a connection.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "boxing each frame costs more than moving it"
)]
pub enum Incoming {
    /// The handshake completed.
    Ready,
    /// The credentials have expired. Pass new ones to [`Connection::send_auth_response`].
    AuthChallenge,
    /// A command for a lookup, producer or consumer, and its payload.
    Command(Cmd, Bytes),
}

/// The reason why a connection must be closed with [`Connection::close`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CloseReason(pub String);

impl Connection {
    /// Creates a connection that is down.
    pub fn new(settings: Arc<ClientSettings>) -> Connection {
        Connection {
            settings,
            state: State::Down,
            failures: 0,
            max_message_size: DEFAULT_MAX_MESSAGE_SIZE,
            is_hulse: false,
            supports_topic_watchers: false,
            requests: PendingRequests::default(),
            auth_data: None,
            congestion: Congestion::default(),
        }
    }

    /// Whether the handshake has completed.
    pub fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    /// The maximum message size that the broker last advertised.
    pub fn max_message_size(&self) -> u32 {
        self.max_message_size
    }

    /// Whether the broker is Hulse, and so needs no workaround for a fault of Apache Pulsar.
    pub fn is_hulse(&self) -> bool {
        self.is_hulse
    }

    /// Whether the broker takes WATCH_TOPIC_LIST.
    pub fn supports_topic_watchers(&self) -> bool {
        self.is_up() && self.supports_topic_watchers
    }

    pub(crate) fn listener_name(&self) -> Option<String> {
        self.settings.listener_name.clone()
    }

    /// When to call `keepalive` and `take_expired_requests`.
    pub fn next_deadline(&self) -> Option<Instant> {
        let tick = match self.state {
            State::Down => None,
            State::Handshaking { next_tick } | State::Up { next_tick, .. } => Some(next_tick),
        };
        Instant::earliest(&[tick, self.requests.next_deadline()])
    }

    /// Sets the credentials of the next handshake.
    pub fn set_auth_data(&mut self, auth_data: Option<AuthData>) {
        self.auth_data = auth_data;
    }

    /// Responds to a challenge. Does nothing if the connection has been lost since.
    pub fn send_auth_response(&mut self, ctx: &mut Context<'_>, auth_data: AuthData) {
        if self.is_up() {
            ctx.send(Cmd::AuthResponse(CommandAuthResponse {
                client_version: Some(self.settings.client_version.clone()),
                protocol_version: Some(PROTOCOL_VERSION),
                response: Some(proto::AuthData {
                    auth_method_name: Some(auth_data.method),
                    auth_data: Some(auth_data.data),
                }),
            }));
        }
    }

    /// Sends CONNECT. `proxy_target` names the broker that a proxy should forward to.
    pub fn start_handshake(&mut self, ctx: &mut Context<'_>, proxy_target: Option<&str>) {
        let next_tick = ctx.instant().after(self.settings.keepalive_interval);
        self.state = State::Handshaking { next_tick };
        self.congestion = Congestion::on_connect(ctx.instant());
        let auth_data = self.auth_data.as_ref();
        let is_replicator = self.settings.is_replicator;
        let original = self.settings.original.as_ref();
        ctx.send(Cmd::Connect(CommandConnect {
            original_principal: original.map(|it| it.role.clone()),
            original_auth_method: original.map(|it| it.method.clone()),
            original_auth_data: original.and_then(|it| it.data.clone()),
            auth_method_name: auth_data.map(|it| it.method.clone()),
            auth_data: auth_data.map(|it| it.data.clone()),
            feature_flags: (auth_data.is_some() || is_replicator).then(|| FeatureFlags {
                supports_auth_refresh: auth_data.map(|_| true),
                supports_repl_dedup_by_lid_and_eid: is_replicator.then_some(true),
                ..Default::default()
            }),
            proxy_to_broker_url: proxy_target.map(str::to_owned),
            client_version: Some(self.settings.client_version.clone()),
            protocol_version: Some(PROTOCOL_VERSION),
            ..Default::default()
        }));
    }

    /// Handles the frames of the handshake and of keepalive, and returns the others.
    pub fn handle_frame(
        &mut self,
        ctx: &mut Context<'_>,
        frame: Frame,
    ) -> Result<Option<Incoming>, CloseReason> {
        let Some(command) = frame.command.cmd else {
            return Err(CloseReason(
                "the broker sent a command without body".to_owned(),
            ));
        };
        if let State::Up {
            ping_pending,
            receiving_since,
            ..
        } = &mut self.state
        {
            *ping_pending = false;
            *receiving_since = None;
        }
        match (self.state, command) {
            (State::Up { .. }, Cmd::Ping(_)) => ctx.send(Cmd::Pong(CommandPong {})),
            (State::Up { .. }, Cmd::Pong(_)) => self.congestion.on_response(ctx.instant()),
            (State::Up { .. }, Cmd::AuthChallenge(_)) if self.auth_data.is_some() => {
                return Ok(Some(Incoming::AuthChallenge));
            }
            (State::Up { .. }, command) => {
                self.congestion.on_other_frame();
                let payload = frame.payload.unwrap_or_default();
                return Ok(Some(Incoming::Command(command, payload)));
            }
            (State::Handshaking { .. }, Cmd::Connected(connected)) => {
                self.complete_handshake(ctx, &connected);
                return Ok(Some(Incoming::Ready));
            }
            (State::Handshaking { .. }, Cmd::Error(error)) => {
                let text = format!("the broker rejected the connection: {}", error.message());
                return Err(CloseReason(text));
            }
            (State::Handshaking { .. }, other) => {
                let name = other.command_type().as_str_name();
                let text = format!("the broker responded to CONNECT with {name}");
                return Err(CloseReason(text));
            }
            // The frame was read before the connection was closed.
            (State::Down, _) => {}
        }
        Ok(None)
    }

    /// Call when bytes have arrived that complete no frame. On a slow link, everything else waits behind
    /// a large message: the broker's PONG, its own PING, and the responses to requests.
    pub fn handle_partial_frame(&mut self, ctx: &mut Context<'_>) {
        let State::Up {
            ping_pending,
            receiving_since,
            ..
        } = &mut self.state
        else {
            return;
        };
        *ping_pending = false;
        let now = ctx.instant();
        let waited = now.since(*receiving_since.get_or_insert(now));
        if waited >= SLOW_FRAME_INTERVAL {
            *receiving_since = Some(now);
            let latest = now.after(self.settings.operation_timeout);
            self.requests.postpone(waited, latest);
            ctx.send(Cmd::Pong(CommandPong {}));
        }
    }

    /// Whether frames that the broker has sent are waiting for the link. It may send a PING to find out, so
    /// the answer is current only if it is asked regularly.
    pub fn check_congestion(&mut self, ctx: &mut Context<'_>) -> bool {
        let State::Up {
            receiving_since, ..
        } = self.state
        else {
            return false;
        };
        if self.congestion.start_probe(ctx.instant()) {
            ctx.send(Cmd::Ping(CommandPing {}));
        }
        receiving_since.is_some() || self.congestion.is_congested(ctx.instant())
    }

    fn complete_handshake(&mut self, ctx: &mut Context<'_>, connected: &CommandConnected) {
        let next_tick = ctx.instant().after(self.settings.keepalive_interval);
        self.state = State::Up {
            next_tick,
            ping_pending: false,
            receiving_since: None,
        };
        self.failures = 0;
        self.congestion.on_response(ctx.instant());
        self.is_hulse = connected.server_version().starts_with("Hulse/");
        let flags = connected.feature_flags.as_ref();
        self.supports_topic_watchers = flags.is_some_and(FeatureFlags::supports_topic_watchers);
        if let Some(size) = connected
            .max_message_size
            .and_then(|size| u32::try_from(size).ok())
            .filter(|size| *size > 0)
        {
            self.max_message_size = size;
        }
        ctx.emit(ClientEvent::Ready {
            server_version: connected.server_version().to_owned(),
        });
    }

    /// Sends a PING if one is due. Fails if the broker has not responded to CONNECT or PING.
    pub fn keepalive(&mut self, ctx: &mut Context<'_>) -> Result<(), CloseReason> {
        let now = ctx.instant();
        let interval = self.settings.keepalive_interval;
        match &mut self.state {
            State::Handshaking { next_tick } if *next_tick <= now => {
                let text = format!("the broker did not respond to CONNECT within {interval:?}");
                return Err(CloseReason(text));
            }
            State::Up {
                next_tick,
                ping_pending,
                ..
            } if *next_tick <= now => {
                if *ping_pending {
                    let text = format!("the broker sent nothing for {interval:?} after a PING");
                    return Err(CloseReason(text));
                }
                *ping_pending = true;
                *next_tick = now.after(interval);
                ctx.send(Cmd::Ping(CommandPing {}));
            }
            State::Down | State::Handshaking { .. } | State::Up { .. } => {}
        }
        Ok(())
    }

    /// Emits `Close` and returns true, unless the connection is down. `handle_disconnect` must
    /// follow.
    pub fn close(&self, ctx: &mut Context<'_>, CloseReason(reason): CloseReason) -> bool {
        let is_connected = !matches!(self.state, State::Down);
        if is_connected {
            ctx.push(ClientEffect::Close { reason });
        }
        is_connected
    }

    /// Marks the connection as down, and returns the requests that will get no response.
    pub fn handle_disconnect(&mut self, ctx: &mut Context<'_>) -> Vec<Request> {
        if self.is_up() {
            ctx.emit(ClientEvent::Disconnected);
        }
        self.state = State::Down;
        self.requests.take_all().collect()
    }

    /// Emits `Reconnect` with the next backoff delay.
    pub fn schedule_reconnect(&mut self, ctx: &mut Context<'_>) {
        let after = self.settings.backoff().fail(&mut self.failures);
        ctx.push(ClientEffect::Reconnect { after });
    }

    /// Assigns an id, which is unique on this connection only, and starts the operation timeout.
    pub fn add_request(&mut self, ctx: &Context<'_>, request: Request) -> RequestId {
        self.requests
            .add(request, ctx.instant(), self.settings.operation_timeout)
    }

    /// Waits for a further response to a request that was taken, without a deadline.
    pub fn keep_request(&mut self, id: RequestId, request: Request) {
        self.requests.insert_without_deadline(id, request);
    }

    /// The pending request with this id.
    pub fn request(&self, id: RequestId) -> Option<Request> {
        self.requests.get(id)
    }

    /// Removes and returns the pending request with this id.
    pub fn take_request(&mut self, id: RequestId) -> Option<Request> {
        self.requests.take(id)
    }

    /// Removes and returns the requests whose deadline has passed.
    pub fn take_expired_requests(&mut self, now: Instant) -> Vec<(RequestId, Request)> {
        self.requests.take_expired(now)
    }
}
