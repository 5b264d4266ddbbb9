//! The `Disk` implementation for a file system directory.
//!
//! This file uses only calls that every Unix has. On Linux, `crate::linux` adds faster ones.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Instant, UNIX_EPOCH};

use crate::file_removal;
use bytes::Bytes;
use hulse_io::disk::write_zeros;
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use rustix::buffer::spare_capacity;
use rustix::io::{Errno, pread, pwritev};

/// Bytes of zeros per write. Each write is followed by an equally long pause, so that zero-filling
/// does not delay publish receipts.
pub(crate) const ZERO_CHUNK_BYTES: usize = 256 * 1024;

/// Maximum slices per vectored write (`IOV_MAX` is 1024 on Linux and macOS).
const SLICES_MAX: usize = 1024;

/// Files below one directory.
#[derive(Clone, Debug)]
pub struct OsDisk {
    root: PathBuf,
    bytes_max: Option<u64>,
    /// Cleared by tests, to run the portable path on Linux.
    #[cfg(target_os = "linux")]
    pub(crate) uses_linux_calls: bool,
}

impl OsDisk {
    /// Opens a directory. If it is missing, creates it and syncs its parent.
    ///
    /// # Errors
    /// The path cannot be created or is not a directory.
    pub fn new(root: impl Into<PathBuf>) -> io::Result<OsDisk> {
        let root = root.into();
        if !root.is_dir() {
            ensure_absent(&root)?;
            fs::create_dir_all(&root)
                .map_err(|error| with_context("cannot create directory", &root, error))?;
            let parent = match root.parent() {
                Some(parent) if !parent.as_os_str().is_empty() => parent,
                _ => Path::new("."),
            };
            sync_directory(parent)?;
        }
        Ok(OsDisk {
            root,
            bytes_max: None,
            #[cfg(target_os = "linux")]
            uses_linux_calls: true,
        })
    }

    /// Limits the total length of all files in the directory, including those of other programs.
    /// Beyond the quota, writes fail as on a full disk.
    #[must_use]
    pub fn with_quota(self, bytes: u64) -> OsDisk {
        let bytes_max = Some(bytes);
        OsDisk { bytes_max, ..self }
    }

    /// The directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The size of the file system, or the quota if that is smaller.
    ///
    /// # Errors
    /// The file system cannot be queried.
    pub fn total_bytes(&self) -> io::Result<u64> {
        let found = rustix::fs::statvfs(&self.root)
            .map_err(|error| with_context("cannot get the size of", &self.root, error.into()))?;
        let total = found.f_blocks.saturating_mul(found.f_frsize);
        Ok(total.min(self.bytes_max.unwrap_or(u64::MAX)))
    }

    /// Checks that growing the file to `length` stays within the quota.
    fn check_quota(&self, file: &File, full_path: &Path, length: u64) -> io::Result<()> {
        let Some(bytes_max) = self.bytes_max else {
            return Ok(());
        };
        let growth = length.saturating_sub(file.metadata()?.len());
        if growth == 0 || directory_size(&self.root)? + growth <= bytes_max {
            return Ok(());
        }
        let text = format!(
            "{} cannot grow by {growth} bytes: the quota of {bytes_max} bytes for {} is exhausted",
            full_path.display(),
            self.root.display()
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }

    fn resolve(&self, path: &str) -> io::Result<PathBuf> {
        let relative = Path::new(path);
        let inside = |part: Component<'_>| matches!(part, Component::Normal(_));
        if !relative.components().all(inside) {
            let text = format!("{path:?} is not a path below {}", self.root.display());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(self.root.join(relative))
    }

    pub(crate) fn open_file(&self, path: &str, options: &OpenOptions) -> io::Result<OsFile> {
        let full_path = self.resolve(path)?;
        let file = options
            .open(&full_path)
            .map_err(|error| with_context("cannot open", &full_path, error))?;
        let disk = self.clone();
        Ok(OsFile {
            file,
            full_path,
            disk,
        })
    }

    fn create_zeroed(&self, path: &str, bytes: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if self.uses_linux_calls {
            return crate::linux::create_zeroed(self, path, bytes);
        }
        let file = self.open_file(path, OpenOptions::new().write(true).create_new(true))?;
        file.check_quota(bytes)?;
        file.fill_with_zeros(&vec![0; ZERO_CHUNK_BYTES], bytes)
    }
}

/// Fails with a descriptive error if something already exists at the path.
fn ensure_absent(full_path: &Path) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(full_path) else {
        return Ok(());
    };
    let what = match fs::read_link(full_path) {
        Ok(target) => format!("a link to {}, which is not a directory", target.display()),
        Err(_) if found.is_file() => "a file".to_owned(),
        Err(_) => "not a directory".to_owned(),
    };
    let text = format!(
        "{} is {what}; choose a directory with --data-dir",
        full_path.display()
    );
    Err(io::Error::new(io::ErrorKind::NotADirectory, text))
}

impl Disk for OsDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite | OpenMode::ReadWriteOnce => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::CreateOrOpen => options.write(true).create(true).truncate(false),
        };
        let file = self.open_file(path, &options)?;
        #[cfg(target_os = "linux")]
        if self.uses_linux_calls {
            return Ok(Arc::new(crate::linux::LinuxFile::new(file, mode)));
        }
        Ok(Arc::new(file))
    }

    fn preallocate(&self, path: &str, bytes: u64, blocks: Preallocation) -> io::Result<()> {
        match blocks {
            Preallocation::ZeroFill => self.create_zeroed(path, bytes),
            Preallocation::Fallocate => {
                let file = self.open(path, OpenMode::CreateNew)?;
                file.allocate(0, bytes)?;
                file.sync_all()
            }
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let full_path = self.resolve(dir)?;
        let failed = |error| with_context("cannot list", &full_path, error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&full_path).map_err(failed)? {
            // Hulse only creates UTF-8 names; skip others.
            names.extend(entry.map_err(failed)?.file_name().into_string());
        }
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let full_path = self.resolve(dir)?;
        fs::create_dir_all(&full_path)
            .map_err(|error| with_context("cannot create directory", &full_path, error))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.resolve(from)?, self.resolve(to)?);
        fs::rename(&from, &to).map_err(|error| {
            let text = format!(
                "cannot rename {} to {}: {error}",
                from.display(),
                to.display()
            );
            io::Error::new(error.kind(), text)
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let full_path = self.resolve(path)?;
        file_removal::remove(&full_path)
            .map_err(|error| with_context("cannot remove", &full_path, error))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        let full_path = self.resolve(path)?;
        fs::exists(&full_path)
            .map_err(|error| with_context("cannot check the existence of", &full_path, error))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        sync_directory(&self.resolve(dir)?)
    }

    fn file_identity(&self, path: &str) -> io::Result<u64> {
        let file = fs::metadata(self.root.join(path))?;
        let birth = (file.created().ok()).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let birth = birth.map(|it| it.as_nanos() as u64).filter(|it| *it > 0);
        Ok(birth.unwrap_or_else(|| std::os::unix::fs::MetadataExt::ino(&file)))
    }

    fn size_bytes(&self) -> Option<u64> {
        self.total_bytes().ok()
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        let found = rustix::fs::statvfs(&self.root).map_err(|error| {
            with_context("cannot get the free space of", &self.root, error.into())
        })?;
        let free = found.f_bavail.saturating_mul(found.f_frsize);
        let Some(bytes_max) = self.bytes_max else {
            return Ok(Some(free));
        };
        let used = directory_size(&self.root)
            .map_err(|error| with_context("cannot compute the size of", &self.root, error))?;
        Ok(Some(free.min(bytes_max.saturating_sub(used))))
    }
}

/// An open file and its path, for messages.
pub(crate) struct OsFile {
    file: File,
    full_path: PathBuf,
    /// Used for quota checks.
    disk: OsDisk,
}

impl OsFile {
    #[cfg(target_os = "linux")]
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Adds the failed action and the path to an error.
    pub fn error(&self, what: &str, error: io::Error) -> io::Error {
        with_context(what, &self.full_path, error)
    }

    pub fn check_quota(&self, length: u64) -> io::Result<()> {
        self.disk.check_quota(&self.file, &self.full_path, length)
    }

    /// Writes without checking the quota.
    pub fn write_unchecked(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        let written = match slices {
            [single] => self.file.write_all_at(single, offset),
            _ => write_all_vectored(&self.file, slices, offset),
        };
        written.map_err(|error| self.error("cannot write", error))
    }

    /// Writes `zeros` repeatedly until the file has `bytes` bytes, and syncs it.
    pub fn fill_with_zeros(&self, zeros: &[u8], bytes: u64) -> io::Result<()> {
        let mut written = 0;
        while written < bytes {
            // Direct I/O writes whole blocks only; the excess is truncated below.
            let started = Instant::now();
            self.write_unchecked(&[zeros], written)?;
            written += zeros.len() as u64;
            thread::sleep(started.elapsed());
        }
        if written > bytes {
            self.set_len(bytes)?;
        }
        self.sync_all()
    }
}

impl DiskFile for OsFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        read_fully(&self.file, into, offset).map_err(|error| self.error("cannot read", error))
    }

    /// Unlike the default, does not clear the buffer first.
    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        let mut buffer = Vec::with_capacity(bytes);
        while buffer.len() < bytes {
            let at = offset + buffer.len() as u64;
            match pread(&self.file, spare_capacity(&mut buffer), at) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(self.error("cannot read", error.into())),
            }
        }
        buffer.truncate(bytes);
        Ok(buffer.into())
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        self.check_quota(end_of(slices, offset))?;
        self.write_unchecked(slices, offset)
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.check_quota(offset + bytes)?;
        write_zeros(self, offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        sync(&self.file, File::sync_data).map_err(|error| self.error("cannot sync", error))
    }

    fn sync_all(&self) -> io::Result<()> {
        sync(&self.file, File::sync_all).map_err(|error| self.error("cannot sync", error))
    }

    fn len(&self) -> io::Result<u64> {
        let found = self.file.metadata();
        Ok(found
            .map_err(|error| with_context("cannot get the length of", &self.full_path, error))?
            .len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_quota(len)?;
        self.file
            .set_len(len)
            .map_err(|error| with_context("cannot change the length of", &self.full_path, error))
    }
}

/// Makes a file or directory durable with `fsync` or `fdatasync`.
#[cfg(not(target_vendor = "apple"))]
fn sync(file: &File, call: fn(&File) -> io::Result<()>) -> io::Result<()> {
    call(file)
}

/// On macOS, `fsync` leaves the data in the drive's cache. Only `F_FULLFSYNC` makes it durable.
#[cfg(target_vendor = "apple")]
fn sync(file: &File, _: fn(&File) -> io::Result<()>) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| {
        rustix::fs::fcntl_fullfsync(file)
    })?)
}

/// Reads until `into` is full or the file ends.
pub(crate) fn read_fully(file: &File, into: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < into.len() {
        match file.read_at(&mut into[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// The offset after a write.
pub(crate) fn end_of(slices: &[&[u8]], offset: u64) -> u64 {
    offset + slices.iter().map(|slice| slice.len() as u64).sum::<u64>()
}

pub(crate) fn write_all_vectored(file: &File, slices: &[&[u8]], mut offset: u64) -> io::Result<()> {
    for chunk in slices.chunks(SLICES_MAX) {
        let mut buffers: Vec<IoSlice<'_>> = chunk.iter().map(|slice| IoSlice::new(slice)).collect();
        let mut left = &mut buffers[..];
        // Drop leading empty slices, so that a zero-length write means failure.
        IoSlice::advance_slices(&mut left, 0);
        while !left.is_empty() {
            match pwritev(file, left, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    offset += count as u64;
                    IoSlice::advance_slices(&mut left, count);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// Total length of the files under a directory. Files deleted concurrently count as zero.
pub fn directory_size(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(found) if found.is_dir() => match directory_size(&entry.path()) {
                // Only root can read `lost+found`.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => 0,
                size => size?,
            },
            Ok(found) => found.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

fn sync_directory(full_path: &Path) -> io::Result<()> {
    let synced = File::open(full_path).and_then(|dir| sync(&dir, File::sync_all));
    synced.map_err(|error| with_context("cannot sync directory", full_path, error))
}

fn with_context(what: &str, full_path: &Path, error: io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("{what} {}: {error}", full_path.display()),
    )
}

#[cfg(test)]
pub(crate) mod tests;
