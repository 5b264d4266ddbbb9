//! The queue of entries. It writes to the disk as Hulse's entry log does: whole blocks of allocated files.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use hulse_os_io::OsDisk;
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

const FILE_BYTES: u64 = 256 * 1024 * 1024;
const BLOCK_BYTES: usize = 4096;

/// The synced groups that stay in memory. Those of a backlog beyond them are read from the disk.
const CACHED_GROUPS_MAX: usize = 64;

/// An entry, with what dispatch needs to know of it.
pub struct Entry {
    pub id: u64,
    pub messages: u32,
    /// 0 without a key.
    pub key_hash: u32,
    pub body: Bytes,
}

/// The entries of one sync.
enum Group {
    Cached(Bytes),
    Stored {
        file: Arc<dyn DiskFile>,
        offset: u64,
        length: usize,
    },
}

pub struct Log {
    disk: OsDisk,
    file: Arc<dyn DiskFile>,
    offset: u64,
    unsynced: BytesMut,
    groups: VecDeque<Group>,
    /// The rest of the group that is being delivered.
    current: Bytes,
}

impl Log {
    pub fn new(directory: &Path) -> io::Result<Log> {
        let disk = OsDisk::new(directory)?;
        Ok(Log {
            file: new_file(&disk)?,
            disk,
            offset: 0,
            unsynced: BytesMut::new(),
            groups: VecDeque::new(),
            current: Bytes::new(),
        })
    }

    pub fn append(&mut self, entry: &Entry) {
        self.unsynced.put_u64(entry.id);
        self.unsynced.put_u32(entry.messages);
        self.unsynced.put_u32(entry.key_hash);
        self.unsynced.put_u32(entry.body.len() as u32);
        self.unsynced.put_slice(&entry.body);
    }

    pub fn sync(&mut self) -> io::Result<()> {
        let length = self.unsynced.len();
        if length == 0 {
            return Ok(());
        }
        let padding = &[0; BLOCK_BYTES][..length.next_multiple_of(BLOCK_BYTES) - length];
        let padded_length = (length + padding.len()) as u64;
        if self.offset + padded_length > FILE_BYTES {
            self.file = new_file(&self.disk)?;
            self.offset = 0;
        }
        self.file
            .write_at(&[&self.unsynced, padding], self.offset)?;
        self.file.sync_data()?;
        if self.groups.len() < CACHED_GROUPS_MAX {
            let cached = Bytes::copy_from_slice(&self.unsynced);
            self.groups.push_back(Group::Cached(cached));
        } else {
            self.groups.push_back(Group::Stored {
                file: Arc::clone(&self.file),
                offset: self.offset,
                length,
            });
        }
        self.unsynced.clear();
        self.offset += padded_length;
        Ok(())
    }

    /// Takes the oldest synced entry.
    pub fn pop(&mut self) -> io::Result<Option<Entry>> {
        if self.current.is_empty() {
            self.current = match self.groups.pop_front() {
                None => return Ok(None),
                Some(Group::Cached(bytes)) => bytes,
                Some(Group::Stored {
                    file,
                    offset,
                    length,
                }) => file.read_bytes(offset, length)?,
            };
        }
        let id = self.current.get_u64();
        let messages = self.current.get_u32();
        let key_hash = self.current.get_u32();
        let length = self.current.get_u32() as usize;
        Ok(Some(Entry {
            id,
            messages,
            key_hash,
            body: self.current.split_to(length),
        }))
    }

    pub fn clear(&mut self) {
        self.groups.clear();
        self.current.clear();
    }
}

/// It has no name, so its space is freed when its last entry has been delivered.
fn new_file(disk: &OsDisk) -> io::Result<Arc<dyn DiskFile>> {
    const NAME: &str = "entries";
    disk.preallocate(NAME, FILE_BYTES, Preallocation::Fallocate)?;
    let file = disk.open(NAME, OpenMode::ReadWriteOnce)?;
    disk.remove(NAME)?;
    Ok(file)
}
