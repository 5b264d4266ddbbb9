//! The client's input, effect and event types.

use crate::client::received::Received;
use crate::client::requests::Handle;
use crate::frame::{Frame, FrameError};
use crate::proto::base_command::Cmd;
use crate::proto::command_subscribe::{InitialPosition, SubType};
use crate::proto::{BaseCommand, KeySharedMeta, ProducerAccessMode, Schema, ServerError};
use bytes::Bytes;
use hulse_model::{AckSet, ConsumerId, Instant, Position, ProducerId};
use std::time::Duration;

/// An input to the client state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientInput {
    /// The connection was established.
    Connected,
    /// The broker sent a frame.
    Frame(Frame),
    /// The broker sent bytes that complete no frame.
    PartialFrame,
    /// The broker sent an invalid frame.
    InvalidFrame(FrameError),
    /// The last `WakeAt` deadline passed. Early calls have no effect.
    Timeout,
    /// The connection was lost or could not be established.
    Disconnected,
    /// A request from the application.
    Request(ClientRequest),
    /// The credentials that `AuthChallenge` asked for.
    AuthResponse(AuthData),
}

/// The credentials in CONNECT or AUTH_RESPONSE.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthData {
    /// The method's name, such as `token`.
    pub method: String,
    /// The method's data. `Debug` omits it.
    pub data: Bytes,
}

impl std::fmt::Debug for AuthData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AuthData({})", self.method)
    }
}

/// A request from the application. It chooses producer and consumer ids, which must be unique
/// within the client while in use.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientRequest {
    /// Creates a producer. Response: `ProducerCreated` or `ProducerFailed`.
    CreateProducer(CreateProducer),
    /// Sends one message or a batch. Response: `Sent` or `SendFailed`. May be issued before
    /// `ProducerCreated` arrives.
    Send {
        /// The producer.
        producer_id: ProducerId,
        /// Echoed in the response.
        token: u64,
        /// Exactly one message, unless `batch` is set.
        messages: Vec<OutMessage>,
        /// Whether to send the messages as a batch, which may have size 1.
        batch: bool,
    },
    /// Sends an entry that the application has encoded, after `ProducerCreated`. Response: `Sent`
    /// or `SendFailed`. A producer sends either such entries or messages.
    SendEntry {
        /// The producer.
        producer_id: ProducerId,
        /// Echoed in the response.
        token: u64,
        /// The entry.
        entry: EncodedEntry,
    },
    /// Creates a consumer. Response: `Subscribed` or `SubscribeFailed`.
    Subscribe(Subscribe),
    /// Returns the permits of messages that the application has dequeued. Only for consumers with
    /// `manual_permits`.
    ReleasePermits {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The incarnation that received the messages (see `Received`). Permits of earlier
        /// incarnations are ignored.
        incarnation: u64,
        /// Total permits of the messages.
        permits: u32,
    },
    /// Acknowledges messages.
    Ack {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The messages to acknowledge.
        ack: Ack,
        /// If set, `AckConfirmed` is emitted with this token once the broker has persisted the ack.
        receipt: Option<u64>,
    },
    /// Requests redelivery of unacked entries.
    Redeliver {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The entries to redeliver; empty means all unacked entries.
        positions: Vec<Position>,
    },
    /// Closes a producer. Response: `ProducerClosed`, after all its sends are confirmed or have
    /// failed.
    CloseProducer(ProducerId),
    /// Closes a consumer. Response: `ConsumerClosed`.
    CloseConsumer(ConsumerId),
}

/// Options for a new producer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CreateProducer {
    /// Id chosen by the application.
    pub producer_id: ProducerId,
    /// A non-partitioned topic or a single partition.
    pub topic: String,
    /// Producer name; if `None`, the broker generates one.
    pub name: Option<String>,
    /// Producer properties.
    pub properties: Vec<(String, String)>,
    /// A subscription that the broker creates before it accepts the producer.
    pub initial_subscription: Option<String>,
    /// The schema to register with the topic.
    pub schema: Option<Schema>,
    /// Whether other producers may publish at the same time.
    pub access_mode: ProducerAccessMode,
    /// Whether its entries are encrypted, which a topic may require.
    pub is_encrypted: bool,
    /// Whether it may send in transactions. Without being told, Pulsar 2.10 and 3.0 deliver aborted messages.
    pub may_use_transactions: bool,
}

/// An entry in the form that SEND carries: checksum, metadata and payload.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EncodedEntry {
    /// The sequence id in its metadata.
    pub sequence_id: u64,
    /// The sequence id of the last message of a batch.
    pub highest_sequence_id: Option<u64>,
    /// The number of messages in it.
    pub messages: u32,
    /// Whether it is a chunk of a message.
    pub is_chunk: bool,
    /// Whether further chunks of its message follow. Its `Sent` then waits for that of the last one, since
    /// another cluster would need them all.
    pub has_more_chunks: bool,
    /// Who has chosen its sequence ids.
    pub numbering: Numbering,
    /// The transaction in its metadata: the most and the least significant bits. If the entry has
    /// to be sent again, it fails unless the broker reports the duplicate.
    pub transaction: Option<(u64, u64)>,
    /// The bytes.
    pub bytes: Bytes,
}

/// What a producer may do with an entry whose sequence id the broker already has from another process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Numbering {
    /// Nothing: the entry is passed on as it is.
    #[default]
    Unchanged,
    /// The ids stand for the messages, so a duplicate is meant to be dropped. A batch that also has new
    /// messages is stored whole.
    ByApplication,
    /// The ids only count the messages, so the entry gets higher ones.
    Automatic,
}

/// What else is known of an entry that a replicator sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Its position in the source topic, which a receipt may name instead of its sequence id.
    pub position: Position,
    /// Whether it is a marker.
    pub is_marker: bool,
}

/// Options for a new consumer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Subscribe {
    /// Id chosen by the application.
    pub consumer_id: ConsumerId,
    /// A non-partitioned topic or a single partition.
    pub topic: String,
    /// The subscription's name.
    pub subscription: String,
    /// The subscription type.
    pub subscription_type: SubType,
    /// Where to begin if the subscription is new. If it is missing at a reconnect, it begins at the earliest entry.
    pub initial_position: InitialPosition,
    /// Receiver queue size: messages in flight or not yet dequeued. At least 1.
    pub queue_size: u32,
    /// Consumer name, which determines the Failover order.
    pub name: String,
    /// Dispatch priority; 0 is highest.
    pub priority_level: i32,
    /// Key_Shared policy; `None` uses the broker's default.
    pub key_shared_meta: Option<KeySharedMeta>,
    /// Consumer properties.
    pub properties: Vec<(String, String)>,
    /// Subscription properties, applied if the subscription is new.
    pub subscription_properties: Vec<(String, String)>,
    /// If true, the application returns permits with `ReleasePermits`. Otherwise they are returned
    /// when the message event is emitted.
    pub manual_permits: bool,
    /// If true, each entry is one `Message` that the application unpacks, and the application sets
    /// the window of each incarnation with
    /// [`Consumer::update_permits`](crate::client::Consumer::update_permits). `queue_size` and
    /// `manual_permits` are not used.
    pub whole_entries: bool,
    /// Whether to hold back the batch index acks that would reset an entry's redelivery count. Only
    /// with `whole_entries`.
    pub needs_redelivery_count: bool,
    /// Whether to read the compacted view of the topic.
    pub read_compacted: bool,
    /// Whether to mark the subscription as replicated to the topic's other clusters.
    pub is_replicated: bool,
    /// The schema to check against the topic's.
    pub schema: Option<Schema>,
    /// Makes the subscription non-durable, starting at this entry. After a reconnect it continues
    /// after the last entry received, or with `whole_entries` at the position last given to
    /// [`Consumer::set_start`](crate::client::Consumer::set_start).
    pub start: Option<Position>,
    /// Makes the subscription non-durable without making it a reader's. It starts here if the broker
    /// does not have it.
    pub non_durable_start: Option<Position>,
    /// Whether to fail rather than create the topic.
    pub must_exist: bool,
}

/// A message to send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutMessage {
    /// The payload.
    pub payload: Bytes,
    /// Message properties.
    pub properties: Vec<(String, String)>,
    /// The partition key. A batch carries it only if all its messages have the same key.
    pub key: Option<String>,
    /// Earliest delivery time in Unix milliseconds. A batch uses that of its first message.
    pub deliver_at_ms: Option<i64>,
    /// Set if this is one chunk of a chunked message. Chunks are never batched.
    pub chunk: Option<ChunkInfo>,
}

/// Identifies one chunk of a message. Chunks must be sent consecutively, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkInfo {
    /// Unique id of the message, shared by all its chunks.
    pub uuid: String,
    /// Zero-based chunk index.
    pub index: i32,
    /// Number of chunks.
    pub count: i32,
    /// Total size of all chunks.
    pub bytes: i32,
}

/// The messages to acknowledge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ack {
    /// Exactly these messages.
    Individual(Vec<MessageId>),
    /// All up to and including this one.
    Cumulative(MessageId),
}

/// Identifies a message within a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId {
    /// Position of the entry.
    pub position: Position,
    /// Batch index and batch size, if the entry is a batch that was unpacked.
    pub batch: Option<(u32, u32)>,
}

/// What an ack in a transaction takes of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingAck {
    /// Position of the entry.
    pub position: Position,
    /// The messages of a batch that it leaves, and the batch size. `None` takes all.
    pub batch: Option<(AckSet, u32)>,
}

impl PendingAck {
    /// Takes the messages with these indexes.
    pub fn of_batch(position: Position, size: u32, indexes: impl Iterator<Item = u32>) -> Self {
        let mut remaining = AckSet::full(size);
        indexes.for_each(|index| remaining.clear(index));
        let batch = Some((remaining, size));
        PendingAck { position, batch }
    }
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "boxing each frame costs more than moving it"
)]
pub enum ClientEffect {
    /// Write a frame, preserving order.
    SendFrame(ClientFrame),
    /// Pass an event to the application.
    Event(ClientEvent),
    /// Call `handle` with `Timeout` at this instant. Replaces any earlier `WakeAt`.
    WakeAt(Instant),
    /// Flush pending frames, then close the connection. `Reconnect` follows. Do not report
    /// `Disconnected` or any other input from the closed connection.
    Close {
        /// The reason, for logging.
        reason: String,
    },
    /// The credentials have expired. Obtain new ones and pass them as `AuthResponse`.
    AuthChallenge,
    /// Open a new connection after a delay, then report `Connected`, or `Disconnected` on failure.
    Reconnect {
        /// How long to wait.
        after: Duration,
    },
}

/// A frame to write.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientFrame {
    /// The command, with all required fields set.
    pub command: BaseCommand,
    /// The entry; present if and only if the command is SEND.
    pub payload: Option<Bytes>,
}

/// An event for the application.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientEvent {
    /// The handshake completed. Emitted again after each reconnect.
    Ready {
        /// The broker's version string.
        server_version: String,
    },
    /// The connection was lost. Producers and consumers reconnect automatically.
    Disconnected,
    /// A producer was opened for the first time.
    ProducerCreated {
        /// The producer.
        producer_id: ProducerId,
        /// The producer name.
        name: String,
        /// The producer's highest sequence id known to the broker, or -1.
        last_sequence_id: i64,
    },
    /// A producer was reopened and has resent its unconfirmed messages.
    ProducerReopened {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The topic's backlog quota is exceeded; the client retries until the producer is accepted.
    /// Emitted on each attempt.
    ProducerBlocked {
        /// The producer.
        producer_id: ProducerId,
        /// The broker's error.
        error: ClientError,
    },
    /// The broker rejected a producer with a retryable error. Emitted on each attempt.
    ProducerRetrying {
        /// The producer.
        producer_id: ProducerId,
        /// The broker's error.
        error: ClientError,
    },
    /// A producer failed permanently, along with its pending sends.
    ProducerFailed {
        /// The producer.
        producer_id: ProducerId,
        /// The cause.
        error: ClientError,
    },
    /// A producer was closed on request.
    ProducerClosed {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The broker persisted a send.
    Sent {
        /// The producer.
        producer_id: ProducerId,
        /// The token from the request.
        token: u64,
        /// The sequence id of its (first) message.
        sequence_id: u64,
        /// Position of the entry; (-1, -1) if the broker deduplicated it.
        position: Position,
    },
    /// A send failed and will not be retried.
    SendFailed {
        /// The producer.
        producer_id: ProducerId,
        /// The token from the request.
        token: u64,
        /// The cause.
        error: ClientError,
    },
    /// A consumer subscribed. Emitted again after each reconnect, with the next incarnation.
    Subscribed {
        /// The consumer.
        consumer_id: ConsumerId,
        /// Starts at 1.
        incarnation: u64,
    },
    /// The broker closed a consumer with `whole_entries`, or its connection was lost. It subscribes
    /// again.
    ConsumerDetached {
        /// The consumer.
        consumer_id: ConsumerId,
    },
    /// The broker rejected a consumer with a retryable error. Emitted on each attempt.
    ConsumerRetrying {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The broker's error.
        error: ClientError,
    },
    /// A consumer failed permanently.
    SubscribeFailed {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The cause.
        error: ClientError,
    },
    /// A consumer was closed on request.
    ConsumerClosed {
        /// The consumer.
        consumer_id: ConsumerId,
    },
    /// A message was received.
    Message(Box<Received>),
    /// A consumer with `whole_entries` has dropped an entry that the broker read before the last
    /// request to redeliver everything. Its permits were returned.
    OutdatedEntry {
        /// The consumer.
        consumer_id: ConsumerId,
    },
    /// An entry, or the remainder of a batch, could not be decoded. Its permits were returned.
    Unreadable {
        /// The consumer.
        consumer_id: ConsumerId,
        /// Position of the entry.
        position: Position,
        /// Description of the decoding error.
        problem: String,
    },
    /// An ack that requested a receipt succeeded or failed.
    AckConfirmed {
        /// The consumer.
        consumer_id: ConsumerId,
        /// The token from the request.
        token: u64,
        /// `None` on success.
        error: Option<ClientError>,
    },
    /// The broker reported whether this consumer is the active one.
    ActiveConsumerChanged {
        /// The consumer.
        consumer_id: ConsumerId,
        /// Whether it is the active one now.
        is_active: bool,
    },
    /// The response to a [`Pool::call`](crate::client::Pool::call).
    Response {
        /// The token of the call.
        token: u64,
        /// An error if the broker sent ERROR or did not respond.
        result: Result<Box<Cmd>, ClientError>,
    },
    /// The broker of a [`Pool`](crate::client::Pool) has named a topic's new cluster. To follow, call
    /// [`Pool::migrate`](crate::client::Pool::migrate).
    TopicMigrated {
        /// The producer or consumer.
        handle: Handle,
        /// The cluster's service URL, if it has one with the scheme in use.
        url: Option<String>,
    },
    /// A producer or consumer has left its cluster, whose positions have no meaning in the next.
    Moved(Handle),
    /// A watched namespace has changed.
    TopicsChanged {
        /// The id in WATCH_TOPIC_LIST.
        watcher_id: u64,
        /// The new topics and partitions.
        created: Vec<String>,
        /// Those that are gone.
        deleted: Vec<String>,
    },
    /// The topic is terminated and all its messages were delivered.
    ReachedEndOfTopic {
        /// The consumer.
        consumer_id: ConsumerId,
    },
}

/// A failed client operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ClientError {
    /// The error code, if the error came from the broker.
    pub code: Option<ServerError>,
    /// Description of the error.
    pub message: String,
    /// The partition count if the operation failed because the topic is partitioned, otherwise 0.
    /// This client treats each partition as a separate topic.
    pub partitions: u32,
    /// Whether the broker did not respond in time.
    pub is_timeout: bool,
}

impl ClientError {
    pub(crate) fn local(message: impl Into<String>) -> ClientError {
        ClientError {
            code: None,
            message: message.into(),
            partitions: 0,
            is_timeout: false,
        }
    }

    pub(crate) fn timeout(message: &str) -> ClientError {
        ClientError {
            is_timeout: true,
            ..ClientError::local(message)
        }
    }

    /// Unrecognized codes map to `UnknownError`.
    pub(crate) fn from_broker(code: i32, message: &str) -> ClientError {
        let code = ServerError::try_from(code).unwrap_or(ServerError::UnknownError);
        ClientError {
            code: Some(code),
            message: message.to_owned(),
            partitions: 0,
            is_timeout: false,
        }
    }
}
