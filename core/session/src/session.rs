//! Session state and input dispatch.

use crate::authentication::{self, Authentication};
use crate::authorization::{Action, AuthorizationProvider, Resource};
use crate::backpressure::{Backpressure, Change};
use crate::commands;
use crate::commands::schema::SchemaCheck;
use crate::delivered_entry::ChunkedDeliveryId;
use crate::event_dispatch;
use crate::handles::{Consumers, HandleState, Producers};
use crate::interface::{
    CloseReason, OutFrame, SessionEffect, SessionInput, WriteToken, WrittenFrames,
};
use crate::keepalive::{Keepalive, Tick};
use crate::listeners::ServiceAddress;
use crate::peer::Peer;
use crate::pending::{OpId, PendingRequest, PendingRequests};
use crate::probes::Probes;
use crate::settings::SessionSettings;
use crate::shutdown;
use hulse_events::{BrokerError, ToTopic, TopicCommand};
use hulse_model::{Domain, Instant, NamespaceName, Now, Position, SessionId, TopicName};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use hulse_pulsar_wire::client_frame::ClientFrame;
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{CommandError, CommandPing, CommandSuccess};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Memory overhead of a queued response. A PONG encodes to four bytes but takes far more in the
/// queue.
const RESPONSE_OVERHEAD_BYTES: u64 = 64;

/// The broker-side state of one connection.
pub struct Session {
    pub(crate) id: SessionId,
    pub(crate) settings: Arc<SessionSettings>,
    pub(crate) authorization: Arc<dyn AuthorizationProvider>,
    pub(crate) peer: Peer,
    /// Set by CONNECT if authentication is enabled.
    pub(crate) authentication: Option<Box<Authentication>>,
    pub(crate) phase: Phase,
    pub(crate) keepalive: Keepalive,
    pub(crate) probes: Probes,
    pub(crate) pending: PendingRequests,
    /// Requests waiting for the schema registry before they are sent to their topic.
    pub(crate) schema_checks: BTreeMap<OpId, SchemaCheck>,
    pub(crate) producers: Producers,
    pub(crate) consumers: Consumers,
    pub(crate) last_chunked_delivery: Option<ChunkedDeliveryId>,
    pub(crate) backpressure: Backpressure,
    pub(crate) counters: SessionCounters,
    /// Topic list watches by watcher id, with the request that last started each, and its namespace.
    pub(crate) watches: BTreeMap<u64, (OpId, NamespaceName)>,
    pub(crate) segment_watches: commands::scalable_topics::SegmentWatches,
    /// The address selected by the last LOOKUP.
    pub(crate) lookup_address: Option<Arc<ServiceAddress>>,
    /// The transaction coordinators whose unloading closes the connection. While transactions are off,
    /// those that have accepted the client.
    pub(crate) coordinators: std::collections::BTreeSet<TopicName>,
    scheduled_deadline: Option<Instant>,
}

/// Counts events that produce no response, for metrics and logging.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounters {
    /// Acks by which a client reported an entry it could not read.
    pub acks_with_validation_error: u64,
    /// Ignored ACK, FLOW and REDELIVER commands: unknown consumer, invalid values or not
    /// authorized.
    pub requests_ignored: u64,
    /// SENDs for recently closed producers.
    pub sends_dropped: u64,
    /// Events for producers, consumers or requests that no longer exist.
    pub events_dropped: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Lasts until the credentials in CONNECT have been accepted.
    AwaitingConnect,
    Connected,
    /// The broker is shutting down; waiting for topics to confirm the closes.
    ShuttingDown,
    Closed,
}

/// The time and effect buffer of one `handle` call.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<SessionEffect>,
}

impl Session {
    /// Creates the session of a new connection. Nothing is due before [`Session::next_deadline`].
    /// The first `handle` call also emits `WakeAt`.
    pub fn new(
        id: SessionId,
        settings: Arc<SessionSettings>,
        authorization: Arc<dyn AuthorizationProvider>,
        peer_address: String,
        now: Now,
    ) -> Session {
        Session {
            id,
            authorization,
            peer: Peer::new(peer_address),
            authentication: None,
            phase: Phase::AwaitingConnect,
            keepalive: Keepalive::new(settings.keepalive_interval, now.instant),
            probes: Probes::new(settings.liveness_probe_timeout),
            pending: PendingRequests::default(),
            schema_checks: BTreeMap::new(),
            producers: Producers::default(),
            consumers: Consumers::default(),
            last_chunked_delivery: None,
            backpressure: Backpressure::new(&settings),
            counters: SessionCounters::default(),
            watches: BTreeMap::new(),
            segment_watches: Default::default(),
            lookup_address: None,
            coordinators: Default::default(),
            scheduled_deadline: None,
            settings,
        }
    }

    /// Names a peer that is authenticated already, before its CONNECT. That then needs no credentials.
    pub fn set_principal(&mut self, principal: crate::Principal) {
        self.peer.principal = principal;
    }

    /// Handles one input and appends the resulting effects.
    pub fn handle(&mut self, now: Now, input: SessionInput, effects: &mut Vec<SessionEffect>) {
        let ctx = &mut Context { now, effects };
        if self.phase == Phase::Closed {
            return;
        }
        match input {
            SessionInput::Frame(frame) => self.handle_frame(ctx, frame),
            SessionInput::InvalidFrame(error) => self.close(ctx, CloseReason::InvalidFrame(error)),
            SessionInput::Authenticated(result) => authentication::on_result(self, ctx, result),
            SessionInput::Event(event) => event_dispatch::dispatch(self, ctx, event),
            SessionInput::FramesWritten(written) => self.on_frames_written(ctx, &written),
            SessionInput::Timeout => self.handle_timeout(ctx),
            SessionInput::ReadSuspended => {
                self.keepalive.record_activity();
                self.confirm_liveness(ctx);
            }
            SessionInput::BytesMoved => self.keepalive.record_activity(),
            SessionInput::Disconnected => shutdown::detach_from_topics(self, ctx),
            SessionInput::Shutdown => shutdown::begin_shutdown(self, ctx),
        }
        self.finish_input(ctx);
    }

    /// When the next `Timeout` is due.
    pub fn next_deadline(&self) -> Instant {
        let tick = self.keepalive.next_tick();
        let expiry_check = self
            .authentication
            .as_ref()
            .and_then(|it| it.next_deadline());
        Instant::earliest(&[
            self.probes.next_deadline(),
            expiry_check,
            self.segment_watches.next_deadline(),
        ])
        .map_or(tick, |deadline| deadline.min(tick))
    }

    /// The session's counters.
    pub fn counters(&self) -> SessionCounters {
        self.counters
    }

    /// The role that the peer has authenticated as.
    pub fn role(&self) -> Option<&str> {
        self.peer.principal.role()
    }

    /// The client's version string; empty before CONNECT.
    pub fn client_version(&self) -> &str {
        &self.peer.client_version
    }

    /// Whether the handshake is over. Large frames are not accepted before that.
    pub fn is_connected(&self) -> bool {
        self.phase != Phase::AwaitingConnect
    }

    /// Bytes of pending publishes and of schemas being checked.
    pub fn pending_publish_bytes(&self) -> u64 {
        self.backpressure.publish_bytes.level()
    }

    /// The numbers of producers and consumers, including pending and closing ones.
    pub fn handle_counts(&self) -> (usize, usize) {
        (self.producers.len(), self.consumers.len())
    }

    fn handle_frame(&mut self, ctx: &mut Context<'_>, frame: ClientFrame) {
        self.keepalive.record_activity();
        self.confirm_liveness(ctx);
        let kind = frame.command_type();
        match (self.phase, kind) {
            // As in Pulsar, PING is allowed before CONNECT, for health checks.
            (Phase::AwaitingConnect, Type::Connect | Type::Ping | Type::Pong) => {}
            (Phase::AwaitingConnect, _) => {
                return self.close(ctx, CloseReason::NotConnected(name_of(kind)));
            }
            (_, Type::Connect) => return self.close(ctx, CloseReason::SecondConnect),
            _ => {}
        }
        match frame {
            ClientFrame::Send(command, entry) => commands::send::handle(self, ctx, &command, entry),
            ClientFrame::Ack(command) => commands::ack::handle(self, ctx, command),
            ClientFrame::Other(command) => commands::dispatch(self, ctx, *command),
        }
    }

    fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.instant;
        if self.probes.has_timed_out(now) {
            if !self.backpressure.paused() {
                return self.close(ctx, CloseReason::ProbeTimeout(self.probes.timeout()));
            }
            // Reading is paused, so silence proves nothing. Keeping the existing client is safer
            // than admitting a second one.
            self.confirm_liveness(ctx);
        }
        authentication::check_expiry(self, ctx);
        if self.phase == Phase::Closed {
            return;
        }
        commands::scalable_topics::refresh_if_due(self, ctx);
        let connecting = self.phase == Phase::AwaitingConnect;
        let interval = self.settings.keepalive_interval;
        match self
            .keepalive
            .handle_timeout(now, self.backpressure.paused())
        {
            Tick::NotYet => {}
            Tick::Ping | Tick::Missed if connecting => {
                self.close(ctx, CloseReason::ConnectTimeout(interval))
            }
            Tick::Missed => self.close(ctx, CloseReason::KeepaliveTimeout(interval)),
            Tick::Ping if self.peer.supports_ping() => self.send(ctx, Cmd::Ping(CommandPing {})),
            Tick::Ping => self.keepalive.record_activity(),
        }
        self.producers.expire_recently_closed(now);
    }

    #[inline]
    fn confirm_liveness(&mut self, ctx: &mut Context<'_>) {
        if self.probes.is_empty() {
            return;
        }
        for probe in self.probes.take_all() {
            self.send_to_topic(
                ctx,
                &probe.topic,
                TopicCommand::ConnectionAlive { token: probe.token },
            );
        }
    }

    /// Where the entry of an unwritten frame can be re-read. `None` if it is not stored or its
    /// consumer has closed.
    #[must_use]
    pub fn stored_position(&self, token: &WriteToken) -> Option<(TopicName, Position)> {
        let (id, incarnation) = token.delivered_to?;
        let consumer = self.consumers.get(id)?;
        let is_persistent = consumer.topic.domain() == Domain::Persistent;
        (is_persistent && consumer.incarnation == incarnation)
            .then(|| (consumer.topic.clone(), token.position))
    }

    fn on_frames_written(&mut self, ctx: &mut Context<'_>, written: &WrittenFrames) {
        self.backpressure
            .response_bytes
            .decrease(written.response_bytes);
        for (consumer_id, incarnation, bytes) in written.delivered.iter().copied() {
            let Some(consumer) = self.consumers.get(consumer_id) else {
                continue;
            };
            if consumer.incarnation == incarnation && consumer.state == HandleState::Ready {
                let topic = consumer.topic.clone();
                self.send_to_topic(ctx, &topic, TopicCommand::Written { consumer_id, bytes });
            }
        }
    }

    /// Updates shutdown, backpressure and timer state after each input.
    pub(crate) fn finish_input(&mut self, ctx: &mut Context<'_>) {
        if self.phase == Phase::ShuttingDown {
            shutdown::close_if_drained(self, ctx);
        }
        if self.phase == Phase::Closed {
            return;
        }
        match self.backpressure.update() {
            Some(Change::Pause) => ctx.effects.push(SessionEffect::PauseReading),
            Some(Change::Resume) => {
                // The pause must not count against the peer.
                self.keepalive.record_activity();
                ctx.effects.push(SessionEffect::ResumeReading);
            }
            None => {}
        }
        let next = self.next_deadline();
        if self.scheduled_deadline != Some(next) {
            self.scheduled_deadline = Some(next);
            ctx.effects.push(SessionEffect::WakeAt(next));
        }
    }

    /// The address to send when a topic is unloaded, as LOOKUP would return it. `None` if the
    /// feature is off or the client's listener is ambiguous.
    pub(crate) fn assigned_address(&self) -> Option<Arc<ServiceAddress>> {
        let enabled = self.settings.send_assigned_broker_url;
        let known = self.lookup_address.as_ref();
        let known = known.or_else(|| self.settings.listeners.unambiguous_address());
        known.filter(|_| enabled).cloned()
    }

    pub(crate) fn authorize(
        &self,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError> {
        self.authorization
            .authorize(&self.peer.principal, action, resource)
    }

    /// Sends a command that carries no entry.
    pub(crate) fn send(&mut self, ctx: &mut Context<'_>, command: Cmd) {
        self.send_command(ctx, command.into());
    }

    /// Like [`Self::send`], for a command in any form.
    #[inline]
    pub(crate) fn send_command(&mut self, ctx: &mut Context<'_>, command: BrokerCommand) {
        let bytes = command.approximate_len() as u64 + RESPONSE_OVERHEAD_BYTES;
        self.backpressure.response_bytes.increase(bytes);
        let token = WriteToken::for_response(bytes);
        ctx.effects.push(SessionEffect::SendFrame(OutFrame {
            command,
            payload: None,
            token,
        }));
    }

    pub(crate) fn send_success(&mut self, ctx: &mut Context<'_>, request_id: u64) {
        self.send(
            ctx,
            Cmd::Success(CommandSuccess {
                request_id: Some(request_id),
                schema: None,
            }),
        );
    }

    pub(crate) fn send_error(
        &mut self,
        ctx: &mut Context<'_>,
        request_id: u64,
        cause: BrokerError,
    ) {
        let error = CommandError {
            request_id: Some(request_id),
            error: Some(cause.code as i32),
            message: Some(cause.message),
        };
        self.send(ctx, Cmd::Error(error));
    }

    /// Sends the error response, or counts the command as ignored if it has none.
    pub(crate) fn reject(&mut self, ctx: &mut Context<'_>, response: Option<Cmd>) {
        match response {
            Some(response) => self.send(ctx, response),
            None => self.counters.requests_ignored += 1,
        }
    }

    pub(crate) fn send_to_topic(
        &self,
        ctx: &mut Context<'_>,
        topic: &TopicName,
        command: TopicCommand,
    ) {
        let command = ToTopic {
            topic: topic.clone(),
            session: self.id,
            command,
        };
        ctx.effects.push(SessionEffect::Command(command));
    }

    /// Registers a request that waits for a topic's response.
    pub(crate) fn add_pending(&mut self, pending: PendingRequest) -> OpId {
        self.backpressure.requests.increase(1);
        if pending.has_large_response() {
            self.backpressure.large_requests.increase(1);
        }
        self.pending.add(pending)
    }

    /// Removes a pending request and releases its backpressure.
    pub(crate) fn take_pending(&mut self, op_id: OpId) -> Option<PendingRequest> {
        let pending = self.pending.take(op_id);
        self.take_schema_check(op_id);
        match &pending {
            // Already released at its first response.
            Some(PendingRequest::Producer {
                is_queued: true, ..
            }) => {}
            Some(pending) => {
                self.backpressure.requests.decrease(1);
                if pending.has_large_response() {
                    self.backpressure.large_requests.decrease(1);
                }
            }
            None => self.counters.events_dropped += 1,
        }
        pending
    }

    pub(crate) fn take_schema_check(&mut self, op_id: OpId) -> Option<SchemaCheck> {
        let pending = self.schema_checks.remove(&op_id)?;
        self.backpressure.publish_bytes.decrease(pending.bytes());
        Some(pending)
    }

    pub(crate) fn remove_producer(&mut self, id: u64) {
        let discarded = self.producers.remove(id);
        self.backpressure.publishes.decrease(discarded);
    }

    pub(crate) fn close(&mut self, ctx: &mut Context<'_>, reason: CloseReason) {
        if self.phase == Phase::Closed {
            return;
        }
        shutdown::detach_from_topics(self, ctx);
        ctx.effects.push(SessionEffect::Close { reason });
    }
}

/// The name of a command, as the protocol writes it.
pub(crate) fn name_of(command: Type) -> &'static str {
    command.as_str_name()
}
