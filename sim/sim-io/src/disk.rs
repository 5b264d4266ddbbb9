//! An in-memory disk that provides exactly the guarantees of the `Disk` contract.
//!
//! Clones share the disk. Mutating operations are counted, and [`SimDisk::cut_at`] selects the one
//! at which power is lost. [`SimDisk::restart`] then computes what survives. [`SimDisk::kill`]
//! simulates only a process crash: written data stays visible, but unsynced data can still be lost.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use hulse_io::{Disk, DiskFile, OpenMode, Rng};

use crate::dir_tree::{NameChange, Node, parent};
use crate::power_cut;
use crate::state::{CutFilter, Fault, OpOutcome, State, SyncFilter, power_is_off};

/// Which sync was called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncKind {
    /// `sync_data`.
    Data,
    /// `sync_all`.
    All,
    /// `sync_dir`.
    Dir,
}

/// Describes a sync call in enough detail to disable a single call site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncInfo {
    /// Which sync.
    pub kind: SyncKind,
    /// The file's present path, or the directory's.
    pub path: String,
    /// The first unsynced byte, rounded down to a block. `None` if there is none.
    pub first_dirty_byte: Option<u64>,
    /// Whether the last write to the file ended at the file's end (a segment's footer does).
    pub reaches_end: bool,
    /// For directories: the latest unsynced name change, as `verb name`.
    pub last_change: Option<String>,
}

/// Kinds of operations that can be made to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the calls")]
pub enum OpKind {
    Open,
    Create,
    CreateDir,
    Read,
    Write,
    SetLen,
    Sync,
    SyncDir,
    Rename,
    Remove,
}

/// An operation, as passed to fault injection callbacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskOp {
    /// The kind of operation.
    pub kind: OpKind,
    /// The path; for a rename, the old one.
    pub path: String,
}

/// The disk. Cheap to clone; clones are the same disk.
#[derive(Clone, Default)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// An empty disk with the power on.
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    /// Another disk with the same contents, including what is not synced.
    #[must_use]
    pub fn snapshot(&self) -> SimDisk {
        let state = Arc::new(Mutex::new(self.state().snapshot()));
        SimDisk { state }
    }

    /// Like [`SimDisk::snapshot`], but each file has a new [`Disk::file_identity`].
    #[must_use]
    pub fn copy_of_files(&self) -> SimDisk {
        let copy = self.snapshot();
        copy.state().copies += 1;
        copy
    }

    /// Number of mutating operations so far, across restarts.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Total bytes read.
    pub fn bytes_read(&self) -> u64 {
        self.state().bytes_read
    }

    /// Total bytes written.
    pub fn bytes_written(&self) -> u64 {
        self.state().bytes_written
    }

    /// Number of read-ahead hints received.
    pub fn read_ahead_hints(&self) -> u64 {
        self.state().read_ahead_hints
    }

    /// Cuts power at mutating operation number `operation`, counted from 1. That operation may or
    /// may not take effect. It and all later ones fail until [`SimDisk::restart`].
    pub fn cut_at(&self, operation: u64) {
        self.state().cut_at = Some(operation);
    }

    /// Cuts power at the first mutating operation for which `cut` is true; see [`SimDisk::cut_at`].
    pub fn cut_when(&self, cut: CutFilter) {
        self.state().cut_when = Some(cut);
    }

    /// The operation at which power was cut, if it is off.
    pub fn cut_operation(&self) -> Option<DiskOp> {
        self.state().cut_operation.clone()
    }

    /// Whether the power is off.
    pub fn is_off(&self) -> bool {
        self.state().power_is_off
    }

    /// Power cycles the disk, randomly keeping or discarding unsynced changes. Invalidates open
    /// handles.
    pub fn restart(&self, rng: &mut dyn Rng) {
        let mut state = self.state();
        power_cut::resolve_unsynced(&mut state, rng);
        state.power_is_off = false;
        state.cut_at = None;
        state.cut_when = None;
        state.cut_operation = None;
        state.next_generation();
    }

    /// Simulates a process crash: invalidates open handles, while unsynced data stays visible and
    /// unsynced. If [`SimDisk::cut_when`] or [`SimDisk::cut_at`] has triggered, that cut is treated
    /// as the process crash.
    pub fn kill(&self) {
        let mut state = self.state();
        if state.power_is_off {
            state.power_is_off = false;
            state.cut_at = None;
            state.cut_when = None;
            state.cut_operation = None;
        }
        state.next_generation();
    }

    /// Makes syncs for which `skip` is true report success without effect. Used to test that each
    /// sync is necessary.
    pub fn disable_sync(&self, skip: SyncFilter) {
        self.state().skipped_syncs = Some(skip);
    }

    /// Makes operations fail without effect when `fault` returns an error. After a failed sync, its
    /// blocks stay unsynced until rewritten, even if later syncs succeed.
    pub fn inject(&self, fault: Fault) {
        self.state().fault = Some(fault);
    }

    /// Makes reads that overlap this range fail.
    pub fn make_unreadable(&self, path: &str, bytes: Range<u64>) {
        self.state().unreadable = Some((path.to_owned(), bytes));
    }

    /// Undoes [`SimDisk::inject`], [`SimDisk::make_unreadable`] and [`SimDisk::disable_sync`].
    pub fn clear_faults(&self) {
        let mut state = self.state();
        state.fault = None;
        state.unreadable = None;
        state.skipped_syncs = None;
    }

    /// Limits the sum of all file lengths; `None`: no limit.
    pub fn limit_bytes(&self, bytes_max: Option<u64>) {
        self.state().bytes_max = bytes_max;
    }

    /// How many files the present process has open.
    pub fn open_files(&self) -> usize {
        self.state().open_files
    }

    /// Limits the number of open files; `None`: no limit.
    pub fn limit_open_files(&self, files_max: Option<usize>) {
        self.state().open_files_max = files_max;
    }

    /// The sum of all file lengths.
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Simulates bit rot by flipping the bits of `mask` in an existing byte.
    pub fn flip_bits(&self, path: &str, offset: u64, mask: u8) {
        let mut state = self.state();
        let inode = state.file_at(path);
        if let Some(inode) = inode.and_then(|index| state.inodes.get_mut(&index)) {
            inode.flip_bits(offset as usize, mask);
        }
    }

    /// All bytes of a file, without counting as a read; `None`: no such file.
    pub fn bytes_of(&self, path: &str) -> Option<Vec<u8>> {
        let state = self.state();
        let inode = state.file_at(path)?;
        state.inodes.get(&inode).map(|inode| inode.data.clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn handle(&self, state: &mut State, inode: usize) -> Arc<dyn DiskFile> {
        state.open_files += 1;
        Arc::new(SimFile {
            disk: Arc::clone(&self.state),
            inode,
            generation: state.generation,
        })
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        state.check_power()?;
        let found = state.file_at(path);
        match (found, mode) {
            (Some(_), OpenMode::CreateNew) => Err(path_error(io::ErrorKind::AlreadyExists, path)),
            (None, OpenMode::Read | OpenMode::ReadWrite | OpenMode::ReadWriteOnce) => {
                Err(path_error(io::ErrorKind::NotFound, path))
            }
            (Some(inode), _) => {
                state.check_fault(OpKind::Open, path)?;
                state.check_open_files()?;
                Ok(self.handle(&mut state, inode))
            }
            (None, _) => {
                if !state.names.is_dir(parent(path)) || state.names.is_dir(path) {
                    return Err(path_error(io::ErrorKind::NotFound, parent(path)));
                }
                state.check_open_files()?;
                let outcome = state.begin_operation(OpKind::Create, path)?;
                let inode = state.new_inode(path);
                state.names.change(NameChange::Set {
                    path: path.to_owned(),
                    node: Node::File(inode),
                });
                into_result(outcome)?;
                Ok(self.handle(&mut state, inode))
            }
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.state();
        state.check_power()?;
        if !state.names.is_dir(dir) {
            return Err(path_error(io::ErrorKind::NotFound, dir));
        }
        Ok(state.names.list(dir))
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.state();
        state.check_power()?;
        let ends = dir.match_indices('/').map(|(end, _)| end);
        for end in ends.chain([dir.len()]) {
            let path = &dir[..end];
            if state.names.is_dir(path) {
                continue;
            }
            let outcome = state.begin_operation(OpKind::CreateDir, path)?;
            state.names.change(NameChange::Set {
                path: path.to_owned(),
                node: Node::Dir,
            });
            into_result(outcome)?;
        }
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        state.check_power()?;
        let Some(inode) = state.file_at(from) else {
            return Err(path_error(io::ErrorKind::NotFound, from));
        };
        if parent(from) != parent(to) {
            let text = format!(
                "cannot rename {from} to {to}: only renames within one directory are supported"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let outcome = state.begin_operation(OpKind::Rename, from)?;
        state.names.change(NameChange::Rename {
            from: from.to_owned(),
            to: to.to_owned(),
            node: Node::File(inode),
        });
        if let Some(inode) = state.inodes.get_mut(&inode) {
            inode.path = to.into();
        }
        into_result(outcome)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.state();
        state.check_power()?;
        let Some(inode) = state.file_at(path) else {
            return Err(path_error(io::ErrorKind::NotFound, path));
        };
        let outcome = state.begin_operation(OpKind::Remove, path)?;
        state.names.change(NameChange::Remove {
            path: path.to_owned(),
        });
        // The blocks may be reused immediately, before the removal is durable.
        let bytes = state.inodes.get(&inode).map(|inode| inode.data.clone());
        state.keep_stale(bytes.unwrap_or_default());
        into_result(outcome)
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        let state = self.state();
        state.check_power()?;
        Ok(state.names.is_dir(path) || state.names.visible.contains_key(path))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.state();
        state.check_power()?;
        if !state.names.is_dir(dir) {
            return Err(path_error(io::ErrorKind::NotFound, dir));
        }
        into_result(state.begin_operation(OpKind::SyncDir, dir)?)?;
        let sync = SyncInfo {
            kind: SyncKind::Dir,
            path: dir.to_owned(),
            first_dirty_byte: None,
            reaches_end: false,
            last_change: state.names.last_change(dir),
        };
        if !state.skips(&sync) {
            state.names.sync(dir);
        }
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        let state = self.state();
        state.check_power()?;
        let free = |bytes_max: u64| bytes_max.saturating_sub(state.used_bytes());
        Ok(state.bytes_max.map(free))
    }

    fn size_bytes(&self) -> Option<u64> {
        self.state().bytes_max
    }

    fn file_identity(&self, path: &str) -> io::Result<u64> {
        let state = self.state();
        let inode = state.file_at(path);
        let inode = inode.ok_or_else(|| path_error(io::ErrorKind::NotFound, path))?;
        Ok(state.copies << 32 | (inode as u64 + 1))
    }
}

/// A file handle, valid until the next kill or restart.
struct SimFile {
    disk: Arc<Mutex<State>>,
    inode: usize,
    generation: u64,
}

impl SimFile {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = lock(&self.disk);
        state.check_power()?;
        if state.generation != self.generation {
            return Err(io::Error::other(
                "this handle belongs to a process that has died",
            ));
        }
        Ok(state)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = lock(&self.disk);
        if state.generation == self.generation {
            state.open_files -= 1;
        }
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.state()?;
        if state.fault.is_some() {
            let path = state.path_of(self.inode);
            state.check_fault(OpKind::Read, &path)?;
        }
        state.check_readable(self.inode, offset..offset + into.len() as u64)?;
        let Some(inode) = state.inodes.get(&self.inode) else {
            return Ok(0);
        };
        let from = (offset as usize).min(inode.data.len());
        let count = into.len().min(inode.data.len() - from);
        into[..count].copy_from_slice(&inode.data[from..from + count]);
        state.bytes_read += count as u64;
        Ok(count)
    }

    fn read_ahead(&self, _offset: u64, _bytes: u64) {
        // Ignore hints on invalidated handles.
        if let Ok(mut state) = self.state() {
            state.read_ahead_hints += 1;
        }
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        let mut state = self.state()?;
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        state.check_space(self.inode, offset as usize + length)?;
        let path = state.path_of(self.inode);
        let outcome = state.begin_operation(OpKind::Write, &path)?;
        state.bytes_written += length as u64;
        if let Some(inode) = state.inodes.get_mut(&self.inode) {
            inode.write(slices, offset as usize);
        }
        into_result(outcome)
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.set_len(offset + bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.state()?.sync_file(self.inode, SyncKind::Data)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.state()?.sync_file(self.inode, SyncKind::All)
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.state()?;
        let length = state
            .inodes
            .get(&self.inode)
            .map_or(0, |inode| inode.data.len());
        Ok(length as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.state()?;
        state.check_space(self.inode, len as usize)?;
        let path = state.path_of(self.inode);
        let outcome = state.begin_operation(OpKind::SetLen, &path)?;
        if let Some(inode) = state.inodes.get_mut(&self.inode) {
            inode.set_len(len as usize);
        }
        into_result(outcome)
    }
}

fn into_result(outcome: OpOutcome) -> io::Result<()> {
    match outcome {
        OpOutcome::Completed => Ok(()),
        OpOutcome::PowerCut => Err(power_is_off()),
    }
}

fn path_error(kind: io::ErrorKind, path: &str) -> io::Error {
    io::Error::new(kind, format!("{path}: {kind}"))
}

fn lock(state: &Arc<Mutex<State>>) -> MutexGuard<'_, State> {
    // A test that panicked while holding the lock has failed already.
    state
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner())
}

#[cfg(test)]
mod tests;
