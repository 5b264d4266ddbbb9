//! The file system interface. Paths are relative to its root and separated by `/`.
//!
//! Only the following is guaranteed after a power loss:
//!
//! - Written bytes are durable only once a later [`DiskFile::sync_data`] or `sync_all` has
//!   returned. Until then, each 512-byte block may hold old or new data, in any combination.
//! - A length change is durable only after a sync of that file.
//! - Creations, renames and removals are durable only after [`Disk::sync_dir`] on their directory.
//!   Until then, any subset may have taken effect.
//! - After a failed sync the file's contents are unknown, even if a later sync succeeds. The caller
//!   must treat the file as permanently poisoned.

use bytes::Bytes;
use std::io;
use std::sync::Arc;

const ZERO_CHUNK_BYTES: usize = 1024 * 1024;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    ReadWrite,
    /// Like `ReadWrite`, for sequential overwrites that end on 4096-byte boundaries. Written data
    /// need not stay in the page cache.
    ReadWriteOnce,
    /// Creates a file for reading and writing. Fails if it exists.
    CreateNew,
    /// Opens a file for reading and writing, creating it if missing.
    CreateOrOpen,
}

/// How a new file's blocks are allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preallocation {
    /// Writes zeros, which makes later overwrites cheapest. For files prepared in advance.
    ZeroFill,
    /// Reserves blocks in the file system, immediately where supported. Later writes cost slightly
    /// more. For when a caller is waiting.
    Fallocate,
}

/// A directory tree.
pub trait Disk: Send + Sync {
    /// Opens a file.
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// The names in a directory, sorted; the root is `""`.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates a directory and its parents. Succeeds if it exists.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Creates a file of `bytes` zeros. Its blocks are allocated and durable on return, but its
    /// name needs [`Disk::sync_dir`]. The zeros need not stay in the page cache.
    fn preallocate(&self, path: &str, bytes: u64, preallocation: Preallocation) -> io::Result<()> {
        let file = self.open(path, OpenMode::CreateNew)?;
        match preallocation {
            Preallocation::ZeroFill => write_zeros(&*file, 0, bytes)?,
            Preallocation::Fallocate => file.allocate(0, bytes)?,
        }
        file.sync_all()
    }
    /// Renames a file, replacing any existing target.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Whether a file or directory exists.
    fn exists(&self, path: &str) -> io::Result<bool>;
    /// Makes all creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Free bytes available to this process, if known.
    fn free_bytes(&self) -> io::Result<Option<u64>>;

    /// The whole size, if it is known.
    fn size_bytes(&self) -> Option<u64> {
        None
    }

    /// A number that stays the same for the life of a file and differs in a copy of it, unless that
    /// is a snapshot of the whole file system.
    fn file_identity(&self, _path: &str) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// An open file. I/O is positional, so threads can share it.
pub trait DiskFile: Send + Sync {
    /// Reads until `into` is full or the file ends; returns how much was read.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Reads `bytes` bytes, or fewer at the end of the file. Any slice of the result keeps the
    /// whole buffer alive.
    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        read_bytes(self, offset, bytes)
    }
    /// Hints that a range will be read soon, so that several ranges can be fetched in parallel.
    /// Correctness must not depend on it.
    fn read_ahead(&self, _offset: u64, _bytes: u64) {}
    /// Writes all the slices one after another from `offset`; grows the file if needed.
    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()>;
    /// Reserves disk space by extending the file by `bytes`. `offset` must be its current length.
    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()>;
    /// Makes the data durable, and the length if it grew.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes the data and all file metadata durable.
    fn sync_all(&self) -> io::Result<()>;
    /// Its length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// True when its length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
}

/// Implements [`DiskFile::read_bytes`] with a newly allocated buffer.
///
/// # Errors
///
/// Those of [`DiskFile::read_at`].
pub fn read_bytes<F: DiskFile + ?Sized>(file: &F, offset: u64, bytes: usize) -> io::Result<Bytes> {
    let mut buffer = vec![0; bytes];
    let read = file.read_at(&mut buffer, offset)?;
    buffer.truncate(read);
    Ok(Bytes::from(buffer))
}

/// Writes `bytes` zeros at `offset`.
///
/// # Errors
///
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
