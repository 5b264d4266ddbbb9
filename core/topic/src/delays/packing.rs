//! How a bucket is written down.
//!
//! Its entries lie in blocks, in the order of their times; the last block is the directory:
//!
//! ```text
//! block      entries
//! directory  u8 version (1) | number blocks | entries: the first and the last one of each block | positions
//! entries    each: number due_ms | signed ledger | signed entry | signed bytes, each less that of the entry before
//! positions  of all entries, as the cursor room writes a set
//! ```
//! Numbers are those of [`hulse_model::number`], signed ones with the sign in the lowest bit. An entry takes about seven bytes.

use super::bucket::Bucket;
use super::early::Early;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use hulse_cursor::Ahead;
use hulse_model::number;

const VERSION: u8 = 1;

/// Entries of a block. One block of each bucket is in memory while entries of it are due: 24 bytes each.
/// Tests have small ones.
pub(super) const BLOCK_ENTRIES: usize = if cfg!(test) { 4 } else { 1024 };

/// The first and the last entry of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Edges {
    pub first: Early,
    pub last: Early,
}

/// Makes the blocks of a bucket.
#[derive(Debug, Default)]
pub(super) struct Packer {
    blocks: Vec<Bytes>,
    edges: Vec<Edges>,
    open: Vec<Early>,
}

impl Packer {
    /// One more entry; none comes before those that came before.
    pub fn push(&mut self, early: Early) {
        self.open.push(early);
        if self.open.len() == BLOCK_ENTRIES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        if let (Some(first), Some(last)) = (self.open.first(), self.open.last()) {
            self.edges.push(Edges {
                first: *first,
                last: *last,
            });
            let mut block = BytesMut::with_capacity(self.open.len() * 8);
            put_entries(&mut block, &self.open);
            self.blocks.push(block.freeze());
            self.open.clear();
        }
    }

    /// All blocks, the directory last, and the bucket as it is remembered. `positions`: of all entries.
    pub fn finish(mut self, positions: Ahead) -> (Vec<Bytes>, Bucket) {
        self.end_block();
        let edges = self
            .edges
            .iter()
            .flat_map(|block| [block.first, block.last]);
        let edges: Vec<Early> = edges.collect();
        let mut directory = BytesMut::new();
        directory.put_u8(VERSION);
        put_number(&mut directory, self.edges.len() as u64);
        put_entries(&mut directory, &edges);
        positions.write(&mut directory);
        self.blocks.push(directory.freeze());
        let bucket = Bucket {
            blocks: self.edges,
            positions,
        };
        (self.blocks, bucket)
    }
}

/// The entries of a block; `None`: it is none.
pub(crate) fn unpack(mut block: Bytes) -> Option<Vec<Early>> {
    let mut entries = Vec::with_capacity(BLOCK_ENTRIES);
    while block.has_remaining() {
        let before = entries.last().copied();
        entries.push(take_entry(&mut block, before)?);
    }
    Some(entries)
}

/// The edges of each block and the positions of all entries; `None`: it is no directory, or a newer one.
pub(super) fn unpack_directory(mut directory: Bytes) -> Option<(Vec<Edges>, Ahead)> {
    if directory.try_get_u8().ok()? != VERSION {
        return None;
    }
    let mut edges = Vec::new();
    let mut before = None;
    for _ in 0..take_number(&mut directory)? {
        let first = take_entry(&mut directory, before)?;
        let last = take_entry(&mut directory, Some(first))?;
        before = Some(last);
        edges.push(Edges { first, last });
    }
    Some((edges, Ahead::read(&directory).ok()?))
}

fn put_entries(out: &mut BytesMut, entries: &[Early]) {
    let mut before = NOTHING;
    for entry in entries {
        put_number(out, entry.due_ms.wrapping_sub(before.due_ms));
        put_signed(out, entry.ledger.wrapping_sub(before.ledger));
        put_signed(out, i64::from(entry.entry) - i64::from(before.entry));
        put_signed(out, i64::from(entry.bytes) - i64::from(before.bytes));
        before = *entry;
    }
}

fn take_entry(from: &mut Bytes, before: Option<Early>) -> Option<Early> {
    let before = before.unwrap_or(NOTHING);
    let due_ms = before.due_ms.checked_add(take_number(from)?)?;
    let ledger = before.ledger.checked_add(take_signed(from)?)?;
    let entry = i64::from(before.entry).checked_add(take_signed(from)?)?;
    let bytes = i64::from(before.bytes).checked_add(take_signed(from)?)?;
    Some(Early {
        due_ms,
        ledger,
        entry: u32::try_from(entry).ok()?,
        bytes: u32::try_from(bytes).ok()?,
    })
}

const NOTHING: Early = Early {
    due_ms: 0,
    ledger: 0,
    entry: 0,
    bytes: 0,
};

fn put_number(out: &mut BytesMut, number: u64) {
    number::bytes_of(number).for_each(|byte| out.put_u8(byte));
}

fn put_signed(out: &mut BytesMut, number: i64) {
    put_number(out, number::from_signed(number));
}

fn take_number(from: &mut Bytes) -> Option<u64> {
    number::read(|| from.try_get_u8().ok())
}

fn take_signed(from: &mut Bytes) -> Option<i64> {
    take_number(from).map(number::to_signed)
}
