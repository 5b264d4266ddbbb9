//! The headers of an entry, as SEND and MESSAGE carry it and storage keeps it:
//!
//! ```text
//! [0x0e02:u16 | length:u32 | BrokerEntryMetadata]   optional; added by a broker
//! [0x0e01:u16 | crc32c:u32]                         optional; covers all that follows
//! length:u32 | MessageMetadata | payload
//! ```
//!
//! The bytes from the metadata's length on are the producer's, end to end: a broker never re-encodes them, or the
//! checksum and fields unknown to it would be lost.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use thiserror::Error;

use crate::checksum;
use crate::proto::{BrokerEntryMetadata, MessageMetadata};

/// Marks the broker entry metadata section.
const BROKER_ENTRY_METADATA_MAGIC: u16 = 0x0e02;

/// Marks the checksum.
const CHECKSUM_MAGIC: u16 = 0x0e01;

/// Size of the checksum and its magic, in bytes.
const CHECKSUM_SECTION_SIZE: usize = 6;

/// The undecoded parts of an entry, as slices (`Bytes::slice_ref` converts them without copying).
/// See `peek` for reading the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryHeaders<'a> {
    /// The encoded BrokerEntryMetadata, if present.
    pub broker_entry_metadata: Option<&'a [u8]>,
    /// The producer's CRC32C, if present.
    pub checksum: Option<u32>,
    /// The bytes covered by the checksum: metadata length, metadata and payload.
    pub covered: &'a [u8],
    /// The encoded MessageMetadata.
    pub metadata: &'a [u8],
    /// One message or a batch, compressed or encrypted as the metadata specifies. May be empty.
    pub payload: &'a [u8],
}

/// The reason an entry is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum EntryError {
    /// The entry ends within a part of its headers.
    #[error("entry of {entry_length} bytes ends within its {part}")]
    Truncated {
        /// The truncated part.
        part: &'static str,
        /// The entry's length in bytes.
        entry_length: usize,
    },
    /// The checksum does not match the content.
    #[error(transparent)]
    Checksum(#[from] ChecksumMismatch),
}

/// An entry's checksum does not match its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("checksum mismatch: the entry says {stated:#010x}, its content has {computed:#010x}")]
pub struct ChecksumMismatch {
    /// CRC32C in the entry.
    pub stated: u32,
    /// CRC32C of the content.
    pub computed: u32,
}

impl<'a> EntryHeaders<'a> {
    /// Finds an entry's parts. Lengths are checked, the checksum is not (see [`EntryHeaders::verify_checksum`]).
    #[inline]
    pub fn parse(entry: &'a [u8]) -> Result<EntryHeaders<'a>, EntryError> {
        let truncated = |part| EntryError::Truncated {
            part,
            entry_length: entry.len(),
        };
        let (broker_entry_metadata, rest) = match after_magic(entry, BROKER_ENTRY_METADATA_MAGIC) {
            None => (None, entry),
            Some(section) => {
                let (metadata, rest) =
                    length_prefixed(section).ok_or(truncated("broker entry metadata"))?;
                (Some(metadata), rest)
            }
        };
        let (checksum, covered) = match after_magic(rest, CHECKSUM_MAGIC) {
            None => (None, rest),
            Some(section) => {
                let (checksum, rest) = section.split_first_chunk().ok_or(truncated("checksum"))?;
                (Some(u32::from_be_bytes(*checksum)), rest)
            }
        };
        let (metadata, payload) = length_prefixed(covered).ok_or(truncated("message metadata"))?;
        Ok(EntryHeaders {
            broker_entry_metadata,
            checksum,
            covered,
            metadata,
            payload,
        })
    }

    /// Verifies the checksum. An entry without one passes, as in Pulsar's broker; `checksum`
    /// distinguishes the two cases.
    pub fn verify_checksum(&self) -> Result<(), ChecksumMismatch> {
        let Some(stated) = self.checksum else {
            return Ok(());
        };
        let computed = checksum::crc32c(self.covered);
        if stated == computed {
            Ok(())
        } else {
            Err(ChecksumMismatch { stated, computed })
        }
    }
}

/// Returns a copy of the entry with a checksum inserted, or the entry itself if it already has one
/// (valid or not).
///
/// `Expectation:` without a checksum, the Go client treats an entry as corrupt, pulsar-rs drops the
/// connection and pulsar-flex blindly skips six bytes. Every entry sent to a consumer must
/// therefore have one.
pub fn add_checksum(entry: &Bytes) -> Result<Bytes, EntryError> {
    let headers = EntryHeaders::parse(entry)?;
    if headers.checksum.is_some() {
        return Ok(entry.clone());
    }
    let mut out = BytesMut::with_capacity(entry.len() + CHECKSUM_SECTION_SIZE);
    if let Some(metadata) = headers.broker_entry_metadata {
        out.put_u16(BROKER_ENTRY_METADATA_MAGIC);
        put_length_prefixed(metadata, &mut out);
    }
    put_checksum(&[headers.covered], &mut out);
    out.put_slice(headers.covered);
    Ok(out.freeze())
}

/// An entry's broker entry metadata. It is empty if the entry has none that can be read.
pub fn broker_entry_metadata(entry: &[u8]) -> BrokerEntryMetadata {
    let section = after_magic(entry, BROKER_ENTRY_METADATA_MAGIC).and_then(length_prefixed);
    let metadata = section.and_then(|(encoded, _)| BrokerEntryMetadata::decode(encoded).ok());
    metadata.unwrap_or_default()
}

/// A copy of an entry with this encoded broker entry metadata instead of its own.
pub fn with_broker_entry_metadata(encoded: &[u8], entry: &[u8]) -> Bytes {
    let section = after_magic(entry, BROKER_ENTRY_METADATA_MAGIC).and_then(length_prefixed);
    let (magic, length) = (
        BROKER_ENTRY_METADATA_MAGIC.to_be_bytes(),
        (encoded.len() as u32).to_be_bytes(),
    );
    [
        &magic[..],
        &length,
        encoded,
        section.map_or(entry, |it| it.1),
    ]
    .concat()
    .into()
}

/// Removes the broker entry metadata without copying. Consumers receive it only if both they and
/// the configuration enable it.
pub fn strip_broker_entry_metadata(entry: &Bytes) -> Result<Bytes, EntryError> {
    match after_magic(entry, BROKER_ENTRY_METADATA_MAGIC) {
        None => Ok(entry.clone()),
        Some(section) => {
            let (_, rest) = length_prefixed(section).ok_or(EntryError::Truncated {
                part: "broker entry metadata",
                entry_length: entry.len(),
            })?;
            Ok(entry.slice_ref(rest))
        }
    }
}

/// Encodes an entry with a checksum, as a producer does. The payload must already be compressed and
/// encrypted as the metadata specifies.
pub fn encode_entry(metadata: &MessageMetadata, payload: &[u8]) -> Bytes {
    assemble(&metadata.encode_to_vec(), payload)
}

/// Adds a transaction id to an entry's metadata, and keeps all its other bytes but the checksum.
pub fn add_transaction_id(
    entry: &[u8],
    most_bits: u64,
    least_bits: u64,
) -> Result<Bytes, EntryError> {
    let headers = EntryHeaders::parse(entry)?;
    let id = MessageMetadata {
        txnid_most_bits: Some(most_bits),
        txnid_least_bits: Some(least_bits),
        ..MessageMetadata::default()
    };
    Ok(assemble(
        &[headers.metadata, &id.encode_to_vec()].concat(),
        headers.payload,
    ))
}

/// Sets single-valued fields in an entry's metadata and adds to repeated ones. It keeps all other bytes but
/// the checksum. Fails if the old checksum is wrong, because the new one would hide the damage.
pub fn set_metadata_fields(entry: &[u8], fields: &MessageMetadata) -> Result<Bytes, EntryError> {
    let headers = EntryHeaders::parse(entry)?;
    headers.verify_checksum()?;
    // Of two occurrences of a field, protobuf takes the last.
    let metadata = [headers.metadata, &fields.encode_to_vec()].concat();
    let changed = assemble(&metadata, headers.payload);
    Ok(match headers.broker_entry_metadata {
        Some(encoded) => with_broker_entry_metadata(encoded, &changed),
        None => changed,
    })
}

pub(crate) fn assemble(metadata: &[u8], payload: &[u8]) -> Bytes {
    let length = (metadata.len() as u32).to_be_bytes();
    let mut out = BytesMut::with_capacity(
        CHECKSUM_SECTION_SIZE + length.len() + metadata.len() + payload.len(),
    );
    put_checksum(&[&length, metadata, payload], &mut out);
    put_length_prefixed(metadata, &mut out);
    out.put_slice(payload);
    out.freeze()
}

fn put_checksum(covered: &[&[u8]], out: &mut BytesMut) {
    out.put_u16(CHECKSUM_MAGIC);
    out.put_u32(checksum::crc32c_parts(covered));
}

fn put_length_prefixed(bytes: &[u8], out: &mut BytesMut) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

/// Strips the magic, if the bytes start with it.
///
/// An entry without a magic starts with the metadata length, which would have to exceed 234 MB to
/// be mistaken for one.
#[inline]
fn after_magic(bytes: &[u8], magic: u16) -> Option<&[u8]> {
    bytes.strip_prefix(&magic.to_be_bytes())
}

/// Splits `length:u32 | that many bytes | rest` into the two.
#[inline]
pub(crate) fn length_prefixed(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

#[cfg(test)]
mod tests;
