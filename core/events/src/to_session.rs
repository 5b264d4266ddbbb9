//! Events sent from topics to sessions.

use crate::{
    AddProducer, AdminResult, BrokerError, ClusterUrl, CompatibilityStrategy, SubscriptionType,
    VersionedSchema,
};
use bytes::Bytes;
use hulse_model::{
    AckSet, ConsumerId, Position, ProducerId, RequestId, SessionId, TopicName, WallTime,
};
use serde::{Deserialize, Serialize};

/// An event addressed to a session.
#[derive(Clone, Debug, PartialEq)]
pub struct ToSession {
    /// The recipient. Events for a closed session are dropped.
    pub session: SessionId,
    /// The event.
    pub event: SessionEvent,
}

/// A response or notification for a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SessionEvent {
    /// The topic exists, or may be created on use.
    TopicFound {
        /// The id of the request.
        request_id: RequestId,
        /// Number of partitions, 0: not partitioned.
        partitions: u32,
        /// Tells it from earlier topics of its name; 0 if that is unknown.
        #[serde(default)]
        incarnation: u64,
    },
    /// The topic does not exist and would be auto-created as a partitioned topic, which the
    /// resources layer must do. For a LOOKUP this is equivalent to `TopicFound`.
    TopicNeedsCreation {
        /// The id of the request.
        request_id: RequestId,
        /// The partition count, at least 1.
        partitions: u32,
    },
    /// The response to an `OwnerRequest`.
    OwnerFound {
        /// The id of the request.
        request_id: RequestId,
        /// `None` if this broker owns the topic.
        result: Result<Option<Box<crate::TopicOwner>>, BrokerError>,
    },
    /// A stream consumer's place among those of its subscription, whenever that changes.
    Ranked {
        /// The consumer.
        consumer_id: ConsumerId,
        /// How many joined before it.
        rank: u32,
        /// How many there are.
        members: u32,
    },
    /// A stream consumer may not join those of its subscription.
    NotRanked {
        /// The consumer.
        consumer_id: ConsumerId,
        /// Why.
        error: BrokerError,
    },
    /// The topic does not exist, or the request failed.
    TopicRejected {
        /// The id of the request.
        request_id: RequestId,
        /// The reason.
        error: BrokerError,
    },
    /// Response to `Prepare`: the topic is open, or failed to open.
    Prepared {
        /// The id of the request.
        request_id: RequestId,
        /// Whether the topic has no entries, producers or consumers. AUTO_CONSUME consumers do not
        /// count.
        is_unused: Result<bool, BrokerError>,
        /// A policy refuses messages without a schema if the topic has one.
        #[serde(default)]
        schema_validation_enforced: bool,
        /// Clients may not register a schema.
        #[serde(default)]
        schema_updates_disabled: bool,
        /// The topic's compatibility strategy, if it is open.
        schema_strategy: Option<CompatibilityStrategy>,
        /// When it was open, for the `prepared_at` of the producer or consumer.
        #[serde(default)]
        at: Option<hulse_model::Instant>,
    },
    /// Response to an `AddProducer` without `is_schema_checked` if a policy enforces schema
    /// validation. The session checks the topic's schema and repeats the command.
    SchemaCheckRequired(Box<AddProducer>),
    /// A schema registry response.
    Schema {
        /// The id of the request.
        request_id: RequestId,
        /// The requested version, or that of an equal schema. `None` if there is no such version.
        result: Result<Option<VersionedSchema>, BrokerError>,
    },
    /// All non-deleted versions of a topic's schema, oldest first.
    Schemas {
        /// The id of the request.
        request_id: RequestId,
        /// Empty if the topic has no schema.
        result: Result<Vec<VersionedSchema>, BrokerError>,
    },
    /// The topic and its data were deleted.
    TopicDeleted {
        /// The id of the request.
        request_id: RequestId,
    },
    /// An [`crate::AdminOp`] completed or was rejected.
    AdminDone {
        /// The id of the request.
        request_id: RequestId,
        /// The outcome.
        result: Result<AdminResult, BrokerError>,
    },
    /// The producer was added, or queued if `ready` is false.
    ProducerReady {
        /// The id of the request.
        request_id: RequestId,
        /// The producer's id.
        producer_id: ProducerId,
        /// Its name, given or generated.
        name: String,
        /// Highest sequence id known for that name, -1 if none is kept.
        last_sequence_id: i64,
        /// The exclusive epoch, if the topic has one.
        topic_epoch: Option<u64>,
        /// If false, the producer is waiting for exclusive access and a second event follows.
        ready: bool,
    },
    /// The producer was rejected.
    ProducerRejected {
        /// The id of the request.
        request_id: RequestId,
        /// The producer's id.
        producer_id: ProducerId,
        /// The reason.
        error: BrokerError,
    },
    /// An entry is on disk: send the receipt.
    Stored {
        /// The producer's id.
        producer_id: ProducerId,
        /// The sequence id of the SEND.
        sequence_id: u64,
        /// The highest sequence id of the SEND.
        highest_sequence_id: Option<u64>,
        /// The entry's position.
        position: Position,
    },
    /// An entry was not stored: send SEND_ERROR.
    NotStored {
        /// The producer's id.
        producer_id: ProducerId,
        /// The sequence id of the SEND.
        sequence_id: u64,
        /// The highest sequence id of the SEND.
        highest_sequence_id: Option<u64>,
        /// The reason.
        error: BrokerError,
    },
    /// A publish gets no response because its producer was removed from the topic (`CloseProducer`
    /// precedes or follows). Only releases the pending count.
    Dropped {
        /// The producer's id.
        producer_id: ProducerId,
    },
    /// Response to the `CloseProducer` command.
    ProducerClosed {
        /// The id of the request.
        request_id: RequestId,
        /// The producer's id.
        producer_id: ProducerId,
    },
    /// The topic disconnected the producer. The client should repeat the lookup.
    CloseProducer {
        /// The producer's id.
        producer_id: ProducerId,
    },
    /// Precedes each `Deliver` to the replicator of a persistent topic.
    DeliverySources {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// One for each delivery.
        sources: Vec<crate::source_stamp::DeliverySource>,
    },
    /// The topic was unloaded but is still owned by this broker. The producer should reconnect.
    UnloadedProducer {
        /// The producer's id.
        producer_id: ProducerId,
    },
    /// The consumer was added.
    Subscribed {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The consumer was rejected.
    SubscribeRejected {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The reason.
        error: BrokerError,
    },
    /// Entries for a consumer, in order.
    Deliver {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The entries.
        deliveries: Vec<Delivery>,
    },
    /// The consumer became, or did not become, the active one (Failover).
    ActiveConsumerChanged {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// Whether it is the active one now.
        is_active: bool,
    },
    /// The topic is terminated and the subscription has no backlog.
    ReachedEndOfTopic {
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The acks are durable, or were rejected.
    AckDone {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// Set if the acks were rejected.
        error: Option<BrokerError>,
    },
    /// Response to the `CloseConsumer` command.
    ConsumerClosed {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The topic disconnected the consumer. The client should repeat the lookup.
    CloseConsumer {
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The topic was unloaded but is still owned by this broker. The consumer should reconnect.
    UnloadedConsumer {
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The subscription was deleted and the consumer removed.
    Unsubscribed {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The seek completed and the new position is durable.
    SeekDone {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// The last message that can be delivered.
    LastMessageId {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// Its entry; (-1, -1) if there is none.
        position: Position,
        /// Its index, if the entry is a batch.
        batch_index: Option<u32>,
        /// The subscription's mark-delete position.
        mark_delete: Position,
    },
    /// A consumer's statistics.
    ConsumerStats(Box<ConsumerReport>),
    /// UNSUBSCRIBE, SEEK, GET_LAST_MESSAGE_ID or CONSUMER_STATS was rejected.
    RequestRejected {
        /// The id of the request.
        request_id: RequestId,
        /// The reason.
        error: BrokerError,
    },
    /// Response to a [`crate::TopicListRequest`].
    TopicsListed {
        /// The id of the request.
        request_id: RequestId,
        /// Whether the pattern was applied. Patterns that the broker cannot parse are left to the
        /// client.
        is_filtered: bool,
        /// Full topic names, sorted.
        result: Result<Vec<String>, BrokerError>,
    },
    /// A watched topic list changed. Never precedes the watch's initial `TopicsListed`.
    TopicsChanged {
        /// The watcher's id.
        watcher_id: u64,
        /// Added topics, sorted.
        created: Vec<String>,
        /// Removed topics, sorted.
        deleted: Vec<String>,
        /// The hash of the whole list.
        hash: String,
    },
    /// A transaction coordinator that the session watches was unloaded.
    CoordinatorClosed,
    /// The topic migrated to another cluster. An event that closes or rejects the client follows.
    Migrated {
        /// The affected producer or consumer.
        client: MigratedClient,
        /// The new cluster.
        to: ClusterUrl,
    },
    /// A new producer or consumer conflicts with one of this session's. Ping the peer and send
    /// `ConnectionAlive` on any frame, or close the connection on timeout.
    CheckLiveness {
        /// The requesting topic.
        topic: TopicName,
        /// Echoed in `ConnectionAlive`.
        token: u64,
    },
}

/// A producer or consumer whose topic has migrated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigratedClient {
    /// A connected producer.
    Producer(ProducerId),
    /// A connected consumer.
    Consumer(ConsumerId),
    /// A producer or consumer being added, identified by its request.
    Pending(RequestId),
}

/// The statistics returned for CONSUMER_STATS.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsumerReport {
    /// The id of the request.
    pub request_id: RequestId,
    /// The consumer's id.
    pub consumer_id: ConsumerId,
    /// The consumer name.
    pub name: String,
    /// The subscription type.
    pub subscription_type: SubscriptionType,
    /// Messages per second, averaged since it connected.
    pub messages_out_rate: f64,
    /// Bytes per second, averaged since it connected.
    pub bytes_out_rate: f64,
    /// Entries redelivered per second, averaged since it connected.
    pub redelivered_rate: f64,
    /// Messages acknowledged per second, averaged since it connected.
    pub acks_rate: f64,
    /// Available permits. Can be negative by up to one batch.
    pub permits: i64,
    /// Unacknowledged messages (Shared only).
    pub unacked_messages: u64,
    /// Whether the unacknowledged-message limit blocks the consumer.
    pub blocked_on_unacked: bool,
    /// Entries that its subscription has not acknowledged.
    pub backlog_entries: u64,
    /// The peer's network address as text.
    pub address: String,
    /// When it connected.
    pub connected_since: WallTime,
}

/// An entry dispatched to a consumer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    /// The entry's position.
    pub position: Position,
    /// How often redelivery was requested.
    pub redelivery_count: u32,
    /// Which messages of the batch are still to be delivered; `None`: all.
    pub ack_set: Option<AckSet>,
    /// The permits that the consumer is charged (P in PIP-491).
    pub permits: u32,
    /// The consumer's epoch (Exclusive and Failover, if the consumer has one).
    pub epoch: Option<u64>,
    /// The entry as stored.
    pub entry: Bytes,
}
