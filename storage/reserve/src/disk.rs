//! A disk on which a write that finds no room gets some of what was held back, and is tried again.

use crate::{Claim, Reserve};
use bytes::Bytes;
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use std::io;
use std::sync::Arc;

/// The disk as one of its users sees it. Everything but the end of a full disk is as it is below.
pub struct ReservedDisk {
    disk: Arc<dyn Disk>,
    purse: Purse,
}

/// What its owner may have of the reserve.
#[derive(Clone)]
struct Purse {
    reserve: Arc<Reserve>,
    claim: Claim,
}

impl Purse {
    /// Does it, and does it again with more room, as long as that is what is missing and there is some.
    fn pay<T>(&self, mut work: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match work() {
                Err(error) if is_full(&error) && self.reserve.give(0, self.claim) => {}
                done => return done,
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
    pub(crate) fn new(disk: Arc<dyn Disk>, reserve: Arc<Reserve>, claim: Claim) -> ReservedDisk {
        let purse = Purse { reserve, claim };
        ReservedDisk { disk, purse }
    }

    /// Everything that is missing is given at once, or nothing: zeros are not written for nothing.
    fn make(
        &self,
        path: &str,
        bytes: u64,
        attempt: impl Fn(&dyn Disk) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            let error = match attempt(&*self.disk) {
                Err(error) if is_full(&error) => error,
                done => return done,
            };
            // It has to begin anew, and what is there of it takes room.
            if self.disk.exists(path)? {
                // A disk may give back the room of a removed file a little later.
                let emptied = self.disk.open(path, OpenMode::ReadWrite);
                emptied.and_then(|file| file.set_len(0)).ok();
                self.disk.remove(path)?;
            }
            let free = self.disk.free_bytes()?.unwrap_or(0);
            let missing = bytes.saturating_sub(free).max(1);
            if !self.purse.reserve.give(missing, self.purse.claim) {
                return Err(error);
            }
        }
    }
}

impl Disk for ReservedDisk {
    fn open(&self, path: &str, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.purse.pay(|| self.disk.open(path, how))?;
        let purse = self.purse.clone();
        Ok(Arc::new(ReservedFile { file, purse }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.purse.pay(|| self.disk.create_dir(dir))
    }

    fn preallocate(&self, path: &str, bytes: u64, blocks: Preallocation) -> io::Result<()> {
        self.make(path, bytes, |disk| disk.preallocate(path, bytes, blocks))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.purse.pay(|| self.disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.purse.pay(|| self.disk.remove(path))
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
    purse: Purse,
}

/// Syncs are as they are: one that finds no room has lost something, and is not tried again.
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
        self.purse.pay(|| self.file.write_at(slices, offset))
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.purse.pay(|| self.file.allocate(offset, bytes))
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
        self.purse.pay(|| self.file.set_len(len))
    }
}
