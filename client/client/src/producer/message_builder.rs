//! Builds a message and queues it.

use super::hooks::Observer;
use super::supervisor::Shared;
use super::{Draft, Receipt, enqueue, try_enqueue};
use crate::transaction::Operation;
use crate::util::{lock, set_property, unix_millis};
use crate::{Error, MessageId, Result, Transaction};
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// What the Java client's `disableReplication` puts in place of the clusters.
const LOCAL_CLUSTER: &str = "__local__";

/// A message that is not yet queued; see [`Producer::message`](crate::Producer::message).
#[must_use]
pub struct MessageBuilder<'a> {
    producer: &'a Arc<Shared>,
    draft: Draft,
    error: Option<Error>,
    is_key_in_value: bool,
    transaction: Option<Transaction>,
}

impl<'a> MessageBuilder<'a> {
    #[inline]
    pub(super) fn new(
        producer: &'a Arc<Shared>,
        (draft, error): (Draft, Option<Error>),
        is_key_in_value: bool,
    ) -> MessageBuilder<'a> {
        MessageBuilder {
            producer,
            draft,
            error,
            is_key_in_value,
            transaction: None,
        }
    }

    /// The partition key. It selects the partition, and identifies the message for compaction.
    /// With a schema that [takes it from the value](crate::Schema::uses_key), it is an error.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.draft.set_key(key.into());
        self.check_key()
    }

    /// Like [`MessageBuilder::key`], for any bytes: Java's `keyBytes`. The message has them in base64, which
    /// is also what selects the partition and what a table view is keyed by.
    pub fn key_bytes(mut self, key: impl AsRef<[u8]>) -> Self {
        self.draft.set_key_bytes(key.as_ref());
        self.check_key()
    }

    fn check_key(mut self) -> Self {
        if self.is_key_in_value {
            let text = "the schema takes the message's key from its value";
            self.error = Some(Error::invalid(text));
        }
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

    /// Replicates it only to these of the topic's clusters; without any, to none. The broker ignores
    /// other names. It is not batched.
    pub fn replicate_to(mut self, clusters: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut clusters = Vec::from_iter(clusters.into_iter().map(Into::into));
        clusters.extend(clusters.is_empty().then(|| LOCAL_CLUSTER.to_owned()));
        self.draft.entry.get_or_insert_default().replicate_to = clusters;
        self
    }

    /// Keeps it in the cluster that it is published in. It is not batched.
    pub fn disable_replication(self) -> Self {
        self.replicate_to([LOCAL_CLUSTER])
    }

    /// Its sequence id, below 2^63. A topic that deduplicates drops it unless the id is above all
    /// earlier ones from this producer name on its partition. By default messages are numbered
    /// consecutively, and go on above the ids that a broker has from another process of this name.
    /// An id of its own is never raised, also in [another cluster](crate::Failover).
    pub fn sequence_id(mut self, sequence_id: u64) -> Self {
        if i64::try_from(sequence_id).is_err() {
            self.error = Some(Error::invalid("a sequence id must be below 2^63"));
        }
        self.draft.metadata.sequence_id = Some(sequence_id);
        self
    }

    /// The partition to send it to, below [`Producer::partitions`](crate::Producer::partitions), whatever its key and router.
    pub fn partition(mut self, index: u32) -> Self {
        self.draft.partition = Some(index);
        self
    }

    /// Makes it part of a transaction, which cannot be committed if the message fails or the future
    /// of [`enqueue`](MessageBuilder::enqueue) is dropped, even before the first poll. It also fails if a
    /// reconnect may have stored it twice. A transaction's messages without a key share one partition.
    pub fn transaction(mut self, transaction: &Transaction) -> Self {
        self.transaction = Some(transaction.clone());
        self
    }

    /// Waits for room among the pending messages, and queues this one. Cancel safe: if the call is
    /// dropped or fails, the message is not sent.
    pub fn enqueue(mut self) -> impl Future<Output = Result<Receipt>> + use<'a> {
        let part = self.join_transaction();
        async move {
            // Boxed, so that the future of a plain message stays small.
            match part.is_some() || self.producer.is_observed {
                true => Box::pin(self.enqueue_observed(part)).await,
                false => {
                    self.error.map_or(Ok(()), Err)?;
                    enqueue(self.producer, self.draft, None).await
                }
            }
        }
    }

    /// Queues the message and waits until it is stored. If the call is dropped, the message may
    /// still be sent.
    pub fn send(self) -> impl Future<Output = Result<MessageId>> + use<'a> {
        let queued = self.enqueue();
        async move { queued.await?.await }
    }

    /// Queues the message if there is room among the pending ones, and otherwise fails with
    /// [`QueueFull`](crate::ErrorKind::QueueFull). It never waits, so it works outside a task. With a
    /// transaction, which must wait for its coordinator, it is an error.
    pub fn try_send(mut self) -> Result<Receipt> {
        if let Some((_, operation)) = self.join_transaction() {
            let result = Err(Error::invalid(
                "a message of a transaction needs enqueue or send",
            ));
            operation?.finish(&result);
            return result;
        }
        self.error.map_or(Ok(()), Err)?;
        let observer = Observer::start(self.producer, &mut self.draft);
        Observer::attach(observer, try_enqueue(self.producer, self.draft))
    }

    fn join_transaction(&mut self) -> Option<(Transaction, Result<Operation>)> {
        let transaction = self.transaction.take()?;
        let operation = transaction.start();
        Some((transaction, operation))
    }

    async fn enqueue_observed(
        mut self,
        part: Option<(Transaction, Result<Operation>)>,
    ) -> Result<Receipt> {
        let part = part
            .map(|(it, operation)| Ok((it, operation?)))
            .transpose()?;
        let observer =
            (self.error.is_none()).then(|| Observer::start(self.producer, &mut self.draft));
        let queued = async {
            self.error.map_or(Ok(()), Err)?;
            if let Some((transaction, operation)) = &part {
                operation.add_producer(self.producer);
                operation.check()?;
                let topic =
                    lock(&self.producer.batcher).assign(&mut self.draft, transaction.turn())?;
                transaction.add(topic, None).await?;
            }
            enqueue(self.producer, self.draft, part.as_ref().map(|(_, it)| it)).await
        };
        let result = Observer::attach(observer.flatten(), queued.await);
        part.into_iter().for_each(|(_, it)| it.finish(&result));
        result
    }
}

impl fmt::Debug for MessageBuilder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageBuilder").finish_non_exhaustive()
    }
}
