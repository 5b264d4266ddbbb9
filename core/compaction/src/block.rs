//! The blocks of a compacted ledger. Each is one ledger entry, with records in position order.
//!
//! ```text
//! block    version:u8 = 1 | record*
//! record   ledger | entry | flags | word count | word* | length | the entry's bytes
//! ```
//!
//! All numbers of a record are varints. Flag 1 marks a chunk of an incomplete message. The words are
//! a bit set of the messages that remain in a batch; without any, all remain.
//!
//! Flag 2 marks a record whose tombstones are only for consumers with older values. With flag 4, no
//! cursor has needed them since the Unix time in seconds that the flags have from bit 8 on. Release
//! 0.2.0 ignores these flags, and delivers the tombstones to all.

use crate::tombstones::TombstoneState;
use bytes::{Buf, Bytes};
use hulse_model::{AckSet, Position, varint};

const VERSION: u8 = 1;
const FLAG_INCOMPLETE: u64 = 1;
const FLAG_TOMBSTONES: u64 = 2;
const FLAG_UNNEEDED: u64 = 4;
const UNNEEDED_SINCE_SHIFT: u32 = 8;

/// An entry of the topic, as compaction reads and stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The original position.
    pub position: Position,
    /// The entry.
    pub body: Bytes,
    /// The messages that remain, if some of the batch were removed.
    pub kept: Option<AckSet>,
    /// It is a chunk of a message whose last chunk had not been stored.
    pub is_incomplete: bool,
    /// Set if it has tombstones that new consumers do not receive.
    pub tombstones: Option<TombstoneState>,
}

/// Why a block cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// The block is empty or from a later release.
    #[error("a block of the compacted ledger has an unknown version")]
    Version,
    /// The block ends within a record.
    #[error("a block of the compacted ledger is truncated")]
    Truncated,
}

/// Decodes a block. The entries share its buffer.
///
/// # Errors
/// The bytes are not a block.
pub fn decode_block(mut block: Bytes) -> Result<Vec<Record>, BlockError> {
    if block.try_get_u8() != Ok(VERSION) {
        return Err(BlockError::Version);
    }
    let mut records = Vec::new();
    while !block.is_empty() {
        records.push(take_record(&mut block).ok_or(BlockError::Truncated)?);
    }
    Ok(records)
}

fn take_record(block: &mut Bytes) -> Option<Record> {
    let mut number = || varint::decode(|| block.try_get_u8().ok());
    let position = Position::from_wire(number()?, number()?);
    let flags = number()?;
    let words = (0..number()?).map(|_| number().map(u64::cast_signed));
    let words: Vec<i64> = words.collect::<Option<_>>()?;
    let length = usize::try_from(number()?).ok()?;
    let tombstones = if flags & FLAG_TOMBSTONES == 0 {
        None
    } else if flags & FLAG_UNNEEDED == 0 {
        Some(TombstoneState::Needed)
    } else {
        Some(TombstoneState::UnneededSince(flags >> UNNEEDED_SINCE_SHIFT))
    };
    (length <= block.len()).then(|| Record {
        position,
        body: block.split_to(length),
        kept: (!words.is_empty()).then(|| AckSet::from_wire(&words)),
        is_incomplete: flags & FLAG_INCOMPLETE != 0,
        tombstones,
    })
}

/// Collects records into blocks.
#[derive(Debug)]
pub struct BlockBuilder {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl BlockBuilder {
    /// A block exceeds `bytes_max` only by its framing, or if it has one record.
    #[must_use]
    pub fn new(bytes_max: usize) -> BlockBuilder {
        let bytes = vec![VERSION];
        BlockBuilder { bytes, bytes_max }
    }

    /// Whether the current block has no record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.len() == 1
    }

    /// Adds a record. Returns the previous block if the record does not fit into it.
    pub fn push(&mut self, record: &Record) -> Option<Bytes> {
        let fits = self.is_empty() || self.bytes.len() + record.body.len() <= self.bytes_max;
        let full = (!fits).then(|| self.finish());
        let (ledger, entry) = record.position.to_wire();
        let mut flags = u64::from(record.is_incomplete) * FLAG_INCOMPLETE;
        flags |= match record.tombstones {
            None => 0,
            Some(TombstoneState::Needed) => FLAG_TOMBSTONES,
            Some(TombstoneState::UnneededSince(since)) => {
                FLAG_TOMBSTONES | FLAG_UNNEEDED | (since << UNNEEDED_SINCE_SHIFT)
            }
        };
        let words = record.kept.as_ref().map_or(&[][..], AckSet::words);
        let numbers = [ledger, entry, flags, words.len() as u64];
        let length = record.body.len() as u64;
        for number in numbers.iter().chain(words).chain([&length]) {
            self.bytes.extend(varint::encode(*number));
        }
        self.bytes.extend_from_slice(&record.body);
        full
    }

    /// Returns the block and starts the next.
    pub fn finish(&mut self) -> Bytes {
        let block = Bytes::copy_from_slice(&self.bytes);
        self.bytes.truncate(1);
        block
    }
}
