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
fn an_entry_that_can_never_fit_is_refused_with_both_sizes() {
    let mut log = open(&SimDisk::new());
    let refused = log.append(record(0, 2049));
    assert_eq!(
        refused,
        Err(LogError::TooLarge {
            bytes: 2049,
            bytes_max: 2048
        })
    );
    log.append(record(0, 2048)).unwrap();
    assert_eq!(log.queued(), 1);
    assert_eq!(log.commit().placed.len(), 1);
}

#[test]
fn one_commit_may_fill_several_segments() {
    let mut log = open(&SimDisk::new());
    (0..20).for_each(|entry| log.append(record(entry, 1000)).unwrap());
    let done = log.commit();
    assert_eq!((done.placed.len(), done.failed), (20, None));
    let segments: std::collections::BTreeSet<u64> = done
        .placed
        .iter()
        .map(|(segment, _)| segment.number())
        .collect();
    assert_eq!(segments.len(), done.sealed.len() + 1);
    assert!(segments.len() >= 5);
    for (entry, (segment, place)) in (0..).zip(&done.placed) {
        let (stored, fault) = segment.read(1, entry, &[*place], 0);
        assert_eq!(
            (stored[0].body[..].to_vec(), fault),
            (vec![entry as u8; 1000], None)
        );
    }
    assert!(log.commit().placed.is_empty(), "nothing was left queued");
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
    assert_eq!(open(&disk).spares().ready(), 1, "a start finds it");
}

/// Zeros take a while, and whoever looks meanwhile how much room there is must not miss a segment.
#[test]
fn a_spare_counts_as_room_from_its_beginning() {
    let disk = SimDisk::new();
    let spares = open(&disk).spares();
    let (look, seen) = (spares.clone(), Arc::new(Mutex::new(Vec::new())));
    let seen_by_disk = Arc::clone(&seen);
    disk.inject(Box::new(move |operation| {
        let provided = (operation.kind, look.provided(), look.ready());
        seen_by_disk.lock().unwrap().push(provided);
        None
    }));
    spares.prepare(Preallocation::ZeroFill).unwrap();
    let seen = seen.lock().unwrap();
    assert!(seen.contains(&(OpKind::Create, 1, 0)), "{seen:?}");
    assert_eq!((spares.provided(), spares.ready()), (1, 1));
}

/// Whoever holds one entry holds everything that was read with it.
#[test]
fn small_entries_that_lie_apart_are_held_without_what_lies_between() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    let mut read_with_neighbours_of = |bytes: usize| {
        for entry in 0..3 {
            log.append(record(entry, 10)).unwrap();
            log.append(record(entry + 100, bytes)).unwrap();
        }
        let placed = log.commit().placed;
        let places: Vec<_> = placed.iter().step_by(2).map(|(_, place)| *place).collect();
        let (stored, fault) = placed[0].0.read(1, 0, &places, usize::MAX);
        assert_eq!((stored.len(), fault), (3, None));
        stored.iter().all(|stored| stored.body.is_unique())
    };
    assert!(read_with_neighbours_of(1000));
    assert!(
        !read_with_neighbours_of(10),
        "together they are read, and nothing is copied"
    );
}

#[test]
fn whoever_waits_for_a_segment_does_not_wait_for_zeros() {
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
        "nor does it in a rush"
    );
    log.spares().take().unwrap();
    assert_eq!(prepared(Preallocation::ZeroFill), segment_bytes);
}

/// A sync in a file whose blocks are only promised takes longer.
#[test]
fn a_file_without_zeros_is_left_as_soon_as_there_is_a_better_one() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    let spares = log.spares();
    let mut segment_of = |entry| {
        log.append(record(entry, 10)).unwrap();
        let done = log.commit();
        assert_eq!((done.placed.len(), done.failed), (1, None));
        done.placed[0].0.number()
    };
    assert_eq!(segment_of(0), 1);
    spares.prepare(Preallocation::Fallocate).unwrap();
    assert_eq!(segment_of(1), 1, "that one is no better");
    spares.take().unwrap();
    spares.prepare(Preallocation::ZeroFill).unwrap();
    assert_eq!(segment_of(2), 2);
    // Who is called again so soon takes it for a rush.
    assert_eq!(spares.prepare(Preallocation::Fallocate), Ok(true));
    assert!(spares.has_written(), "or every second one would be left");
    assert_eq!(segment_of(3), 2, "it has what it needs");
    spares.take().unwrap();
    assert_eq!(spares.prepare(Preallocation::Fallocate), Ok(true));
    assert!(!spares.has_written(), "a real rush");
    drop(log);
    disk.kill();
    let (_, recovery) = DiskLog::open(Arc::new(disk), settings()).unwrap();
    let scanned = (recovery.segments.len(), recovery.scanned);
    assert_eq!(scanned, (2, 1), "the one that was left was closed");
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
    let reading = done.placed.swap_remove(0);
    let removed = done.sealed.swap_remove(0).segment;
    drop(done);
    log.remove(removed);
    log.tidy().unwrap();
    assert!(disk.exists("log/segments/0000000000000001.seg").unwrap());
    assert_eq!(reading.0.read(1, 0, &[reading.1], 0).1, None);
    drop(reading);
    log.tidy().unwrap();
    assert!(!disk.exists("log/segments/0000000000000001.seg").unwrap());
}

#[test]
fn numbers_go_on_after_every_restart() {
    let disk = SimDisk::new();
    let mut last = 0;
    for _ in 0..5 {
        let mut log = open(&disk);
        log.append(record(0, 10)).unwrap();
        let number = log.commit().placed[0].0.number();
        assert!(number > last);
        last = number;
        drop(log);
        disk.kill();
    }
}

#[test]
fn a_reused_file_never_takes_the_name_of_a_spare_that_a_start_found() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    (0..5).for_each(|entry| log.append(record(entry, 1500)).unwrap());
    log.commit();
    log.spares().prepare(Preallocation::ZeroFill).unwrap();
    drop(log);
    disk.kill();
    let (mut log, mut recovery) = DiskLog::open(Arc::new(disk.clone()), settings()).unwrap();
    log.remove(recovery.segments.swap_remove(0).segment);
    log.tidy().unwrap();
    let names = disk.list("log/segments").unwrap();
    let spares = names.iter().filter(|name| name.ends_with(".spare"));
    assert_eq!((log.spares().ready(), spares.count()), (2, 2));
}

/// Fills this many segments and forgets them all.
fn rush(log: &mut DiskLog, segments: usize) {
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
    log.tidy().unwrap();
}

#[test]
fn files_are_kept_for_a_rush_and_given_back_after_it() {
    let mut log = open(&SimDisk::new());
    let spares = log.spares();
    rush(&mut log, 10);
    assert_eq!(spares.ready(), 10);
    rush(&mut log, 5);
    // One was left half empty for a file with written blocks, and cut.
    assert_eq!(spares.ready(), 9, "they are used again");
    spares.rest().unwrap();
    assert_eq!(spares.ready(), 9, "they were needed just now");
    spares.rest().unwrap();
    assert_eq!(spares.ready(), 2, "nobody needed them since");
    assert!(spares.has_written(), "the better ones stay");
}

#[test]
fn a_segment_whose_name_finds_no_room_is_begun_later() {
    let disk = SimDisk::new();
    let mut log = open(&disk);
    disk.inject(Box::new(|operation| {
        let is_begun = operation.kind == OpKind::Rename && operation.path.ends_with(".spare");
        is_begun.then(|| std::io::ErrorKind::StorageFull.into())
    }));
    log.append(record(0, 100)).unwrap();
    assert!(matches!(log.commit().failed, Some(LogError::Full(_))));
    assert_eq!((log.poison(), log.spares().ready()), (None, 1));
    disk.heal();
    log.append(record(0, 100)).unwrap();
    let done = log.commit();
    assert_eq!((done.placed.len(), done.failed), (1, None));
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
    rush(&mut log, 10);
    assert_eq!(log.spares().ready(), 4, "a tenth of what is free");
}

#[test]
fn one_file_that_cannot_be_removed_now_keeps_no_other() {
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
    let error = log.tidy().unwrap_err().to_string();
    assert!(error.contains("not now"), "{error}");
    let left = |disk: &SimDisk| {
        let names = disk.list("log/segments").unwrap();
        names.iter().filter(|name| name.ends_with(".seg")).count()
    };
    assert_eq!(left(&disk), 2, "that one and the one being written");
    disk.heal();
    log.tidy().unwrap();
    assert_eq!(left(&disk), 1);
}

#[test]
fn files_to_be_used_again_are_not_lost_when_their_directory_cannot_be_synced() {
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
    assert!(log.tidy().is_err());
    assert!(log.has_removals());
    disk.heal();
    log.tidy().unwrap();
    assert_eq!(log.spares().ready(), count.min(log.spares().room()));
}

/// A crowd of connections may have all the files for a while.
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
    log.tidy().unwrap();
    let names = disk.list("log/segments").unwrap();
    let left = names.iter().filter(|name| name.ends_with(".seg")).count();
    assert_eq!(left, 1, "{names:?}");
}
