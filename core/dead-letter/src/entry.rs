//! What arrives at a dead-letter topic: what a client's own dead-letter producer would send there (Pulsar's
//! `RetryMessageUtil` names the properties), one entry for each message. The payload is not made anew: as it was compressed
//! or encrypted, so it stays.
//!
//! A message out of a batch is taken out of it, which undoes the compression of the batch. One that cannot be taken out,
//! because the batch is encrypted, damaged or far too large, goes with its whole batch.

use bytes::Bytes;
use hulse_events::DeadLetterRequest;
use hulse_model::{TopicName, WallTime};
use hulse_pulsar_wire::batch::{BatchIter, SingleMessage};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::lenient;
use hulse_pulsar_wire::proto::{CompressionType, KeyValue, MessageMetadata};

/// Batches with more bytes than this are not opened. Clients make none larger than a message may be, 5 MB.
const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Nor batches of more messages. Clients put a thousand into one; one that says nothing takes six bytes there, and some
/// hundreds as an entry of its own.
const BATCH_MESSAGES_MAX: u32 = 5000;

/// What a message costs beside its payload when it is taken out of its batch: metadata, properties, a letter.
const ENTRY_OVERHEAD_BYTES: usize = 512;

/// An entry for the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetterEntry {
    /// Its place in the batch that it comes from, 0 if there was none, after [`ProducerInfo::first_sequence_id`].
    pub sequence_id: u64,
    /// Messages in it.
    pub messages: u32,
    pub entry: Bytes,
}

/// What stays the same for all messages of an entry.
pub(crate) struct ProducerInfo<'a> {
    /// The topic that gives it up.
    pub source: &'a TopicName,
    /// The producer's name.
    pub name: &'a str,
    /// Of its messages.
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

/// What goes to the dead-letter topic in place of an entry, in the order of its messages.
pub(crate) fn build_entries(
    request: &DeadLetterRequest,
    producer: &ProducerInfo<'_>,
) -> Vec<DeadLetterEntry> {
    let body = &request.entry.body;
    let parts = EntryHeaders::parse(body).ok().zip(metadata_of(body));
    let Some((headers, metadata)) = parts else {
        // Whoever reads it will find out what is wrong with it.
        return vec![DeadLetterEntry {
            sequence_id: producer.first_sequence_id,
            messages: 1,
            entry: body.clone(),
        }];
    };
    let payload = body.slice_ref(headers.payload);
    let can_unpack = unbatched_size(&metadata, request, producer.source).is_some();
    let batch = can_unpack.then(|| unpack_batch(&metadata, &payload));
    let Some(batch) = batch.flatten() else {
        let messages = metadata.num_messages_in_batch.unwrap_or(1).max(1);
        let whole = MessageMetadata {
            properties: with_origin(metadata.properties.clone(), request, producer, None),
            num_messages_in_batch: metadata.num_messages_in_batch,
            ..republish_metadata(&metadata, producer)
        };
        return vec![DeadLetterEntry {
            sequence_id: producer.first_sequence_id,
            messages: messages.unsigned_abs(),
            entry: encode_entry(&whole, &payload),
        }];
    };
    let is_remaining = |index: &u32| {
        request
            .remaining
            .as_ref()
            .is_none_or(|set| set.contains(*index))
    };
    let messages = (0..).zip(batch).filter(|(index, _)| is_remaining(index));
    let to_entry = |(index, message): (u32, SingleMessage)| DeadLetterEntry {
        sequence_id: producer.first_sequence_id + u64::from(index),
        messages: 1,
        entry: unbatched_entry(index, message, &metadata, request, producer),
    };
    messages.map(to_entry).collect()
}

/// What the messages of a batch take, bytes, when each is an entry of its own; `None`: it is no batch, or its messages are
/// not taken out.
pub(crate) fn unbatched_size(
    metadata: &MessageMetadata,
    request: &DeadLetterRequest,
    source: &TopicName,
) -> Option<usize> {
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let payload = metadata.uncompressed_size() as usize;
    // Both names are in the name of the producer, and among the properties.
    let names = 2 * (source.as_str().len() + request.subscription.len());
    let each = ENTRY_OVERHEAD_BYTES + names + metadata.schema_id().len();
    let repeated = each.saturating_mul(count as usize);
    let is_small = payload.max(repeated) <= BATCH_BYTES_MAX && count <= BATCH_MESSAGES_MAX;
    (is_small && metadata.encryption_keys.is_empty()).then_some(payload + repeated)
}

/// The messages of a batch; `None`: they cannot be read.
fn unpack_batch(metadata: &MessageMetadata, payload: &Bytes) -> Option<Vec<SingleMessage>> {
    let count = u32::try_from(metadata.num_messages_in_batch?).ok()?;
    let plain = match metadata.compression() {
        CompressionType::None => payload.clone(),
        codec => {
            let size = metadata.uncompressed_size() as usize;
            hulse_compression::decompress(codec, payload, size)
                .ok()?
                .into()
        }
    };
    BatchIter::new(plain, count).collect::<Result<_, _>>().ok()
}

/// One message of a batch as an entry of its own. Of what the batch says it keeps only what is true of each: the rest may
/// be megabytes, and there are thousands of messages.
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

/// The metadata without what was true of the first sending only.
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
        replicate_to: Vec::new(),
        txnid_least_bits: None,
        txnid_most_bits: None,
        ..original.clone()
    }
}

/// Expectation: these are how consumers of a dead-letter topic learn where a message comes from. What was there before,
/// since the message came over a retry topic, stays.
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
