//! Builds a dead letter from a message, and the message again from its dead letter.
//!
//! A dead letter is what a library's own producer would send (property names from Pulsar's
//! `RetryMessageUtil`), with its [`Origin`]. Payloads keep their compression and encryption.

use crate::contents::{Contents, Message, metadata_of, split_count};
use crate::owner::{REAL_SUBSCRIPTION, REAL_TOPIC, source_of};
use bytes::Bytes;
use hulse_events::DeadLetterRequest;
use hulse_model::hash::java_string_hash;
use hulse_model::{MessageId, TopicName, WallTime};
use hulse_pulsar_wire::compression::compress;
use hulse_pulsar_wire::dead_letter::{Origin, Property, UserFields, encode_entry};
use hulse_pulsar_wire::frame::max_entry_size;
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};
use hulse_pulsar_wire::replication::SOURCE_POSITION_PROPERTY;

const ORIGIN_ID: &str = "ORIGIN_MESSAGE_ID";
/// The same, under the name that older libraries use.
const OLD_ORIGIN_ID: &str = "ORIGIN_MESSAGE_IDY_TIME";

/// The properties that libraries add on the way to a retry or dead-letter topic. A returned message
/// has none: with `RECONSUMETIMES` it would get no retry, and with `REAL_TOPIC` a library would take
/// any message that it is copied to for this one.
const ADDED_PROPERTIES: [&str; 7] = [
    REAL_TOPIC,
    REAL_SUBSCRIPTION,
    ORIGIN_ID,
    OLD_ORIGIN_ID,
    "RECONSUMETIMES",
    "DELAY_TIME",
    "RETRY_TOPIC",
];

/// Per-message overhead after splitting a batch: metadata, properties and the publish command.
const ENTRY_OVERHEAD_BYTES: usize = 512;

/// A smaller message of a compressed batch gains nothing by being compressed alone.
const COMPRESSED_BYTES_MIN: usize = 1024;

/// A message that is ready for the target, but for the fields of its producer.
#[derive(Debug)]
pub(crate) struct MessageCopy {
    message: Message,
    origin: Option<Origin>,
    /// Chooses the partition.
    route: u32,
}

/// What the target's producer adds to a [`MessageCopy`].
pub(crate) struct ProducerFields<'a> {
    pub name: &'a str,
    pub sequence_id: u64,
    /// Version of the schema at the target.
    pub schema_version: Option<Bytes>,
    pub now: WallTime,
}

/// The copies for a request, in order. Fails with the reason if its entry cannot be copied.
pub(crate) fn copies_of(
    request: &DeadLetterRequest,
    source: &TopicName,
) -> Result<Vec<MessageCopy>, String> {
    let mut contents = Contents::parse(&request.entry.body).ok_or("its metadata cannot be read")?;
    contents.keep(request.remaining.as_ref());
    let mut copies = Vec::new();
    for mut message in std::mem::take(&mut contents.messages) {
        let mut route = route_by_key(&message).unwrap_or(request.entry.position.entry as u32);
        // Like `replicated_from`, it describes a replica, and the copy is none.
        let properties = &mut message.fields.properties;
        properties.retain(|pair| pair.key != SOURCE_POSITION_PROPERTY);
        let mut origin = None;
        if request.is_redrive {
            route = original_partition(&contents, &message).unwrap_or(route);
            restore_properties(&mut message.fields, contents.origin.as_ref());
        } else {
            origin = Some(record_origin(&mut message, request, source));
        }
        compress_if_needed(&mut message, contents.metadata.compression(), request)?;
        message.metadata = MessageMetadata {
            uuid: match &request.chunk {
                Some(chunk) => Some(chunk.uuid.clone()),
                None => message.metadata.uuid.clone(),
            },
            replicate_to: addressees(request),
            highest_sequence_id: None,
            deliver_at_time: None,
            replicated_from: None,
            txnid_least_bits: None,
            txnid_most_bits: None,
            ..message.metadata
        };
        copies.push(MessageCopy {
            message,
            origin,
            route,
        });
    }
    Ok(copies)
}

impl MessageCopy {
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// The partition that it came from, or else the same for all messages of a key.
    pub fn partition(&self, topic: &TopicName, partitions: u32) -> TopicName {
        let index = self.route.checked_rem(partitions);
        let partition = index.and_then(|index| topic.partition_name(index).ok());
        partition.unwrap_or_else(|| topic.clone())
    }

    /// Fails with the reason if the entry would be too large for consumers or bookies.
    pub fn encode(
        &self,
        producer: ProducerFields<'_>,
        message_size_max: u32,
    ) -> Result<Bytes, String> {
        let metadata = MessageMetadata {
            producer_name: Some(producer.name.to_owned()),
            sequence_id: Some(producer.sequence_id),
            publish_time: Some(producer.now.0),
            schema_version: producer.schema_version,
            ..self.message.metadata.clone()
        };
        let fields = self.message.fields.clone();
        let entry = encode_entry(
            &metadata,
            fields,
            self.origin.as_ref(),
            &self.message.payload,
        );
        let limit = max_entry_size(message_size_max, self.message.count());
        if entry.len() > limit {
            return Err(too_large(entry.len(), limit));
        }
        Ok(entry)
    }
}

fn too_large(bytes: usize, limit: usize) -> String {
    format!("its copy would have {bytes} bytes, and the limit is {limit} (maxMessageSize)")
}

/// `hulse-client`, and Java for a retry, name the topic without its partition. The id has it then.
fn original_partition(contents: &Contents, message: &Message) -> Option<u32> {
    if let Some(partition) = source_of(contents, message)?.partition() {
        return Some(partition);
    }
    let id = match &contents.origin {
        Some(origin) => &origin.message_id,
        None => origin_id(&message.fields)?,
    };
    MessageId::parse(id).ok()?.partition
}

fn origin_id(fields: &UserFields) -> Option<&str> {
    fields
        .property(ORIGIN_ID)
        .or(fields.property(OLD_ORIGIN_ID))
}

fn route_by_key(message: &Message) -> Option<u32> {
    let key = message.fields.key.as_ref();
    match key.or(message.metadata.ordering_key.as_ref()) {
        Some(key) => Some(java_string_hash(&String::from_utf8_lossy(key))),
        // The chunks of a message belong together.
        None => message.metadata.uuid.as_deref().map(java_string_hash),
    }
}

fn is_added(property: &Property) -> bool {
    ADDED_PROPERTIES.iter().any(|name| property.key == name)
}

/// Writes where a message is taken from into its properties, where consumers of dead letters expect it.
/// What the message itself claims there may be copied from another, and counts only in a retry topic.
fn record_origin(message: &mut Message, request: &DeadLetterRequest, source: &TopicName) -> Origin {
    let position = request.entry.position;
    let partition = source.partition().map_or(-1, i64::from);
    let mut origin = Origin {
        topic: source.to_string(),
        subscription: request.subscription.clone(),
        message_id: match message.index {
            Some(index) => format!("{position}:{partition}:{index}"),
            None => format!("{position}:{partition}"),
        },
        attempts: request.attempts,
        last_consumer: request.last_consumer.clone(),
        replaced: Vec::new(),
    };
    let fields = &mut message.fields;
    if let Some(topic) = retried_from(fields, request, source) {
        origin.topic = topic.to_string();
        if let Some(id) = origin_id(fields) {
            origin.message_id = id.to_owned();
        }
    } else {
        let own = fields.properties.iter().filter(|pair| is_added(pair));
        origin.replaced = own.cloned().collect();
    }
    for (key, value) in [
        (REAL_TOPIC, &origin.topic),
        (OLD_ORIGIN_ID, &origin.message_id),
        (ORIGIN_ID, &origin.message_id),
        (REAL_SUBSCRIPTION, &origin.subscription),
    ] {
        fields.properties.retain(|pair| pair.key != key);
        fields.properties.push(Property {
            key: Bytes::from_static(key.as_bytes()),
            value: Bytes::from(value.clone()),
        });
    }
    origin
}

/// The topic from which this subscription's library has moved a message to its retry topic.
fn retried_from(
    fields: &UserFields,
    request: &DeadLetterRequest,
    source: &TopicName,
) -> Option<TopicName> {
    let subscription = fields.property(REAL_SUBSCRIPTION);
    let is_own = subscription.is_none_or(|name| name == request.subscription);
    if !is_own || !source.base().ends_with("-RETRY") {
        return None;
    }
    TopicName::parse(fields.property(REAL_TOPIC)?).ok()
}

fn restore_properties(fields: &mut UserFields, origin: Option<&Origin>) {
    fields.properties.retain(|pair| !is_added(pair));
    if let Some(origin) = origin {
        fields.properties.extend(origin.replaced.iter().cloned());
    }
}

/// A message out of a compressed batch can be far larger than any that its topic takes. Earlier releases
/// stored such dead letters uncompressed.
fn compress_if_needed(
    message: &mut Message,
    batch_codec: CompressionType,
    request: &DeadLetterRequest,
) -> Result<(), String> {
    let bytes = message.payload.len();
    let size_max = request.message_size_max as usize;
    let metadata = &mut message.metadata;
    let is_plain = metadata.compression() == CompressionType::None
        && metadata.encryption_keys.is_empty()
        && metadata.num_chunks_from_msg() <= 1;
    let was_compressed = message.index.is_some() && batch_codec != CompressionType::None;
    let codec = if was_compressed && bytes >= COMPRESSED_BYTES_MIN {
        batch_codec
    } else if is_plain && bytes > max_entry_size(request.message_size_max, 1) {
        CompressionType::Zstd
    } else {
        return Ok(());
    };
    let compressed = compress(codec, &message.payload).map_err(|error| error.to_string())?;
    // Expectation: Java drops a message whose payload exceeds the limit, and acknowledges it.
    if compressed.len() > size_max {
        return Err(too_large(compressed.len(), size_max));
    }
    metadata.set_compression(codec);
    metadata.uncompressed_size = u32::try_from(bytes).ok();
    message.payload = compressed.into();
    Ok(())
}

/// A returned dead letter is for one subscription, and stays in this cluster.
fn addressees(request: &DeadLetterRequest) -> Vec<String> {
    if !request.is_redrive {
        return Vec::new();
    }
    vec![
        "__local__".to_owned(),
        format!("{ONLY_FOR_PREFIX}{}", request.subscription),
    ]
}

/// Bytes used by a transfer, including the entries split from a batch.
pub(crate) fn memory_estimate(request: &DeadLetterRequest, source: &TopicName) -> usize {
    let entry_bytes = request.entry.body.len();
    let metadata = metadata_of(&request.entry.body).unwrap_or_default();
    let Some(count) = split_count(&metadata) else {
        return entry_bytes;
    };
    // Both names are in the producer's name, in the properties and in the origin.
    let names = 3 * (source.as_str().len() + request.subscription.len());
    let consumer = request.last_consumer.as_ref().map_or(0, String::len);
    let each = ENTRY_OVERHEAD_BYTES + names + consumer + metadata.schema_id().len();
    entry_bytes + metadata.uncompressed_size() as usize + each * count as usize
}

#[cfg(test)]
mod tests;
