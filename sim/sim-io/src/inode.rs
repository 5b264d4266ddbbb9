//! One file's bytes: what a reader sees now, and what the platter may hold instead.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// What a disk writes whole or not at all, in bytes.
pub(crate) const BLOCK: usize = 512;

/// What a block held before.
#[derive(Clone, Debug)]
pub(crate) enum Version {
    NeverWritten,
    /// So many. Room that is made ahead of time has nothing else.
    Zeros(usize),
    Bytes(Box<[u8]>),
}

impl Version {
    fn of(block: &[u8]) -> Version {
        match block {
            [] => Version::NeverWritten,
            _ if *block == ZEROS[..block.len()] => Version::Zeros(block.len()),
            _ => Version::Bytes(block.into()),
        }
    }

    /// Its bytes; `None`: it was never written.
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Version::NeverWritten => None,
            Version::Zeros(count) => ZEROS.get(..*count),
            Version::Bytes(bytes) => Some(bytes),
        }
    }
}

static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// A block changed since the last good sync.
#[derive(Clone, Debug)]
pub(crate) struct DirtyBlock {
    /// Everything it may still hold beside its present bytes, the oldest first.
    pub(crate) earlier: Vec<Version>,
    /// A sync of it failed: later syncs skip it, as Linux does, until it is written again.
    pub(crate) sync_failed: bool,
}

/// A file without its name.
#[derive(Clone, Debug)]
pub(crate) struct Inode {
    /// Where it was last seen; for labels only.
    pub(crate) path: Arc<str>,
    /// What a reader sees.
    pub(crate) now: Vec<u8>,
    pub(crate) dirty: BTreeMap<usize, DirtyBlock>,
    /// Lengths the platter may hold beside the present one.
    pub(crate) earlier_lengths: Vec<usize>,
    pub(crate) last_write_end: usize,
}

impl Inode {
    /// An empty file.
    pub(crate) fn new(path: &str) -> Inode {
        Inode {
            path: path.into(),
            now: Vec::new(),
            dirty: BTreeMap::new(),
            earlier_lengths: Vec::new(),
            last_write_end: 0,
        }
    }

    /// Overwrites or extends, with one slice after the other.
    pub(crate) fn write(&mut self, slices: &[&[u8]], offset: usize) {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        if length == 0 {
            return;
        }
        let end = offset + length;
        for block in offset / BLOCK..end.div_ceil(BLOCK) {
            self.remember(block);
        }
        if end > self.now.len() {
            self.earlier_lengths.push(self.now.len());
            self.now.resize(end, 0);
        }
        let mut at = offset;
        for slice in slices {
            self.now[at..at + slice.len()].copy_from_slice(slice);
            at += slice.len();
        }
        self.last_write_end = end;
    }

    /// Cuts or grows.
    pub(crate) fn set_len(&mut self, len: usize) {
        if len == self.now.len() {
            return;
        }
        if len < self.now.len() {
            for block in len / BLOCK..self.now.len().div_ceil(BLOCK) {
                self.remember(block);
            }
        }
        self.earlier_lengths.push(self.now.len());
        self.now.resize(len, 0);
    }

    /// The bytes of a block as a reader sees them; shorter at the end of the file.
    pub(crate) fn block(&self, block: usize) -> &[u8] {
        let start = (block * BLOCK).min(self.now.len());
        &self.now[start..(start + BLOCK).min(self.now.len())]
    }

    fn remember(&mut self, block: usize) {
        let version = Version::of(self.block(block));
        match self.dirty.entry(block) {
            Entry::Vacant(place) => {
                place.insert(DirtyBlock {
                    earlier: vec![version],
                    sync_failed: false,
                });
            }
            Entry::Occupied(mut dirty) => {
                let dirty = dirty.get_mut();
                dirty.earlier.push(version);
                dirty.sync_failed = false;
            }
        }
    }

    /// A sync that worked. What an earlier failed one dropped stays in doubt.
    pub(crate) fn synced(&mut self) {
        self.dirty.retain(|_, block| block.sync_failed);
        self.earlier_lengths.clear();
    }

    /// A sync that failed: nobody knows what was kept.
    pub(crate) fn sync_failed(&mut self) {
        for block in self.dirty.values_mut() {
            block.sync_failed = true;
        }
    }

    /// The first byte that no sync has covered.
    pub(crate) fn first_dirty_byte(&self) -> Option<u64> {
        let block = self.dirty.iter().find(|(_, block)| !block.sync_failed)?.0;
        Some((block * BLOCK) as u64)
    }

    /// Rot: changes a byte in every version, so that no cut can undo it.
    pub(crate) fn flip(&mut self, offset: usize, mask: u8) {
        if let Some(byte) = self.now.get_mut(offset) {
            *byte ^= mask;
        }
        if let Some(dirty) = self.dirty.get_mut(&(offset / BLOCK)) {
            for version in &mut dirty.earlier {
                let mut bytes = version.bytes().unwrap_or_default().to_vec();
                if let Some(byte) = bytes.get_mut(offset % BLOCK) {
                    *byte ^= mask;
                    *version = Version::Bytes(bytes.into());
                }
            }
        }
    }
}
