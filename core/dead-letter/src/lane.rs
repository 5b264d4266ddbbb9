//! Publishes the transfers of one subscription in order, with one producer for each partition of the target.
//!
//! ```text
//!   find the topic ─▶ add the producers ─▶ (read the schema ─▶ register it) ─▶ publish ─▶ receipts
//! ```
//!
//! The first three steps are taken once while there is work. No transfer overtakes one that has failed:
//! the lane fails all that it has not published, and the topic refuses what a producer of dead letters
//! sends after a refusal. The subscription then starts again from its first message.

mod schemas;
mod transfer;

pub(crate) use transfer::{Output, Transfer};

use crate::entry::{MessageCopy, ProducerFields, copies_of};
use bytes::Bytes;
use hulse_events::{
    AddProducer, BrokerError, DeadLetterError, DeadLetterRequest, ErrorCode, Publish, SessionEvent,
    TopicCommand,
};
use hulse_model::TopicName;
use schemas::Schemas;
use std::collections::{BTreeMap, VecDeque};

/// A request or producer id has its lane's number above this many bits.
const ID_BITS: u32 = 20;

/// What the requests of a lane have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LaneKey {
    source: TopicName,
    subscription: String,
    target: TopicName,
    initial_subscription: Option<String>,
    is_redrive: bool,
}

impl LaneKey {
    pub fn of(source: &TopicName, request: &DeadLetterRequest) -> LaneKey {
        LaneKey {
            source: source.clone(),
            subscription: request.subscription.clone(),
            target: request.target.clone(),
            initial_subscription: request.initial_subscription.clone(),
            is_redrive: request.is_redrive,
        }
    }

    pub fn source(&self) -> &TopicName {
        &self.source
    }
}

#[derive(Debug)]
struct Producer {
    topic: TopicName,
    /// Unique, so that a message is stored again after a seek even if the topic deduplicates.
    name: String,
    /// `None` until the topic has accepted the producer.
    next_sequence_id: Option<u64>,
    unconfirmed: VecDeque<Unconfirmed>,
    /// It has begun a message that it will not finish. Closing it has the topic abandon that.
    must_close: bool,
}

/// An entry that waits for its receipt.
#[derive(Debug)]
struct Unconfirmed {
    op_id: u64,
    index: Option<u32>,
    messages: u32,
    is_chunk: bool,
}

#[derive(Debug)]
pub(crate) struct Lane {
    key: LaneKey,
    last_id: u64,
    partitions: Option<u32>,
    /// The request that asks for them.
    lookup: Option<u64>,
    schemas: Schemas,
    producers: BTreeMap<u64, Producer>,
    queue: VecDeque<Transfer>,
    /// The messages of the first queued transfer, once it has been taken apart.
    next_copies: Option<Vec<MessageCopy>>,
    /// The transfers that wait for receipts, by request.
    published: BTreeMap<u64, Transfer>,
    /// Whether the latest request was taken, and none has failed since.
    is_in_order: bool,
    /// The uuid of the chunked message whose next chunk is expected.
    awaited_copy: Option<String>,
    /// The producer that has published a part of a chunked message.
    open_copy: Option<u64>,
}

/// The request or producer that an event is for; `None` if it is of no interest.
fn id_of(event: &SessionEvent) -> Option<u64> {
    match event {
        SessionEvent::TopicFound { request_id: id, .. }
        | SessionEvent::TopicNeedsCreation { request_id: id, .. }
        | SessionEvent::TopicRejected { request_id: id, .. }
        | SessionEvent::Schema { request_id: id, .. }
        | SessionEvent::ProducerReady {
            producer_id: id,
            ready: true,
            ..
        }
        | SessionEvent::ProducerRejected {
            producer_id: id, ..
        }
        | SessionEvent::Stored {
            producer_id: id, ..
        }
        | SessionEvent::NotStored {
            producer_id: id, ..
        }
        | SessionEvent::Dropped { producer_id: id }
        | SessionEvent::CloseProducer { producer_id: id }
        | SessionEvent::UnloadedProducer { producer_id: id } => Some(*id),
        _ => None,
    }
}

/// The number of the lane that an event is for.
pub(crate) fn lane_of(event: &SessionEvent) -> Option<u64> {
    id_of(event).map(|id| id >> ID_BITS)
}

fn rejected(topic: &TopicName, reason: &str) -> DeadLetterError {
    DeadLetterError::Rejected(format!("{topic}: {reason}"))
}

impl Lane {
    pub fn new(number: u64, key: LaneKey) -> Lane {
        Lane {
            key,
            last_id: number << ID_BITS,
            partitions: None,
            lookup: None,
            schemas: Schemas::default(),
            producers: BTreeMap::new(),
            queue: VecDeque::new(),
            next_copies: None,
            published: BTreeMap::new(),
            is_in_order: false,
            awaited_copy: None,
            open_copy: None,
        }
    }

    pub fn key(&self) -> &LaneKey {
        &self.key
    }

    fn next_id(&mut self) -> u64 {
        let mask = (1 << ID_BITS) - 1;
        loop {
            self.last_id = self.last_id & !mask | (self.last_id + 1) & mask;
            if !self.producers.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }

    /// Queues a transfer, or answers that it is busy. A chunked message that has begun goes on even if
    /// the budget is used up, or a large one might never finish.
    pub fn add(&mut self, transfer: Transfer, out: &mut Output<'_>) {
        let request = transfer.request();
        let later_chunk = request.chunk.as_ref().filter(|chunk| !chunk.is_first);
        let is_taken = match later_chunk {
            Some(chunk) => self.awaited_copy.as_ref() == Some(&chunk.uuid),
            None => {
                if self.awaited_copy.is_some() {
                    // The subscription has given up the rest of that message.
                    self.cancel(out);
                }
                (self.is_in_order || !request.follows) && out.has_room(&transfer)
            }
        };
        self.is_in_order = is_taken;
        if !is_taken {
            return out.turn_down(transfer);
        }
        let unfinished = request.chunk.as_ref().filter(|chunk| !chunk.is_last);
        self.awaited_copy = unfinished.map(|chunk| chunk.uuid.clone());
        out.admit(&transfer);
        self.queue.push_back(transfer);
    }

    /// Fails the transfers that are not published yet.
    pub fn cancel(&mut self, out: &mut Output<'_>) {
        self.stop(DeadLetterError::Busy, out);
    }

    /// Like [`Self::cancel`], with this error for the first of them.
    fn stop(&mut self, mut error: DeadLetterError, out: &mut Output<'_>) {
        self.is_in_order = false;
        self.awaited_copy = None;
        self.next_copies = None;
        if let Some(id) = self.open_copy.take()
            && let Some(producer) = self.producers.get_mut(&id)
        {
            producer.must_close = true;
        }
        for mut transfer in std::mem::take(&mut self.queue) {
            transfer.fail(std::mem::replace(&mut error, DeadLetterError::Busy));
            out.respond(transfer);
        }
    }

    pub fn handle_event(&mut self, event: SessionEvent, out: &mut Output<'_>) {
        let Some(id) = id_of(&event) else { return };
        let is_lookup = self.lookup.take_if(|awaited| *awaited == id).is_some();
        match event {
            SessionEvent::TopicFound { partitions, .. } if is_lookup => {
                self.partitions = Some(partitions);
            }
            SessionEvent::TopicNeedsCreation { partitions, .. } if is_lookup => {
                let reason = format!(
                    "the topic does not exist and its namespace requires {partitions} partitions; create it first"
                );
                self.stop(rejected(&self.key.target, &reason), out);
            }
            SessionEvent::TopicRejected { error, .. } if is_lookup => {
                self.stop(rejected(&self.key.target, &error.message), out);
            }
            SessionEvent::Schema { result, .. } if self.schemas.awaits(id) => {
                let next_id = self.next_id();
                if let Err(error) = self.schemas.on_response(result, next_id, &self.key, out) {
                    let error = self.error_for_next(&self.key.target, &error);
                    self.stop(error, out);
                }
            }
            SessionEvent::ProducerReady {
                last_sequence_id, ..
            } => self.on_producer_ready(id, last_sequence_id, out),
            SessionEvent::Stored { .. } => self.on_receipt(id, out),
            SessionEvent::NotStored { error, .. } => self.on_refusal(id, &error, out),
            SessionEvent::ProducerRejected { error, .. } => {
                self.lose_producer(id, &error.message, out);
            }
            _ => self.lose_producer(
                id,
                "the topic was closed before the message was stored",
                out,
            ),
        }
    }

    /// The error for the first queued transfer.
    fn error_for_next(&self, topic: &TopicName, error: &BrokerError) -> DeadLetterError {
        match self.queue.front() {
            Some(next) if error.code == ErrorCode::IncompatibleSchema => {
                next.unfit(topic, &error.message)
            }
            _ => rejected(topic, &error.message),
        }
    }

    fn on_producer_ready(&mut self, id: u64, last_sequence_id: i64, out: &mut Output<'_>) {
        let Some(producer) = self.producers.get_mut(&id) else {
            return;
        };
        if producer.next_sequence_id.is_none() {
            let next = u64::try_from(last_sequence_id).map_or(0, |last| last + 1);
            producer.next_sequence_id = Some(next);
            return;
        }
        // One on another broker is ready again once it has reopened, and resent its entries.
        if self.open_copy == Some(id) || producer.unconfirmed.iter().any(|entry| entry.is_chunk) {
            let reason = "the topic was closed before all chunks were confirmed";
            self.lose_producer(id, reason, out);
        }
    }

    fn on_receipt(&mut self, id: u64, out: &mut Output<'_>) {
        let producer = self.producers.get_mut(&id);
        if let Some(entry) = producer.and_then(|producer| producer.unconfirmed.pop_front()) {
            self.finish_entry(&entry, Ok(()), out);
        }
    }

    fn on_refusal(&mut self, id: u64, error: &BrokerError, out: &mut Output<'_>) {
        let Some(producer) = self.producers.get(&id) else {
            return;
        };
        let first = producer.unconfirmed.front();
        let transfer = first.and_then(|entry| self.published.get(&entry.op_id));
        // A topic has these codes for an entry that is too large, or not encrypted.
        let is_about_entry = matches!(
            error.code,
            ErrorCode::NotAllowedError | ErrorCode::MetadataError
        );
        let error = match transfer {
            Some(transfer) if is_about_entry => transfer.unfit(&producer.topic, &error.message),
            _ => rejected(&producer.topic, &error.message),
        };
        self.drop_producer(id, error, out);
    }

    fn lose_producer(&mut self, id: u64, reason: &str, out: &mut Output<'_>) {
        if let Some(producer) = self.producers.get(&id) {
            self.drop_producer(id, rejected(&producer.topic, reason), out);
        }
    }

    /// Closes a producer. The first transfer that needs it gets the error.
    fn drop_producer(&mut self, id: u64, mut error: DeadLetterError, out: &mut Output<'_>) {
        let Some(producer) = self.producers.remove(&id) else {
            return;
        };
        close(id, &producer, out);
        for entry in &producer.unconfirmed {
            let error = std::mem::replace(&mut error, DeadLetterError::Busy);
            self.finish_entry(entry, Err(error), out);
        }
        self.stop(error, out);
        // The topic may be another one when it is back.
        self.partitions = None;
        self.schemas = Schemas::default();
    }

    fn finish_entry(
        &mut self,
        entry: &Unconfirmed,
        result: Result<(), DeadLetterError>,
        out: &mut Output<'_>,
    ) {
        let Some(mut transfer) = self.published.remove(&entry.op_id) else {
            return;
        };
        transfer.on_answered(entry.index, entry.messages, result);
        if transfer.awaits_receipts() {
            self.published.insert(entry.op_id, transfer);
        } else {
            out.respond(transfer);
        }
    }

    /// Publishes what it can. Returns false when it has nothing more to do.
    pub fn drive(&mut self, out: &mut Output<'_>) -> bool {
        self.close_producers(|producer| producer.must_close, out);
        while self.lookup.is_none() && !self.schemas.is_waiting() && self.publish_next(out) {}
        if self.queue.is_empty() && self.published.is_empty() && self.awaited_copy.is_none() {
            self.close_producers(|_| true, out);
            return false;
        }
        true
    }

    fn close_producers(&mut self, matches: impl Fn(&Producer) -> bool, out: &mut Output<'_>) {
        let idle = self.producers.extract_if(.., |_, producer| {
            producer.unconfirmed.is_empty() && matches(producer)
        });
        for (id, producer) in idle {
            close(id, &producer, out);
        }
    }

    /// Takes the next step for the first queued transfer. Returns whether it was published.
    fn publish_next(&mut self, out: &mut Output<'_>) -> bool {
        let Some(next) = self.queue.front() else {
            return false;
        };
        let Some(partitions) = self.partitions else {
            self.look_up(out);
            return false;
        };
        let copies = match self.next_copies.take() {
            Some(copies) => Ok(copies),
            None => copies_of(next.request(), &self.key.source),
        };
        let source_version = next.schema_version();
        let result = copies.and_then(|copies| {
            if let Some(producers) = self.producers_for(&copies, partitions, out)
                && let Some(version) = self.schema_version(source_version, out)
            {
                return self
                    .publish(&copies, &producers, version, out)
                    .map(|()| true);
            }
            self.next_copies = Some(copies);
            Ok(false)
        });
        result.unwrap_or_else(|reason| {
            if let Some(next) = self.queue.front() {
                self.stop(next.unfit(&self.key.target, &reason), out);
            }
            false
        })
    }

    fn look_up(&mut self, out: &mut Output<'_>) {
        let request_id = self.next_id();
        self.lookup = Some(request_id);
        let command = TopicCommand::FindTopic {
            request_id,
            may_create: !self.key.is_redrive,
        };
        out.command(&self.key.target, command);
    }

    /// The version that a schema has at the target, or `None` while that is not known.
    fn schema_version(
        &mut self,
        at_source: Option<i64>,
        out: &mut Output<'_>,
    ) -> Option<Option<Bytes>> {
        let Some(version) = at_source else {
            return Some(None);
        };
        let known = self.schemas.at_target(version);
        if known.is_none() {
            let request_id = self.next_id();
            self.schemas.ask(version, request_id, &self.key, out);
        }
        known
    }

    /// The producer for each copy, or `None` while one is not ready.
    fn producers_for(
        &mut self,
        copies: &[MessageCopy],
        partitions: u32,
        out: &mut Output<'_>,
    ) -> Option<Vec<u64>> {
        let mut ids = Vec::new();
        let mut are_ready = true;
        for copy in copies {
            let topic = copy.partition(&self.key.target, partitions);
            let mut all = self.producers.iter();
            if let Some((id, producer)) = all.find(|(_, producer)| producer.topic == topic) {
                ids.push(*id);
                are_ready &= producer.next_sequence_id.is_some() && !producer.must_close;
            } else {
                self.add_producer(topic, out);
                are_ready = false;
            }
        }
        are_ready.then_some(ids)
    }

    fn add_producer(&mut self, topic: TopicName, out: &mut Output<'_>) {
        let id = self.next_id();
        let (source, subscription) = (&self.key.source, &self.key.subscription);
        let name = format!("{source}-{subscription}-{}-{id}-DLQ", out.now.0);
        let add = AddProducer {
            name: Some(name.clone()),
            user_provided_name: true,
            initial_subscription: self.key.initial_subscription.clone(),
            carries_dead_letters: true,
            is_redrive: self.key.is_redrive,
            client_version: "Hulse".to_owned(),
            address: "the broker itself".to_owned(),
            ..AddProducer::with_defaults(id)
        };
        out.command(&topic, TopicCommand::AddProducer(Box::new(add)));
        let producer = Producer {
            topic,
            name,
            next_sequence_id: None,
            unconfirmed: VecDeque::new(),
            must_close: false,
        };
        self.producers.insert(id, producer);
    }

    /// Publishes the copies of the first queued transfer, or none if one of them is too large.
    fn publish(
        &mut self,
        copies: &[MessageCopy],
        producer_ids: &[u64],
        schema_version: Option<Bytes>,
        out: &mut Output<'_>,
    ) -> Result<(), String> {
        let Some(request) = self.queue.front().map(Transfer::request) else {
            return Ok(());
        };
        let (op_id, is_chunk) = (request.op_id, request.chunk.is_some());
        let has_more_chunks = request.chunk.as_ref().is_some_and(|chunk| !chunk.is_last);
        let mut publishes = Vec::new();
        for (copy, &producer_id) in copies.iter().zip(producer_ids) {
            let Some(producer) = self.producers.get_mut(&producer_id) else {
                continue;
            };
            let (sequence_id, messages) = (
                producer.next_sequence_id.unwrap_or(0),
                copy.message().count(),
            );
            // All chunks of a message have one sequence id.
            if !has_more_chunks {
                producer.next_sequence_id = Some(sequence_id + u64::from(messages));
            }
            let fields = ProducerFields {
                name: &producer.name,
                sequence_id,
                schema_version: schema_version.clone(),
                now: out.now,
            };
            let publish = Publish {
                producer_id,
                sequence_id,
                highest_sequence_id: None,
                messages,
                is_chunk,
                entry: copy.encode(fields, request.message_size_max)?,
                transaction: None,
                // Dead letters are never delayed.
                deliver_at_ms: None,
            };
            publishes.push((copy.message().index, publish));
        }
        self.open_copy = if has_more_chunks {
            producer_ids.first().copied()
        } else {
            None
        };
        if let Some(mut transfer) = self.queue.pop_front() {
            transfer.on_published(publishes.len());
            if transfer.awaits_receipts() {
                self.published.insert(op_id, transfer);
            } else {
                out.respond(transfer);
            }
        }
        for (index, publish) in publishes {
            if let Some(producer) = self.producers.get_mut(&publish.producer_id) {
                producer.unconfirmed.push_back(Unconfirmed {
                    op_id,
                    index,
                    messages: publish.messages,
                    is_chunk,
                });
                out.command(&producer.topic, TopicCommand::Publish(publish));
            }
        }
        Ok(())
    }
}

fn close(id: u64, producer: &Producer, out: &mut Output<'_>) {
    let command = TopicCommand::CloseProducer {
        request_id: id,
        producer_id: id,
    };
    out.command(&producer.topic, command);
}
