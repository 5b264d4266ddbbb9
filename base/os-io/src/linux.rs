//! Faster file operations that only Linux has: direct I/O, `fallocate` and `posix_fadvise`. They
//! wrap the portable [`OsFile`] and do not change what is stored.

pub(crate) mod buffer_pool;
mod direct_io;
mod page_cache;

use crate::disk::{OsDisk, OsFile, ZERO_CHUNK_BYTES, end_of};
use buffer_pool::PooledBuffer;
use bytes::Bytes;
use direct_io::DirectWriter;
use hulse_io::{DiskFile, OpenMode};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, retry_on_intr};
use std::fs::OpenOptions;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::OpenOptionsExt;

/// An open file.
pub(crate) struct LinuxFile {
    portable: OsFile,
    direct: Option<DirectWriter>,
}

impl LinuxFile {
    pub fn new(portable: OsFile, mode: OpenMode) -> LinuxFile {
        let direct = match mode {
            OpenMode::ReadWriteOnce => DirectWriter::open(portable.file()),
            _ => None,
        };
        LinuxFile { portable, direct }
    }
}

impl DiskFile for LinuxFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.portable.read_at(into, offset)
    }

    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        match direct_io::read(self.portable.file(), offset, bytes) {
            Some(buffer) => Ok(buffer),
            None => self.portable.read_bytes(offset, bytes),
        }
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        // Reads of this size use direct I/O.
        if bytes >= direct_io::DIRECT_BYTES_MIN as u64 {
            return;
        }
        // Only a hint, so errors are ignored.
        let _ = fadvise(
            self.portable.file(),
            offset,
            NonZeroU64::new(bytes),
            Advice::WillNeed,
        );
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        let file = &self.portable;
        let Some(direct) = &self.direct else {
            return file.write_at(slices, offset);
        };
        file.check_quota(end_of(slices, offset))?;
        let written = direct.write(slices, offset, file.file());
        if written.map_err(|error| file.error("cannot write", error))? {
            return Ok(());
        }
        let Some(before) = direct.take_block_prefix(offset) else {
            return file.write_unchecked(slices, offset);
        };
        let all: Vec<&[u8]> = [&[&before[..]], slices].concat();
        file.write_unchecked(&all, offset - before.len() as u64)
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        match try_fallocate(&self.portable, offset, bytes)? {
            true => Ok(()),
            false => self.portable.allocate(offset, bytes),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.portable.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.portable.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        self.portable.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.portable.set_len(len)
    }
}

/// Creates a zero-filled file, with direct I/O where supported. Copying the zeros into the page
/// cache would cost as much as the entries that later overwrite them.
pub(crate) fn create_zeroed(disk: &OsDisk, path: &str, bytes: u64) -> io::Result<()> {
    let mut direct = OpenOptions::new();
    direct
        .write(true)
        .create_new(true)
        .custom_flags(direct_io::open_flag());
    let file = match disk.open_file(path, &direct) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => disk.open_file(
            path,
            OpenOptions::new().write(true).create(true).truncate(true),
        ),
        opened => opened,
    }?;
    // Allocate up front to fail fast. Zero-filling takes about a second, during which other
    // writers could take the space, and a full disk would be partly filled on every retry.
    try_fallocate(&file, 0, bytes)?;
    let mut buffer = PooledBuffer::acquire();
    let zeros = &mut buffer.bytes()[..ZERO_CHUNK_BYTES];
    zeros.fill(0);
    file.fill_with_zeros(zeros, bytes)
}

/// Allocates blocks without writing them. Returns false if the file system does not support this.
fn try_fallocate(file: &OsFile, offset: u64, bytes: u64) -> io::Result<bool> {
    file.check_quota(offset + bytes)?;
    match retry_on_intr(|| fallocate(file.file(), FallocateFlags::empty(), offset, bytes)) {
        Ok(()) => Ok(true),
        Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => Ok(false),
        Err(error) => Err(file.error("cannot allocate space for", error.into())),
    }
}
