//! Readers.

use crate::consumer::{Partition, Unpacker};
use crate::driver::reader_subscription;
use crate::schema::{Raw, Schema};
use crate::util::lock;
use crate::{
    Client, Consumer, ConsumerBuilder, ConsumerStats, Error, ErrorKind, KeyReader, Message,
    OnUnreadable, Position, Result,
};
use futures_util::{Stream, StreamExt};
use hulse_model::ConsumerId;
use hulse_pulsar_wire::client::ClusterId;
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The cluster and the last entry of each partition at some moment.
pub(crate) type Ends = Vec<(Arc<Partition>, ClusterId, hulse_model::Position)>;

/// Reads a topic from a chosen position without a durable subscription; see [`Client::reader`].
///
/// It resumes where it was after a reconnect. Messages need no acknowledgement, and the broker
/// keeps none for it while it is not connected. In [another cluster](crate::Failover) it starts
/// again at the oldest message.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
/// use hulse_client::Position;
///
/// let reader = client.reader("orders").start(Position::Earliest).open().await?;
/// while let Some(message) = reader.receive_available().await? {
///     println!("{}: {} bytes", message.id(), message.payload().len());
/// }
/// # Ok(()) }
/// ```
pub struct Reader<S = Raw>(Consumer<S>);

/// The options of a [`Reader`].
#[derive(Debug)]
#[must_use]
pub struct ReaderBuilder<S = Raw>(pub(crate) ConsumerBuilder<S>);

impl ReaderBuilder {
    pub(crate) fn new(client: Client, topic: String) -> ReaderBuilder {
        let mut builder = client.consumer(reader_subscription()).topic(topic);
        builder.options.is_reader = true;
        ReaderBuilder(builder)
    }
}

impl<S: Schema> ReaderBuilder<S> {
    /// The schema that decodes values. Default: [`Raw`].
    pub fn schema<T: Schema>(self, schema: T) -> ReaderBuilder<T> {
        ReaderBuilder(self.0.schema(schema))
    }

    /// Where to start. A message id needs a topic without partitions, or the name of one
    /// partition. Default: [`Position::Latest`].
    pub fn start(mut self, position: Position) -> Self {
        self.0.options.start = position;
        self
    }

    /// Whether the broker may create a topic that does not exist. Otherwise opening fails with
    /// [`ErrorKind::NotFound`]. Default: true.
    pub fn create_topic(mut self, create: bool) -> Self {
        self.0.options.creates_topics = create;
        self
    }

    /// See [`ConsumerBuilder::read_compacted`].
    pub fn read_compacted(self, read_compacted: bool) -> Self {
        ReaderBuilder(self.0.read_compacted(read_compacted))
    }

    /// See [`ConsumerBuilder::prefetch_bytes`].
    pub fn prefetch_bytes(self, bytes: usize) -> Self {
        ReaderBuilder(self.0.prefetch_bytes(bytes))
    }

    /// See [`ConsumerBuilder::decryption`].
    pub fn decryption(self, keys: impl KeyReader + 'static) -> Self {
        ReaderBuilder(self.0.decryption(keys))
    }

    /// Whether an unreadable message is reported or only logged. It is skipped either way, and
    /// [`OnUnreadable::DeadLetter`] is an error.
    /// Default: [`OnUnreadable::Fail`].
    pub fn on_unreadable(self, action: OnUnreadable) -> Self {
        ReaderBuilder(self.0.on_unreadable(action))
    }

    /// See [`ConsumerBuilder::after_receive`].
    pub fn after_receive(self, hook: impl Fn(&Message) + Send + Sync + 'static) -> Self {
        ReaderBuilder(self.0.after_receive(hook))
    }

    /// Opens the reader. If the future is dropped, whatever it has opened is closed.
    pub async fn open(self) -> Result<Reader<S>> {
        self.0.subscribe().await.map(Reader)
    }
}

impl<S> Reader<S> {
    /// Waits for the next message; see [`Consumer::receive`].
    pub async fn receive(&self) -> Result<Message<S>> {
        self.0.receive().await
    }

    /// Returns the next message, or `None` if all that are stored have been read, also on partitions that
    /// were just added. Cancel safe.
    pub async fn receive_available(&self) -> Result<Option<Message<S>>> {
        let prefetched = lock(&self.0.subscription().unpacker).take();
        match prefetched {
            Some(envelope) => Ok(Some(self.0.message(envelope?))),
            None => self.receive_until(&mut self.ends().await?).await,
        }
    }

    /// Whether the topic is terminated and all its messages have been read.
    pub fn has_reached_end_of_topic(&self) -> bool {
        self.0.has_reached_end_of_topic()
    }

    /// Continues at another position; see [`Consumer::seek`]. Only a seek to a time or to the end waits
    /// for the broker.
    pub async fn seek(&self, position: Position) -> Result<()> {
        self.0.seek(position).await
    }

    /// Its statistics, for all clones together.
    pub fn stats(&self) -> ConsumerStats {
        self.0.stats()
    }

    /// Closes the reader with all its clones.
    pub async fn close(&self) -> Result<()> {
        self.0.close().await
    }

    /// For each partition that has switched clusters, the first generation since.
    pub(crate) fn switches(&self) -> BTreeMap<ConsumerId, u64> {
        let partitions = self.0.subscription().partitions().into_iter();
        partitions
            .map(|it| (it.id, it.switched_at()))
            .filter(|it| it.1 > 0)
            .collect()
    }

    pub(crate) async fn ends(&self) -> Result<Ends> {
        self.0.subscription().ends().await
    }

    /// Returns `None` once all messages up to `ends` have been returned.
    pub(crate) async fn receive_until(&self, ends: &mut Ends) -> Result<Option<Message<S>>> {
        let mut end = |unpacker: &Unpacker| {
            while let Some((partition, cluster, end)) = ends.last() {
                if partition.cluster() != *cluster {
                    let text = "the reader has moved to another cluster";
                    return Some(Some(Err(Error::new(ErrorKind::Unavailable, text))));
                }
                if !partition.has_passed(*end) {
                    return None;
                }
                ends.pop();
            }
            unpacker.is_between_entries().then_some(None)
        };
        let take = |unpacker: &mut Unpacker| {
            (end(unpacker).or_else(|| unpacker.take().map(Some))).or_else(|| end(unpacker))
        };
        let envelope = self.0.wait_for(take).await.transpose()?;
        Ok(envelope.map(|envelope| self.0.message(envelope)))
    }
}

impl<S> Stream for Reader<S> {
    type Item = Result<Message<S>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_next_unpin(cx)
    }
}

impl<S> Clone for Reader<S> {
    fn clone(&self) -> Reader<S> {
        Reader(self.0.clone())
    }
}

impl<S> fmt::Debug for Reader<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("topic", &self.0.subscription().options.topics)
            .finish_non_exhaustive()
    }
}
