//! What the broker's WebSocket and REST gateway needs beyond the public API. It may change in any
//! release.

use crate::driver::reader_subscription;
use crate::schema::{SchemaInfo, SchemaType};
use crate::{
    Client, ClientBuilder, Consumer, ConsumerBuilder, Credentials, Error, ErrorKind, Message,
    Position, Producer, ProducerBuilder, Receipt, Result,
};
use futures_util::future::BoxFuture;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};

pub use crate::producer::Draft;
pub use hulse_client_core::OriginalPrincipal;

pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

pub trait Dialer: Send + Sync {
    /// Connects to the broker that advertises this `host:port`.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Io>>>;
}

/// How a client connects, and for whom.
#[derive(Clone)]
pub struct Connections {
    pub dialer: Arc<dyn Dialer>,
    pub original: Option<OriginalPrincipal>,
}

impl Connections {
    pub fn client(self, url: &str, credentials: hulse_credentials::Credentials) -> ClientBuilder {
        let mut builder = Client::builder(url).credentials(Credentials(credentials));
        builder.gateway = Some(self);
        builder
    }
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt(f)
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

#[derive(Clone, Copy, Default)]
pub struct ConsumerOptions {
    pub is_non_durable: bool,
    /// An encrypted entry is received as it is, as one message.
    pub keeps_encrypted: bool,
    /// The size above which a message or batch is neither decompressed nor assembled.
    pub max_message_bytes: Option<u32>,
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

    pub(crate) fn is_opaque(self, metadata: &MessageMetadata) -> bool {
        self.keeps_encrypted && !metadata.encryption_keys.is_empty()
    }

    pub(crate) fn check_size(self, metadata: &MessageMetadata) -> Result<()> {
        let size =
            (metadata.uncompressed_size()).max(metadata.total_chunk_msg_size().unsigned_abs());
        match self.max_message_bytes {
            Some(max) if size > max => {
                let text = format!("its {size} bytes exceed the limit of {max}");
                Err(Error::new(ErrorKind::MessageTooLarge, text))
            }
            _ => Ok(()),
        }
    }

    /// Another client can read a message that is too large for a gateway.
    pub(crate) fn may_discard(self, error: &Error) -> bool {
        self.max_message_bytes.is_none() || error.kind() != ErrorKind::MessageTooLarge
    }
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

/// Frees what an ack or nack does not need, and returns the size of the rest.
pub fn shrink(message: &mut Message) -> usize {
    message.envelope.shrink()
}
