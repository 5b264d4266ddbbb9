//! A log with more segments than may be open.

use std::sync::Arc;

use bytes::Bytes;
use hulse_io::Disk;
use hulse_sim_io::SimDisk;

use crate::record::Record;
use crate::{CommitResult, DiskLog, LogSettings, ReadError, Recovery};

/// The active segment is open in addition to the cached files.
const ACTIVE_FILES: usize = 1;
const ENTRIES: i64 = 60;

fn open(disk: &SimDisk, open_files_max: usize) -> (DiskLog, Recovery) {
    let settings = LogSettings {
        segment_bytes: 8 * 1024,
        open_files_max,
        ..LogSettings::new("log", [5; 16])
    };
    DiskLog::open(Arc::new(disk.clone()), settings).unwrap()
}

/// Two entries in each segment.
fn fill(log: &mut DiskLog) -> CommitResult {
    for entry in 0..ENTRIES {
        let record = Record {
            ledger: 1,
            entry,
            last_confirmed: entry - 1,
            length: 0,
            body: Bytes::from(vec![entry as u8; 1500]),
        };
        log.append(record).unwrap();
    }
    let done = log.commit();
    assert_eq!(done.failed, None);
    assert!(done.sealed.len() > 20, "{} segments", done.sealed.len());
    done
}

fn read(done: &CommitResult, entry: i64) -> Result<(), ReadError> {
    let (segment, location) = &done.located[entry as usize];
    let (stored, fault) = segment.read(1, entry, &[*location], 0);
    assert_eq!(stored.len(), usize::from(fault.is_none()));
    fault.map_or(Ok(()), Err)
}

#[test]
fn all_segments_are_read_with_no_more_files_than_are_allowed() {
    let disk = SimDisk::new();
    disk.limit_open_files(Some(3 + ACTIVE_FILES));
    let (mut log, _) = open(&disk, 3);
    let done = fill(&mut log);
    assert_eq!(
        disk.open_files(),
        ACTIVE_FILES,
        "the writer closes sealed segments"
    );
    // Read forwards, then backwards, to get both cache hits and misses.
    for entry in (0..ENTRIES).chain((0..ENTRIES).rev()) {
        assert_eq!(read(&done, entry), Ok(()), "entry {entry}");
        assert!(disk.open_files() <= 3 + ACTIVE_FILES);
    }
    drop((log, done));
    assert_eq!(disk.open_files(), 0);
    disk.kill();
    let (_log, recovery) = open(&disk, 3);
    assert!(recovery.segments.len() > 20);
    for recovered in &recovery.segments {
        assert!(!recovered.segment.runs().unwrap().is_empty());
    }
    assert_eq!(disk.open_files(), 3);
}

#[test]
fn eviction_does_not_break_concurrent_reads() {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk, 2);
    let done = fill(&mut log);
    let read_all = |start: i64| {
        for step in 0..500 {
            let entry = (start + step * 7) % ENTRIES;
            assert_eq!(read(&done, entry), Ok(()), "entry {entry}");
        }
    };
    std::thread::scope(|scope| {
        (0..4).for_each(|thread| drop(scope.spawn(move || read_all(thread * 13))));
    });
    assert!(disk.open_files() <= 2 + ACTIVE_FILES);
}

#[test]
fn open_failure_is_not_damage() {
    let disk = SimDisk::new();
    fill(&mut open(&disk, 3).0);
    disk.kill();
    let (_log, recovery) = open(&disk, 3);
    let runs = |number: usize| recovery.segments[number].segment.runs();
    // File descriptors are exhausted.
    disk.limit_open_files(Some(0));
    assert!(matches!(runs(0), Err(ReadError::OpenFailed(_))));
    disk.limit_open_files(Some(1));
    assert!(runs(0).is_ok());
    assert!(runs(1).is_ok(), "the previous file is evicted");
    assert!(runs(0).is_ok());
}

/// A held segment stays readable after it is scheduled for removal, even if its file was evicted.
#[test]
fn a_removed_segment_can_be_opened_until_its_last_reader_is_gone() {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk, 1);
    let mut done = fill(&mut log);
    let (first, location) = done.located.swap_remove(0);
    let path = first.path().to_owned();
    log.remove(done.sealed.swap_remove(0).segment);
    drop(done);
    log.process_removals().unwrap();
    assert_eq!(first.read(1, 0, &[location], 0).1, None);
    let before = disk.open_files();
    drop(first);
    log.process_removals().unwrap();
    assert!(!disk.exists(&path).unwrap());
    assert_eq!(disk.open_files(), before - 1, "the deleted file is closed");
}
