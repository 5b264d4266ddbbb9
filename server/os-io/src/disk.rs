//! The `Disk` implementation for a file system directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use crate::buffer_pool::PooledBuffer;
use crate::direct_io::{self, DirectWriter};
use crate::file_removal;
use bytes::Bytes;
use hulse_io::disk::{read_bytes, write_zeros};
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, pwritev};

/// Bytes of zeros per write. Each write is followed by an equally long pause, so that zero-filling
/// does not delay publish receipts.
const ZERO_CHUNK_BYTES: usize = 256 * 1024;

/// Maximum slices per vectored write (`IOV_MAX` on Linux is 1024).
const SLICES_MAX: usize = 1024;

/// Files below one directory.
#[derive(Clone, Debug)]
pub struct OsDisk {
    root: PathBuf,
    bytes_max: Option<u64>,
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

    /// Creates a zero-filled file, with direct I/O where supported. Copying the zeros into the page
    /// cache would cost as much as the entries that later overwrite them.
    fn create_zeroed(&self, path: &str, bytes: u64) -> io::Result<()> {
        let full_path = self.resolve(path)?;
        let failed = |error| with_context("cannot write", &full_path, error);
        let opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .custom_flags(direct_io::open_flag())
            .open(&full_path);
        let file = match opened {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .open(&full_path),
            opened => opened,
        };
        let file = file.map_err(|error| with_context("cannot open", &full_path, error))?;
        self.check_quota(&file, &full_path, bytes)?;
        // Allocate up front to fail fast. Zero-filling takes about a second, during which other
        // writers could take the space, and a full disk would be partly filled on every retry.
        try_fallocate(&file, &full_path, 0, bytes)?;
        let mut buffer = PooledBuffer::acquire();
        let zeros = &mut buffer.bytes()[..ZERO_CHUNK_BYTES];
        zeros.fill(0);
        let mut written = 0;
        while written < bytes {
            // Write whole blocks only; the excess is truncated below.
            let started = Instant::now();
            file.write_all_at(zeros, written).map_err(failed)?;
            written += ZERO_CHUNK_BYTES as u64;
            thread::sleep(started.elapsed());
        }
        if written > bytes {
            file.set_len(bytes).map_err(failed)?;
        }
        file.sync_all()
            .map_err(|error| with_context("cannot sync", &full_path, error))
    }
}

/// Allocates blocks without writing them. Returns false if the file system does not support this.
fn try_fallocate(file: &File, full_path: &Path, offset: u64, bytes: u64) -> io::Result<bool> {
    loop {
        match fallocate(file, FallocateFlags::empty(), offset, bytes) {
            Ok(()) => return Ok(true),
            Err(Errno::INTR) => {}
            Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => return Ok(false),
            Err(error) => {
                return Err(with_context(
                    "cannot allocate space for",
                    full_path,
                    error.into(),
                ));
            }
        }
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
        let full_path = self.resolve(path)?;
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite | OpenMode::ReadWriteOnce => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::CreateOrOpen => options.write(true).create(true).truncate(false),
        };
        let file = options
            .open(&full_path)
            .map_err(|error| with_context("cannot open", &full_path, error))?;
        let direct = match mode {
            OpenMode::ReadWriteOnce => DirectWriter::open(&file),
            _ => None,
        };
        Ok(Arc::new(OsFile {
            file,
            direct,
            full_path,
            disk: self.clone(),
        }))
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
struct OsFile {
    file: File,
    direct: Option<DirectWriter>,
    full_path: PathBuf,
    /// Used for quota checks.
    disk: OsDisk,
}

impl OsFile {
    fn check_quota(&self, length: u64) -> io::Result<()> {
        self.disk.check_quota(&self.file, &self.full_path, length)
    }

    fn write_buffered(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        match slices {
            [single] => self.file.write_all_at(single, offset),
            _ => write_all_vectored(&self.file, slices, offset),
        }
    }
}

impl DiskFile for OsFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < into.len() {
            match self
                .file
                .read_at(&mut into[filled..], offset + filled as u64)
            {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(with_context("cannot read", &self.full_path, error)),
            }
        }
        Ok(filled)
    }

    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        match direct_io::read(&self.file, offset, bytes) {
            Some(buffer) => Ok(buffer),
            None => read_bytes(self, offset, bytes),
        }
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        // Reads of this size use direct I/O.
        if bytes >= direct_io::DIRECT_BYTES_MIN as u64 {
            return;
        }
        // Only a hint, so errors are ignored.
        let _ = fadvise(&self.file, offset, NonZeroU64::new(bytes), Advice::WillNeed);
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        let failed = |error| with_context("cannot write", &self.full_path, error);
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        self.check_quota(offset + bytes as u64)?;
        let Some(direct) = &self.direct else {
            return self.write_buffered(slices, offset).map_err(failed);
        };
        let written = direct.write(slices, offset, &self.file);
        if written.map_err(failed)? {
            return Ok(());
        }
        let Some(before) = direct.take_block_prefix(offset) else {
            return self.write_buffered(slices, offset).map_err(failed);
        };
        let all: Vec<&[u8]> = [&[&before[..]], slices].concat();
        let offset = offset - before.len() as u64;
        self.write_buffered(&all, offset).map_err(failed)
    }

    /// Uses `fallocate` where supported, otherwise writes zeros.
    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.check_quota(offset + bytes)?;
        match try_fallocate(&self.file, &self.full_path, offset, bytes)? {
            true => Ok(()),
            false => write_zeros(self, offset, bytes),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file
            .sync_data()
            .map_err(|error| with_context("cannot sync", &self.full_path, error))
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file
            .sync_all()
            .map_err(|error| with_context("cannot sync", &self.full_path, error))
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

fn write_all_vectored(file: &File, slices: &[&[u8]], mut offset: u64) -> io::Result<()> {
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
fn directory_size(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(found) if found.is_dir() => directory_size(&entry.path())?,
            Ok(found) => found.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

fn sync_directory(full_path: &Path) -> io::Result<()> {
    let synced = File::open(full_path).and_then(|dir| dir.sync_all());
    synced.map_err(|error| with_context("cannot sync directory", full_path, error))
}

fn with_context(what: &str, full_path: &Path, error: io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("{what} {}: {error}", full_path.display()),
    )
}
