//! What a topic tells a session.

use crate::{AdminResult, BrokerError, ClusterUrl, SubscriptionType, VersionedSchema};
use bytes::Bytes;
use hulse_model::{
    AckSet, ConsumerId, Position, ProducerId, RequestId, SessionId, TopicName, WallTime,
};
use serde::{Deserialize, Serialize};

/// A letter to a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToSession {
    /// Who it is for. A letter to a session that is gone is dropped.
    pub session: SessionId,
    /// What it says.
    pub event: SessionEvent,
}

/// What it says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SessionEvent {
    /// The topic exists, or may be created on use.
    TopicFound {
        /// Echoed.
        request_id: RequestId,
        /// Number of partitions, 0: not partitioned.
        partitions: u32,
    },
    /// It does not exist, and would be made with so many partitions if it were used: the directory makes it. In answer to
    /// who only wants to know where the topic is, this is as good as `TopicFound`.
    TopicNeedsCreation {
        /// Echoed.
        request_id: RequestId,
        /// How many; at least 1.
        partitions: u32,
    },
    /// It does not, or cannot be known.
    TopicRejected {
        /// Echoed.
        request_id: RequestId,
        /// Why.
        error: BrokerError,
    },
    /// The topic is open, or cannot be.
    Prepared {
        /// Echoed.
        request_id: RequestId,
        /// Whether nobody has settled what its messages are: no producer, no consumer (those that take any schema do
        /// not count), no entry.
        is_unused: Result<bool, BrokerError>,
    },
    /// What the registry of schemas says; `None`: there is no such version.
    Schema {
        /// Echoed.
        request_id: RequestId,
        /// The version asked for, or the one that an equal schema has.
        result: Result<Option<VersionedSchema>, BrokerError>,
    },
    /// All versions of a topic's schema that count, oldest first.
    Schemas {
        /// Echoed.
        request_id: RequestId,
        /// Empty: there is none.
        result: Result<Vec<VersionedSchema>, BrokerError>,
    },
    /// The topic is gone, with all that it held.
    TopicDeleted {
        /// Echoed.
        request_id: RequestId,
    },
    /// A [`crate::AdminOp`] was done, or refused.
    AdminDone {
        /// Echoed.
        request_id: RequestId,
        /// What came of it.
        result: Result<AdminResult, BrokerError>,
    },
    /// The producer is in (or, with `ready` false, waits to be).
    ProducerReady {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        producer_id: ProducerId,
        /// Its name, given or generated.
        name: String,
        /// Highest sequence id known for that name, -1 if none is kept.
        last_sequence_id: i64,
        /// The exclusive epoch, if the topic has one.
        topic_epoch: Option<u64>,
        /// False: it waits for exclusive access and a second such letter will come.
        ready: bool,
    },
    /// The producer is not in.
    ProducerRejected {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        producer_id: ProducerId,
        /// Why.
        error: BrokerError,
    },
    /// An entry is on disk: send the receipt.
    Stored {
        /// Whose.
        producer_id: ProducerId,
        /// As sent.
        sequence_id: u64,
        /// As sent.
        highest_sequence_id: Option<u64>,
        /// Where it lies.
        position: Position,
    },
    /// An entry is not stored, and the client must be told.
    NotStored {
        /// Whose.
        producer_id: ProducerId,
        /// As sent.
        sequence_id: u64,
        /// As sent.
        highest_sequence_id: Option<u64>,
        /// Why.
        error: BrokerError,
    },
    /// An entry is neither confirmed nor refused: its producer is gone from the topic (`CloseProducer`
    /// follows, or came before). Only counts as no longer pending.
    Dropped {
        /// Whose.
        producer_id: ProducerId,
    },
    /// The producer left as it asked.
    ProducerClosed {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        producer_id: ProducerId,
    },
    /// The topic throws the producer out: the client shall look the topic up again.
    CloseProducer {
        /// Whom.
        producer_id: ProducerId,
    },
    /// The topic was unloaded under the producer, and is still this broker's: the client shall come back.
    UnloadedProducer {
        /// Whom.
        producer_id: ProducerId,
    },
    /// The consumer is in.
    Subscribed {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        consumer_id: ConsumerId,
    },
    /// The consumer is not in.
    SubscribeRejected {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        consumer_id: ConsumerId,
        /// Why.
        error: BrokerError,
    },
    /// Entries for a consumer, in order.
    Deliver {
        /// Whom.
        consumer_id: ConsumerId,
        /// What.
        deliveries: Vec<Delivery>,
    },
    /// The consumer became, or did not become, the active one (Failover).
    ActiveConsumerChanged {
        /// Whom.
        consumer_id: ConsumerId,
        /// Whether it is the active one now.
        is_active: bool,
    },
    /// The consumer's subscription has nothing left, and nothing more will come: the topic is terminated.
    ReachedEndOfTopic {
        /// Whom.
        consumer_id: ConsumerId,
    },
    /// The acks are on disk, or were refused.
    AckDone {
        /// Echoed.
        request_id: RequestId,
        /// By whom.
        consumer_id: ConsumerId,
        /// Why not, if not.
        error: Option<BrokerError>,
    },
    /// The consumer left as it asked.
    ConsumerClosed {
        /// Echoed.
        request_id: RequestId,
        /// Whom.
        consumer_id: ConsumerId,
    },
    /// The topic throws the consumer out: the client shall look the topic up again.
    CloseConsumer {
        /// Whom.
        consumer_id: ConsumerId,
    },
    /// The topic was unloaded under the consumer, and is still this broker's: the client shall come back.
    UnloadedConsumer {
        /// Whom.
        consumer_id: ConsumerId,
    },
    /// The subscription is deleted, and its consumer with it.
    Unsubscribed {
        /// Echoed.
        request_id: RequestId,
        /// Who asked.
        consumer_id: ConsumerId,
    },
    /// The subscription is where SEEK wanted it, also after a power cut.
    SeekDone {
        /// Echoed.
        request_id: RequestId,
        /// Who asked.
        consumer_id: ConsumerId,
    },
    /// The last message that can be delivered.
    LastMessageId {
        /// Echoed.
        request_id: RequestId,
        /// Who asked.
        consumer_id: ConsumerId,
        /// Its entry; (-1, -1) if there is none.
        position: Position,
        /// Its index, if the entry is a batch.
        batch_index: Option<u32>,
        /// The asker's subscription has acknowledged everything up to here.
        mark_delete: Position,
    },
    /// How a consumer fares.
    ConsumerStats(Box<ConsumerReport>),
    /// UNSUBSCRIBE, SEEK, GET_LAST_MESSAGE_ID or CONSUMER_STATS was refused.
    RequestRejected {
        /// Echoed.
        request_id: RequestId,
        /// Why.
        error: BrokerError,
    },
    /// The topics of a namespace, sorted, as a [`crate::TopicListRequest`] asked for them.
    TopicsListed {
        /// Of the question.
        request_id: RequestId,
        /// Whether only those of the question's pattern are here. Patterns that the directory cannot read are left to the
        /// client.
        is_filtered: bool,
        /// Full names; or why not.
        result: Result<Vec<String>, BrokerError>,
    },
    /// A watched list of topics is another one now. Never before the `TopicsListed` with which the watch began.
    TopicsChanged {
        /// Whose watch.
        watcher_id: u64,
        /// New in the list, sorted.
        created: Vec<String>,
        /// No longer in it, sorted.
        deleted: Vec<String>,
        /// Of the whole list.
        hash: String,
    },
    /// The topic is in another cluster. The letter that sends whom it concerns away follows.
    Migrated {
        /// Whom it concerns.
        client: MigratedClient,
        /// Where it is.
        to: ClusterUrl,
    },
    /// Somebody wants the place of one of this session's producers or consumers: is the peer alive?
    /// Ping it; on any sign of life answer `StillHere`, on none within the probe time close the connection.
    CheckLiveness {
        /// Which topic asks.
        topic: TopicName,
        /// To be echoed.
        token: u64,
    },
}

/// Who finds his topic in another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigratedClient {
    /// A producer that is in.
    Producer(ProducerId),
    /// A consumer that is in.
    Consumer(ConsumerId),
    /// Who wants to be one of them, by the request that asks for it.
    Pending(RequestId),
}

/// A consumer as CONSUMER_STATS shows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsumerReport {
    /// Echoed.
    pub request_id: RequestId,
    /// Whom.
    pub consumer_id: ConsumerId,
    /// Its name.
    pub name: String,
    /// How its subscription is shared.
    pub subscription_type: SubscriptionType,
    /// Messages per second, averaged since it connected.
    pub messages_out_rate: f64,
    /// Bytes per second, averaged since it connected.
    pub bytes_out_rate: f64,
    /// Entries per second that were asked for again, averaged since it connected.
    pub redelivered_rate: f64,
    /// Messages per second whose acks it sent, averaged since it connected.
    pub acks_rate: f64,
    /// Messages it may still get; negative by up to a batch.
    pub permits: i64,
    /// Messages it holds unacknowledged (Shared only).
    pub unacked_messages: u64,
    /// It holds too many.
    pub blocked_on_unacked: bool,
    /// Entries that its subscription has not acknowledged.
    pub backlog_entries: u64,
    /// The peer's network address as text.
    pub address: String,
    /// When it connected.
    pub connected_since: WallTime,
}

/// One entry on its way to a consumer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery {
    /// Where it lies.
    pub position: Position,
    /// How often it was asked for again.
    pub redelivery_count: u32,
    /// Which messages of the batch are still to be delivered; `None`: all.
    pub ack_set: Option<AckSet>,
    /// What this delivery costs (PIP-491's P), settled once: on the wire, off the balance and in every total.
    pub permits: u32,
    /// The consumer's epoch (Exclusive and Failover, if the consumer has one).
    pub epoch: Option<u64>,
    /// The entry as stored.
    pub entry: Bytes,
}
