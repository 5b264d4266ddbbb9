//! A simulated file: its visible contents and the versions that may be on the device instead.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// The atomic write unit, in bytes.
pub(crate) const BLOCK: usize = 512;

/// An earlier version of a block.
#[derive(Clone, Debug)]
pub(crate) enum Version {
    NeverWritten,
    /// This many zero bytes. Saves memory for preallocated files.
    Zeros(usize),
    Bytes(Box<[u8]>),
}

impl Version {
    fn from_block(block: &[u8]) -> Version {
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

/// A block changed since the last successful sync.
#[derive(Clone, Debug)]
pub(crate) struct DirtyBlock {
    /// Earlier versions that may still be on the device, oldest first.
    pub(crate) earlier: Vec<Version>,
    /// A sync of it failed: later syncs skip it, as Linux does, until it is written again.
    pub(crate) sync_failed: bool,
}

/// A file without its name.
#[derive(Clone, Debug)]
pub(crate) struct Inode {
    /// The last known path; for labels only.
    pub(crate) path: Arc<str>,
    /// The contents visible to readers.
    pub(crate) data: Vec<u8>,
    pub(crate) dirty: BTreeMap<usize, DirtyBlock>,
    /// Earlier lengths that may still be on the device.
    pub(crate) earlier_lengths: Vec<usize>,
    pub(crate) last_write_end: usize,
}

impl Inode {
    /// An empty file.
    pub(crate) fn new(path: &str) -> Inode {
        Inode {
            path: path.into(),
            data: Vec::new(),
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
            self.save_version(block);
        }
        if end > self.data.len() {
            self.earlier_lengths.push(self.data.len());
            self.data.resize(end, 0);
        }
        let mut at = offset;
        for slice in slices {
            self.data[at..at + slice.len()].copy_from_slice(slice);
            at += slice.len();
        }
        self.last_write_end = end;
    }

    /// Truncates or extends the file.
    pub(crate) fn set_len(&mut self, len: usize) {
        if len == self.data.len() {
            return;
        }
        if len < self.data.len() {
            for block in len / BLOCK..self.data.len().div_ceil(BLOCK) {
                self.save_version(block);
            }
        }
        self.earlier_lengths.push(self.data.len());
        self.data.resize(len, 0);
    }

    /// The bytes of a block as a reader sees them; shorter at the end of the file.
    pub(crate) fn block(&self, block: usize) -> &[u8] {
        let start = (block * BLOCK).min(self.data.len());
        &self.data[start..(start + BLOCK).min(self.data.len())]
    }

    fn save_version(&mut self, block: usize) {
        let version = Version::from_block(self.block(block));
        match self.dirty.entry(block) {
            Entry::Vacant(vacant) => {
                vacant.insert(DirtyBlock {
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

    /// Records a successful sync. Blocks from an earlier failed sync stay dirty.
    pub(crate) fn mark_synced(&mut self) {
        self.dirty.retain(|_, block| block.sync_failed);
        self.earlier_lengths.clear();
    }

    /// Records a failed sync. The durability of all dirty blocks is now unknown.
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

    /// Corrupts a byte in every version, so that a power cut cannot undo it.
    pub(crate) fn flip_bits(&mut self, offset: usize, mask: u8) {
        if let Some(byte) = self.data.get_mut(offset) {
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
