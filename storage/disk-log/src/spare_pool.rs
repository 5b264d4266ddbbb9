//! Spares: preallocated files for future segments.
//!
//! The log writes into existing blocks, because growing a file on every commit costs an extra file
//! system journal write and can hit a full disk in the middle of an entry. A spare is zero-filled
//! as `.prep`, synced and renamed. That sync is only for performance: the whole file is synced with
//! the segment header before the first record is confirmed.

use std::sync::{Arc, Mutex, MutexGuard};

use hulse_io::{Disk, Preallocation};

use crate::error::LogError;
use crate::file_names::{FileName, path};
use crate::settings::LogSettings;

/// A log's pool of preallocated segment files. Clones share the pool, and any thread can prepare
/// spares.
#[derive(Clone)]
pub struct SparePool {
    disk: Arc<dyn Disk>,
    settings: LogSettings,
    state: Arc<Mutex<PoolState>>,
}

/// A preallocated segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spare {
    /// The number in its file name.
    pub(crate) number: u64,
    /// How its blocks were preallocated, as far as is known.
    pub(crate) blocks: Preallocation,
}

#[derive(Debug, Default)]
struct PoolState {
    /// Spares with written blocks are at the end and are used first.
    ready: Vec<Spare>,
    next: u64,
    /// Number of spares being created.
    in_progress: usize,
    /// A spare was requested since the last [`SparePool::shrink`].
    was_needed: bool,
    /// See [`SparePool::record_early_rollover`]. Cleared when the next spare is prepared.
    rolled_early: bool,
}

impl SparePool {
    pub(crate) fn new(disk: Arc<dyn Disk>, settings: LogSettings, next: u64) -> SparePool {
        let state = PoolState {
            next,
            ..PoolState::default()
        };
        SparePool {
            disk,
            settings,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Creates a spare if none is ready, and returns whether it did. If this is not called in time,
    /// the log creates one during a commit.
    ///
    /// During a burst, callers should skip zero-filling, which would double the bytes written.
    /// After an early rollover the spare is always zero-filled, or it would cause another early
    /// rollover.
    ///
    /// # Errors
    /// The disk is full or an I/O error occurred. Safe to retry.
    pub fn prepare(&self, blocks: Preallocation) -> Result<bool, LogError> {
        let blocks = {
            let mut state = self.state();
            if !state.ready.is_empty() {
                return Ok(false);
            }
            match std::mem::take(&mut state.rolled_early) {
                true => Preallocation::ZeroFill,
                false => blocks,
            }
        };
        let spare = self.create(blocks)?;
        self.put(spare);
        Ok(true)
    }

    /// The number of spares ready for use.
    pub fn ready(&self) -> usize {
        self.state().ready.len()
    }

    /// The number of spares that hold disk space: ready or being created.
    pub fn allocated(&self) -> usize {
        let state = self.state();
        state.ready.len() + state.in_progress
    }

    /// Whether the next spare's blocks have been written.
    pub(crate) fn has_written(&self) -> bool {
        let state = self.state();
        let next = state.ready.last();
        next.is_some_and(|spare| spare.blocks == Preallocation::ZeroFill)
    }

    /// Records that a segment was sealed early to switch to a zero-filled spare. The resulting
    /// demand for a spare does not indicate a burst.
    pub(crate) fn record_early_rollover(&self) {
        self.state().rolled_early = true;
    }

    /// Whether the pool holds more than `spares_max` spares.
    pub fn has_excess(&self) -> bool {
        self.ready() > self.settings.spares_max
    }

    /// Deletes excess spares if none was needed since the last call. Call about once a minute while
    /// [`SparePool::has_excess`].
    ///
    /// # Errors
    /// An I/O error occurred. Leftover files are found at the next startup.
    pub fn shrink(&self) -> Result<(), LogError> {
        let extra = {
            let mut state = self.state();
            let extra = state.ready.len().saturating_sub(self.settings.spares_max);
            match std::mem::take(&mut state.was_needed) {
                true => return Ok(()),
                // Keep the spares with written blocks.
                false => state.ready.drain(..extra).collect::<Vec<_>>(),
            }
        };
        for spare in extra {
            let spare = self.settings.path(&path(FileName::Spare(spare.number)));
            self.disk
                .remove(&spare)
                .map_err(|error| LogError::from_disk("cannot remove a spare file", &error))?;
        }
        Ok(())
    }

    /// The number of spares to keep, given the current free space.
    pub(crate) fn capacity(&self) -> usize {
        let segment_bytes = u64::from(self.settings.segment_bytes);
        let base = self.settings.spares_max;
        let burst = self.settings.burst_spares_max.max(base);
        // If the free space query fails, keep the minimum.
        match self.disk.free_bytes() {
            Ok(Some(free)) => {
                let fit_count = usize::try_from(free / 10 / segment_bytes).unwrap_or(burst);
                fit_count.clamp(base, burst)
            }
            Ok(None) => burst,
            Err(_) => base,
        }
    }

    /// Takes a spare. If none is ready, creates one without zero-filling, which could delay the
    /// waiting commit by a third of a second.
    pub(crate) fn take(&self) -> Result<Spare, LogError> {
        let ready = {
            let mut state = self.state();
            state.was_needed = true;
            state.ready.pop()
        };
        ready.map_or_else(|| self.create(Preallocation::Fallocate), Ok)
    }

    /// Allocates a number for a spare's file name.
    pub(crate) fn next_number(&self) -> u64 {
        let mut state = self.state();
        let number = state.next;
        state.next += 1;
        number
    }

    pub(crate) fn put(&self, spare: Spare) {
        let ready = &mut self.state().ready;
        match spare.blocks {
            Preallocation::ZeroFill => ready.push(spare),
            Preallocation::Fallocate => ready.insert(0, spare),
        }
    }

    fn create(&self, blocks: Preallocation) -> Result<Spare, LogError> {
        let number = self.next_number();
        let preparing = self.settings.path(&path(FileName::Preparing(number)));
        let bytes = u64::from(self.settings.segment_bytes);
        self.state().in_progress += 1;
        let created = self
            .disk
            .preallocate(&preparing, bytes, blocks)
            .and_then(|()| {
                let spare = self.settings.path(&path(FileName::Spare(number)));
                self.disk.rename(&preparing, &spare)
            });
        self.state().in_progress -= 1;
        created.map_err(|error| {
            // Best effort; a leftover file is removed at the next startup.
            let _ = self.disk.remove(&preparing);
            LogError::from_disk("cannot create a file for the next segment", &error)
        })?;
        Ok(Spare { number, blocks })
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        // A panic cannot leave the pool inconsistent.
        self.state
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}
