//! Turns queued entries into messages, on the task that receives them: decrypt, assemble chunks,
//! decompress, and split the batch.

use super::chunks::{Chunk, Chunks};
use super::envelope::Delivery;
use super::writer_schemas::WriterSchemas;
use super::{Entry, Envelope, OnUnreadable, Options, Queue};
use crate::encryption::Decryptor;
use crate::schema::SchemaInfo;
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use hulse_client_core::{MessageId as AckId, Received};
use hulse_compression::decompress;
use hulse_model::AckSet;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata, SingleMessageMetadata};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;
use tokio::sync::mpsc::UnboundedSender;

pub(crate) struct Unpacker {
    queue: Arc<Queue>,
    options: Arc<Options>,
    /// Unpacked by `take_batch`, and not yet returned.
    ready: VecDeque<Result<Envelope>>,
    batch: Option<OpenBatch>,
    /// The next entry, while its writer schema is being fetched.
    waiting: Option<Entry>,
    chunks: Chunks,
    decryptor: Option<Decryptor>,
    writer_schemas: Option<WriterSchemas>,
    dead_letters: UnboundedSender<Envelope>,
}

struct OpenBatch {
    delivery: Arc<Delivery>,
    messages: BatchIter,
    next_index: u32,
    size: u32,
    /// The indexes that are not yet acknowledged; `None` means all.
    ack_set: Option<AckSet>,
    skip: u32,
}

impl Unpacker {
    pub fn new(
        queue: Arc<Queue>,
        options: Arc<Options>,
        writer_schemas: Option<WriterSchemas>,
        dead_letters: UnboundedSender<Envelope>,
    ) -> Unpacker {
        Unpacker {
            decryptor: options.keys.clone().map(Decryptor::new),
            queue,
            options,
            ready: VecDeque::new(),
            batch: None,
            waiting: None,
            chunks: Chunks::default(),
            writer_schemas,
            dead_letters,
        }
    }

    /// The next message, if one is prefetched.
    pub fn take(&mut self) -> Option<Result<Envelope>> {
        if let Some(error) = self.queue.end_error() {
            return Some(Err(error.clone()));
        }
        while let Some(message) = self.ready.pop_front() {
            if !message.as_ref().is_ok_and(Envelope::is_stale) {
                return Some(message);
            }
        }
        self.unpack()
    }

    /// Returns `count` messages, or fewer if an error follows them or `is_due` is set. Otherwise
    /// it keeps them for the next call.
    pub fn take_batch(&mut self, count: usize, is_due: bool) -> Option<Result<Vec<Envelope>>> {
        if let Some(error) = self.queue.end_error() {
            return Some(Err(error.clone()));
        }
        self.remove_stale();
        let has_error = |ready: &VecDeque<Result<_>>| ready.back().is_some_and(Result::is_err);
        while self.ready.len() < count && !has_error(&self.ready) {
            match self.unpack() {
                Some(message) => self.ready.push_back(message),
                None if is_due => break,
                None => return None,
            }
        }
        let messages = self.ready.iter().take(count).take_while(|it| it.is_ok());
        // An error is returned alone, once it is first.
        let length = messages.count().max(1).min(self.ready.len());
        Some(self.ready.drain(..length).collect())
    }

    pub fn remove_stale(&mut self) {
        (self.ready).retain(|message| !message.as_ref().is_ok_and(Envelope::is_stale));
        self.batch.take_if(|batch| batch.delivery.is_stale());
    }

    /// Whether every opened entry has been returned completely.
    pub fn is_between_entries(&self) -> bool {
        self.ready.is_empty() && self.batch.is_none()
    }

    fn unpack(&mut self) -> Option<Result<Envelope>> {
        loop {
            let message = match &mut self.batch {
                Some(batch) => {
                    let message = batch.next_message();
                    if message.is_none() || batch.next_index == batch.size {
                        self.batch = None;
                    }
                    message
                }
                None => {
                    let entry = self.waiting.take().or_else(|| self.queue.pop())?;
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
            match message {
                Some(Ok(message)) if self.is_dead_letter(message.delivery.redelivery_count) => {
                    // The receiver is gone only once the consumer is closing.
                    let _ = self.dead_letters.send(message);
                }
                Some(message) => return Some(message),
                None => {}
            }
        }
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

    fn is_dead_letter(&self, redelivery_count: u32) -> bool {
        let policy = self.options.dead_letter.as_ref();
        policy.is_some_and(|policy| redelivery_count > policy.max_redeliveries)
    }

    /// Returns the entry's message, or sets `self.batch`. The entry's lease ends here, unless it is
    /// a dead letter.
    fn open(
        &mut self,
        entry: Entry,
        writer_schema: Option<Result<Arc<SchemaInfo>>>,
    ) -> Option<Result<Envelope>> {
        let (generation, position, skip) = (entry.generation, entry.position, entry.skip);
        let partition = entry.lease.partition().clone();
        let id = AckId {
            position,
            batch: None,
        };
        // These acks fail only if the entry has just become stale.
        let ack = || drop(partition.ack(generation, [id].into_iter()));
        if self.options.is_reader {
            // The ack lets the broker delete what only this reader held.
            let _ = partition.ack_cumulative(generation, id);
            partition.pass(generation, position);
        }
        let Received {
            mut metadata,
            payload,
            ack_set,
            redelivery_count,
            ..
        } = *entry.received?;
        let size = metadata.num_messages_in_batch.map(i32::unsigned_abs);
        if skip >= size.unwrap_or(1) {
            ack();
            return None;
        }
        let mut payload = self.decrypt(&metadata, payload);
        let mut chunks = Vec::new();
        if let (true, Ok(chunk)) = (metadata.num_chunks_from_msg() > 1, &mut payload) {
            let source = (partition.id, generation);
            match self.chunks.add(source, position, &metadata, chunk) {
                Chunk::Completed(whole, positions) => (*chunk, chunks) = (whole, positions),
                Chunk::Stored => return None,
                Chunk::Duplicate => {
                    ack();
                    return None;
                }
                Chunk::Orphan => {
                    let topic = &partition.name;
                    tracing::warn!("skipped the chunk at {position} of {topic}: one is missing");
                    return None;
                }
            }
        }
        let payload = payload.and_then(|payload| uncompressed(&metadata, payload));
        let single = size.is_none().then(|| take_single(&mut metadata));
        let delivery = Delivery {
            partition,
            generation,
            position,
            chunks,
            metadata,
            redelivery_count,
            writer_schema,
            _lease: self.is_dead_letter(redelivery_count).then_some(entry.lease),
        }
        .share();
        match (payload, size) {
            (Err(error), _) => unreadable(&delivery, &error),
            (Ok(payload), None) => Some(Ok(Envelope {
                delivery,
                batch: None,
                metadata: single.unwrap_or_default(),
                payload,
            })),
            (Ok(payload), Some(size)) => {
                self.batch = Some(OpenBatch {
                    delivery,
                    messages: BatchIter::new(payload, size),
                    next_index: 0,
                    size,
                    ack_set,
                    skip,
                });
                None
            }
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
    /// `None` ends the batch.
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
                    let error = Error::new(ErrorKind::Corrupt, format!("malformed batch: {error}"));
                    self.next_index = self.size;
                    return unreadable(&self.delivery, &error);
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
            return Some(Ok(Envelope {
                delivery: self.delivery.clone(),
                batch,
                metadata: message.metadata,
                payload: message.payload,
            }));
        }
        None
    }
}

fn unreadable(delivery: &Delivery, error: &Error) -> Option<Result<Envelope>> {
    let options = &delivery.partition.options;
    match options.on_unreadable {
        OnUnreadable::Fail => {
            if !options.is_reader {
                delivery.nack();
            }
            Some(Err(error.for_message(delivery.id(None))))
        }
        OnUnreadable::Discard => {
            let position = delivery.position;
            tracing::warn!("skipped the unreadable entry at {position}: {error}");
            // If it is revoked, it is redelivered and discarded then.
            let _ = delivery.ack(None);
            None
        }
    }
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
fn take_single(metadata: &mut Arc<MessageMetadata>) -> SingleMessageMetadata {
    let metadata = Arc::make_mut(metadata);
    SingleMessageMetadata {
        properties: std::mem::take(&mut metadata.properties),
        partition_key: metadata.partition_key.take(),
        partition_key_b64_encoded: metadata.partition_key_b64_encoded,
        ordering_key: metadata.ordering_key.take(),
        event_time: metadata.event_time,
        null_value: metadata.null_value,
        ..SingleMessageMetadata::default()
    }
}
