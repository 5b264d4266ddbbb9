//! The options of a producer, and its builder.

use super::hooks::{AfterSend, BeforeSend, OutgoingMessage};
use super::router::{RoutedMessage, Router};
use super::{Producer, supervisor};
use crate::schema::{Raw, Schema};
use crate::{Client, Error, KeyReader, MessageId, Result};
use hulse_pulsar_wire::proto;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Whether other producers may publish to the topic at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessMode {
    /// They may.
    #[default]
    Shared,
    /// They may not. Creation fails with [`Fenced`](crate::ErrorKind::Fenced) if there is another.
    Exclusive,
    /// They may not. Creation waits until there is no other. Once the broker has queued it, it has no
    /// timeout, also through an outage.
    WaitForExclusive,
    /// They may not. Its creation closes the others. It never takes the topic back from a successor, and
    /// closes none in [another cluster](crate::Failover).
    ExclusiveWithFencing,
}

/// How payloads are compressed. A batch is compressed as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// LZ4.
    Lz4,
    /// zlib.
    Zlib,
    /// Zstandard. It needs the feature `zstd`.
    Zstd,
    /// Snappy.
    Snappy,
}

/// The hash that maps a key to a partition. All producers of a topic must use the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyHash {
    /// Java's `String.hashCode`, the default of the Java and Go clients.
    #[default]
    JavaString,
    /// Pulsar's `Murmur3_32Hash`.
    Murmur3,
}

/// When the messages for a partition are sent together. The first limit that is reached applies.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Batching {
    pub(super) max_messages: u32,
    pub(super) max_bytes: usize,
    pub(super) max_delay: Duration,
    pub(super) grouping: Grouping,
}

/// What a batch does with the keys of its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grouping {
    /// Another key ends it.
    Consecutive,
    ByKey,
    Mixed,
}

impl Batching {
    /// The Java client's limits: 1000 messages, 128 KiB and 1 ms.
    pub fn new() -> Batching {
        Batching {
            max_messages: 1000,
            max_bytes: 128 * 1024,
            max_delay: Duration::from_millis(1),
            grouping: Grouping::Consecutive,
        }
    }

    /// The most messages in a batch.
    pub fn max_messages(mut self, messages: u32) -> Batching {
        self.max_messages = messages;
        self
    }

    /// The largest batch, before compression. A larger message is sent alone.
    pub fn max_bytes(mut self, bytes: usize) -> Batching {
        self.max_bytes = bytes;
        self
    }

    /// The longest time that a message waits for others.
    pub fn max_delay(mut self, delay: Duration) -> Batching {
        self.max_delay = delay;
        self
    }

    /// What to do with messages of different keys. A Key_Shared subscription gives a whole batch to one
    /// consumer, so it keeps the order of a key only if each batch has a single key.
    ///
    /// | Setting | A batch has | Order of a partition | Key_Shared | With alternating keys |
    /// | --- | --- | --- | --- | --- |
    /// | Not called | Consecutive messages of one key | Kept | Works | As slow as without batches |
    /// | `true` | The waiting messages of one key | Only within each key | Works | Fast if there are few |
    /// | `false` | Any, as by default in Java | Kept | Reorders keys | Fast |
    pub fn by_key(mut self, by_key: bool) -> Batching {
        self.grouping = if by_key {
            Grouping::ByKey
        } else {
            Grouping::Mixed
        };
        self
    }
}

impl Default for Batching {
    fn default() -> Batching {
        Batching::new()
    }
}

pub(crate) struct Options {
    pub topic: String,
    pub name: Option<String>,
    pub properties: Vec<(String, String)>,
    pub access_mode: AccessMode,
    pub batching: Option<Batching>,
    pub compression: Compression,
    pub chunking: bool,
    pub max_chunk_bytes: Option<usize>,
    pub encryption: Option<(Arc<dyn KeyReader>, Vec<String>)>,
    pub key_hash: KeyHash,
    pub(super) router: Option<Router>,
    pub(super) before_send: Vec<BeforeSend>,
    pub(super) after_send: Vec<AfterSend>,
    pub(super) has_spans: bool,
    /// A consumer owns it, and closes it when the client closes.
    pub is_internal: bool,
    pub send_timeout: Option<Duration>,
    pub max_pending_bytes: usize,
    pub wire_schema: Option<proto::Schema>,
    pub initial_subscription: Option<String>,
    pub gateway: crate::gateway::ProducerOptions,
}

/// The options of a [`Producer`]; see [`Client::producer`].
#[must_use]
pub struct ProducerBuilder<S = Raw> {
    client: Client,
    pub(crate) options: Options,
    schema: S,
}

impl ProducerBuilder {
    pub(crate) fn new(client: Client, topic: String) -> ProducerBuilder {
        let options = Options {
            topic,
            name: None,
            properties: Vec::new(),
            access_mode: AccessMode::default(),
            batching: Some(Batching::new()),
            compression: Compression::default(),
            chunking: false,
            max_chunk_bytes: None,
            encryption: None,
            key_hash: KeyHash::default(),
            router: None,
            before_send: Vec::new(),
            after_send: Vec::new(),
            has_spans: client.has_spans(),
            is_internal: false,
            send_timeout: Some(Duration::from_secs(30)),
            max_pending_bytes: 16 * 1024 * 1024,
            wire_schema: None,
            initial_subscription: None,
            gateway: Default::default(),
        };
        ProducerBuilder {
            client,
            options,
            schema: Raw,
        }
    }
}

impl<S: Schema> ProducerBuilder<S> {
    /// The schema that encodes values. The broker registers it with the topic. Default: [`Raw`].
    pub fn schema<T: Schema>(mut self, schema: T) -> ProducerBuilder<T> {
        self.options.wire_schema = schema.info().map(|info| info.to_wire());
        ProducerBuilder {
            client: self.client,
            options: self.options,
            schema,
        }
    }

    /// The producer's name, unique on the topic. Deduplication across restarts needs one. By
    /// default the broker generates it.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.options.name = Some(name.into());
        self
    }

    /// Adds a property of the producer, which the topic's statistics show.
    pub fn property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.properties.push((key.into(), value.into()));
        self
    }

    /// Default: [`AccessMode::Shared`].
    pub fn access_mode(mut self, mode: AccessMode) -> Self {
        self.options.access_mode = mode;
        self
    }

    /// `None` sends each message at once. Default: [`Batching::new`].
    pub fn batching(mut self, batching: Option<Batching>) -> Self {
        self.options.batching = batching;
        self
    }

    /// Default: [`Compression::None`].
    pub fn compression(mut self, compression: Compression) -> Self {
        self.options.compression = compression;
        self
    }

    /// Whether a message above the broker's size limit is sent in chunks instead of failing. Only
    /// for persistent topics. Default: false.
    pub fn chunking(mut self, chunking: bool) -> Self {
        self.options.chunking = chunking;
        self
    }

    /// Enables chunking with payloads of at most this size, for a topic whose own limit is below
    /// the broker's.
    pub fn max_chunk_bytes(mut self, bytes: usize) -> Self {
        self.options.max_chunk_bytes = Some(bytes);
        self.chunking(true)
    }

    /// Encrypts the payloads, so that only a consumer with the private key for one of these names
    /// can read them. It needs the feature `encryption`.
    pub fn encryption(
        mut self,
        keys: impl KeyReader + 'static,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let names = names.into_iter().map(Into::into).collect();
        self.options.encryption = Some((Arc::new(keys), names));
        self
    }

    /// Default: [`KeyHash::JavaString`]. Messages without a key go to the partitions in turn.
    pub fn key_hash(mut self, hash: KeyHash) -> Self {
        self.options.key_hash = hash;
        self
    }

    /// Chooses the partition of each message instead of the key hash. `router` gets the message and
    /// the current number of partitions, and returns an index below it; with any other, that
    /// message fails. It is not called for a topic without partitions. It runs under the producer's
    /// lock, so it must not block or use the producer.
    ///
    /// ```no_run
    /// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
    /// let producer = client.producer("orders").router(|message, partitions| {
    ///     match message.property("priority") {
    ///         Some("high") => 0,
    ///         _ => partitions - 1,
    ///     }
    /// });
    /// let producer = producer.create().await?;
    /// # Ok(()) }
    /// ```
    pub fn router(
        mut self,
        router: impl Fn(&RoutedMessage<'_>, u32) -> u32 + Send + Sync + 'static,
    ) -> Self {
        self.options.router = Some(Arc::new(router));
        self
    }

    /// Adds a function that can change each message before it is routed and queued. It runs on the sending
    /// task, and a panic in it is that task's.
    ///
    /// ```no_run
    /// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
    /// let producer = client
    ///     .producer("orders")
    ///     .before_send(|message| message.set_property("service", "checkout"))
    ///     .after_send(|message, result| println!("{:?}: {result:?}", message.key()));
    /// let producer = producer.create().await?;
    /// # Ok(()) }
    /// ```
    pub fn before_send(
        mut self,
        hook: impl Fn(&mut OutgoingMessage<'_>) + Send + Sync + 'static,
    ) -> Self {
        self.options.before_send.push(Arc::new(hook));
        self
    }

    /// Adds a function that gets each message with its result, before its [`Receipt`](crate::Receipt) does.
    /// That includes a message that is refused before it is queued.
    /// It runs on the client's task, so it must not block or use the producer. A panic in it is logged.
    pub fn after_send(
        mut self,
        hook: impl Fn(&RoutedMessage<'_>, &Result<MessageId>) + Send + Sync + 'static,
    ) -> Self {
        self.options.after_send.push(Arc::new(hook));
        self
    }

    /// How long a sent message waits for its receipt, across reconnects. When one times out, all
    /// that were sent to its partition after it fail too. `None` waits until the client is closed.
    /// Under a full backlog quota with the policy `producer_exception`, it fails at once. Default: 30 s.
    pub fn send_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.options.send_timeout = timeout;
        self
    }

    /// The memory for messages without a receipt. When it is used up, sending waits. A larger
    /// message is sent alone. Default: 16 MiB.
    pub fn max_pending_bytes(mut self, bytes: usize) -> Self {
        self.options.max_pending_bytes = bytes;
        self
    }

    /// Creates the producer, or fails within the operation timeout. While the topic's backlog quota
    /// holds producers, it waits without one. If the future is dropped, whatever it has opened is closed.
    pub async fn create(self) -> Result<Producer<S>> {
        let options = &self.options;
        let is_empty = |it: Batching| it.max_messages == 0 || it.max_bytes == 0;
        if options.max_pending_bytes == 0
            || options.max_chunk_bytes == Some(0)
            || options.batching.is_some_and(is_empty)
            || options.send_timeout.is_some_and(|it| it.is_zero())
        {
            let text = "a producer's size limits and its send timeout must be above zero";
            return Err(Error::invalid(text));
        }
        Ok(Producer {
            handle: supervisor::start(self.client, self.options).await?,
            schema: Arc::new(self.schema),
        })
    }
}

impl<S> fmt::Debug for ProducerBuilder<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerBuilder")
            .field("topic", &self.options.topic)
            .finish_non_exhaustive()
    }
}
