//! What consumers and readers share: subscribing, permits, and turning entries into whole messages.

use super::connection::{Client, Result, Route};
use super::entries::{self, CHUNK_BYTES, find_property};
use crate::outcome;
use crate::switches::Switch;
use crate::world::World;
use bytes::Bytes;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::entry::{EntryHeaders, broker_entry_metadata};
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use hulse_reference_model::{Delivery, Log, MessageId, Position, Session};
use std::collections::BTreeMap;

/// A whole message.
#[derive(Clone, Debug)]
pub struct Received {
    pub delivery: Delivery,
    /// Its entries.
    pub positions: Vec<Position>,
    pub batch_size: Option<u32>,
    /// The `REAL_SUBSCRIPTION` of a dead letter.
    pub origin: Option<String>,
}

/// One consumer on one connection. It is closed when it is dropped.
pub struct Receiver {
    pub route: Route,
    /// `None` on a topic that the model does not know.
    pub session: Option<(Log, Session)>,
    /// The first chunks of messages, by uuid.
    pub incomplete: BTreeMap<String, Vec<Position>>,
    /// Deliveries of an earlier epoch are dropped.
    pub epoch: u64,
    pub is_leaving: bool,
    world: &'static World,
    site: usize,
    name: String,
    permits: i64,
    /// The schemas that were found, by version.
    schemas: BTreeMap<Bytes, Bytes>,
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
        let (route, started) = (connection.route(), world.now());
        let name = format!("{}-{}", command.subscription(), started.as_nanos());
        let subscribed = connection.request(|id| {
            Cmd::Subscribe(CommandSubscribe {
                topic: Some(format!("persistent://{topic}")),
                consumer_id: Some(route.id),
                request_id: Some(id),
                consumer_name: Some(name.clone()),
                initial_position: Some(command_subscribe::InitialPosition::Earliest as i32),
                consumer_epoch: Some(0),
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
            incomplete: BTreeMap::new(),
            epoch: 0,
            is_leaving: false,
            world,
            site,
            name,
            permits: 0,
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

    /// The messages that an entry completes.
    pub async fn receive(&mut self, command: &CommandMessage, entry: &Bytes) -> Vec<Received> {
        let position =
            (command.message_id.as_ref()).map_or((0, 0), |it| (it.ledger_id(), it.entry_id()));
        let describe = format!("{position:?} for {}", self.name);
        let damaged = || -> ! { outcome::fail("damaged message", describe.clone()) };
        let headers = EntryHeaders::parse(entry)
            .ok()
            .filter(|it| it.verify_checksum().is_ok());
        let headers = headers.unwrap_or_else(|| damaged());
        let metadata = MessageMetadata::decode(headers.metadata).unwrap_or_else(|_| damaged());
        if metadata.marker_type.is_some() {
            outcome::fail("marker delivered", describe);
        }
        let (payload, batch_size) = (
            entry.slice_ref(headers.payload),
            metadata.num_messages_in_batch.map(i32::cast_unsigned),
        );
        let is_unacked = |index: &u32| {
            let word = command.ack_set.get(*index as usize / 64);
            command.ack_set.is_empty() || word.is_some_and(|word| word >> (index % 64) & 1 == 1)
        };
        self.use_permits(
            command,
            (0..batch_size.unwrap_or(1)).filter(is_unacked).count(),
            &describe,
        );
        if command.consumer_epoch.is_some_and(|it| it < self.epoch) {
            return Vec::new();
        }
        let mut singles = Vec::new();
        match batch_size {
            None => singles.push((0, metadata.properties.clone(), payload)),
            Some(count) => {
                for (index, single) in (0..).zip(BatchIter::new(payload, count)) {
                    let single = single.unwrap_or_else(|_| damaged());
                    if is_unacked(&index) && !single.metadata.compacted_out() {
                        singles.push((index, single.metadata.properties, single.payload));
                    }
                }
            }
        }
        if let (Some(index), Some((log, _))) = (broker_entry_metadata(entry).index, &self.session) {
            self.exercised(Switch::EntryMetadata);
            self.world.model(|it| it.index_entry(*log, position, index));
        }
        let mut received = Vec::new();
        for (index, properties, payload) in singles {
            let id = find_property(&properties, "id").and_then(|it| it.parse().ok());
            let id: MessageId = id.unwrap_or_else(|| damaged());
            let content = self
                .world
                .model(|it| it.content(id))
                .unwrap_or_else(|| damaged());
            let expected = entries::payload(id, &content);
            let chunk = metadata.chunk_id().cast_unsigned() as usize;
            let expected = match content.chunks {
                1 => Some(&expected[..]),
                _ => expected.chunks(CHUNK_BYTES).nth(chunk),
            };
            if expected != Some(&payload) {
                damaged();
            }
            trace!(
                "{} gets {id} (chunk {chunk} of {}) at {position:?}:{index}",
                self.name, content.chunks
            );
            let addressee = metadata
                .replicate_to
                .iter()
                .find_map(|it| it.strip_prefix(ONLY_FOR_PREFIX));
            if let Some((log, _)) = self
                .session
                .as_ref()
                .filter(|_| chunk + 1 < content.chunks && addressee.is_none())
            {
                self.world
                    .model(|it| it.locate_chunk(id, chunk, *log, position));
            }
            let Some(positions) =
                self.assemble(id, metadata.uuid(), (chunk, content.chunks), position)
            else {
                continue;
            };
            if let (Some(addressee), Some((_, session))) = (addressee, &self.session) {
                self.world
                    .model(|it| it.deliver_returned(session, id, addressee));
                self.acknowledge(position);
                continue;
            }
            let delivery = Delivery {
                id,
                place: (position, index),
            };
            if let Some((_, session)) = &mut self.session {
                self.world.model(|it| it.deliver(session, delivery));
            }
            if let Some(variant) = content.schema {
                self.check_schema(id, variant, metadata.schema_version.clone())
                    .await;
            }
            outcome::count("deliveries");
            let features = [
                (content.chunks > 1, Switch::Chunks),
                (batch_size.is_some(), Switch::Batches),
                (content.delay.is_some(), Switch::Delays),
                (content.transaction.is_some(), Switch::Transactions),
                (metadata.replicated_from.is_some(), Switch::Regions),
                (metadata.producer_name().contains('@'), Switch::EdgeLink),
            ];
            (features.into_iter().filter(|it| it.0)).for_each(|it| self.exercised(it.1));
            let origin = find_property(&properties, "REAL_SUBSCRIPTION").map(str::to_owned);
            received.push(Received {
                delivery,
                positions,
                batch_size,
                origin,
            });
        }
        received
    }

    fn exercised(&self, switch: Switch) {
        if let Some((log, _)) = self.session {
            outcome::exercised_on(log, switch);
        }
    }

    /// For what the application never sees.
    fn acknowledge(&self, position: Position) {
        self.route.connection.send(Cmd::Ack(CommandAck {
            consumer_id: Some(self.route.id),
            ack_type: Some(command_ack::AckType::Individual as i32),
            message_id: vec![message_id(position)],
            ..Default::default()
        }));
    }

    fn use_permits(&mut self, command: &CommandMessage, cost: usize, describe: &str) {
        if self.permits <= 0 {
            outcome::fail("delivery without a permit", describe.to_owned());
        }
        if command
            .message_permits
            .is_some_and(|it| it as usize != cost)
        {
            outcome::fail(
                "wrong permit cost",
                format!("{describe}: {command:?}, not {cost}"),
            );
        }
        self.permits -= cost as i64;
    }

    /// The positions of the message that a chunk completes. Like the C++ client, it tolerates no
    /// repeated chunk but the first, with which a redelivery begins.
    fn assemble(
        &mut self,
        id: MessageId,
        uuid: &str,
        (chunk, count): (usize, usize),
        position: Position,
    ) -> Option<Vec<Position>> {
        if count == 1 {
            return Some(vec![position]);
        }
        let mut positions = self
            .incomplete
            .remove(uuid)
            .filter(|_| chunk > 0)
            .unwrap_or_default();
        if chunk != positions.len() {
            let text = format!(
                "{} gets chunk {chunk} of {id} at {position:?} after {positions:?}",
                self.name
            );
            self.world.model(|it| {
                it.deliver_part(id, self.site, self.session.as_ref().map(|it| it.0), text)
            });
            self.acknowledge(position);
            return None;
        }
        positions.push(position);
        if positions.len() == count {
            return Some(positions);
        }
        self.incomplete.insert(uuid.to_owned(), positions);
        None
    }

    /// The version that a message names is the schema that it was written with.
    async fn check_schema(&mut self, id: MessageId, variant: usize, version: Option<Bytes>) {
        let Some((log, _)) = self.session else { return };
        let version = version.unwrap_or_default();
        if !self.schemas.contains_key(&version) {
            let asked = self.route.connection.request(|id| {
                Cmd::GetSchema(CommandGetSchema {
                    request_id: Some(id),
                    topic: Some(format!("persistent://{}", log.name())),
                    schema_version: Some(version.clone()),
                })
            });
            let found = match asked.await {
                Ok(Cmd::GetSchemaResponse(it)) => it.schema.and_then(|it| it.schema_data),
                Err(error) if error.is_missing_topic() => None,
                _ => return,
            };
            self.schemas.extend(found.map(|it| (version.clone(), it)));
        }
        self.exercised(Switch::Schemas);
        let found = self.schemas.get(&version);
        if found != entries::schema(variant).schema_data.as_ref() {
            let text = format!(
                "message {id} in {log} has schema {variant}, but its version {version:?} is {found:?}"
            );
            self.world.model(|it| it.see_wrong_schema(id, log, text));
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
        drop(self.route.connection.request(|id| {
            Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(self.route.id),
                request_id: Some(id),
                ..Default::default()
            })
        }));
    }
}

pub fn message_id((ledger, entry): Position) -> MessageIdData {
    MessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
        ..Default::default()
    }
}
