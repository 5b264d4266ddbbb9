use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hulse_io::{Disk, Preallocation};
use hulse_sim_io::{OpKind, SimDisk};

use crate::record::Record;
use crate::{DiskLog, LogError, LogSettings};

fn settings() -> LogSettings {
    LogSettings {
        segment_bytes: 8 * 1024,
        ..LogSettings::new("log", [5; 16])
    }
}

fn open(disk: &SimDisk) -> DiskLog {
    DiskLog::open(Arc::new(disk.clone()), settings()).unwrap().0
}

fn record(entry: i64, bytes: usize) -> Record {
    Record {
        ledger: 1,
        entry,
        last_confirmed: entry - 1,
        length: 0,
        body: Bytes::from(vec![entry as u8; bytes]),
    }
}

#[test]
fn oversized_entry_is_rejected_with_both_sizes() {
    let mut log = open(&SimDisk::new());
    let rejected = log.append(record(0, 2049));
    assert_eq!(
        rejected,
        Err(LogError::TooLarge {
            bytes: 2049,
            bytes_max: 2048
        })
    );
    log.append(record(0, 2048)).unwrap();
    assert_eq!(log.queued(), 1);
    assert_eq!(log.commit().located.len(), 1);
}

#[test]
fn one_commit_may_fill_several_segments() {
    let mut log = open(&SimDisk::new());
    (0..20).for_each(|entry| log.append(record(entry, 1000)).unwrap());
    let done = log.commit();
    assert_eq!((done.located.len(), done.failed), (20, None));
    let segments: std::collections::BTreeSet<u64> = done
        .located
        .iter()
        .map(|(segment, _)| segment.number())
        .collect();
    assert_eq!(segments.len(), done.sealed.len() + 1);
    assert!(segments.len() >= 5);
    for (entry, (segment, location)) in (0..).zip(&done.located) {
        let (stored, fault) = segment.read(1, entry, &[*location], 0);
        assert_eq!(
            (stored[0].body[..].to_vec(), fault),
            (vec![entry as u8; 1000], None)
        );
    }
    assert!(log.commit().located.is_empty(), "nothing was left queued");
}

#[test]
fn a_prepared_spare_is_used_and_another_made_only_when_it_is_gone() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    let spares = log.spares();
    assert_eq!(spares.prepare(Preallocation::ZeroFill), Ok(true));
    assert_eq!(spares.prepare(Preallocation::ZeroFill), Ok(false));
    assert_eq!(
        disk.list("log/segments").unwrap(),
        ["0000000000000000.spare"]
    );
    log.append(record(0, 10)).unwrap();
    log.commit();
    assert_eq!(disk.list("log/segments").unwrap(), ["0000000000000001.seg"]);
    assert_eq!(spares.ready(), 0);
    assert_eq!(spares.prepare(Preallocation::ZeroFill), Ok(true));
    drop(log);
    disk.kill();
    assert_eq!(open(&disk).spares().ready(), 1, "recovery finds the spare");
}

/// Zero-filling is slow, and a concurrent free space check must count the spare.
#[test]
fn spare_counts_as_allocated_during_creation() {
    let disk = SimDisk::new();
    let spares = open(&disk).spares();
    let (observer, seen) = (spares.clone(), Arc::new(Mutex::new(Vec::new())));
    let seen_by_disk = Arc::clone(&seen);
    disk.inject(Box::new(move |operation| {
        let observed = (operation.kind, observer.allocated(), observer.ready());
        seen_by_disk.lock().unwrap().push(observed);
        None
    }));
    spares.prepare(Preallocation::ZeroFill).unwrap();
    let seen = seen.lock().unwrap();
    assert!(seen.contains(&(OpKind::Create, 1, 0)), "{seen:?}");
    assert_eq!((spares.allocated(), spares.ready()), (1, 1));
}

/// An entry that shares the read buffer keeps all of it alive.
#[test]
fn sparse_entries_do_not_pin_the_read_buffer() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    let mut read_with_neighbours_of = |bytes: usize| {
        for entry in 0..3 {
            log.append(record(entry, 10)).unwrap();
            log.append(record(entry + 100, bytes)).unwrap();
        }
        let located = log.commit().located;
        let locations: Vec<_> = located
            .iter()
            .step_by(2)
            .map(|(_, location)| *location)
            .collect();
        let (stored, fault) = located[0].0.read(1, 0, &locations, usize::MAX);
        assert_eq!((stored.len(), fault), (3, None));
        stored.iter().all(|stored| stored.body.is_unique())
    };
    assert!(read_with_neighbours_of(1000));
    assert!(
        !read_with_neighbours_of(10),
        "adjacent entries share the read buffer"
    );
}

#[test]
fn commit_does_not_wait_for_zero_filling() {
    let disk = SimDisk::new();
    let settings = LogSettings {
        segment_bytes: 64 * 1024,
        ..settings()
    };
    let segment_bytes = u64::from(settings.segment_bytes);
    let mut log = DiskLog::open(Arc::new(disk.clone()), settings).unwrap().0;
    log.append(record(0, 10)).unwrap();
    log.commit();
    assert!(disk.bytes_written() < segment_bytes);
    let prepared = |blocks| {
        let before = disk.bytes_written();
        log.spares().prepare(blocks).unwrap();
        disk.bytes_written() - before
    };
    assert_eq!(
        prepared(Preallocation::Fallocate),
        0,
        "no zero-filling in a burst"
    );
    log.spares().take().unwrap();
    assert_eq!(prepared(Preallocation::ZeroFill), segment_bytes);
}

/// Syncs are slower in a file whose blocks are allocated but unwritten.
#[test]
fn log_switches_to_a_zero_filled_spare() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    let spares = log.spares();
    let mut segment_of = |entry| {
        log.append(record(entry, 10)).unwrap();
        let done = log.commit();
        assert_eq!((done.located.len(), done.failed), (1, None));
        done.located[0].0.number()
    };
    assert_eq!(segment_of(0), 1);
    spares.prepare(Preallocation::Fallocate).unwrap();
    assert_eq!(segment_of(1), 1, "the spare is not zero-filled either");
    spares.take().unwrap();
    spares.prepare(Preallocation::ZeroFill).unwrap();
    assert_eq!(segment_of(2), 2);
    // The preallocation thread mistakes the early demand for a burst.
    assert_eq!(spares.prepare(Preallocation::Fallocate), Ok(true));
    assert!(
        spares.has_written(),
        "otherwise every second segment would be sealed early"
    );
    assert_eq!(segment_of(3), 2, "no further rollover");
    spares.take().unwrap();
    assert_eq!(spares.prepare(Preallocation::Fallocate), Ok(true));
    assert!(!spares.has_written(), "a real burst");
    drop(log);
    disk.kill();
    let (_, recovery) = DiskLog::open(Arc::new(disk), settings()).unwrap();
    let scanned = (recovery.segments.len(), recovery.scanned);
    assert_eq!(scanned, (2, 1), "the first segment was sealed");
}

#[test]
fn a_group_costs_one_write_and_one_sync() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    log.append(record(0, 10)).unwrap();
    log.commit();
    let before = disk.operations();
    (1..10).for_each(|entry| log.append(record(entry, 10)).unwrap());
    log.commit();
    assert_eq!(disk.operations() - before, 2);
}

#[test]
fn a_segment_that_is_being_read_is_not_reused() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..5).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    let mut done = log.commit();
    let reading = done.located.swap_remove(0);
    let removed = done.sealed.swap_remove(0).segment;
    drop(done);
    log.remove(removed);
    log.process_removals().unwrap();
    assert!(disk.exists("log/segments/0000000000000001.seg").unwrap());
    assert_eq!(reading.0.read(1, 0, &[reading.1], 0).1, None);
    drop(reading);
    log.process_removals().unwrap();
    assert!(!disk.exists("log/segments/0000000000000001.seg").unwrap());
}

#[test]
fn segment_numbers_increase_across_restarts() {
    let disk = SimDisk::new();
    let mut last = 0;
    for _ in 0..5 {
        let mut log = open(&disk);
        log.append(record(0, 10)).unwrap();
        let number = log.commit().located[0].0.number();
        assert!(number > last);
        last = number;
        drop(log);
        disk.kill();
    }
}

#[test]
fn recycled_file_does_not_overwrite_a_recovered_spare() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..5).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    log.commit();
    log.spares().prepare(Preallocation::ZeroFill).unwrap();
    drop(log);
    disk.kill();
    let (mut log, mut recovery) = DiskLog::open(Arc::new(disk.clone()), settings()).unwrap();
    log.remove(recovery.segments.swap_remove(0).segment);
    log.process_removals().unwrap();
    let names = disk.list("log/segments").unwrap();
    let spares = names.iter().filter(|name| name.ends_with(".spare"));
    assert_eq!((log.spares().ready(), spares.count()), (2, 2));
}

/// Fills and removes this many segments.
fn burst(log: &mut DiskLog, segments: usize) {
    let mut sealed = Vec::new();
    for entry in 0.. {
        log.append(record(entry, 1000)).unwrap();
        let done = log.commit();
        assert_eq!(done.failed, None);
        sealed.extend(done.sealed.into_iter().map(|sealed| sealed.segment));
        if sealed.len() == segments {
            break;
        }
    }
    sealed.into_iter().for_each(|segment| log.remove(segment));
    log.process_removals().unwrap();
}

#[test]
fn extra_spares_are_deleted_after_a_burst() {
    let mut log = open(&SimDisk::new());
    let spares = log.spares();
    burst(&mut log, 10);
    assert_eq!(spares.ready(), 10);
    burst(&mut log, 5);
    // One segment was sealed early and truncated, so it cannot be recycled.
    assert_eq!(spares.ready(), 9, "they are used again");
    spares.shrink().unwrap();
    assert_eq!(spares.ready(), 9, "they were needed just now");
    spares.shrink().unwrap();
    assert_eq!(spares.ready(), 2, "unused since the last call");
    assert!(spares.has_written(), "spares with written blocks are kept");
}

#[test]
fn segment_rename_is_retried_after_a_full_disk() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    disk.inject(Box::new(|operation| {
        let is_start = operation.kind == OpKind::Rename && operation.path.ends_with(".spare");
        is_start.then(|| std::io::ErrorKind::StorageFull.into())
    }));
    log.append(record(0, 100)).unwrap();
    assert!(matches!(log.commit().failed, Some(LogError::Full(_))));
    assert_eq!((log.poison_reason(), log.spares().ready()), (None, 1));
    disk.clear_faults();
    log.append(record(0, 100)).unwrap();
    let done = log.commit();
    assert_eq!((done.located.len(), done.failed), (1, None));
    disk.kill();
    let settings = LogSettings::new("log", [5; 16]);
    let (_, recovery) = DiskLog::open(Arc::new(disk.clone()), settings).unwrap();
    assert_eq!(recovery.segments.len(), 1);
}

#[test]
fn on_a_small_disk_few_files_are_kept() {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(8 * 1024 * 60));
    let mut log = open(&disk);
    burst(&mut log, 10);
    assert_eq!(log.spares().ready(), 4, "a tenth of what is free");
}

#[test]
fn failed_removal_does_not_block_others() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..20).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    let sealed = log.commit().sealed;
    assert!(sealed.len() > 3);
    disk.inject(Box::new(|operation| {
        let is_first = operation.path.ends_with("1.seg");
        let is_removal = matches!(operation.kind, OpKind::Remove | OpKind::Rename);
        (is_first && is_removal).then(|| std::io::Error::other("not now"))
    }));
    sealed
        .into_iter()
        .for_each(|sealed| log.remove(sealed.segment));
    let error = log.process_removals().unwrap_err().to_string();
    assert!(error.contains("not now"), "{error}");
    let left = |disk: &SimDisk| {
        let names = disk.list("log/segments").unwrap();
        names.iter().filter(|name| name.ends_with(".seg")).count()
    };
    assert_eq!(left(&disk), 2, "that one and the one being written");
    disk.clear_faults();
    log.process_removals().unwrap();
    assert_eq!(left(&disk), 1);
}

#[test]
fn recycled_files_survive_a_failed_directory_sync() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..20).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    let sealed = log.commit().sealed;
    let count = sealed.len();
    disk.inject(Box::new(|operation| {
        (operation.kind == OpKind::SyncDir).then(|| std::io::Error::other("not now"))
    }));
    sealed
        .into_iter()
        .for_each(|sealed| log.remove(sealed.segment));
    assert!(log.process_removals().is_err());
    assert!(log.has_removals());
    disk.clear_faults();
    log.process_removals().unwrap();
    assert_eq!(log.spares().ready(), count.min(log.spares().capacity()));
}

/// Connections may temporarily exhaust the file descriptors.
#[test]
fn a_segment_that_cannot_be_opened_can_still_be_removed() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..20).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    log.commit();
    drop(log);
    disk.kill();
    let settings = LogSettings {
        open_files_max: 1,
        ..settings()
    };
    let (mut log, recovery) = DiskLog::open(Arc::new(disk.clone()), settings).unwrap();
    let count = recovery.segments.len();
    let dead = recovery.segments.into_iter().take(count - 1);
    dead.for_each(|dead| log.remove(dead.segment));
    disk.limit_open_files(Some(0));
    log.process_removals().unwrap();
    let names = disk.list("log/segments").unwrap();
    let left = names.iter().filter(|name| name.ends_with(".seg")).count();
    assert_eq!(left, 1, "{names:?}");
}
