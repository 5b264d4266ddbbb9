//! Producers. The sending task batches and encodes (`batcher`, `encoder`), and the driver writes
//! the entries and completes their receipts.

mod batcher;
mod encoder;
mod options;
mod receipt;
mod router;
mod supervisor;

pub use options::{AccessMode, Batching, Compression, KeyHash, ProducerBuilder};
pub use receipt::Receipt;
pub use router::RoutedMessage;

pub(crate) use receipt::{PendingSend, Reservation};
pub(crate) use supervisor::Shared as SharedProducer;

use crate::driver::Reply;
use crate::schema::{Parts, Raw, Schema};
use crate::transaction::Operation;
use crate::util::{lock, set_property, unix_millis};
use crate::{Error, ErrorKind, MessageId, Result, Transaction};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoder::PAYLOAD_BYTES_MAX;
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// What a batch adds to a message's metadata: its length, payload size and sequence id.
const BATCHED_OVERHEAD: usize = 20;

/// The memory that a pending entry takes besides its message.
const ENTRY_OVERHEAD: usize = 400;

/// What the broker told a partition's producer when it last connected.
#[derive(Clone, Default)]
pub(crate) struct Registration {
    pub max_message_size: usize,
    pub schema_version: Option<Bytes>,
}

/// A message to send, without its schema.
#[doc(hidden)]
pub struct Draft {
    pub metadata: SingleMessageMetadata,
    pub payload: Bytes,
    /// Milliseconds since 1970.
    pub deliver_at: Option<u64>,
    pub partition: Option<u32>,
    /// Fields that only an entry has. With them, the message is not batched.
    pub entry: Option<Box<MessageMetadata>>,
}

impl Draft {
    pub fn new(payload: Bytes) -> Draft {
        Draft {
            metadata: SingleMessageMetadata::default(),
            payload,
            deliver_at: None,
            partition: None,
            entry: None,
        }
    }

    fn size(&self) -> usize {
        self.payload.len() + self.metadata.encoded_len() + BATCHED_OVERHEAD
    }

    fn can_be_batched(&self) -> bool {
        self.deliver_at.is_none() && self.entry.is_none()
    }

    fn from_parts(Parts { key, payload }: Parts) -> Draft {
        let metadata = SingleMessageMetadata {
            null_value: payload.is_none().then_some(true),
            null_partition_key: key.is_none().then_some(true),
            partition_key_b64_encoded: key.is_some().then_some(true),
            partition_key: key.map(|key| STANDARD.encode(key)),
            ..SingleMessageMetadata::default()
        };
        Draft {
            metadata,
            ..Draft::new(payload.unwrap_or_default())
        }
    }
}

/// Publishes to a topic and all partitions that it has or gets; see
/// [`Client::producer`](crate::Client::producer).
///
/// Messages to one partition are stored in the order in which they were queued; with
/// [batches by key](Batching::by_key), those with one key are. After a reconnect the unconfirmed
/// ones are sent again, so they may be stored twice unless the topic deduplicates. Clones share the
/// queue, and the producer flushes and closes in the background when the last is dropped.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
/// use hulse_client::Compression;
///
/// let producer = client.producer("orders").compression(Compression::Zstd).create().await?;
/// // One message, confirmed before the next is sent.
/// let id = producer.message("first").key("customer-7").send().await?;
/// // Many messages, batched and confirmed together.
/// for number in 0..100_000 {
///     producer.message(number.to_string()).enqueue().await?;
/// }
/// producer.flush().await?;
/// # Ok(()) }
/// ```
pub struct Producer<S = Raw> {
    handle: supervisor::Handle,
    schema: Arc<S>,
}

impl<S: Schema> Producer<S> {
    /// Sends a value and waits until it is stored; see [`MessageBuilder::send`].
    pub fn send(&self, value: impl Into<S::Value>) -> impl Future<Output = Result<MessageId>> {
        self.message(value).send()
    }

    /// Starts a message with this value.
    pub fn message(&self, value: impl Into<S::Value>) -> MessageBuilder<'_> {
        let (value, uses_key) = (value.into(), self.schema.uses_key());
        let draft = match uses_key {
            true => self.schema.encode_parts(&value).map(Draft::from_parts),
            false => self.schema.encode(&value).map(Draft::new),
        };
        let (draft, error) = match draft {
            Ok(draft) => (draft, None),
            Err(error) => (
                Draft::new(Bytes::new()),
                Some(Error::new(ErrorKind::Schema, error)),
            ),
        };
        MessageBuilder {
            producer: &self.handle.shared,
            draft,
            error,
            is_key_in_value: uses_key,
            transaction: None,
        }
    }
}

impl<S> Producer<S> {
    /// Starts a message without a value, which deletes its key from a compacted topic or a table
    /// view. With a separated key-value schema, send a pair without a value instead.
    pub fn tombstone(&self, key: impl Into<String>) -> MessageBuilder<'_> {
        let mut draft = Draft::new(Bytes::new());
        draft.metadata.null_value = Some(true);
        let builder = MessageBuilder {
            producer: &self.handle.shared,
            draft,
            error: None,
            is_key_in_value: false,
            transaction: None,
        };
        builder.key(key)
    }

    /// Sends the open batches, and waits until all queued messages are stored or have failed.
    /// Returns the first failure since the last flush of any clone, so only one caller sees it.
    /// Tasks that share a producer must check their [`Receipt`]s. Cancel safe.
    pub async fn flush(&self) -> Result<()> {
        self.handle.shared.flush().await
    }

    /// Flushes, and closes the producer with all its clones. If the call is dropped, it goes on in
    /// the background.
    pub async fn close(&self) -> Result<()> {
        let (reply, result) = Reply::new();
        // If it is already closed, the reply is dropped.
        let _ = self.handle.closes.send(reply);
        result.await.unwrap_or(Ok(()))
    }

    /// The number of partitions that it publishes to; 1 if the topic has none.
    pub fn partitions(&self) -> u32 {
        lock(&self.handle.shared.batcher).producers().count() as u32
    }

    /// The highest sequence id that the broker had from a producer of this name when this one was
    /// created, on any partition. The broker knows it only if the topic deduplicates.
    pub fn last_sequence_id(&self) -> Option<u64> {
        let batcher = lock(&self.handle.shared.batcher);
        batcher
            .producers()
            .filter_map(|it| it.last_sequence_id)
            .max()
    }

    /// The broker's limit for a message with its metadata, after compression.
    pub fn max_message_size(&self) -> usize {
        let batcher = lock(&self.handle.shared.batcher);
        let sizes = (batcher.producers()).map(|it| lock(&it.registration).max_message_size);
        sizes.min().unwrap_or(0)
    }

    pub(crate) async fn enqueue(&self, draft: Draft) -> Result<Receipt> {
        enqueue(&self.handle.shared, draft, None).await
    }

    /// Queues a message outside `max_pending_bytes`.
    pub(crate) fn push(&self, draft: Draft) -> Result<Receipt> {
        let size = draft.size();
        push(&self.handle.shared, draft, size, 0, None)
    }

    pub(crate) fn schema_version(&self) -> Option<Bytes> {
        let batcher = lock(&self.handle.shared.batcher);
        (batcher.producers()).find_map(|it| lock(&it.registration).schema_version.clone())
    }

    /// Whether a send has failed since the last flush.
    pub(crate) fn has_failed(&self) -> bool {
        lock(&self.handle.shared.pending.failure).is_some()
    }
}

impl<S> Clone for Producer<S> {
    fn clone(&self) -> Producer<S> {
        Producer {
            handle: self.handle.clone(),
            schema: self.schema.clone(),
        }
    }
}

impl<S> fmt::Debug for Producer<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("topic", &self.handle.shared.topic.as_str())
            .finish_non_exhaustive()
    }
}

/// A message that is not yet queued; see [`Producer::message`].
#[must_use]
pub struct MessageBuilder<'a> {
    producer: &'a Arc<supervisor::Shared>,
    draft: Draft,
    error: Option<Error>,
    is_key_in_value: bool,
    transaction: Option<Transaction>,
}

impl MessageBuilder<'_> {
    /// The partition key. It selects the partition, and identifies the message for compaction.
    /// With a schema that [takes it from the value](Schema::uses_key), it is an error.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        if self.is_key_in_value {
            let text = "the schema takes the message's key from its value";
            self.error = Some(Error::invalid(text));
        }
        self.draft.metadata.partition_key = Some(key.into());
        self
    }

    /// A key that Key_Shared subscriptions use instead of the partition key.
    pub fn ordering_key(mut self, key: impl Into<Bytes>) -> Self {
        self.draft.metadata.ordering_key = Some(key.into());
        self
    }

    /// Sets a property.
    pub fn property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        let properties = &mut self.draft.metadata.properties;
        set_property(properties, key.into(), value.into());
        self
    }

    /// When the event that it describes happened.
    pub fn event_time(mut self, time: SystemTime) -> Self {
        self.draft.metadata.event_time = Some(unix_millis(time));
        self
    }

    /// Delays it for Shared and Key_Shared subscriptions until this time. It is not batched.
    pub fn deliver_at(mut self, time: SystemTime) -> Self {
        self.draft.deliver_at = Some(unix_millis(time));
        self
    }

    /// Like [`MessageBuilder::deliver_at`], from now.
    pub fn deliver_after(mut self, delay: Duration) -> Self {
        let time = SystemTime::now().checked_add(delay);
        self.draft.deliver_at = Some(time.map_or(u64::MAX, unix_millis));
        self
    }

    /// Its sequence id, below 2^63. A topic that deduplicates drops it unless the id is above all
    /// earlier ones from this producer name on its partition. By default messages are numbered
    /// consecutively.
    pub fn sequence_id(mut self, sequence_id: u64) -> Self {
        if i64::try_from(sequence_id).is_err() {
            self.error = Some(Error::invalid("a sequence id must be below 2^63"));
        }
        self.draft.metadata.sequence_id = Some(sequence_id);
        self
    }

    /// The partition to send it to, below [`Producer::partitions`], whatever its key and router.
    pub fn partition(mut self, index: u32) -> Self {
        self.draft.partition = Some(index);
        self
    }

    /// Makes it part of a transaction, which cannot be committed if the message fails or its
    /// [`enqueue`](MessageBuilder::enqueue) is dropped. It also fails if a reconnect may have stored
    /// it twice. A transaction's messages without a key share one partition.
    pub fn transaction(mut self, transaction: &Transaction) -> Self {
        self.transaction = Some(transaction.clone());
        self
    }

    /// Waits for room among the pending messages, and queues this one. Cancel safe: if the call is
    /// dropped or fails, the message is not sent.
    pub async fn enqueue(mut self) -> Result<Receipt> {
        if let Some(transaction) = self.transaction.take() {
            // Boxed, so that the future of a plain message stays small.
            return Box::pin(self.enqueue_in(transaction)).await;
        }
        match self.error {
            Some(error) => Err(error),
            None => enqueue(self.producer, self.draft, None).await,
        }
    }

    async fn enqueue_in(mut self, transaction: Transaction) -> Result<Receipt> {
        let operation = transaction.start()?;
        operation.add_producer(self.producer);
        let queued = async {
            self.error.map_or_else(|| operation.check(), Err)?;
            let topic = lock(&self.producer.batcher).assign(&mut self.draft, transaction.turn())?;
            transaction.add(topic, None).await?;
            enqueue(self.producer, self.draft, Some(&operation)).await
        };
        let result = queued.await;
        operation.finish(&result);
        result
    }

    /// Queues the message and waits until it is stored. If the call is dropped, the message may
    /// still be sent.
    pub async fn send(self) -> Result<MessageId> {
        self.enqueue().await?.await
    }
}

impl fmt::Debug for MessageBuilder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageBuilder").finish_non_exhaustive()
    }
}

async fn enqueue(
    producer: &supervisor::Shared,
    draft: Draft,
    operation: Option<&Operation>,
) -> Result<Receipt> {
    let size = draft.size();
    if size > PAYLOAD_BYTES_MAX {
        let text = format!("The message size of {size} bytes exceeds {PAYLOAD_BYTES_MAX}");
        return Err(Error::new(ErrorKind::MessageTooLarge, text));
    }
    let options = &producer.options;
    let is_batched = options.batching.is_some() && draft.can_be_batched();
    let reserved = size + if is_batched { 0 } else { ENTRY_OVERHEAD };
    let reserved = reserved.min(options.max_pending_bytes);
    let memory = &producer.pending.memory;
    if memory.available_permits() < reserved && is_batched {
        // The memory may be held by a batch that waits for more messages.
        lock(&producer.batcher).flush_if_idle();
    }
    let permit = memory.acquire_many(reserved as u32).await;
    let permit = permit.map_err(|_| Error::closed("producer"))?;
    operation.map_or(Ok(()), Operation::check)?;
    let receipt = push(producer, draft, size, reserved, operation)?;
    permit.forget();
    Ok(receipt)
}

#[inline]
fn push(
    producer: &supervisor::Shared,
    draft: Draft,
    size: usize,
    reserved: usize,
    operation: Option<&Operation>,
) -> Result<Receipt> {
    let mut batcher = lock(&producer.batcher);
    let was_waiting = batcher.needs_flush();
    let receipt = batcher.push(draft, size, reserved, operation)?;
    if !was_waiting && batcher.needs_flush() {
        producer.batch_opened.notify_one();
    }
    Ok(receipt)
}
