//! Returns an entry over HTTP as Pulsar does: the payload in the body and the metadata in headers.

use super::MESSAGE_BYTES_MAX;
use crate::http::error::{ApiError, ApiResult};
use crate::http::response::header_value;
use crate::stats::format_timestamp;
use axum::body::Bytes;
use axum::http::HeaderName;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_events::StoredEntry;
use hulse_events::transaction_reports::EntryState;
use hulse_model::WallTime;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::{EntryHeaders, broker_entry_metadata};
use hulse_pulsar_wire::lenient;
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};
use serde_json::{Map, Value};

type Headers = Vec<(&'static str, String)>;

/// Returns the entry as it is stored. Headers cannot carry every key and name.
pub(super) fn raw(entry: StoredEntry, state: EntryState) -> Response {
    let state = state.label().map(|label| [("x-hulse-txn-state", label)]);
    ([("x-hulse-entry", "raw")], state, entry.body).into_response()
}

/// Returns the response and the exact spelling of its header names. Decompresses the payload unless
/// it is encrypted.
pub(super) fn render(
    entry: &StoredEntry,
    state: EntryState,
) -> ApiResult<(Response, Vec<&'static str>)> {
    let read = EntryHeaders::parse(&entry.body).map_err(|error| error.to_string());
    let read = read.and_then(|headers| {
        let metadata = lenient::message_metadata(headers.metadata);
        let metadata = metadata.map_err(|error| format!("corrupt message metadata: {error}"))?;
        Ok((headers.payload, headers.metadata.len(), metadata))
    });
    let (payload, metadata_bytes, metadata) = read.map_err(|error| {
        let text = format!("the entry at {} cannot be read: {error}", entry.position);
        ApiError::new(500, text)
    })?;
    let bytes = uncompressed_payload(entry, payload, &metadata).map_err(|error| {
        let text = format!("cannot return the entry at {}: {error}", entry.position);
        ApiError::new(500, text)
    })?;
    let mut response = bytes.into_response();
    let mut names = Vec::new();
    for (name, value) in headers_of(entry, state, entry.body.len() - metadata_bytes, &metadata) {
        // Skip producer-supplied values that are not valid in a header.
        if let (Ok(key), Some(value)) = (HeaderName::try_from(name), header_value(&value)) {
            response.headers_mut().append(key, value);
            names.push(name);
        }
    }
    names.dedup();
    Ok((response, names))
}

fn uncompressed_payload(
    entry: &StoredEntry,
    payload: &[u8],
    metadata: &MessageMetadata,
) -> Result<Bytes, String> {
    let is_encrypted = !metadata.encryption_keys.is_empty();
    if is_encrypted || metadata.compression() == CompressionType::None {
        return Ok(entry.body.slice_ref(payload));
    }
    let size = metadata.uncompressed_size() as usize;
    if size > MESSAGE_BYTES_MAX {
        return Err(format!(
            "its uncompressed size of {size} bytes exceeds the HTTP limit of \
             {MESSAGE_BYTES_MAX}; read it with a consumer"
        ));
    }
    let uncompressed = decompress(metadata.compression(), payload, size);
    uncompressed
        .map(Bytes::from)
        .map_err(|error| error.to_string())
}

/// How many messages an entry has, if it is a batch.
pub fn batch_size(entry: &StoredEntry) -> Option<u32> {
    let headers = EntryHeaders::parse(&entry.body).ok()?;
    let metadata = lenient::message_metadata(headers.metadata).ok()?;
    u32::try_from(metadata.num_messages_in_batch?).ok()
}

fn headers_of(
    entry: &StoredEntry,
    state: EntryState,
    batch_bytes: usize,
    metadata: &MessageMetadata,
) -> Headers {
    let pairs = metadata.properties.iter();
    let properties: Map<String, Value> = pairs
        .map(|pair| (pair.key().to_owned(), Value::from(pair.value())))
        .collect();
    let time = |millis: u64| format_timestamp(WallTime(millis));
    let added = broker_entry_metadata(&entry.body);
    let mut headers: Headers = vec![
        ("X-Pulsar-Message-ID", entry.position.to_string()),
        (
            "X-Pulsar-PROPERTY",
            to_ascii_json(&Value::Object(properties)),
        ),
        ("X-Pulsar-publish-time", time(metadata.publish_time())),
        (
            "X-Pulsar-Is-Encrypted",
            (!metadata.encryption_keys.is_empty()).to_string(),
        ),
        (
            "X-Pulsar-producer-name",
            metadata.producer_name().to_owned(),
        ),
        ("X-Pulsar-sequence-id", metadata.sequence_id().to_string()),
        ("X-Pulsar-txn-uncommitted", state.is_held_back.to_string()),
    ];
    let (timestamp, index) = (
        added.broker_timestamp.map(time),
        added.index.map(|it| it.to_string()),
    );
    headers.extend(timestamp.map(|it| ("X-Pulsar-Broker-Entry-METADATA-timestamp", it)));
    headers.extend(index.map(|it| ("X-Pulsar-Broker-Entry-METADATA-index", it)));
    let mut add_header = |name, value: Option<String>| {
        headers.extend(value.map(|value| (name, value)));
    };
    let number = |value: Option<i32>| value.map(|value| value.to_string());
    add_header("X-Pulsar-event-time", metadata.event_time.map(time));
    let deliver_at = metadata.deliver_at_time;
    let deliver_at = deliver_at.and_then(|millis| u64::try_from(millis).ok());
    add_header("X-Pulsar-deliver-at-time", deliver_at.map(time));
    let batch = metadata.num_messages_in_batch;
    add_header("X-Pulsar-num-batch-message", number(batch));
    add_header(
        "X-Pulsar-batch-size",
        batch.map(|_| batch_bytes.to_string()),
    );
    let null_value = metadata.null_value;
    add_header("X-Pulsar-null-value", null_value.map(|is| is.to_string()));
    let chunks = metadata.num_chunks_from_msg;
    add_header("X-Pulsar-PROPERTY-TOTAL-CHUNKS", number(chunks));
    add_header("X-Pulsar-PROPERTY-CHUNK-ID", number(metadata.chunk_id));
    add_header("X-Pulsar-num-chunks-from-msg", number(chunks));
    let total = metadata.total_chunk_msg_size;
    add_header("X-Pulsar-total-chunk-msg-size", number(total));
    add_header("X-Pulsar-chunk-id", number(metadata.chunk_id));
    add_header("X-Pulsar-replicated-from", metadata.replicated_from.clone());
    for cluster in &metadata.replicate_to {
        add_header("X-Pulsar-replicated-to", Some(cluster.clone()));
    }
    add_header("X-Pulsar-partition-key", metadata.partition_key.clone());
    let codec = metadata.compression;
    let codec = codec.and_then(|codec| CompressionType::try_from(codec).ok());
    let codec = codec.map(|codec| codec.as_str_name().to_owned());
    add_header("X-Pulsar-compression", codec);
    let size = metadata.uncompressed_size;
    add_header(
        "X-Pulsar-uncompressed-size",
        size.map(|size| size.to_string()),
    );
    add_header("X-Pulsar-encryption-algo", metadata.encryption_algo.clone());
    for key in &metadata.encryption_keys {
        let bytes = key.encode_to_vec();
        add_header(
            "X-Pulsar-Base64-encryption-keys",
            Some(BASE64_STANDARD.encode(bytes)),
        );
    }
    let to_base64 = |bytes: Option<&[u8]>| bytes.map(|bytes| BASE64_STANDARD.encode(bytes));
    let parameter = metadata.encryption_param.as_deref();
    add_header("X-Pulsar-Base64-encryption-param", to_base64(parameter));
    let version = metadata.schema_version.as_deref();
    add_header("X-Pulsar-Base64-schema-version", to_base64(version));
    let ordering = metadata.ordering_key.as_deref();
    add_header("X-Pulsar-Base64-ordering-key", to_base64(ordering));
    let encoded = metadata.partition_key_b64_encoded;
    add_header(
        "X-Pulsar-partition-key-b64-encoded",
        encoded.map(|is| is.to_string()),
    );
    add_header("X-Pulsar-marker-type", number(metadata.marker_type));
    let (most, least) = (metadata.txnid_most_bits, metadata.txnid_least_bits);
    let signed = |bits: u64| bits.cast_signed().to_string();
    add_header("X-Pulsar-txnid-most-bits", most.map(signed));
    add_header("X-Pulsar-txnid-least-bits", least.map(signed));
    add_header(
        "X-Pulsar-txn-aborted",
        most.or(least).map(|_| state.is_aborted.to_string()),
    );
    let highest = metadata.highest_sequence_id;
    add_header(
        "X-Pulsar-highest-sequence-id",
        highest.map(|id| id.to_string()),
    );
    add_header("X-Pulsar-uuid", metadata.uuid.clone());
    let null_key = metadata.null_partition_key;
    add_header(
        "X-Pulsar-null-partition-key",
        null_key.map(|is| is.to_string()),
    );
    headers
}

/// Escapes non-ASCII characters so that the JSON is safe in a header. They can occur only inside
/// JSON strings.
fn to_ascii_json(json: &Value) -> String {
    let mut text = String::new();
    for character in json.to_string().chars() {
        match character {
            ' '..='~' => text.push(character),
            _ => {
                let units = character.encode_utf16(&mut [0; 2]).to_vec();
                text.extend(units.iter().map(|unit| format!("\\u{unit:04x}")));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests;
