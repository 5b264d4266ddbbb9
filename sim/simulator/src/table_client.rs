//! A client of a compacted topic. Like an exclusive producer, it sends commands directly to the
//! shard. It has a topic and random numbers of its own, and [`TableChecker`] is its only checker.
//!
//! Each round has a new session, which updates some keys, starts a compaction, sometimes waits for
//! it, and reads the topic from the start. Any refusal ends the round.

use crate::broker::Sessions;
use crate::checks::table::{Compacted, TableChecker, Update};
use crate::counts::Counts;
use crate::violation::Violation;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::{
    AddConsumer, AddProducer, AdminOp, AdminResult, Delivery, Publish, SessionEvent,
    SubscriptionType, ToTopic, TopicCommand,
};
use hulse_io::Rng;
use hulse_model::{Instant, Now, Position, SessionId, TopicName};
use hulse_pulsar_wire::batch::{BatchBuilder, BatchIter};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use hulse_sim_io::SimRng;
use hulse_topic::{CompactionStatus, Topic};
use std::time::Duration;

/// The time between two steps.
pub const STEP_INTERVAL: Duration = Duration::from_millis(3);

/// Between the session ids of connections and those of exclusive producers.
const FIRST_SESSION: u64 = 1 << 59;

/// A round that takes longer is abandoned, as its broker may no longer own the topic.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);

const KEYS: u64 = 24;

/// The key of the last update of each round. It is never deleted, and ends the read.
const END_KEY: &str = "end";

/// The id of the producer, the consumer and every request.
const ID: u64 = 1;

/// Whether a session belongs to the table client.
#[must_use]
pub fn is_table_session(session: SessionId) -> bool {
    (FIRST_SESSION..FIRST_SESSION << 1).contains(&session.0)
}

/// The compacted topic.
#[must_use]
pub fn table_topic() -> TopicName {
    TopicName::parse("persistent://public/default/table").expect("the name is valid")
}

/// The client and what it knows about its topic.
#[derive(Debug)]
pub struct TableClient {
    topic: TopicName,
    rng: SimRng,
    checker: TableChecker,
    session: SessionId,
    state: State,
    deadline: Instant,
    /// Whether the compaction's subscription exists, without which messages are not retained.
    is_retained: bool,
    last_value: u64,
    /// Whether this round began during the drain.
    is_last_round: bool,
    is_done: bool,
    commands: Vec<TopicCommand>,
}

#[derive(Debug)]
enum State {
    Idle,
    CheckingSubscription,
    Opening,
    /// The updates of the entry in flight, and how many entries follow.
    Writing(Vec<Update>, u64),
    StartingCompaction,
    AwaitingCompaction,
    Reading(Vec<(Position, Update)>, Compacted),
}

impl TableClient {
    /// The client of a seed. One seed in four has one.
    #[must_use]
    pub fn for_seed(seed: u64) -> Option<TableClient> {
        (seed % 4 == 2).then(|| TableClient {
            topic: table_topic(),
            rng: SimRng::new(!seed),
            checker: TableChecker::default(),
            session: SessionId(FIRST_SESSION),
            state: State::Idle,
            deadline: Instant(0),
            is_retained: false,
            last_value: 0,
            is_last_round: false,
            is_done: false,
            commands: Vec::new(),
        })
    }

    /// Whether it is between two rounds, and so may change its broker.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Takes the events of the current round.
    pub fn take_events(&self, sessions: &mut Sessions) -> Vec<SessionEvent> {
        let events = sessions.take_events(self.session);
        if self.is_idle() { Vec::new() } else { events }
    }

    /// Whether it has compacted and read everything since the drain began.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Ends the round after its broker has exited.
    pub fn on_broker_exit(&mut self, counts: &mut Counts) {
        if matches!(self.state, State::AwaitingCompaction) {
            counts.add("compactions interrupted by an outage");
        }
        self.state = State::Idle;
    }

    /// Handles the events of its session, and returns the commands to send. `topic` is the topic,
    /// if it is loaded.
    ///
    /// # Errors
    /// A read does not return the latest values.
    pub fn step(
        &mut self,
        events: Vec<SessionEvent>,
        topic: Option<&Topic>,
        now: Now,
        draining: bool,
        counts: &mut Counts,
    ) -> Result<Vec<ToTopic>, Violation> {
        if self.is_idle() {
            self.start_round(now, draining);
        }
        for event in events {
            self.handle_event(event, topic, now, counts)?;
        }
        if matches!(self.state, State::AwaitingCompaction) {
            match status_of(topic) {
                CompactionStatus::Running => {}
                CompactionStatus::Succeeded => self.read(Compacted::Fully),
                _ => self.end_round(),
            }
        }
        if !self.is_idle() && now.instant >= self.deadline {
            self.end_round();
        }
        let commands = self.commands.drain(..).map(|command| ToTopic {
            topic: self.topic.clone(),
            session: self.session,
            command,
        });
        Ok(commands.collect())
    }

    fn start_round(&mut self, now: Now, draining: bool) {
        if self.is_done || !self.rng.chance(1, 4) {
            return;
        }
        self.session.0 += 1;
        self.deadline = now.instant.after(ROUND_TIMEOUT);
        self.is_last_round = draining && self.is_retained;
        if !self.is_retained {
            let subscription = COMPACTION_SUBSCRIPTION.to_owned();
            // The producer creates the topic.
            self.open_producer();
            self.admin(AdminOp::Compact);
            self.admin(AdminOp::Properties { subscription });
            self.state = State::CheckingSubscription;
            return;
        }
        self.open_producer();
        self.state = State::Opening;
    }

    fn handle_event(
        &mut self,
        event: SessionEvent,
        topic: Option<&Topic>,
        now: Now,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        match (&mut self.state, event) {
            (State::Idle, _) => {}
            (State::CheckingSubscription, SessionEvent::AdminDone { result, .. }) => match result {
                Ok(AdminResult::Done | AdminResult::NotDone) => {}
                _ => {
                    self.is_retained = result.is_ok();
                    self.end_round();
                }
            },
            (State::Opening, SessionEvent::ProducerReady { .. }) => {
                let entries = self.rng.below(8);
                self.write(entries, now);
            }
            (State::Writing(updates, left), SessionEvent::Stored { position, .. }) => {
                self.checker.on_stored(position, updates);
                match left.checked_sub(1) {
                    Some(left) => self.write(left, now),
                    None => self.after_writing(topic),
                }
            }
            (State::StartingCompaction, SessionEvent::AdminDone { result, .. }) => {
                let waits = self.is_last_round || self.rng.chance(1, 2);
                match result {
                    Ok(AdminResult::Done) if waits => self.state = State::AwaitingCompaction,
                    Ok(_) if !self.is_last_round => self.read(Compacted::Concurrently),
                    _ => self.end_round(),
                }
            }
            (State::Reading(..), SessionEvent::Subscribed { consumer_id, .. }) => {
                self.commands.push(TopicCommand::Flow {
                    consumer_id,
                    permits: 1 << 20,
                });
            }
            (State::Reading(..), SessionEvent::Deliver { deliveries, .. }) => {
                self.on_deliveries(&deliveries, counts)?;
            }
            (State::CheckingSubscription, SessionEvent::ProducerReady { .. })
            | (_, SessionEvent::ActiveConsumerChanged { .. }) => {}
            _ => self.end_round(),
        }
        Ok(())
    }

    fn open_producer(&mut self) {
        let add = Box::new(AddProducer::with_defaults(ID));
        self.commands.push(TopicCommand::AddProducer(add));
    }

    fn write(&mut self, entries_left: u64, now: Now) {
        let mut updates = Vec::new();
        for _ in 0..=self.rng.below(4) {
            self.last_value += 1;
            let value = self.rng.chance(3, 4).then_some(self.last_value);
            updates.push((format!("key-{}", self.rng.below(KEYS)), value));
        }
        if entries_left == 0 {
            updates.push((END_KEY.to_owned(), Some(self.last_value)));
        }
        self.checker.on_sent(&updates);
        self.commands.push(TopicCommand::Publish(Publish {
            producer_id: ID,
            sequence_id: self.last_value,
            highest_sequence_id: None,
            messages: updates.len() as u32,
            deliver_at_ms: None,
            transaction: None,
            entry: encode(&updates, self.last_value, now),
        }));
        self.state = State::Writing(updates, entries_left);
    }

    fn after_writing(&mut self, topic: Option<&Topic>) {
        if self.is_last_round || self.rng.chance(2, 3) {
            self.admin(AdminOp::Compact);
            self.state = State::StartingCompaction;
        } else if status_of(topic) == CompactionStatus::Running {
            self.read(Compacted::Concurrently);
        } else {
            self.read(Compacted::Partly);
        }
    }

    fn read(&mut self, how: Compacted) {
        let name = format!("reader-{}", self.session.0);
        let add = AddConsumer {
            durable: false,
            start: Some((Position::EARLIEST, None)),
            read_compacted: true,
            ..AddConsumer::with_defaults(ID, &name, SubscriptionType::Exclusive)
        };
        self.commands.push(TopicCommand::AddConsumer(Box::new(add)));
        self.state = State::Reading(Vec::new(), how);
    }

    fn on_deliveries(
        &mut self,
        deliveries: &[Delivery],
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let State::Reading(read, how) = &mut self.state else {
            return Ok(());
        };
        for delivery in deliveries {
            let updates = decode(delivery).ok_or_else(|| {
                Violation::new("wrong compacted view", format!("invalid {delivery:?}"))
            })?;
            read.extend(updates.into_iter().map(|it| (delivery.position, it)));
            self.commands.push(TopicCommand::Written {
                consumer_id: ID,
                bytes: delivery.entry.len() as u64,
            });
        }
        let end = (END_KEY.to_owned(), Some(self.last_value));
        if read.last().is_none_or(|(_, update)| *update != end) {
            return Ok(());
        }
        self.checker.check(read, *how)?;
        counts.add(match how {
            Compacted::Fully => "tables read after a compaction",
            Compacted::Partly => "tables read with an uncompacted tail",
            Compacted::Concurrently => "tables read during a compaction",
        });
        self.is_done = self.is_last_round;
        if !self.is_done && self.rng.chance(1, 2) {
            let ignore_retention = true;
            self.admin(AdminOp::Trim { ignore_retention });
        }
        self.end_round();
        Ok(())
    }

    fn admin(&mut self, op: AdminOp) {
        let (request_id, op) = (ID, Box::new(op));
        self.commands.push(TopicCommand::Admin { request_id, op });
    }

    fn end_round(&mut self) {
        self.commands.push(TopicCommand::SessionClosed);
        self.state = State::Idle;
    }
}

fn status_of(topic: Option<&Topic>) -> CompactionStatus {
    let stats = topic.and_then(|topic| topic.stats().compaction);
    stats.unwrap_or_default().status
}

fn encode(updates: &[Update], sequence_id: u64, now: Now) -> bytes::Bytes {
    let mut batch = BatchBuilder::new();
    for (key, value) in updates {
        let metadata = SingleMessageMetadata {
            partition_key: Some(key.clone()),
            ..SingleMessageMetadata::default()
        };
        let payload = value.map(u64::to_be_bytes);
        batch.push(
            metadata,
            payload.as_ref().map_or(&[][..], |bytes| &bytes[..]),
        );
    }
    let metadata = MessageMetadata {
        producer_name: Some("table".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(now.wall.0),
        num_messages_in_batch: Some(updates.len() as i32),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &batch.finish())
}

fn decode(delivery: &Delivery) -> Option<Vec<Update>> {
    let headers = EntryHeaders::parse(&delivery.entry).ok()?;
    headers.verify_checksum().ok()?;
    let count = peek(headers.metadata).ok()?.num_messages_in_batch? as u32;
    let mut updates = Vec::new();
    for message in BatchIter::new(delivery.entry.slice_ref(headers.payload), count) {
        let message = message.ok()?;
        if message.metadata.compacted_out != Some(true) {
            let value = message.payload[..].try_into().ok().map(u64::from_be_bytes);
            updates.push((message.metadata.partition_key?, value));
        }
    }
    Some(updates)
}
