//! Producers that compete for exclusive access to a topic. They have no connections and send
//! commands directly to the shard, as sessions do.

use crate::broker::Sessions;
use crate::counts::Counts;
use hulse_events::{AccessMode, AddProducer, Publish, SessionEvent, ToTopic, TopicCommand};
use hulse_io::Rng;
use hulse_model::{Now, ProducerId, RequestId, SessionId, TopicName};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

/// The first of their session ids, far above those of connections.
pub const FIRST_SESSION: SessionId = SessionId(1 << 60);

/// Whether a session belongs to an exclusive producer.
#[must_use]
pub fn is_exclusive_session(session: SessionId) -> bool {
    (FIRST_SESSION.0..FIRST_SESSION.0 << 1).contains(&session.0)
}

/// Each session has one producer at a time.
const PRODUCER: ProducerId = 1;

/// A session has one request of each kind, so request ids need not differ.
const REQUEST: RequestId = 1;

/// A producer that requests exclusive access.
#[derive(Debug)]
pub struct ExclusiveProducer {
    topic: TopicName,
    number: usize,
    session: SessionId,
    /// An earlier session whose disconnect the broker has not yet noticed.
    stale_session: Option<SessionId>,
    state: State,
    /// The topic epoch of its last exclusive access.
    epoch: Option<u64>,
    next_sequence_id: u64,
    /// Whether it has had access since the drain began.
    is_done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Closed,
    Opening,
    Waiting,
    Open,
    Closing,
    /// Disconnected without the broker noticing.
    HalfOpen,
}

impl ExclusiveProducer {
    /// Creates a closed producer.
    #[must_use]
    pub fn new(topic: TopicName, number: usize) -> ExclusiveProducer {
        ExclusiveProducer {
            topic,
            number,
            session: FIRST_SESSION,
            stale_session: None,
            state: State::Closed,
            epoch: None,
            next_sequence_id: 0,
            is_done: false,
        }
    }

    /// Whether it had access during the drain and then closed.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done && self.state == State::Closed && self.stale_session.is_none()
    }

    /// Resets the producer after a broker exit.
    pub fn on_broker_exit(&mut self) {
        self.stale_session = None;
        self.state = State::Closed;
    }

    /// Disconnects from a broker that no longer owns the topic.
    pub fn disconnect(&mut self, sessions: &mut Sessions) {
        self.close_stale_session(sessions);
        self.send(sessions, TopicCommand::SessionClosed);
        self.state = State::Closed;
    }

    /// Handles pending events and takes one action. `session` must be an unused id.
    pub fn step(
        &mut self,
        sessions: &mut Sessions,
        session: SessionId,
        now: Now,
        draining: bool,
        rng: &mut dyn Rng,
        counts: &mut Counts,
    ) {
        if self.state != State::HalfOpen {
            for event in sessions.take_events(self.session) {
                self.handle_event(event, sessions, counts);
            }
        }
        if self.stale_session.is_some() && (draining || rng.chance(1, 4)) {
            self.close_stale_session(sessions);
        }
        match self.state {
            State::Closed if draining && self.is_done => {}
            State::Closed => {
                self.session = session;
                self.state = State::Opening;
                let add = self.random_request(rng);
                self.send(sessions, TopicCommand::AddProducer(Box::new(add)));
            }
            State::HalfOpen => {
                self.close_stale_session(sessions);
                self.stale_session = Some(self.session);
                self.state = State::Closed;
            }
            State::Opening | State::Closing => {}
            State::Waiting if draining => {}
            State::Open if draining => {
                self.is_done = true;
                self.close(sessions);
            }
            State::Waiting | State::Open => match rng.below(24) {
                0 => self.state = State::HalfOpen,
                1 => self.close(sessions),
                _ if self.state == State::Open => self.publish(sessions, now),
                _ => {}
            },
        }
    }

    /// Lets the broker notice the earlier disconnect.
    fn close_stale_session(&mut self, sessions: &mut Sessions) {
        if let Some(stale_session) = self.stale_session.take() {
            let command = TopicCommand::SessionClosed;
            self.send_as(stale_session, sessions, command);
        }
    }

    fn handle_event(&mut self, event: SessionEvent, sessions: &mut Sessions, counts: &mut Counts) {
        match event {
            SessionEvent::ProducerReady { ready: false, .. } => {
                counts.add("exclusive access waited for");
                self.state = State::Waiting;
            }
            SessionEvent::ProducerReady { topic_epoch, .. } => {
                counts.add("exclusive access granted");
                self.epoch = topic_epoch;
                // It may have requested to close before this response arrived.
                if self.state != State::Closing {
                    self.state = State::Open;
                }
            }
            SessionEvent::ProducerRejected { .. } => {
                counts.add("exclusive access rejected");
                self.state = State::Closed;
                // After a rejection, request a new epoch.
                self.epoch = None;
            }
            SessionEvent::CloseProducer { .. } | SessionEvent::UnloadedProducer { .. } => {
                counts.add("exclusive access revoked");
                self.state = State::Closed;
            }
            SessionEvent::ProducerClosed { .. } | SessionEvent::RequestRejected { .. } => {
                self.state = State::Closed;
            }
            SessionEvent::CheckLiveness { token, .. } => {
                self.send(sessions, TopicCommand::ConnectionAlive { token });
            }
            _ => {}
        }
    }

    fn random_request(&self, rng: &mut dyn Rng) -> AddProducer {
        let access_mode = match rng.below(8) {
            0 => AccessMode::ExclusiveWithFencing,
            1..=2 => AccessMode::Exclusive,
            _ => AccessMode::WaitForExclusive,
        };
        AddProducer {
            request_id: REQUEST,
            name: Some(format!("exclusive-{}", self.number)),
            user_provided_name: true,
            access_mode,
            topic_epoch: self.epoch.filter(|_| rng.chance(1, 2)),
            ..AddProducer::with_defaults(PRODUCER)
        }
    }

    fn close(&mut self, sessions: &mut Sessions) {
        self.state = State::Closing;
        let command = TopicCommand::CloseProducer {
            request_id: REQUEST,
            producer_id: PRODUCER,
        };
        self.send(sessions, command);
    }

    fn publish(&mut self, sessions: &mut Sessions, now: Now) {
        self.next_sequence_id += 1;
        let metadata = MessageMetadata {
            producer_name: Some(format!("exclusive-{}", self.number)),
            sequence_id: Some(self.next_sequence_id),
            publish_time: Some(now.wall.0),
            ..Default::default()
        };
        let publish = Publish {
            producer_id: PRODUCER,
            sequence_id: self.next_sequence_id,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            transaction: None,
            entry: encode_entry(&metadata, b"mine"),
        };
        self.send(sessions, TopicCommand::Publish(publish));
    }

    fn send(&self, sessions: &mut Sessions, command: TopicCommand) {
        self.send_as(self.session, sessions, command);
    }

    fn send_as(&self, session: SessionId, sessions: &mut Sessions, command: TopicCommand) {
        sessions.send_to_topic(ToTopic {
            topic: self.topic.clone(),
            session,
            command,
        });
    }
}
