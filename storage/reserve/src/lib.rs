//! Owns: a file that holds room on the disk, for those who must write although everything else is taken.
//! Never: decides who may publish; knows what is written.
//! Told: how much is free ([`Reserve::refill`]). Says: how much it holds.
//! Read first: [`Reserve`]; then [`disk`], through which the room is used.
//!
//! Who reads, acknowledges, trims and deletes writes, too: a little metadata, records of cursors, and what is left of
//! segments that are to go. A threshold keeps our own producers away from the room for that, but not other programs: those
//! can only be kept away from blocks that are taken. So they are taken, by a file that nobody reads. When a write finds no
//! room the file gives up a piece, and the write is tried again. When there is room, the file grows back.

pub mod disk;

pub use disk::ReservedDisk;

use hulse_io::{Disk, OpenMode};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[cfg(test)]
mod reserve_tests;

/// The room held back.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: String,
    sizes: Sizes,
    held: Mutex<u64>,
}

/// How much is held back, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// As long as there is room for it.
    pub whole: u64,
    /// What is left for those who may have all of it, when others have taken theirs.
    pub last: u64,
    /// What a small write gets at a time.
    pub piece: u64,
}

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Writes little, and nothing goes on without it.
    Everything,
    /// Leaves the last part alone.
    AllButTheLast,
}

impl Reserve {
    /// The file of an earlier life, or none yet: it grows with [`Reserve::refill`].
    ///
    /// # Errors
    /// The disk said no.
    pub fn open(disk: Arc<dyn Disk>, path: &str, sizes: Sizes) -> io::Result<Arc<Reserve>> {
        let held = match disk.exists(path)? {
            true => disk.open(path, OpenMode::Read)?.len()?,
            false => 0,
        };
        Ok(Arc::new(Reserve {
            disk,
            path: path.to_owned(),
            sizes,
            held: Mutex::new(held),
        }))
    }

    /// The disk, for somebody whose writes may use what is held back.
    #[must_use]
    pub fn disk(self: &Arc<Reserve>, claim: Claim) -> ReservedDisk {
        ReservedDisk::new(Arc::clone(&self.disk), Arc::clone(self), claim)
    }

    /// How much it holds now, bytes.
    #[must_use]
    pub fn held(&self) -> u64 {
        *self.lock()
    }

    /// Takes back what was given up, as far as there is room: `free` bytes are left on the disk. A piece of those is left for
    /// the next one who writes.
    pub fn refill(&self, free: u64) {
        let mut held = self.lock();
        let missing = self.sizes.whole.saturating_sub(*held);
        let there_is = free.saturating_sub(self.sizes.piece);
        let more = missing.min(there_is);
        let is_too_large = *held > self.sizes.whole;
        if !is_too_large && (more == 0 || more < missing.min(self.sizes.piece)) {
            return;
        }
        let wanted = held.min(self.sizes.whole) + more;
        if let Err(error) = self.resize(*held, wanted) {
            // Somebody else was quicker. What there is of the new part is not counted on, and goes.
            tracing::debug!(%error, "the reserve did not get its room back yet");
            let _ = self.resize(wanted, *held);
            return;
        }
        *held = wanted;
    }

    /// Gives up so many bytes, at least a piece; says whether it did. Less than what is wanted would help nobody.
    fn give(&self, wanted: u64, claim: Claim) -> bool {
        let mut held = self.lock();
        let left = match claim {
            Claim::Everything => 0,
            Claim::AllButTheLast => self.sizes.last,
        };
        let there_is = held.saturating_sub(left);
        if there_is == 0 || there_is < wanted {
            return false;
        }
        let rest = *held - wanted.max(self.sizes.piece).min(there_is);
        if let Err(error) = self.resize(*held, rest) {
            tracing::warn!(%error, "what was held back for a full disk could not be given up");
            return false;
        }
        *held = rest;
        true
    }

    fn resize(&self, from: u64, to: u64) -> io::Result<()> {
        let file = self.disk.open(&self.path, OpenMode::CreateOrOpen)?;
        match to > from {
            true => file.allocate(from, to - from)?,
            false => file.set_len(to)?,
        }
        // Some file systems give blocks to others only when it is certain that the file has lost them.
        file.sync_all()
    }

    fn lock(&self) -> MutexGuard<'_, u64> {
        // A number is whole at any time.
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
