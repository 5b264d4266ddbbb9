//! The two objects of an offloaded ledger, in Pulsar's format. All numbers are big-endian.
//!
//! The data object is a sequence of blocks:
//!
//! ```text
//! 0    4  magic 0xFBDBABCB
//! 4    8  header length, 128
//! 12   8  block length, with the header
//! 20   8  first entry id
//! 28 100  zeros
//! 128     for each entry: body length (4), entry id (8), body
//! ```
//!
//! The index object:
//!
//! ```text
//! 0    4  magic 0xDE47DE47
//! 4    4  length of the index object
//! 8    8  length of the data object
//! 16   8  block header length, 128
//! 24   4  number of blocks
//! 28   4  length of the ledger metadata
//! 32      BookKeeper's LedgerMetadataFormat
//!         for each block: first entry id (8), block number from 1 (4), offset (8)
//! ```
//!
//! Hulse's blocks end after about 1 MiB, and the custom metadata `hulse.crc32c` has the CRC32C of
//! each block, followed by one over the data length, the last entry id, the block table and those
//! checksums. Pulsar's reader ignores it.
//!
//! Pulsar's blocks have no checksum, and all but the last have one size, by default 64 MiB. What the
//! entries leave free is filled with `FE DC DE AD`, repeated and cut off at any byte. `scan` reads
//! such blocks. Pulsar's ledger metadata lists the ledger's ensembles and Hulse's does not, so an
//! index of Hulse's that has lost its checksums does not pass for one of Pulsar's.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc_fast::crc32_iscsi;
use prost::Message;
use std::ops::Range;

const BLOCK_MAGIC: u32 = 0xFBDB_ABCB;
const INDEX_MAGIC: u32 = 0xDE47_DE47;
pub(crate) const BLOCK_HEADER_BYTES: usize = 128;
pub(crate) const ENTRY_HEADER_BYTES: usize = 12;
const INDEX_HEADER_BYTES: usize = 32;
const INDEX_ROW_BYTES: usize = 20;
const CHECKSUMS: &str = "hulse.crc32c";

pub(crate) const PADDING: [u8; 4] = [0xFE, 0xDC, 0xDE, 0xAD];

/// Pulsar's data objects are downloaded in ranges of this size, wherever their blocks start.
pub(crate) const RANGE_BYTES: u64 = 1024 * 1024;

/// Pulsar's setting is a Java `int`.
const PULSAR_BLOCK_BYTES_MAX: u64 = i32::MAX as u64;

/// The most that a block of Hulse's with more than one entry holds.
pub(crate) const BLOCK_BYTES: usize = 1024 * 1024;

/// A block with one entry of the largest size that `maxMessageSize` can allow.
pub(crate) const BLOCK_BYTES_MAX: u64 = 128 * 1024 * 1024 + BLOCK_BYTES as u64;

/// The fields of BookKeeper's `LedgerMetadataFormat` that Pulsar's reader or this one needs.
#[derive(Message)]
struct LedgerMetadata {
    #[prost(int32, required, tag = "1")]
    write_quorum: i32,
    #[prost(int32, required, tag = "2")]
    ensemble: i32,
    #[prost(int64, required, tag = "3")]
    length: i64,
    #[prost(int64, required, tag = "4")]
    last_entry: i64,
    #[prost(int32, required, tag = "5")]
    state: i32,
    #[prost(message, repeated, tag = "6")]
    ensembles: Vec<Ensemble>,
    #[prost(int32, required, tag = "9")]
    ack_quorum: i32,
    #[prost(message, repeated, tag = "11")]
    custom: Vec<CustomMetadata>,
}

const STATE_CLOSED: i32 = 3;

#[derive(Message)]
struct Ensemble {
    #[prost(int64, optional, tag = "2")]
    first_entry: Option<i64>,
}

#[derive(Message)]
struct CustomMetadata {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The contents of an index object.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    pub(crate) entries: i64,
    pub(crate) data_bytes: u64,
    blocks: Vec<IndexedBlock>,
    writer: Writer,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Writer {
    #[default]
    Hulse,
    Pulsar {
        body_bytes: u64,
    },
}

#[derive(Debug, PartialEq, Eq)]
struct IndexedBlock {
    first_entry: i64,
    offset: u64,
    /// Zero in Pulsar's index.
    checksum: u32,
}

/// Turns a ledger's entries into blocks and their index.
#[derive(Default)]
pub(crate) struct BlockWriter {
    index: Index,
    /// Empty, or a header and at least one entry.
    block: BytesMut,
    first_entry: i64,
    body_bytes: u64,
}

impl BlockWriter {
    /// Adds the next entry. Returns the previous block if the entry starts a new one.
    pub(crate) fn add(&mut self, body: &[u8]) -> Option<Bytes> {
        let bytes = ENTRY_HEADER_BYTES + body.len();
        let is_full = self.block.len() + bytes > BLOCK_BYTES;
        let full = is_full.then(|| self.finish_block()).flatten();
        if self.block.is_empty() {
            self.first_entry = self.index.entries;
            self.block = BytesMut::with_capacity(BLOCK_BYTES.max(BLOCK_HEADER_BYTES + bytes));
            self.block.put_bytes(0, BLOCK_HEADER_BYTES);
        }
        self.block.put_u32(body.len() as u32);
        self.block.put_i64(self.index.entries);
        self.block.put_slice(body);
        self.index.entries += 1;
        self.body_bytes += body.len() as u64;
        full
    }

    /// The number of entries so far.
    pub(crate) fn entries(&self) -> i64 {
        self.index.entries
    }

    /// Ends the current block, if it has an entry.
    pub(crate) fn finish_block(&mut self) -> Option<Bytes> {
        let mut block = std::mem::take(&mut self.block);
        let length = block.len() as u64;
        let mut header = block.get_mut(..BLOCK_HEADER_BYTES)?;
        header.put_slice(&block_header(length, self.first_entry));
        self.index.blocks.push(IndexedBlock {
            first_entry: self.first_entry,
            offset: self.index.data_bytes,
            checksum: crc32_iscsi(&block),
        });
        self.index.data_bytes += length;
        Some(block.freeze())
    }

    /// The index object of the finished blocks.
    pub(crate) fn encode_index(&self) -> Bytes {
        let index = &self.index;
        let (mut table, mut checksums) = (Vec::new(), Vec::new());
        for (number, block) in (1..).zip(&index.blocks) {
            table.put_i64(block.first_entry);
            table.put_u32(number);
            table.put_u64(block.offset);
            checksums.put_u32(block.checksum);
        }
        let last_entry = index.entries - 1;
        checksums.put_u32(index_checksum(
            index.data_bytes,
            last_entry,
            &table,
            &checksums,
        ));
        let metadata = LedgerMetadata {
            write_quorum: 1,
            ensemble: 1,
            length: self.body_bytes.cast_signed(),
            last_entry,
            state: STATE_CLOSED,
            ensembles: Vec::new(),
            ack_quorum: 1,
            custom: vec![CustomMetadata {
                key: CHECKSUMS.to_owned(),
                value: checksums,
            }],
        };
        let metadata = metadata.encode_to_vec();
        let mut bytes = BytesMut::new();
        bytes.put_u32(INDEX_MAGIC);
        bytes.put_u32((INDEX_HEADER_BYTES + metadata.len() + table.len()) as u32);
        bytes.put_u64(index.data_bytes);
        bytes.put_u64(BLOCK_HEADER_BYTES as u64);
        bytes.put_u32(index.blocks.len() as u32);
        bytes.put_u32(metadata.len() as u32);
        bytes.put_slice(&metadata);
        bytes.put_slice(&table);
        bytes.freeze()
    }
}

/// The header of a block, without its zeros.
pub(crate) fn block_header(length: u64, first_entry: i64) -> [u8; 28] {
    let mut header = [0; 28];
    let mut rest = &mut header[..];
    rest.put_u32(BLOCK_MAGIC);
    rest.put_u64(BLOCK_HEADER_BYTES as u64);
    rest.put_u64(length);
    rest.put_i64(first_entry);
    header
}

fn index_checksum(data_bytes: u64, last_entry: i64, table: &[u8], checksums: &[u8]) -> u32 {
    let (data_bytes, last_entry) = (data_bytes.to_be_bytes(), last_entry.to_be_bytes());
    crc32_iscsi(&[&data_bytes[..], &last_entry, table, checksums].concat())
}

impl Index {
    /// `None` if the object is damaged.
    pub(crate) fn decode(object: &[u8]) -> Option<Index> {
        let (mut header, rest) = object.split_at_checked(INDEX_HEADER_BYTES)?;
        let (magic, _length) = (header.get_u32(), header.get_u32());
        let (data_bytes, _header_bytes) = (header.get_u64(), header.get_u64());
        let (count, metadata_bytes) = (header.get_u32() as usize, header.get_u32() as usize);
        let (metadata, table) = rest.split_at_checked(metadata_bytes)?;
        let metadata = LedgerMetadata::decode(metadata).ok()?;
        if magic != INDEX_MAGIC || table.len() != count * INDEX_ROW_BYTES {
            return None;
        }
        let (writer, mut checksums) = match metadata.custom.iter().find(|one| one.key == CHECKSUMS)
        {
            Some(custom) => {
                let (checksums, own) = custom.value.split_last_chunk::<4>()?;
                let is_intact = checksums.len() == count * 4
                    && u32::from_be_bytes(*own)
                        == index_checksum(data_bytes, metadata.last_entry, table, checksums);
                is_intact.then_some((Writer::Hulse, checksums))?
            }
            None if metadata.ensembles.first()?.first_entry == Some(0) => {
                let body_bytes = metadata.length.try_into().ok()?;
                (Writer::Pulsar { body_bytes }, &[][..])
            }
            None => return None,
        };
        let blocks = table.chunks(INDEX_ROW_BYTES).map(|mut row| {
            let (first_entry, _number) = (row.get_i64(), row.get_u32());
            IndexedBlock {
                first_entry,
                offset: row.get_u64(),
                checksum: checksums.try_get_u32().unwrap_or(0),
            }
        });
        let index = Index {
            entries: metadata.last_entry.checked_add(1)?,
            data_bytes,
            blocks: blocks.collect(),
            writer,
        };
        index.is_consistent().then_some(index)
    }

    /// A tenant's own store can hold any index with a matching checksum.
    fn is_consistent(&self) -> bool {
        let sizes = match self.writer {
            Writer::Hulse => 1..=BLOCK_BYTES_MAX,
            // Pulsar gives up at an entry that fits no block, and lists a last block of no length.
            Writer::Pulsar { .. } => 0..=PULSAR_BLOCK_BYTES_MAX,
        };
        let mut end = (self.entries, self.data_bytes);
        for block in self.blocks.iter().rev() {
            let bytes = end.1.checked_sub(block.offset);
            if block.first_entry >= end.0 || !bytes.is_some_and(|bytes| sizes.contains(&bytes)) {
                return false;
            }
            end = (block.first_entry, block.offset);
        }
        end == (0, 0)
    }

    /// The entries, and the bytes of their bodies.
    pub(crate) fn size(&self) -> (i64, u64) {
        if let Writer::Pulsar { body_bytes } = self.writer {
            return (self.entries, body_bytes);
        }
        let framing = 128 * self.blocks.len() as u64 + 12 * self.entries.unsigned_abs();
        (self.entries, self.data_bytes.saturating_sub(framing))
    }

    pub(crate) fn is_pulsars(&self) -> bool {
        self.writer != Writer::Hulse
    }

    /// The number of ranges in which the data object is downloaded. Each of Hulse's blocks is one.
    pub(crate) fn range_count(&self) -> usize {
        match self.is_pulsars() {
            true => self.data_bytes.div_ceil(RANGE_BYTES) as usize,
            false => self.blocks.len(),
        }
    }

    /// The number of the block that holds an entry, from 0.
    pub(crate) fn block_of(&self, entry: i64) -> Option<usize> {
        let after = (self.blocks).partition_point(|block| block.first_entry <= entry);
        after.checked_sub(1).filter(|_| entry < self.entries)
    }

    /// The entries of a block, and where it is in the data object.
    pub(crate) fn extent_of(&self, number: usize) -> Option<(Range<i64>, Range<u64>)> {
        let (block, next) = (self.blocks.get(number)?, self.blocks.get(number + 1));
        let end = next.map_or((self.entries, self.data_bytes), |next| {
            (next.first_entry, next.offset)
        });
        Some((block.first_entry..end.0, block.offset..end.1))
    }

    /// Where a range is in the data object.
    pub(crate) fn range_of(&self, number: usize) -> Option<Range<u64>> {
        if !self.is_pulsars() {
            return Some(self.extent_of(number)?.1);
        }
        let start = number as u64 * RANGE_BYTES;
        (start < self.data_bytes).then(|| start..self.data_bytes.min(start + RANGE_BYTES))
    }
}

/// A block of Hulse's that matches its checksum, or an unchecked range of Pulsar's with only `bytes`.
#[derive(Default)]
pub(crate) struct Block {
    pub(crate) first_entry: i64,
    pub(crate) bytes: Bytes,
    /// Where the entries' bodies are in `bytes`.
    pub(crate) bodies: Vec<Range<usize>>,
}

impl Block {
    /// `None` if the bytes are not those of block `number`.
    pub(crate) fn decode(index: &Index, number: usize, bytes: Bytes) -> Option<Block> {
        if index.is_pulsars() {
            return Some(Block {
                bytes,
                ..Block::default()
            });
        }
        let indexed = index.blocks.get(number)?;
        if crc32_iscsi(&bytes) != indexed.checksum {
            return None;
        }
        let (mut rest, mut bodies) = (bytes.get(BLOCK_HEADER_BYTES..)?, Vec::new());
        while !rest.is_empty() {
            let length = rest.try_get_u32().ok()? as usize;
            if rest.try_get_i64().ok()? != indexed.first_entry.checked_add(bodies.len() as i64)? {
                return None;
            }
            let start = bytes.len() - rest.len();
            rest = rest.get(length..)?;
            bodies.push(start..start + length);
        }
        Some(Block {
            first_entry: indexed.first_entry,
            bytes,
            bodies,
        })
    }
}

#[cfg(test)]
mod tests;
