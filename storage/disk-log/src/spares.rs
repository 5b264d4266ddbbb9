//! Files that are ready to become segments.
//!
//! A log writes into blocks that exist already: growing a file with every commit costs a second journal write
//! of the file system and meets a full disk in the middle of an entry. A spare is written with zeros under
//! the name `.prep`, synced and renamed. That sync keeps the log quick, not right: a segment's header is
//! synced, with everything else in the file, before its first record is confirmed.

use std::sync::{Arc, Mutex, MutexGuard};

use hulse_io::{Disk, Preallocation};

use crate::error::LogError;
use crate::names::{Named, path};
use crate::settings::LogSettings;

/// The spares of one log; clones share them. Preparing may happen on any thread.
#[derive(Clone)]
pub struct Spares {
    disk: Arc<dyn Disk>,
    settings: LogSettings,
    shelf: Arc<Mutex<Shelf>>,
}

/// A file that may become a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spare {
    /// Part of its name.
    pub(crate) number: u64,
    /// How its blocks came to be, as far as is known.
    pub(crate) blocks: Preallocation,
}

#[derive(Debug, Default)]
struct Shelf {
    /// Those with written blocks are last, and go first.
    ready: Vec<Spare>,
    next: u64,
    /// Whose room is being taken now.
    in_the_making: usize,
    /// One was needed since [`Spares::rest`] looked last.
    was_needed: bool,
    /// See [`Spares::leave_early`]; until the next one is prepared.
    was_left_early: bool,
}

impl Spares {
    pub(crate) fn new(disk: Arc<dyn Disk>, settings: LogSettings, next: u64) -> Spares {
        let shelf = Shelf {
            next,
            ..Shelf::default()
        };
        Spares {
            disk,
            settings,
            shelf: Arc::new(Mutex::new(shelf)),
        }
    }

    /// Makes a spare if none is ready; says whether it made one. The log makes one itself, in the way of a
    /// commit, if this is not called in time. In a rush the disk has better things to write than zeros
    /// ([`Preallocation::Fallocate`]): they would be as many bytes as the entries that are written over them. After a segment that was
    /// left for a better file the next one has zeros all the same, or it would be left, too.
    ///
    /// # Errors
    /// The disk is full or said no. Nothing is lost; it may be tried again.
    pub fn prepare(&self, blocks: Preallocation) -> Result<bool, LogError> {
        let blocks = {
            let mut shelf = self.shelf();
            if !shelf.ready.is_empty() {
                return Ok(false);
            }
            match std::mem::take(&mut shelf.was_left_early) {
                true => Preallocation::ZeroFill,
                false => blocks,
            }
        };
        let spare = self.make(blocks)?;
        self.put(spare);
        Ok(true)
    }

    /// How many are ready.
    pub fn ready(&self) -> usize {
        self.shelf().ready.len()
    }

    /// For how many there is room on the disk that nobody else can have: those that are ready, and those that will be soon.
    pub fn provided(&self) -> usize {
        let shelf = self.shelf();
        shelf.ready.len() + shelf.in_the_making
    }

    /// Whether the next one has blocks that are written.
    pub(crate) fn has_written(&self) -> bool {
        let shelf = self.shelf();
        let next = shelf.ready.last();
        next.is_some_and(|spare| spare.blocks == Preallocation::ZeroFill)
    }

    /// A segment is left although it is not full, because a better file is ready. That the next one is wanted so soon is no
    /// sign of a rush.
    pub(crate) fn leave_early(&self) {
        self.shelf().was_left_early = true;
    }

    /// Whether there are more than are kept for good.
    pub fn has_many(&self) -> bool {
        self.ready() > self.settings.spares_max
    }

    /// Deletes what was kept for a rush that is over: none was needed since the last call. Worth a call each minute while
    /// [`Spares::has_many`].
    ///
    /// # Errors
    /// The disk said no. What is left over is found at the next start.
    pub fn rest(&self) -> Result<(), LogError> {
        let extra = {
            let mut shelf = self.shelf();
            let extra = shelf.ready.len().saturating_sub(self.settings.spares_max);
            match std::mem::take(&mut shelf.was_needed) {
                true => return Ok(()),
                // The better ones stay.
                false => shelf.ready.drain(..extra).collect::<Vec<_>>(),
            }
        };
        for spare in extra {
            let spare = self.settings.path(&path(Named::Spare(spare.number)));
            self.disk
                .remove(&spare)
                .map_err(|error| LogError::from_disk("cannot remove a spare file", &error))?;
        }
        Ok(())
    }

    /// How many are worth keeping now.
    pub(crate) fn room(&self) -> usize {
        let segment_bytes = u64::from(self.settings.segment_bytes);
        let few = self.settings.spares_max;
        let many = self.settings.spares_in_a_rush.max(few);
        // Who does not know what is free keeps few.
        match self.disk.free_bytes() {
            Ok(Some(free)) => {
                let fitting = usize::try_from(free / 10 / segment_bytes).unwrap_or(many);
                fitting.clamp(few, many)
            }
            Ok(None) => many,
            Err(_) => few,
        }
    }

    /// A spare for a new segment. If none is ready it is made now, without zeros: somebody waits for a receipt, and to write
    /// them takes some disks a third of a second.
    pub(crate) fn take(&self) -> Result<Spare, LogError> {
        let ready = {
            let mut shelf = self.shelf();
            shelf.was_needed = true;
            shelf.ready.pop()
        };
        ready.map_or_else(|| self.make(Preallocation::Fallocate), Ok)
    }

    /// A name for a file that will be a spare.
    pub(crate) fn name(&self) -> u64 {
        let mut shelf = self.shelf();
        let number = shelf.next;
        shelf.next += 1;
        number
    }

    pub(crate) fn put(&self, spare: Spare) {
        let ready = &mut self.shelf().ready;
        match spare.blocks {
            Preallocation::ZeroFill => ready.push(spare),
            Preallocation::Fallocate => ready.insert(0, spare),
        }
    }

    fn make(&self, blocks: Preallocation) -> Result<Spare, LogError> {
        let number = self.name();
        let preparing = self.settings.path(&path(Named::Preparing(number)));
        let bytes = u64::from(self.settings.segment_bytes);
        self.shelf().in_the_making += 1;
        let made = self
            .disk
            .preallocate(&preparing, bytes, blocks)
            .and_then(|()| {
                let spare = self.settings.path(&path(Named::Spare(number)));
                self.disk.rename(&preparing, &spare)
            });
        self.shelf().in_the_making -= 1;
        made.map_err(|error| {
            // Gives the space back if it can; a leftover is removed at the next start.
            let _ = self.disk.remove(&preparing);
            LogError::from_disk("cannot make a file for the next segment", &error)
        })?;
        Ok(Spare { number, blocks })
    }

    fn shelf(&self) -> MutexGuard<'_, Shelf> {
        // The lists are whole between any two statements, so a panic elsewhere does not spoil them.
        self.shelf
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}
