//! What the broker's WebSocket and REST gateway and its commands need beyond the public API. It may
//! change in any release.

use crate::driver::reader_subscription;
use crate::schema::{SchemaInfo, SchemaType};
use crate::{
    Client, ClientBuilder, Consumer, ConsumerBuilder, Credentials, Error, ErrorKind, Message,
    MessageId, Position, Producer, ProducerBuilder, Receipt, Result,
};
use futures_util::future::BoxFuture;
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};

pub use crate::producer::Draft;
pub use hulse_pulsar_wire::client::OriginalPrincipal;

pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

pub trait Dialer: Send + Sync {
    /// Connects to the broker that advertises this `host:port`.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Dialed>>;
}

pub enum Dialed {
    Stream(Box<dyn Io>),
    /// The client is to connect by itself, to this address.
    Address(String),
    /// The client is to stop, for this reason.
    Forbidden(String),
}

impl fmt::Debug for dyn Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

/// Has `dialer` decide on each connection of the binary protocol.
pub fn with_dialer(mut builder: ClientBuilder, dialer: Arc<dyn Dialer>) -> ClientBuilder {
    builder.dialer = Some(dialer);
    builder
}

/// For whom a gateway's client connects.
#[derive(Clone, Debug)]
pub struct Caller(pub Option<OriginalPrincipal>);

impl Caller {
    /// The client needs a dialer, which also starts TLS.
    pub fn client(
        self,
        url: &str,
        credentials: hulse_util::credentials::Credentials,
    ) -> ClientBuilder {
        let mut builder = Client::builder(url).credentials(Credentials(credentials));
        builder.gateway = Some(self);
        builder
    }
}

#[derive(Clone, Copy, Default)]
pub struct ProducerOptions {
    /// By default, a partition continues after the broker's last.
    pub first_sequence_id: Option<u64>,
    /// The caller has encrypted the payloads.
    pub is_encrypted: bool,
    /// Its creation does not wait for the backlog quota.
    pub fails_when_blocked: bool,
}

impl ProducerOptions {
    pub fn producer(
        self,
        client: &Client,
        topic: &str,
        schema: Option<&SchemaInfo>,
    ) -> ProducerBuilder {
        let mut builder = client.producer(topic);
        builder.options.gateway = self;
        let schema = schema.filter(|it| it.schema_type() != SchemaType::None);
        builder.options.wire_schema = schema.map(SchemaInfo::to_wire);
        builder
    }
}

/// Limits the memory of a consumer's messages beyond their size on the wire.
pub trait Meter: Send + Sync {
    /// Asked with the size of a message or batch before that is decompressed or assembled. An error is
    /// the reason not to.
    fn admit(&self, bytes: usize) -> std::result::Result<(), String>;

    /// Told what parsing has added to an entry. `false` drops the entry, for a consumer that is about
    /// to close.
    fn keeps(&self, added_bytes: usize) -> bool;
}

#[derive(Clone, Default)]
pub struct ConsumerOptions {
    pub is_non_durable: bool,
    /// An encrypted entry is received as it is, as one message.
    pub keeps_encrypted: bool,
    pub meter: Option<Arc<dyn Meter>>,
    /// Limits the permits to what the caller has asked for.
    pub demand: Option<Arc<Demand>>,
}

impl ConsumerOptions {
    pub fn consumer(self, client: &Client, subscription: &str) -> ConsumerBuilder {
        let mut builder = client.consumer(subscription);
        builder.options.gateway = self;
        builder
    }

    /// A reader with the interface of a consumer.
    pub fn reader(self, client: &Client, start: Position) -> ConsumerBuilder {
        let mut builder = self.consumer(client, &reader_subscription());
        (builder.options.is_reader, builder.options.start) = (true, start);
        builder
    }

    pub fn apply_to(self, mut reader: crate::ReaderBuilder) -> crate::ReaderBuilder {
        reader.0.options.gateway = self;
        reader
    }

    pub(crate) fn is_opaque(&self, metadata: &MessageMetadata) -> bool {
        self.keeps_encrypted && !metadata.encryption_keys.is_empty()
    }

    pub(crate) fn check_size(&self, metadata: &MessageMetadata) -> Result<()> {
        let size =
            (metadata.uncompressed_size()).max(metadata.total_chunk_msg_size().unsigned_abs());
        let admitted = self
            .meter
            .as_ref()
            .map_or(Ok(()), |it| it.admit(size as usize));
        admitted.map_err(|text| Error::new(ErrorKind::MessageTooLarge, text))
    }

    pub(crate) fn keeps(&self, metadata: &MessageMetadata) -> bool {
        // Each has two allocations of at least 32 bytes.
        let added = || metadata.properties.len() * (size_of::<KeyValue>() + 64);
        self.meter.as_ref().is_none_or(|it| it.keeps(added()))
    }

    /// Another client can read a message that is too large for a gateway.
    pub(crate) fn may_discard(&self, error: &Error) -> bool {
        self.meter.is_none() || error.kind() != ErrorKind::MessageTooLarge
    }
}

/// How many more messages a consumer's caller wants. Lower it before receiving one.
#[derive(Default)]
pub struct Demand(AtomicU32);

impl Demand {
    /// No demand, and the driver has seen that, so nothing but a call makes it look again.
    const SEEN: u32 = u32::MAX;

    pub fn set(&self, messages: u32, consumer: &Consumer) {
        let update =
            |old| (messages > 0 || old != Demand::SEEN).then_some(messages.min(Demand::SEEN - 1));
        if self.0.try_update(SeqCst, SeqCst, update) == Ok(Demand::SEEN) {
            consumer.resume();
        }
    }

    pub(crate) fn get(&self) -> u32 {
        match self.0.compare_exchange(0, Demand::SEEN, SeqCst, SeqCst) {
            Ok(_) | Err(Demand::SEEN) => 0,
            Err(messages) => messages,
        }
    }
}

/// Has a message redelivered at once.
pub fn hand_back(message: &Message) {
    message.envelope.nack_at_once();
}

/// Drops the connections at once.
pub fn abort(client: &Client) {
    client
        .driver()
        .run(|state| state.stop(Error::closed("client")));
}

/// Queues a message at once. The caller limits the pending ones.
pub fn send(producer: &Producer, draft: Draft) -> Result<Receipt> {
    producer.push(draft)
}

pub fn schema_version(producer: &Producer) -> Option<i64> {
    Some(i64::from_be_bytes(
        (*producer.schema_version()?).try_into().ok()?,
    ))
}

pub async fn schema(client: &Client, topic: &str, version: i64) -> Result<SchemaInfo> {
    let version = version.to_be_bytes().to_vec().into();
    (client.schema(topic, Some(&version)).await).map(SchemaInfo::from_wire)
}

/// The number of partitions, without creating the topic.
pub async fn existing_partitions(client: &Client, topic: &TopicName) -> Result<u32> {
    client.look_up_partitions(topic, false).await
}

pub fn message_id(id: hulse_model::MessageId) -> MessageId {
    MessageId {
        batch_index: id.index,
        ..MessageId::of_entry(id.position.ledger, id.position.entry)
    }
}

/// The type with this name in Java.
pub fn schema_type(name: &str) -> Option<SchemaType> {
    SchemaType::from_name(name)
}

/// The schemas of the key and the value in a key-value schema.
pub fn schema_parts(pair: &SchemaInfo) -> Option<(SchemaInfo, SchemaInfo)> {
    crate::schema::part_info(pair, 0).zip(crate::schema::part_info(pair, 1))
}

/// The memory of the messages that have arrived and were not yet received.
pub fn held_bytes(consumer: &Consumer) -> usize {
    consumer.subscription().held_bytes() as usize
}

/// The metadata of a message that is still encrypted.
pub fn encryption(message: &Message) -> Option<&MessageMetadata> {
    message.envelope.delivery.opaque_metadata()
}

/// Whether the message has no value, as opposed to an empty one.
pub fn is_null(message: &Message) -> bool {
    message.envelope.metadata().null_value()
}

/// Frees what an ack or nack does not need, and returns the size of the rest.
pub fn shrink(message: &mut Message) -> usize {
    message.envelope.shrink()
}
