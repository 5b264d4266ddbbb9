//! The state of the simulated disk, guarded by one lock.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::dir_tree::{DirTree, Node};
use crate::disk::{DiskOp, OpKind, SyncInfo, SyncKind};
use crate::inode::Inode;

/// Number of deleted files whose contents may reappear in new ones.
const FREED_FILES_MAX: usize = 4;

/// Decides whether a sync is skipped.
pub type SyncFilter = Box<dyn Fn(&SyncInfo) -> bool + Send>;
/// Decides whether power is cut at an operation.
pub type CutFilter = Box<dyn FnMut(&DiskOp) -> bool + Send>;
/// Decides whether an operation fails, and how.
pub type Fault = Box<dyn FnMut(&DiskOp) -> Option<io::Error> + Send>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) inodes: BTreeMap<usize, Inode>,
    next_inode: usize,
    /// How often the files were copied on their way to this disk.
    pub(crate) copies: u64,
    pub(crate) names: DirTree,
    /// Bytes of removed files.
    pub(crate) freed_contents: Vec<Vec<u8>>,
    pub(crate) operations: u64,
    pub(crate) cut_at: Option<u64>,
    pub(crate) cut_when: Option<CutFilter>,
    /// The operation at which power was cut. Cleared on restart.
    pub(crate) cut_operation: Option<DiskOp>,
    pub(crate) power_is_off: bool,
    /// Incremented on every kill or restart to invalidate older handles.
    pub(crate) generation: u64,
    pub(crate) bytes_max: Option<u64>,
    pub(crate) skipped_syncs: Option<SyncFilter>,
    pub(crate) fault: Option<Fault>,
    /// Bytes of a file that cannot be read.
    pub(crate) unreadable: Option<(String, Range<u64>)>,
    pub(crate) bytes_read: u64,
    pub(crate) bytes_written: u64,
    pub(crate) read_ahead_hints: u64,
    /// Open handles of this generation.
    pub(crate) open_files: usize,
    pub(crate) open_files_max: Option<usize>,
}

/// The outcome of a mutating operation.
pub(crate) enum OpOutcome {
    /// The operation succeeds.
    Completed,
    /// The operation may take effect, but the caller gets a power-off error.
    PowerCut,
}

impl State {
    /// The files and names, without faults or counters.
    pub(crate) fn snapshot(&self) -> State {
        State {
            inodes: self.inodes.clone(),
            next_inode: self.next_inode,
            copies: self.copies,
            names: self.names.clone(),
            ..State::default()
        }
    }

    /// Counts a mutating operation and applies any power cut or injected fault.
    pub(crate) fn begin_operation(&mut self, kind: OpKind, path: &str) -> io::Result<OpOutcome> {
        self.check_power()?;
        self.operations += 1;
        if self.should_cut(kind, path) {
            self.power_is_off = true;
            self.cut_operation = Some(DiskOp {
                kind,
                path: path.to_owned(),
            });
            return Ok(OpOutcome::PowerCut);
        }
        self.check_fault(kind, path)?;
        Ok(OpOutcome::Completed)
    }

    fn should_cut(&mut self, kind: OpKind, path: &str) -> bool {
        let operation = || DiskOp {
            kind,
            path: path.to_owned(),
        };
        self.cut_at.is_some_and(|at| self.operations >= at)
            || self.cut_when.as_mut().is_some_and(|cut| cut(&operation()))
    }

    /// Invalidates all open handles.
    pub(crate) fn next_generation(&mut self) {
        self.generation += 1;
        self.open_files = 0;
    }

    pub(crate) fn check_power(&self) -> io::Result<()> {
        if self.power_is_off {
            return Err(power_is_off());
        }
        Ok(())
    }

    pub(crate) fn check_fault(&mut self, kind: OpKind, path: &str) -> io::Result<()> {
        let Some(fault) = &mut self.fault else {
            return Ok(());
        };
        let operation = DiskOp {
            kind,
            path: path.to_owned(),
        };
        fault(&operation).map_or(Ok(()), Err)
    }

    pub(crate) fn check_readable(&self, inode: usize, read: Range<u64>) -> io::Result<()> {
        let Some((path, bad)) = &self.unreadable else {
            return Ok(());
        };
        let hits = read.start < bad.end && bad.start < read.end && **path == *self.path_of(inode);
        match hits {
            true => Err(io::Error::other("bad sector")),
            false => Ok(()),
        }
    }

    /// Enforces the open file limit.
    pub(crate) fn check_open_files(&self) -> io::Result<()> {
        match self.open_files_max {
            Some(max) if self.open_files >= max => Err(io::Error::other("too many open files")),
            _ => Ok(()),
        }
    }

    pub(crate) fn skips(&self, sync: &SyncInfo) -> bool {
        self.skipped_syncs.as_ref().is_some_and(|skip| skip(sync))
    }

    pub(crate) fn new_inode(&mut self, path: &str) -> usize {
        let index = self.next_inode;
        self.next_inode += 1;
        self.inodes.insert(index, Inode::new(path));
        index
    }

    /// Frees a file's blocks without erasing them.
    pub(crate) fn free_inode(&mut self, index: usize) {
        if let Some(inode) = self.inodes.remove(&index) {
            self.keep_stale(inode.data);
        }
    }

    /// Remembers bytes that may show up in blocks of other files.
    pub(crate) fn keep_stale(&mut self, bytes: Vec<u8>) {
        self.freed_contents.push(bytes);
        if self.freed_contents.len() > FREED_FILES_MAX {
            self.freed_contents.remove(0);
        }
    }

    /// Total length of all linked files. Deleted files do not count, although a power cut may
    /// restore them.
    pub(crate) fn used_bytes(&self) -> u64 {
        let length = |node: &Node| match node {
            Node::File(inode) => self.inodes.get(inode).map_or(0, |inode| inode.data.len()),
            Node::Dir => 0,
        };
        self.names
            .visible
            .values()
            .map(|node| length(node) as u64)
            .sum()
    }

    pub(crate) fn check_space(&self, inode: usize, end: usize) -> io::Result<()> {
        let Some(bytes_max) = self.bytes_max else {
            return Ok(());
        };
        let present = self.inodes.get(&inode).map_or(0, |inode| inode.data.len());
        let growth = end.saturating_sub(present) as u64;
        if growth > 0 && self.used_bytes() + growth > bytes_max {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    pub(crate) fn sync_file(&mut self, index: usize, kind: SyncKind) -> io::Result<()> {
        // A call after the power cut must not count as a failed sync.
        self.check_power()?;
        let path = self.path_of(index);
        let outcome = match self.begin_operation(OpKind::Sync, &path) {
            Ok(outcome) => outcome,
            Err(error) => {
                if let Some(inode) = self.inodes.get_mut(&index) {
                    inode.sync_failed();
                }
                return Err(error);
            }
        };
        if let OpOutcome::PowerCut = outcome {
            return Err(power_is_off());
        }
        let Some(inode) = self.inodes.get(&index) else {
            return Ok(());
        };
        let sync = SyncInfo {
            kind,
            path: path.as_ref().to_owned(),
            first_dirty_byte: inode.first_dirty_byte(),
            reaches_end: inode.last_write_end == inode.data.len(),
            last_change: None,
        };
        if !self.skips(&sync)
            && let Some(inode) = self.inodes.get_mut(&index)
        {
            inode.mark_synced();
        }
        Ok(())
    }

    pub(crate) fn path_of(&self, index: usize) -> Arc<str> {
        let inode = self.inodes.get(&index);
        inode.map_or_else(|| "".into(), |inode| Arc::clone(&inode.path))
    }

    pub(crate) fn file_at(&self, path: &str) -> Option<usize> {
        match self.names.visible.get(path) {
            Some(Node::File(inode)) => Some(*inode),
            _ => None,
        }
    }
}

pub(crate) fn power_is_off() -> io::Error {
    io::Error::other("power is off")
}
