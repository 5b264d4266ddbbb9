//! A producer on one log. As in all libraries, it resends every entry that has no receipt.

mod sequence;

use super::connection::{Client, Failure, Result, Route};
use super::entries::{self, CHUNK_BYTES, SCHEMAS};
use super::library::Library;
use super::transaction::{Part, Pool};
use crate::switches::Switch;
use crate::world::{Activity, Phase, World};
use crate::{dice, outcome};
use bytes::Bytes;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use hulse_reference_model::{Content, Known, Log, MessageId, Receipt};
use sequence::SequenceIds;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep_until};

const KEYS: usize = 8;

const REUSED_ID_AFTER_HAND_BACK: Known = Known::exception(
    "ReusedIdAfterHandBack",
    "Pulsar keeps only a producer's highest sequence id, so an id that the C++ client uses again, or Go sends late, is a duplicate after a hand-back.",
);

/// An entry without a receipt.
struct Pending {
    command: CommandSend,
    entry: Bytes,
    ids: Vec<MessageId>,
    /// It is not a chunk, or is the last one.
    is_complete: bool,
    chunk: usize,
    has_reused_id: bool,
    part: Option<Part>,
}

struct Producer {
    world: &'static World,
    client: Rc<Client>,
    transactions: Rc<Pool>,
    log: Log,
    /// Its name in traces.
    name: String,
    /// `None` until the broker has generated one.
    producer_name: Option<String>,
    sequence_ids: SequenceIds,
    compression: CompressionType,
    access: ProducerAccessMode,
    created_at: Duration,
    connects: u64,
    epoch: Option<u64>,
    schema: Option<usize>,
    schema_version: Option<Bytes>,
    schema_asked_at: Duration,
    pending: VecDeque<Pending>,
    /// The sequence ids of the sends that were refused on this connection.
    refused: Vec<u64>,
    previous: Option<MessageId>,
    /// The sequence ids that it may use again if their messages are aborted.
    transactional_ids: Vec<(MessageId, u64)>,
    /// It is to send one message, although the faults have ended.
    is_late: bool,
}

/// Ends after the faults, once every message is confirmed, or when it can send no more. One that
/// starts later sends one message.
pub async fn run(client: Rc<Client>, transactions: Rc<Pool>, log: Log, number: usize) {
    use ProducerAccessMode::*;
    let world = client.world;
    let name = format!("producer-{}-{}-{number}", log.site, log.topic);
    let mut _busy = world.busy(Activity::Work, format!("{name} on {log}"));
    // A connected replicator keeps an exclusive producer out.
    let is_late = world.phase() == Phase::Draining;
    let is_exclusive = world.has(Switch::ExclusiveProducers) && log.topic == 1 && !is_late;
    let modes = match world.plan.topology().has_inflow(log.site, log.topic) {
        true => &[Exclusive, ExclusiveWithFencing][..],
        false => &[Exclusive, ExclusiveWithFencing, WaitForExclusive],
    };
    let is_named = client.library.is_careful() || dice::one_in(2);
    let codecs = [
        CompressionType::Lz4,
        CompressionType::Zlib,
        CompressionType::Zstd,
        CompressionType::Snappy,
    ];
    let schemas = if world.has(Switch::SchemaEvolution) {
        2
    } else {
        SCHEMAS
    };
    let mut producer = Producer {
        producer_name: is_named.then(|| name.clone()),
        sequence_ids: SequenceIds::new(client.library),
        compression: if world.has(Switch::Compression) {
            dice::pick(&codecs)
        } else {
            CompressionType::None
        },
        world,
        client,
        transactions,
        log,
        name,
        access: if is_exclusive {
            dice::pick(modes)
        } else {
            Shared
        },
        created_at: world.now(),
        connects: 0,
        epoch: None,
        schema: world.has(Switch::Schemas).then(|| dice::below(schemas)),
        schema_version: None,
        schema_asked_at: Duration::ZERO,
        pending: VecDeque::new(),
        refused: Vec::new(),
        previous: None,
        transactional_ids: Vec::new(),
        is_late,
    };
    let mut orders = world.orders();
    while world.phase() == Phase::Faults || producer.is_late || !producer.pending.is_empty() {
        let _ = orders.wait_for(|it| it.may_use(log)).await.map(drop);
        let result = producer.attach_and_send().await;
        let name = &producer.name;
        trace!("{name} on {log} is detached: {result:?}");
        _busy = world.busy(Activity::Work, format!("{name} on {log} after {result:?}"));
        let is_final = |it: &Failure| {
            use ServerError::*;
            it.is_missing_topic() || it.is(TopicTerminatedError) || it.is(ProducerFenced)
        };
        if result
            .as_ref()
            .is_err_and(|error| error.is(ServerError::IncompatibleSchema))
        {
            // The topic has a newer schema, and has never had this one.
            producer.schema = producer.next_schema();
        }
        if result.as_ref().map_or_else(is_final, |leaves| *leaves) {
            break;
        }
        dice::pause(400).await;
    }
}

impl Producer {
    /// Returns whether the application has ended.
    async fn attach_and_send(&mut self) -> Result<bool> {
        let connection = self.client.look_up(self.log.site, &self.log.name()).await?;
        let (mut route, mut request) = (connection.route(), connection.route());
        self.schema_asked_at = self.world.now();
        connection.send(Cmd::Producer(CommandProducer {
            topic: Some(format!("persistent://{}", self.log.name())),
            producer_id: Some(route.id),
            request_id: Some(request.id),
            producer_name: self.producer_name.clone(),
            user_provided_producer_name: Some(self.producer_name.as_ref() == Some(&self.name)),
            epoch: Some(self.connects),
            schema: self
                .schema
                .map(|variant| entries::schema(self.world, variant)),
            producer_access_mode: Some(self.access as i32),
            topic_epoch: self.epoch,
            txn_enabled: Some(self.world.has(Switch::Transactions)),
            ..Default::default()
        }));
        self.connects += 1;
        let result = async {
            let success = loop {
                match request.response().await {
                    Ok(Cmd::ProducerSuccess(it)) if it.producer_ready() => break it,
                    Ok(_) => {}
                    Err(error) => {
                        use ServerError::*;
                        if error.is(ProducerBlockedQuotaExceededError)
                            || error.is(ProducerBlockedQuotaExceededException)
                        {
                            outcome::exercised_on(self.log, Switch::Quotas);
                        }
                        return Err(error);
                    }
                }
            };
            self.sequence_ids.on_connected(success.last_sequence_id());
            self.producer_name = success.producer_name;
            self.schema_version = success.schema_version.filter(|_| self.schema.is_some());
            if let Some(epoch) = success
                .topic_epoch
                .filter(|_| self.access != ProducerAccessMode::Shared)
                && self.epoch.replace(epoch).is_none()
            {
                outcome::exercised_on(self.log, Switch::ExclusiveProducers);
                self.world.model(|it| it.grant_epoch(self.log, epoch));
            }
            self.send_until_detached(&mut route).await
        }
        .await;
        drop(connection.request(|id| close_command(route.id, id)));
        result
    }

    async fn send_until_detached(&mut self, route: &mut Route) -> Result<bool> {
        let (world, mut orders) = (self.world, self.world.orders());
        self.refused.clear();
        for pending in &self.pending {
            send(world, route, pending);
            let ids = pending.ids.iter().filter(|_| pending.is_complete);
            ids.for_each(|id| world.model(|it| it.resend(*id)));
        }
        let interval =
            300 * world.partitions[self.log.topic].get().max(1) as usize * world.sites.len();
        // Many producers send about twice as much as two do.
        let interval =
            interval * super::producer_count(world, self.log.site, self.log.topic).div_ceil(4);
        let (window, mut burst, mut due) = (1 + dice::below(12), 0, Instant::now());
        if self.previous.is_none() && world.acts(Switch::Bursts, 2) {
            burst = 5;
        }
        let mut is_leaving = false;
        loop {
            let is_sending = world.phase() == Phase::Faults && !is_leaving || self.is_late;
            if !orders.borrow_and_update().may_use(self.log) {
                return Ok(false);
            } else if !is_sending && self.pending.is_empty() {
                return Ok(true);
            }
            tokio::select! {
                frame = route.next() => self.handle(frame.ok_or(Failure::NoAnswer)?.0)?,
                _ = orders.changed() => {}
                () = sleep_until(due), if is_sending && self.pending.len() < window => {
                    let first = self.pending.len();
                    if world.acts(Switch::SchemaEvolution, 10) {
                        self.evolve_schema(route).await;
                    }
                    self.add_entries().await;
                    self.is_late = false;
                    // A producer that crashes may have sent only some chunks.
                    let crashes = world.acts(Switch::ProducerChurn, 12);
                    let count = if crashes { dice::below(self.pending.len() - first + 1) } else { usize::MAX };
                    for pending in self.pending.iter().skip(first).take(count) {
                        send(world, route, pending);
                        if !pending.is_complete && dice::one_in(self.chunk_odds()) {
                            // Another producer's entries come in between.
                            dice::pause(interval / 2).await;
                        }
                    }
                    if crashes {
                        outcome::exercised_on(self.log, Switch::ProducerChurn);
                        // Or it has only lost its connection.
                        return Ok(dice::one_in(2));
                    }
                    if burst == 0 && world.acts(Switch::Bursts, 15) {
                        outcome::exercised_on(self.log, Switch::Bursts);
                        burst = dice::below(40);
                    }
                    due = Instant::now() + dice::millis(if burst > 0 { 0 } else { interval });
                    burst = burst.saturating_sub(1);
                    is_leaving = self.access != ProducerAccessMode::Shared && dice::one_in(10);
                }
            }
        }
    }

    /// One in this many messages is chunked, and waits after a chunk. Some applications send only large
    /// messages, over slow links.
    fn chunk_odds(&self) -> usize {
        self.world.plan.choose("chunk odds", &[3, 3, 1])
    }

    fn next_schema(&self) -> Option<usize> {
        self.schema.map(|variant| (variant + 1).min(SCHEMAS - 1))
    }

    /// Writes further messages with the next schema, if the topic takes it.
    async fn evolve_schema(&mut self, route: &Route) {
        let (next, asked_at) = (self.next_schema(), self.world.now());
        let asked = route.connection.request(|id| {
            Cmd::GetOrCreateSchema(CommandGetOrCreateSchema {
                request_id: Some(id),
                topic: Some(format!("persistent://{}", self.log.name())),
                producer_name: self.producer_name.clone(),
                schema: next.map(|variant| entries::schema(self.world, variant)),
            })
        });
        if let Ok(Cmd::GetOrCreateSchemaResponse(response)) = asked.await {
            outcome::exercised_on(self.log, Switch::SchemaEvolution);
            self.schema = next;
            self.schema_version = response.schema_version;
            self.schema_asked_at = asked_at;
        }
    }

    fn handle(&mut self, command: Cmd) -> Result<()> {
        match command {
            Cmd::SendReceipt(receipt) => self.confirm(&receipt),
            Cmd::SendError(error) => {
                trace!("{} on {}: {error:?}", self.name, self.log);
                let fails_one_send = match error.error() {
                    ServerError::NotAllowedError => true,
                    ServerError::ChecksumError => self.client.library == Library::Cpp,
                    _ => false,
                };
                if !fails_one_send {
                    return Err(Failure::Refused(error.error(), error.message().to_owned()));
                }
                self.refused.extend(error.sequence_id);
                self.pending.retain(|it| {
                    it.command.highest_sequence_id.or(it.command.sequence_id) != error.sequence_id
                });
            }
            _ => return Err(Failure::NoAnswer),
        }
        Ok(())
    }

    fn confirm(&mut self, receipt: &CommandSendReceipt) {
        let id = receipt.message_id.clone().unwrap_or_default();
        let position = (id.ledger_id(), id.entry_id());
        trace!(
            "{} on {}: {} is stored at {position:?}",
            self.name,
            self.log,
            receipt.sequence_id()
        );
        // An older one is for a chunk of a message that was given up. Go's may be higher than the awaited one.
        let is_given_up =
            self.client.library == Library::Go && self.refused.contains(&receipt.sequence_id());
        let Some(pending) = self.pending.pop_front_if(|awaited| {
            let id = awaited.command.sequence_id;
            id == receipt.sequence_id || id < receipt.sequence_id && !is_given_up
        }) else {
            return;
        };
        if pending.command.sequence_id != receipt.sequence_id {
            let text = format!(
                "{} on {} awaits {:?}: {receipt:?}",
                self.name, self.log, pending.ids
            );
            outcome::fail("receipt out of order", text);
        }
        let is_duplicate = position.1 == u64::MAX;
        if self.world.has(Switch::Deduplication) {
            outcome::exercised_on(self.log, Switch::Deduplication);
        }
        self.sequence_ids.on_receipt();
        if super::producer_count(self.world, self.log.site, self.log.topic) > 2 {
            outcome::exercised_on(self.log, Switch::ManyProducers);
        }
        if let Some(switch) = self.client.library.switch() {
            outcome::exercised_on(self.log, switch);
        }
        if is_duplicate
            && pending.has_reused_id
            && self
                .world
                .model(|model| model.was_handed_back(self.log.site, self.created_at))
        {
            let text = format!("{} may have dropped {:?}", self.log, pending.ids);
            outcome::violated("false duplicate", text, Some(REUSED_ID_AFTER_HAND_BACK));
            return;
        }
        for &id in &pending.ids {
            if !is_duplicate && !pending.is_complete {
                self.world
                    .model(|model| model.locate_chunk(id, pending.chunk, self.log, position));
            }
        }
        for (index, id) in (0..).zip(pending.ids).filter(|_| pending.is_complete) {
            let receipt = Receipt {
                place: (!is_duplicate).then_some((position, index)),
                epoch: self.epoch,
            };
            outcome::count("receipts");
            self.world.model(|it| it.confirm(id, receipt));
        }
        pending.part.into_iter().for_each(Part::succeed);
    }

    /// A sequence id for a single message, as of an application that retries an aborted one.
    fn take_aborted_id(&mut self) -> Option<u64> {
        // Late receipts for chunks are told apart by rising ids, and Pulsar keeps only the highest id.
        let world = self.world;
        if !self.pending.is_empty() || world.has(Switch::Chunks) || world.has(Switch::Takeover) {
            return None;
        }
        let mut all = self.transactional_ids.iter();
        let index = all
            .position(|(message, _)| world.model(|model| model.has_freed_sequence_id(*message)))?;
        let (_, sequence_id) = self.transactional_ids.remove(index);
        trace!(
            "{} on {} reuses the aborted id {sequence_id}",
            self.name, self.log
        );
        Some(sequence_id)
    }

    /// Makes a message or a batch.
    async fn add_entries(&mut self) {
        let world = self.world;
        let mut part = self
            .transactions
            .join(self.client.library, self.log, None)
            .await;
        let is_batch = world.acts(Switch::Batches, 2);
        let chunks = if !is_batch && world.acts(Switch::Chunks, self.chunk_odds()) {
            2 + dice::below(3)
        } else {
            1
        };
        let count = if is_batch {
            1 + dice::below(dice::pick(&[3, 3, 8, 8, 80]))
        } else {
            1
        };
        // Only a release brings some in time.
        let millis = if world.acts(Switch::Release, 4) {
            3_000_000
        } else {
            3000
        };
        let delay = world.acts(Switch::Delays, 3).then(|| dice::millis(millis));
        // Key_Shared needs batches of one key.
        let is_by_key = world.model(|it| it.has_key_shared());
        let mut key = dice::below(KEYS);
        let aborted_id = if is_batch {
            None
        } else {
            self.take_aborted_id()
        };
        let mut messages = Vec::new();
        for _ in 0..count {
            let content = Content {
                key: key as u8,
                bytes: match chunks {
                    1 if world.acts(Switch::Compaction, 10) => 0,
                    1 => 15 + dice::below(dice::pick(&[10, 1200 / count])),
                    _ => chunks * CHUNK_BYTES - dice::below(CHUNK_BYTES),
                },
                chunks,
                passes_filter: !dice::one_in(3),
                delay,
                transaction: part.as_ref().map(|it| it.transaction.number),
                schema: self.schema,
                schema_asked_at: self.schema_asked_at,
            };
            let id = world.model(|it| it.send(self.log, content, self.previous));
            trace!("{} on {} sends {id}: {content:?}", self.name, self.log);
            messages.push((id, content));
            // A retry is refused until the topic knows of the abort, so later messages can overtake it.
            if aborted_id.is_none() {
                self.previous = Some(id);
            }
            key = if is_by_key { key } else { dice::below(KEYS) };
        }
        let assigned = self.sequence_ids.assign(messages[0].0, count, is_batch);
        let first = aborted_id.unwrap_or(assigned.first);
        if part.is_some() {
            self.transactional_ids.push((messages[0].0, first));
        }
        let highest = (is_batch && self.client.library.speaks_as_java()).then_some(assigned.last);
        let transaction = part.as_ref().map(|it| it.transaction.id);
        // The Go client leaves the id out of the metadata.
        let tag = if self.client.library == Library::Go {
            None
        } else {
            transaction
        };
        let metadata = MessageMetadata {
            producer_name: self.producer_name.clone(),
            compression: (self.compression != CompressionType::None)
                .then_some(self.compression as i32),
            sequence_id: Some(first),
            highest_sequence_id: highest,
            publish_time: Some(wall_millis(Duration::ZERO)),
            deliver_at_time: delay.map(|it| wall_millis(it).cast_signed()),
            schema_version: self.schema_version.clone(),
            txnid_most_bits: tag.map(|it| it.0),
            txnid_least_bits: tag.map(|it| it.1),
            ..Default::default()
        };
        for (chunk, entry) in entries::encode(metadata, &messages, is_batch)
            .into_iter()
            .enumerate()
        {
            let is_complete = chunk + 1 == chunks;
            self.pending.push_back(Pending {
                command: CommandSend {
                    sequence_id: Some(first),
                    highest_sequence_id: highest,
                    num_messages: Some(count as i32),
                    is_chunk: Some(chunks > 1),
                    txnid_most_bits: transaction.map(|it| it.0),
                    txnid_least_bits: transaction.map(|it| it.1),
                    ..Default::default()
                },
                entry,
                ids: messages.iter().map(|it| it.0).collect(),
                is_complete,
                chunk,
                has_reused_id: assigned.is_reused,
                part: part.take_if(|_| is_complete),
            });
        }
    }
}

fn send(world: &World, route: &Route, pending: &Pending) {
    if pending.is_complete && pending.chunk > 0 {
        world.model(|model| model.send_last_chunk(pending.ids[0]));
    }
    let command = CommandSend {
        producer_id: Some(route.id),
        ..pending.command.clone()
    };
    route.connection.send_entry(command, &pending.entry);
}

fn close_command(producer: u64, request: u64) -> Cmd {
    Cmd::CloseProducer(CommandCloseProducer {
        producer_id: Some(producer),
        request_id: Some(request),
        ..Default::default()
    })
}

pub fn wall_millis(from_now: Duration) -> u64 {
    (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() + from_now).as_millis() as u64
}

/// Stores one message in a topic that the model does not know.
pub async fn publish(client: &Client, site: usize, topic: &str) -> Result<()> {
    publish_payload(client, site, topic, b"single").await
}

/// Like [`publish`], with a given payload.
pub async fn publish_payload(
    client: &Client,
    site: usize,
    topic: &str,
    payload: &[u8],
) -> Result<()> {
    publish_message(client, site, topic, MessageMetadata::default(), payload).await
}

/// Like [`publish_payload`], with a key or properties.
pub async fn publish_message(
    client: &Client,
    site: usize,
    topic: &str,
    metadata: MessageMetadata,
    payload: &[u8],
) -> Result<()> {
    let connection = client.look_up(site, topic).await?;
    let mut route = connection.route();
    let attached = connection.request(|id| {
        Cmd::Producer(CommandProducer {
            topic: Some(format!("persistent://{topic}")),
            producer_id: Some(route.id),
            request_id: Some(id),
            ..Default::default()
        })
    });
    attached.await?;
    let metadata = MessageMetadata {
        producer_name: Some("single".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(wall_millis(Duration::ZERO)),
        ..metadata
    };
    let command = CommandSend {
        producer_id: Some(route.id),
        sequence_id: Some(0),
        ..Default::default()
    };
    connection.send_entry(command, &encode_entry(&metadata, payload));
    let response = route.response().await;
    drop(connection.request(|id| close_command(route.id, id)));
    match response? {
        Cmd::SendReceipt(_) => Ok(()),
        other => Err(Failure::Refused(
            ServerError::UnknownError,
            format!("{other:?}"),
        )),
    }
}
