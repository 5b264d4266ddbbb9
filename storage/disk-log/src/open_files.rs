//! The files of closed segments, opened when somebody reads them.
//!
//! A log may have more segments than a process may have open files. So a bounded number stays open, and whoever was read
//! least recently goes. A read under way keeps its file however many are opened meanwhile, and the segment that is being
//! written keeps its own until it is closed. Names of files do not change while somebody holds their [`crate::Segment`], so
//! what is opened again is what was closed.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use hulse_io::{Disk, DiskFile, OpenMode};

use crate::segment::Segment;

/// Open files of one log.
pub(crate) struct OpenFiles {
    disk: Arc<dyn Disk>,
    kept_max: usize,
    kept: Mutex<Kept>,
}

/// By the number of the segment.
#[derive(Default)]
struct Kept {
    files: BTreeMap<u64, KeptFile>,
    uses: u64,
}

struct KeptFile {
    file: Arc<dyn DiskFile>,
    last_use: u64,
    /// It stays, and does not count.
    is_written: bool,
}

impl OpenFiles {
    /// `kept_max`: closed segments whose files stay open.
    pub(crate) fn new(disk: Arc<dyn Disk>, kept_max: usize) -> Arc<OpenFiles> {
        Arc::new(OpenFiles {
            disk,
            kept_max: kept_max.max(1),
            kept: Mutex::default(),
        })
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Opens a file. If the system has none left for this process, one that is only kept for later readers makes room.
    pub(crate) fn open(&self, path: &str, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        match self.disk.open(path, how) {
            // The world does not say which errors are of this kind: where it was another, it is the same again.
            Err(error) if error.kind() != io::ErrorKind::NotFound && self.give_one_up() => {
                self.disk.open(path, how)
            }
            opened => opened,
        }
    }

    /// The file of a segment, for reading.
    pub(crate) fn of(&self, segment: &Segment) -> io::Result<Arc<dyn DiskFile>> {
        let surplus = {
            let mut kept = self.kept();
            if let Some(file) = kept.find(segment.number()) {
                return Ok(file);
            }
            kept.take_surplus(self.kept_max - 1)
        };
        // Closing and opening may take long: others need not wait.
        drop(surplus);
        let file = self.open(segment.path(), OpenMode::Read)?;
        self.keep(segment.number(), &file, false);
        Ok(file)
    }

    /// Keeps the file of a segment for readers. `is_written`: until it is closed and forgotten.
    pub(crate) fn keep(&self, segment: u64, file: &Arc<dyn DiskFile>, is_written: bool) {
        let surplus = {
            let mut kept = self.kept();
            let before = kept.insert(segment, Arc::clone(file), is_written);
            let mut surplus = kept.take_surplus(self.kept_max);
            surplus.extend(before);
            surplus
        };
        drop(surplus);
    }

    /// Nobody will read this segment any more, or not with the file that is kept.
    pub(crate) fn forget(&self, segment: u64) {
        let file = self.kept().files.remove(&segment);
        // The last one to close a file that was removed gives its space back, which may take long.
        drop(file);
    }

    fn give_one_up(&self) -> bool {
        let surplus = {
            let mut kept = self.kept();
            let fewer = kept.closed().saturating_sub(1);
            kept.take_surplus(fewer)
        };
        !surplus.is_empty()
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        // It is whole between any two statements, so a panic elsewhere does not spoil it.
        self.kept
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl Kept {
    fn find(&mut self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        self.uses += 1;
        let kept = self.files.get_mut(&segment)?;
        kept.last_use = self.uses;
        Some(Arc::clone(&kept.file))
    }

    fn insert(
        &mut self,
        segment: u64,
        file: Arc<dyn DiskFile>,
        is_written: bool,
    ) -> Option<Arc<dyn DiskFile>> {
        self.uses += 1;
        let kept = KeptFile {
            file,
            last_use: self.uses,
            is_written,
        };
        self.files.insert(segment, kept).map(|before| before.file)
    }

    fn closed(&self) -> usize {
        self.files.values().filter(|kept| !kept.is_written).count()
    }

    /// Takes out those read least recently until no more than so many are left.
    fn take_surplus(&mut self, left: usize) -> Vec<Arc<dyn DiskFile>> {
        let mut surplus = Vec::new();
        for _ in left..self.closed() {
            let closed = self.files.iter().filter(|(_, kept)| !kept.is_written);
            let oldest = closed.min_by_key(|(_, kept)| kept.last_use);
            let Some(oldest) = oldest.map(|(number, _)| *number) else {
                break;
            };
            surplus.extend(self.files.remove(&oldest).map(|kept| kept.file));
        }
        surplus
    }
}
