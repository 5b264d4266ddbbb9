//! A client, a broker session and one topic, connected by queues without sockets or a clock.

mod topic;

use hulse_events::SessionEvent;
use hulse_model::{Instant, Now, SessionId};
use hulse_pulsar_wire::client::{
    Client, ClientEffect, ClientEvent, ClientInput, ClientRequest, ClientSettings,
};
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_session::{
    AllowAll, Session, SessionEffect, SessionInput, SessionSettings, WrittenFrames,
};
use std::collections::VecDeque;
use std::sync::Arc;
use topic::Topic;

pub struct Fixture {
    client: Client,
    session: Option<Session>,
    pub topic: Topic,
    now: Now,
    sessions: u64,
    events: Vec<ClientEvent>,
    deadlines: [Option<Instant>; 2],
    is_partitioned: bool,
    /// Connections closed by either side.
    pub closes: u32,
    queue: VecDeque<PendingInput>,
}

#[expect(clippy::large_enum_variant, reason = "the queue is short")]
enum PendingInput {
    Client(ClientInput),
    Session(SessionInput),
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture {
            client: Client::new(ClientSettings::default()),
            session: None,
            topic: Topic::default(),
            now: Now::at_millis(0),
            sessions: 0,
            events: Vec::new(),
            deadlines: [None, None],
            is_partitioned: false,
            closes: 0,
            queue: VecDeque::new(),
        }
    }

    pub fn connected() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.connect();
        fixture
    }

    pub fn connect(&mut self) {
        self.sessions += 1;
        let settings =
            SessionSettings::with_service_urls("pulsar://localhost:6650".to_owned(), None);
        let (id, address) = (SessionId(self.sessions), "client:1".to_owned());
        self.session = Some(Session::new(
            id,
            Arc::new(settings),
            Arc::new(AllowAll),
            address,
            self.now,
        ));
        self.run_until_idle(PendingInput::Client(ClientInput::Connected));
    }

    pub fn lose_connection(&mut self) {
        self.run_until_idle(PendingInput::Session(SessionInput::Disconnected));
        self.session = None;
        self.run_until_idle(PendingInput::Client(ClientInput::Disconnected));
    }

    pub fn partition_network(&mut self) {
        self.is_partitioned = true;
    }

    pub fn request(&mut self, request: ClientRequest) {
        self.run_until_idle(PendingInput::Client(ClientInput::Request(request)));
    }

    pub fn take_events(&mut self) -> Vec<ClientEvent> {
        std::mem::take(&mut self.events)
    }

    pub fn session_handles(&self) -> (usize, usize) {
        self.session.as_ref().map_or((0, 0), Session::handle_counts)
    }

    pub fn close_all_clients(&mut self) {
        for message in self.topic.close_all_clients() {
            self.run_until_idle(PendingInput::Session(SessionInput::Event(message)));
        }
    }

    pub fn advance_millis(&mut self, millis: u64) {
        self.now = Now::at_millis(self.now.wall.0 + millis);
        let due = |wake: Option<Instant>| wake.is_some_and(|wake| wake <= self.now.instant);
        if due(self.deadlines[0]) {
            self.run_until_idle(PendingInput::Client(ClientInput::Timeout));
        }
        if self.deadlines[1].is_some_and(|wake| wake <= self.now.instant) {
            self.run_until_idle(PendingInput::Session(SessionInput::Timeout));
        }
    }

    fn run_until_idle(&mut self, first: PendingInput) {
        self.queue.push_back(first);
        while let Some(next) = self.queue.pop_front() {
            match next {
                PendingInput::Client(input) => self.step_client(input),
                PendingInput::Session(input) => self.step_session(input),
            }
        }
    }

    fn step_client(&mut self, input: ClientInput) {
        let mut effects = Vec::new();
        self.client.handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                ClientEffect::SendFrame(frame) if !self.is_partitioned => {
                    let frame = round_trip(&frame.command, frame.payload.as_deref());
                    self.queue
                        .push_back(PendingInput::Session(SessionInput::Frame(frame.into())));
                }
                ClientEffect::SendFrame(_) | ClientEffect::Reconnect { .. } => {}
                ClientEffect::AuthChallenge => unreachable!("the client has no credentials"),
                ClientEffect::Event(event) => self.events.push(event),
                ClientEffect::WakeAt(deadline) => self.deadlines[0] = Some(deadline),
                ClientEffect::Close { .. } => self.closes += 1,
            }
        }
    }

    fn step_session(&mut self, input: SessionInput) {
        let Some(session) = &mut self.session else {
            return;
        };
        let mut effects = Vec::new();
        session.handle(self.now, input, &mut effects);
        let mut written = WrittenFrames::new();
        let mut events: Vec<SessionEvent> = Vec::new();
        for effect in effects {
            match effect {
                SessionEffect::SendFrame(out) => {
                    written.add(out.token);
                    if !self.is_partitioned {
                        let frame =
                            round_trip(&out.command.to_base_command(), out.payload.as_deref());
                        self.queue
                            .push_back(PendingInput::Client(ClientInput::Frame(frame)));
                    }
                }
                SessionEffect::Command(message) => events.extend(self.topic.handle(message)),
                SessionEffect::WakeAt(deadline) => self.deadlines[1] = Some(deadline),
                SessionEffect::Close { .. } => self.closes += 1,
                SessionEffect::PauseReading
                | SessionEffect::ResumeReading
                | SessionEffect::ListTopics(_)
                | SessionEffect::CreatePartitionedTopic { .. }
                | SessionEffect::FindOwner(_)
                | SessionEffect::Authenticate(_)
                | SessionEffect::JoinGroup { .. }
                | SessionEffect::LeaveGroup { .. }
                | SessionEffect::Warn(..)
                | SessionEffect::EndWatch { .. } => {}
            }
        }
        if !written.is_empty() {
            self.queue
                .push_back(PendingInput::Session(SessionInput::FramesWritten(written)));
        }
        for message in events {
            self.queue
                .push_back(PendingInput::Session(SessionInput::Event(message)));
        }
    }
}

/// Encodes and decodes a frame, as a real connection would.
fn round_trip(command: &BaseCommand, payload: Option<&[u8]>) -> hulse_pulsar_wire::frame::Frame {
    let mut bytes = bytes::BytesMut::new();
    match payload {
        None => encode_command(command, &mut bytes),
        Some(payload) => {
            encode_payload_header(command, payload.len(), &mut bytes);
            bytes.extend_from_slice(payload);
        }
    }
    decode_frame(&mut bytes, u32::MAX)
        .expect("a frame")
        .expect("whole")
}
