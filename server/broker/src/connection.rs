//! A client connection. One task owns the socket, the session state machine and the queues between
//! them.
//!
//! Each loop iteration decodes buffered input, drains the mailbox, applies the session's effects
//! and writes as much as the socket accepts. The loop awaits only in [`Connection::wait`].

mod authentication;
mod close;
mod command_queue;
mod effects;
mod inbound;
mod memory;
mod outbox;
pub(crate) mod read_turns;
pub(crate) mod refusal_log;
mod reservation;
mod transport;

use crate::admission::{Ticket, evicted};
use crate::context::{BrokerContext, to_std_instant};
use crate::counters::add;
use crate::inline_poll::yield_if_inline;
use crate::memory_manager::OutboundKind;
use crate::registry::{EventBatch, Mailbox};
pub use close::linger;
use command_queue::CommandQueue;
use hulse_events::SessionEvent;
use hulse_model::{Now, SessionId};
use hulse_pulsar_wire::frame::max_frame_size;
use hulse_session::{
    CloseReason, Session, SessionEffect, SessionInput, SessionSettings, WrittenFrames,
};
pub use inbound::READ_BYTES_MAX as CONNECTION_READ_BYTES_MAX;
use inbound::{Inbound, ReadOutcome};
use memory::wait_writable;
use outbox::Outbox;
use read_turns::ReadTurn;
use reservation::MemoryReservation;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};
pub use transport::Transport;

/// Limits event batches per iteration so that writes are not starved.
const BATCHES_PER_ITERATION_MAX: usize = 64;

/// The broker's lifecycle stage, as broadcast to connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerStage {
    /// Normal operation.
    Serving,
    /// Graceful shutdown: sessions detach from their topics and notify their clients.
    Draining,
    /// Connections must close immediately.
    Stopped,
}

/// A binary protocol connection.
pub struct Connection {
    broker: Arc<BrokerContext>,
    socket: Transport,
    peer: SocketAddr,
    id: SessionId,
    session: Session,
    authenticating: Option<authentication::Check>,
    mailbox: Mailbox,
    inbound: Inbound,
    outbox: Outbox,
    commands: CommandQueue,
    read_turn: ReadTurn,
    reservation: MemoryReservation,
    /// An evicted entry is being read back from the log.
    is_reloading: bool,
    /// The last write has filled the socket.
    is_socket_full: bool,
    /// A full socket has taken more bytes since the last timeout, so the peer is reading.
    has_drained: bool,
    /// A complete frame has arrived since the inbound permit was last released.
    frame_received: bool,
    /// Reading is paused until pending publishes complete; see
    /// [`MemoryReservation::should_throttle`].
    is_throttled: bool,
    effects: Vec<SessionEffect>,
    wake_at: Option<hulse_model::Instant>,
    reading_paused: bool,
    undecoded: bool,
    closing: Option<CloseReason>,
    abort_reason: Option<String>,
    /// Whether the peer has sent an HTTP `OPTIONS` request.
    is_described: bool,
    stage: watch::Receiver<BrokerStage>,
    /// Held until the peer has authenticated.
    ticket: Option<Ticket>,
}

enum WakeReason {
    Events(EventBatch),
    Authenticated(authentication::Outcome),
    Submitted,
    ReadTurn,
    Writable,
    Readable,
    /// Memory for a large inbound message was granted.
    PermitAcquired,
    /// The publish buffer is below its limit again.
    PublishBufferAvailable,
    /// The socket accepts no data and other connections need the buffered memory.
    WriteStalled,
    /// The peer stalled in the middle of a large message while others wait for a permit.
    ReadStalled,
    Timeout,
    BrokerStage(BrokerStage),
}

/// Why the connection loop ended.
enum ExitReason {
    /// The session closed the connection, and the final flush is over.
    Closed(CloseReason),
    /// The peer closed or broke the connection.
    Disconnected(Option<io::Error>),
    /// The broker can no longer serve this peer.
    Aborted(String),
    /// The shutdown grace period ended or a shard has stopped.
    Shutdown,
}

impl Connection {
    /// Wraps an accepted socket. `settings` are those of the port that accepted it.
    pub fn new(
        broker: Arc<BrokerContext>,
        settings: Arc<SessionSettings>,
        socket: Transport,
        peer: SocketAddr,
        id: SessionId,
        mailbox: Mailbox,
        mut stage: watch::Receiver<BrokerStage>,
    ) -> Connection {
        // Do not miss a shutdown that began while the connection was being accepted.
        stage.mark_changed();
        let inbound = Inbound::new(max_frame_size(settings.max_message_size));
        let session = Session::new(
            id,
            settings,
            Arc::clone(&broker.authorization) as _,
            peer.to_string(),
            broker.now(),
        );
        let reservation = MemoryReservation::new(Arc::clone(&broker.memory));
        Connection {
            broker,
            socket,
            peer,
            id,
            session,
            authenticating: None,
            mailbox,
            inbound,
            outbox: Outbox::default(),
            commands: CommandQueue::default(),
            read_turn: ReadTurn::default(),
            reservation,
            is_reloading: false,
            is_socket_full: false,
            has_drained: false,
            frame_received: false,
            is_throttled: false,
            effects: Vec::new(),
            wake_at: None,
            reading_paused: false,
            undecoded: false,
            closing: None,
            abort_reason: None,
            is_described: false,
            stage,
            ticket: None,
        }
    }

    /// Counts the connection towards its port's limit of unauthenticated ones.
    pub fn with_ticket(self, ticket: Option<Ticket>) -> Connection {
        Connection { ticket, ..self }
    }

    /// Names a peer that is authenticated already.
    pub fn with_principal(mut self, principal: hulse_session::Principal) -> Connection {
        self.session.set_principal(principal);
        self
    }

    /// Serves the peer until one side closes.
    pub async fn serve(mut self) {
        let end = self.run().await;
        self.read_turn.leave_queue();
        match &end {
            // A command has asked who this broker is.
            ExitReason::Closed(CloseReason::InvalidFrame(_)) if self.is_described => {}
            ExitReason::Closed(reason) => {
                tracing::info!("closed connection from {}: {reason}", self.peer)
            }
            ExitReason::Disconnected(None) => {
                tracing::debug!("{} closed its connection", self.peer)
            }
            ExitReason::Disconnected(Some(error)) => {
                tracing::info!("lost connection from {}: {error}", self.peer)
            }
            ExitReason::Aborted(cause) => {
                tracing::warn!("closed connection from {}: {cause}", self.peer)
            }
            ExitReason::Shutdown => tracing::debug!("dropped connection from {}", self.peer),
        }
        if matches!(end, ExitReason::Disconnected(_) | ExitReason::Aborted(_)) {
            self.handle_input(SessionInput::Disconnected);
        }
        self.apply_effects();
        self.submit_remaining().await;
        self.broker.registry.unregister(self.id, self.peer.ip());
        self.broker.resources.watchers.remove_session(self.id);
        self.broker.consumer_groups.leave(self.id, None);
        self.record_counters();
        if let (ExitReason::Closed(_), Transport::Socket(socket)) = (end, self.socket) {
            linger(socket.into_tcp()).await;
        }
    }

    fn record_counters(&self) {
        let (counters, session_counters) = (&self.broker.counters, self.session.counters());
        add(&counters.connections_closed, 1);
        add(
            &counters.requests_ignored,
            session_counters.requests_ignored,
        );
        add(&counters.sends_dropped, session_counters.sends_dropped);
        add(
            &counters.acks_of_unreadable_entries,
            session_counters.acks_with_validation_error,
        );
    }

    async fn run(&mut self) -> ExitReason {
        let sleep = sleep_until(Instant::now());
        tokio::pin!(sleep);
        let mut sleeping_until = None;
        // Nothing is due yet; this makes the session report its first deadline.
        self.handle_input(SessionInput::Timeout);
        self.apply_effects();
        loop {
            loop {
                self.decode();
                self.drain_mailbox();
                if self.commands.submit_ready(&self.broker).is_err() {
                    return ExitReason::Shutdown;
                }
                self.update_reservation();
                match self.write() {
                    Ok(true) => {}
                    // An event may have resumed reading, and already buffered frames trigger no
                    // wakeup.
                    Ok(false) if self.may_decode() => {}
                    Ok(false) => break,
                    Err(error) => return ExitReason::Disconnected(Some(error)),
                }
            }
            if let Some(cause) = self.abort_reason.take() {
                return ExitReason::Aborted(cause);
            }
            if let Some(reason) = &self.closing {
                let reason = reason.clone();
                self.read_turn.leave_queue();
                return self.final_flush(reason).await;
            }
            if self.wake_at != sleeping_until {
                sleeping_until = self.wake_at;
                if let Some(instant) = self.wake_at {
                    sleep
                        .as_mut()
                        .reset(to_std_instant(&self.broker.clock, instant).into());
                }
            }
            match self.wait(sleep.as_mut(), sleeping_until.is_some()).await {
                Ok(WakeReason::Events(events)) => {
                    if self.is_throttled {
                        self.handle_input(SessionInput::ReadSuspended);
                    }
                    self.handle_events(events);
                }
                Ok(
                    WakeReason::Submitted
                    | WakeReason::PermitAcquired
                    | WakeReason::PublishBufferAvailable,
                ) => {
                    self.handle_input(SessionInput::ReadSuspended);
                    self.apply_effects();
                }
                Ok(WakeReason::Authenticated(outcome)) => {
                    self.handle_input(SessionInput::Authenticated(outcome));
                    self.apply_effects();
                }
                Ok(WakeReason::ReadTurn) => {}
                Ok(WakeReason::Writable) => self.start_reload(),
                Ok(WakeReason::WriteStalled) => self.evict_or_abort(),
                Ok(WakeReason::ReadStalled) => {
                    let cause = "the client stalled in the middle of a large message while other connections \
                     were waiting for memory";
                    return ExitReason::Aborted(cause.to_owned());
                }
                Ok(WakeReason::Readable) => match self.read() {
                    Ok(true) => {}
                    Ok(false) => return ExitReason::Disconnected(None),
                    Err(error) => return ExitReason::Disconnected(Some(error)),
                },
                Ok(WakeReason::Timeout) => {
                    self.wake_at = None;
                    sleeping_until = None;
                    let has_received = self.inbound.take_partial_progress();
                    let has_drained = std::mem::take(&mut self.has_drained);
                    if (has_received || has_drained) && self.session.is_connected() {
                        self.handle_input(SessionInput::BytesMoved);
                    }
                    if self.reservation.awaits_permit()
                        || self.commands.is_waiting()
                        || self.is_throttled
                        || self.read_turn.is_over()
                    {
                        self.handle_input(SessionInput::ReadSuspended);
                    }
                    self.handle_input(SessionInput::Timeout);
                    self.apply_effects();
                }
                Ok(WakeReason::BrokerStage(BrokerStage::Serving)) => {}
                Ok(WakeReason::BrokerStage(BrokerStage::Draining)) => {
                    self.handle_input(SessionInput::Shutdown);
                    self.apply_effects();
                }
                Ok(WakeReason::BrokerStage(BrokerStage::Stopped)) => return ExitReason::Shutdown,
                Err(end) => return end,
            }
        }
    }

    /// The only await point of the connection loop.
    async fn wait(
        &mut self,
        sleep: std::pin::Pin<&mut Sleep>,
        has_deadline: bool,
    ) -> Result<WakeReason, ExitReason> {
        self.ticket.take_if(|_| self.session.is_connected());
        self.is_throttled = self.reservation.should_throttle();
        let may_read = !self.reading_paused
            && !self.is_throttled
            && !self.commands.is_waiting()
            && !self.undecoded
            && !self.read_turn.is_over()
            && !self.reservation.awaits_permit();
        let must_write = !self.outbox.is_empty() && !self.is_reloading;
        let is_evicted = self.outbox.next_to_reload().is_some();
        let waiting = self
            .reservation
            .outbound_kind(&self.outbox)
            .filter(|_| must_write);
        let is_holding_permit = self
            .reservation
            .is_peer_holding_permit(may_read, &self.outbox);
        let (last_write_progress, last_read_progress) = (
            self.reservation.last_write_progress,
            self.reservation.last_read_progress,
        );
        let memory = Arc::clone(&self.broker.memory);
        let disconnected = |error| ExitReason::Disconnected(Some(error));
        yield_if_inline().await;
        tokio::select! {
            biased;
            changed = self.stage.changed() => match changed {
                Ok(()) => Ok(WakeReason::BrokerStage(*self.stage.borrow_and_update())),
                Err(_) => Err(ExitReason::Shutdown),
            },
            () = evicted(&mut self.ticket), if self.ticket.is_some() => Err(ExitReason::Disconnected(None)),
            () = self.read_turn.begin_next() => Ok(WakeReason::ReadTurn),
            outcome = authentication::finish(&mut self.authenticating) => Ok(WakeReason::Authenticated(outcome)),
            events = self.mailbox.recv() => events.map(WakeReason::Events).ok_or(ExitReason::Shutdown),
            submitted = self.commands.submit_next(&self.broker) => {
                submitted.map(|()| WakeReason::Submitted).map_err(|_| ExitReason::Shutdown)
            }
            () = self.reservation.wait_for_permit() => Ok(WakeReason::PermitAcquired),
            () = memory.wait_for_publish_buffer(), if self.is_throttled => Ok(WakeReason::PublishBufferAvailable),
            ready = wait_writable(&self.socket, is_evicted, &memory), if must_write => {
                ready.map(|()| WakeReason::Writable).map_err(disconnected)
            }
            ready = self.socket.readable(), if may_read => ready.map(|()| WakeReason::Readable).map_err(disconnected),
            () = sleep, if has_deadline => Ok(WakeReason::Timeout),
            () = memory.wait_for_write_stall(last_write_progress, waiting.unwrap_or(OutboundKind::NonEvictable)), if waiting.is_some() => {
                Ok(WakeReason::WriteStalled)
            }
            () = memory.wait_for_read_stall(last_read_progress), if is_holding_permit => Ok(WakeReason::ReadStalled),
        }
    }

    /// Reads once. Returns false at end of stream.
    fn read(&mut self) -> io::Result<bool> {
        let (has_permit, is_memory_low) = (
            self.reservation.has_permit(),
            self.reservation.is_publish_buffer_full(),
        );
        match self
            .inbound
            .read(&mut self.socket, has_permit, is_memory_low)?
        {
            ReadOutcome::Bytes(count) => {
                self.reservation.record_read(count);
                add(&self.broker.counters.bytes_read, count as u64);
                self.undecoded = true;
                let caller = self.commands.caller(self.session.role());
                (self.read_turn).record_read(count, &self.broker.read_turns, caller);
                Ok(true)
            }
            ReadOutcome::WouldBlock => Ok(true),
            ReadOutcome::Eof => Ok(false),
        }
    }

    /// Passes buffered frames to the session until it pauses reading or a command has to wait for
    /// credit.
    fn decode(&mut self) {
        let mut now = None;
        while self.may_decode() {
            match self.inbound.next_frame(self.session.is_connected()) {
                Ok(Some(frame)) => {
                    self.frame_received = true;
                    let now = *now.get_or_insert_with(|| self.broker.now());
                    self.handle_input_at(now, SessionInput::Frame(frame));
                }
                Ok(None) => self.undecoded = false,
                Err(error) => {
                    self.undecoded = false;
                    if !self.session.is_connected() && self.inbound.starts_with(b"OPTIONS ") {
                        self.is_described = true;
                        self.outbox.push_text(&crate::addresses::options_response(
                            &self.broker.description,
                        ));
                    }
                    self.handle_input(SessionInput::InvalidFrame(error));
                }
            }
            self.apply_effects();
        }
    }

    fn may_decode(&self) -> bool {
        self.undecoded
            && !self.reading_paused
            && !self.commands.is_waiting()
            && self.closing.is_none()
    }

    fn drain_mailbox(&mut self) {
        for _ in 0..BATCHES_PER_ITERATION_MAX {
            match self.mailbox.try_recv() {
                Ok(events) => self.handle_events(events),
                Err(_) => break,
            }
        }
    }

    fn handle_events(&mut self, batch: EventBatch) {
        let now = self.broker.now();
        if batch.permissions_changed && self.closing.is_none() {
            let revoked = self.session.recheck_permissions(now, &mut self.effects);
            (self.broker.refusals).log_revocations(&revoked, self.peer, now.instant);
        }
        for event in batch.events {
            match event {
                // The session never uses request id 0, so these are the results of an entry reload.
                SessionEvent::AdminDone {
                    request_id: 0,
                    result,
                } => self.handle_reloaded(result),
                SessionEvent::RequestRejected {
                    request_id: 0,
                    error,
                } => self.handle_reloaded(Err(error)),
                event => self.handle_input_at(now, SessionInput::Event(event)),
            }
            // An effect is large, and a whole batch of them would not stay in the CPU cache.
            self.apply_effects();
        }
        self.apply_effects();
        // From here on the entries are accounted to this connection's outbox.
        self.reservation.update_outbound(&self.outbox);
        drop(batch.memory_guard);
    }

    /// Writes what the socket accepts and notifies the session. Returns true if that produced
    /// effects.
    fn write(&mut self) -> io::Result<bool> {
        if self.outbox.is_empty() || self.is_reloading {
            self.reservation.update_outbound(&self.outbox);
            return Ok(false);
        }
        let before = self.outbox.written_bytes();
        let mut written = WrittenFrames::new();
        let outcome = self.outbox.write(&mut self.socket, &mut written);
        add(
            &self.broker.counters.bytes_written,
            self.outbox.written_bytes() - before,
        );
        outcome?;
        if self.outbox.written_bytes() > before {
            self.reservation.last_write_progress = Instant::now();
            self.has_drained |= self.is_socket_full;
        }
        self.is_socket_full = !self.outbox.is_empty();
        self.reservation.update_outbound(&self.outbox);
        if written.is_empty() {
            return Ok(false);
        }
        self.handle_input(SessionInput::FramesWritten(written));
        let has_effects = !self.effects.is_empty();
        self.apply_effects();
        Ok(has_effects)
    }

    fn handle_input(&mut self, input: SessionInput) {
        self.handle_input_at(self.broker.now(), input);
    }

    /// Lets a batch of inputs share one reading of the clocks.
    fn handle_input_at(&mut self, now: Now, input: SessionInput) {
        if self.closing.is_none() {
            self.session.handle(now, input, &mut self.effects);
        }
    }
}
