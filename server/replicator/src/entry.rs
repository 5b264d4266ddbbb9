//! Reads and changes the metadata of an entry that is forwarded.
//!
//! Fields are copied as they are encoded, so unknown fields and keys that are not UTF-8 survive. The
//! payload is not unpacked, decompressed or decrypted.

use bytes::{BufMut, Bytes, BytesMut};
use hulse_chunks::{SOURCE_PROPERTY, relay_source};
use hulse_model::Position;
use hulse_pulsar_wire::checksum::crc32c;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use hulse_pulsar_wire::replication::{OWN_SEQUENCE_ID_PROPERTY, SOURCE_POSITION_PROPERTY};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

// Field numbers of `MessageMetadata`.
const PRODUCER_NAME: u32 = 1;
const SEQUENCE_ID: u32 = 2;
const PROPERTIES: u32 = 4;
const REPLICATED_FROM: u32 = 5;
const REPLICATE_TO: u32 = 7;
const SCHEMA_VERSION: u32 = 16;
const TXNID_LEAST_BITS: u32 = 22;
const TXNID_MOST_BITS: u32 = 23;
const HIGHEST_SEQUENCE_ID: u32 = 24;

/// The checksum's magic, the checksum and the metadata's length.
const HEADER: [u8; 10] = [0x0e, 0x01, 0, 0, 0, 0, 0, 0, 0, 0];

/// The bits of a sequence id that hold the entry id.
const ENTRY_BITS: u32 = 28;

/// A valid entry.
pub(crate) struct Entry<'a> {
    headers: EntryHeaders<'a>,
    pub metadata: MetadataPeek<'a>,
    /// Whether it came from another cluster, or was pulled.
    pub is_replicated: bool,
    /// Whether `replicate_to` is present.
    is_restricted: bool,
    pub schema_version: Option<&'a [u8]>,
}

/// What to change. The transaction id and any earlier source position are always removed.
#[derive(Default)]
pub(crate) struct Changes<'a> {
    pub replicated_from: Option<&'a str>,
    pub source_position: Option<Position>,
    /// Makes it the message of this producer, with this sequence id for a whole batch.
    pub producer: Option<(&'a str, u64)>,
    /// `None` removes the version.
    pub schema_version: Option<Bytes>,
}

impl<'a> Entry<'a> {
    pub fn parse(entry: &'a [u8]) -> Result<Entry<'a>, String> {
        let headers = EntryHeaders::parse(entry).map_err(|error| error.to_string())?;
        let mut entry = Entry {
            metadata: peek(headers.metadata).map_err(|error| error.to_string())?,
            headers,
            is_replicated: false,
            is_restricted: false,
            schema_version: None,
        };
        for field in fields(headers.metadata) {
            match field.number {
                REPLICATED_FROM => entry.is_replicated = true,
                REPLICATE_TO => entry.is_restricted = true,
                SCHEMA_VERSION => entry.schema_version = Some(field.value),
                _ => {}
            }
        }
        Ok(entry)
    }

    /// Whether `replicate_to` is absent or names the cluster.
    pub fn is_for(&self, cluster: &str) -> bool {
        !self.is_restricted
            || fields(self.headers.metadata)
                .any(|field| field.number == REPLICATE_TO && field.value == cluster.as_bytes())
    }

    /// A copy with these changes and a new checksum.
    pub fn rewrite(&self, changes: Changes<'_>) -> Bytes {
        let mut added = MessageMetadata {
            producer_name: changes.producer.map(|(name, _)| name.to_owned()),
            sequence_id: changes.producer.map(|(_, sequence_id)| sequence_id),
            replicated_from: changes.replicated_from.map(str::to_owned),
            schema_version: changes.schema_version,
            properties: Vec::from_iter(changes.source_position.map(|position| KeyValue {
                key: Some(SOURCE_POSITION_PROPERTY.to_owned()),
                value: Some(format!("{}:{}", position.ledger, position.entry)),
            })),
            ..MessageMetadata::default()
        };
        if changes.producer.is_some() && self.metadata.is_non_final_chunk() {
            added.properties.push(KeyValue {
                key: Some(OWN_SEQUENCE_ID_PROPERTY.to_owned()),
                value: added.producer_name.clone(),
            });
        }
        // A new producer name hides the route by which the entry has come here.
        let is_renamed = changes.producer.is_some();
        if is_renamed
            && let Some(source) = relay_source(self.headers.metadata, self.metadata.producer_name)
        {
            added.properties.push(KeyValue {
                key: Some(SOURCE_PROPERTY.to_owned()),
                value: Some(format!("{source:016x}")),
            });
        }
        let is_replaced = |key: &[u8]| {
            key == SOURCE_POSITION_PROPERTY.as_bytes()
                || is_renamed && key == SOURCE_PROPERTY.as_bytes()
        };
        let is_removed = |field: &Field<'_>| match field.number {
            PRODUCER_NAME | SEQUENCE_ID | HIGHEST_SEQUENCE_ID => added.producer_name.is_some(),
            REPLICATED_FROM => added.replicated_from.is_some(),
            SCHEMA_VERSION | TXNID_LEAST_BITS | TXNID_MOST_BITS => true,
            PROPERTIES => fields(field.value).any(|key| key.number == 1 && is_replaced(key.value)),
            _ => false,
        };
        let capacity = HEADER.len() + self.headers.covered.len() + added.encoded_len();
        let mut out = BytesMut::with_capacity(capacity);
        out.put_slice(&HEADER);
        for field in fields(self.headers.metadata).filter(|field| !is_removed(field)) {
            out.put_slice(field.encoded);
        }
        added.encode_raw(&mut out);
        let metadata_length = (out.len() - HEADER.len()) as u32;
        out.put_slice(self.headers.payload);
        let (mut checksum, covered) = out.split_at_mut(6);
        (&mut *covered).put_u32(metadata_length);
        checksum.put_u16(0x0e01);
        checksum.put_u32(crc32c(covered));
        out.freeze()
    }
}

/// A sequence id that increases with the position, so that a target can deduplicate without any
/// state at the source.
pub(crate) fn sequence_id_of(position: Position) -> Result<u64, String> {
    let is_in_range = (0..1 << (63 - ENTRY_BITS)).contains(&position.ledger)
        && (0..1 << ENTRY_BITS).contains(&position.entry);
    match is_in_range {
        true => Ok((position.ledger << ENTRY_BITS | position.entry).unsigned_abs()),
        false => Err(format!(
            "the position {position} does not fit a sequence id"
        )),
    }
}

struct Field<'a> {
    number: u32,
    /// With its key.
    encoded: &'a [u8],
    /// Without its length, if it has one.
    value: &'a [u8],
}

/// The fields of a message that `peek` has accepted.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let start = Some(rest).filter(|rest| !rest.is_empty())?;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let mut value = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        if wire_type == WireType::LengthDelimited {
            decode_varint(&mut value).ok()?;
        }
        Some(Field {
            number,
            encoded: start.get(..start.len() - rest.len())?,
            value: value.get(..value.len() - rest.len())?,
        })
    })
}
