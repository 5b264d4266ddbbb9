//! A received message without its schema, and what it shares with the others of its entry.

use super::acks::whole_entry;
use super::hooks::AckKind;
use super::{Nack, Partition};
use crate::message_id::Context;
use crate::schema::SchemaInfo;
use crate::util::lock;
use crate::{MessageId, Result};
use bytes::Bytes;
use hulse_model::{AckSet, Position};
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::client::{ClusterId, MessageId as AckId};
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// An opened entry, or a message assembled from chunks.
pub(crate) struct Delivery {
    pub partition: Arc<Partition>,
    pub generation: u64,
    pub(super) cluster: ClusterId,
    pub(super) position: Position,
    /// Its place in `Unanswered`.
    pub(super) serial: Option<u64>,
    /// The other entries of a chunked message, starting with its first chunk.
    pub(super) chunks: Vec<Position>,
    /// The first earlier entry that had not been delivered when this one was opened.
    pub(super) gap: Option<Position>,
    /// See `Context::resume_at`.
    pub(super) resume_at: Option<Position>,
    pub metadata: Arc<MessageMetadata>,
    pub redelivery_count: u32,
    /// Set if the consumer's schema needs it and the entry has one.
    pub writer_schema: Option<Result<Arc<SchemaInfo>>>,
    /// Whether its messages are in `Partition::unacked`.
    pub(super) is_tracked: bool,
    pub(super) answers: Answers,
}

/// What the application has done with the messages of an entry.
pub(super) struct Answers {
    /// The messages without an ack or nack.
    missing: AtomicU32,
    /// Whether some have not been received yet.
    is_unpacking: AtomicBool,
    has_nack: AtomicBool,
}

impl Answers {
    pub fn new(batch_size: Option<u32>) -> Answers {
        Answers {
            missing: AtomicU32::new(batch_size.unwrap_or(1)),
            is_unpacking: AtomicBool::new(batch_size.is_some()),
            has_nack: AtomicBool::new(false),
        }
    }
}

impl Delivery {
    /// A message that no broker has delivered.
    pub fn detached(
        partition: Arc<Partition>,
        id: MessageId,
        metadata: MessageMetadata,
        redelivery_count: u32,
    ) -> Arc<Delivery> {
        let delivery = Delivery {
            partition,
            generation: 0,
            cluster: 0,
            position: id.position,
            serial: None,
            chunks: id.first_chunk.into_iter().collect(),
            gap: None,
            resume_at: id.context.resume_at,
            metadata: Arc::new(metadata),
            redelivery_count,
            writer_schema: None,
            is_tracked: false,
            answers: Answers::new(None),
        };
        delivery.share()
    }

    /// Its partition, and the generation in that.
    pub fn source(&self) -> (hulse_model::ConsumerId, u64) {
        (self.partition.id, self.generation)
    }

    pub(super) fn share(self) -> Arc<Delivery> {
        self.partition.deliveries.fetch_add(1, Relaxed);
        Arc::new(self)
    }

    /// Has cumulative acks cover it, with these messages of its batch.
    pub(super) fn add_to_unanswered(&mut self, size: Option<u32>, only: Option<&AckSet>) {
        self.serial = self.partition.with_acks(|acks| {
            (!self.is_stale()).then(|| {
                for chunk in &self.chunks {
                    acks.unanswered.add(*chunk, 0, None);
                }
                acks.unanswered.add(self.position, size.unwrap_or(0), only)
            })
        });
    }

    pub(super) fn id(&self, batch: Option<(u32, u32)>) -> MessageId {
        MessageId {
            position: self.position,
            batch_index: batch.map(|(index, _)| index),
            context: Context {
                batch_size: batch.map_or(0, |(_, size)| size),
                resume_at: self.resume_at,
                origin: Some(self.partition.driver().origin(self.cluster)),
            },
            partition: self.partition.name.partition(),
            first_chunk: self.chunks.first().copied(),
        }
    }

    /// The metadata of an entry that is delivered still encrypted.
    pub fn opaque_metadata(&self) -> Option<&MessageMetadata> {
        Some(&*self.metadata).filter(|it| self.partition.options.gateway.is_opaque(it))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Position> {
        self.chunks.iter().copied().chain([self.position])
    }

    /// Acknowledges the message with this index and batch size, or else all.
    pub(super) fn ack(&self, batch: Option<(u32, u32)>) -> Result<()> {
        let position = self.position;
        let chunks = self.chunks.iter().copied().map(whole_entry);
        let ids = chunks.chain([AckId { position, batch }]);
        self.partition.ack(self.generation, ids)
    }

    /// Has the entry redelivered, once however many of its messages ask for it.
    pub(super) fn redeliver(self: &Arc<Delivery>, delay: Duration) {
        if self.answers.has_nack.swap(true, Relaxed) {
            return;
        }
        let options = &self.partition.options;
        let waits = options.is_shared() && self.metadata.num_messages_in_batch() > 1;
        self.partition.nack(Nack {
            generation: self.generation,
            positions: self.entries().collect(),
            delay,
            batch: match waits {
                true => Arc::downgrade(self),
                false => Weak::new(),
            },
        });
    }

    pub(super) fn nack(self: &Arc<Delivery>) {
        self.redeliver(self.partition.options.nack_delay(self.redelivery_count));
    }

    /// Records that this many messages need no further answer.
    pub(super) fn settle(&self, count: u32) {
        let subtract = |missing: u32| Some(missing.saturating_sub(count));
        let before = self.answers.missing.try_update(SeqCst, SeqCst, subtract);
        if before.is_ok_and(|before| (1..=count).contains(&before)) {
            self.partition.deliveries.fetch_sub(1, SeqCst);
        }
    }

    /// Records that no further message of the batch is received, and how many were left.
    pub(super) fn end_unpacking(&self, left: u32) {
        self.settle(left);
        self.answers.is_unpacking.store(false, SeqCst);
    }

    pub fn is_unpacking(&self) -> bool {
        self.answers.is_unpacking.load(SeqCst)
    }

    pub fn is_settled(&self) -> bool {
        self.answers.missing.load(SeqCst) == 0
    }

    pub(super) fn is_stale(&self) -> bool {
        self.generation != self.partition.generation()
    }

    /// Whether a message that fails now becomes a dead letter.
    pub(super) fn is_last_attempt(&self) -> bool {
        let policy = self.partition.options.dead_letter.as_ref();
        policy.is_some_and(|policy| self.redelivery_count >= policy.max_redeliveries)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if *self.answers.missing.get_mut() > 0 {
            self.partition.deliveries.fetch_sub(1, SeqCst);
        }
    }
}

pub(crate) struct Envelope {
    pub delivery: Arc<Delivery>,
    /// The index in the batch, and the batch's size.
    pub batch: Option<(u32, u32)>,
    pub sequence_id: Option<u64>,
    /// `None` if it says nothing else. A message is moved often, so its size matters.
    metadata: Option<Box<SingleMessageMetadata>>,
    pub payload: Bytes,
    is_answered: AtomicBool,
}

impl Envelope {
    /// For a message that was not batched, `metadata` is taken from the entry's.
    #[inline]
    pub fn new(
        delivery: Arc<Delivery>,
        batch: Option<(u32, u32)>,
        metadata: SingleMessageMetadata,
        payload: Bytes,
    ) -> Envelope {
        let is_plain = metadata.properties.is_empty()
            && metadata.partition_key.is_none()
            && metadata.ordering_key.is_none()
            && metadata.event_time.is_none()
            && !(metadata.null_value() || metadata.null_partition_key());
        Envelope {
            delivery,
            batch,
            sequence_id: metadata.sequence_id,
            metadata: (!is_plain).then(|| Box::new(metadata)),
            payload,
            is_answered: AtomicBool::new(false),
        }
    }

    /// All but the sequence id.
    pub fn metadata(&self) -> &SingleMessageMetadata {
        static EMPTY: LazyLock<SingleMessageMetadata> = LazyLock::new(Default::default);
        self.metadata.as_deref().unwrap_or_else(|| &EMPTY)
    }

    pub fn id(&self) -> MessageId {
        self.delivery.id(self.batch)
    }

    pub fn property(&self, key: &str) -> Option<&str> {
        let mut properties = self.metadata().properties.iter();
        Some(properties.rfind(|pair| pair.key() == key)?.value())
    }

    /// Records that the application receives it now, which starts its ack timeout.
    #[inline]
    pub(super) fn track(&self) {
        if self.delivery.is_tracked {
            self.start_timeout();
        }
        if self.delivery.partition.options.gateway.is_non_durable {
            self.pass();
        }
    }

    /// Lets a non-durable subscription that the broker has lost continue after this message. The
    /// rest of its batch, and the chunked messages that it overtook, must come again.
    fn pass(&self) {
        let delivery = &self.delivery;
        let is_partial = self.batch.is_some_and(|(index, size)| index + 1 < size);
        let next = (delivery.resume_at).or(is_partial.then_some(delivery.position));
        let passed = next.map_or(delivery.position, Position::before);
        delivery.partition.pass(delivery.generation, passed);
    }

    /// Frees what an ack or nack does not need, and returns the size of the rest.
    pub fn shrink(&mut self) -> usize {
        match self.delivery.is_last_attempt() {
            true => self.payload = Bytes::copy_from_slice(&self.payload),
            false => (self.payload, self.metadata) = (Bytes::new(), None),
        }
        let size = self.batch.map_or(1, |(_, size)| size as usize);
        let own = self.metadata.as_ref().map_or(0, |it| it.encoded_len());
        self.payload.len() + own + self.delivery.metadata.encoded_len() / size
    }

    fn start_timeout(&self) {
        let partition = &self.delivery.partition;
        let timeout = partition.options.ack_timeout;
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut unacked = lock(&partition.unacked);
        if !partition.is_revoked(self.delivery.generation) {
            unacked.add(self.ack_id(), deadline, self.delivery.clone());
        }
    }

    /// Whether its last attempt has timed out.
    pub(super) fn is_exhausted(&self) -> bool {
        self.delivery.is_tracked
            && lock(&self.delivery.partition.unacked).is_exhausted(self.ack_id())
    }

    pub fn ack(&self) -> Result<()> {
        self.delivery.ack(self.batch)?;
        self.delivery.settle(self.answer().into());
        self.report(AckKind::Individual);
        Ok(())
    }

    pub fn ack_cumulative(&self) -> Result<()> {
        let (delivery, id) = (&self.delivery, self.ack_id());
        let partition = &delivery.partition;
        partition.ack_cumulative(delivery.generation, id, delivery.serial, delivery.gap)?;
        lock(&partition.unacked).remove_up_to(id);
        if self.batch.is_none_or(|(index, size)| index + 1 == size) {
            delivery.settle(u32::MAX);
        }
        self.report(AckKind::Cumulative);
        Ok(())
    }

    /// Keeps later cumulative acks in transactions from standing for it.
    pub(super) fn leave_unanswered(&self) {
        let chunks = self.delivery.chunks.iter().copied().map(whole_entry);
        self.delivery.partition.with_acks(|acks| {
            let ids = chunks.chain([self.ack_id()]).filter(|_| !self.is_stale());
            ids.for_each(|id| acks.unanswered.remove(id));
        });
    }

    #[inline]
    pub(super) fn report(&self, kind: AckKind) {
        self.delivery.partition.report(|| self.id(), kind);
    }

    pub fn nack(&self) {
        if self.delivery.serial.is_some() {
            self.leave_unanswered();
        }
        self.delivery.nack();
        self.delivery.settle(self.answer().into());
    }

    pub fn nack_at_once(&self) {
        self.delivery.redeliver(Duration::ZERO);
        self.delivery.settle(self.answer().into());
    }

    /// Hands its answer over to a copy that shares no memory with other messages. `None` if it has one.
    pub(super) fn detach(&self) -> Option<Envelope> {
        self.answer().then(|| {
            let mut metadata = self.metadata().clone();
            let payload = match self.delivery.chunks.is_empty() {
                true => Bytes::copy_from_slice(&self.payload),
                false => self.payload.clone(),
            };
            metadata.ordering_key = (metadata.ordering_key.as_deref()).map(Bytes::copy_from_slice);
            Envelope::new(self.delivery.clone(), self.batch, metadata, payload)
        })
    }

    pub(super) fn is_stale(&self) -> bool {
        self.delivery.is_stale()
    }

    pub fn is_revoked(&self) -> bool {
        self.delivery.partition.is_revoked(self.delivery.generation)
    }

    /// Returns whether this is its first answer.
    pub(super) fn answer(&self) -> bool {
        if self.delivery.is_tracked {
            lock(&self.delivery.partition.unacked).remove(self.ack_id());
        }
        // A swap would cost more. Answers that race can only repeat a message or its dead letter.
        let is_first = !self.is_answered.load(Relaxed);
        self.is_answered.store(true, Relaxed);
        is_first
    }

    pub(super) fn ack_id(&self) -> AckId {
        AckId {
            position: self.delivery.position,
            batch: self.batch,
        }
    }
}
