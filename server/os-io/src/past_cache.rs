//! Writing and reading past the system's cache, for much at once.
//!
//! There each kilobyte is copied into a page that has to be found first, and drives out something that somebody may read. For
//! little that is the quicker way, and what was written lately is then read from memory. A log that writes a megabyte with each
//! sync, or reads one, needs a fraction of the processor's time without it, and the disk half of its own.
//!
//! The disk takes only whole blocks, from memory that begins with one.

use crate::cached::is_cached;
use crate::large_pages::{PIECE_BYTES, Piece};
use bytes::Bytes;
use rustix::fs::{OFlags, fstatfs};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What every disk takes. None wants more.
const BLOCK_BYTES: usize = 4096;

/// From so many bytes on it is worth it.
pub(crate) const MUCH: usize = 256 * 1024;

/// A log that is in a hurry writes past the cache from so many bytes on: pages for all of it would make each group wait.
const MUCH_IN_A_HURRY: usize = 64 * 1024;

/// It is in a hurry if a write of that size begins so soon after the last one: 32 MB a second at least.
const HURRY: Duration = Duration::from_millis(2);

/// Linux's numbers of file systems (ext4, XFS) that drop what somebody reads into the cache while it is written past it. Others
/// may go on showing the old bytes, or call the file damaged.
const KEEP_BOTH_EQUAL: [i64; 2] = [0xEF53, 0x5846_5342];

/// A file that is written past the cache where that is worth it.
#[derive(Debug)]
pub(crate) struct PastCache {
    /// Opened for that.
    file: File,
    last: Mutex<LastBlock>,
    hurry: Mutex<Hurry>,
    is_refused: AtomicBool,
}

/// When the last write began that was not small.
#[derive(Debug, Default)]
pub(crate) struct Hurry(Option<Instant>);

impl Hurry {
    /// Notes a write, and says whether it is worth going past the cache.
    pub fn is_much(&mut self, bytes: usize, now: Instant) -> bool {
        if bytes < MUCH_IN_A_HURRY {
            return false;
        }
        let before = self.0.replace(now);
        bytes >= MUCH || before.is_some_and(|before| now < before + HURRY)
    }
}

/// The block in which the last write ended: the next one mostly begins there.
#[derive(Debug)]
struct LastBlock {
    at: u64,
    bytes: [u8; BLOCK_BYTES],
}

/// What a file is opened with.
pub(crate) fn flag() -> i32 {
    i32::try_from(OFlags::DIRECT.bits()).unwrap_or(0)
}

/// Opens an open file once more, whatever its name is by now. `None`: the file system has no such way, or the process no file.
fn open_again(file: &File, options: &mut OpenOptions) -> Option<File> {
    let place = format!("/proc/self/fd/{}", file.as_raw_fd());
    options.custom_flags(flag()).open(place).ok()
}

impl PastCache {
    /// `None`: everything goes through the cache.
    pub fn of(file: &File) -> Option<PastCache> {
        let of_what = fstatfs(file).ok()?.f_type;
        if !KEEP_BOTH_EQUAL.contains(&(of_what as i64)) {
            return None;
        }
        let file = open_again(file, OpenOptions::new().write(true))?;
        Some(PastCache {
            file,
            last: Mutex::new(LastBlock {
                at: u64::MAX,
                bytes: [0; BLOCK_BYTES],
            }),
            hurry: Mutex::default(),
            is_refused: AtomicBool::new(false),
        })
    }

    /// Writes slices one after another from `offset`, if they are much, and end with a block and inside the file. Answers false
    /// if this is for the cache: `plain` is the same file, opened as usual. Some of it may have been written then.
    pub fn write(&self, slices: &[&[u8]], offset: u64, plain: &File) -> io::Result<bool> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let end = offset + bytes as u64;
        let is_meant =
            self.hurry().is_much(bytes, Instant::now()) && end.is_multiple_of(BLOCK_BYTES as u64);
        if !is_meant || self.is_refused.load(Ordering::Relaxed) || end > plain.metadata()?.len() {
            return Ok(false);
        }
        match self.write_blocks(slices, offset, plain) {
            Ok(()) => Ok(true),
            // It was opened, and still the file system or the disk wants something else.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.is_refused.store(true, Ordering::Relaxed);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// What lies before `offset` in its block, if that was written past the cache just now: whoever writes on as usual writes
    /// it again, or the system would have to read the block first. Only once.
    pub fn before(&self, offset: u64) -> Option<Vec<u8>> {
        let mut last = self.last();
        let lead = (offset % BLOCK_BYTES as u64) as usize;
        let is_known = std::mem::replace(&mut last.at, u64::MAX) == offset - lead as u64;
        (is_known && lead > 0).then(|| last.bytes[..lead].to_vec())
    }

    fn write_blocks(&self, slices: &[&[u8]], offset: u64, plain: &File) -> io::Result<()> {
        let lead = (offset % BLOCK_BYTES as u64) as usize;
        let mut at = offset - lead as u64;
        let mut piece = Piece::take();
        let piece = piece.bytes();
        match self.before(offset) {
            Some(before) => piece[..lead].copy_from_slice(&before),
            None => plain.read_exact_at(&mut piece[..lead], at)?,
        }
        let mut filled = lead;
        for slice in slices {
            let mut rest = *slice;
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(piece.len() - filled));
                piece[filled..filled + now.len()].copy_from_slice(now);
                filled += now.len();
                rest = later;
                if filled == piece.len() {
                    self.file.write_all_at(piece, at)?;
                    at += filled as u64;
                    filled = 0;
                }
            }
        }
        self.file.write_all_at(&piece[..filled], at)?;
        if let Some(block) = filled.checked_sub(BLOCK_BYTES) {
            let mut last = self.last();
            last.bytes.copy_from_slice(&piece[block..filled]);
            last.at = at + block as u64;
        }
        Ok(())
    }

    fn hurry(&self) -> MutexGuard<'_, Hurry> {
        self.hurry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last(&self) -> MutexGuard<'_, LastBlock> {
        // Whoever panicked with it had made it worth nothing before.
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads a piece of a file, if it is much: from the system's cache if all of it is there, else past it. `None`: it is to be read
/// as usual, which also says what is wrong.
pub(crate) fn read(plain: &File, offset: u64, bytes: usize) -> Option<Bytes> {
    let lead = (offset % BLOCK_BYTES as u64) as usize;
    let wanted = lead + bytes;
    if bytes < MUCH || wanted > PIECE_BYTES {
        return None;
    }
    let mut piece = Piece::take_if_any()?;
    let at = offset - lead as u64;
    let whole = &mut piece.bytes()[..wanted.next_multiple_of(BLOCK_BYTES).min(PIECE_BYTES)];
    if is_cached(plain, at, wanted) {
        plain.read_exact_at(&mut whole[..wanted], at).ok()?;
    } else {
        let file = open_again(plain, OpenOptions::new().read(true))?;
        let read = file.read_at(whole, at).ok()?;
        if read < wanted {
            return None;
        }
    }
    Some(Bytes::from_owner(piece).slice(lead..wanted))
}
