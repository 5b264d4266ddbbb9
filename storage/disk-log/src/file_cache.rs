//! An LRU cache of open segment files.
//!
//! A log may have more segments than the process may have open files. A read in progress keeps its
//! file open even after eviction, and the active segment is never evicted. A file is not renamed
//! while its [`crate::Segment`] is held, so reopening by path is safe.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use hulse_io::{Disk, DiskFile, OpenMode};

use crate::segment::Segment;

/// Open files of one log.
pub(crate) struct FileCache {
    disk: Arc<dyn Disk>,
    capacity: usize,
    cached: Mutex<CacheState>,
}

/// Open files by segment number.
#[derive(Default)]
struct CacheState {
    files: BTreeMap<u64, CachedFile>,
    uses: u64,
}

struct CachedFile {
    file: Arc<dyn DiskFile>,
    last_use: u64,
    /// The active segment is not evicted and does not count towards the capacity.
    is_active: bool,
}

impl FileCache {
    /// `capacity` is the number of sealed segments kept open.
    pub(crate) fn new(disk: Arc<dyn Disk>, capacity: usize) -> Arc<FileCache> {
        Arc::new(FileCache {
            disk,
            capacity: capacity.max(1),
            cached: Mutex::default(),
        })
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Opens a file. On failure, evicts a cached file to free a descriptor and retries once.
    pub(crate) fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        match self.disk.open(path, mode) {
            // The `Disk` trait does not identify descriptor exhaustion. Any other error simply
            // recurs.
            Err(error) if error.kind() != io::ErrorKind::NotFound && self.evict_one() => {
                self.disk.open(path, mode)
            }
            opened => opened,
        }
    }

    /// The file of a segment, for reading.
    pub(crate) fn get_or_open(&self, segment: &Segment) -> io::Result<Arc<dyn DiskFile>> {
        let evicted = {
            let mut cached = self.cached();
            if let Some(file) = cached.find(segment.number()) {
                return Ok(file);
            }
            cached.evict_to(self.capacity - 1)
        };
        // Closing and opening can be slow, so do both outside the lock.
        drop(evicted);
        let file = self.open(segment.path(), OpenMode::Read)?;
        self.insert(segment.number(), &file, false);
        Ok(file)
    }

    /// Caches a segment's file. An active segment stays until it is explicitly removed.
    pub(crate) fn insert(&self, segment: u64, file: &Arc<dyn DiskFile>, is_active: bool) {
        let evicted = {
            let mut cached = self.cached();
            let before = cached.insert(segment, Arc::clone(file), is_active);
            let mut evicted = cached.evict_to(self.capacity);
            evicted.extend(before);
            evicted
        };
        drop(evicted);
    }

    /// Drops a segment's cached file.
    pub(crate) fn remove(&self, segment: u64) {
        let file = self.cached().files.remove(&segment);
        // Close outside the lock: the last close of a deleted file frees its blocks, which can be
        // slow.
        drop(file);
    }

    fn evict_one(&self) -> bool {
        let evicted = {
            let mut cached = self.cached();
            let fewer = cached.sealed_count().saturating_sub(1);
            cached.evict_to(fewer)
        };
        !evicted.is_empty()
    }

    fn cached(&self) -> MutexGuard<'_, CacheState> {
        // A panic cannot leave the cache inconsistent.
        self.cached
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl CacheState {
    fn find(&mut self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        self.uses += 1;
        let cached = self.files.get_mut(&segment)?;
        cached.last_use = self.uses;
        Some(Arc::clone(&cached.file))
    }

    fn insert(
        &mut self,
        segment: u64,
        file: Arc<dyn DiskFile>,
        is_active: bool,
    ) -> Option<Arc<dyn DiskFile>> {
        self.uses += 1;
        let cached = CachedFile {
            file,
            last_use: self.uses,
            is_active,
        };
        self.files.insert(segment, cached).map(|before| before.file)
    }

    fn sealed_count(&self) -> usize {
        self.files
            .values()
            .filter(|cached| !cached.is_active)
            .count()
    }

    /// Evicts the least recently used files until at most `left` remain.
    fn evict_to(&mut self, left: usize) -> Vec<Arc<dyn DiskFile>> {
        let mut evicted = Vec::new();
        for _ in left..self.sealed_count() {
            let sealed = self.files.iter().filter(|(_, cached)| !cached.is_active);
            let oldest = sealed.min_by_key(|(_, cached)| cached.last_use);
            let Some(oldest) = oldest.map(|(number, _)| *number) else {
                break;
            };
            evicted.extend(self.files.remove(&oldest).map(|cached| cached.file));
        }
        evicted
    }
}

#[cfg(test)]
mod tests;
