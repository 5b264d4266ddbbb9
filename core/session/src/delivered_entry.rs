//! What a session changes in a stored entry, so that its client's library can read it.

use crate::session::Session;
use bytes::Bytes;
use hulse_model::WallTime;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{
    EntryHeaders, add_checksum, set_metadata_fields, strip_broker_entry_metadata,
};
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::proto::{CompressionType, KeyValue, MessageMetadata};
use std::num::NonZeroU64;

/// What AES-GCM adds to an encrypted payload.
const AUTHENTICATION_TAG_BYTES: usize = 16;

/// Added to an empty message for a library that would otherwise drop it.
const EMPTY_MESSAGE_PROPERTY: &str = "hulse.empty";

/// The first bytes of the protobuf keys of `num_chunks_from_msg` and `encryption_keys`. A search for
/// them spares most plain entries the decoding of their metadata.
const CHUNK_COUNT_KEY: u8 = 27 << 3;
const ENCRYPTION_KEYS_KEY: u8 = (13 << 3) | 2;

/// Tells one delivery of a chunked message from all others to the same client. It starts from the time,
/// because the client may have been connected to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkedDeliveryId(NonZeroU64);

impl ChunkedDeliveryId {
    /// The id that follows a session's previous one.
    pub(crate) fn after(previous: Option<ChunkedDeliveryId>, now: WallTime) -> ChunkedDeliveryId {
        let previous = previous.map_or(0, |id| id.0.get());
        let micros = now.0.saturating_mul(1000);
        ChunkedDeliveryId(NonZeroU64::MIN.saturating_add(previous.max(micros)))
    }
}

impl Session {
    /// Prepares an entry for MESSAGE. Entries published here already have a checksum; others get one
    /// now (see `add_checksum`). With a `chunked_delivery`, the entry gets a uuid made of that. An unparsable
    /// entry is sent unchanged, and the consumer acks it with a validation error.
    #[must_use]
    pub fn entry_for_delivery(
        &self,
        mut entry: Bytes,
        chunked_delivery: Option<ChunkedDeliveryId>,
    ) -> Bytes {
        let Ok(headers) = EntryHeaders::parse(&entry) else {
            return entry;
        };
        let lacks_checksum = headers.checksum.is_none();
        let is_exposed = self.settings.exposes_entry_metadata && self.peer.supports_entry_metadata;
        let has_hidden_metadata = headers.broker_entry_metadata.is_some() && !is_exposed;
        let uncompressed_size = if self.peer.needs_uncompressed_size() {
            missing_uncompressed_size(&headers)
        } else {
            None
        };
        let needs_property = self.peer.drops_empty_messages() && is_empty_message(&headers);
        if uncompressed_size.is_some() || chunked_delivery.is_some() || needs_property {
            let fields = MessageMetadata {
                uncompressed_size,
                properties: Vec::from_iter(needs_property.then(empty_message_property)),
                uuid: chunked_delivery.map(|id| format!("hulse-{}-{}", self.id.0, id.0)),
                ..MessageMetadata::default()
            };
            entry = set_metadata_fields(&entry, &fields).unwrap_or(entry);
        }
        if has_hidden_metadata {
            entry = strip_broker_entry_metadata(&entry).unwrap_or(entry);
        }
        if lacks_checksum {
            entry = add_checksum(&entry).unwrap_or(entry);
        }
        entry
    }
}

/// The number of an entry among the chunks of its message, if it is a chunk.
pub(crate) fn chunk_id(entry: &[u8]) -> Option<i32> {
    let metadata = EntryHeaders::parse(entry).ok()?.metadata;
    if !metadata.contains(&CHUNK_COUNT_KEY) {
        return None;
    }
    peek(metadata).ok().filter(MetadataPeek::is_chunk)?.chunk_id
}

/// Whether an entry is a single message without payload and properties, as most tombstones are.
fn is_empty_message(headers: &EntryHeaders<'_>) -> bool {
    headers.payload.is_empty()
        && MessageMetadata::decode(headers.metadata).is_ok_and(|metadata| {
            metadata.properties.is_empty() && metadata.num_messages_in_batch.is_none()
        })
}

fn empty_message_property() -> KeyValue {
    KeyValue {
        key: Some(EMPTY_MESSAGE_PROPERTY.to_owned()),
        value: Some("true".to_owned()),
    }
}

/// The size of the message that a last chunk or an encrypted entry yields, unless the entry states it.
///
/// `Expectation:` the C++ client, which Python and Node.js wrap, states the size only if it compresses.
fn missing_uncompressed_size(headers: &EntryHeaders<'_>) -> Option<u32> {
    if !headers.metadata.contains(&CHUNK_COUNT_KEY)
        && !headers.metadata.contains(&ENCRYPTION_KEYS_KEY)
    {
        return None;
    }
    let metadata = peek(headers.metadata).ok()?;
    let is_compressed = metadata.compression != CompressionType::None as i32;
    if metadata.uncompressed_size > 0 || is_compressed || metadata.is_non_final_chunk() {
        return None;
    }
    if metadata.is_chunk() {
        u32::try_from(metadata.total_chunk_msg_size?).ok()
    } else if metadata.encrypted {
        u32::try_from(
            headers
                .payload
                .len()
                .checked_sub(AUTHENTICATION_TAG_BYTES)?,
        )
        .ok()
    } else {
        None
    }
}
