//! Stored entries as JSON, decompressed and split into messages, within a size limit.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata, SingleMessageMetadata};
use hulse_pulsar_wire::{Message, lenient};
use serde_json::{Map, Value, json};

/// A page takes no further message once it has this size.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// The size that a message counts in addition to its payload and metadata.
const MESSAGE_OVERHEAD_BYTES: usize = 1024;

/// The size that a property counts in addition to its text.
const PROPERTY_OVERHEAD_BYTES: usize = 128;

/// Of a longer payload only the start is returned.
const PAYLOAD_BYTES_MAX: usize = 1024 * 1024;

/// Decoded metadata takes many times its size, so an entry with more is not described.
const METADATA_BYTES_MAX: usize = 256 * 1024;

/// The entries of one response.
#[derive(Debug)]
pub struct Page {
    entries: Vec<Value>,
    bytes: usize,
    uncompressed_bytes_max: usize,
}

impl Page {
    /// An empty page that does not decompress entries beyond the given size.
    #[must_use]
    pub fn new(uncompressed_bytes_max: usize) -> Page {
        Page {
            entries: Vec::new(),
            bytes: 0,
            uncompressed_bytes_max,
        }
    }

    /// Whether the page is below its size limit and has fewer than `count` entries.
    #[must_use]
    pub fn has_room(&self, count: usize) -> bool {
        self.entries.len() < count && self.bytes < PAGE_BYTES
    }

    /// Adds an entry. If some or all of its messages are left out, its field `error` says why.
    pub fn add(&mut self, id: String, entry: &Bytes) {
        let mut json = json!({"id": id, "size": entry.len()});
        let mut messages = Vec::new();
        if let Err(error) = self.describe(entry, &mut json, &mut messages) {
            json["error"] = error.into();
        }
        json["messages"] = messages.into();
        self.entries.push(json);
    }

    /// The entries, in the order in which they were added.
    #[must_use]
    pub fn into_entries(self) -> Vec<Value> {
        self.entries
    }

    fn describe(
        &mut self,
        entry: &Bytes,
        json: &mut Value,
        messages: &mut Vec<Value>,
    ) -> Result<(), String> {
        let headers = EntryHeaders::parse(entry).map_err(|error| error.to_string())?;
        check_metadata_size(headers.metadata.len())?;
        let metadata = lenient::message_metadata(headers.metadata)
            .map_err(|error| format!("corrupt message metadata: {error}"))?;
        self.bytes += headers.metadata.len();
        add_entry_fields(json, &metadata);
        let payload = entry.slice_ref(headers.payload);
        // Only a consumer can decrypt a payload, or join the chunks that are compressed together.
        if !metadata.encryption_keys.is_empty() || metadata.num_chunks_from_msg() > 1 {
            messages.push(self.message(&as_single(metadata), &payload));
            return Ok(());
        }
        let payload = self.uncompressed(&metadata, payload)?;
        let Some(count) = metadata.num_messages_in_batch else {
            messages.push(self.message(&as_single(metadata), &payload));
            return Ok(());
        };
        let mut batch = BatchIter::new(payload, u32::try_from(count).unwrap_or(0));
        for index in 0..count {
            if self.bytes >= PAGE_BYTES {
                return Err(format!(
                    "only {index} of its {count} messages fit in this page"
                ));
            }
            if let Some((length, rest)) = batch.rest().split_first_chunk() {
                check_metadata_size(rest.len().min(u32::from_be_bytes(*length) as usize))?;
            }
            let Some(single) = batch.next() else { break };
            let single = single.map_err(|error| error.to_string())?;
            messages.push(self.message(&single.metadata, &single.payload));
        }
        Ok(())
    }

    fn uncompressed(&self, metadata: &MessageMetadata, payload: Bytes) -> Result<Bytes, String> {
        let (size, limit) = (
            metadata.uncompressed_size() as usize,
            self.uncompressed_bytes_max,
        );
        match metadata.compression() {
            CompressionType::None => Ok(payload),
            _ if size > limit => Err(format!(
                "its uncompressed size of {size} bytes exceeds the HTTP limit of {limit}"
            )),
            codec => decompress(codec, &payload, size)
                .map(Bytes::from)
                .map_err(|error| error.to_string()),
        }
    }

    fn message(&mut self, metadata: &SingleMessageMetadata, payload: &[u8]) -> Value {
        let start = &payload[..payload.len().min(PAYLOAD_BYTES_MAX)];
        self.bytes += MESSAGE_OVERHEAD_BYTES + start.len() + metadata.encoded_len();
        self.bytes += metadata.properties.len() * PROPERTY_OVERHEAD_BYTES;
        let pairs = metadata.properties.iter();
        let properties =
            Map::from_iter(pairs.map(|pair| (pair.key().to_owned(), pair.value().into())));
        json!({
            "key": metadata.partition_key,
            "keyIsBase64": metadata.partition_key_b64_encoded(),
            "properties": properties,
            "eventTime": metadata.event_time.filter(|time| *time > 0),
            "size": payload.len(),
            "payload": (!metadata.null_value()).then(|| BASE64_STANDARD.encode(start)),
        })
    }
}

fn check_metadata_size(bytes: usize) -> Result<(), String> {
    if bytes > METADATA_BYTES_MAX {
        return Err(format!(
            "its metadata of {bytes} bytes exceeds the HTTP limit of {METADATA_BYTES_MAX}"
        ));
    }
    Ok(())
}

fn add_entry_fields(json: &mut Value, metadata: &MessageMetadata) {
    let version = metadata.schema_version().try_into().ok();
    json["schemaVersion"] = json!(version.map(i64::from_be_bytes));
    json["producer"] = json!(metadata.producer_name());
    json["sequenceId"] = json!(metadata.sequence_id());
    json["publishTime"] = json!(metadata.publish_time());
    json["deliverAt"] = json!(metadata.deliver_at_time);
    json["replicatedFrom"] = json!(metadata.replicated_from);
    json["markerType"] = json!(metadata.marker_type);
    json["compression"] = json!(metadata.compression().as_str_name());
    json["batchSize"] = json!(metadata.num_messages_in_batch);
    json["encrypted"] = json!(!metadata.encryption_keys.is_empty());
    json["chunkId"] = json!(metadata.chunk_id);
    json["chunks"] = json!(metadata.num_chunks_from_msg);
    if metadata
        .txnid_most_bits
        .or(metadata.txnid_least_bits)
        .is_some()
    {
        let (most, least) = (metadata.txnid_most_bits(), metadata.txnid_least_bits());
        json["txnId"] = format!("({most},{least})").into();
    }
}

/// The metadata that the entry's message would have in a batch.
fn as_single(metadata: MessageMetadata) -> SingleMessageMetadata {
    SingleMessageMetadata {
        properties: metadata.properties,
        partition_key: metadata.partition_key,
        partition_key_b64_encoded: metadata.partition_key_b64_encoded,
        event_time: metadata.event_time,
        null_value: metadata.null_value,
        ..SingleMessageMetadata::default()
    }
}

#[cfg(test)]
mod tests;
