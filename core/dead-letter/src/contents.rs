//! Takes an entry apart into the messages that become dead letters one by one.

use bytes::Bytes;
use hulse_model::AckSet;
use hulse_model::hash::murmur3_32;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::dead_letter::{Origin, UserFields};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::lenient;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};

/// Larger batches are not split. Clients limit batches to the maximum message size, 5 MB.
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Batches with more messages are not split. Clients batch up to 1000; an empty message takes 6
/// bytes in a batch but hundreds as its own entry.
const BATCH_MESSAGES_MAX: u32 = 5000;

/// A readable entry.
pub(crate) struct Contents {
    /// The entry's own metadata.
    pub metadata: MessageMetadata,
    /// Set if a broker has moved it here.
    pub origin: Option<Origin>,
    pub messages: Vec<Message>,
}

/// A message, a chunk, or a batch that stays whole because it is encrypted, corrupt or too large.
#[derive(Debug)]
pub(crate) struct Message {
    /// Its index, if it was taken out of a batch. Its payload is then uncompressed.
    pub index: Option<u32>,
    /// Without the key and the properties.
    pub metadata: MessageMetadata,
    pub fields: UserFields,
    pub payload: Bytes,
}

/// The metadata of an entry, if it can be read.
pub(crate) fn metadata_of(entry: &[u8]) -> Option<MessageMetadata> {
    let headers = EntryHeaders::parse(entry).ok()?;
    lenient::message_metadata(headers.metadata).ok()
}

/// The number of messages in a batch that is to be split, or `None` for any other entry.
pub(crate) fn split_count(metadata: &MessageMetadata) -> Option<u32> {
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let repeated_bytes = metadata.schema_id().len().saturating_mul(count as usize);
    let is_small = (1..=BATCH_MESSAGES_MAX).contains(&count)
        && metadata.uncompressed_size() as usize <= BATCH_BYTES_MAX
        && repeated_bytes <= BATCH_BYTES_MAX;
    (is_small && metadata.encryption_keys.is_empty()).then_some(count)
}

impl Contents {
    /// Returns `None` if the entry's metadata cannot be read.
    pub fn parse(entry: &Bytes) -> Option<Contents> {
        let headers = EntryHeaders::parse(entry).ok()?;
        let metadata = lenient::message_metadata(headers.metadata).ok()?;
        let payload = entry.slice_ref(headers.payload);
        let messages = match split_batch(&metadata, &payload) {
            Some(messages) => messages,
            None => vec![Message {
                index: None,
                metadata: MessageMetadata {
                    properties: Vec::new(),
                    partition_key: None,
                    ..metadata.clone()
                },
                fields: UserFields::of_entry(headers.metadata)?,
                payload,
            }],
        };
        Some(Contents {
            origin: Origin::of(headers.metadata),
            metadata,
            messages,
        })
    }

    /// Drops the messages of a split batch that are not in `wanted`.
    pub fn keep(&mut self, wanted: Option<&AckSet>) {
        if let Some(wanted) = wanted {
            self.messages
                .retain(|message| message.index.is_none_or(|index| wanted.contains(index)));
        }
    }
}

impl Message {
    /// More than 1 for a batch that stays whole.
    pub fn count(&self) -> u32 {
        let count = self.metadata.num_messages_in_batch.unwrap_or(1);
        count.max(1).unsigned_abs()
    }

    /// The hashes of its partition key and its ordering key, where it has them.
    pub fn key_hashes(&self) -> impl Iterator<Item = u32> {
        let keys = self.fields.key.iter().chain(&self.metadata.ordering_key);
        keys.map(|key| murmur3_32(key))
    }
}

/// The hashes of the keys in an entry, as [`hulse_events::DeadLetterError::Unfit`] has them.
#[must_use]
pub fn key_hashes(entry: &Bytes, remaining: Option<&AckSet>) -> Vec<u32> {
    let Some(mut contents) = Contents::parse(entry) else {
        return Vec::new();
    };
    contents.keep(remaining);
    let messages = contents.messages.iter();
    messages.flat_map(Message::key_hashes).collect()
}

/// Copies only the batch's metadata that applies to each message: the rest can be megabytes, and would
/// be repeated thousands of times.
fn split_batch(batch: &MessageMetadata, payload: &Bytes) -> Option<Vec<Message>> {
    let count = split_count(batch)?;
    let plain = match batch.compression() {
        CompressionType::None => payload.clone(),
        codec => Bytes::from(decompress(codec, payload, batch.uncompressed_size() as usize).ok()?),
    };
    let mut rest = BatchIter::new(plain, count);
    let mut messages = Vec::new();
    for index in 0..count {
        let fields = UserFields::of_batched(rest.rest())?;
        let single = rest.next()?.ok()?;
        let own = single.metadata;
        messages.push(Message {
            index: Some(index),
            metadata: MessageMetadata {
                schema_id: batch.schema_id.clone(),
                partition_key_b64_encoded: own.partition_key_b64_encoded,
                ordering_key: own.ordering_key,
                event_time: own.event_time,
                null_value: own.null_value,
                null_partition_key: own.null_partition_key,
                uncompressed_size: u32::try_from(single.payload.len()).ok(),
                ..MessageMetadata::default()
            },
            fields,
            payload: single.payload,
        });
    }
    Some(messages)
}
