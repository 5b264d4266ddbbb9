//! A simple model of a topic with one producer and one subscription with a few consumers, run
//! alongside a real topic.

mod checks;
mod cursor_resets;
mod keys;
mod messages;
mod retries;

use super::fixture::{Fixture, chunk_entry, delayed_entry, entry, marker, subscribe};
use hulse_events::{
    AckId, AckKind, Delivery, LogRequest, SessionEvent, SubscriptionType, TopicCommand,
};
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use retries::Retries;
use std::collections::{BTreeMap, BTreeSet};

const CONSUMERS: u64 = 3;
const BATCH_MAX: u8 = 4;
const CHUNKS: i32 = 3;
const CHUNK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10_000);
/// Key_Shared look-ahead limit, in entries.
const LOOK_AHEAD_MAX: usize = 15;

/// The expected state of one consumer.
#[derive(Default)]
struct ConsumerModel {
    granted: i64,
    emitted: i64,
    /// The chunks that it must get next.
    owed_chunks: Vec<Position>,
    /// The delivered, unacknowledged messages of each entry.
    held: BTreeMap<Position, AckSet>,
    unwritten: u64,
    /// Used for Exclusive and Failover only.
    delivered_since_reset: BTreeSet<Position>,
}

pub struct Model {
    fixture: Fixture,
    kind: SubscriptionType,
    consumers: BTreeMap<u64, ConsumerModel>,
    next_sequence_id: u64,
    /// Batch size of each entry that was confirmed to the producer.
    stored: BTreeMap<Position, u32>,
    /// For entries with any ack, the messages never acknowledged. At least these must be delivered;
    /// after a crash more may be.
    unacked: BTreeMap<Position, AckSet>,
    /// Like `unacked`, but counting only acks confirmed as persisted.
    confirmed: BTreeMap<Position, AckSet>,
    /// Acks with a pending receipt.
    receipts: BTreeMap<u64, BTreeMap<Position, AckSet>>,
    next_request_id: u64,
    delivered: BTreeSet<Position>,
    /// The consumer last notified as active, or the Exclusive consumer.
    active: Option<u64>,
    /// A failed read may be waiting for its retry.
    reads_may_fail: bool,
    /// The target of the pending seek.
    seeking: Option<Position>,
    sizes: BTreeMap<u64, u32>,
    chunks_sent: BTreeMap<u8, i32>,
    retries: Retries,
}

impl Model {
    pub fn new(kind: SubscriptionType) -> Model {
        Model::with(kind, Retries::default())
    }

    /// Enables redelivery backoff and dead-lettering.
    pub fn with_retries(kind: SubscriptionType) -> Model {
        let retries = Retries {
            is_enabled: true,
            ..Retries::default()
        };
        Model::with(kind, retries)
    }

    fn with(kind: SubscriptionType, retries: Retries) -> Model {
        let mut fixture = Fixture::with(|settings| {
            settings.unacked_per_consumer_max = 12;
            settings.unacked_per_subscription_max = 20;
            settings.round_robin_entries_max = 2;
            settings.read_entries_max = 5;
            settings.chunks_kept = 4;
            settings.chunked_message_timeout = CHUNK_TIMEOUT;
            settings.key_shared.look_ahead_per_subscription_max = LOOK_AHEAD_MAX;
        });
        fixture.log.entries_per_ledger = 7;
        fixture.auto_complete_writes = false;
        let mut model = Model {
            fixture,
            kind,
            consumers: BTreeMap::new(),
            next_sequence_id: 0,
            stored: BTreeMap::new(),
            unacked: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            receipts: BTreeMap::new(),
            next_request_id: 0,
            delivered: BTreeSet::new(),
            active: None,
            reads_may_fail: false,
            seeking: None,
            sizes: BTreeMap::new(),
            chunks_sent: BTreeMap::new(),
            retries,
        };
        model.connect();
        model
    }

    /// Connects a producer and a consumer, so that the subscription retains all entries.
    fn connect(&mut self) {
        self.fixture.auto_complete_log = true;
        self.fixture.producer(900, 1, Some("p"));
        self.join(1);
        self.fixture.auto_complete_log = false;
        self.process_events();
    }

    pub fn step(&mut self, (action, pick, variant): (u8, u8, u8)) {
        let session = u64::from(pick) % CONSUMERS + 1;
        match action % 16 {
            _ if self.retries.is_enabled && action >= 160 => {
                self.retry_step(session, action, variant)
            }
            0..=2 => self.publish(pick, variant),
            3..=5 => self.complete_request(pick),
            6 if variant >= 220 => self.seek(session, pick),
            6 if variant < 20 => self.unsubscribe(session),
            6 => self.run_until_idle(),
            7 => self.join(session),
            8 => self.leave(session, variant),
            9 if variant >= 192 => self.flow(session, 50),
            9 => self.flow(session, u32::from(variant % 6) + 1),
            10 | 11 => self.ack(session, variant, action >= 128),
            12 => self.redeliver(session, variant),
            13 => self.written(session),
            14 => self.fixture.advance(u64::from(variant) * 10),
            _ => self.inject_fault(pick, variant),
        }
        self.process_events();
        self.check();
    }

    /// Publishes a message, batch, chunk, marker or delayed message.
    fn publish(&mut self, pick: u8, variant: u8) {
        let sequence_id = self.next_sequence_id;
        self.next_sequence_id += 1;
        // All chunks of a message have its key.
        let key = if (200..240).contains(&variant) {
            pick % 3 * 3
        } else {
            pick
        };
        let body = match variant {
            240.. => marker(),
            200.. => {
                let sent = self.chunks_sent.entry(pick % 3).or_default();
                *sent += 1;
                let message = format!("{}-{}", pick % 3, (*sent - 1) / CHUNKS);
                chunk_entry(&message, (*sent - 1) % CHUNKS, CHUNKS)
            }
            170.. => delayed_entry(
                sequence_id,
                self.fixture.now().wall.0 + u64::from(pick) * 20,
            ),
            _ => entry(sequence_id, i32::from(variant % BATCH_MAX) + 1),
        };
        let body = self.with_key(body, key);
        self.sizes.insert(sequence_id, size_of(&body));
        self.fixture.publish_entry(900, 1, sequence_id, body);
    }

    /// Completes one log request: appends in order, a cursor's creation after its deletion, others in any order.
    fn complete_request(&mut self, pick: u8) {
        let (mut appends, mut is_deleting) = (0, false);
        let completable: Vec<usize> = (self.fixture.log.requests.iter().enumerate())
            .filter(|(_, request)| {
                let append = matches!(request, LogRequest::Append { .. });
                appends += u32::from(append);
                is_deleting |= matches!(request, LogRequest::DeleteCursor { .. });
                let is_behind = is_deleting && matches!(request, LogRequest::CreateCursor { .. });
                !is_behind && (!append || appends == 1)
            })
            .map(|(index, _)| index)
            .collect();
        if !completable.is_empty() {
            self.fixture
                .complete(completable[usize::from(pick) % completable.len()]);
        }
    }

    /// Completes all log requests and connection writes, so that no entry is waiting for I/O.
    fn run_until_idle(&mut self) {
        loop {
            self.process_events();
            for session in 1..=CONSUMERS {
                self.written(session);
            }
            self.process_events();
            if self.fixture.log.requests.is_empty() {
                return;
            }
            self.complete_request(0);
        }
    }

    fn join(&mut self, session: u64) {
        if !self.consumers.contains_key(&session) {
            let mut add = subscribe(1, self.kind);
            add.properties = self.retries.properties();
            if self.kind == SubscriptionType::KeyShared {
                add.name = format!("c{session}");
            }
            self.fixture.subscribe(session, add);
        }
    }

    fn leave(&mut self, session: u64, variant: u8) {
        if variant.is_multiple_of(2) {
            self.fixture.close_consumer(session, 1);
        } else {
            self.fixture.send(session, TopicCommand::SessionClosed);
        }
        self.consumers.remove(&session);
    }

    fn flow(&mut self, session: u64, permits: u32) {
        if let Some(consumer) = self.consumers.get_mut(&session) {
            consumer.granted += i64::from(permits);
            self.fixture.flow(session, 1, permits);
        }
    }

    fn written(&mut self, session: u64) {
        if let Some(consumer) = self.consumers.get_mut(&session) {
            let bytes = std::mem::take(&mut consumer.unwritten);
            self.fixture.send(
                session,
                TopicCommand::Written {
                    consumer_id: 1,
                    bytes,
                },
            );
        }
    }

    fn ack(&mut self, session: u64, variant: u8, with_receipt: bool) {
        if !self.consumers.contains_key(&session) {
            return;
        }
        let held = |at: &Position| {
            self.consumers
                .values()
                .any(|consumer| consumer.held.contains_key(at))
        };
        let open = |at: &Position| self.is_unacked(*at) || held(at) || !self.is_individual();
        let known: Vec<Position> = self
            .delivered
            .iter()
            .rev()
            .copied()
            .filter(|at| open(at) && self.end_of(*at) == *at)
            .take(20)
            .collect();
        if known.is_empty() {
            return;
        }
        let position = known[usize::from(variant) % known.len()];
        let size = self.stored.get(&position).copied().unwrap_or(1);
        let cumulative = !self.is_individual() && variant >= 128;
        let mut remaining = AckSet::default();
        if variant.is_multiple_of(3) {
            remaining = AckSet::full(size);
            remaining.clear(u32::from(variant) % size);
        }
        let mut acked = BTreeMap::from([(position, remaining.clone())]);
        if self.chunk_id(position).is_some() {
            remaining = AckSet::default();
            acked.extend(
                self.entries_of(position)
                    .into_iter()
                    .map(|it| (it, AckSet::default())),
            );
        }
        if cumulative {
            acked.extend(
                self.stored
                    .range(..position)
                    .filter(|(before, _)| self.end_of(**before) <= position)
                    .map(|(before, _)| (*before, AckSet::default())),
            );
        }
        for (position, remaining) in &acked {
            intersect_ack_set(
                &mut self.unacked,
                *position,
                remaining,
                self.stored.get(position).copied(),
            );
        }
        for consumer in self.consumers.values_mut() {
            for (position, remaining) in &acked {
                if let Some(held) = consumer.held.get_mut(position) {
                    held.intersect(remaining);
                }
            }
            consumer.held.retain(|_, held| !held.is_empty());
        }
        let request_id = with_receipt.then_some(self.next_request_id);
        if with_receipt {
            self.receipts.insert(self.next_request_id, acked);
            self.next_request_id += 1;
        }
        let kind = if cumulative {
            AckKind::Cumulative
        } else {
            AckKind::Individual
        };
        let remaining = (!remaining.is_empty()).then_some(remaining);
        let ids = vec![AckId {
            position,
            remaining,
        }];
        self.fixture.send(
            session,
            TopicCommand::Ack {
                consumer_id: 1,
                request_id,
                kind,
                ids,
            },
        );
    }

    fn redeliver(&mut self, session: u64, variant: u8) {
        let is_individual = self.is_individual();
        let Some(consumer) = self.consumers.get_mut(&session) else {
            return;
        };
        let named: Vec<Position> = match variant % 2 {
            0 => Vec::new(),
            _ => self
                .delivered
                .iter()
                .copied()
                .skip(usize::from(variant) % 5)
                .step_by(3)
                .collect(),
        };
        if is_individual {
            let entries = &self.fixture.log.entries;
            let message = |position: &Position| uuid_of(entries.get(position)?);
            // Redelivering one chunk redelivers all chunks of that message that the consumer holds.
            let messages: BTreeSet<String> = named.iter().filter_map(message).collect();
            let stays = |position: &Position| {
                let is_chunk = message(position).is_some_and(|uuid| messages.contains(&uuid));
                !named.is_empty() && !named.contains(position) && !is_chunk
            };
            consumer.held.retain(|position, _| stays(position));
        }
        consumer.delivered_since_reset.clear();
        self.fixture.redeliver(session, 1, &named, None);
    }

    fn inject_fault(&mut self, pick: u8, variant: u8) {
        match pick % 4 {
            0 => self.fixture.log.saves_to_fail = u32::from(variant % 2),
            1 => {
                self.fixture.log.reads_to_fail = u32::from(variant % 3);
                self.reads_may_fail = true;
            }
            2 if variant < 40 => self.crash(),
            2 => self.fail_appends(),
            _ => {
                self.fixture.log.reads_to_fail = 0;
                self.fixture.advance(12_000);
                self.reads_may_fail = false;
            }
        }
    }

    fn crash(&mut self) {
        self.fixture.crash();
        self.reset_retries();
        self.resend_chunks();
        self.consumers.clear();
        self.receipts.clear();
        self.active = None;
        // Entries that were stored but not confirmed also survive.
        let entries: Vec<(Position, u32)> = (self.fixture.log.entries.iter())
            .map(|(at, body)| (*at, size_of(body)))
            .collect();
        for (position, size) in entries {
            self.record_stored(position, size);
        }
        self.fixture.log.saves_to_fail = 0;
        self.fixture.log.reads_to_fail = 0;
        self.reads_may_fail = false;
        self.connect();
    }

    fn fail_appends(&mut self) {
        let waiting = |request: &&LogRequest| matches!(request, LogRequest::Append { .. });
        self.fixture.log.appends_to_fail =
            self.fixture.log.requests.iter().filter(waiting).count() as u32;
        self.process_events();
        while self.fixture.log.appends_to_fail > 0 {
            self.complete_request(0);
            self.resend_chunks();
        }
        self.fixture.producer(900, 1, Some("p"));
    }

    fn record_stored(&mut self, position: Position, size: u32) {
        self.stored.insert(position, size);
        if size == 0 {
            // Markers are never delivered.
            self.unacked.insert(position, AckSet::default());
        }
    }

    /// Whether the subscription tracks pending acks per consumer.
    fn is_individual(&self) -> bool {
        matches!(
            self.kind,
            SubscriptionType::Shared | SubscriptionType::KeyShared
        )
    }

    /// A chunk follows the first of its message, which may have been trimmed.
    fn is_unacked(&self, position: Position) -> bool {
        let first = self.first_of(position);
        self.chunk_id(first).is_none_or(|id| id == 0)
            && self.unacked.get(&first).is_none_or(|left| !left.is_empty())
    }

    /// Applies the topic's events to the model.
    fn process_events(&mut self) {
        self.record_dead_letters();
        for (session, event) in self.fixture.take_events() {
            match event {
                SessionEvent::Stored {
                    sequence_id,
                    position,
                    ..
                } => {
                    self.record_stored(position, self.sizes[&sequence_id]);
                }
                SessionEvent::Subscribed { .. } => {
                    self.consumers.entry(session).or_default();
                    if self.kind == SubscriptionType::Exclusive {
                        self.became_active(session);
                    }
                }
                SessionEvent::Deliver { deliveries, .. } => {
                    for delivery in deliveries {
                        self.delivered(session, &delivery);
                    }
                }
                SessionEvent::AckDone {
                    request_id, error, ..
                } => {
                    let acked = self
                        .receipts
                        .remove(&request_id)
                        .expect("a requested receipt");
                    for (position, remaining) in acked.iter().filter(|_| error.is_none()) {
                        intersect_ack_set(
                            &mut self.confirmed,
                            *position,
                            remaining,
                            self.stored.get(position).copied(),
                        );
                    }
                }
                SessionEvent::CloseConsumer { .. } => {
                    self.consumers.remove(&session);
                }
                SessionEvent::SeekDone { .. } => self.on_seek_done(),
                SessionEvent::Unsubscribed { .. } => {
                    self.consumers.clear();
                    self.reset_to(Position::EARLIEST);
                }
                SessionEvent::ActiveConsumerChanged { is_active, .. } => {
                    if is_active {
                        self.became_active(session);
                    } else {
                        self.consumers
                            .entry(session)
                            .or_default()
                            .delivered_since_reset
                            .clear();
                    }
                }
                _ => {}
            }
        }
    }

    fn became_active(&mut self, session: u64) {
        self.consumers
            .entry(session)
            .or_default()
            .delivered_since_reset
            .clear();
        self.active = Some(session);
    }

    /// A chunked message counts as delivered with its first chunk, at the position of its last.
    fn delivered(&mut self, session: u64, delivery: &Delivery) {
        let position = delivery.position;
        let begins_message = self.chunk_id(position).is_none_or(|id| id == 0);
        let consumer = &self.consumers[&session];
        let mut owed = consumer.owed_chunks.clone();
        if begins_message {
            assert!(
                consumer.granted > consumer.emitted,
                "{position} came without a permit"
            );
            let is_owed = |last: &Position| {
                self.fixture.log.entries.contains_key(last) && self.is_unacked(*last)
            };
            assert!(
                !owed.last().is_some_and(is_owed),
                "{position} came before {owed:?}"
            );
            owed = self.entries_of(position);
            let end = self.end_of(position);
            assert_ne!(
                end,
                Position::LATEST,
                "{position} is part of an incomplete message"
            );
            self.message_delivered(
                session,
                &Delivery {
                    position: end,
                    ..delivery.clone()
                },
            );
        }
        assert_eq!(owed.remove(0), position);
        let consumer = self.consumers.get_mut(&session).unwrap();
        consumer.owed_chunks = owed;
        consumer.emitted += i64::from(delivery.permits);
        consumer.unwritten += delivery.entry.len() as u64;
        self.delivered.insert(position);
    }

    fn message_delivered(&mut self, session: u64, delivery: &Delivery) {
        let position = delivery.position;
        let is_individual = self.is_individual();
        self.check_key(session, delivery);
        self.check_retried(delivery);
        let consumer = self
            .consumers
            .get_mut(&session)
            .expect("a delivery to a connected consumer");
        let size = size_of(&delivery.entry);
        assert!(size > 0, "a marker was delivered");
        self.stored.insert(position, size);
        let set = delivery
            .ack_set
            .clone()
            .unwrap_or_else(|| AckSet::full(size));
        assert_eq!(
            delivery.permits,
            set.count_within(size),
            "the permit cost equals the remaining messages"
        );
        assert!(delivery.permits > 0);
        if let Some(confirmed) = self.confirmed.get(&position) {
            for index in 0..size {
                assert!(
                    !set.contains(index) || confirmed.contains(index),
                    "message {index} of {position} was delivered after its ack was confirmed"
                );
            }
        }
        if !is_individual {
            assert_eq!(
                self.active,
                Some(session),
                "only the active consumer gets anything"
            );
            let last = consumer.delivered_since_reset.last();
            assert!(last < Some(&position), "{position} came after {last:?}");
            consumer.delivered_since_reset.insert(position);
        } else {
            let tick_ms = 1000;
            let due_ms = due_ms(&delivery.entry);
            assert!(
                due_ms <= self.fixture.now().wall.0 + tick_ms,
                "{position} came too early"
            );
            consumer.held.insert(position, set);
        }
    }
}

/// The number of messages in an entry; 0 for a marker.
fn size_of(body: &[u8]) -> u32 {
    let headers = EntryHeaders::parse(body).unwrap();
    let metadata = peek(headers.metadata).unwrap();
    if metadata.marker_type.is_some() {
        0
    } else {
        metadata.message_count()
    }
}

/// The entry's delivery time, or 0 if not delayed.
fn due_ms(body: &[u8]) -> u64 {
    let headers = EntryHeaders::parse(body).unwrap();
    let metadata = peek(headers.metadata).unwrap();
    metadata.deliver_at_time_ms.unwrap_or(0) as u64
}

/// The uuid of a chunk's message.
fn uuid_of(body: &[u8]) -> Option<String> {
    let headers = EntryHeaders::parse(body).unwrap();
    let metadata = peek(headers.metadata).unwrap();
    metadata.uuid.map(str::to_owned)
}

/// Intersects the entry's set with `remaining`. A missing set starts as the whole batch.
fn intersect_ack_set(
    sets: &mut BTreeMap<Position, AckSet>,
    position: Position,
    remaining: &AckSet,
    size: Option<u32>,
) {
    sets.entry(position)
        .or_insert_with(|| AckSet::full(size.unwrap_or(1)))
        .intersect(remaining);
}
