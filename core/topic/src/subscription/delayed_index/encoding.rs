//! The storage format of a bucket.
//!
//! Entries are stored in blocks, sorted by delivery time. The last block is the directory:
//!
//! ```text
//! block      entries
//! directory  u8 version (1) | varint block count | entries (first and last per block) | positions
//! entries    each: varint due_ms | signed ledger | signed entry | signed bytes
//! positions  of all entries, encoded as a PositionSet
//! ```
//!
//! Each entry field is a delta from the previous entry. Signed values are varints with the sign in
//! the lowest bit. An entry takes about seven bytes.

use super::bucket::Bucket;
use super::entry::DelayedEntry;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use hulse_cursor::PositionSet;
use hulse_model::varint;

const VERSION: u8 = 1;

/// Entries per block (fewer in tests). One block per bucket is cached while its entries become due,
/// at 24 bytes per entry.
pub(super) const BLOCK_ENTRIES: usize = if cfg!(test) { 4 } else { 1024 };

/// The first and the last entry of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockBounds {
    pub first: DelayedEntry,
    pub last: DelayedEntry,
}

/// Encodes the blocks of a bucket.
#[derive(Debug, Default)]
pub(super) struct BucketEncoder {
    blocks: Vec<Bytes>,
    bounds: Vec<BlockBounds>,
    open: Vec<DelayedEntry>,
}

impl BucketEncoder {
    /// Appends an entry. Entries must be pushed in sorted order.
    pub fn push(&mut self, delayed: DelayedEntry) {
        self.open.push(delayed);
        if self.open.len() == BLOCK_ENTRIES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        if let (Some(first), Some(last)) = (self.open.first(), self.open.last()) {
            self.bounds.push(BlockBounds {
                first: *first,
                last: *last,
            });
            let mut block = BytesMut::with_capacity(self.open.len() * 8);
            put_entries(&mut block, &self.open);
            self.blocks.push(block.freeze());
            self.open.clear();
        }
    }

    /// Returns all blocks, with the directory last, and the bucket's metadata. `positions` covers
    /// all entries.
    pub fn finish(mut self, positions: PositionSet) -> (Vec<Bytes>, Bucket) {
        self.end_block();
        let bounds = self
            .bounds
            .iter()
            .flat_map(|block| [block.first, block.last]);
        let bounds: Vec<DelayedEntry> = bounds.collect();
        let mut directory = BytesMut::new();
        directory.put_u8(VERSION);
        put_varint(&mut directory, self.bounds.len() as u64);
        put_entries(&mut directory, &bounds);
        positions.write(&mut directory);
        self.blocks.push(directory.freeze());
        let bucket = Bucket {
            blocks: self.bounds,
            positions,
        };
        (self.blocks, bucket)
    }
}

/// Returns `None` if the block is malformed.
pub(crate) fn decode_block(mut block: Bytes) -> Option<Vec<DelayedEntry>> {
    let mut entries = Vec::with_capacity(BLOCK_ENTRIES);
    while block.has_remaining() {
        let previous = entries.last().copied();
        entries.push(take_entry(&mut block, previous)?);
    }
    Some(entries)
}

/// Decodes the block bounds and entry positions. Returns `None` if the directory is malformed or
/// has a newer version.
pub(super) fn decode_directory(mut directory: Bytes) -> Option<(Vec<BlockBounds>, PositionSet)> {
    if directory.try_get_u8().ok()? != VERSION {
        return None;
    }
    let mut bounds = Vec::new();
    let mut previous = None;
    for _ in 0..take_varint(&mut directory)? {
        let first = take_entry(&mut directory, previous)?;
        let last = take_entry(&mut directory, Some(first))?;
        previous = Some(last);
        bounds.push(BlockBounds { first, last });
    }
    Some((bounds, PositionSet::read(&directory).ok()?))
}

fn put_entries(out: &mut BytesMut, entries: &[DelayedEntry]) {
    let mut previous = DELTA_BASE;
    for entry in entries {
        put_varint(out, entry.due_ms.wrapping_sub(previous.due_ms));
        put_signed(out, entry.ledger.wrapping_sub(previous.ledger));
        put_signed(out, i64::from(entry.entry) - i64::from(previous.entry));
        put_signed(out, i64::from(entry.bytes) - i64::from(previous.bytes));
        previous = *entry;
    }
}

fn take_entry(from: &mut Bytes, previous: Option<DelayedEntry>) -> Option<DelayedEntry> {
    let previous = previous.unwrap_or(DELTA_BASE);
    let due_ms = previous.due_ms.checked_add(take_varint(from)?)?;
    let ledger = previous.ledger.checked_add(take_signed(from)?)?;
    let entry = i64::from(previous.entry).checked_add(take_signed(from)?)?;
    let bytes = i64::from(previous.bytes).checked_add(take_signed(from)?)?;
    Some(DelayedEntry {
        due_ms,
        ledger,
        entry: u32::try_from(entry).ok()?,
        bytes: u32::try_from(bytes).ok()?,
    })
}

const DELTA_BASE: DelayedEntry = DelayedEntry {
    due_ms: 0,
    ledger: 0,
    entry: 0,
    bytes: 0,
};

fn put_varint(out: &mut BytesMut, number: u64) {
    varint::encode(number).for_each(|byte| out.put_u8(byte));
}

fn put_signed(out: &mut BytesMut, number: i64) {
    put_varint(out, varint::zigzag_encode(number));
}

fn take_varint(from: &mut Bytes) -> Option<u64> {
    varint::decode(|| from.try_get_u8().ok())
}

fn take_signed(from: &mut Bytes) -> Option<i64> {
    take_varint(from).map(varint::zigzag_decode)
}
