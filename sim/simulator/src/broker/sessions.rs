//! The broker's side of connections: frame decoding, sessions and frame encoding.

use super::BrokerEffect;
use crate::exclusive_producers::is_exclusive_session;
use crate::regions::is_application_session;
use crate::table_client::is_table_session;
use crate::transfers::is_transfer_session;
use bytes::{Bytes, BytesMut};
use hulse_events::{OwnerRequest, SessionEvent, ToSession, ToTopic};
use hulse_model::{Now, SessionId};
use hulse_pulsar_wire::frame::{
    decode_frame, encode_command, encode_payload_header, max_frame_size,
};
use hulse_session::{
    AllowAll, OutFrame, Session, SessionEffect, SessionInput, SessionSettings, WriteToken,
    WrittenFrames,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The sessions of one broker process.
pub struct Sessions {
    settings: Arc<SessionSettings>,
    connections: BTreeMap<SessionId, Connection>,
    /// Whether any connection may have frames to write.
    has_frames: bool,
    /// Events for sessions without a connection.
    mailboxes: BTreeMap<SessionId, Vec<SessionEvent>>,
    outputs: Vec<SessionOutput>,
}

/// An action for the broker to perform.
#[derive(Debug)]
pub enum SessionOutput {
    /// Pass this on to the simulation.
    Effect(BrokerEffect),
    /// Queue a command at its topic's shard.
    Command(ToTopic),
    /// Answer a lookup in a cluster.
    FindOwner(SessionId, OwnerRequest),
}

/// A session and its buffers.
struct Connection {
    session: Session,
    inbound: BytesMut,
    outbox: VecDeque<(Bytes, WriteToken)>,
    written: WrittenFrames,
    mailbox: Vec<SessionEvent>,
    reading_paused: bool,
    closing: bool,
}

impl Sessions {
    /// Starts without connections.
    #[must_use]
    pub fn new(settings: SessionSettings) -> Sessions {
        Sessions {
            settings: Arc::new(settings),
            connections: BTreeMap::new(),
            has_frames: false,
            mailboxes: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    /// Returns the outputs produced since the last call.
    pub fn take_outputs(&mut self) -> Vec<SessionOutput> {
        std::mem::take(&mut self.outputs)
    }

    /// Sends a command for a session without a connection.
    pub fn send_to_topic(&mut self, command: ToTopic) {
        self.outputs.push(SessionOutput::Command(command));
    }

    /// Takes the events queued for a session without a connection.
    pub fn take_events(&mut self, session: SessionId) -> Vec<SessionEvent> {
        self.mailboxes.remove(&session).unwrap_or_default()
    }

    /// The sessions that have a connection.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        let connections = self.connections.iter();
        connections.map(|(id, connection)| (*id, &connection.session))
    }

    /// The largest frame that a client may send.
    #[must_use]
    pub fn frame_bytes_max(&self) -> u32 {
        max_frame_size(self.settings.max_message_size)
    }

    /// Creates the session for a new connection.
    pub fn handle_connect(&mut self, id: SessionId, now: Now) {
        let settings = Arc::clone(&self.settings);
        let session = Session::new(
            id,
            settings,
            Arc::new(AllowAll),
            format!("client-{}", id.0),
            now,
        );
        self.outputs
            .push(SessionOutput::Effect(BrokerEffect::SessionWake(
                id,
                session.next_deadline(),
            )));
        let connection = Connection {
            session,
            inbound: BytesMut::new(),
            outbox: VecDeque::new(),
            written: WrittenFrames::new(),
            mailbox: Vec::new(),
            reading_paused: false,
            closing: false,
        };
        self.connections.insert(id, connection);
    }

    /// Handles bytes from a client.
    pub fn handle_bytes(&mut self, id: SessionId, bytes: &[u8], now: Now) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.inbound.extend_from_slice(bytes);
            self.decode(id, now);
        }
    }

    /// Handles a client's disconnect.
    pub fn handle_disconnect(&mut self, id: SessionId, now: Now) {
        self.step_session(id, SessionInput::Disconnected, now);
        self.connections.remove(&id);
    }

    /// Starts a graceful shutdown, in which sessions detach from their topics and clients.
    pub fn begin_shutdown(&mut self, now: Now) {
        let ids: Vec<SessionId> = self.connections.keys().copied().collect();
        ids.into_iter()
            .for_each(|id| self.step_session(id, SessionInput::Shutdown, now));
    }

    /// Delivers queued shard events to a session.
    pub fn handle_session_events(&mut self, id: SessionId, now: Now) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        for event in std::mem::take(&mut connection.mailbox) {
            self.step_session(id, SessionInput::Event(event), now);
        }
        self.decode(id, now);
    }

    /// Handles a session's timer.
    pub fn handle_timeout(&mut self, id: SessionId, now: Now) {
        self.step_session(id, SessionInput::Timeout, now);
        self.decode(id, now);
    }

    /// Connections with something to write.
    pub fn writers(&mut self) -> Vec<SessionId> {
        if !self.has_frames {
            return Vec::new();
        }
        let writers = self.connections.iter();
        let writers = writers.filter(|(_, connection)| !connection.outbox.is_empty());
        let writers: Vec<SessionId> = writers.map(|(id, _)| *id).collect();
        self.has_frames = !writers.is_empty();
        writers
    }

    /// Takes the next frame to write, which then counts as written.
    pub fn take_frame(&mut self, id: SessionId) -> Option<Bytes> {
        let connection = self.connections.get_mut(&id)?;
        let (bytes, token) = connection.outbox.pop_front()?;
        connection.written.add(token);
        Some(bytes)
    }

    /// Tells the session what was written since the last call.
    pub fn frames_written(&mut self, id: SessionId, now: Now) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let written = std::mem::take(&mut connection.written);
        if !written.is_empty() {
            self.step_session(id, SessionInput::FramesWritten(written), now);
            self.decode(id, now);
        }
    }

    /// Queues an event for its session.
    pub fn route_event(&mut self, event: ToSession) {
        if is_exclusive_session(event.session)
            || is_table_session(event.session)
            || is_transfer_session(event.session)
            || is_application_session(event.session)
        {
            self.mailboxes
                .entry(event.session)
                .or_default()
                .push(event.event);
            return;
        }
        // Events for a closed session are dropped.
        let Some(connection) = self.connections.get_mut(&event.session) else {
            return;
        };
        if connection.mailbox.is_empty() {
            self.outputs
                .push(SessionOutput::Effect(BrokerEffect::SessionEvents(
                    event.session,
                )));
        }
        connection.mailbox.push(event.event);
    }

    fn decode(&mut self, id: SessionId, now: Now) {
        let frame_bytes_max = self.frame_bytes_max();
        while let Some(connection) = self.connections.get_mut(&id)
            && !connection.reading_paused
            && !connection.closing
        {
            let input = match decode_frame(&mut connection.inbound, frame_bytes_max) {
                Ok(Some(frame)) => SessionInput::Frame(frame),
                Ok(None) => return,
                Err(error) => SessionInput::InvalidFrame(error),
            };
            self.step_session(id, input, now);
        }
    }

    fn step_session(&mut self, id: SessionId, input: SessionInput, now: Now) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if connection.closing {
            return;
        }
        let mut effects = Vec::new();
        connection.session.handle(now, input, &mut effects);
        let mut commands = Vec::new();
        for effect in effects {
            match effect {
                SessionEffect::SendFrame(frame) => {
                    let token = frame.token;
                    connection.outbox.push_back((encode(&frame), token));
                    self.has_frames = true;
                }
                SessionEffect::Command(command) => commands.push(command),
                SessionEffect::FindOwner(request) => {
                    self.outputs.push(SessionOutput::FindOwner(id, request))
                }
                // Simulated clients never list topics.
                SessionEffect::ListTopics(_)
                | SessionEffect::CreatePartitionedTopic { .. }
                | SessionEffect::Authenticate(_)
                | SessionEffect::JoinGroup { .. }
                | SessionEffect::LeaveGroup { .. }
                | SessionEffect::EndWatch { .. } => {}
                SessionEffect::WakeAt(instant) => {
                    self.outputs
                        .push(SessionOutput::Effect(BrokerEffect::SessionWake(
                            id, instant,
                        )))
                }
                SessionEffect::PauseReading => connection.reading_paused = true,
                SessionEffect::ResumeReading => connection.reading_paused = false,
                SessionEffect::Close { reason } => {
                    connection.closing = true;
                    self.outputs.push(SessionOutput::Effect(BrokerEffect::Close(
                        id,
                        reason.to_string(),
                    )));
                }
            }
        }
        for command in commands {
            self.send_to_topic(command);
        }
    }
}

fn encode(frame: &OutFrame) -> Bytes {
    let mut bytes = BytesMut::new();
    match &frame.payload {
        None => encode_command(&frame.command, &mut bytes),
        Some(payload) => {
            encode_payload_header(&frame.command, payload.len(), &mut bytes);
            bytes.extend_from_slice(payload);
        }
    }
    bytes.freeze()
}
