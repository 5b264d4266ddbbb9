//! A directory of the file system, behind [`hulse_io::Disk`].

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use crate::large_pages::Piece;
use crate::past_cache::{self, PastCache};
use crate::removing;
use bytes::Bytes;
use hulse_io::disk::{read_bytes, write_zeros};
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, pwritev};

/// Zeros written at once, bytes. Then others have the disk for as long as that took: somebody may wait for a receipt.
const ZEROS_AT_ONCE: usize = 256 * 1024;

/// Slices handed to the system at once (IOV_MAX on Linux is 1024).
const SLICES_MAX: usize = 1024;

/// Files below one directory.
#[derive(Clone, Debug)]
pub struct OsDisk {
    root: PathBuf,
    bytes_max: Option<u64>,
}

impl OsDisk {
    /// Takes a directory, which is made if missing (and made to last in the one above it).
    ///
    /// # Errors
    /// It cannot be made or is no directory.
    pub fn new(root: impl Into<PathBuf>) -> io::Result<OsDisk> {
        let root = root.into();
        if !root.is_dir() {
            expect_nothing(&root)?;
            fs::create_dir_all(&root)
                .map_err(|error| told("cannot create directory", &root, error))?;
            let above = match root.parent() {
                Some(above) if !above.as_os_str().is_empty() => above,
                _ => Path::new("."),
            };
            sync_directory(above)?;
        }
        Ok(OsDisk {
            root,
            bytes_max: None,
        })
    }

    /// The same directory, in which there is room for so many bytes, however large the disk is. Beyond them it is full, as a
    /// disk is, also where somebody else's files have taken the room. Lengths of files count.
    #[must_use]
    pub fn with_room_for(self, bytes: u64) -> OsDisk {
        let bytes_max = Some(bytes);
        OsDisk { bytes_max, ..self }
    }

    /// The directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Whether this file may become so long.
    fn check_room(&self, file: &File, place: &Path, length: u64) -> io::Result<()> {
        let Some(bytes_max) = self.bytes_max else {
            return Ok(());
        };
        let growth = length.saturating_sub(file.metadata()?.len());
        if growth == 0 || bytes_below(&self.root)? + growth <= bytes_max {
            return Ok(());
        }
        let text = format!(
            "{} cannot grow by {growth} bytes: the room of {bytes_max} bytes for everything below {} is taken",
            place.display(),
            self.root.display()
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }

    fn place(&self, path: &str) -> io::Result<PathBuf> {
        let relative = Path::new(path);
        let inside = |part: Component<'_>| matches!(part, Component::Normal(_));
        if !relative.components().all(inside) {
            let text = format!("{path:?} is not a path below {}", self.root.display());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(self.root.join(relative))
    }

    /// Makes a file of zeros past the system's cache, where the file system allows it: copying them there would cost as much as
    /// the entries that are written over them.
    fn write_past_the_cache(&self, path: &str, bytes: u64) -> io::Result<()> {
        let place = self.place(path)?;
        let failed = |error| told("cannot write", &place, error);
        let opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .custom_flags(past_cache::flag())
            .open(&place);
        let file = match opened {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .open(&place),
            opened => opened,
        };
        let file = file.map_err(|error| told("cannot open", &place, error))?;
        self.check_room(&file, &place, bytes)?;
        // All of it is there, or it ends at once: zeros take a second, in which others would take the room that is meant for
        // them, and a full disk would be written for nothing again and again.
        promise(&file, &place, 0, bytes)?;
        let mut piece = Piece::take();
        let zeros = &mut piece.bytes()[..ZEROS_AT_ONCE];
        zeros.fill(0);
        let mut written = 0;
        while written < bytes {
            // Whole blocks only; what is too much is cut off.
            let began = Instant::now();
            file.write_all_at(zeros, written).map_err(failed)?;
            written += ZEROS_AT_ONCE as u64;
            thread::sleep(began.elapsed());
        }
        if written > bytes {
            file.set_len(bytes).map_err(failed)?;
        }
        file.sync_all()
            .map_err(|error| told("cannot sync", &place, error))
    }
}

/// Takes blocks for a part of a file without writing them; `false`: this file system cannot.
fn promise(file: &File, place: &Path, offset: u64, bytes: u64) -> io::Result<bool> {
    loop {
        match fallocate(file, FallocateFlags::empty(), offset, bytes) {
            Ok(()) => return Ok(true),
            Err(Errno::INTR) => {}
            Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => return Ok(false),
            Err(error) => return Err(told("cannot allocate room for", place, error.into())),
        }
    }
}

/// Says what stands in the way of a directory.
fn expect_nothing(place: &Path) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(place) else {
        return Ok(());
    };
    let what = match fs::read_link(place) {
        Ok(target) => format!("a link to {}, which is no directory", target.display()),
        Err(_) if found.is_file() => "a file".to_owned(),
        Err(_) => "no directory".to_owned(),
    };
    let text = format!(
        "{} is {what}; choose a directory with --data-dir",
        place.display()
    );
    Err(io::Error::new(io::ErrorKind::NotADirectory, text))
}

impl Disk for OsDisk {
    fn open(&self, path: &str, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let place = self.place(path)?;
        let mut options = OpenOptions::new();
        options.read(true);
        match how {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite | OpenMode::ReadWriteOnce => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::CreateOrOpen => options.write(true).create(true).truncate(false),
        };
        let file = options
            .open(&place)
            .map_err(|error| told("cannot open", &place, error))?;
        let past_cache = match how {
            OpenMode::ReadWriteOnce => PastCache::of(&file),
            _ => None,
        };
        Ok(Arc::new(OsFile {
            file,
            past_cache,
            place,
            disk: self.clone(),
        }))
    }

    fn preallocate(&self, path: &str, bytes: u64, blocks: Preallocation) -> io::Result<()> {
        match blocks {
            Preallocation::ZeroFill => self.write_past_the_cache(path, bytes),
            Preallocation::Fallocate => {
                let file = self.open(path, OpenMode::CreateNew)?;
                file.allocate(0, bytes)?;
                file.sync_all()
            }
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let place = self.place(dir)?;
        let failed = |error| told("cannot list", &place, error);
        let mut names = Vec::new();
        for entry in fs::read_dir(&place).map_err(failed)? {
            // A name that is not UTF-8 is none of ours.
            names.extend(entry.map_err(failed)?.file_name().into_string());
        }
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let place = self.place(dir)?;
        fs::create_dir_all(&place).map_err(|error| told("cannot create directory", &place, error))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.place(from)?, self.place(to)?);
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
        let place = self.place(path)?;
        removing::remove(&place).map_err(|error| told("cannot remove", &place, error))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        let place = self.place(path)?;
        fs::exists(&place).map_err(|error| told("cannot look for", &place, error))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        sync_directory(&self.place(dir)?)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        let found = rustix::fs::statvfs(&self.root)
            .map_err(|error| told("cannot ask for the free space of", &self.root, error.into()))?;
        let free = found.f_bavail.saturating_mul(found.f_frsize);
        let Some(bytes_max) = self.bytes_max else {
            return Ok(Some(free));
        };
        let used = bytes_below(&self.root)
            .map_err(|error| told("cannot add up the files of", &self.root, error))?;
        Ok(Some(free.min(bytes_max.saturating_sub(used))))
    }
}

/// An open file and its path, for messages.
struct OsFile {
    file: File,
    past_cache: Option<PastCache>,
    place: PathBuf,
    /// Where it lies.
    disk: OsDisk,
}

impl OsFile {
    fn check_room(&self, length: u64) -> io::Result<()> {
        self.disk.check_room(&self.file, &self.place, length)
    }

    fn write_plainly(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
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
                Err(error) => return Err(told("cannot read", &self.place, error)),
            }
        }
        Ok(filled)
    }

    fn read_bytes(&self, offset: u64, bytes: usize) -> io::Result<Bytes> {
        match past_cache::read(&self.file, offset, bytes) {
            Some(piece) => Ok(piece),
            None => read_bytes(self, offset, bytes),
        }
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        // So much comes past the cache.
        if bytes >= past_cache::MUCH as u64 {
            return;
        }
        // Where the system does not take the hint, the bytes come when they are read.
        let _ = fadvise(&self.file, offset, NonZeroU64::new(bytes), Advice::WillNeed);
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        let failed = |error| told("cannot write", &self.place, error);
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        self.check_room(offset + bytes as u64)?;
        let Some(past_cache) = &self.past_cache else {
            return self.write_plainly(slices, offset).map_err(failed);
        };
        let written = past_cache.write(slices, offset, &self.file);
        if written.map_err(failed)? {
            return Ok(());
        }
        let Some(before) = past_cache.before(offset) else {
            return self.write_plainly(slices, offset).map_err(failed);
        };
        let all: Vec<&[u8]> = [&[&before[..]], slices].concat();
        let offset = offset - before.len() as u64;
        self.write_plainly(&all, offset).map_err(failed)
    }

    /// Without writing, where the file system knows how.
    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.check_room(offset + bytes)?;
        match promise(&self.file, &self.place, offset, bytes)? {
            true => Ok(()),
            false => write_zeros(self, offset, bytes),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file
            .sync_data()
            .map_err(|error| told("cannot sync", &self.place, error))
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file
            .sync_all()
            .map_err(|error| told("cannot sync", &self.place, error))
    }

    fn len(&self) -> io::Result<u64> {
        let found = self.file.metadata();
        Ok(found
            .map_err(|error| told("cannot ask for the length of", &self.place, error))?
            .len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_room(len)?;
        self.file
            .set_len(len)
            .map_err(|error| told("cannot change the length of", &self.place, error))
    }
}

fn write_all_vectored(file: &File, slices: &[&[u8]], mut offset: u64) -> io::Result<()> {
    for some in slices.chunks(SLICES_MAX) {
        let mut buffers: Vec<IoSlice<'_>> = some.iter().map(|slice| IoSlice::new(slice)).collect();
        let mut left = &mut buffers[..];
        // Takes away empty slices at the front, so that a write of 0 bytes means that none fits.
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

/// What the files below a directory take. One that goes meanwhile takes nothing.
fn bytes_below(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(found) if found.is_dir() => bytes_below(&entry.path())?,
            Ok(found) => found.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

fn sync_directory(place: &Path) -> io::Result<()> {
    let synced = File::open(place).and_then(|dir| dir.sync_all());
    synced.map_err(|error| told("cannot sync directory", place, error))
}

fn told(what: &str, place: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{what} {}: {error}", place.display()))
}
