//! The dead-letter producer of a shard. Topics see it as a session with one producer per entry in
//! flight.
//!
//! ```text
//!   Lookup ─▶ AddingProducer ─▶ (ReadingSchema ─▶ RegisteringSchema) ─▶ Publishing ─▶ success
//!      any rejection, or loss of the producer ──────────────────────────────────────▶ error
//! ```
//!
//! Producers can overtake each other, so chunks wait in a queue per dead-letter topic and start one
//! at a time.

use crate::entry::{DeadLetterEntry, ProducerInfo, build_entries, metadata_of, unbatched_size};
use crate::session_of;
use crate::transfer::{Stage, Transfer};
use bytes::Bytes;
use hulse_events::{
    AddProducer, BrokerError, DeadLetterError, DeadLetterRequest, DeadLetterResponse, ErrorCode,
    Publish, SchemaPurpose, SchemaRequest, SessionEvent, StoredEntry, ToTopic, TopicCommand,
    VersionedSchema, schema_owner,
};
use hulse_model::hash::java_string_hash;
use hulse_model::{Now, RequestId, ShardId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::BTreeMap;

/// Maximum concurrent transfers. Further requests get `Busy`.
const TRANSFERS_MAX: usize = 1000;

/// Memory limit for all transfers of a shard, in bytes.
pub const BYTES_MAX: usize = 64 * 1024 * 1024;

/// An input to the dead-letter producer.
#[derive(Debug)]
pub enum DeadLetterInput {
    /// A topic of this shard wants an entry dead-lettered.
    Request(TopicName, DeadLetterRequest),
    /// A topic of this shard is closing: cancel its unsent transfers.
    Cancel(TopicName),
    /// An event from a topic or a schema registry.
    Event(SessionEvent),
}

/// An output of the dead-letter producer.
#[derive(Debug)]
pub enum DeadLetterEffect {
    /// Send this command to the topic's shard.
    Command(ToTopic),
    /// Report the outcome to the source topic.
    Response(TopicName, DeadLetterResponse),
}

/// Runs the dead-letter transfers of a shard.
#[derive(Debug)]
pub struct DeadLetterProducer {
    shard: ShardId,
    /// Keyed by producer id, which is also the request id.
    transfers: BTreeMap<RequestId, Transfer>,
    bytes: usize,
    last_id: RequestId,
}

impl DeadLetterProducer {
    /// Creates the dead-letter producer of `shard`.
    #[must_use]
    pub fn new(shard: ShardId) -> DeadLetterProducer {
        DeadLetterProducer {
            shard,
            transfers: BTreeMap::new(),
            bytes: 0,
            last_id: 0,
        }
    }

    /// Transfers in flight plus their bytes. For leak checks: must be 0 when idle.
    #[must_use]
    pub fn leftover_state(&self) -> usize {
        self.transfers.len() + self.bytes
    }

    /// Handles one input and appends the resulting effects in order.
    pub fn handle(
        &mut self,
        now: Now,
        input: DeadLetterInput,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        match input {
            DeadLetterInput::Request(source, request) => {
                self.start_transfer(now, source, request, effects)
            }
            DeadLetterInput::Cancel(source) => self.cancel_unsent(&source, effects),
            DeadLetterInput::Event(event) => self.handle_event(now, event, effects),
        }
    }

    fn start_transfer(
        &mut self,
        now: Now,
        source: TopicName,
        mut request: DeadLetterRequest,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let bytes = memory_estimate(&request, &source);
        let is_full = self.bytes + bytes > BYTES_MAX && !self.transfers.is_empty();
        let after = request.chunk.as_ref().and_then(|chunk| chunk.after);
        let skips_a_chunk = after.is_some_and(|op_id| {
            let mut all = self.transfers.values().rev();
            !all.any(|it| it.request.op_id == op_id && it.source == source)
        });
        if self.transfers.len() >= TRANSFERS_MAX || is_full || skips_a_chunk {
            return effects.push(busy(source, &request));
        }
        // Copy the entry so that it does not keep its whole read buffer alive.
        request.entry.body = Bytes::copy_from_slice(&request.entry.body);
        self.last_id += 1;
        let id = self.last_id;
        let is_queued = request.chunk.is_some() && self.first_chunk(&request.target).is_some();
        let transfer = Transfer {
            name: format!("{source}-{}-{}-{id}-DLQ", request.subscription, now.wall.0),
            target: request.target.clone(),
            source,
            request,
            first_sequence_id: 0,
            stage: Stage::Queued,
            bytes,
        };
        self.bytes += bytes;
        self.transfers.insert(id, transfer);
        if !is_queued {
            self.start_lookup(id, effects);
        }
    }

    /// The oldest transfer of a chunk to this topic.
    fn first_chunk(&self, target: &TopicName) -> Option<RequestId> {
        let mut all = self.transfers.iter();
        let first = all.find(|(_, it)| it.request.chunk.is_some() && it.request.target == *target);
        first.map(|(id, _)| *id)
    }

    /// Does nothing if the transfer has started.
    fn start_lookup(&mut self, id: RequestId, effects: &mut Vec<DeadLetterEffect>) {
        let transfer = self.transfers.get_mut(&id);
        let Some(transfer) = transfer.filter(|it| it.stage == Stage::Queued) else {
            return;
        };
        transfer.stage = Stage::Lookup;
        let command = TopicCommand::FindTopic {
            request_id: id,
            may_create: true,
        };
        let target = transfer.target.clone();
        effects.push(self.command(&target, command));
    }

    fn handle_event(&mut self, now: Now, event: SessionEvent, effects: &mut Vec<DeadLetterEffect>) {
        match event {
            SessionEvent::TopicFound {
                request_id,
                partitions,
            } => self.on_topic_found(request_id, partitions, effects),
            SessionEvent::TopicNeedsCreation {
                request_id,
                partitions,
            } => {
                let text = format!(
                    "the topic does not exist and its namespace requires {partitions} \
                     partitions; create it first"
                );
                self.finish(request_id, Err(text), effects);
            }
            SessionEvent::ProducerReady {
                request_id,
                last_sequence_id,
                ready: true,
                ..
            } => self.on_producer_ready(now, request_id, last_sequence_id, effects),
            SessionEvent::Schema { request_id, result } => {
                self.on_schema(now, request_id, result, effects);
            }
            SessionEvent::Stored { producer_id, .. } => self.on_stored(producer_id, effects),
            SessionEvent::TopicRejected {
                request_id: id,
                error,
            }
            | SessionEvent::ProducerRejected {
                request_id: id,
                error,
                ..
            }
            | SessionEvent::NotStored {
                producer_id: id,
                error,
                ..
            } => self.finish(id, Err(error.message), effects),
            SessionEvent::Dropped { producer_id }
            | SessionEvent::CloseProducer { producer_id }
            | SessionEvent::UnloadedProducer { producer_id } => {
                let text = "the topic was closed before the message was stored".to_owned();
                self.finish(producer_id, Err(text), effects);
            }
            SessionEvent::CheckLiveness { topic, token } => {
                effects.push(self.command(&topic, TopicCommand::ConnectionAlive { token }));
            }
            // Close confirmations, and responses to commands that are never sent from here.
            _ => {}
        }
    }

    /// Chooses a partition, if the target has any, and adds the producer.
    fn on_topic_found(
        &mut self,
        id: RequestId,
        partitions: u32,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.get_mut(&id) else {
            return;
        };
        if partitions > 0 {
            let partition = routing_hash(&transfer.request.entry) % partitions;
            match transfer.target.partition_name(partition) {
                Ok(target) => transfer.target = target,
                Err(error) => return self.finish(id, Err(error.to_string()), effects),
            }
        }
        transfer.stage = Stage::AddingProducer;
        let command = TopicCommand::AddProducer(Box::new(AddProducer {
            name: Some(transfer.name.clone()),
            user_provided_name: true,
            initial_subscription: transfer.request.initial_subscription.clone(),
            carries_dead_letters: true,
            client_version: "Hulse".to_owned(),
            address: "the broker itself".to_owned(),
            ..AddProducer::with_defaults(id)
        }));
        let target = transfer.target.clone();
        effects.push(self.command(&target, command));
    }

    fn on_producer_ready(
        &mut self,
        now: Now,
        id: RequestId,
        last_sequence_id: i64,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.get_mut(&id) else {
            return;
        };
        // A producer on another broker is ready again once it has reopened and resent its entries.
        if transfer.stage != Stage::AddingProducer {
            if transfer.stage.is_sent() && transfer.request.chunk.is_some() {
                let text = "the topic was closed before a chunk was confirmed".to_owned();
                self.finish(id, Err(text), effects);
            }
            return;
        }
        transfer.first_sequence_id = u64::try_from(last_sequence_id).map_or(0, |last| last + 1);
        let metadata = metadata_of(&transfer.request.entry.body);
        let version = metadata.and_then(|metadata| version_of(metadata.schema_version()));
        let schema_topic = schema_owner(&transfer.source).ok();
        let Some((version, schema_topic)) = version.zip(schema_topic) else {
            return self.publish(now, id, None, effects);
        };
        transfer.stage = Stage::ReadingSchema;
        let version = Some(version);
        effects.push(self.schema_command(id, &schema_topic, SchemaRequest::Get { version }));
    }

    /// Schema versions are per topic, so the schema is registered with the target to get its
    /// version there. If the target's schema is incompatible, the message has no version and
    /// consumers decode it with their own schema.
    fn on_schema(
        &mut self,
        now: Now,
        id: RequestId,
        result: Result<Option<VersionedSchema>, BrokerError>,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.get_mut(&id) else {
            return;
        };
        let found = match result {
            Ok(found) => found,
            Err(error) if error.code == ErrorCode::IncompatibleSchema => None,
            Err(error) => return self.finish(id, Err(error.message), effects),
        };
        match (transfer.stage, found, schema_owner(&transfer.target)) {
            (Stage::ReadingSchema, Some(found), Ok(schema_topic)) => {
                transfer.stage = Stage::RegisteringSchema;
                let request = SchemaRequest::Check {
                    schema: found.schema,
                    purpose: SchemaPurpose::Register,
                    strategy: None,
                };
                effects.push(self.schema_command(id, &schema_topic, request));
            }
            (Stage::RegisteringSchema, found, _) => {
                let version =
                    found.map(|found| Bytes::copy_from_slice(&found.version.to_be_bytes()));
                self.publish(now, id, version, effects);
            }
            (Stage::ReadingSchema, ..) => self.publish(now, id, None, effects),
            _ => {}
        }
    }

    fn publish(
        &mut self,
        now: Now,
        id: RequestId,
        schema_version: Option<Bytes>,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.get_mut(&id) else {
            return;
        };
        let producer = ProducerInfo {
            source: &transfer.source,
            name: &transfer.name,
            first_sequence_id: transfer.first_sequence_id,
            schema_version,
            now: now.wall,
        };
        let entries = build_entries(&transfer.request, &producer);
        if entries.is_empty() {
            return self.finish(id, Ok(()), effects);
        }
        transfer.stage = Stage::Publishing {
            left: entries.len(),
        };
        let target = transfer.target.clone();
        for DeadLetterEntry {
            sequence_id,
            messages,
            entry,
        } in entries
        {
            let command = TopicCommand::Publish(Publish {
                producer_id: id,
                sequence_id,
                highest_sequence_id: None,
                messages,
                entry,
                transaction: None,
                // Dead letters are never delayed.
                deliver_at_ms: None,
            });
            effects.push(self.command(&target, command));
        }
    }

    fn on_stored(&mut self, id: RequestId, effects: &mut Vec<DeadLetterEffect>) {
        let Some(transfer) = self.transfers.get_mut(&id) else {
            return;
        };
        match &mut transfer.stage {
            Stage::Publishing { left } if *left > 1 => *left -= 1,
            _ => self.finish(id, Ok(()), effects),
        }
    }

    /// Ends a transfer. Later events for it are ignored.
    fn finish(
        &mut self,
        id: RequestId,
        result: Result<(), String>,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.get(&id) else {
            return;
        };
        let target = &transfer.target;
        let result = result.map_err(|text| DeadLetterError::Rejected(format!("{target}: {text}")));
        self.respond(id, result, effects);
    }

    /// Cancels a topic's transfers, except those already waiting for receipts.
    fn cancel_unsent(&mut self, source: &TopicName, effects: &mut Vec<DeadLetterEffect>) {
        let predicate =
            |transfer: &Transfer| transfer.source == *source && !transfer.stage.is_sent();
        let all = self
            .transfers
            .iter()
            .filter(|(_, transfer)| predicate(transfer));
        let ids: Vec<RequestId> = all.map(|(id, _)| *id).collect();
        for id in ids {
            self.respond(id, Err(DeadLetterError::Busy), effects);
        }
    }

    fn respond(
        &mut self,
        id: RequestId,
        result: Result<(), DeadLetterError>,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let Some(transfer) = self.transfers.remove(&id) else {
            return;
        };
        self.bytes -= transfer.bytes;
        if transfer.stage.has_producer() {
            let command = TopicCommand::CloseProducer {
                request_id: id,
                producer_id: id,
            };
            effects.push(self.command(&transfer.target, command));
        }
        let has_failed = result.is_err();
        let response = DeadLetterResponse {
            op_id: transfer.request.op_id,
            result: result.map(|()| transfer.target),
        };
        effects.push(DeadLetterEffect::Response(transfer.source, response));
        if let Some(chunk) = transfer.request.chunk {
            if has_failed {
                self.cancel_chunks_after(id, &chunk.uuid, effects);
            }
            if let Some(next) = self.first_chunk(&transfer.request.target) {
                self.start_lookup(next, effects);
            }
        }
    }

    /// Cancels the rest of a message. None of it has started.
    fn cancel_chunks_after(
        &mut self,
        id: RequestId,
        uuid: &str,
        effects: &mut Vec<DeadLetterEffect>,
    ) {
        let rest = self.transfers.extract_if(id.., |_, transfer| {
            let chunk = transfer.request.chunk.as_ref();
            chunk.is_some_and(|chunk| chunk.uuid == uuid)
        });
        for (_, queued) in rest {
            self.bytes -= queued.bytes;
            effects.push(busy(queued.source, &queued.request));
        }
    }

    fn schema_command(
        &self,
        request_id: RequestId,
        schema_topic: &TopicName,
        request: SchemaRequest,
    ) -> DeadLetterEffect {
        self.command(
            schema_topic,
            TopicCommand::Schema {
                request_id,
                request,
            },
        )
    }

    fn command(&self, target: &TopicName, command: TopicCommand) -> DeadLetterEffect {
        DeadLetterEffect::Command(ToTopic {
            topic: target.clone(),
            session: session_of(self.shard),
            command,
        })
    }
}

fn busy(source: TopicName, request: &DeadLetterRequest) -> DeadLetterEffect {
    let response = DeadLetterResponse {
        op_id: request.op_id,
        result: Err(DeadLetterError::Busy),
    };
    DeadLetterEffect::Response(source, response)
}

/// Selects the partition. Equal for all chunks of a message, and for messages with the same key.
fn routing_hash(entry: &StoredEntry) -> u32 {
    let metadata = metadata_of(&entry.body);
    let routing_key = |metadata: MessageMetadata| metadata.uuid.or(metadata.partition_key);
    match metadata.and_then(routing_key) {
        Some(text) => java_string_hash(&text),
        None => entry.position.entry as u32,
    }
}

/// Bytes used by a transfer, including the entries split from a batch.
fn memory_estimate(request: &DeadLetterRequest, source: &TopicName) -> usize {
    let metadata = metadata_of(&request.entry.body);
    let unbatched = metadata.and_then(|metadata| unbatched_size(&metadata, request, source));
    request.entry.body.len() + unbatched.unwrap_or(0)
}

/// Decodes a schema version. Anything but 8 bytes was not issued by this broker.
fn version_of(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

#[cfg(test)]
mod tests;
