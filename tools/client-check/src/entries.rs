//! Builds the entries that the broker delivers, and reads those that the client sends.

use crate::failure::{Failure, FailureKind};
use crate::scenario::Shape;
use bytes::{BufMut, Bytes, BytesMut};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::batch::{BatchBuilder, BatchIter};
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::{
    BrokerEntryMetadata, CompressionType, MessageMetadata, SingleMessageMetadata,
};

const CHUNKS: usize = 3;

/// The magic number and the checksum at the start of an entry.
const CHECKSUM_BYTES: usize = 6;

const BROKER_ENTRY_METADATA_MAGIC: u16 = 0x0e02;

/// The entry that holds these payloads, or for [`Shape::Chunked`] the entries.
pub fn encode(shape: Shape, sequence_id: u64, payloads: &[Bytes]) -> Vec<Bytes> {
    let mut metadata = MessageMetadata {
        producer_name: Some("check".to_owned()),
        sequence_id: Some(sequence_id),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    let mut payload = match payloads {
        [single] => single.clone(),
        _ => {
            metadata.num_messages_in_batch = Some(payloads.len() as i32);
            let kept = match shape {
                Shape::Truncated => payloads.len() / 2,
                _ => payloads.len(),
            };
            let mut batch = BatchBuilder::new();
            for payload in payloads.iter().take(kept) {
                batch.push(SingleMessageMetadata::default(), payload);
            }
            batch.finish()
        }
    };
    metadata.uncompressed_size = Some(payload.len() as u32);
    match shape {
        Shape::Chunked => return chunks(metadata, &payload),
        Shape::BadCompression => {
            metadata.set_compression(CompressionType::Lz4);
            // A literal whose length field does not end.
            payload = Bytes::from_static(&[0xff; 16]);
        }
        _ => {}
    }
    let mut entry = BytesMut::from(encode_entry(&metadata, &payload));
    match shape {
        Shape::NoChecksum => entry = entry.split_off(CHECKSUM_BYTES),
        // The metadata stays intact, so the client can still learn the size of the batch.
        Shape::BadChecksum | Shape::BadChecksumWithPermits => {
            if let Some(last) = entry.last_mut() {
                *last ^= 1;
            }
        }
        Shape::BrokerMetadata => {
            let added = BrokerEntryMetadata {
                broker_timestamp: Some(1),
                index: Some(sequence_id),
            };
            let mut prefixed = BytesMut::new();
            prefixed.put_u16(BROKER_ENTRY_METADATA_MAGIC);
            prefixed.put_u32(added.encoded_len() as u32);
            prefixed.put_slice(&added.encode_to_vec());
            prefixed.put_slice(&entry);
            entry = prefixed;
        }
        _ => {}
    }
    vec![entry.freeze()]
}

fn chunks(mut metadata: MessageMetadata, payload: &[u8]) -> Vec<Bytes> {
    let chunks = payload.chunks(payload.len().div_ceil(CHUNKS));
    metadata.uuid = Some(format!("check-{}", metadata.sequence_id()));
    metadata.num_chunks_from_msg = Some(chunks.len() as i32);
    metadata.total_chunk_msg_size = Some(payload.len() as i32);
    // Clients expire an incomplete message by its publish time, so it is in the year 2096.
    metadata.publish_time = Some(4_000_000_000_000);
    let entries = (0..).zip(chunks).map(|(id, chunk)| {
        metadata.chunk_id = Some(id);
        encode_entry(&metadata, chunk)
    });
    entries.collect()
}

/// The payloads in the entry of a SEND.
pub fn decode(entry: &Bytes) -> Result<Vec<Bytes>, Failure> {
    let invalid = |error: &dyn std::fmt::Display| {
        FailureKind::InvalidFrame.because(format!("a SEND has an invalid entry: {error}"))
    };
    let headers = EntryHeaders::parse(entry).map_err(|error| invalid(&error))?;
    headers.verify_checksum().map_err(|error| invalid(&error))?;
    let metadata = MessageMetadata::decode(headers.metadata).map_err(|error| invalid(&error))?;
    if metadata.compression() != CompressionType::None || !metadata.encryption_keys.is_empty() {
        return Err(FailureKind::Contract.because("the producer must not compress or encrypt"));
    }
    let payload = entry.slice_ref(headers.payload);
    let Some(size) = metadata.num_messages_in_batch else {
        return Ok(vec![payload]);
    };
    let messages = BatchIter::new(payload, size.unsigned_abs());
    let payloads = messages.map(|message| message.map(|message| message.payload));
    let payloads: Result<_, _> = payloads.collect();
    payloads.map_err(|error| invalid(&error))
}
