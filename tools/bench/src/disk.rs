//! Raw disk baseline: write and fsync on a prewritten file, as the broker's entry log does.

use super::BenchError;
use super::report::Latencies;
use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};
use hulse_os_io::OsDisk;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Size of the probe file, which is overwritten circularly.
const FILE_BYTES: u64 = 64 * 1024 * 1024;

/// Group commit sizes to measure, in bytes.
pub const GROUP_SIZES: [usize; 3] = [64 * 1024, 256 * 1024, 1024 * 1024];

/// Linux magic numbers of tmpfs and ramfs.
const MEMORY_FS_MAGIC: [i64; 2] = [0x0102_1994, 0x8584_58f6];

/// How long each size is measured.
const PROBE_TIME: Duration = Duration::from_millis(300);

/// Measures synced writes to one file.
pub struct DiskProbe {
    file: File,
    /// The same file, opened the way the entry log opens it for large writes.
    log: Arc<dyn DiskFile>,
    disk: OsDisk,
    /// The number of files that [`DiskProbe::new_block_rate`] has written.
    new_files: u32,
    offset: u64,
    bytes: Vec<u8>,
}

/// Rejects in-memory file systems, where fsync has no effect.
pub fn ensure_on_disk(directory: &Path) -> Result<(), BenchError> {
    let found = rustix::fs::statfs(directory)
        .map_err(|error| BenchError::File(directory.display().to_string(), error.into()))?;
    match MEMORY_FS_MAGIC.contains(&(found.f_type as i64)) {
        true => Err(BenchError::InMemory(directory.display().to_string())),
        false => Ok(()),
    }
}

/// Evicts all files under `directory` from the page cache.
pub fn drop_page_cache(directory: &Path) -> Result<(), BenchError> {
    let failed = |error| BenchError::File(directory.display().to_string(), error);
    for entry in std::fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_type().map_err(failed)?.is_dir() {
            drop_page_cache(&entry.path())?;
            continue;
        }
        let file = match File::open(entry.path()) {
            // The broker deleted the file concurrently.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            opened => opened.map_err(failed)?,
        };
        // Dirty pages cannot be evicted.
        file.sync_all().map_err(failed)?;
        drop_cached_pages(&file).map_err(failed)?;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn drop_cached_pages(file: &std::fs::File) -> std::io::Result<()> {
    let advice = rustix::fs::Advice::DontNeed;
    Ok(rustix::fs::fadvise(file, 0, None, advice)?)
}

#[cfg(not(target_os = "linux"))]
fn drop_cached_pages(_: &std::fs::File) -> std::io::Result<()> {
    let text = "evicting a file from the page cache needs Linux";
    Err(std::io::Error::new(std::io::ErrorKind::Unsupported, text))
}

impl DiskProbe {
    /// Creates and fills the probe file.
    pub fn new(directory: &Path) -> Result<DiskProbe, BenchError> {
        let path = directory.join("probe");
        let failed = |error| BenchError::File(path.display().to_string(), error);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path)
            .map_err(failed)?;
        // Vary the bytes, because some disks optimize uniform data.
        let bytes: Vec<u8> = (0..GROUP_SIZES[2])
            .map(|offset| (offset % 251) as u8)
            .collect();
        for offset in (0..FILE_BYTES).step_by(bytes.len()) {
            file.write_all_at(&bytes, offset).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        let disk = OsDisk::new(directory).map_err(failed)?;
        Ok(DiskProbe {
            file,
            log: disk
                .open("probe", OpenMode::ReadWriteOnce)
                .map_err(failed)?,
            disk,
            new_files: 0,
            offset: 0,
            bytes,
        })
    }

    /// Writes `bytes` bytes through the page cache and syncs.
    pub fn write(&mut self, bytes: usize) {
        let (offset, bytes) = self.next(bytes);
        let written = self.file.write_all_at(&self.bytes[..bytes], offset);
        expect_written(written.and_then(|()| self.file.sync_data()));
    }

    /// Writes and syncs like the entry log: whole blocks, with direct I/O for large writes.
    fn write_as_log(&mut self, bytes: usize) {
        let (offset, bytes) = self.next(bytes.next_multiple_of(4096));
        let written = self.log.write_at(&[&self.bytes[..bytes]], offset);
        expect_written(written.and_then(|()| self.log.sync_data()));
    }

    /// Returns the offset and length of the next write.
    fn next(&mut self, bytes: usize) -> (u64, usize) {
        let bytes = bytes.clamp(1, self.bytes.len());
        if self.offset + bytes as u64 > FILE_BYTES {
            self.offset = 0;
        }
        let offset = self.offset;
        self.offset += bytes as u64;
        (offset, bytes)
    }

    /// Bytes per second for each group size.
    pub fn group_commit(&mut self) -> [f64; 3] {
        GROUP_SIZES.map(|group| {
            let started = Instant::now();
            let mut bytes = 0;
            while started.elapsed() < PROBE_TIME {
                self.write(group);
                bytes += group;
            }
            bytes as f64 / started.elapsed().as_secs_f64()
        })
    }

    /// Bytes per second for the largest group size, with direct I/O.
    pub fn direct_write_rate(&mut self) -> f64 {
        self.offset = 0;
        let started = Instant::now();
        let mut bytes = 0;
        while started.elapsed() < PROBE_TIME {
            self.write_as_log(GROUP_SIZES[2]);
            bytes += GROUP_SIZES[2];
        }
        bytes as f64 / started.elapsed().as_secs_f64()
    }

    /// The same in newly allocated files, as a growing backlog needs them. They stay, so that the next
    /// call does not get their blocks.
    pub fn new_block_rate(&mut self) -> Result<f64, BenchError> {
        let (mut bytes, mut time) = (0, Duration::ZERO);
        while time < PROBE_TIME {
            self.new_files += 1;
            let name = format!("probe-{}", self.new_files);
            let failed = |error| BenchError::File(name.clone(), error);
            let allocated = (self.disk).preallocate(&name, FILE_BYTES, Preallocation::Fallocate);
            let file = allocated.and_then(|()| self.disk.open(&name, OpenMode::ReadWriteOnce));
            let (file, started) = (file.map_err(failed)?, Instant::now());
            for offset in (0..FILE_BYTES).step_by(self.bytes.len()) {
                let written = file.write_at(&[&self.bytes], offset);
                written.and_then(|()| file.sync_data()).map_err(failed)?;
            }
            (bytes, time) = (bytes + FILE_BYTES, time + started.elapsed());
        }
        Ok(bytes as f64 / time.as_secs_f64())
    }

    /// Latencies of sequential synced writes.
    pub fn sync_latency(&mut self, bytes: usize, duration: Duration) -> Latencies {
        let mut latencies = Latencies::default();
        let started = Instant::now();
        while started.elapsed() < duration {
            let one = Instant::now();
            self.write(bytes);
            latencies.add(one.elapsed());
        }
        latencies
    }

    /// Issues writes at a fixed interval, grouping overdue ones. Latency runs from the scheduled
    /// time to the end of the sync.
    pub fn paced(&mut self, bytes: usize, interval: Duration, duration: Duration) -> Latencies {
        let mut latencies = Latencies::default();
        self.offset = 0;
        let started = Instant::now();
        let mut next = 0u32;
        while started.elapsed() < duration {
            let due = interval * next;
            if let Some(wait) = due.checked_sub(started.elapsed()) {
                std::thread::sleep(wait);
            }
            let passed = started.elapsed();
            let mut waiting = 0u32;
            while interval * (next + waiting) <= passed {
                waiting += 1;
            }
            let waiting = waiting.max(1);
            self.write_as_log(bytes * waiting as usize);
            let done = started.elapsed();
            for one in next..next + waiting {
                latencies.add(done.saturating_sub(interval * one));
            }
            next += waiting;
        }
        latencies
    }
}

/// Panics on a write error, because a failing disk cannot be measured.
fn expect_written(written: std::io::Result<()>) {
    assert!(written.is_ok(), "the disk cannot be written: {written:?}");
}
