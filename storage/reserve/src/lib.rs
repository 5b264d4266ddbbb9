//! A ballast file that reserves space for writes that must succeed on a full disk.
//!
//! Consuming, acknowledging, trimming and deleting all write data: metadata, cursor records and
//! compacted segments. A usage threshold stops producers from taking that space, but only allocated
//! blocks stop other programs. When a write fails for lack of space, the file shrinks and the write
//! is retried. [`Reserve::refill`] grows it again when space is available. Blocking producers is
//! the broker's job.
//!
//! Start with [`Reserve`], then [`disk`].

pub mod disk;

pub use disk::ReservedDisk;

use hulse_io::{Disk, OpenMode};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Reserved disk space.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: String,
    sizes: ReserveSizes,
    /// See [`Reserve::set_extra`].
    extra: AtomicU64,
    reserved: Mutex<u64>,
    was_exhausted: AtomicBool,
}

/// Sizes of the reserve, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReserveSizes {
    /// The target size, if space allows.
    pub total: u64,
    /// The part available only to writers with full access.
    pub critical: u64,
    /// The amount released at a time for a small write.
    pub chunk: u64,
}

/// How much of the reserve a writer may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReserveAccess {
    /// All of it. For small, essential writes.
    Full,
    /// All except the critical part.
    ExceptCritical,
}

impl Reserve {
    /// Opens the reserve. If the file does not exist, [`Reserve::refill`] creates it.
    ///
    /// # Errors
    /// An I/O error occurred.
    pub fn open(disk: Arc<dyn Disk>, path: &str, sizes: ReserveSizes) -> io::Result<Arc<Reserve>> {
        let reserved = match disk.exists(path)? {
            true => disk.open(path, OpenMode::Read)?.len()?,
            false => 0,
        };
        Ok(Arc::new(Reserve {
            disk,
            path: path.to_owned(),
            sizes,
            extra: AtomicU64::new(0),
            reserved: Mutex::new(reserved),
            was_exhausted: AtomicBool::new(false),
        }))
    }

    /// Returns a disk whose writes can draw on the reserve.
    #[must_use]
    pub fn disk(self: &Arc<Reserve>, access: ReserveAccess) -> ReservedDisk {
        ReservedDisk::new(Arc::clone(&self.disk), Arc::clone(self), access)
    }

    /// The number of bytes currently reserved.
    #[must_use]
    pub fn reserved(&self) -> u64 {
        *self.lock()
    }

    /// Makes the critical part, and so the total, this much larger than at the start.
    pub fn set_extra(&self, bytes: u64) {
        self.extra.store(bytes, Ordering::Relaxed);
    }

    /// Whether all of it has been too little for a write since the last call.
    pub fn take_exhaustion(&self) -> bool {
        self.was_exhausted.swap(false, Ordering::Relaxed)
    }

    /// Resizes the reserve towards its target, given `free` bytes on the disk. Leaves one chunk
    /// free for the next writer.
    pub fn refill(&self, free: u64) {
        let mut reserved = self.lock();
        let total = self.sizes.total + self.extra.load(Ordering::Relaxed);
        let missing = total.saturating_sub(*reserved);
        let available = free.saturating_sub(self.sizes.chunk);
        let more = missing.min(available);
        let is_too_large = *reserved > total;
        if !is_too_large && (more == 0 || more < missing.min(self.sizes.chunk)) {
            return;
        }
        let wanted = reserved.min(total) + more;
        if let Err(error) = self.resize(*reserved, wanted) {
            // Another writer took the space first. Undo any partial allocation.
            tracing::debug!(%error, "cannot refill the disk reserve yet");
            let _ = self.resize(wanted, *reserved);
            return;
        }
        *reserved = wanted;
    }

    /// Releases `wanted` bytes, and at least one chunk if available. If less than `wanted` is
    /// available, releases nothing and returns false.
    fn release(&self, wanted: u64, access: ReserveAccess) -> bool {
        let mut reserved = self.lock();
        let left = match access {
            ReserveAccess::Full => 0,
            ReserveAccess::ExceptCritical => {
                self.sizes.critical + self.extra.load(Ordering::Relaxed)
            }
        };
        let available = reserved.saturating_sub(left);
        if available == 0 || available < wanted {
            if access == ReserveAccess::Full {
                self.was_exhausted.store(true, Ordering::Relaxed);
            }
            return false;
        }
        let rest = *reserved - wanted.max(self.sizes.chunk).min(available);
        if let Err(error) = self.resize(*reserved, rest) {
            tracing::warn!(%error, "cannot release space from the disk reserve");
            return false;
        }
        *reserved = rest;
        true
    }

    fn resize(&self, from: u64, to: u64) -> io::Result<()> {
        let file = self.disk.open(&self.path, OpenMode::CreateOrOpen)?;
        match to > from {
            true => file.allocate(from, to - from)?,
            false => file.set_len(to)?,
        }
        // Some file systems reuse freed blocks only after the truncation is durable.
        file.sync_all()
    }

    fn lock(&self) -> MutexGuard<'_, u64> {
        // A panic cannot leave the counter inconsistent.
        self.reserved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
