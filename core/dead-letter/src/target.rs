//! Publishes the transfers for one topic in order, with one producer for each of its partitions.
//!
//! ```text
//!   find the topic ─▶ add the producer ─▶ (read the schema ─▶ register it) ─▶ publish ─▶ receipts
//! ```
//!
//! The first three steps are taken once while there is work. Between the chunks of a message, nothing
//! else is published.

use crate::entry::{DeadLetterEntry, ProducerInfo, build_entries, metadata_of, partition_of};
use crate::{DeadLetterEffect, session_of};
use bytes::Bytes;
use hulse_events::{
    AddProducer, BrokerError, DeadLetterError, DeadLetterRequest, DeadLetterResponse, ErrorCode,
    Publish, SchemaPurpose, SchemaRequest, SessionEvent, ToTopic, TopicCommand, VersionedSchema,
    schema_owner,
};
use hulse_model::{ShardId, TopicName, WallTime};
use std::collections::{BTreeMap, VecDeque};

/// A request or producer id has its target's number above this many bits.
const ID_BITS: u32 = 20;

/// The topic that keeps a schema, and its version there.
type SourceSchema = (TopicName, i64);

/// An entry to be published.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub source: TopicName,
    pub request: DeadLetterRequest,
    /// Upper bound of the memory used.
    pub bytes: usize,
}

impl Transfer {
    fn copy(&self) -> Option<&str> {
        self.request.chunk.as_ref().map(|chunk| chunk.uuid.as_str())
    }

    fn schema(&self) -> Option<SourceSchema> {
        // Anything but 8 bytes was not issued by this broker.
        let version = metadata_of(&self.request.entry.body)?
            .schema_version()
            .try_into()
            .ok()?;
        Some((
            schema_owner(&self.source).ok()?,
            i64::from_be_bytes(version),
        ))
    }
}

/// Where the effects of an input go.
pub(crate) struct Output<'a> {
    pub now: WallTime,
    pub shard: ShardId,
    pub load: &'a mut (usize, usize),
    pub effects: &'a mut Vec<DeadLetterEffect>,
}

impl Output<'_> {
    pub fn command(&mut self, topic: &TopicName, command: TopicCommand) {
        let (topic, session) = (topic.clone(), session_of(self.shard));
        self.effects.push(DeadLetterEffect::Command(ToTopic {
            topic,
            session,
            command,
        }));
    }

    /// Ends a transfer.
    pub fn respond(&mut self, transfer: Transfer, result: Result<u32, DeadLetterError>) {
        *self.load = (self.load.0 - 1, self.load.1 - transfer.bytes);
        let response = DeadLetterResponse {
            op_id: transfer.request.op_id,
            result,
        };
        self.effects
            .push(DeadLetterEffect::Response(transfer.source, response));
    }
}

#[derive(Debug)]
struct Producer {
    topic: TopicName,
    /// Unique, so that a message is stored again after a seek even if the topic deduplicates.
    name: String,
    /// `None` until the topic has accepted the producer.
    next_sequence_id: Option<u64>,
    /// The published transfers, each with its missing receipts and its result.
    sent: VecDeque<(Transfer, usize, Result<u32, DeadLetterError>)>,
    /// It has begun a message that it will not finish. Closing it has the topic abandon that.
    must_close: bool,
}

/// The response that the next transfer waits for.
#[derive(Debug)]
enum Step {
    Lookup,
    ReadSchema(SourceSchema),
    RegisterSchema(SourceSchema),
}

/// The chunked message that is being published.
#[derive(Debug)]
struct OpenCopy {
    source: TopicName,
    uuid: String,
    producer: u64,
}

#[derive(Debug)]
pub(crate) struct Target {
    topic: TopicName,
    initial_subscription: Option<String>,
    is_redrive: bool,
    last_id: u64,
    partitions: Option<u32>,
    /// The version that each schema has here; `None` if it is incompatible, and consumers use their own.
    schemas: BTreeMap<SourceSchema, Option<Bytes>>,
    producers: BTreeMap<u64, Producer>,
    queue: VecDeque<Transfer>,
    step: Option<(u64, Step)>,
    copy: Option<OpenCopy>,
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

/// The number of the target that an event is for.
pub(crate) fn target_of(event: &SessionEvent) -> Option<u64> {
    id_of(event).map(|id| id >> ID_BITS)
}

impl Target {
    pub fn new(number: u64, request: &DeadLetterRequest) -> Target {
        Target {
            topic: request.target.clone(),
            initial_subscription: request.initial_subscription.clone(),
            is_redrive: request.is_redrive,
            last_id: number << ID_BITS,
            partitions: None,
            schemas: BTreeMap::new(),
            producers: BTreeMap::new(),
            queue: VecDeque::new(),
            step: None,
            copy: None,
        }
    }

    pub fn serves(&self, request: &DeadLetterRequest) -> bool {
        (&self.topic, &self.initial_subscription, self.is_redrive)
            == (
                &request.target,
                &request.initial_subscription,
                request.is_redrive,
            )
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

    /// Queues a transfer, or gives it back. The open copy goes on even if memory `is_full`, because
    /// all others wait for it.
    pub fn add(
        &mut self,
        transfer: Transfer,
        is_full: bool,
        out: &mut Output<'_>,
    ) -> Result<(), Box<Transfer>> {
        let is_open = self
            .copy
            .as_ref()
            .is_some_and(|open| Some(open.uuid.as_str()) == transfer.copy());
        let later_chunk = transfer
            .request
            .chunk
            .as_ref()
            .filter(|chunk| !chunk.is_first);
        let follows =
            later_chunk.is_none() || self.queue.iter().any(|it| it.copy() == transfer.copy());
        if is_open || follows && !is_full {
            self.queue.push_back(transfer);
            return Ok(());
        }
        self.fail_queued(
            |it| later_chunk.is_some() && it.copy() == transfer.copy(),
            &DeadLetterError::Busy,
            out,
        );
        Err(Box::new(transfer))
    }

    /// Cancels a topic's transfers, except those that only wait for receipts.
    pub fn cancel(&mut self, source: &TopicName, out: &mut Output<'_>) {
        self.fail_queued(|it| it.source == *source, &DeadLetterError::Busy, out);
        self.break_off(|copy| copy.source == *source, out);
    }

    fn break_off(&mut self, matches: impl FnOnce(&mut OpenCopy) -> bool, out: &mut Output<'_>) {
        if let Some(copy) = self.copy.take_if(matches) {
            self.producers
                .entry(copy.producer)
                .and_modify(|producer| producer.must_close = true);
            self.fail_queued(
                |it| it.copy() == Some(&copy.uuid),
                &DeadLetterError::Busy,
                out,
            );
        }
    }

    fn fail_queued(
        &mut self,
        matches: impl Fn(&Transfer) -> bool,
        error: &DeadLetterError,
        out: &mut Output<'_>,
    ) {
        for transfer in std::mem::take(&mut self.queue) {
            match matches(&transfer) {
                true => out.respond(transfer, Err(error.clone())),
                false => self.queue.push_back(transfer),
            }
        }
    }

    pub fn handle_event(&mut self, event: SessionEvent, out: &mut Output<'_>) {
        let Some(id) = id_of(&event) else { return };
        let refused =
            |topic: &TopicName, text: &str| DeadLetterError::Rejected(format!("{topic}: {text}"));
        match (
            event,
            self.step.take_if(|step| step.0 == id).map(|step| step.1),
        ) {
            (SessionEvent::TopicFound { partitions, .. }, Some(_)) => {
                self.partitions = Some(partitions)
            }
            (SessionEvent::TopicNeedsCreation { partitions, .. }, Some(_)) => {
                let text = format!(
                    "the topic does not exist and its namespace requires {partitions} partitions; create it first"
                );
                self.fail_queued(|_| true, &refused(&self.topic, &text), out);
            }
            (SessionEvent::TopicRejected { error, .. }, Some(_)) => {
                self.fail_queued(|_| true, &refused(&self.topic, &error.message), out)
            }
            (SessionEvent::Schema { result, .. }, Some(step)) => self.on_schema(step, result, out),
            (
                SessionEvent::ProducerReady {
                    last_sequence_id, ..
                },
                _,
            ) => {
                let Some(producer) = self.producers.get_mut(&id) else {
                    return;
                };
                // One on another broker is ready again once it has reopened, and resent its entries.
                let is_reopened = producer.next_sequence_id.is_some();
                producer
                    .next_sequence_id
                    .get_or_insert(u64::try_from(last_sequence_id).map_or(0, |last| last + 1));
                if is_reopened
                    && (producer.sent.iter().any(|it| it.0.copy().is_some())
                        || self.copy.as_ref().is_some_and(|it| it.producer == id))
                {
                    self.lose_producer(
                        id,
                        "the topic was closed before all chunks were confirmed",
                        out,
                    );
                }
            }
            (SessionEvent::Stored { .. }, _) => self.on_receipt(id, None, out),
            (SessionEvent::NotStored { error, .. }, _) => {
                self.on_receipt(id, Some(refused(&self.topic, &error.message)), out)
            }
            (SessionEvent::ProducerRejected { error, .. }, _) => {
                self.lose_producer(id, &error.message, out)
            }
            _ => self.lose_producer(
                id,
                "the topic was closed before the message was stored",
                out,
            ),
        }
    }

    /// Schema versions are per topic, so the schema is registered here to get its version.
    fn on_schema(
        &mut self,
        step: Step,
        result: Result<Option<VersionedSchema>, BrokerError>,
        out: &mut Output<'_>,
    ) {
        let (is_read, key) = match step {
            Step::ReadSchema(key) => (true, key),
            Step::RegisterSchema(key) => (false, key),
            Step::Lookup => return,
        };
        match (result, schema_owner(&self.topic)) {
            (Ok(Some(VersionedSchema { schema, .. })), Ok(owner)) if is_read => {
                let (request_id, request) = (
                    self.next_id(),
                    SchemaRequest::Check {
                        schema,
                        purpose: SchemaPurpose::Register,
                        strategy: None,
                    },
                );
                self.step = Some((request_id, Step::RegisterSchema(key)));
                out.command(
                    &owner,
                    TopicCommand::Schema {
                        request_id,
                        request,
                    },
                );
            }
            (Err(error), _) if error.code != ErrorCode::IncompatibleSchema => {
                let error = DeadLetterError::Rejected(format!("{}: {}", self.topic, error.message));
                self.fail_queued(|it| it.schema().as_ref() == Some(&key), &error, out);
            }
            (result, _) => {
                let found = result.ok().flatten().filter(|_| !is_read);
                self.schemas.insert(
                    key,
                    found.map(|it| Bytes::copy_from_slice(&it.version.to_be_bytes())),
                );
            }
        }
    }

    fn on_receipt(&mut self, id: u64, error: Option<DeadLetterError>, out: &mut Output<'_>) {
        let Some(sent) = self
            .producers
            .get_mut(&id)
            .map(|producer| &mut producer.sent)
        else {
            return;
        };
        if let Some((_, left, result)) = sent.front_mut() {
            *left -= 1;
            error.into_iter().for_each(|error| *result = Err(error));
        }
        if let Some((transfer, _, result)) = sent.pop_front_if(|it| it.1 == 0) {
            let broken = transfer
                .copy()
                .filter(|_| result.is_err())
                .map(str::to_owned);
            self.producers
                .entry(id)
                .and_modify(|producer| producer.must_close |= broken.is_some());
            out.respond(transfer, result);
            self.break_off(|copy| broken.as_ref() == Some(&copy.uuid), out);
        }
    }

    /// Fails what it has sent or would send. The topic may be another one when it is back.
    fn lose_producer(&mut self, id: u64, reason: &str, out: &mut Output<'_>) {
        let Some(producer) = self.producers.remove(&id) else {
            return;
        };
        out.command(
            &producer.topic,
            TopicCommand::CloseProducer {
                request_id: id,
                producer_id: id,
            },
        );
        let error = DeadLetterError::Rejected(format!("{}: {reason}", producer.topic));
        producer
            .sent
            .into_iter()
            .for_each(|(transfer, ..)| out.respond(transfer, Err(error.clone())));
        let (topic, partitions) = (self.topic.clone(), self.partitions.take());
        self.fail_queued(
            |it| {
                partitions
                    .is_none_or(|count| partition_of(&it.request, &topic, count) == producer.topic)
            },
            &error,
            out,
        );
        self.break_off(|copy| copy.producer == id, out);
        self.schemas.clear();
    }

    /// Publishes what it can. Returns false when it has nothing more to do.
    pub fn drive(&mut self, out: &mut Output<'_>) -> bool {
        self.close_producers(|it| it.must_close, out);
        while self.step.is_none() && self.publish_next(out).is_some() {}
        if self.queue.is_empty()
            && self.copy.is_none()
            && self.producers.values().all(|it| it.sent.is_empty())
        {
            self.close_producers(|_| true, out);
            return false;
        }
        true
    }

    fn close_producers(&mut self, matches: impl Fn(&Producer) -> bool, out: &mut Output<'_>) {
        for (id, producer) in self
            .producers
            .extract_if(.., |_, it| it.sent.is_empty() && matches(it))
        {
            out.command(
                &producer.topic,
                TopicCommand::CloseProducer {
                    request_id: id,
                    producer_id: id,
                },
            );
        }
    }

    /// Takes the next step for the next transfer. Returns `None` if that has to wait.
    fn publish_next(&mut self, out: &mut Output<'_>) -> Option<()> {
        let open = self
            .copy
            .as_ref()
            .map(|copy| (copy.uuid.as_str(), copy.producer));
        let at = self
            .queue
            .iter()
            .position(|it| open.is_none_or(|(uuid, _)| it.copy() == Some(uuid)))?;
        let id = match open {
            Some((_, id)) => id,
            None => self.producer_for(at, out)?,
        };
        let producer = self.producers.get(&id).filter(|it| !it.must_close)?;
        let first_sequence_id = producer.next_sequence_id?;
        let schema_version = match self
            .queue
            .get(at)?
            .schema()
            .map(|key| self.schemas.get(&key).cloned().ok_or(key))
        {
            Some(Err(key)) => {
                let (request_id, request) = (
                    self.next_id(),
                    SchemaRequest::Get {
                        version: Some(key.1),
                    },
                );
                out.command(
                    &key.0,
                    TopicCommand::Schema {
                        request_id,
                        request,
                    },
                );
                self.step = Some((request_id, Step::ReadSchema(key)));
                return None;
            }
            Some(Ok(version)) => version,
            None => None,
        };
        let (transfer, producer) = (self.queue.remove(at)?, self.producers.get_mut(&id)?);
        let info = ProducerInfo {
            source: &transfer.source,
            name: &producer.name,
            first_sequence_id,
            schema_version,
            now: out.now,
        };
        let entries = build_entries(&transfer.request, &info);
        let open = transfer
            .request
            .chunk
            .as_ref()
            .filter(|chunk| !chunk.is_last);
        self.copy = open.map(|chunk| OpenCopy {
            source: transfer.source.clone(),
            uuid: chunk.uuid.clone(),
            producer: id,
        });
        let (count, mut all) = (entries.len(), 0);
        for DeadLetterEntry {
            sequence_id,
            messages,
            entry,
        } in entries
        {
            // All chunks of a message have one sequence id.
            producer.next_sequence_id = Some(sequence_id + open.map_or(messages.into(), |_| 0));
            all += messages;
            let (producer_id, is_chunk) = (id, transfer.copy().is_some());
            // Dead letters are never delayed.
            let publish = Publish {
                producer_id,
                sequence_id,
                highest_sequence_id: None,
                messages,
                is_chunk,
                entry,
                transaction: None,
                deliver_at_ms: None,
            };
            out.command(&producer.topic, TopicCommand::Publish(publish));
        }
        match count {
            0 => out.respond(transfer, Ok(0)),
            _ => producer.sent.push_back((transfer, count, Ok(all))),
        }
        Some(())
    }

    /// The producer for a queued transfer, once the partitions are known.
    fn producer_for(&mut self, at: usize, out: &mut Output<'_>) -> Option<u64> {
        let Some(partitions) = self.partitions else {
            let request_id = self.next_id();
            self.step = Some((request_id, Step::Lookup));
            out.command(
                &self.topic,
                TopicCommand::FindTopic {
                    request_id,
                    may_create: !self.is_redrive,
                },
            );
            return None;
        };
        let topic = partition_of(&self.queue.get(at)?.request, &self.topic, partitions);
        if let Some((id, _)) = self.producers.iter().find(|(_, it)| it.topic == topic) {
            return Some(*id);
        }
        let id = self.next_id();
        let Transfer {
            source, request, ..
        } = self.queue.get(at)?;
        let name = format!("{source}-{}-{}-{id}-DLQ", request.subscription, out.now.0);
        let add = AddProducer {
            name: Some(name.clone()),
            user_provided_name: true,
            initial_subscription: self.initial_subscription.clone(),
            carries_dead_letters: true,
            is_redrive: self.is_redrive,
            client_version: "Hulse".to_owned(),
            address: "the broker itself".to_owned(),
            ..AddProducer::with_defaults(id)
        };
        out.command(&topic, TopicCommand::AddProducer(Box::new(add)));
        self.producers.insert(
            id,
            Producer {
                topic,
                name,
                next_sequence_id: None,
                sent: VecDeque::new(),
                must_close: false,
            },
        );
        Some(id)
    }
}
