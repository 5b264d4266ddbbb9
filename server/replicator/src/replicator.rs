//! One topic's replicator to one remote.
//!
//! An attempt checks the remote topic, opens a producer, and then sends what the topic delivers.
//! Receipts become acknowledgements. A method that fails ends the attempt, and the remote starts
//! another later.

mod acceptance;
mod numbering;
mod schema_history;
mod sending;

use crate::links::{Links, RETRY_DELAY_MAX, failure, partition_count, refused};
use crate::{Context, NetworkRequest, ReplicationEffect};
use hulse_events::SessionEvent;
use hulse_events::replication::{
    EDGE_REMOTE, REPLICATOR_PREFIX, ReplicatorOptions, ReplicatorUpdate,
};
use hulse_model::Backoff;
use hulse_model::hash::murmur3_32;
use hulse_model::{Domain, Position, TopicName};
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, CreateProducer, Stage};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandGetSchema, Schema, ServerError};
use numbering::Numbering;
use sending::Sending;
use std::time::Duration;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), RETRY_DELAY_MAX);

/// A producer's id has that of its attempt in this many low bits.
const ATTEMPT_BITS: u32 = 44;

/// Marks the id of an attempt's second producer, which sends interleaved chunks to Apache Pulsar.
const SECOND_PRODUCER: u64 = 1 << 62;

/// The attempt that a producer belongs to.
pub(crate) fn attempt_of(producer_id: u64) -> u64 {
    producer_id % (1 << ATTEMPT_BITS)
}

pub(crate) struct Replicator {
    pub topic: TopicName,
    pub options: ReplicatorOptions,
    /// The id of this attempt, and of its requests and consumer.
    pub id: u64,
    /// How often its producer has been replaced by one with another name. It wraps around.
    replacements: u16,
    /// What the names of its producers stand for.
    numbering: Numbering,
    /// The remote topic, once it is known.
    target: TopicName,
    step: Step,
    /// The schema that the remote requires of this attempt's producers.
    producer_schema: Option<Box<Schema>>,
    /// Attempts since an entry was last confirmed.
    failures: u32,
    /// The last entry that the remote rejected. Nothing follows it until it is confirmed, so that
    /// later entries are not stored again with each attempt.
    rejected: Option<Position>,
    /// A policy of the remote topic has rejected an entry, perhaps for its size.
    has_hit_limit: bool,
}

enum Step {
    /// Waits for its retry delay.
    Retrying,
    /// Waits for the connection to the service URL.
    Disconnected,
    Checking {
        is_after_creation: bool,
    },
    Creating,
    /// The remote requires a schema of its producers.
    FetchingSchema,
    Opening {
        has_schema: bool,
    },
    Sending(Box<Sending>),
}

impl Replicator {
    pub fn new(id: u64, topic: TopicName, options: ReplicatorOptions) -> Replicator {
        Replicator {
            target: topic.clone(),
            topic,
            options,
            id,
            replacements: 0,
            numbering: Numbering::default(),
            step: Step::Retrying,
            producer_schema: None,
            failures: 0,
            rejected: None,
            has_hit_limit: false,
        }
    }

    pub fn waits_for_connection(&self) -> bool {
        matches!(self.step, Step::Disconnected)
    }

    fn producer_id(&self) -> u64 {
        self.id | u64::from(self.replacements) << ATTEMPT_BITS
    }

    fn second_producer_id(&self) -> u64 {
        self.producer_id() | SECOND_PRODUCER
    }

    /// Whether it has begun to send, and its producer is not open.
    pub fn has_lost_producer(&self, links: &Links) -> bool {
        let producer = links.pool.producer(self.producer_id());
        matches!(self.step, Step::Sending(_))
            && producer.is_none_or(|producer| producer.stage() != Stage::Open)
    }

    /// Starts the attempt, or waits for a connection.
    pub fn begin(&mut self, links: &mut Links, ctx: &mut Context<'_>) -> Result<(), String> {
        if links.remote == EDGE_REMOTE {
            let target = ctx.settings.edge.remote_name(&self.topic);
            self.target = target.map_err(|error| error.to_string())?;
        }
        self.check(false, links, ctx);
        Ok(())
    }

    /// Asks for the remote topic's partition count.
    fn check(&mut self, is_after_creation: bool, links: &mut Links, ctx: &mut Context<'_>) {
        let is_edge = links.remote == EDGE_REMOTE;
        self.step = Step::Checking { is_after_creation };
        if !links.request_partitions(self.id, self.target.base(), is_edge, ctx) {
            self.step = Step::Disconnected;
            if let Some(reason) = links.error.clone() {
                self.update(links, ReplicatorUpdate::Disconnected { reason }, ctx);
            }
        }
    }

    /// Closes the producer and drops the entries. The next attempt needs a new id.
    pub fn end(&mut self, links: &mut Links, ctx: &mut Context<'_>) {
        self.close_producers(links, ctx);
        self.step = Step::Retrying;
    }

    fn close_producers(&self, links: &mut Links, ctx: &Context<'_>) {
        for id in [self.producer_id(), self.second_producer_id()] {
            if links.pool.producer(id).is_some() {
                links.pool.abandon_sends(id);
                links
                    .pool
                    .request(ctx.now, ClientRequest::CloseProducer(id));
            }
        }
    }

    pub fn next_retry_delay(&mut self) -> Duration {
        BACKOFF.fail(&mut self.failures)
    }

    pub fn update(&self, links: &Links, update: ReplicatorUpdate, ctx: &mut Context<'_>) {
        ctx.effects.push(ReplicationEffect::Update {
            topic: self.topic.clone(),
            remote: links.remote.clone(),
            update: Box::new(update),
        });
    }

    /// Handles an event from its topic or from the schema registry.
    pub fn handle_local_event(
        &mut self,
        event: SessionEvent,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        match event {
            SessionEvent::Deliver { deliveries, .. } => self.on_deliveries(deliveries, links, ctx),
            SessionEvent::DeliverySources { sources, .. } => {
                self.on_sources(sources);
                Ok(())
            }
            SessionEvent::Schema { result, .. } => self.on_local_schema(result, links, ctx),
            SessionEvent::CloseConsumer { .. } => Err("its cursor was moved".to_owned()),
            _ => Ok(()),
        }
    }

    pub fn handle_remote_event(
        &mut self,
        event: ClientEvent,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        match (event, &self.step) {
            (ClientEvent::Sent { position, .. }, _) => self.on_receipt(position, links, ctx),
            (ClientEvent::Response { result, .. }, Step::Checking { .. }) => {
                self.on_partitions(partition_count(result)?, links, ctx)
            }
            (ClientEvent::Response { result, .. }, Step::FetchingSchema) => {
                match result.map(|response| *response) {
                    Ok(Cmd::GetSchemaResponse(response)) if response.schema.is_some() => {
                        self.open(response.schema, links, ctx);
                        Ok(())
                    }
                    other => Err(failure("a producer without a schema", other)),
                }
            }
            (ClientEvent::Response { result, .. }, _) => self.on_remote_schema(result, links, ctx),
            (ClientEvent::ProducerCreated { producer_id, .. }, _)
                if producer_id != self.producer_id() =>
            {
                self.send_queued(links, ctx)
            }
            (
                ClientEvent::ProducerCreated {
                    name,
                    last_sequence_id,
                    ..
                },
                _,
            ) => {
                let is_hulse = links
                    .pool
                    .producer(self.producer_id())
                    .is_some_and(|producer| producer.is_on_hulse());
                if let Step::Sending(sending) = &mut self.step {
                    sending.on_producer_replaced(name, last_sequence_id, is_hulse);
                    return self.send_queued(links, ctx);
                }
                let sending = Sending::new(name, last_sequence_id, is_hulse, ctx.now.wall);
                self.step = Step::Sending(Box::new(sending));
                let update = ReplicatorUpdate::Connected {
                    session: ctx.session,
                    consumer_id: self.id,
                    address: links.address.clone(),
                };
                self.update(links, update, ctx);
                self.copy_schemas(0, links, ctx)
            }
            (ClientEvent::ProducerFailed { error, .. }, Step::Opening { has_schema: false })
                if error.code == Some(ServerError::IncompatibleSchema) =>
            {
                self.step = Step::FetchingSchema;
                self.fetch_remote_schema(links, ctx)
            }
            (
                ClientEvent::ProducerFailed { error, .. }
                | ClientEvent::ProducerRetrying { error, .. }
                | ClientEvent::ProducerBlocked { error, .. }
                | ClientEvent::SendFailed { error, .. },
                _,
            ) => Err(failure("the producer", Err(error))),
            _ => Ok(()),
        }
    }

    /// The edge link adapts to the remote's partitions. A cluster must have this topic's.
    fn on_partitions(
        &mut self,
        count: Option<u32>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let partition = self.topic.partition();
        match (count, partition) {
            (None, _) if links.remote == EDGE_REMOTE => {
                return Err(format!("{} does not exist on the remote", self.target));
            }
            (Some(count @ 1..), _) if links.remote == EDGE_REMOTE => {
                let spread = murmur3_32(ctx.settings.edge.name.as_bytes());
                let target = self
                    .target
                    .partition_name(partition.unwrap_or(spread) % count);
                self.target = target.map_err(|error| error.to_string())?;
            }
            _ if links.remote == EDGE_REMOTE => {}
            (Some(0), None) => {}
            (None, None) if self.topic.domain() == Domain::NonPersistent => {}
            (Some(count), Some(index)) if index < count => {}
            (Some(count), None) => {
                return Err(format!(
                    "the remote topic has {count} partitions, and this one has none"
                ));
            }
            (Some(0), Some(_)) => {
                return Err("this topic is partitioned, and the remote one is not".to_owned());
            }
            _ if matches!(
                self.step,
                Step::Checking {
                    is_after_creation: true
                }
            ) =>
            {
                return Err("the remote does not have the partitions yet".to_owned());
            }
            _ if !ctx.settings.creates_topics => {
                return Err("the topic does not exist on the remote, and \
                            createTopicToRemoteClusterForReplication is false"
                    .to_owned());
            }
            _ => {
                self.step = Step::Creating;
                ctx.network(NetworkRequest::CreateTopic {
                    op_id: self.id,
                    remote: links.remote.clone(),
                    topic: self.topic.clone(),
                    exists: count.is_some(),
                });
                return Ok(());
            }
        }
        self.open(None, links, ctx);
        Ok(())
    }

    /// A producer can create a topic without admin rights, but not a partitioned one.
    pub fn on_topic_created(
        &mut self,
        result: Result<bool, String>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        match (result, self.topic.partition()) {
            (Err(reason), Some(_)) => return Err(refused("to create the partitions", &reason)),
            // A client may have created a topic of that name without partitions first.
            (Ok(true), Some(_)) => self.check(true, links, ctx),
            _ => self.open(None, links, ctx),
        }
        Ok(())
    }

    fn fetch_remote_schema(&mut self, links: &mut Links, ctx: &Context<'_>) -> Result<(), String> {
        let called = links.pool.call(ctx.now, None, self.id, |request_id| {
            Cmd::GetSchema(CommandGetSchema {
                request_id: Some(request_id),
                topic: Some(self.target.to_string()),
                schema_version: None,
            })
        });
        called.map_err(|error| error.message)
    }

    fn open(&mut self, schema: Option<Schema>, links: &mut Links, ctx: &Context<'_>) {
        let name = self.producer_name(&links.remote, ctx);
        self.step = Step::Opening {
            has_schema: schema.is_some(),
        };
        self.producer_schema = schema.map(Box::new);
        self.create_producer(self.producer_id(), name, links, ctx);
    }

    fn producer_name(&self, remote: &str, ctx: &Context<'_>) -> String {
        if remote != EDGE_REMOTE {
            return self.replicator_name(&ctx.settings.cluster, remote);
        }
        let (edge, cursor_id) = (&ctx.settings.edge.name, self.options.cursor_id);
        // Several local topics may have one target.
        let hash = self.numbering.hash(&self.topic);
        format!("{edge}@{cursor_id}-{hash:08x}")
    }

    fn replicator_name(&self, source: &str, remote: &str) -> String {
        let suffix = self.numbering.suffix(&self.topic);
        format!("{REPLICATOR_PREFIX}{source}-->{remote}{suffix}")
    }

    /// Goes on under the name of another numbering. No entry may be waiting for its receipt.
    fn replace_producer(&mut self, numbering: Numbering, links: &mut Links, ctx: &Context<'_>) {
        self.close_producers(links, ctx);
        self.replacements = self.replacements.wrapping_add(1);
        self.numbering = numbering;
        let name = self.producer_name(&links.remote, ctx);
        self.create_producer(self.producer_id(), name, links, ctx);
    }

    /// Opens the second producer, unless that is under way.
    fn open_second_producer(&self, links: &mut Links, ctx: &Context<'_>) {
        let id = self.second_producer_id();
        if links.pool.producer(id).is_none() {
            // No cluster has this name, so its positions stay apart even after a takeover of the remote.
            let source = format!("{}@chunks", ctx.settings.cluster);
            let name = self.replicator_name(&source, &links.remote);
            self.create_producer(id, name, links, ctx);
        }
    }

    fn create_producer(
        &self,
        producer_id: u64,
        name: String,
        links: &mut Links,
        ctx: &Context<'_>,
    ) {
        let options = CreateProducer {
            producer_id,
            topic: self.target.to_string(),
            name: Some(name),
            schema: self.producer_schema.as_deref().cloned(),
            is_encrypted: self.options.is_encrypted,
            ..CreateProducer::default()
        };
        (links.pool).request(ctx.now, ClientRequest::CreateProducer(options));
    }
}
