//! Encodes messages as entries.

use crate::batch::BatchBuilder;
use crate::client::interface::OutMessage;
use crate::entry::{EntryHeaders, encode_entry};
use crate::lenient;
use crate::proto::{KeyValue, MessageMetadata, SingleMessageMetadata};
use bytes::Bytes;
use hulse_model::Now;

pub(crate) fn single_entry(name: &str, sequence_id: u64, now: Now, message: OutMessage) -> Bytes {
    let mut metadata = MessageMetadata {
        properties: properties(message.properties),
        partition_key: message.key,
        deliver_at_time: message.deliver_at_ms,
        ..metadata(name, sequence_id, now)
    };
    if let Some(chunk) = message.chunk {
        metadata.uuid = Some(chunk.uuid);
        metadata.chunk_id = Some(chunk.index);
        metadata.num_chunks_from_msg = Some(chunk.count);
        metadata.total_chunk_msg_size = Some(chunk.bytes);
    }
    encode_entry(&metadata, &message.payload)
}

pub(crate) fn batch_entry(
    name: &str,
    sequence_id: u64,
    now: Now,
    messages: &[OutMessage],
) -> Bytes {
    let mut batch = BatchBuilder::new();
    for (message, sequence_id) in messages.iter().zip(sequence_id..) {
        let metadata = SingleMessageMetadata {
            properties: properties(message.properties.clone()),
            partition_key: message.key.clone(),
            sequence_id: Some(sequence_id),
            ..Default::default()
        };
        batch.push(metadata, &message.payload);
    }
    let first = messages.first();
    let key = first.and_then(|first| first.key.as_ref());
    let is_one_key = messages.iter().all(|message| message.key.as_ref() == key);
    let metadata = MessageMetadata {
        partition_key: key.filter(|_| is_one_key).cloned(),
        deliver_at_time: first.and_then(|first| first.deliver_at_ms),
        num_messages_in_batch: Some(batch.count() as i32),
        highest_sequence_id: Some(sequence_id + u64::from(batch.count()) - 1),
        uncompressed_size: Some(batch.size_bytes() as u32),
        ..metadata(name, sequence_id, now)
    };
    encode_entry(&metadata, &batch.finish())
}

/// The entry with this version in place of its own. `None` if nothing has to change.
pub(crate) fn with_schema_version(entry: &Bytes, version: &Option<Bytes>) -> Option<Bytes> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let mut metadata = lenient::message_metadata(headers.metadata).ok()?;
    let own = std::mem::replace(&mut metadata.schema_version, version.clone());
    (own != *version).then(|| encode_entry(&metadata, headers.payload))
}

/// The entry with this first and last sequence id. The messages of a batch keep their own.
pub(crate) fn with_sequence_ids(entry: &Bytes, [first, last]: [u64; 2]) -> Option<Bytes> {
    let headers = EntryHeaders::parse(entry).ok()?;
    let mut metadata = lenient::message_metadata(headers.metadata).ok()?;
    let uuid = |id| format!("{}-{id}", metadata.producer_name());
    // A copy of another producer's chunk keeps its uuid.
    if metadata.uuid == Some(uuid(metadata.sequence_id())) {
        metadata.uuid = Some(uuid(first));
    }
    metadata.sequence_id = Some(first);
    metadata.highest_sequence_id = metadata.highest_sequence_id.and(Some(last));
    Some(encode_entry(&metadata, headers.payload))
}

fn metadata(name: &str, sequence_id: u64, now: Now) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some(name.to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(now.wall.0),
        ..Default::default()
    }
}

pub(crate) fn properties(pairs: Vec<(String, String)>) -> Vec<KeyValue> {
    pairs
        .into_iter()
        .map(|(key, value)| KeyValue {
            key: Some(key),
            value: Some(value),
        })
        .collect()
}
