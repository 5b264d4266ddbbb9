//! The segment header block.
//!
//! ```text
//! 0   8  magic "HulseSeg"
//! 8   4  segment layout version (1)
//! 12  4  flags; 1: compacted segment, sorted by ledger
//! 16  8  segment number (generation)
//! 24  4  preallocated file size, in bytes
//! 28  8  number of the previous segment (0: none)
//! 36  4  end offset of the previous segment's records
//! 40 16  store id
//! 56  4  CRC32C of the 56 bytes before it
//! 60     zeros up to 4096
//! ```

use crc_fast::crc32_iscsi;

use crate::manifest::take;

/// Marks a compacted segment, which was complete before it was renamed and proves nothing about
/// other segments.
pub const FLAG_COMPACTED: u32 = 1;

/// Bytes before the first record.
pub const HEADER_BYTES: u32 = 4096;

const MAGIC: &[u8; 8] = b"HulseSeg";
const VERSION: u32 = 1;
const CHECKSUMMED_BYTES: usize = 56;

/// A segment header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// [`FLAG_COMPACTED`] or 0.
    pub flags: u32,
    /// The segment number.
    pub number: u64,
    /// The file size at creation, in bytes.
    pub size: u32,
    /// The previous segment's number (0 if none) and the end offset of its records.
    pub predecessor: (u64, u32),
    /// The store it belongs to.
    pub store_id: [u8; 16],
}

impl Header {
    /// Encodes the whole header block.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES as usize);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        bytes.extend_from_slice(&self.flags.to_be_bytes());
        bytes.extend_from_slice(&self.number.to_be_bytes());
        bytes.extend_from_slice(&self.size.to_be_bytes());
        bytes.extend_from_slice(&self.predecessor.0.to_be_bytes());
        bytes.extend_from_slice(&self.predecessor.1.to_be_bytes());
        bytes.extend_from_slice(&self.store_id);
        let crc = crc32_iscsi(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        bytes.resize(HEADER_BYTES as usize, 0);
        bytes
    }

    /// Decodes a header. `None` if it is invalid or has an unknown version.
    pub fn decode(bytes: &[u8]) -> Option<Header> {
        let crc = bytes.get(CHECKSUMMED_BYTES..CHECKSUMMED_BYTES + 4)?;
        if crc32_iscsi(&bytes[..CHECKSUMMED_BYTES]).to_be_bytes() != crc {
            return None;
        }
        let mut rest = bytes;
        if &take::<8>(&mut rest)? != MAGIC || u32::from_be_bytes(take(&mut rest)?) != VERSION {
            return None;
        }
        Some(Header {
            flags: u32::from_be_bytes(take(&mut rest)?),
            number: u64::from_be_bytes(take(&mut rest)?),
            size: u32::from_be_bytes(take(&mut rest)?),
            predecessor: (
                u64::from_be_bytes(take(&mut rest)?),
                u32::from_be_bytes(take(&mut rest)?),
            ),
            store_id: take(&mut rest)?,
        })
    }
}
