//! A [`SimDisk`] as a process sees it: syncs take time, and a power cut ends the process.

use bytes::Bytes;
use hulse_io::{Disk, DiskFile, OpenMode};
use hulse_metadata_store::{EmbeddedStore, MetadataReply, MetadataRequest, embedded};
use hulse_model::WallTime;
use hulse_sim_io::SimDisk;
use hulse_sim_os::Process;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The size of a disk that is not full.
pub const DISK_BYTES: u64 = 1 << 30;

const SYNC_TIME: Duration = Duration::from_micros(300);

#[derive(Clone)]
pub struct HostDisk {
    pub disk: SimDisk,
    pub stalled_until: Arc<Mutex<Duration>>,
}

struct HostFile(HostDisk, Arc<dyn DiskFile>);

impl HostDisk {
    fn done<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if result.is_err() && self.disk.is_off() {
            Process::current().cut_power();
        }
        result
    }

    fn sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let stalled_until = *self.stalled_until.lock().expect("a panic ends the run");
        std::thread::sleep(SYNC_TIME + stalled_until.saturating_sub(hulse_sim_os::elapsed()));
        self.done(sync())
    }
}

impl Disk for HostDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.done(self.disk.open(path, mode))?;
        Ok(Arc::new(HostFile(self.clone(), file)))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.done(self.disk.create_dir(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.done(self.disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.done(self.disk.remove(path))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.sync(|| self.disk.sync_dir(dir))
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.disk.free_bytes()
    }

    fn size_bytes(&self) -> Option<u64> {
        self.disk.size_bytes()
    }

    fn file_identity(&self, path: &str) -> io::Result<u64> {
        self.disk.file_identity(path)
    }
}

impl DiskFile for HostFile {
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.1.read_at(into, offset)
    }

    fn write_at(&self, slices: &[&[u8]], offset: u64) -> io::Result<()> {
        self.0.done(self.1.write_at(slices, offset))
    }

    fn allocate(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.0.done(self.1.allocate(offset, bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync(|| self.1.sync_data())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync(|| self.1.sync_all())
    }

    fn len(&self) -> io::Result<u64> {
        self.1.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.done(self.1.set_len(len))
    }
}

/// The keys of a standalone broker, from a snapshot of its disk.
pub fn embedded_keys(disk: &SimDisk) -> Vec<(String, Bytes)> {
    let store = EmbeddedStore::open(&disk.snapshot(), &embedded::Settings::default());
    let mut store = store.expect("a snapshot is as good as a crash");
    let (mut keys, mut level) = (Vec::new(), vec!["/".to_owned()]);
    while !level.is_empty() {
        let read = |path: String| {
            let get = MetadataRequest::Get {
                op_id: 0,
                path: path.clone(),
            };
            [get, MetadataRequest::Children { op_id: 0, path }]
        };
        let requests = level.drain(..).flat_map(read).collect();
        for reply in store.step(WallTime(0), requests) {
            match reply {
                MetadataReply::Got {
                    path,
                    result: Ok(Some((value, _))),
                    ..
                } => keys.push((path, value)),
                MetadataReply::Children {
                    path,
                    result: Ok(names),
                    ..
                } => {
                    let parent = path.trim_end_matches('/');
                    level.extend(names.iter().map(|name| format!("{parent}/{name}")));
                }
                _ => {}
            }
        }
    }
    keys
}
