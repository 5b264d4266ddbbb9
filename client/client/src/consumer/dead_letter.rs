//! Dead-letter and retry topics. The properties are those of the Java client.

use super::assembly::Original;
use super::budget::{Charge, Use};
use super::unpack::take_single;
use super::{Delivery, Envelope, Options, Queue};
use crate::channel::{self, Receiver};
use crate::client::parse_topic;
use crate::producer::Draft;
use crate::util::{lock, set_property, unix_millis};
use crate::{Client, Error, ErrorKind, KeyReader, Producer, Receipt, Result};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::client::ClusterId;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Mutex, oneshot};

/// Dead letters that are published together.
const GROUP_MAX: usize = 1000;

/// The memory that a waiting dead letter takes besides its payload and metadata.
const LETTER_OVERHEAD: usize = 1024;

/// Open producers, one for each topic and schema version. Beyond it all are closed.
const PRODUCERS_MAX: usize = 256;

/// The property that counts the calls of `retry_later` for a message.
const RETRIES: &str = "RECONSUMETIMES";

/// Moves a message that fails too often to a dead-letter topic, and acknowledges it once it is
/// stored there. It keeps its payload, key, properties and schema, and gains the properties
/// `REAL_TOPIC` and `ORIGIN_MESSAGE_ID`.
///
/// It needs a Shared or Key_Shared subscription. A topic without a subscription keeps no messages unless it has retention; see
/// [`DeadLetter::initial_subscription`].
///
/// `flush` and `close` wait for the messages on their way. One that cannot be moved is redelivered,
/// and they report it.
///
/// | Policy | Dead-letter topic | Java's default |
/// | --- | --- | --- |
/// | Default | `TOPIC-SUBSCRIPTION-DLQ` | For a topic without partitions |
/// | [`per_partition`](DeadLetter::per_partition) | `TOPIC-partition-0-SUBSCRIPTION-DLQ` | For a partitioned topic |
/// | [`with_retry_topic`](DeadLetter::with_retry_topic) | `TOPIC-SUBSCRIPTION-DLQ` of the first topic | The same |
///
/// - The broker counts redeliveries per batch, so a message can reach the limit through the nacks
///   of its neighbours. The consumer's own requests for [chunks](crate::reference::chunks) and
///   [dropped entries](crate::reference::memory) can use up attempts too, so that a message moves
///   at its first failure.
/// - Apache Pulsar starts the count again when the subscription's last consumer leaves, and when
///   another message of the batch is acknowledged after the redelivery.
/// - A message whose last attempt times out moves when it next reaches that consumer, so each other
///   consumer may try it once more.
/// - A message that cannot be decrypted or decompressed moves only with
///   [`OnUnreadable::DeadLetter`](crate::OnUnreadable::DeadLetter).
#[derive(Clone)]
#[must_use]
pub struct DeadLetter {
    pub(super) max_redeliveries: u32,
    topic: Option<String>,
    is_per_partition: bool,
    has_retry_topic: bool,
    retry_topic: Option<String>,
    initial_subscription: Option<String>,
    encryption: Option<(Arc<dyn KeyReader>, Vec<String>)>,
}

impl DeadLetter {
    /// The application receives a message once, and again after each of this many nacks, ack
    /// timeouts or calls of [`retry_later`](crate::Consumer::retry_later). The next one makes it a
    /// dead letter. A message that the application has not failed never becomes one.
    pub fn after(max_redeliveries: u32) -> DeadLetter {
        DeadLetter {
            max_redeliveries,
            topic: None,
            is_per_partition: false,
            has_retry_topic: false,
            retry_topic: None,
            initial_subscription: None,
            encryption: None,
        }
    }

    /// The dead-letter topic. Default: `TOPIC-SUBSCRIPTION-DLQ`, for all partitions of the topic.
    pub fn topic(mut self, topic: impl Into<String>) -> DeadLetter {
        self.topic = Some(topic.into());
        self
    }

    /// Gives each partition a dead-letter topic, `TOPIC-partition-0-SUBSCRIPTION-DLQ`, as the Java
    /// client does without a retry topic. It excludes [`DeadLetter::topic`] and a retry topic.
    pub fn per_partition(mut self) -> DeadLetter {
        self.is_per_partition = true;
        self
    }

    /// A subscription to create on the dead-letter topic before the first message.
    pub fn initial_subscription(mut self, name: impl Into<String>) -> DeadLetter {
        self.initial_subscription = Some(name.into());
        self
    }

    /// Enables [`retry_later`](crate::Consumer::retry_later). The consumer also subscribes to
    /// `TOPIC-SUBSCRIPTION-RETRY`. Both default names then use its first topic, so a consumer
    /// with only a pattern must name both.
    pub fn with_retry_topic(mut self) -> DeadLetter {
        self.has_retry_topic = true;
        self
    }

    /// Like [`DeadLetter::with_retry_topic`], with another name.
    pub fn retry_topic(mut self, topic: impl Into<String>) -> DeadLetter {
        self.retry_topic = Some(topic.into());
        self.with_retry_topic()
    }

    /// Encrypts the moved messages as [`encryption`](crate::ProducerBuilder::encryption) does. A
    /// consumer that decrypts requires it.
    pub fn encryption(
        mut self,
        keys: impl KeyReader + 'static,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> DeadLetter {
        let names = names.into_iter().map(Into::into).collect();
        self.encryption = Some((Arc::new(keys), names));
        self
    }
}

impl fmt::Debug for DeadLetter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetter")
            .field("max_redeliveries", &self.max_redeliveries)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}

/// Takes the messages that become dead letters. They count against the budget until they are
/// stored, and receiving waits while they hold too much of it.
#[derive(Clone)]
pub(crate) struct Mailbox {
    queue: Arc<Queue>,
    letters: UnboundedSender<Letter>,
}

pub(crate) enum Letter {
    Message {
        message: Envelope,
        /// The entries to copy, if the message is unreadable.
        originals: Vec<Original>,
        _charge: Charge,
    },
    /// Dropped after the messages before it.
    Flush(#[expect(dead_code, reason = "held for its drop")] oneshot::Sender<()>),
}

impl Mailbox {
    pub fn new(queue: Arc<Queue>) -> (Mailbox, Receiver<Letter>) {
        let (letters, receiver) = channel::unbounded();
        (Mailbox { queue, letters }, receiver)
    }

    /// Does nothing if the message has been answered.
    pub(super) fn send(&self, message: &Envelope) {
        if let Some(message) = message.detach() {
            self.post(message, Vec::new());
        }
    }

    /// Moves the entries of a message as they have arrived.
    pub(super) fn send_unreadable(&self, delivery: &Arc<Delivery>, originals: Vec<Original>) {
        let metadata = SingleMessageMetadata::default();
        self.post(
            Envelope::new(delivery.clone(), None, metadata, Bytes::new()),
            originals,
        );
    }

    fn post(&self, message: Envelope, originals: Vec<Original>) {
        let entries = originals
            .iter()
            .map(|entry| entry.payload.len() + entry.metadata.encoded_len());
        let size =
            message.payload.len() + message.metadata().encoded_len() + entries.sum::<usize>();
        // The producer makes a copy.
        let bytes = (2 * size + LETTER_OVERHEAD) as u64;
        let letter = Letter::Message {
            message,
            originals,
            _charge: self.queue.budget.charge(Use::DeadLetters, bytes),
        };
        // The receiver is gone only once the consumer is closed.
        let _ = self.letters.send(letter);
    }

    /// Waits until each dead letter so far has been stored and acknowledged, or has failed.
    pub(super) async fn flush(&self) {
        let (flushed, result) = oneshot::channel();
        let _ = self.letters.send(Letter::Flush(flushed));
        let _ = result.await;
    }
}

/// Publishes a consumer's dead letters and retries.
pub(super) struct DeadLetters {
    client: Client,
    subscription: String,
    /// `retry_topic` is set if and only if retries are enabled.
    policy: DeadLetter,
    producers: Mutex<HashMap<ProducerKey, Producer>>,
    /// The first error since the last flush.
    failure: std::sync::Mutex<Option<Error>>,
}

#[derive(PartialEq, Eq, Hash)]
struct ProducerKey {
    destination: String,
    source: String,
    /// The schema version, with the cluster that has numbered it.
    schema: Option<(ClusterId, Bytes)>,
    /// Whether its payloads are encrypted already.
    is_encrypted: bool,
}

impl DeadLetters {
    pub fn new(client: &Client, options: &Options) -> Result<Option<DeadLetters>> {
        let Some(mut policy) = options.dead_letter.clone() else {
            return Ok(None);
        };
        if options.keys.is_some() && policy.encryption.is_none() {
            let text = "a consumer that decrypts needs DeadLetter::encryption, or it would \
                        publish the plain text";
            return Err(Error::invalid(text));
        }
        if policy.is_per_partition && (policy.has_retry_topic || policy.topic.is_some()) {
            let text = "DeadLetter::per_partition excludes a named topic and a retry topic";
            return Err(Error::invalid(text));
        }
        if policy.has_retry_topic {
            let name = |suffix| {
                let text = "a pattern consumer must name its retry and dead-letter topics";
                let topic = options.topics.first().ok_or_else(|| Error::invalid(text))?;
                let (topic, subscription) = (parse_topic(topic)?, &options.subscription);
                Ok::<_, Error>(format!("{}-{subscription}-{suffix}", topic.base()))
            };
            policy.topic = Some(policy.topic.map_or_else(|| name("DLQ"), Ok)?);
            policy.retry_topic = Some(policy.retry_topic.map_or_else(|| name("RETRY"), Ok)?);
        }
        for topic in [&mut policy.topic, &mut policy.retry_topic] {
            let name = topic.as_deref().map(parse_topic).transpose()?;
            *topic = name.map(|name| name.to_string());
        }
        Ok(Some(DeadLetters {
            client: client.clone(),
            subscription: options.subscription.clone(),
            policy,
            producers: Mutex::default(),
            failure: Default::default(),
        }))
    }

    pub fn retry_topic(&self) -> Option<&str> {
        self.policy.retry_topic.as_deref()
    }

    /// A pattern must not match such a topic, or dead letters would come back.
    pub fn is_dead_letter_topic(&self, topic: &str) -> bool {
        match &self.policy.topic {
            Some(name) => name == topic,
            None => topic.ends_with(&format!("-{}-DLQ", self.subscription)),
        }
    }

    /// Moves the messages of a `Mailbox`. One that cannot be moved is redelivered.
    pub async fn run(&self, queue: &Queue, letters: &mut Receiver<Letter>) {
        let mut group = Vec::new();
        while letters.recv_many(&mut group, GROUP_MAX).await > 0 {
            let mut receipts: Vec<(&Envelope, Result<Vec<Receipt>>)> = Vec::new();
            for letter in &group {
                let Letter::Message {
                    message, originals, ..
                } = letter
                else {
                    continue;
                };
                // It comes again, and its schema version may be that of another cluster.
                if message.is_revoked() {
                    continue;
                }
                let receipt = match receipts.last() {
                    // Each attempt could take the whole operation timeout.
                    Some((_, Err(error))) if error.is_retryable() => Err(error.clone()),
                    _ => self.publish_dead_letter(message, originals).await,
                };
                receipts.push((message, receipt));
            }
            for (message, receipt) in receipts {
                let stored = async { try_join_all(receipt?).await }.await;
                queue.counters.dead_letters.add(stored.is_ok().into());
                if let Err(error) = stored.and_then(|_| message.ack()) {
                    let (id, topic) = (message.id(), &message.delivery.partition.name);
                    tracing::warn!("the dead letter {id} of {topic} will be redelivered: {error}");
                    message.nack();
                    lock(&self.failure).get_or_insert(error);
                    queue.note_failure();
                }
            }
            group.clear();
            queue.changed.notify_waiters();
        }
    }

    async fn publish_dead_letter(
        &self,
        message: &Envelope,
        originals: &[Original],
    ) -> Result<Vec<Receipt>> {
        if originals.is_empty() {
            return Ok(vec![
                self.publish(message, self.draft(message), None).await?,
            ]);
        }
        let mut receipts = Vec::new();
        for original in originals {
            let mut entry = original.metadata.clone();
            let metadata = take_single(&mut entry);
            let draft = self.copy(message, metadata, Some(&entry), original.payload.clone());
            receipts.push(self.publish(message, draft, None).await?);
        }
        Ok(receipts)
    }

    /// Fails if a dead letter could not be moved since the last call.
    pub fn check(&self) -> Result<()> {
        lock(&self.failure).take().map_or(Ok(()), |error| {
            let text = format!("a dead letter could not be moved: {error}");
            Err(Error::new(error.kind(), text))
        })
    }

    pub async fn retry_later(
        &self,
        queue: &Queue,
        message: &Envelope,
        delay: Duration,
    ) -> Result<()> {
        let retry_topic = self.retry_topic().ok_or_else(no_retry_topic)?;
        let earlier = message.property(RETRIES).and_then(|it| it.parse().ok());
        let retries = earlier.unwrap_or(0_u32).saturating_add(1);
        let mut draft = self.draft(message);
        for (key, value) in [
            (RETRIES, retries.to_string()),
            ("DELAY_TIME", delay.as_millis().to_string()),
        ] {
            set_property(&mut draft.metadata.properties, key.to_owned(), value);
        }
        let topic = (retries <= self.policy.max_redeliveries).then_some(retry_topic);
        let due = SystemTime::now().checked_add(delay);
        draft.deliver_at = topic.map(|_| due.map_or(u64::MAX, unix_millis));
        self.publish(message, draft, topic).await?.await?;
        queue.counters.dead_letters.add(topic.is_none().into());
        message.ack()
    }

    fn draft(&self, message: &Envelope) -> Draft {
        let entry = message.delivery.opaque_metadata();
        self.copy(
            message,
            message.metadata().clone(),
            entry,
            message.payload.clone(),
        )
    }

    /// With `entry`, the payload is that of a whole entry, which this metadata describes.
    fn copy(
        &self,
        message: &Envelope,
        mut metadata: SingleMessageMetadata,
        entry: Option<&MessageMetadata>,
        payload: Bytes,
    ) -> Draft {
        metadata.sequence_id = None;
        let source = &message.delivery.partition.name;
        let is_retry = self.retry_topic() == Some(source.base());
        for (key, value) in [
            ("REAL_TOPIC", source.base().to_owned()),
            ("REAL_SUBSCRIPTION", self.subscription.clone()),
            ("ORIGIN_MESSAGE_ID", message.id().to_string()),
            // The value of Java's `SYSTEM_PROPERTY_ORIGIN_MESSAGE_ID`, which applications read.
            ("ORIGIN_MESSAGE_IDY_TIME", message.id().to_string()),
        ] {
            let has_key = metadata.properties.iter().any(|pair| pair.key() == key);
            if !is_retry || !has_key {
                set_property(&mut metadata.properties, key.to_owned(), value);
            }
        }
        // A copy must not reach a cluster that the message was kept from.
        let clusters = &message.delivery.metadata.replicate_to;
        let is_limited =
            !clusters.is_empty() && message.delivery.metadata.replicated_from.is_none();
        let entry = (entry.is_some() || is_limited).then(|| MessageMetadata {
            highest_sequence_id: None,
            replicated_from: None,
            replicate_to: if is_limited {
                clusters.clone()
            } else {
                Vec::new()
            },
            ..entry.cloned().unwrap_or_default()
        });
        Draft {
            metadata,
            entry: entry.map(Box::new),
            ..Draft::new(payload)
        }
    }

    /// Publishes to the retry topic if it is given, and otherwise to the dead-letter topic.
    async fn publish(
        &self,
        message: &Envelope,
        draft: Draft,
        retry_topic: Option<&str>,
    ) -> Result<Receipt> {
        let partition = &message.delivery.partition;
        let source = partition.name.base();
        let topic = retry_topic.or(self.policy.topic.as_deref());
        let default = || match self.policy.is_per_partition {
            true => format!("{}-{}-DLQ", partition.name, self.subscription),
            false => format!("{source}-{}-DLQ", self.subscription),
        };
        let topic = topic.map_or_else(default, str::to_owned);
        let version = message.delivery.metadata.schema_version.clone();
        let version = version.filter(|version| !version.is_empty());
        let key = ProducerKey {
            destination: topic,
            source: source.to_owned(),
            schema: version.map(|version| (message.delivery.cluster, version)),
            is_encrypted: (draft.entry.as_ref())
                .is_some_and(|entry| !entry.encryption_keys.is_empty()),
        };
        let mut producers = self.producers.lock().await;
        if let Some(producer) = producers.get(&key).filter(|it| !it.has_failed()).cloned() {
            drop(producers);
            return enqueue(&producer, message, draft).await;
        }
        let mut builder = self
            .client
            .producer(&key.destination)
            .batching(None)
            .chunking(true);
        if !key.is_encrypted {
            builder.options.encryption = self.policy.encryption.clone();
        }
        builder.options.gateway.is_encrypted = key.is_encrypted;
        builder.options.is_internal = true;
        if retry_topic.is_none() {
            builder.options.initial_subscription = self.policy.initial_subscription.clone();
        }
        if let Some((_, version)) = &key.schema {
            builder.options.wire_schema = match self
                .client
                .schema_at(Some(partition.id), source, Some(version))
                .await
            {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                schema => Some(schema?),
            };
        }
        let producer = builder.create().await?;
        if producers.len() >= PRODUCERS_MAX {
            producers.clear();
        }
        producers.insert(key, producer.clone());
        drop(producers);
        enqueue(&producer, message, draft).await
    }

    /// Producers that are in use by then close in the background.
    pub async fn close(&self) {
        let Ok(producers) = self
            .producers
            .try_lock()
            .map(|mut it| std::mem::take(&mut *it))
        else {
            return;
        };
        // The errors are ignored, because each failed send was already returned to its caller.
        join_all(producers.values().map(Producer::close)).await;
    }
}

/// Keeps the copied chunks of a message on one partition. Without a key they would go to all in turn.
async fn enqueue(producer: &Producer, message: &Envelope, mut draft: Draft) -> Result<Receipt> {
    let is_chunk = draft.entry.as_ref().is_some_and(|it| it.chunk_id.is_some());
    if is_chunk && draft.metadata.partition_key.is_none() {
        draft.partition = Some(message.delivery.position.entry as u32 % producer.partitions());
    }
    producer.enqueue(draft).await
}

pub(super) fn no_retry_topic() -> Error {
    Error::invalid("retry_later needs DeadLetter::with_retry_topic")
}
