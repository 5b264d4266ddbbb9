//! Direct I/O (`O_DIRECT`) for large reads and writes.
//!
//! Buffered I/O allocates and copies pages and evicts other cached data. It is still faster for
//! small transfers, and serves recent writes from memory. At around a megabyte per sync or read,
//! direct I/O needs a fraction of the CPU time and half the disk time.
//!
//! Direct I/O requires whole blocks and block-aligned memory.

use super::buffer_pool::{BUFFER_BYTES, PooledBuffer};
use super::page_cache::is_cached;
use bytes::Bytes;
use rustix::fs::{OFlags, fstatfs};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An alignment that every device accepts.
const BLOCK_BYTES: usize = 4096;

/// Minimum transfer size for direct I/O.
pub(crate) const DIRECT_BYTES_MIN: usize = 256 * 1024;

/// Minimum size of a direct write during a burst, when allocating cache pages would delay every
/// group commit.
const BURST_DIRECT_BYTES_MIN: usize = 64 * 1024;

/// Writes of at least that size within this interval form a burst (32 MB/s or more).
const BURST_INTERVAL: Duration = Duration::from_millis(2);

/// Magic numbers of file systems (ext4, XFS) that invalidate pages read during a direct write.
/// Others may keep returning stale data or report corruption.
const COHERENT_FILE_SYSTEMS: [i64; 2] = [0xEF53, 0x5846_5342];

/// Writes to a file with direct I/O when that is faster.
#[derive(Debug)]
pub(crate) struct DirectWriter {
    /// Opened with `O_DIRECT`.
    file: File,
    last: Mutex<LastBlock>,
    burst: Mutex<BurstDetector>,
    is_unsupported: AtomicBool,
}

/// Tracks the start time of the last write of at least `BURST_DIRECT_BYTES_MIN`.
#[derive(Debug, Default)]
pub(crate) struct BurstDetector(Option<Instant>);

impl BurstDetector {
    /// Records a write and returns whether it should use direct I/O.
    pub fn should_use_direct(&mut self, bytes: usize, now: Instant) -> bool {
        if bytes < BURST_DIRECT_BYTES_MIN {
            return false;
        }
        let before = self.0.replace(now);
        bytes >= DIRECT_BYTES_MIN || before.is_some_and(|before| now < before + BURST_INTERVAL)
    }
}

/// The block in which the last write ended. The next write usually starts in it.
#[derive(Debug)]
struct LastBlock {
    at: u64,
    bytes: [u8; BLOCK_BYTES],
}

/// The `O_DIRECT` flag.
pub(crate) fn open_flag() -> i32 {
    i32::try_from(OFlags::DIRECT.bits()).unwrap_or(0)
}

/// Reopens a file with `O_DIRECT`, even if it was renamed. `None` if unsupported or out of file
/// descriptors.
fn reopen_direct(file: &File, options: &mut OpenOptions) -> Option<File> {
    let full_path = format!("/proc/self/fd/{}", file.as_raw_fd());
    options.custom_flags(open_flag()).open(full_path).ok()
}

impl DirectWriter {
    /// Returns `None` if the file must use buffered I/O.
    pub fn open(file: &File) -> Option<DirectWriter> {
        let fs_type = fstatfs(file).ok()?.f_type;
        if !COHERENT_FILE_SYSTEMS.contains(&(fs_type as i64)) {
            return None;
        }
        let file = reopen_direct(file, OpenOptions::new().write(true))?;
        Some(DirectWriter {
            file,
            last: Mutex::new(LastBlock {
                at: u64::MAX,
                bytes: [0; BLOCK_BYTES],
            }),
            burst: Mutex::default(),
            is_unsupported: AtomicBool::new(false),
        })
    }

    /// Writes the slices at `offset` if they are large enough and end on a block boundary within
    /// the file. `buffered` is the same file opened normally. Returns false if the caller must do a
    /// buffered write instead; part of the data may already be written.
    pub fn write(&self, slices: &[&[u8]], offset: u64, buffered: &File) -> io::Result<bool> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let end = offset + bytes as u64;
        let is_eligible = self.burst().should_use_direct(bytes, Instant::now())
            && end.is_multiple_of(BLOCK_BYTES as u64);
        if !is_eligible
            || self.is_unsupported.load(Ordering::Relaxed)
            || end > buffered.metadata()?.len()
        {
            return Ok(false);
        }
        match self.write_blocks(slices, offset, buffered) {
            Ok(()) => Ok(true),
            // The open succeeded, but the file system or device rejects direct writes.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.is_unsupported.store(true, Ordering::Relaxed);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Takes the bytes of the block before `offset`, if the last direct write ended in that block.
    /// Rewriting them in the next write saves the kernel from reading the block.
    pub fn take_block_prefix(&self, offset: u64) -> Option<Vec<u8>> {
        let mut last = self.last();
        let prefix_len = (offset % BLOCK_BYTES as u64) as usize;
        let is_known = std::mem::replace(&mut last.at, u64::MAX) == offset - prefix_len as u64;
        (is_known && prefix_len > 0).then(|| last.bytes[..prefix_len].to_vec())
    }

    fn write_blocks(&self, slices: &[&[u8]], offset: u64, buffered: &File) -> io::Result<()> {
        let prefix_len = (offset % BLOCK_BYTES as u64) as usize;
        let mut at = offset - prefix_len as u64;
        let mut buffer = PooledBuffer::acquire();
        let buffer = buffer.bytes();
        match self.take_block_prefix(offset) {
            Some(before) => buffer[..prefix_len].copy_from_slice(&before),
            None => buffered.read_exact_at(&mut buffer[..prefix_len], at)?,
        }
        let mut filled = prefix_len;
        for slice in slices {
            let mut rest = *slice;
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(buffer.len() - filled));
                buffer[filled..filled + now.len()].copy_from_slice(now);
                filled += now.len();
                rest = later;
                if filled == buffer.len() {
                    self.file.write_all_at(buffer, at)?;
                    at += filled as u64;
                    filled = 0;
                }
            }
        }
        self.file.write_all_at(&buffer[..filled], at)?;
        if let Some(block) = filled.checked_sub(BLOCK_BYTES) {
            let mut last = self.last();
            last.bytes.copy_from_slice(&buffer[block..filled]);
            last.at = at + block as u64;
        }
        Ok(())
    }

    fn burst(&self) -> MutexGuard<'_, BurstDetector> {
        self.burst.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last(&self) -> MutexGuard<'_, LastBlock> {
        // The block is invalidated before any code that can panic.
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads a large range: from the page cache if fully cached, otherwise with direct I/O. On `None`
/// the caller must do a normal read, which also reports any error.
pub(crate) fn read(buffered: &File, offset: u64, bytes: usize) -> Option<Bytes> {
    let prefix_len = (offset % BLOCK_BYTES as u64) as usize;
    let wanted = prefix_len + bytes;
    if bytes < DIRECT_BYTES_MIN || wanted > BUFFER_BYTES {
        return None;
    }
    let mut buffer = PooledBuffer::try_acquire()?;
    let at = offset - prefix_len as u64;
    let whole = &mut buffer.bytes()[..wanted.next_multiple_of(BLOCK_BYTES).min(BUFFER_BYTES)];
    if is_cached(buffered, at, wanted) {
        buffered.read_exact_at(&mut whole[..wanted], at).ok()?;
    } else {
        let file = reopen_direct(buffered, OpenOptions::new().read(true))?;
        let read = file.read_at(whole, at).ok()?;
        if read < wanted {
            return None;
        }
    }
    Some(Bytes::from_owner(buffer).slice(prefix_len..wanted))
}

#[cfg(test)]
mod tests;
