//! Commands sent from sessions to topics.

use crate::{AdminOp, SchemaRequest};
use bytes::Bytes;
use hulse_entry_filter::Filter;
use hulse_model::{AckSet, ConsumerId, Position, ProducerId, RequestId, SessionId, TopicName};
use serde::{Deserialize, Serialize};

/// A command addressed to a topic.
#[derive(Clone, Debug, PartialEq)]
pub struct ToTopic {
    /// The recipient, which its shard loads if necessary.
    pub topic: TopicName,
    /// The sender, which receives the responses.
    pub session: SessionId,
    /// The command.
    pub command: TopicCommand,
}

/// A request or notification for a topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicCommand {
    /// Looks up existence and partition count, for PARTITIONED_METADATA or LOOKUP. Response:
    /// `TopicFound`, `TopicNeedsCreation` or `TopicRejected`.
    FindTopic {
        /// The id of the request.
        request_id: RequestId,
        /// If false, a missing topic fails with TopicNotFound even if it could be auto-created.
        may_create: bool,
    },
    /// Opens or creates the topic before a client's schema is checked. Response: `Prepared`.
    Prepare {
        /// The id of the request.
        request_id: RequestId,
        /// If false, a missing topic fails with TopicNotFound.
        may_create: bool,
    },
    /// A request to the shard's schema registry, addressed to the topic given by
    /// [`crate::schema_owner`]. Response: `Schema`.
    Schema {
        /// The id of the request.
        request_id: RequestId,
        /// The request.
        request: SchemaRequest,
    },
    /// Rejects new clients, disconnects existing ones and deletes the topic. Response:
    /// `TopicDeleted` or `TopicRejected`.
    DeleteTopic {
        /// The id of the request.
        request_id: RequestId,
        /// Delete even if producers or consumers are connected.
        force: bool,
    },
    /// Runs an admin operation. Response: `AdminDone`, unless the operation documents another.
    Admin {
        /// The id of the request.
        request_id: RequestId,
        /// The operation.
        op: Box<AdminOp>,
    },
    /// PRODUCER. Response: `ProducerReady`, `ProducerRejected` or `SchemaCheckRequired`.
    AddProducer(Box<AddProducer>),
    /// SEND, with a verified or added checksum and valid metadata. Response, in the producer's SEND
    /// order: `Stored` or `NotStored`; neither if the producer has been closed.
    Publish(Publish),
    /// Reports, for statistics, SENDs that the session dropped at its limit of pending
    /// non-persistent messages. Sent before the producer's next `Publish`. No response.
    PublishesDropped {
        /// The producer's id.
        producer_id: ProducerId,
        /// The number of dropped messages.
        messages: u64,
    },
    /// CLOSE_PRODUCER. Response: `ProducerClosed`, after all pending publishes complete.
    CloseProducer {
        /// The id of the request.
        request_id: RequestId,
        /// The producer's id.
        producer_id: ProducerId,
    },
    /// SUBSCRIBE. Response: `Subscribed` or `SubscribeRejected`.
    AddConsumer(Box<AddConsumer>),
    /// FLOW. The session ensures that `permits` is at least 1.
    Flow {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// How many messages (not entries).
        permits: u32,
    },
    /// Deliveries to this consumer were written to the socket. A topic keeps at most
    /// [`UNWRITTEN_BYTES_MAX`] (or one entry) unwritten per consumer, which bounds the cost of a
    /// client that stops reading.
    Written {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// Sum of entry bytes of deliveries that were written out.
        bytes: u64,
    },
    /// ACK. Response, if there is a request id: `AckDone`, once the acks are durable.
    Ack {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// Set if the client expects an ACK_RESPONSE.
        request_id: Option<RequestId>,
        /// Individual or cumulative.
        kind: AckKind,
        /// The message ids. The session ensures that a cumulative ack has exactly one.
        ids: Vec<AckId>,
    },
    /// ACK in a transaction. Response: `AckDone`, once the pending acks are durable.
    TransactionalAck(Box<crate::transactions::TxnAck>),
    /// REDELIVER_UNACKNOWLEDGED_MESSAGES.
    Redeliver {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The entries to redeliver. Empty means all of the consumer's unacknowledged entries.
        positions: Vec<Position>,
        /// The consumer's new epoch, if sent (Exclusive and Failover).
        epoch: Option<u64>,
    },
    /// ACK with `ChecksumMismatch`: the consumer has dropped these entries unseen. It has no response.
    ChecksumMismatch {
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The entries.
        positions: Vec<Position>,
    },
    /// CLOSE_CONSUMER. Response: `ConsumerClosed`.
    CloseConsumer {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The session closes it, as at a shutdown. Its application goes on, and keeps its messages.
        #[serde(skip)]
        is_by_broker: bool,
    },
    /// UNSUBSCRIBE. Response: `Unsubscribed` once the deletion is durable, or `RequestRejected`.
    Unsubscribe {
        /// The id of the request.
        request_id: RequestId,
        /// The requesting consumer, which is removed with the subscription.
        consumer_id: ConsumerId,
        /// Disconnect other consumers instead of failing.
        force: bool,
    },
    /// SEEK. Response: `SeekDone`, once the position is durable and after `CloseConsumer` for each
    /// disconnected consumer, or `RequestRejected`.
    Seek {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
        /// The new position.
        target: SeekTarget,
    },
    /// GET_LAST_MESSAGE_ID. Response: `LastMessageId` or `RequestRejected`.
    GetLastMessageId {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// CONSUMER_STATS. Response: `ConsumerStats` or `RequestRejected`.
    ReadConsumerStats {
        /// The id of the request.
        request_id: RequestId,
        /// The consumer's id.
        consumer_id: ConsumerId,
    },
    /// Response to `CheckLiveness`: the existing client's connection is alive.
    ConnectionAlive {
        /// Echoed from the probe.
        token: u64,
    },
    /// The connection closed. Removes all its producers and consumers, without responses.
    SessionClosed,
}

/// Maximum entry bytes dispatched to one consumer but not yet written to its socket.
pub const UNWRITTEN_BYTES_MAX: u64 = 1024 * 1024;

/// Pulsar's `ProducerAccessMode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessMode {
    /// Any number of producers.
    Shared,
    /// One producer; others are rejected.
    Exclusive,
    /// One producer; others are queued.
    WaitForExclusive,
    /// One producer; a new one fences the existing one.
    ExclusiveWithFencing,
}

/// The fields of PRODUCER that a topic needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AddProducer {
    /// The id of the request.
    pub request_id: RequestId,
    /// Unique in its session.
    pub producer_id: ProducerId,
    /// The requested name. If `None`, the broker generates one.
    pub name: Option<String>,
    /// Whether a user chose the name (false also on a reconnect with a generated one).
    pub user_provided_name: bool,
    /// Counts the (re)connects of this producer.
    pub epoch: u64,
    /// The access mode.
    pub access_mode: AccessMode,
    /// The topic epoch from its previous exclusive access, if sent.
    pub topic_epoch: Option<u64>,
    /// Whether the client declares that it encrypts messages.
    pub encrypted: bool,
    /// Whether the producer's schema, or its lack of one, was checked against the topic's.
    pub is_schema_checked: bool,
    /// When the topic was open before the schema check. If it was unloaded since, it may have been
    /// deleted with its schemas, and the client must try again.
    #[serde(default)]
    pub prepared_at: Option<hulse_model::Instant>,
    /// Client-defined metadata, for statistics.
    pub metadata: Vec<(String, String)>,
    /// A subscription to create at the earliest position before adding the producer.
    pub initial_subscription: Option<String>,
    /// Set for the broker's dead-letter producer. Its messages were never consumed, so they are
    /// kept until there is a subscription.
    pub carries_dead_letters: bool,
    /// They return to the topic, which therefore is no dead-letter topic.
    pub is_redrive: bool,
    /// The client announced `supports_repl_dedup_by_lid_and_eid`. If the producer is a replicator,
    /// its entries and receipts carry positions in the source cluster.
    #[serde(default)]
    pub uses_source_positions: bool,
    /// Its library may send a pending entry twice on this connection. Transcripts show only the
    /// `client_version` and `epoch` that imply it.
    #[serde(skip)]
    pub may_double_a_send: bool,
    /// Its library may send a new entry after one with a higher sequence id.
    #[serde(skip)]
    pub reorders_ids: bool,
    /// Whether statistics match its partitions by its name.
    #[serde(default)]
    pub is_aggregated_by_name: bool,
    /// The client's version string, for statistics.
    pub client_version: String,
    /// The peer's network address as text, for statistics.
    pub address: String,
}

/// The fields of SEND that a topic needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The (lowest) sequence id, echoed in the receipt.
    pub sequence_id: u64,
    /// The highest sequence id of a batch, only if the client sent one >= the lowest.
    pub highest_sequence_id: Option<u64>,
    /// How many messages the entry counts for (at least 1).
    pub messages: u32,
    /// The earliest delivery time of a delayed message, in milliseconds since the Unix epoch.
    pub deliver_at_ms: Option<u64>,
    /// Whether the entry is one of several chunks of a message.
    #[serde(default)]
    pub is_chunk: bool,
    /// The entry as it is stored and delivered: checksum section, metadata, payload.
    pub entry: Bytes,
    /// The transaction, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Box<crate::transactions::TxnUse>>,
}

/// Pulsar's `SubType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubscriptionType {
    /// One consumer.
    Exclusive,
    /// Each message goes to one of several consumers.
    Shared,
    /// One active consumer, others stand by.
    Failover,
    /// All messages with the same key go to the same consumer.
    KeyShared,
}

impl SubscriptionType {
    /// All subscription types.
    pub const ALL: [SubscriptionType; 4] = [
        SubscriptionType::Exclusive,
        SubscriptionType::Shared,
        SubscriptionType::Failover,
        SubscriptionType::KeyShared,
    ];

    /// Its name in Pulsar's configuration and policies.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SubscriptionType::Exclusive => "Exclusive",
            SubscriptionType::Shared => "Shared",
            SubscriptionType::Failover => "Failover",
            SubscriptionType::KeyShared => "Key_Shared",
        }
    }

    /// Parses the name used in Pulsar's configuration and policies.
    #[must_use]
    pub fn from_name(name: &str) -> Option<SubscriptionType> {
        SubscriptionType::ALL
            .into_iter()
            .find(|kind| kind.name() == name)
    }
}

/// Pulsar's `KeySharedMeta`. All consumers of a Key_Shared subscription must agree, except on the
/// hash ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySharedPolicy {
    /// Whether consumers choose their hash ranges (STICKY) or the broker assigns them (AUTO_SPLIT).
    pub is_sticky: bool,
    /// Whether messages with the same key may be delivered out of order.
    pub out_of_order: bool,
    /// Inclusive hash ranges. An Exclusive consumer that sets any receives only matching messages.
    pub hash_ranges: Vec<(i32, i32)>,
}

/// Where a new subscription begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InitialPosition {
    /// After the last message.
    Latest,
    /// At the oldest retained message.
    Earliest,
}

/// The fields of SUBSCRIBE that a topic needs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AddConsumer {
    /// The id of the request.
    pub request_id: RequestId,
    /// Unique in its session.
    pub consumer_id: ConsumerId,
    /// The subscription's name.
    pub subscription: String,
    /// The subscription type.
    pub subscription_type: SubscriptionType,
    /// How keys are assigned to consumers.
    pub keys: KeySharedPolicy,
    /// The consumer name, possibly empty. Determines the Failover order.
    pub name: String,
    /// 0 is the highest priority.
    pub priority_level: i32,
    /// False for readers, whose cursor is not persisted.
    pub durable: bool,
    /// Where to begin if the subscription is new.
    pub initial_position: InitialPosition,
    /// The inclusive start position of a non-durable subscription.
    pub start: Option<(Position, Option<AckSet>)>,
    /// First seeks the subscription, new or existing, back to this many seconds ago.
    pub start_rollback_seconds: Option<u64>,
    /// Whether a missing topic may be created.
    pub force_topic_creation: bool,
    /// As for a producer.
    #[serde(default)]
    pub prepared_at: Option<hulse_model::Instant>,
    /// The consumer's epoch, if it sent one (Exclusive and Failover).
    pub epoch: Option<u64>,
    /// Client-defined metadata, for statistics.
    pub metadata: Vec<(String, String)>,
    /// The subscription's properties, used if this command creates it.
    pub properties: Vec<(String, String)>,
    /// Only matching messages are delivered. All consumers of a subscription must use the same
    /// filter.
    pub filter: Option<Filter>,
    /// Whether the consumer requested the compacted view.
    pub read_compacted: bool,
    /// Marks the subscription as replicated. False leaves it as it is.
    #[serde(default)]
    pub is_replicated: bool,
    /// The consumer accepts any schema (AUTO_CONSUME), so it does not constrain the topic's schema.
    pub uses_auto_consume: bool,
    /// The client drops commands for the consumer until it has sent FLOW.
    pub drops_early_commands: bool,
    /// The client returns a permit for each message of a batch, also for those that were acknowledged
    /// before. Transcripts show only the `client_version` that implies it.
    #[serde(skip)]
    pub returns_permits_for_acked: bool,
    /// What its library does with chunks. Transcripts show only the `client_version` that implies it.
    #[serde(skip)]
    pub chunk_habits: ChunkHabits,
    /// The client's version string, for statistics.
    pub client_version: String,
    /// The peer's network address as text, for statistics.
    pub address: String,
}

/// How a consumer's library differs from one that just joins the chunks that it gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChunkHabits {
    /// It does not join chunks, and acknowledges them one by one.
    pub acks_each_chunk: bool,
    /// The application's individual ack names all chunks in one command.
    pub acks_all_chunks_at_once: bool,
    /// It drops a chunk whose id precedes its last cumulative ack, or waits in its next group of acks.
    pub drops_acked_ids: bool,
    /// On an ordered subscription, it takes an id that does not rise for a rewind or a repeat. It
    /// joins thousands of messages at a time.
    pub needs_rising_ids: bool,
}

/// The target of a SEEK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeekTarget {
    /// The next entry to deliver and, for a batch, the messages to include. A missing position
    /// resolves to the next existing one. `Position::EARLIEST` and `LATEST` are allowed.
    Id(Position, Option<AckSet>),
    /// The first entry whose producer-assigned publish time is at or after this Unix time in
    /// milliseconds.
    Time(u64),
}

/// The acknowledgement type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AckKind {
    /// Only the listed ids.
    Individual,
    /// Everything up to and including the given id.
    Cumulative,
}

/// An acknowledged entry, or part of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckId {
    /// The entry's position.
    pub position: Position,
    /// If set, the messages of the batch that remain unacknowledged.
    pub remaining: Option<AckSet>,
}
