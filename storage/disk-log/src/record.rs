//! The record format.
//!
//! ```text
//! 0   4  magic "HuRe"
//! 4   1  kind; 1: an entry; 2: a sync marker, which has zeros from 20 on and no body
//! 5   3  zeros
//! 8   4  size of the stored entry (36 + body size)
//! 12  4  start offset of this record's group
//! 16  4  CRC32C of store id, segment number, this record's offset, bytes 0..16 and 20..56
//! 20  8  ledger            ─┐
//! 28  8  entry              │ the entry as a bookie stores it (BookKeeper, digest type CRC32C)
//! 36  8  last confirmed     │
//! 44  8  sum of body bytes  │
//! 52  4  digest: CRC32C of the 32 bytes before it and the body
//! 56     body              ─┘
//!        zeros up to a multiple of 8
//! ```
//! All numbers are big-endian. The body is checksummed once, by the digest. The record checksum
//! binds the digest to this offset in this segment.
//!
//! In a bookie's log the body is the client's own digest, of any type, followed by the payload.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest, crc32_iscsi};

use crate::header::HEADER_BYTES;
use crate::manifest::take;

/// Records begin at multiples of this, in bytes.
pub const ALIGNMENT: u32 = 8;
/// Bytes of a record before the body.
pub const RECORD_HEADER_BYTES: usize = 56;
/// Bytes of a stored entry before the body.
pub const ENTRY_HEADER_BYTES: usize = 36;
/// First bytes of every record.
pub const MAGIC: &[u8; 4] = b"HuRe";

const KIND_ENTRY: u8 = 1;
const KIND_SYNC_MARKER: u8 = 2;
const FRAME_BYTES: usize = RECORD_HEADER_BYTES - ENTRY_HEADER_BYTES;

/// An entry to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The ledger.
    pub ledger: i64,
    /// The entry id.
    pub entry: i64,
    /// The highest entry confirmed to the application when this one was sent (-1: none).
    pub last_confirmed: i64,
    /// The sum of body bytes of the ledger up to and including this entry.
    pub length: u64,
    /// The entry body.
    pub body: Bytes,
}

/// The location of a record in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    /// File offset of the record.
    pub offset: u32,
    /// Record size, excluding padding.
    pub bytes: u32,
}

impl Location {
    /// Stands for an entry id inside a run that has no record in that run. It is far from zero and
    /// from any valid location, so that damage does not produce it.
    pub const HOLE: Location = Location {
        offset: u32::from_be_bytes(*b"Hole"),
        bytes: 0,
    };

    /// Where the next record may begin.
    pub fn end(self) -> u64 {
        align(u64::from(self.offset) + u64::from(self.bytes))
    }

    /// Bytes of the body.
    pub fn body_bytes(self) -> u64 {
        u64::from(self.bytes).saturating_sub(RECORD_HEADER_BYTES as u64)
    }
}

/// An entry read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// The entry id.
    pub entry: i64,
    /// See [`Record::last_confirmed`].
    pub last_confirmed: i64,
    /// See [`Record::length`].
    pub length: u64,
    /// The entry body.
    pub body: Bytes,
}

/// The seed of all checksums in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChecksumSeed {
    /// The store's id.
    pub store_id: [u8; 16],
    /// The segment's number.
    pub number: u64,
}

impl ChecksumSeed {
    /// CRC32C of the seed, an offset and `parts`.
    pub(crate) fn crc(&self, offset: u32, parts: &[&[u8]]) -> u32 {
        let mut crc = Digest::new(CrcAlgorithm::Crc32Iscsi);
        crc.update(&self.store_id);
        crc.update(&self.number.to_be_bytes());
        crc.update(&offset.to_be_bytes());
        for part in parts {
            crc.update(part);
        }
        low_half(crc.finalize())
    }

    fn record_crc(&self, offset: u32, header: &[u8; RECORD_HEADER_BYTES]) -> u32 {
        // One CRC call over a copy is faster than several short ones.
        let mut checked = [0; 28 + 16 + ENTRY_HEADER_BYTES];
        checked[..16].copy_from_slice(&self.store_id);
        checked[16..24].copy_from_slice(&self.number.to_be_bytes());
        checked[24..28].copy_from_slice(&offset.to_be_bytes());
        checked[28..44].copy_from_slice(&header[..16]);
        checked[44..].copy_from_slice(&header[FRAME_BYTES..]);
        crc32_iscsi(&checked)
    }
}

/// A record header with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// 1 for an entry. Other kinds are skipped.
    pub kind: u8,
    /// Bytes of the whole record up to the end of the body.
    pub bytes: u32,
    /// Everything before this offset had been synced when the record was written.
    pub group_start: u32,
    /// See [`Record`].
    pub ledger: i64,
    /// See [`Record`].
    pub entry: i64,
    /// See [`Record`].
    pub last_confirmed: i64,
    /// See [`Record`].
    pub length: u64,
    digest: u32,
    first_bytes: [u8; 32],
}

impl RecordHeader {
    /// Decodes a record header. `None` unless it was written at this offset of this segment.
    pub fn decode(bytes: &[u8], seed: &ChecksumSeed, offset: u32) -> Option<RecordHeader> {
        let header: &[u8; RECORD_HEADER_BYTES] = bytes.first_chunk()?;
        if !header.starts_with(MAGIC) {
            return None;
        }
        let mut rest = &header[4..];
        let [kind, ..] = take::<4>(&mut rest)?;
        let entry_bytes = u32::from_be_bytes(take(&mut rest)?);
        let group_start = u32::from_be_bytes(take(&mut rest)?);
        let crc = u32::from_be_bytes(take(&mut rest)?);
        let first_bytes = *rest.first_chunk::<32>()?;
        if seed.record_crc(offset, header) != crc
            || group_start > offset
            || group_start < HEADER_BYTES
        {
            return None;
        }
        Some(RecordHeader {
            kind,
            bytes: (FRAME_BYTES as u32).checked_add(entry_bytes)?,
            group_start,
            ledger: i64::from_be_bytes(take(&mut rest)?),
            entry: i64::from_be_bytes(take(&mut rest)?),
            last_confirmed: i64::from_be_bytes(take(&mut rest)?),
            length: u64::from_be_bytes(take(&mut rest)?),
            digest: u32::from_be_bytes(take(&mut rest)?),
            first_bytes,
        })
        .filter(|header| header.bytes as usize >= RECORD_HEADER_BYTES)
    }

    /// Whether this is an entry rather than a sync marker or a record kind from a later version.
    pub fn is_entry(&self) -> bool {
        self.kind == KIND_ENTRY
    }

    /// Whether `body` matches the stored length and digest.
    pub fn matches_body(&self, body: &[u8]) -> bool {
        body.len() + RECORD_HEADER_BYTES == self.bytes as usize
            && digest(&self.first_bytes, body) == self.digest
    }
}

/// Encodes a record header.
pub fn encode_record_header(
    record: &Record,
    seed: &ChecksumSeed,
    offset: u32,
    group_start: u32,
) -> [u8; RECORD_HEADER_BYTES] {
    let mut header = [0; RECORD_HEADER_BYTES];
    header[..4].copy_from_slice(MAGIC);
    header[4] = KIND_ENTRY;
    let entry_bytes = (ENTRY_HEADER_BYTES + record.body.len()) as u32;
    header[8..12].copy_from_slice(&entry_bytes.to_be_bytes());
    header[12..16].copy_from_slice(&group_start.to_be_bytes());
    header[20..28].copy_from_slice(&record.ledger.to_be_bytes());
    header[28..36].copy_from_slice(&record.entry.to_be_bytes());
    header[36..44].copy_from_slice(&record.last_confirmed.to_be_bytes());
    header[44..52].copy_from_slice(&record.length.to_be_bytes());
    let digest = digest(&header[20..52], &record.body);
    header[52..].copy_from_slice(&digest.to_be_bytes());
    let crc = seed.record_crc(offset, &header);
    header[16..20].copy_from_slice(&crc.to_be_bytes());
    header
}

/// Encodes a group without entries, which proves that everything before `offset` was synced.
pub(crate) fn encode_sync_marker(seed: &ChecksumSeed, offset: u32) -> [u8; RECORD_HEADER_BYTES] {
    let mut header = [0; RECORD_HEADER_BYTES];
    header[..4].copy_from_slice(MAGIC);
    header[4] = KIND_SYNC_MARKER;
    header[8..12].copy_from_slice(&(ENTRY_HEADER_BYTES as u32).to_be_bytes());
    header[12..16].copy_from_slice(&offset.to_be_bytes());
    let crc = seed.record_crc(offset, &header);
    header[16..20].copy_from_slice(&crc.to_be_bytes());
    header
}

/// BookKeeper's CRC32C digest of an entry: over its first 32 bytes and its body.
pub fn digest(first_bytes: &[u8], body: &[u8]) -> u32 {
    let mut crc = Digest::new(CrcAlgorithm::Crc32Iscsi);
    crc.update(first_bytes);
    crc.update(body);
    low_half(crc.finalize())
}

/// The next offset at which a record may begin.
pub(crate) fn align(offset: u64) -> u64 {
    offset.next_multiple_of(u64::from(ALIGNMENT))
}

fn low_half(crc: u64) -> u32 {
    crc as u32
}

#[cfg(test)]
mod tests;
