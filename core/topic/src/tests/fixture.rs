//! The test fixture: a topic, its in-memory log, and helpers that act as clients.

use super::log::MemoryLog;
use crate::{ProducerNameGenerator, Topic, TopicEffect, TopicInput, TopicSettings};
use bytes::Bytes;
use hulse_events::compaction::{CompactedLedger, CompactedSummary};
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, DeadLetterError, DeadLetterRequest,
    DeadLetterResponse, Delivery, ErrorCode, LogReply, LogRequest, Publish, SeekTarget,
    SessionEvent, SubscriptionType, TopicCommand,
};
use hulse_model::{AckSet, Instant, Now, Position, SessionId, TopicName, WallTime};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::VecDeque;
use std::sync::Arc;

pub struct Fixture {
    pub topic: Topic,
    pub log: MemoryLog,
    pub now: Instant,
    pub events: Vec<(u64, SessionEvent)>,
    pub next_deadline: Option<Instant>,
    pub unload_count: u32,
    pub reload_at: Option<Instant>,
    /// Pending requests to the dead-letter producer.
    pub dead_letter_requests: Vec<DeadLetterRequest>,
    /// How often the topic cancelled its unsent dead letters.
    pub inactive_reports: u32,
    pub observations: Vec<hulse_warnings::Observation>,
    pub dead_letter_cancels: u32,
    pub reports: Vec<String>,
    pub replicator_requests: Vec<hulse_events::replication::ReplicatorRequest>,
    /// Whether log requests complete immediately.
    pub auto_complete_log: bool,
    /// Whether connections write deliveries immediately.
    pub auto_complete_writes: bool,
    pub settings: Arc<TopicSettings>,
    /// The initial wall clock time, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    inbox: VecDeque<TopicInput>,
    names: Arc<ProducerNameGenerator>,
    name: TopicName,
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut TopicSettings)) -> Fixture {
        Fixture::named("persistent://public/default/t", change)
    }

    pub fn named(name: &str, change: impl FnOnce(&mut TopicSettings)) -> Fixture {
        let mut settings = TopicSettings::default();
        change(&mut settings);
        let settings = Arc::new(settings);
        let names = Arc::new(ProducerNameGenerator::new("standalone-7", 0, 1));
        let name = TopicName::parse(name).unwrap();
        Fixture {
            topic: Topic::new(name.clone(), settings.clone(), names.clone()),
            log: MemoryLog::new(),
            now: Instant(1),
            events: Vec::new(),
            next_deadline: None,
            unload_count: 0,
            reload_at: None,
            dead_letter_requests: Vec::new(),
            inactive_reports: 0,
            observations: Vec::new(),
            dead_letter_cancels: 0,
            reports: Vec::new(),
            replicator_requests: Vec::new(),
            auto_complete_log: true,
            auto_complete_writes: true,
            settings,
            wall_ms: 0,
            inbox: VecDeque::new(),
            names,
            name,
        }
    }

    /// Simulates a crash and restart on the same log.
    pub fn crash(&mut self) {
        self.log.crash();
        self.topic = Topic::new(self.name.clone(), self.settings.clone(), self.names.clone());
        self.dead_letter_requests.clear();
        self.events.clear();
        self.next_deadline = None;
    }

    pub fn now(&self) -> Now {
        Now {
            instant: self.now,
            wall: WallTime(self.wall_ms + self.now.0 / 1_000_000),
        }
    }

    /// An unacknowledged entry that nothing keeps from being delivered.
    pub fn find_unexplained(&self) -> Option<(Arc<str>, Position)> {
        self.topic.find_unexplained(self.now())
    }

    /// The reason that `why` gives for an entry of `sub`.
    pub fn reason(&self, entry: i64) -> String {
        self.topic
            .why("sub", Some(at(entry)), self.now())
            .unwrap()
            .reason
    }

    /// The backlog of the first subscription, in entries.
    pub fn backlog(&self) -> u64 {
        self.topic.stats().subscriptions[0].backlog_entries
    }

    pub fn input(&mut self, input: TopicInput) {
        self.inbox.push_back(input);
        self.run();
    }

    /// Processes queued inputs and automatic completions until idle.
    fn run(&mut self) {
        loop {
            if let Some(input) = self.inbox.pop_front() {
                let mut effects = Vec::new();
                let now = self.now();
                self.topic.handle(now, input, &mut effects);
                self.apply(effects);
            } else if self.auto_complete_log && !self.log.requests.is_empty() {
                self.enqueue_reply(0);
            } else {
                return;
            }
        }
    }

    fn apply(&mut self, effects: Vec<TopicEffect>) {
        self.topic.check();
        self.next_deadline = self.topic.next_deadline();
        for effect in effects {
            match effect {
                TopicEffect::Event(to) => {
                    if let SessionEvent::Deliver {
                        consumer_id,
                        deliveries,
                    } = &to.event
                        && self.auto_complete_writes
                    {
                        let bytes = deliveries
                            .iter()
                            .map(|delivery| delivery.entry.len() as u64)
                            .sum();
                        let command = TopicCommand::Written {
                            consumer_id: *consumer_id,
                            bytes,
                        };
                        self.inbox.push_back(TopicInput::Command {
                            session: to.session,
                            command,
                        });
                    }
                    self.events.push((to.session.0, to.event));
                }
                TopicEffect::Log(request) => self.log.requests.push_back(request),
                TopicEffect::DeadLetterRequest(request) => self.dead_letter_requests.push(*request),
                TopicEffect::CancelDeadLetters => self.dead_letter_cancels += 1,
                TopicEffect::Unloaded { due } => {
                    (self.unload_count, self.reload_at) = (self.unload_count + 1, due)
                }
                TopicEffect::LoadEnded(_) => {}
                TopicEffect::Warning(observation) => self.observations.push(*observation),
                TopicEffect::Inactive => self.inactive_reports += 1,
                TopicEffect::Replicator(request) => self.replicator_requests.push(*request),
                TopicEffect::Call(_) => unreachable!("the shard's tests cover transactions"),
                TopicEffect::Report { text } => self.reports.push(text),
            }
        }
    }

    pub fn shut_down(&mut self) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.begin_shutdown(now, &mut effects);
        self.apply(effects);
        self.run();
    }

    pub fn change_settings(&mut self, settings: Arc<TopicSettings>) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.change_settings(now, settings, &mut effects);
        self.apply(effects);
        self.run();
    }

    pub fn set_disk_full(&mut self, is_full: bool) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.set_disk_full(now, is_full, &mut effects);
        self.apply(effects);
        self.run();
    }

    pub fn request_disk_space(&mut self) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.trim_if_unsubscribed(now, &mut effects);
        self.apply(effects);
        self.run();
    }

    pub fn free_bookie_space(&mut self) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.free_bookie_space(now, &mut effects);
        self.apply(effects);
        self.run();
    }

    pub fn limit_unacked(&mut self, share: Option<u64>) {
        let mut effects = Vec::new();
        let now = self.now();
        self.topic.limit_unacked(now, share, &mut effects);
        self.apply(effects);
        self.run();
    }

    /// Completes the pending log request at `index`.
    pub fn complete(&mut self, index: usize) {
        self.enqueue_reply(index);
        self.run();
    }

    fn enqueue_reply(&mut self, index: usize) {
        if let Some(reply) = self.log.complete(index) {
            self.inbox.push_back(TopicInput::Log(reply));
        }
    }

    /// Completes all log requests, including those issued as a result.
    pub fn complete_all(&mut self) {
        while !self.log.requests.is_empty() {
            self.complete(0);
        }
    }

    /// Completes the oldest dead-letter request.
    pub fn complete_dead_letter(&mut self, result: Result<(), &str>) -> DeadLetterRequest {
        let request = self.dead_letter_requests.remove(0);
        self.input(TopicInput::DeadLetterResponse(DeadLetterResponse {
            op_id: request.op_id,
            result: result
                .map(|()| 1)
                .map_err(|text| DeadLetterError::Rejected(text.to_owned())),
            stored: Vec::new(),
        }));
        request
    }

    /// Fails the oldest dead-letter request because the producer is at capacity.
    pub fn reject_dead_letter_as_busy(&mut self) {
        let request = self.dead_letter_requests.remove(0);
        self.input(TopicInput::DeadLetterResponse(DeadLetterResponse {
            op_id: request.op_id,
            result: Err(DeadLetterError::Busy),
            stored: Vec::new(),
        }));
    }

    pub fn reply(&mut self, reply: LogReply) {
        self.input(TopicInput::Log(reply));
    }

    /// Advances time and fires all timers that become due.
    pub fn advance(&mut self, millis: u64) {
        let end = Instant(self.now.0 + millis * 1_000_000);
        let mut iterations = 0;
        while let Some(at) = self.next_deadline.filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.next_deadline = None;
            self.input(TopicInput::Timeout);
            iterations += 1;
            assert!(iterations < 10_000, "the topic's timer is spinning");
        }
        self.now = end;
    }

    pub fn send(&mut self, session: u64, command: TopicCommand) {
        self.input(TopicInput::Command {
            session: SessionId(session),
            command,
        });
    }

    pub fn take_events(&mut self) -> Vec<(u64, SessionEvent)> {
        std::mem::take(&mut self.events)
    }

    /// Takes the events sent to one session.
    pub fn take_events_for(&mut self, session: u64) -> Vec<SessionEvent> {
        let (own, others) = std::mem::take(&mut self.events)
            .into_iter()
            .partition(|(to, _)| *to == session);
        self.events = others;
        let own: Vec<(u64, SessionEvent)> = own;
        own.into_iter().map(|(_, event)| event).collect()
    }

    pub fn pending_requests(&self) -> Vec<&LogRequest> {
        self.log.requests.iter().collect()
    }

    // ---- producers

    pub fn producer(&mut self, session: u64, producer_id: u64, name: Option<&str>) {
        let mut add = add_producer(producer_id);
        add.name = name.map(str::to_owned);
        self.send(session, TopicCommand::AddProducer(Box::new(add)));
    }

    pub fn publish(&mut self, session: u64, producer_id: u64, sequence_id: u64) {
        self.publish_entry(session, producer_id, sequence_id, entry(sequence_id, 1));
    }

    pub fn publish_entry(
        &mut self,
        session: u64,
        producer_id: u64,
        sequence_id: u64,
        entry: Bytes,
    ) {
        let headers = EntryHeaders::parse(&entry).ok();
        let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
        let deliver_at_ms = metadata.and_then(|metadata| metadata.deliver_at_time_ms);
        let publish = Publish {
            is_chunk: hulse_chunks::Chunk::of(&entry).is_some(),
            producer_id,
            sequence_id,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: deliver_at_ms.and_then(|due_ms| due_ms.try_into().ok()),
            transaction: None,
            entry,
        };
        self.send(session, TopicCommand::Publish(publish));
    }

    /// Connects a producer, publishes `count` entries and discards all events.
    pub fn publish_many(&mut self, count: u64) {
        self.producer(900, 1, None);
        for sequence_id in 0..count {
            self.publish(900, 1, sequence_id);
        }
        self.events.clear();
    }

    /// Like `publish_many`, but keeps the events.
    pub fn publish_many_keeping_events(&mut self, count: u64) {
        self.producer(900, 1, None);
        (0..count).for_each(|sequence_id| self.publish(900, 1, sequence_id));
    }

    /// Publishes an entry at each time, in milliseconds since the Unix epoch. A time in the past
    /// simulates a producer with a slow clock.
    pub fn publish_at(&mut self, times: &[u64]) {
        let wall_ms = self.wall_ms;
        for time in times {
            let early_ms = time.saturating_sub(self.now().wall.0);
            self.wall_ms += early_ms;
            self.publish_with_time(*time);
        }
        self.wall_ms = wall_ms;
    }

    /// Publishes an entry with the given publish time, without changing the clock.
    pub fn publish_with_time(&mut self, time: u64) {
        self.producer(900, 1, None);
        let metadata = MessageMetadata {
            publish_time: Some(time),
            ..metadata(0)
        };
        self.publish_entry(900, 1, 0, encode_entry(&metadata, b"x"));
        self.events.clear();
    }

    // ---- consumers

    pub fn without_failover_delay() -> Self {
        Self::with(|settings| settings.failover_delay = std::time::Duration::ZERO)
    }

    pub fn consumer(&mut self, session: u64, consumer_id: u64, kind: SubscriptionType) {
        self.subscribe(session, subscribe(consumer_id, kind));
    }

    pub fn subscribe(&mut self, session: u64, add: AddConsumer) {
        self.send(session, TopicCommand::AddConsumer(Box::new(add)));
    }

    pub fn flow(&mut self, session: u64, consumer_id: u64, permits: u32) {
        self.send(
            session,
            TopicCommand::Flow {
                consumer_id,
                permits,
            },
        );
    }

    pub fn ack(&mut self, session: u64, consumer_id: u64, positions: &[Position]) {
        let ids = positions
            .iter()
            .map(|position| AckId {
                position: *position,
                remaining: None,
            })
            .collect();
        self.send(
            session,
            TopicCommand::Ack {
                consumer_id,
                request_id: None,
                kind: AckKind::Individual,
                ids,
            },
        );
    }

    pub fn ack_with(
        &mut self,
        session: u64,
        consumer_id: u64,
        request_id: Option<u64>,
        kind: AckKind,
        position: Position,
        remaining: Option<AckSet>,
    ) {
        let ids = vec![AckId {
            position,
            remaining,
        }];
        self.send(
            session,
            TopicCommand::Ack {
                consumer_id,
                request_id,
                kind,
                ids,
            },
        );
    }

    pub fn redeliver(
        &mut self,
        session: u64,
        consumer_id: u64,
        positions: &[Position],
        epoch: Option<u64>,
    ) {
        let positions = positions.to_vec();
        self.send(
            session,
            TopicCommand::Redeliver {
                consumer_id,
                positions,
                epoch,
            },
        );
    }

    pub fn close_consumer(&mut self, session: u64, consumer_id: u64) {
        self.send(
            session,
            TopicCommand::CloseConsumer {
                request_id: 77,
                consumer_id,
                is_by_broker: false,
            },
        );
    }

    pub fn seek(&mut self, session: u64, target: SeekTarget) {
        self.send(
            session,
            TopicCommand::Seek {
                request_id: 7,
                consumer_id: 1,
                target,
            },
        );
    }

    pub fn unsubscribe(&mut self, session: u64, force: bool) {
        self.send(
            session,
            TopicCommand::Unsubscribe {
                request_id: 7,
                consumer_id: 1,
                force,
            },
        );
    }

    /// Takes one session's deliveries and discards its other events.
    pub fn take_deliveries(&mut self, session: u64) -> Vec<Delivery> {
        deliveries(self.take_events_for(session))
    }

    /// Like `take_deliveries`, but returns only the entry ids.
    pub fn take_entry_ids(&mut self, session: u64) -> Vec<i64> {
        self.take_deliveries(session)
            .iter()
            .map(|delivery| delivery.position.entry)
            .collect()
    }
}

pub fn deliveries(events: Vec<SessionEvent>) -> Vec<Delivery> {
    let of = |event| match event {
        SessionEvent::Deliver { deliveries, .. } => deliveries,
        _ => Vec::new(),
    };
    events.into_iter().flat_map(of).collect()
}

/// The error code of an event, if any.
pub fn code(event: &SessionEvent) -> Option<ErrorCode> {
    match event {
        SessionEvent::ProducerRejected { error, .. }
        | SessionEvent::RequestRejected { error, .. }
        | SessionEvent::SubscribeRejected { error, .. }
        | SessionEvent::TopicRejected { error, .. }
        | SessionEvent::AckDone {
            error: Some(error), ..
        } => Some(error.code),
        _ => None,
    }
}

/// The error message of an event, or the empty string.
pub fn text(event: &SessionEvent) -> &str {
    match event {
        SessionEvent::ProducerRejected { error, .. }
        | SessionEvent::RequestRejected { error, .. }
        | SessionEvent::SubscribeRejected { error, .. }
        | SessionEvent::TopicRejected { error, .. }
        | SessionEvent::AckDone {
            error: Some(error), ..
        } => &error.message,
        _ => "",
    }
}

pub fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

/// An ack set in which the given batch indexes are unacknowledged.
pub fn bits(indexes: &[u32]) -> AckSet {
    let mut word = 0;
    for index in indexes {
        word |= 1i64 << index;
    }
    AckSet::from_wire(&[word])
}

fn metadata(sequence_id: u64) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(1),
        ..MessageMetadata::default()
    }
}

/// An entry with `messages` messages (a batch if more than one).
pub fn entry(sequence_id: u64, messages: i32) -> Bytes {
    sized_entry(sequence_id, messages, 3)
}

pub fn sized_entry(sequence_id: u64, messages: i32, bytes: usize) -> Bytes {
    let num_messages_in_batch = (messages > 1).then_some(messages);
    encode_entry(
        &MessageMetadata {
            num_messages_in_batch,
            ..metadata(sequence_id)
        },
        &vec![b'x'; bytes],
    )
}

/// An entry whose messages have this key.
pub fn keyed_entry(sequence_id: u64, messages: i32, key: &str) -> Bytes {
    let metadata = MessageMetadata {
        num_messages_in_batch: (messages > 1).then_some(messages),
        partition_key: Some(key.to_owned()),
        ..metadata(sequence_id)
    };
    encode_entry(&metadata, b"xyz")
}

/// An entry with delivery time `due_ms`.
pub fn delayed_entry(sequence_id: u64, due_ms: u64) -> Bytes {
    let metadata = MessageMetadata {
        deliver_at_time: Some(due_ms as i64),
        ..metadata(sequence_id)
    };
    encode_entry(&metadata, b"later")
}

/// A copy of the entry with delivery time `due_ms`.
pub fn with_deliver_at(body: &Bytes, due_ms: i64) -> Bytes {
    use hulse_pulsar_wire::Message;
    let headers = EntryHeaders::parse(body).unwrap();
    let metadata = MessageMetadata {
        deliver_at_time: Some(due_ms),
        ..MessageMetadata::decode(headers.metadata).unwrap()
    };
    encode_entry(&metadata, headers.payload)
}

/// One chunk of a large message.
pub fn chunk_entry(uuid: &str, chunk_id: i32, chunks: i32) -> Bytes {
    sized_chunk_entry(uuid, chunk_id, chunks, 5)
}

pub fn sized_chunk_entry(uuid: &str, chunk_id: i32, chunks: i32, bytes: usize) -> Bytes {
    let metadata = MessageMetadata {
        uuid: Some(uuid.to_owned()),
        chunk_id: Some(chunk_id),
        num_chunks_from_msg: Some(chunks),
        ..metadata(0)
    };
    encode_entry(&metadata, &vec![b'c'; bytes])
}

/// A compacted ledger for tests that do not read it.
pub fn compacted_ledger(ledger: i64, horizon: Position) -> CompactedLedger {
    let summary = CompactedSummary {
        last_tombstone: None,
        horizon,
        blocks: 1,
        entries: 1,
        bytes: 1,
        last: None,
    };
    CompactedLedger { ledger, summary }
}

/// A server-only marker entry.
pub fn marker() -> Bytes {
    encode_entry(
        &MessageMetadata {
            marker_type: Some(21),
            ..metadata(0)
        },
        b"",
    )
}

pub fn add_producer(producer_id: u64) -> AddProducer {
    AddProducer {
        request_id: 1000 + producer_id,
        ..AddProducer::with_defaults(producer_id)
    }
}

pub fn subscribe(consumer_id: u64, kind: SubscriptionType) -> AddConsumer {
    AddConsumer {
        request_id: 2000 + consumer_id,
        name: format!("c{consumer_id}"),
        ..AddConsumer::with_defaults(consumer_id, "sub", kind)
    }
}
