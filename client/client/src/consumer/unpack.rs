//! Turns queued entries into messages, on the task that receives them: decrypt, assemble chunks,
//! decompress, and split the batch.

use super::acks::whole_entry;
use super::assembly::Original;
use super::budget::{Charge, Use};
use super::chunks::{Chunk, Chunks};
use super::dead_letter::Mailbox;
use super::envelope::{Answers, Delivery};
use super::writer_schemas::WriterSchemas;
use super::{Entry, Envelope, OnUnreadable, Options, Partition, Queue};
use crate::encryption::Decryptor;
use crate::schema::SchemaInfo;
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use hulse_model::{AckSet, ConsumerId, Position};
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::client::Received;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata, SingleMessageMetadata};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// How long an evicted message waits for the acks of those before it, which would come again too.
const EVICTED_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Unpacker {
    queue: Arc<Queue>,
    options: Arc<Options>,
    /// Unpacked by `take_batch`, and not yet returned.
    ready: VecDeque<Result<Envelope>>,
    ready_charge: Charge,
    batch: Option<OpenBatch>,
    /// The next entry, while its writer schema is being fetched.
    waiting: Option<Entry>,
    pub(super) chunks: Chunks,
    /// Only of ordered subscriptions and readers.
    skipped: BTreeMap<ConsumerId, Skipped>,
    decryptor: Option<Decryptor>,
    writer_schemas: Option<WriterSchemas>,
    dead_letters: Mailbox,
    /// The entries of the latest message, if they become a dead letter should it be unreadable.
    originals: Vec<Original>,
    /// The messages that were returned, and their bytes.
    received: (u64, u64),
}

/// The first message that a generation of a partition could not deliver.
struct Skipped {
    generation: u64,
    position: Position,
    /// Whether nothing more is delivered before the redelivery.
    is_blocking: bool,
}

struct OpenBatch {
    delivery: Arc<Delivery>,
    messages: BatchIter,
    next_index: u32,
    size: u32,
    /// How many were returned.
    returned: u32,
    /// The indexes that are not yet acknowledged; `None` means all.
    ack_set: Option<AckSet>,
    skip: u32,
    _charge: Charge,
}

impl Unpacker {
    pub fn new(
        queue: Arc<Queue>,
        options: Arc<Options>,
        writer_schemas: Option<WriterSchemas>,
        dead_letters: Mailbox,
    ) -> Unpacker {
        Unpacker {
            decryptor: options.keys.clone().map(Decryptor::new),
            ready: VecDeque::new(),
            ready_charge: queue.budget.charge(Use::Unpacked, 0),
            batch: None,
            waiting: None,
            chunks: Chunks::new(queue.clone()),
            skipped: BTreeMap::new(),
            queue,
            options,
            writer_schemas,
            dead_letters,
            originals: Vec::new(),
            received: (0, 0),
        }
    }

    /// The next message, if one is prefetched.
    #[inline]
    pub fn take(&mut self) -> Option<Result<Envelope>> {
        // An envelope is large, and each move of it shows in the time per message.
        let message = self.next();
        if let Some(Ok(message)) = &message {
            self.count(message);
        }
        message
    }

    #[inline]
    fn count(&mut self, message: &Envelope) {
        self.received.0 += 1;
        self.received.1 += message.payload.len() as u64;
    }

    pub fn received(&self) -> (u64, u64) {
        self.received
    }

    fn next(&mut self) -> Option<Result<Envelope>> {
        if let Some(error) = self.queue.end_error() {
            return Some(Err(error.clone()));
        }
        while let Some(message) = self.ready.pop_front() {
            (self.ready_charge).set(self.ready_charge.bytes().saturating_sub(size(&message)));
            if !message.as_ref().is_ok_and(Envelope::is_stale) {
                return Some(message);
            }
        }
        self.unpack()
    }

    /// Returns `count` messages, or fewer if an error follows them, they fill half of the budget or
    /// `is_due` is set. Otherwise it keeps them for the next call.
    pub fn take_batch(&mut self, count: usize, is_due: bool) -> Option<Result<Vec<Envelope>>> {
        if let Some(error) = self.queue.end_error() {
            return Some(Err(error.clone()));
        }
        self.remove_stale();
        let has_error = |ready: &VecDeque<Result<_>>| ready.back().is_some_and(Result::is_err);
        let (mut bytes, limit) = (self.ready_charge.bytes(), self.queue.budget.limit() / 2);
        while self.ready.len() < count && bytes <= limit && !has_error(&self.ready) {
            match self.unpack() {
                Some(message) => {
                    bytes += size(&message);
                    self.ready.push_back(message);
                }
                None if is_due => break,
                None => {
                    self.ready_charge.set(bytes);
                    return None;
                }
            }
        }
        let messages = self.ready.iter().take(count).take_while(|it| it.is_ok());
        // An error is returned alone, once it is first.
        let length = messages.count().max(1).min(self.ready.len());
        let messages: Result<Vec<_>> = self.ready.drain(..length).collect();
        messages.iter().flatten().for_each(|it| self.count(it));
        self.ready_charge.set(self.ready.iter().map(size).sum());
        Some(messages)
    }

    pub fn remove_stale(&mut self) {
        let count = self.ready.len();
        (self.ready).retain(|message| !message.as_ref().is_ok_and(Envelope::is_stale));
        if self.ready.len() < count {
            self.ready_charge.set(self.ready.iter().map(size).sum());
        }
        self.batch.take_if(|batch| batch.delivery.is_stale());
    }

    /// Whether every opened entry has been returned completely.
    pub fn is_between_entries(&self) -> bool {
        self.ready.is_empty() && self.batch.is_none()
    }

    fn unpack(&mut self) -> Option<Result<Envelope>> {
        while self.queue.budget.has_room_for_dead_letters() {
            let message = match &mut self.batch {
                Some(batch) => {
                    let message = batch.next_message();
                    if matches!(message, Some(Ok(_))) && batch.next_index < batch.size {
                        message
                    } else {
                        let delivery = self.batch.take()?.delivery.clone();
                        message.and_then(|last| self.readable(&delivery, last))
                    }
                }
                None => {
                    let entry = self.waiting.take().or_else(|| self.next_entry())?;
                    if entry.is_stale() {
                        continue;
                    }
                    let Poll::Ready(writer_schema) = self.writer_schema(&entry) else {
                        self.waiting = Some(entry);
                        return None;
                    };
                    self.open(entry, writer_schema)
                }
            };
            let has_timeout = self.options.ack_timeout.is_some();
            match &message {
                Some(Ok(it)) if has_timeout && it.is_exhausted() => self.dead_letters.send(it),
                Some(_) => return message,
                None => {}
            }
        }
        None
    }

    fn next_entry(&self) -> Option<Entry> {
        self.queue.pop(|entry| {
            let (id, received) = (entry.lease.partition().id, entry.received.as_ref());
            received.is_none_or(|it| self.chunks.admits(id, &it.metadata))
        })
    }

    fn writer_schema(&mut self, entry: &Entry) -> Poll<Option<Result<Arc<SchemaInfo>>>> {
        let version = (entry.received.as_ref()).and_then(|it| it.metadata.schema_version.as_ref());
        match (&mut self.writer_schemas, version) {
            (Some(schemas), Some(version)) if !version.is_empty() => {
                schemas.get(entry.lease.partition(), version).map(Some)
            }
            _ => Poll::Ready(None),
        }
    }

    /// Returns the entry's message, or sets `self.batch`. The entry's lease ends here.
    fn open(
        &mut self,
        entry: Entry,
        writer_schema: Option<Result<Arc<SchemaInfo>>>,
    ) -> Option<Result<Envelope>> {
        let (generation, mut position, skip) = (entry.generation, entry.position, entry.skip);
        let (partition, cluster) = (entry.lease.partition().clone(), entry.cluster);
        let skipped = self.skipped.get(&partition.id);
        let skipped = skipped.filter(|it| it.generation == generation);
        if skipped.is_some_and(|it| it.is_blocking) {
            return None;
        }
        let skipped = skipped.map(|it| it.position);
        let Some(received) = entry.received else {
            pass_if_reader(&partition, generation, position);
            return None;
        };
        let Received {
            mut metadata,
            payload,
            ack_set,
            mut redelivery_count,
            ..
        } = *received;
        let is_opaque = self.options.gateway.is_opaque(&metadata);
        let size = metadata.num_messages_in_batch.map(i32::unsigned_abs);
        let size = size.filter(|_| !is_opaque);
        let is_chunk = metadata.num_chunks_from_msg() > 1 && !is_opaque;
        if skip >= size.unwrap_or(1) && !is_chunk || ack_set.as_ref().is_some_and(AckSet::is_empty)
        {
            pass_if_reader(&partition, generation, position);
            // This ack fails only if the entry has just become stale.
            let _ = partition.ack(generation, [whole_entry(position)].into_iter());
            return None;
        }
        let original = self
            .options
            .moves_unreadable(redelivery_count)
            .then(|| Original {
                metadata: metadata.clone(),
                payload: payload.clone(),
            });
        let payload = match is_opaque {
            true => Ok(payload),
            false => (self.options.gateway.check_size(&metadata))
                .and_then(|()| self.decrypt(&metadata, payload)),
        };
        let (payload, mut chunks) = match payload {
            payload if is_chunk => {
                let chunk = Chunk {
                    partition: &partition,
                    generation,
                    position,
                    metadata: &metadata,
                    redelivery_count,
                    is_skipped: skip > 0,
                };
                let Some(assembled) = self.chunks.add(&chunk, payload, original) else {
                    pass_if_reader(&partition, generation, position);
                    return None;
                };
                redelivery_count = assembled.redelivery_count;
                self.originals = assembled.originals;
                (assembled.payload, assembled.positions)
            }
            payload => {
                self.originals.clear();
                self.originals.extend(original);
                (Some(payload), Vec::new())
            }
        };
        // A reader has yet to read an evicted message.
        if payload.is_some() {
            pass_if_reader(&partition, generation, position);
        }
        position = chunks.pop().unwrap_or(position);
        let [incomplete, resume_at] = self.chunks.overtake(partition.id, metadata.publish_time());
        let payload = match is_opaque {
            true => payload,
            false => payload.map(|it| it.and_then(|it| uncompressed(&metadata, it))),
        };
        let single = size.is_none().then(|| take_single(&mut metadata));
        let gap = incomplete.into_iter().chain(skipped).min();
        let options = &self.options;
        let is_cumulative = matches!(payload, Some(Ok(_))) && is_ordered(&partition);
        let mut delivery = Delivery {
            is_tracked: options.ack_timeout.is_some() || !chunks.is_empty() && !options.is_reader,
            gap: gap.filter(|_| is_cumulative),
            serial: None,
            cluster,
            partition,
            generation,
            position,
            chunks,
            resume_at,
            metadata,
            redelivery_count,
            writer_schema,
            answers: Answers::new(size),
        };
        if is_cumulative {
            delivery.add_to_unanswered(size, ack_set.as_ref());
        }
        let delivery = delivery.share();
        match (payload, size) {
            (None, _) => self.evicted(&delivery),
            (Some(Err(error)), _) => self.readable(&delivery, Err(error)),
            (Some(Ok(payload)), None) => {
                self.originals.clear();
                let single = single.unwrap_or_default();
                Some(Ok(Envelope::new(delivery, None, single, payload)))
            }
            (Some(Ok(payload)), Some(size)) => {
                self.batch = Some(OpenBatch {
                    _charge: (self.queue.budget).charge(Use::Unpacked, payload.len() as u64),
                    delivery,
                    messages: BatchIter::new(payload, size),
                    next_index: 0,
                    size,
                    returned: 0,
                    ack_set,
                    skip,
                });
                None
            }
        }
    }

    /// Has a chunked message redelivered for whose payload there was no room.
    fn evicted(&mut self, delivery: &Arc<Delivery>) -> Option<Result<Envelope>> {
        let partition = &delivery.partition;
        if !partition.is_persistent {
            let text = "the chunked message did not fit beside the others that were incomplete";
            return self.readable(delivery, Err(Error::new(ErrorKind::MessageTooLarge, text)));
        }
        if partition.options.is_reader {
            let skipped = Skipped {
                generation: delivery.generation,
                position: delivery.position,
                is_blocking: true,
            };
            self.skipped.insert(partition.id, skipped);
            partition.read_again(delivery.generation, delivery.id(None));
        } else {
            self.skip(delivery, true);
            delivery.redeliver(EVICTED_DELAY);
        }
        None
    }

    /// Applies `OnUnreadable` to an error.
    fn readable(
        &mut self,
        delivery: &Arc<Delivery>,
        message: Result<Envelope>,
    ) -> Option<Result<Envelope>> {
        match (message, self.options.on_unreadable) {
            (Ok(message), _) => Some(Ok(message)),
            (Err(error), OnUnreadable::Discard) if self.options.gateway.may_discard(&error) => {
                let position = delivery.position;
                tracing::warn!("skipped the unreadable entry at {position}: {error}");
                // If it is revoked, it is redelivered and discarded then.
                let _ = delivery.ack(None);
                None
            }
            (Err(error), _) if !self.originals.is_empty() => {
                let originals = std::mem::take(&mut self.originals);
                self.dead_letters.send_unreadable(delivery, originals);
                Some(Err(error.for_message(delivery.id(None))))
            }
            (Err(error), _) => {
                self.skip(delivery, false);
                delivery.nack();
                Some(Err(error.for_message(delivery.id(None))))
            }
        }
    }

    /// Keeps cumulative acks from covering a message that was not delivered.
    fn skip(&mut self, delivery: &Delivery, is_blocking: bool) {
        if is_ordered(&delivery.partition) {
            let earlier = self.skipped.get(&delivery.partition.id);
            let earlier = earlier.filter(|it| it.generation == delivery.generation);
            let first = delivery
                .entries()
                .chain(earlier.map(|it| it.position))
                .min();
            let skipped = Skipped {
                generation: delivery.generation,
                position: first.unwrap_or(delivery.position),
                is_blocking,
            };
            self.skipped.insert(delivery.partition.id, skipped);
        }
    }

    fn decrypt(&mut self, metadata: &MessageMetadata, payload: Bytes) -> Result<Bytes> {
        if metadata.encryption_keys.is_empty() {
            return Ok(payload);
        }
        let Some(decryptor) = &mut self.decryptor else {
            let text = crate::encryption::NO_KEYS;
            return Err(Error::new(ErrorKind::Encryption, text));
        };
        let plain = decryptor.decrypt(metadata, &payload);
        plain.map_err(|error| Error::new(ErrorKind::Encryption, error))
    }
}

impl OpenBatch {
    /// `None` or an error ends the batch.
    fn next_message(&mut self) -> Option<Result<Envelope>> {
        if self.delivery.is_stale() {
            return None;
        }
        for message in &mut self.messages {
            let index = self.next_index;
            self.next_index += 1;
            let message = match message {
                Ok(message) => message,
                Err(error) => {
                    let (partition, position) = (&self.delivery.partition, self.delivery.position);
                    partition.with_acks(|it| it.unanswered.truncate(position, (index, self.size)));
                    let text = format!("malformed batch: {error}");
                    return Some(Err(Error::new(ErrorKind::Corrupt, text)));
                }
            };
            let batch = Some((index, self.size));
            if self.ack_set.as_ref().is_some_and(|it| !it.contains(index)) {
                continue;
            }
            if index < self.skip || message.metadata.compacted_out() {
                // Otherwise the batch would never be acknowledged completely.
                if !self.delivery.partition.options.is_reader {
                    let _ = self.delivery.ack(batch);
                }
                continue;
            }
            self.returned += 1;
            let delivery = self.delivery.clone();
            return Some(Ok(Envelope::new(
                delivery,
                batch,
                message.metadata,
                message.payload,
            )));
        }
        None
    }
}

impl Drop for OpenBatch {
    fn drop(&mut self) {
        self.delivery.end_unpacking(self.size - self.returned);
    }
}

/// Notes that a reader is done with an entry. Its ack lets the broker delete what only that reader held.
fn pass_if_reader(partition: &Partition, generation: u64, position: Position) {
    if partition.options.is_reader {
        // The ack fails only if the entry has just become stale.
        let _ = partition.ack_cumulative(generation, whole_entry(position), None, None);
        partition.pass(generation, position);
    }
}

/// Whether the broker redelivers by going back, and takes cumulative acks.
fn is_ordered(partition: &Partition) -> bool {
    partition.is_redelivered() && !partition.options.is_shared()
}

fn size(message: &Result<Envelope>) -> u64 {
    let payload = message.as_ref().map_or(0, |it| it.payload.len());
    (size_of::<Envelope>() + payload) as u64
}

fn uncompressed(metadata: &MessageMetadata, payload: Bytes) -> Result<Bytes> {
    let code = metadata.compression.unwrap_or_default();
    match CompressionType::try_from(code) {
        Ok(CompressionType::None) => Ok(payload),
        Ok(codec) => decompress(codec, &payload, metadata.uncompressed_size() as usize)
            .map(Bytes::from)
            .map_err(|error| Error::new(ErrorKind::Corrupt, error)),
        Err(_) => {
            let text = format!("the message has an unknown compression type ({code})");
            Err(Error::new(ErrorKind::Corrupt, text))
        }
    }
}

/// Moves out the fields that a batched message has in its own metadata.
pub(super) fn take_single(metadata: &mut Arc<MessageMetadata>) -> SingleMessageMetadata {
    let metadata = Arc::make_mut(metadata);
    SingleMessageMetadata {
        properties: std::mem::take(&mut metadata.properties),
        partition_key: metadata.partition_key.take(),
        partition_key_b64_encoded: metadata.partition_key_b64_encoded,
        ordering_key: metadata.ordering_key.take(),
        event_time: metadata.event_time,
        null_value: metadata.null_value,
        null_partition_key: metadata.null_partition_key,
        ..SingleMessageMetadata::default()
    }
}
