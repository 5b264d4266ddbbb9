//! The disk as a directory of files. All paths are relative to it, with `/` between names.
//!
//! What holds after a power cut is what this contract says and nothing more:
//! - bytes written are kept only if [`DiskFile::sync_data`] (or `sync_all`) returned after the write;
//!   until then each 512-byte block may hold old or new bytes, in any mixture;
//! - a file's length change is kept only after a sync of that file;
//! - creating, renaming or removing a name is kept only after [`Disk::sync_dir`] of its directory;
//!   until then any subset of these may have happened;
//! - a failed sync says nothing about what was kept, and a later successful one does not mend it:
//!   the caller must treat the file as poisoned for good.

use bytes::Bytes;
use std::io;
use std::sync::Arc;

/// Zeros written at once, bytes.
const ZERO_CHUNK_BYTES: usize = 1024 * 1024;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// It must exist; for reading.
    Read,
    /// It must exist; for reading and writing.
    ReadWrite,
    /// The same, for whoever overwrites much of it from front to back, in pieces that end with a block of 4096 bytes: what is
    /// written need not stay in memory.
    ReadWriteOnce,
    /// It must not exist; for reading and writing.
    CreateNew,
    /// Made if missing; for reading and writing.
    CreateOrOpen,
}

/// How the blocks of a new file come to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preallocation {
    /// Zeros are written. What is written over them costs least; for whoever prepares a file that is needed later.
    ZeroFill,
    /// The file system promises them, at once where it can. What is written there costs it a little more; for somebody who waits.
    Fallocate,
}

/// A directory tree.
pub trait Disk: Send + Sync {
    /// Opens a file.
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// The names in a directory, sorted; the root is `""`.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Makes a directory and those above it; fine if it exists.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Makes a file that reads as so many zeros; it has its blocks and lasts when this returns, its name needs a
    /// [`Disk::sync_dir`]. The zeros need not stay in memory: they are there to be overwritten.
    fn preallocate(&self, path: &str, bytes: u64, preallocation: Preallocation) -> io::Result<()> {
        let file = self.open(path, OpenMode::CreateNew)?;
        match preallocation {
            Preallocation::ZeroFill => write_zeros(&*file, 0, bytes)?,
            Preallocation::Fallocate => file.allocate(0, bytes)?,
        }
        file.sync_all()
    }
    /// Gives a file a new name in place of whatever had that name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Whether a file or directory of that name is there.
    fn exists(&self, path: &str) -> io::Result<bool>;
    /// Makes all creations, renames and removals in a directory last.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Bytes still free for this process, if the world knows.
    fn free_bytes(&self) -> io::Result<Option<u64>>;
}

/// An open file. Reads and writes name their offset, so that threads may share it.
pub trait DiskFile: Send + Sync {
    /// Reads until `into` is full or the file ends; returns how much was read.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Reads so many bytes, fewer where the file ends. Several may share them; whoever keeps a part keeps all of them.
    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        read_bytes(self, offset, bytes)
    }
    /// Says that these bytes will be read soon, so that several parts come from the disk at once and not one after another.
    /// A hint: nothing may depend on it.
    fn read_ahead(&self, _offset: u64, _bytes: u64) {}
    /// Writes all the slices one after another from `offset`; grows the file if needed.
    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()>;
    /// Adds so many bytes at its end, which is at `offset`; their blocks exist from now on. They are there to hold room.
    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()>;
    /// Makes the bytes (and the length, if it grew) last.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes bytes and all attributes last.
    fn sync_all(&self) -> io::Result<()>;
    /// Its length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// True when its length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Cuts or grows it (growth reads as zeros).
    fn set_len(&self, len: u64) -> io::Result<()>;
}

/// [`DiskFile::read_bytes`], into memory of its own.
///
/// # Errors
/// Those of [`DiskFile::read_at`].
pub fn read_bytes<F: DiskFile + ?Sized>(file: &F, offset: u64, bytes: usize) -> io::Result<Bytes> {
    let mut buffer = vec![0; bytes];
    let read = file.read_at(&mut buffer, offset)?;
    buffer.truncate(read);
    Ok(Bytes::from(buffer))
}

/// Writes so many zeros from `offset` on.
///
/// # Errors
/// Those of [`DiskFile::write_at`].
pub fn write_zeros(file: &dyn DiskFile, offset: u64, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; bytes.min(ZERO_CHUNK_BYTES as u64) as usize];
    let mut written = 0;
    while written < bytes {
        let count = (bytes - written).min(ZERO_CHUNK_BYTES as u64);
        file.write_at(&[&zeros[..count as usize]], offset + written)?;
        written += count;
    }
    Ok(())
}
