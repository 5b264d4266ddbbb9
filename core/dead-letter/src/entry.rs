//! Builds the entries for a dead-letter topic, one per message, as a client-side dead-letter
//! producer would (property names from Pulsar's `RetryMessageUtil`). Payloads keep their
//! compression and encryption.
//!
//! Batches are decompressed and split into single messages. A batch that is encrypted, corrupt or
//! too large is published whole.

use bytes::Bytes;
use hulse_events::DeadLetterRequest;
use hulse_model::hash::java_string_hash;
use hulse_model::{TopicName, WallTime};
use hulse_pulsar_wire::batch::{BatchIter, SingleMessage};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry, strip_broker_entry_metadata};
use hulse_pulsar_wire::lenient;
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::{CompressionType, KeyValue, MessageMetadata};

/// Larger batches are not split. Clients limit batches to the maximum message size, 5 MB.
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Batches with more messages are not split. Clients batch up to 1000; an empty message takes 6
/// bytes in a batch but hundreds as its own entry.
const BATCH_MESSAGES_MAX: u32 = 5000;

/// Per-message overhead after splitting a batch: metadata, properties and the publish command.
const ENTRY_OVERHEAD_BYTES: usize = 512;

/// An entry for the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetterEntry {
    /// [`ProducerInfo::first_sequence_id`] plus the index in the original batch (0 if not batched).
    pub sequence_id: u64,
    /// Number of messages in the entry.
    pub messages: u32,
    pub entry: Bytes,
}

/// Values shared by all dead letters built from one entry.
pub(crate) struct ProducerInfo<'a> {
    /// The source topic.
    pub source: &'a TopicName,
    /// The producer's name.
    pub name: &'a str,
    pub first_sequence_id: u64,
    /// Version of the schema at the dead-letter topic.
    pub schema_version: Option<Bytes>,
    pub now: WallTime,
}

/// The metadata of an entry, if it can be read.
pub(crate) fn metadata_of(entry: &[u8]) -> Option<MessageMetadata> {
    let headers = EntryHeaders::parse(entry).ok()?;
    lenient::message_metadata(headers.metadata).ok()
}

/// Builds the dead-letter entries for one source entry, in message order.
pub(crate) fn build_entries(
    request: &DeadLetterRequest,
    producer: &ProducerInfo<'_>,
) -> Vec<DeadLetterEntry> {
    let body = &request.entry.body;
    let parts = EntryHeaders::parse(body).ok().zip(metadata_of(body));
    let Some((headers, metadata)) = parts else {
        // Publish unparsable entries unchanged; the consumer will detect the problem.
        return vec![DeadLetterEntry {
            sequence_id: producer.first_sequence_id,
            messages: 1,
            entry: strip_broker_entry_metadata(body).unwrap_or_else(|_| body.clone()),
        }];
    };
    let payload = body.slice_ref(headers.payload);
    let can_unpack = unbatched_size(&metadata, request, producer.source).is_some();
    let batch = can_unpack.then(|| unpack_batch(&metadata, &payload));
    let Some(batch) = batch.flatten() else {
        let messages = metadata.num_messages_in_batch.unwrap_or(1).max(1);
        let uuid = request.chunk.as_ref().map(|chunk| chunk.uuid.clone());
        let whole = MessageMetadata {
            uuid: uuid.or_else(|| metadata.uuid.clone()),
            properties: with_origin(metadata.properties.clone(), request, producer, None),
            num_messages_in_batch: metadata.num_messages_in_batch,
            replicate_to: addressees(request),
            ..republish_metadata(&metadata, producer)
        };
        let entry = || DeadLetterEntry {
            sequence_id: producer.first_sequence_id,
            messages: messages.unsigned_abs(),
            entry: encode_entry(&whole, &payload),
        };
        return Vec::from_iter(
            goes_there(&metadata.properties, request, producer.source).then(entry),
        );
    };
    let is_remaining = |index: &u32| {
        request
            .remaining
            .as_ref()
            .is_none_or(|set| set.contains(*index))
    };
    let messages = (0..).zip(batch).filter(|(index, it)| {
        is_remaining(index) && goes_there(&it.metadata.properties, request, producer.source)
    });
    let to_entry = |(index, message): (u32, SingleMessage)| DeadLetterEntry {
        sequence_id: producer.first_sequence_id + u64::from(index),
        messages: 1,
        entry: unbatched_entry(index, message, &metadata, request, producer),
    };
    messages.map(to_entry).collect()
}

fn property<'a>(properties: &'a [KeyValue], key: &str) -> Option<&'a str> {
    properties
        .iter()
        .find(|pair| pair.key() == key)
        .map(KeyValue::value)
}

fn origin_topic(properties: &[KeyValue]) -> Option<TopicName> {
    TopicName::parse(property(properties, "REAL_TOPIC")?).ok()
}

/// The topic from which a broker or a client has moved this entry's first message, as its properties say.
#[must_use]
pub fn moved_from(entry: &Bytes) -> Option<TopicName> {
    let metadata = metadata_of(entry)?;
    if let Some(origin) = origin_topic(&metadata.properties) {
        return Some(origin);
    }
    // Expectation: Python and C++ batch their dead letters, and a batch of theirs has no properties.
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let is_small =
        count <= BATCH_MESSAGES_MAX && metadata.uncompressed_size() as usize <= BATCH_BYTES_MAX;
    if !is_small || !metadata.encryption_keys.is_empty() {
        return None;
    }
    let payload = entry.slice_ref(EntryHeaders::parse(entry).ok()?.payload);
    let messages = unpack_batch(&metadata, &payload)?;
    origin_topic(&messages.first()?.metadata.properties)
}

/// Whether a message is for the target. A dead letter returns only to the subscription it came from.
///
/// Expectation: Python and C++ do not name the subscription. Their default dead-letter topic does, and
/// they have one for each partition.
fn goes_there(properties: &[KeyValue], request: &DeadLetterRequest, source: &TopicName) -> bool {
    let subscription = &request.subscription;
    let is_from_there = |origin: TopicName| {
        let is_default = |topic: &TopicName| source.base() == format!("{topic}-{subscription}-DLQ");
        origin.base() == request.target.base()
            && match property(properties, "REAL_SUBSCRIPTION") {
                Some(name) => name == subscription,
                None => is_default(&origin) || is_default(&request.target),
            }
    };
    !request.is_redrive || origin_topic(properties).is_some_and(is_from_there)
}

/// False if the entry certainly has no message for the target.
pub(crate) fn is_wanted(request: &DeadLetterRequest, source: &TopicName) -> bool {
    let may_go = |it: MessageMetadata| {
        it.num_messages_in_batch.is_some() || goes_there(&it.properties, request, source)
    };
    !request.is_redrive || metadata_of(&request.entry.body).is_some_and(may_go)
}

/// A returned dead letter is for one subscription, and stays in this cluster.
fn addressees(request: &DeadLetterRequest) -> Vec<String> {
    match request.is_redrive {
        true => vec![
            "__local__".to_owned(),
            format!("{ONLY_FOR_PREFIX}{}", request.subscription),
        ],
        false => Vec::new(),
    }
}

/// The partition for an entry: the one that it returns to, or else the same for all entries of a key.
pub(crate) fn partition_of(
    request: &DeadLetterRequest,
    topic: &TopicName,
    partitions: u32,
) -> TopicName {
    let metadata = metadata_of(&request.entry.body).unwrap_or_default();
    let origin = origin_topic(&metadata.properties)
        .filter(|_| request.is_redrive)
        .and_then(|it| it.partition());
    let key = metadata.partition_key.or(metadata.uuid);
    let hash = origin
        .or(key.map(|key| java_string_hash(&key)))
        .unwrap_or(request.entry.position.entry as u32);
    let partition = hash
        .checked_rem(partitions)
        .and_then(|index| topic.partition_name(index).ok());
    partition.unwrap_or_else(|| topic.clone())
}

/// Bytes used by a transfer, including the entries split from a batch.
pub(crate) fn memory_estimate(request: &DeadLetterRequest, source: &TopicName) -> usize {
    let unbatched =
        metadata_of(&request.entry.body).and_then(|it| unbatched_size(&it, request, source));
    request.entry.body.len() + unbatched.unwrap_or(0)
}

/// Estimated size in bytes of a batch after splitting. `None` if the entry is not a batch or will
/// not be split.
fn unbatched_size(
    metadata: &MessageMetadata,
    request: &DeadLetterRequest,
    source: &TopicName,
) -> Option<usize> {
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let payload = metadata.uncompressed_size() as usize;
    // Both names appear twice: in the producer name and in the properties.
    let names = 2 * (source.as_str().len() + request.subscription.len());
    let each = ENTRY_OVERHEAD_BYTES + names + metadata.schema_id().len();
    let repeated = each.saturating_mul(count as usize);
    let is_small = payload.max(repeated) <= BATCH_BYTES_MAX && count <= BATCH_MESSAGES_MAX;
    (is_small && metadata.encryption_keys.is_empty()).then_some(payload + repeated)
}

/// Returns `None` if the batch cannot be decoded.
fn unpack_batch(metadata: &MessageMetadata, payload: &Bytes) -> Option<Vec<SingleMessage>> {
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let plain = match metadata.compression() {
        CompressionType::None => payload.clone(),
        codec => {
            let size = metadata.uncompressed_size() as usize;
            hulse_pulsar_wire::compression::decompress(codec, payload, size)
                .ok()?
                .into()
        }
    };
    BatchIter::new(plain, count).collect::<Result<_, _>>().ok()
}

/// Encodes one batched message as its own entry. Copies only batch metadata that applies to each
/// message: the rest can be megabytes and would be repeated thousands of times.
fn unbatched_entry(
    index: u32,
    message: SingleMessage,
    batch: &MessageMetadata,
    request: &DeadLetterRequest,
    producer: &ProducerInfo<'_>,
) -> Bytes {
    let own = message.metadata;
    let metadata = MessageMetadata {
        producer_name: Some(producer.name.to_owned()),
        sequence_id: Some(producer.first_sequence_id + u64::from(index)),
        publish_time: Some(producer.now.0),
        schema_version: producer.schema_version.clone(),
        schema_id: batch.schema_id.clone(),
        replicate_to: addressees(request),
        properties: with_origin(own.properties, request, producer, Some(index)),
        partition_key: own.partition_key,
        partition_key_b64_encoded: own.partition_key_b64_encoded,
        ordering_key: own.ordering_key,
        event_time: own.event_time,
        null_value: own.null_value,
        null_partition_key: own.null_partition_key,
        uncompressed_size: u32::try_from(message.payload.len()).ok(),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, &message.payload)
}

/// Copies the metadata, replacing the fields specific to the original publish.
fn republish_metadata(original: &MessageMetadata, producer: &ProducerInfo<'_>) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some(producer.name.to_owned()),
        sequence_id: Some(producer.first_sequence_id),
        publish_time: Some(producer.now.0),
        highest_sequence_id: None,
        num_messages_in_batch: None,
        schema_version: producer.schema_version.clone(),
        deliver_at_time: None,
        replicated_from: None,
        txnid_least_bits: None,
        txnid_most_bits: None,
        ..original.clone()
    }
}

/// Expectation: dead-letter consumers identify a message's origin by these properties. Existing
/// values, set by a retry topic, are kept.
fn with_origin(
    mut properties: Vec<KeyValue>,
    request: &DeadLetterRequest,
    producer: &ProducerInfo<'_>,
    index: Option<u32>,
) -> Vec<KeyValue> {
    let at = request.entry.position;
    let partition = producer.source.partition().map_or(-1, i64::from);
    let mut id = format!("{}:{}:{partition}", at.ledger, at.entry);
    if let Some(index) = index {
        id = format!("{id}:{index}");
    }
    for (key, value) in [
        ("REAL_TOPIC", producer.source.as_str()),
        ("ORIGIN_MESSAGE_IDY_TIME", &id),
        ("ORIGIN_MESSAGE_ID", &id),
        ("REAL_SUBSCRIPTION", &request.subscription),
    ] {
        if !properties.iter().any(|pair| pair.key() == key) {
            properties.push(KeyValue {
                key: Some(key.to_owned()),
                value: Some(value.to_owned()),
            });
        }
    }
    properties
}

#[cfg(test)]
mod tests;
