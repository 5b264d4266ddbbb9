//! Routes a producer's messages to partitions, numbers them and collects them in batches.
//!
//! It runs on the sending task, under the producer's lock, and passes finished entries to the
//! driver in the order of their sequence ids.

use super::encoder::Encoder;
use super::options::{Grouping, Options};
use super::receipt::{Outcome, Pending, PendingSend};
use super::router::{RoutedMessage, Router};
use super::{Draft, Registration};
use crate::driver::{DriverHandle, OpenedProducer};
use crate::transaction::Operation;
use crate::util::{lock, random, unix_millis};
use crate::{Batching, Error, KeyHash, Receipt, Result, TransactionId};
use bytes::Bytes;
use hulse_model::TopicName;
use hulse_model::hash::{java_string_hash, murmur3_32};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::client::{EncodedEntry, Numbering};
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

pub(super) struct Batcher {
    batching: Option<Batching>,
    key_hash: KeyHash,
    first_sequence_id: Option<u64>,
    router: Option<Router>,
    sink: Sink,
    partitions: Vec<Partition>,
    /// Selects the partition of messages without a key. It advances with each entry sent there.
    turn: usize,
    /// Whether a batch was opened since the last `flush`.
    needs_flush: bool,
    is_closed: bool,
    /// The messages so far.
    queued: u64,
}

struct Sink {
    encoder: Encoder,
    driver: DriverHandle,
    pending: Arc<Pending>,
    entries: Vec<EncodedEntry>,
}

struct Partition {
    producer: OpenedProducer,
    name: TopicName,
    index: Option<u32>,
    /// That of the last message, and so of all in `batches`.
    transaction: Option<TransactionId>,
    /// Follows the broker's limit at the start of each batch, since another cluster may have a lower one.
    max_batch_bytes: usize,
    next_sequence_id: u64,
    /// That of the last message, and so of all in `batches`.
    numbering: Numbering,
    /// The latest `Registration::sequence_id_shift`, and how much of it `next_sequence_id` includes.
    seen_shift: u64,
    applied_shift: u64,
    /// At most one, unless they are by key.
    batches: Vec<Batch>,
    batch_of_key: HashMap<Vec<u8>, usize>,
    /// The totals of `batches`.
    messages: u32,
    bytes: usize,
    /// The outcome of the last entry sent. Those before it complete first.
    last: Option<Arc<Outcome>>,
}

struct Batch {
    payload: BatchBuilder,
    first_sequence_id: u64,
    last_sequence_id: u64,
    /// The keys that all its messages share.
    keys: Keys,
    send: PendingSend,
}

#[derive(Default)]
struct Keys {
    partition_key: Option<String>,
    is_base64: Option<bool>,
    ordering_key: Option<Bytes>,
}

impl Batcher {
    pub fn new(options: &Options, driver: DriverHandle, pending: Arc<Pending>) -> Result<Batcher> {
        Ok(Batcher {
            batching: options.batching,
            key_hash: options.key_hash,
            first_sequence_id: options.gateway.first_sequence_id,
            router: options.router.clone(),
            sink: Sink {
                encoder: Encoder::new(options)?,
                driver,
                pending,
                entries: Vec::new(),
            },
            partitions: Vec::new(),
            turn: (random() >> 48) as usize,
            needs_flush: false,
            is_closed: false,
            queued: 0,
        })
    }

    pub fn add_partition(&mut self, producer: OpenedProducer, name: TopicName) {
        self.partitions.push(Partition {
            max_batch_bytes: 0,
            next_sequence_id: (self.first_sequence_id)
                .unwrap_or(producer.last_sequence_id.map_or(0, |last| last + 1)),
            numbering: Numbering::Automatic,
            seen_shift: 0,
            applied_shift: 0,
            producer,
            index: name.partition(),
            name,
            transaction: None,
            batches: Vec::new(),
            batch_of_key: HashMap::new(),
            messages: 0,
            bytes: 0,
            last: None,
        });
    }

    pub fn producers(&self) -> impl Iterator<Item = &OpenedProducer> {
        self.partitions.iter().map(|partition| &partition.producer)
    }

    pub fn queued(&self) -> u64 {
        self.queued
    }

    pub fn needs_flush(&self) -> bool {
        self.needs_flush
    }

    /// Queues a message whose encoded size is `size`. On success, `reserved` bytes are returned to
    /// the pending memory with its receipt.
    pub fn push(
        &mut self,
        mut draft: Draft,
        size: usize,
        reserved: usize,
        operation: Option<&Operation>,
    ) -> Result<Receipt> {
        if self.is_closed {
            return Err(Error::closed("producer"));
        }
        let (mut at, is_turn) = self.route(&draft)?;
        let current = &mut self.partitions[at];
        if is_turn && current.messages > 0 && current.bytes + size > current.max_batch_bytes {
            // The message starts the next partition's batch, rather than one of its own here.
            current.flush(&mut self.sink);
            self.turn = self.turn.wrapping_add(1);
            at = self.turn % self.partitions.len();
        }
        let (partition, sink) = (&mut self.partitions[at], &mut self.sink);
        let transaction = operation.map(|it| it.progress().id());
        if partition.transaction != transaction {
            partition.flush(sink);
            partition.transaction = transaction;
        }
        let has_own_id = draft.metadata.sequence_id.is_some() || self.first_sequence_id.is_some();
        partition.update_numbering(sink, has_own_id);
        if let Some(batching) = self.batching.filter(|_| partition.messages == 0) {
            let max_message_size = lock(&partition.producer.registration).max_message_size;
            let limit = sink.encoder.max_batch_bytes(max_message_size);
            partition.max_batch_bytes = limit.min(batching.max_bytes);
        }
        let next = partition.next_sequence_id;
        let sequence_id = *draft.metadata.sequence_id.get_or_insert(next);
        // The broker drops a whole batch as a duplicate if its first message is one.
        let is_new = sequence_id >= next && Some(sequence_id) > partition.producer.last_sequence_id;
        let batching = self
            .batching
            .filter(|_| is_new && draft.can_be_batched() && size <= partition.max_batch_bytes);
        let mut has_sent = batching.is_none() || partition.bytes + size > partition.max_batch_bytes;
        let is_consecutive = batching.is_some_and(|it| it.grouping == Grouping::Consecutive);
        let has_other_key = |it: &Batch| !it.keys.select_same_consumer(&draft.metadata);
        if has_sent || is_consecutive && partition.batches.first().is_some_and(has_other_key) {
            partition.flush(sink);
        }
        let receipt = match batching {
            None => partition.send_alone(sink, draft, reserved, operation)?,
            Some(batching) => {
                let by_key = batching.grouping == Grouping::ByKey;
                let receipt = partition.add_to_batch(sink, by_key, draft, reserved, operation);
                (partition.messages, partition.bytes) =
                    (partition.messages + 1, partition.bytes + size);
                if partition.messages >= batching.max_messages {
                    partition.flush(sink);
                    has_sent = true;
                }
                self.needs_flush = true;
                receipt
            }
        };
        self.queued += 1;
        partition.next_sequence_id = next.max(sequence_id.saturating_add(1));
        self.turn = self.turn.wrapping_add(usize::from(is_turn && has_sent));
        Ok(receipt)
    }

    /// Fixes the partition of a message before `push`, with this `turn`, and returns its name.
    pub fn assign(&self, draft: &mut Draft, turn: usize) -> Result<TopicName> {
        let at = match self.route(draft)? {
            (_, true) => turn % self.partitions.len(),
            (at, false) => at,
        };
        draft.partition = Some(at as u32);
        Ok(self.partitions[at].name.clone())
    }

    /// Returns the partition's place, and whether `turn` selected it.
    fn route(&self, draft: &Draft) -> Result<(usize, bool)> {
        let count = self.partitions.len();
        let chosen = draft.partition.or_else(|| {
            let is_partitioned = |_: &_| self.partitions[0].index.is_some();
            let router = self.router.as_ref().filter(is_partitioned)?;
            Some(router(&RoutedMessage(draft), count as u32))
        });
        Ok(match (chosen, &draft.metadata.partition_key) {
            (Some(index), _) if (index as usize) < count => (index as usize, false),
            (Some(index), _) => {
                let text = format!("there is no partition {index}: the producer has {count}");
                return Err(Error::invalid(text));
            }
            _ if count == 1 => (0, false),
            (None, Some(key)) => {
                let hash = match self.key_hash {
                    KeyHash::JavaString => java_string_hash(key),
                    KeyHash::Murmur3 => murmur3_32(key.as_bytes()),
                };
                (hash as usize % count, false)
            }
            (None, None) => (self.turn % count, true),
        })
    }

    /// Sends all open batches.
    pub fn flush(&mut self) {
        if std::mem::take(&mut self.needs_flush) {
            let current = &self.partitions[self.turn % self.partitions.len()];
            self.turn = self.turn.wrapping_add(usize::from(current.messages > 0));
            for partition in &mut self.partitions {
                partition.flush(&mut self.sink);
            }
        }
    }

    pub fn flush_transaction(&mut self, id: TransactionId) {
        for partition in &mut self.partitions {
            if partition.transaction == Some(id) {
                partition.flush(&mut self.sink);
            }
        }
    }

    /// Sends all open batches if no entry awaits a receipt, which would free memory.
    pub fn flush_if_idle(&mut self) {
        let mut last = self.partitions.iter().filter_map(|it| it.last.as_ref());
        if last.all(|outcome| outcome.is_complete()) {
            self.flush();
        }
    }

    /// Sends all open batches, and returns receipts that complete after all messages so far.
    pub fn last_receipts(&mut self) -> Vec<Receipt> {
        self.flush();
        let last = self.partitions.iter().filter_map(|it| it.last.clone());
        last.map(|outcome| Receipt::new(outcome, None)).collect()
    }

    pub fn close(&mut self) {
        self.is_closed = true;
    }
}

impl Partition {
    /// Call before a message is numbered. A batch has one kind of ids, without a jump.
    #[inline]
    fn update_numbering(&mut self, sink: &mut Sink, has_own_id: bool) {
        let numbering = match has_own_id {
            true => Numbering::ByApplication,
            false => Numbering::Automatic,
        };
        if self.numbering != numbering {
            self.flush(sink);
            self.numbering = numbering;
        }
        if !has_own_id && self.applied_shift < self.seen_shift {
            self.flush(sink);
            self.next_sequence_id += self.seen_shift - self.applied_shift;
            self.applied_shift = self.seen_shift;
        }
    }

    fn send_alone(
        &mut self,
        sink: &mut Sink,
        draft: Draft,
        reserved: usize,
        operation: Option<&Operation>,
    ) -> Result<Receipt> {
        let single = draft.metadata;
        let metadata = MessageMetadata {
            sequence_id: single.sequence_id,
            properties: single.properties,
            partition_key: single.partition_key,
            partition_key_b64_encoded: single.partition_key_b64_encoded,
            ordering_key: single.ordering_key,
            event_time: single.event_time,
            null_value: single.null_value,
            null_partition_key: single.null_partition_key,
            deliver_at_time: (draft.deliver_at).map(|it| it.try_into().unwrap_or(i64::MAX)),
            ..draft.entry.map_or_else(MessageMetadata::default, |it| *it)
        };
        let payload_bytes = draft.payload.len();
        self.encode(sink, metadata, draft.payload)?;
        let outcome = Outcome::new(self.index);
        let mut send = PendingSend::new(&sink.pending, outcome.clone()).part_of(operation);
        send.add_message(payload_bytes, reserved);
        self.send(sink, send);
        Ok(Receipt::new(outcome, None))
    }

    fn add_to_batch(
        &mut self,
        sink: &Sink,
        by_key: bool,
        draft: Draft,
        reserved: usize,
        operation: Option<&Operation>,
    ) -> Receipt {
        let (metadata, count) = (draft.metadata, self.batches.len());
        let key = metadata.partition_key.as_ref().map(String::as_bytes);
        let key = metadata.ordering_key.as_deref().or(key).unwrap_or_default();
        let at = match by_key.then(|| self.batch_of_key.get(key).copied()) {
            None => 0,
            Some(Some(at)) => at,
            Some(None) => *self.batch_of_key.entry(key.to_vec()).or_insert(count),
        };
        if at == count {
            self.batches.push(Batch {
                payload: BatchBuilder::new(),
                first_sequence_id: metadata.sequence_id(),
                last_sequence_id: 0,
                keys: Keys::of(&metadata),
                send: PendingSend::new(&sink.pending, Outcome::new(self.index)).part_of(operation),
            });
        }
        let batch = &mut self.batches[at];
        let receipt = Receipt::new(batch.send.outcome.clone(), Some(batch.payload.count()));
        batch.keys.keep_shared_with(&metadata);
        batch.last_sequence_id = metadata.sequence_id();
        batch.send.add_message(draft.payload.len(), reserved);
        batch.payload.push(metadata, &draft.payload);
        receipt
    }

    fn flush(&mut self, sink: &mut Sink) {
        if self.batches.is_empty() {
            return;
        }
        let mut batches = std::mem::take(&mut self.batches);
        // Deduplication needs rising sequence ids, but those of different keys interleave. As in
        // the Java client, each batch then counts as its last message.
        let is_interleaved = batches.len() > 1;
        batches.sort_unstable_by_key(|batch| batch.last_sequence_id);
        for batch in batches.drain(..) {
            let metadata = MessageMetadata {
                sequence_id: Some(match is_interleaved {
                    true => batch.last_sequence_id,
                    false => batch.first_sequence_id,
                }),
                highest_sequence_id: Some(batch.last_sequence_id),
                num_messages_in_batch: Some(batch.payload.count().cast_signed()),
                partition_key: batch.keys.partition_key,
                partition_key_b64_encoded: batch.keys.is_base64,
                ordering_key: batch.keys.ordering_key,
                ..MessageMetadata::default()
            };
            match self.encode(sink, metadata, batch.payload.finish()) {
                Ok(()) => self.send(sink, batch.send),
                Err(error) => batch.send.complete(Err(error)),
            }
        }
        self.batches = batches;
        self.batch_of_key.clear();
        (self.messages, self.bytes) = (0, 0);
    }

    /// Fills `sink.entries`.
    fn encode(
        &mut self,
        sink: &mut Sink,
        mut metadata: MessageMetadata,
        payload: Bytes,
    ) -> Result<()> {
        let Registration {
            max_message_size,
            schema_version,
            sequence_id_shift,
        } = lock(&self.producer.registration).clone();
        self.seen_shift = sequence_id_shift;
        let limit = sink.encoder.max_batch_bytes(max_message_size);
        self.max_batch_bytes = self.max_batch_bytes.min(limit);
        metadata.producer_name = Some(self.producer.name.clone());
        metadata.publish_time = Some(unix_millis(SystemTime::now()));
        metadata.schema_version = schema_version;
        metadata.txnid_most_bits = self.transaction.map(TransactionId::coordinator);
        metadata.txnid_least_bits = self.transaction.map(TransactionId::sequence);
        sink.entries.clear();
        (sink.encoder).encode(metadata, payload, max_message_size, &mut sink.entries)
    }

    /// Sends `sink.entries`. The last one completes `send`.
    fn send(&mut self, sink: &mut Sink, send: PendingSend) {
        for entry in &mut sink.entries {
            entry.numbering = self.numbering;
        }
        let Some(last) = sink.entries.pop() else {
            return;
        };
        for chunk in sink.entries.drain(..) {
            sink.driver
                .send(self.producer.id, chunk, send.earlier_chunk());
        }
        self.last = Some(send.outcome.clone());
        sink.driver.send(self.producer.id, last, send);
    }
}

impl Keys {
    fn of(metadata: &SingleMessageMetadata) -> Keys {
        Keys {
            partition_key: metadata.partition_key.clone(),
            is_base64: metadata.partition_key_b64_encoded,
            ordering_key: metadata.ordering_key.clone(),
        }
    }

    /// Whether a Key_Shared subscription must treat a message as it does those with these keys.
    fn select_same_consumer(&self, metadata: &SingleMessageMetadata) -> bool {
        self.ordering_key == metadata.ordering_key
            && (self.ordering_key.is_some()
                || (&self.partition_key, self.is_base64)
                    == (&metadata.partition_key, metadata.partition_key_b64_encoded))
    }

    fn keep_shared_with(&mut self, metadata: &SingleMessageMetadata) {
        if self.partition_key != metadata.partition_key {
            (self.partition_key, self.is_base64) = (None, None);
        }
        if self.ordering_key != metadata.ordering_key {
            self.ordering_key = None;
        }
    }
}
