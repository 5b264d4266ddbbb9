//! Producers. The sending task batches and encodes (`batcher`, `encoder`), and the driver writes
//! the entries and completes their receipts.

mod batcher;
mod draft;
mod encoder;
mod hooks;
mod message_builder;
mod options;
mod receipt;
mod router;
mod supervisor;

pub use draft::Draft;
pub use hooks::OutgoingMessage;
pub use message_builder::MessageBuilder;
pub use options::{AccessMode, Batching, Compression, KeyHash, ProducerBuilder};
pub use receipt::Receipt;
pub use router::RoutedMessage;

pub(crate) use receipt::{PendingSend, Reservation};
pub(crate) use supervisor::Shared as SharedProducer;

use crate::schema::{Raw, Schema};
use crate::transaction::Operation;
use crate::util::lock;
use crate::{Error, ErrorKind, MessageId, ProducerStats, Result};
use bytes::Bytes;
use encoder::PAYLOAD_BYTES_MAX;
use options::Grouping;
use std::fmt;
use std::sync::Arc;
use tokio::sync::TryAcquireError;

/// The memory that a pending entry takes besides its message.
const ENTRY_OVERHEAD: usize = 400;

/// The same for its span, and for the copy that hooks get with its result.
const OBSERVER_OVERHEAD: usize = 600;

/// What the broker told a partition's producer when it last connected.
#[derive(Clone, Default)]
pub(crate) struct Registration {
    pub max_message_size: usize,
    pub schema_version: Option<Bytes>,
    /// How far the automatic sequence ids have been raised in all, above those of other processes.
    pub sequence_id_shift: u64,
}

/// Publishes to a topic and all partitions that it has or gets; see
/// [`Client::producer`](crate::Client::producer).
///
/// A message goes to its [partition](MessageBuilder::partition), or else where the
/// [router](ProducerBuilder::router) says, or else by its key's hash, or else to the partitions in turn.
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

    /// Queues a value without waiting; see [`MessageBuilder::try_send`].
    pub fn try_send(&self, value: impl Into<S::Value>) -> Result<Receipt> {
        self.message(value).try_send()
    }

    /// Starts a message with this value.
    pub fn message(&self, value: impl Into<S::Value>) -> MessageBuilder<'_> {
        let draft = Draft::of_value(&*self.schema, &value.into());
        MessageBuilder::new(&self.handle.shared, draft, self.schema.uses_key())
    }
}

impl<S> Producer<S> {
    /// Starts a message without a value, which deletes its key from a compacted topic or a table
    /// view. With a separated key-value schema, send a pair without a value instead.
    pub fn tombstone(&self, key: impl Into<String>) -> MessageBuilder<'_> {
        let mut draft = Draft::new(Bytes::new());
        draft.metadata.null_value = Some(true);
        MessageBuilder::new(&self.handle.shared, (draft, None), false).key(key)
    }

    /// Sends the open batches, and waits until all queued messages are stored or have failed.
    /// Returns the first failure since the last flush of any clone, so only one caller sees it.
    /// Tasks that share a producer must check their [`Receipt`]s. Cancel safe.
    pub async fn flush(&self) -> Result<()> {
        self.handle.shared.flush().await
    }

    /// Flushes, and closes the producer with all its clones. Without a
    /// [send timeout](ProducerBuilder::send_timeout) it waits for the operation timeout. If the call is
    /// dropped or times out, it goes on in the background. The first call returns the first failure since
    /// the last flush, also if a receipt has reported it.
    pub async fn close(&self) -> Result<()> {
        self.handle.close().await
    }

    /// Its statistics, for all partitions and clones together.
    pub fn stats(&self) -> ProducerStats {
        let shared = &self.handle.shared;
        shared.pending.stats(shared.options.max_pending_bytes, || {
            lock(&shared.batcher).queued()
        })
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

/// Returns the encoded size of a message, and its share of `max_pending_bytes`.
#[inline]
fn prepare(producer: &supervisor::Shared, draft: &Draft) -> Result<(usize, usize)> {
    let size = draft.size();
    if size > PAYLOAD_BYTES_MAX {
        let text = format!("The message size of {size} bytes exceeds {PAYLOAD_BYTES_MAX}");
        return Err(Error::new(ErrorKind::MessageTooLarge, text));
    }
    let options = &producer.options;
    let batching = options.batching.filter(|_| draft.can_be_batched());
    let may_be_alone = batching.is_none_or(|it| it.grouping != Grouping::Mixed && draft.has_key());
    let mut reserved = size + if may_be_alone { ENTRY_OVERHEAD } else { 0 };
    if producer.is_observed {
        reserved += OBSERVER_OVERHEAD
            + if options.after_send.is_empty() {
                0
            } else {
                size
            };
    }
    let reserved = reserved.min(options.max_pending_bytes);
    if producer.pending.memory.available_permits() < reserved && batching.is_some() {
        // The memory may be held by a batch that waits for more messages.
        lock(&producer.batcher).flush_if_idle();
    }
    Ok((size, reserved))
}

fn try_enqueue(producer: &supervisor::Shared, draft: Draft) -> Result<Receipt> {
    let (size, reserved) = prepare(producer, &draft)?;
    let permit = producer.pending.memory.try_acquire_many(reserved as u32);
    let permit = permit.map_err(|error| match error {
        TryAcquireError::Closed => Error::closed("producer"),
        TryAcquireError::NoPermits => {
            let text = format!("the messages for {} fill max_pending_bytes", producer.topic);
            Error::new(ErrorKind::QueueFull, text)
        }
    })?;
    let receipt = push(producer, draft, size, reserved, None)?;
    permit.forget();
    Ok(receipt)
}

async fn enqueue(
    producer: &supervisor::Shared,
    draft: Draft,
    operation: Option<&Operation>,
) -> Result<Receipt> {
    let (size, reserved) = prepare(producer, &draft)?;
    let permit = producer.pending.memory.acquire_many(reserved as u32).await;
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
