//! A `Disk` whose files have no name in the file system, so they vanish with the process however it
//! ends. Nothing is synced, and allocated space is a hole until it is written.

use crate::disk::{end_of, read_fully, write_all_vectored};
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// By path. `None` is a directory.
type Entries = BTreeMap<String, Option<Arc<TemporaryFile>>>;

/// Files in the directory of `TMPDIR`.
pub struct TemporaryDisk {
    entries: Mutex<Entries>,
    space: Arc<Space>,
}

/// Limits the total length of the files.
struct Space {
    used: AtomicU64,
    max: u64,
}

struct TemporaryFile {
    file: File,
    length: Mutex<u64>,
    space: Arc<Space>,
}

impl TemporaryDisk {
    /// A disk with the entries that [`TemporaryDisk::with_entries`] has listed, or without any.
    ///
    /// # Errors
    /// A file cannot be examined.
    pub fn new(
        bytes_max: u64,
        entries: Vec<(String, Option<OwnedFd>)>,
    ) -> io::Result<TemporaryDisk> {
        let space = Arc::new(Space {
            used: AtomicU64::new(0),
            max: bytes_max,
        });
        let mut all = Entries::from([(String::new(), None)]);
        for (path, descriptor) in entries {
            let file = descriptor.map(|it| TemporaryFile::new(it.into(), &space));
            all.insert(path, file.transpose()?);
        }
        Ok(TemporaryDisk {
            entries: Mutex::new(all),
            space,
        })
    }

    /// Calls `action` with the directories and files, none of which is created, renamed or removed meanwhile.
    pub fn with_entries<T>(&self, action: impl FnOnce(Vec<(String, Option<RawFd>)>) -> T) -> T {
        let entries = lock(&self.entries);
        let descriptor =
            |file: &Option<Arc<TemporaryFile>>| file.as_ref().map(|it| it.file.as_raw_fd());
        action(Vec::from_iter(
            entries
                .iter()
                .map(|(path, file)| (path.clone(), descriptor(file))),
        ))
    }
}

impl Disk for TemporaryDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut entries = lock(&self.entries);
        match (entries.get(path), mode) {
            (Some(None), _) => Err(error(ErrorKind::IsADirectory, path)),
            (Some(_), OpenMode::CreateNew) => Err(error(ErrorKind::AlreadyExists, path)),
            (Some(Some(file)), _) => Ok(file.clone()),
            (None, OpenMode::CreateNew | OpenMode::CreateOrOpen)
                if entries.contains_key(split(path).0) =>
            {
                let file =
                    TemporaryFile::new(tempfile::tempfile().map_err(in_directory)?, &self.space)?;
                entries.insert(path.to_owned(), Some(file.clone()));
                Ok(file)
            }
            (None, _) => Err(error(ErrorKind::NotFound, path)),
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let entries = lock(&self.entries);
        entries
            .get(dir)
            .ok_or_else(|| error(ErrorKind::NotFound, dir))?;
        let inside = entries
            .keys()
            .map(|path| split(path))
            .filter(|(parent, name)| *parent == dir && !name.is_empty());
        Ok(inside.map(|(_, name)| name.to_owned()).collect())
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let mut entries = lock(&self.entries);
        for end in dir.match_indices('/').map(|(at, _)| at).chain([dir.len()]) {
            entries.entry(dir[..end].to_owned()).or_default();
        }
        Ok(())
    }

    fn preallocate(&self, path: &str, bytes: u64, _: Preallocation) -> io::Result<()> {
        self.open(path, OpenMode::CreateNew)?.set_len(bytes)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut entries = lock(&self.entries);
        let file = entries
            .remove(from)
            .ok_or_else(|| error(ErrorKind::NotFound, from))?;
        entries.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let removed = lock(&self.entries).remove(path);
        removed
            .map(drop)
            .ok_or_else(|| error(ErrorKind::NotFound, path))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        Ok(lock(&self.entries).contains_key(path))
    }

    fn sync_dir(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(Some(
            self.space.max.saturating_sub(self.space.used.load(SeqCst)),
        ))
    }

    fn size_bytes(&self) -> Option<u64> {
        Some(self.space.max)
    }
}

impl TemporaryFile {
    fn new(file: File, space: &Arc<Space>) -> io::Result<Arc<TemporaryFile>> {
        let length = file.metadata()?.len();
        space.used.fetch_add(length, SeqCst);
        Ok(Arc::new(TemporaryFile {
            file,
            length: Mutex::new(length),
            space: Arc::clone(space),
        }))
    }

    fn resize(&self, to: impl FnOnce(u64) -> u64) -> io::Result<()> {
        let mut length = lock(&self.length);
        let (old, new, Space { used, max }) = (*length, to(*length), &*self.space);
        if new == old {
            return Ok(());
        }
        let fits = |used: u64| Some(used - old + new).filter(|it| new < old || it <= max);
        if used.try_update(SeqCst, SeqCst, fits).is_err() {
            let text = format!("the temporary files have reached their limit of {max} bytes");
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        *length = new;
        self.file.set_len(new).map_err(in_directory)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        self.space.used.fetch_sub(*lock(&self.length), SeqCst);
    }
}

impl DiskFile for TemporaryFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        read_fully(&self.file, into, offset).map_err(in_directory)
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        self.resize(|length| length.max(end_of(slices, offset)))?;
        write_all_vectored(&self.file, slices, offset).map_err(in_directory)
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.resize(|length| length.max(offset + bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(*lock(&self.length))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.resize(|_| len)
    }
}

/// The directory and the name.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn error(kind: ErrorKind, path: &str) -> io::Error {
    io::Error::new(kind, format!("temporary file {path}: {kind}"))
}

fn in_directory(error: io::Error) -> io::Error {
    let directory = std::env::temp_dir();
    let text = format!(
        "cannot use a temporary file in {} (TMPDIR): {error}",
        directory.display()
    );
    io::Error::new(error.kind(), text)
}

#[cfg(test)]
mod tests;
