//! A disk wrapper that releases reserved space and retries when a write hits a full disk.

use crate::{Reserve, ReserveAccess};
use bytes::Bytes;
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use std::io;
use std::sync::Arc;

/// A disk that draws on the reserve when full, and otherwise behaves like the underlying disk.
pub struct ReservedDisk {
    disk: Arc<dyn Disk>,
    handle: ReserveHandle,
}

/// One writer's access to the reserve.
#[derive(Clone)]
struct ReserveHandle {
    reserve: Arc<Reserve>,
    access: ReserveAccess,
}

impl ReserveHandle {
    /// Runs `operation`, releasing space and retrying while the disk is full and the reserve lasts.
    fn retry_on_full<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match operation() {
                Err(error) if is_full(&error) && self.reserve.release(0, self.access) => {}
                result => return result,
            }
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

impl ReservedDisk {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        reserve: Arc<Reserve>,
        access: ReserveAccess,
    ) -> ReservedDisk {
        let handle = ReserveHandle { reserve, access };
        ReservedDisk { disk, handle }
    }

    /// Creates a preallocated file. Releases all the missing space at once or none, to avoid wasted
    /// zero-filling.
    fn create_with_reserve(
        &self,
        path: &str,
        bytes: u64,
        attempt: impl Fn(&dyn Disk) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            let error = match attempt(&*self.disk) {
                Err(error) if is_full(&error) => error,
                result => return result,
            };
            // Remove the partial file before retrying.
            if self.disk.exists(path)? {
                // Truncate first, because the space of a deleted file may be freed asynchronously.
                let emptied = self.disk.open(path, OpenMode::ReadWrite);
                emptied.and_then(|file| file.set_len(0)).ok();
                self.disk.remove(path)?;
            }
            let free = self.disk.free_bytes()?.unwrap_or(0);
            let missing = bytes.saturating_sub(free).max(1);
            if !self.handle.reserve.release(missing, self.handle.access) {
                return Err(error);
            }
        }
    }
}

impl Disk for ReservedDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.handle.retry_on_full(|| self.disk.open(path, mode))?;
        let handle = self.handle.clone();
        Ok(Arc::new(ReservedFile { file, handle }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.handle.retry_on_full(|| self.disk.create_dir(dir))
    }

    fn preallocate(&self, path: &str, bytes: u64, blocks: Preallocation) -> io::Result<()> {
        self.create_with_reserve(path, bytes, |disk| disk.preallocate(path, bytes, blocks))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.handle.retry_on_full(|| self.disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.handle.retry_on_full(|| self.disk.remove(path))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.disk.free_bytes()
    }
}

struct ReservedFile {
    file: Arc<dyn DiskFile>,
    handle: ReserveHandle,
}

/// Syncs are not retried: one that fails on a full disk has already lost data.
impl DiskFile for ReservedFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        self.file.read_bytes(offset, bytes)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.file.read_ahead(offset, bytes);
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        self.handle
            .retry_on_full(|| self.file.write_at(slices, offset))
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.handle
            .retry_on_full(|| self.file.allocate(offset, bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.handle.retry_on_full(|| self.file.set_len(len))
    }
}
