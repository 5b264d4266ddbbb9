//! Clients that want a topic for themselves. They write letters to its desk as sessions do, and have no connections.

use crate::counts::Counts;
use crate::house::House;
use hulse_events::{AccessMode, AddProducer, Publish, SessionLetter, ToTopic, TopicLetter};
use hulse_io::Dice;
use hulse_model::{Now, ProducerId, RequestId, SessionId, TopicName};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

/// Their sessions are numbered from here, far from those of connections.
pub const FIRST_SESSION: SessionId = SessionId(1 << 60);

/// Whether a session is one of theirs.
#[must_use]
pub fn is_rival(session: SessionId) -> bool {
    (FIRST_SESSION.0..FIRST_SESSION.0 << 1).contains(&session.0)
}

/// Each has one producer at a time.
const PRODUCER: ProducerId = 1;

/// No answer tells which of a session's requests it is for: there is one of each kind.
const REQUEST: RequestId = 1;

/// One of them.
#[derive(Debug)]
pub struct Rival {
    topic: TopicName,
    number: usize,
    session: SessionId,
    /// An earlier one that is gone, and the broker has not noticed.
    ghost: Option<SessionId>,
    state: State,
    /// Under which it had the topic last.
    epoch: Option<u64>,
    next_sequence_id: u64,
    /// It had the topic since everybody was told to come to an end.
    is_done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Away,
    Asking,
    Waiting,
    In,
    Leaving,
    /// Its connection is gone, and the broker has not noticed.
    Dead,
}

impl Rival {
    /// One that has not come yet.
    #[must_use]
    pub fn new(topic: TopicName, number: usize) -> Rival {
        Rival {
            topic,
            number,
            session: FIRST_SESSION,
            ghost: None,
            state: State::Away,
            epoch: None,
            next_sequence_id: 0,
            is_done: false,
        }
    }

    /// Whether it had its turn, and left.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done && self.state == State::Away && self.ghost.is_none()
    }

    /// The house has died.
    pub fn house_died(&mut self) {
        self.ghost = None;
        self.state = State::Away;
    }

    /// Reads what came, and does a little of its work. `session`: a number that nobody had.
    pub fn act(
        &mut self,
        house: &mut House,
        session: SessionId,
        now: Now,
        calm: bool,
        dice: &mut dyn Dice,
        counts: &mut Counts,
    ) {
        if self.state != State::Dead {
            for letter in house.take_mail(self.session) {
                self.read(letter, house, counts);
            }
        }
        if self.ghost.is_some() && (calm || dice.chance(1, 4)) {
            self.lay_ghost(house);
        }
        match self.state {
            State::Away if calm && self.is_done => {}
            State::Away => {
                self.session = session;
                self.state = State::Asking;
                let add = self.wish(dice);
                self.write(house, TopicLetter::AddProducer(Box::new(add)));
            }
            State::Dead => {
                self.lay_ghost(house);
                self.ghost = Some(self.session);
                self.state = State::Away;
            }
            State::Asking | State::Leaving => {}
            State::Waiting if calm => {}
            State::In if calm => {
                self.is_done = true;
                self.leave(house);
            }
            State::Waiting | State::In => match dice.below(24) {
                0 => self.state = State::Dead,
                1 => self.leave(house),
                _ if self.state == State::In => self.publish(house, now),
                _ => {}
            },
        }
    }

    /// The broker notices.
    fn lay_ghost(&mut self, house: &mut House) {
        if let Some(ghost) = self.ghost.take() {
            let letter = TopicLetter::SessionGone;
            self.write_as(ghost, house, letter);
        }
    }

    fn read(&mut self, letter: SessionLetter, house: &mut House, counts: &mut Counts) {
        match letter {
            SessionLetter::ProducerReady { ready: false, .. } => {
                counts.add("exclusive access waited for");
                self.state = State::Waiting;
            }
            SessionLetter::ProducerReady { topic_epoch, .. } => {
                counts.add("exclusive access granted");
                self.epoch = topic_epoch;
                // It may have asked to leave before it heard.
                if self.state != State::Leaving {
                    self.state = State::In;
                }
            }
            SessionLetter::ProducerRefused { .. } => {
                counts.add("exclusive access refused");
                self.state = State::Away;
                // Who was told that others were before it asks for a new epoch.
                self.epoch = None;
            }
            SessionLetter::CloseProducer { .. } | SessionLetter::UnloadedProducer { .. } => {
                counts.add("exclusive access taken away");
                self.state = State::Away;
            }
            SessionLetter::ProducerLeft { .. } | SessionLetter::RequestRefused { .. } => {
                self.state = State::Away;
            }
            SessionLetter::AreYouThere { token, .. } => {
                self.write(house, TopicLetter::StillHere { token });
            }
            _ => {}
        }
    }

    fn wish(&self, dice: &mut dyn Dice) -> AddProducer {
        let access_mode = match dice.below(8) {
            0 => AccessMode::ExclusiveWithFencing,
            1..=2 => AccessMode::Exclusive,
            _ => AccessMode::WaitForExclusive,
        };
        AddProducer {
            request_id: REQUEST,
            name: Some(format!("rival-{}", self.number)),
            user_provided_name: true,
            access_mode,
            topic_epoch: self.epoch.filter(|_| dice.chance(1, 2)),
            ..AddProducer::plain(PRODUCER)
        }
    }

    fn leave(&mut self, house: &mut House) {
        self.state = State::Leaving;
        let letter = TopicLetter::CloseProducer {
            request_id: REQUEST,
            producer_id: PRODUCER,
        };
        self.write(house, letter);
    }

    fn publish(&mut self, house: &mut House, now: Now) {
        self.next_sequence_id += 1;
        let metadata = MessageMetadata {
            producer_name: Some(format!("rival-{}", self.number)),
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
            entry: encode_entry(&metadata, b"mine"),
        };
        self.write(house, TopicLetter::Publish(publish));
    }

    fn write(&self, house: &mut House, letter: TopicLetter) {
        self.write_as(self.session, house, letter);
    }

    fn write_as(&self, session: SessionId, house: &mut House, letter: TopicLetter) {
        house.write_to_topic(ToTopic {
            topic: self.topic.clone(),
            session,
            letter,
        });
    }
}
