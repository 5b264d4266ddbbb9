//! What consumers and readers share: subscribing, permits, and turning entries into whole messages.

use super::connection::{Client, Failure, Result, Route};
use super::entries::{self, MOVED_BY_CLIENT, find_property};
use super::joiner::{Joined, Joiner, Progress};
use super::library::Library;
use crate::outcome;
use crate::switches::Switch;
use crate::world::World;
use bytes::Bytes;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::{EntryHeaders, broker_entry_metadata};
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::*;
use hulse_reference_model::{
    Delivery, Log, MessageId, Path, Place, Position, SchemaFault, Session,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The broker sends a damaged message again this often, and then waits to be asked.
const DAMAGED_DELIVERIES_MAX: u32 = 3;

/// A whole message.
#[derive(Clone, Debug)]
pub struct Received {
    pub delivery: Delivery,
    /// Its entries.
    pub positions: Vec<Position>,
    pub batch_size: Option<u32>,
    /// The `REAL_SUBSCRIPTION` of a dead letter.
    pub origin: Option<String>,
    pub redelivery_count: u32,
    /// When its entry arrived. This tells the copies of a batch apart.
    pub arrived_at: Duration,
    /// Whether the broker has rewound, or lost the connection, since it sent this copy.
    pub is_stale: bool,
}

/// What an entry has brought.
#[derive(Default)]
pub struct Arrival {
    /// The messages that it completes.
    pub messages: Vec<Received>,
    /// The entry itself, if it was reported as damaged.
    pub reported: Option<Position>,
    /// Whether the library hides them, because of a wrong checksum.
    pub is_damaged: bool,
    /// The uuid of the chunked message that it begins, or completes.
    pub begun: Option<String>,
    pub completed: Option<String>,
}

/// What a reader of `hulse-client` keeps over a reconnect.
#[derive(Clone)]
pub struct Bookmark {
    last_entry: Position,
    joiner: Joiner,
}

impl Bookmark {
    /// The entry at which it subscribes again, which may not exist.
    pub fn next_entry(&self) -> Position {
        let (ledger, entry) = self.last_entry;
        (ledger, entry + 1)
    }
}

/// A message of an entry.
struct Single {
    index: u32,
    properties: Vec<KeyValue>,
    payload: Bytes,
}

/// A schema's definition, and when it was asked for.
struct Fetched {
    definition: Option<Bytes>,
    at: Duration,
}

/// One consumer on one connection. It is closed when it is dropped.
pub struct Receiver {
    pub route: Route,
    /// `None` on a topic that the model does not know, and for a reader of a selection.
    pub session: Option<(Log, Session)>,
    joiner: Joiner,
    /// The highest entry that it has got.
    last_entry: Option<Position>,
    is_durable: bool,
    /// Deliveries of an earlier epoch are dropped.
    epoch: u64,
    pub is_leaving: bool,
    /// The broker has closed it, so a library would only subscribe again.
    pub is_closed: bool,
    world: &'static World,
    site: usize,
    topic: String,
    name: String,
    permits: i64,
    library: Library,
    /// The schemas that were found, by version.
    schemas: BTreeMap<Bytes, Fetched>,
}

impl Receiver {
    /// Subscribes to `persistent://topic`. `of` has the model's subscription.
    pub async fn attach(
        client: &Client,
        (site, topic): (usize, &str),
        of: Option<(usize, Log)>,
        command: CommandSubscribe,
    ) -> Result<Receiver> {
        let (world, connection) = (client.world, client.look_up(site, topic).await?);
        let started = world.now();
        let route = match command.consumer_id {
            Some(id) => connection.route_with(id),
            None => connection.route(),
        };
        let name = command
            .consumer_name
            .clone()
            .unwrap_or_else(|| format!("{}-{}", command.subscription(), started.as_nanos()));
        let is_durable = command.durable != Some(false);
        let is_ordered = matches!(command.sub_type(), SubType::Exclusive | SubType::Failover);
        let subscribed = connection.request(|id| {
            Cmd::Subscribe(CommandSubscribe {
                topic: Some(format!("persistent://{topic}")),
                consumer_id: Some(route.id),
                request_id: Some(id),
                consumer_name: Some(name.clone()),
                initial_position: command
                    .initial_position
                    .or(Some(command_subscribe::InitialPosition::Earliest as i32)),
                consumer_epoch: client.library.speaks_as_java().then_some(0),
                ..command
            })
        });
        let result = subscribed.await;
        trace!(
            "{name} subscribes to {topic} at {}: {:?}",
            connection.broker,
            result.as_ref().err()
        );
        result?;
        let attach = |(number, log)| {
            (
                log,
                world.model(|it| it.attach(number, log, connection.broker, started)),
            )
        };
        Ok(Receiver {
            route,
            session: of.map(attach),
            joiner: Joiner::new(is_ordered && client.library == Library::Hulse),
            last_entry: None,
            is_durable,
            epoch: 0,
            is_leaving: false,
            is_closed: false,
            world,
            site,
            topic: topic.to_owned(),
            name,
            permits: 0,
            library: client.library,
            schemas: BTreeMap::new(),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Grants permits once half of the room in the application's queue has none.
    pub fn flow(&mut self, room: usize) {
        let missing = room as i64 - self.permits;
        if missing > 0 && missing * 2 >= room as i64 {
            self.permits += missing;
            self.route.connection.send(Cmd::Flow(CommandFlow {
                consumer_id: Some(self.route.id),
                message_permits: Some(missing as u32),
            }));
        }
        self.world
            .permits
            .borrow_mut()
            .insert(self.name.clone(), self.permits);
    }

    /// Drops what is still on its way, because everything unacknowledged is to come again. Returns the
    /// epoch for the redelivery request.
    pub fn next_epoch(&mut self) -> u64 {
        if let Some((_, session)) = &mut self.session {
            session.restart();
        }
        self.joiner.clear();
        self.epoch += 1;
        self.epoch
    }

    /// `None` if the topic has no message.
    pub async fn last_message_id(&self) -> Result<Option<Place>> {
        let asked = self.route.connection.request(|id| {
            Cmd::GetLastMessageId(CommandGetLastMessageId {
                consumer_id: Some(self.route.id),
                request_id: Some(id),
            })
        });
        let Cmd::GetLastMessageIdResponse(response) = asked.await? else {
            return Err(Failure::NoAnswer);
        };
        let id = response.last_message_id.unwrap_or_default();
        let place = (
            (id.ledger_id(), id.entry_id()),
            id.batch_index().max(0).cast_unsigned(),
        );
        trace!("{} has the last message id {place:?}", self.name);
        self.exercised(Switch::LastMessageId);
        Ok((id.entry_id() != u64::MAX).then_some(place))
    }

    /// Checks an entry, and tells the model what it delivers.
    pub async fn receive(&mut self, command: &CommandMessage, entry: &Bytes) -> Arrival {
        let position =
            (command.message_id.as_ref()).map_or((0, 0), |id| (id.ledger_id(), id.entry_id()));
        self.last_entry = self.last_entry.max(Some(position));
        let headers = EntryHeaders::parse(entry)
            .ok()
            .filter(|headers| headers.verify_checksum().is_ok());
        let headers = headers.unwrap_or_else(|| self.fail("damaged message", position));
        let metadata = MessageMetadata::decode(headers.metadata)
            .unwrap_or_else(|_| self.fail("damaged message", position));
        if metadata.marker_type.is_some() {
            self.fail("marker delivered", position);
        }
        let batch_size = metadata.num_messages_in_batch.map(i32::cast_unsigned);
        let is_unacked = |index: &u32| {
            let word = command.ack_set.get(*index as usize / 64);
            command.ack_set.is_empty() || word.is_some_and(|word| word >> (index % 64) & 1 == 1)
        };
        // As a batch does, a chunked message needs a permit only to begin.
        if self.permits <= 0 && metadata.chunk_id() == 0 {
            self.fail("delivery without a permit", position);
        }
        let is_charged =
            |index: &u32| is_unacked(index) || self.library.returns_permits_for_acked();
        let cost = (0..batch_size.unwrap_or(1)).filter(is_charged).count();
        self.use_permits(command, cost);
        let mut arrival = Arrival::default();
        if command
            .consumer_epoch
            .is_some_and(|epoch| epoch < self.epoch)
        {
            return arrival;
        }
        // An ordered Java consumer, which has an epoch, can get a chunk under the id of the last.
        let has_own_id = command.consumer_epoch.is_none()
            || metadata.chunk_id() + 1 >= metadata.num_chunks_from_msg();
        if let (Some(index), Some((log, _))) = (broker_entry_metadata(entry).index, &self.session)
            && has_own_id
        {
            self.exercised(Switch::EntryMetadata);
            self.world
                .model(|model| model.index_entry(*log, position, index));
        }
        if metadata.chunk_id == Some(0) {
            arrival.begun = metadata.uuid.clone();
        }
        let is_damaged = self.report_damage(&metadata, position);
        arrival.reported = is_damaged.then_some(position);
        let Some(joined) = self.join(&metadata, position, headers.payload, is_damaged) else {
            return arrival;
        };
        arrival.completed = metadata.uuid.clone();
        arrival.is_damaged = joined.is_damaged;
        if joined.is_damaged && addressee(&metadata).is_some() {
            // The model takes the delivery of a returned dead letter for its ack.
            return arrival;
        }
        let singles = unpack(&metadata, &joined.payload)
            .unwrap_or_else(|| self.fail("damaged message", position));
        let arrived_at = self.world.now();
        for single in singles
            .iter()
            .filter(|single| batch_size.is_none() || is_unacked(&single.index))
        {
            if let Some(delivery) = self.deliver(&metadata, position, single).await {
                if let Some((_, session)) = &self.session {
                    let count = command.redelivery_count();
                    self.world.model(|model| {
                        model.see_redelivery_count(session, delivery.id, position, count)
                    });
                }
                arrival.messages.push(Received {
                    delivery,
                    positions: joined.positions.clone(),
                    batch_size,
                    origin: find_property(&single.properties, "REAL_SUBSCRIPTION")
                        .map(str::to_owned),
                    redelivery_count: command.redelivery_count(),
                    arrived_at,
                    is_stale: false,
                });
            }
        }
        arrival
    }

    /// Checks a whole message. Returns `None` for a returned dead letter, which it acknowledges.
    async fn deliver(
        &mut self,
        metadata: &MessageMetadata,
        position: Position,
        single: &Single,
    ) -> Option<Delivery> {
        let id = self.id_of(&single.properties, position);
        let content = self.world.model(|model| model.content(id));
        let content = content.filter(|content| entries::payload(id, content) == single.payload);
        let content = content.unwrap_or_else(|| self.fail("damaged message", position));
        trace!("{} gets {id} at {position:?}:{}", self.name, single.index);
        let delivery = Delivery {
            id,
            place: (position, single.index),
        };
        let path = match (&mut self.session, addressee(metadata)) {
            (None, _) if self.topic == super::DEAD_LETTER_TOPIC => Path::DeadLetter,
            (None, _) => return Some(delivery),
            (Some((_, session)), None) => {
                self.world.model(|model| model.deliver(session, delivery));
                Path::Direct
            }
            (Some((_, session)), Some(addressee)) => {
                let is_same = find_property(&single.properties, MOVED_BY_CLIENT).is_some()
                    || single.properties == entries::properties(id, &content);
                self.world.model(|model| {
                    model.deliver_returned(session, id, addressee);
                    model.see_return(session, id, position);
                });
                if !is_same || metadata.partition_key() != content.key.to_string() {
                    self.fail("message changed", position);
                }
                self.acknowledge(position);
                Path::Redriven
            }
        };
        if let Some(variant) = content.schema
            && find_property(&single.properties, MOVED_BY_CLIENT).is_none()
        {
            self.check_schema(id, path, variant, metadata.schema_version.clone())
                .await;
        }
        outcome::count("deliveries");
        let features = [
            (content.chunks > 1, Switch::Chunks),
            (metadata.num_messages_in_batch.is_some(), Switch::Batches),
            (metadata.compression.is_some(), Switch::Compression),
            (content.delay.is_some(), Switch::Delays),
            (content.transaction.is_some(), Switch::Transactions),
            (metadata.replicated_from.is_some(), Switch::Regions),
            (metadata.producer_name().contains('@'), Switch::EdgeLink),
        ];
        for (is_used, switch) in features {
            if is_used {
                self.exercised(switch);
            }
        }
        (path != Path::Redriven).then_some(delivery)
    }

    fn id_of(&self, properties: &[KeyValue], position: Position) -> MessageId {
        let id = find_property(properties, "id").and_then(|id| id.parse().ok());
        id.unwrap_or_else(|| self.fail("damaged message", position))
    }

    fn fail(&self, check: &str, position: Position) -> ! {
        outcome::fail(check, format!("{position:?} for {}", self.name))
    }

    fn exercised(&self, switch: Switch) {
        if let Some((log, _)) = self.session {
            outcome::exercised_on(log, switch);
        }
    }

    /// For what the application never sees.
    pub fn acknowledge(&self, position: Position) {
        self.route.connection.send(Cmd::Ack(self.ack_of(position)));
    }

    fn ack_of(&self, position: Position) -> CommandAck {
        CommandAck {
            consumer_id: Some(self.route.id),
            ack_type: Some(command_ack::AckType::Individual as i32),
            message_id: vec![message_id(position)],
            ..Default::default()
        }
    }

    fn use_permits(&mut self, command: &CommandMessage, cost: usize) {
        if command
            .message_permits
            .is_some_and(|it| it as usize != cost)
        {
            outcome::fail(
                "wrong permit cost",
                format!("{} gets {command:?}, not {cost}", self.name),
            );
        }
        self.permits -= cost as i64;
    }

    /// Now and then, acknowledges an entry as one with a wrong checksum. Returns whether it did.
    fn report_damage(&self, metadata: &MessageMetadata, position: Position) -> bool {
        if !self.is_durable || !self.world.acts(Switch::DamagedDeliveries, 12) {
            return false;
        }
        let message = match find_property(&metadata.properties, "id") {
            Some(id) => id.to_owned(),
            None => format!("{} {position:?}", self.topic),
        };
        let mut counts = self.world.damaged_deliveries.borrow_mut();
        let count = counts.entry(message).or_default();
        if *count == DAMAGED_DELIVERIES_MAX {
            return false;
        }
        *count += 1;
        trace!("{} finds {position:?} damaged", self.name);
        self.exercised(Switch::DamagedDeliveries);
        self.route.connection.send(Cmd::Ack(CommandAck {
            validation_error: Some(command_ack::ValidationError::ChecksumMismatch as i32),
            ..self.ack_of(position)
        }));
        true
    }

    /// The message or batch that an entry completes.
    fn join(
        &mut self,
        metadata: &MessageMetadata,
        position: Position,
        payload: &[u8],
        is_damaged: bool,
    ) -> Option<Joined> {
        let entry = Joined {
            positions: vec![position],
            payload: payload.to_vec(),
            is_damaged,
        };
        if metadata.num_chunks_from_msg() <= 1 {
            self.joiner.on_other_entry();
            return Some(entry);
        }
        let (id, chunk) = (
            self.id_of(&metadata.properties, position),
            metadata.chunk_id(),
        );
        let text = format!("{} gets chunk {chunk} of {id} at {position:?}", self.name);
        trace!("{text}");
        let log = self.session.as_ref().map(|(log, _)| *log);
        let joined = match self.joiner.add(id, metadata, entry) {
            Progress::Complete(joined) => joined,
            Progress::Incomplete | Progress::Passed => return None,
            Progress::Copy => {
                // A broker stores a resent chunk again only if damage hides the original.
                if !self.world.has(Switch::BitFlips) {
                    let text = format!("{text} for the second time");
                    self.world
                        .model(|model| model.deliver_part(id, self.site, log, text));
                }
                self.acknowledge(position);
                return None;
            }
            Progress::OutOfTurn(earlier) => {
                let text = format!("{text} after {earlier:?}");
                self.world
                    .model(|model| model.deliver_part(id, self.site, log, text));
                self.acknowledge(position);
                return None;
            }
        };
        if let Some(log) = log
            && addressee(metadata).is_none()
        {
            for (chunk, &own) in joined.positions.iter().enumerate() {
                // Java can get all chunks under the id of the last.
                if own != position {
                    self.world
                        .model(|model| model.locate_chunk(id, chunk, log, own));
                }
            }
        }
        Some(joined)
    }

    pub fn bookmark(&self) -> Option<Bookmark> {
        Some(Bookmark {
            last_entry: self.last_entry?,
            joiner: self.joiner.resumed(),
        })
    }

    pub fn resume(&mut self, bookmark: Bookmark) {
        self.last_entry = Some(bookmark.last_entry);
        self.joiner = bookmark.joiner;
    }

    pub fn allow_missing_starts(&mut self) {
        self.joiner.allow_missing_starts();
    }

    /// The earliest chunk of the messages that are still arriving.
    pub fn first_open_chunk(&self) -> Option<Position> {
        self.joiner.first_chunk()
    }

    /// The version that a message names is the schema that it was written with.
    async fn check_schema(
        &mut self,
        id: MessageId,
        path: Path,
        variant: usize,
        version: Option<Bytes>,
    ) {
        let (world, site) = (self.world, self.site);
        let report = |fault, fetched_at| {
            world.model(|model| model.see_schema_fault(id, site, path, fault, fetched_at))
        };
        let Some(version) = version.filter(|version| !version.is_empty()) else {
            return report(SchemaFault::NoVersion, world.now());
        };
        if !self.schemas.contains_key(&version) {
            let at = world.now();
            let asked = self.route.connection.request(|id| {
                Cmd::GetSchema(CommandGetSchema {
                    request_id: Some(id),
                    topic: Some(format!("persistent://{}", self.topic)),
                    schema_version: Some(version.clone()),
                })
            });
            let definition = match asked.await {
                Ok(Cmd::GetSchemaResponse(response)) => {
                    response.schema.and_then(|schema| schema.schema_data)
                }
                Err(error) if error.is_missing_topic() => return report(SchemaFault::NotFound, at),
                _ => return,
            };
            self.schemas
                .insert(version.clone(), Fetched { definition, at });
        }
        self.exercised(Switch::Schemas);
        let fetched = &self.schemas[&version];
        if fetched.definition != entries::schema(world, variant).schema_data {
            trace!(
                "{id} has schema {variant}, but {version:?} is {:?}",
                fetched.definition
            );
            report(SchemaFault::Other, fetched.at);
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        trace!("{} is detached (leaving: {})", self.name, self.is_leaving);
        self.world.permits.borrow_mut().remove(&self.name);
        if let Some((_, session)) = &self.session {
            self.world.model(|it| it.detach(session, self.is_leaving));
        }
        if self.is_closed {
            return;
        }
        drop(self.route.connection.request(|id| {
            Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(self.route.id),
                request_id: Some(id),
                ..Default::default()
            })
        }));
    }
}

/// The subscription to which a redrive has returned an entry.
fn addressee(metadata: &MessageMetadata) -> Option<&str> {
    metadata
        .replicate_to
        .iter()
        .find_map(|name| name.strip_prefix(ONLY_FOR_PREFIX))
}

/// The messages of an entry that compaction has left, or `None` if it is damaged.
fn unpack(metadata: &MessageMetadata, payload: &[u8]) -> Option<Vec<Single>> {
    let size = metadata.uncompressed_size() as usize;
    let payload = Bytes::from(decompress(metadata.compression(), payload, size).ok()?);
    let Some(count) = metadata.num_messages_in_batch else {
        return Some(vec![Single {
            index: 0,
            properties: metadata.properties.clone(),
            payload,
        }]);
    };
    let mut singles = Vec::new();
    for (index, single) in (0..).zip(BatchIter::new(payload, count.cast_unsigned())) {
        let single = single.ok()?;
        if !single.metadata.compacted_out() {
            singles.push(Single {
                index,
                properties: single.metadata.properties,
                payload: single.payload,
            });
        }
    }
    Some(singles)
}

pub fn message_id((ledger, entry): Position) -> MessageIdData {
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        ..Default::default()
    }
}
