use std::sync::Arc;

use hulse_io::{Disk, OpenMode, Rng};
use hulse_sim_io::{OpKind, SimDisk, SimRng};

use crate::record::{Location, Record, StoredEntry};
use crate::{DiskLog, LogSettings, Recovery, Segment};

pub(crate) fn settings() -> LogSettings {
    LogSettings {
        segment_bytes: 16 * 1024,
        ..LogSettings::new("", [5; 16])
    }
}

pub(crate) fn open(disk: &SimDisk) -> (DiskLog, Recovery) {
    DiskLog::open(Arc::new(disk.clone()), settings()).unwrap()
}

fn record(entry: i64) -> Record {
    let mut rng = SimRng::new(entry as u64);
    let bytes = 20 + rng.below(200) as usize;
    Record {
        ledger: 1,
        entry,
        last_confirmed: entry - 1,
        length: 0,
        body: std::iter::repeat_with(|| rng.next_u64() as u8)
            .take(bytes)
            .collect(),
    }
}

pub(crate) fn commit(
    log: &mut DiskLog,
    entries: std::ops::Range<i64>,
) -> Vec<(Arc<Segment>, Location)> {
    let count = entries.clone().count();
    entries.for_each(|entry| log.append(record(entry)).unwrap());
    let done = log.commit();
    assert_eq!((done.located.len(), done.failed), (count, None));
    done.located
}

/// Every entry that recovery lists, read back.
pub(crate) fn read_all(recovery: &Recovery) -> Vec<StoredEntry> {
    let mut all = Vec::new();
    for recovered in &recovery.segments {
        let segment = &recovered.segment;
        let in_footer = recovered.runs.iter().map(|run| {
            let locations = segment
                .locations(run.locations_offset, 0, run.count)
                .unwrap();
            (run.ledger, run.first, locations)
        });
        for (ledger, first, locations) in in_footer.chain(recovered.scanned_runs.iter().cloned()) {
            let (stored, fault) = segment.read(ledger, first, &locations, usize::MAX);
            assert_eq!(fault, None);
            all.extend(stored);
        }
    }
    all
}

pub(crate) fn assert_holds(recovery: &Recovery, last: i64) {
    let stored = read_all(recovery);
    assert_eq!(stored.len() as i64, last + 1);
    for (entry, stored) in (0..).zip(stored) {
        assert_eq!((stored.entry, stored.body), (entry, record(entry).body));
    }
}

/// Commits `groups` and kills the process. Returns the disk, the segment path and the offset of the
/// last group.
pub(crate) fn killed_with(groups: &[std::ops::Range<i64>]) -> (SimDisk, String, u32) {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk);
    let mut last_group = 0;
    for group in groups {
        last_group = commit(&mut log, group.clone())[0].1.offset;
    }
    disk.kill();
    (disk, "segments/0000000000000001.seg".into(), last_group)
}

pub(crate) fn overwrite(disk: &SimDisk, path: &str, offset: u32, bytes: &[u8]) {
    let file = disk.open(path, OpenMode::ReadWrite).unwrap();
    file.write_at(&[bytes], u64::from(offset)).unwrap();
    file.sync_all().unwrap();
}

#[test]
fn a_tail_torn_at_any_byte_is_cut_at_the_first_incomplete_record() {
    let groups = [0..2, 2..4, 4..8];
    let (disk, path, group) = killed_with(&groups);
    let whole = disk.bytes_of(&path).unwrap();
    let end = whole.iter().rposition(|byte| *byte != 0).unwrap() as u32 + 1;
    let mut lasts = std::collections::BTreeSet::new();
    for torn_at in group..end {
        let (disk, path, _) = killed_with(&groups);
        overwrite(&disk, &path, torn_at, &vec![0; (end - torn_at) as usize]);
        let (mut log, recovery) = open(&disk);
        assert_eq!(recovery.damaged, 0);
        let last = read_all(&recovery).len() as i64 - 1;
        assert!((3..7).contains(&last), "torn at {torn_at}: up to {last}");
        assert_holds(&recovery, last);
        lasts.insert(last);
        commit(&mut log, last + 1..last + 3);
        disk.kill();
        assert_holds(&open(&disk).1, last + 2);
    }
    assert_eq!(lasts, [3, 4, 5, 6].into());
}

#[test]
fn truncated_records_never_reappear() {
    let (disk, path, group) = killed_with(&[0..3, 3..9]);
    // The first record of the last group is torn; the five after it are intact.
    overwrite(&disk, &path, group + 30, &[0xaa; 8]);
    let (mut log, recovery) = open(&disk);
    assert!(recovery.tail_truncated);
    assert_holds(&recovery, 2);
    commit(&mut log, 3..5);
    drop(log);
    for seed in 0..10 {
        disk.restart(&mut SimRng::new(seed));
        assert_holds(&open(&disk).1, 4);
    }
}

#[test]
fn the_first_group_of_a_segment_may_be_torn_too() {
    let (disk, path, _) = killed_with(std::slice::from_ref(&(0..6)));
    overwrite(&disk, &path, 4096, &[0; 56]);
    let (mut log, recovery) = open(&disk);
    assert!(recovery.segments.is_empty() && recovery.damaged == 0);
    commit(&mut log, 0..2);
    disk.kill();
    assert_holds(&open(&disk).1, 1);
}

#[test]
fn damage_in_proven_data_affects_only_its_entry() {
    let (disk, path, group) = killed_with(&[0..1, 1..2, 2..3]);
    overwrite(&disk, &path, 4096 + 60, &[0xaa; 4]);
    let (_, recovery) = open(&disk);
    assert_eq!((recovery.damaged, recovery.tail_truncated), (1, false));
    let recovered = &recovery.segments[0];
    let run = recovered.runs[0];
    let locations = recovered
        .segment
        .locations(run.locations_offset, 0, run.count)
        .unwrap();
    assert_eq!(locations.last().unwrap().offset, group);
    let (stored, fault) = recovered.segment.read(1, 0, &locations, usize::MAX);
    assert!(
        stored.is_empty()
            && fault
                .unwrap()
                .to_string()
                .contains("offset 4096 of segments/")
    );
    let (stored, fault) = recovered.segment.read(1, 1, &locations[1..], usize::MAX);
    assert_eq!((stored.len(), fault), (2, None));
}

#[test]
fn damage_over_a_group_boundary_cuts_only_the_last_group() {
    let (disk, path, group) = killed_with(&[0..2, 2..3, 3..6]);
    overwrite(&disk, &path, group - 20, &[0xaa; 60]);
    let (_, recovery) = open(&disk);
    assert_eq!(recovery.damaged, 1, "entry 2 was confirmed");
    assert!(recovery.tail_truncated);
    let entries: u32 = recovery.segments[0].runs.iter().map(|run| run.count).sum();
    assert_eq!(entries, 3, "two good ones and the damaged one");
}

#[test]
fn a_damaged_footer_is_replaced_by_a_scan() {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk);
    for entry in 0..150 {
        commit(&mut log, entry..entry + 1);
    }
    disk.kill();
    let path = "segments/0000000000000001.seg";
    let len = disk.bytes_of(path).unwrap().len();
    disk.flip_bits(path, len as u64 - 1, 1);
    let (_, recovery) = open(&disk);
    assert_eq!((recovery.scanned, recovery.damaged), (2, 0));
    let first = &recovery.segments[0];
    assert!(first.runs.is_empty());
    let (ledger, from, locations) = &first.scanned_runs[0];
    let (stored, fault) = first.segment.read(*ledger, *from, locations, usize::MAX);
    assert_eq!((stored.len(), fault), (locations.len(), None));
    assert_eq!(first.scanned_runs.len(), 1);
    assert_eq!(
        *from + locations.len() as i64,
        recovery.segments[1].runs[0].first
    );
}

#[test]
fn damaged_header_loses_no_entries() {
    let (disk, path, _) = killed_with(&[0..2, 2..4]);
    disk.flip_bits(&path, 20, 0xff);
    let (_, recovery) = open(&disk);
    assert_eq!(recovery.damaged_headers, 1);
    assert_holds(&recovery, 3);
}

#[test]
fn unreadable_tail_is_not_truncated() {
    let (disk, path, _) = killed_with(&[0..2, 2..4]);
    let before = disk.bytes_of(&path);
    disk.inject(Box::new(|op| {
        let hits = op.kind == hulse_sim_io::OpKind::Read && op.path.ends_with(".seg");
        hits.then(|| std::io::Error::other("bad sector"))
    }));
    let (log, recovery) = open(&disk);
    assert!(recovery.segments[0].is_partly_unreadable);
    drop(log);
    disk.clear_faults();
    disk.kill();
    assert_eq!(disk.bytes_of(&path), before);
    assert_holds(&open(&disk).1, 3);
}

/// A footer would permanently hide the unreadable entries.
#[test]
fn unreadable_block_is_recovered_later() {
    let groups: Vec<_> = (0..35).map(|entry| entry..entry + 1).collect();
    let (disk, _, _) = killed_with(&groups);
    let mut reads = 0;
    disk.inject(Box::new(move |op| {
        if op.kind != hulse_sim_io::OpKind::Read || !op.path.ends_with(".seg") {
            return None;
        }
        // Fail the window read, then the retry of its first block.
        reads += 1;
        (3..=4)
            .contains(&reads)
            .then(|| std::io::Error::other("bad sector"))
    }));
    let (log, recovery) = open(&disk);
    let unread = |recovered: &crate::RecoveredSegment| recovered.is_partly_unreadable;
    assert!(recovery.segments.iter().any(unread));
    drop(log);
    disk.clear_faults();
    disk.kill();
    assert_holds(&open(&disk).1, 34);
}

#[test]
fn stale_records_in_a_recycled_file_are_ignored() {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk);
    let mut first: Vec<Arc<Segment>> = Vec::new();
    let mut entry = 0;
    while first.last().is_none_or(|segment| segment.number() == 1) {
        first.extend(
            commit(&mut log, entry..entry + 1)
                .into_iter()
                .map(|(segment, _)| segment),
        );
        entry += 1;
    }
    let used = first.swap_remove(0);
    drop(first);
    log.remove(used);
    log.process_removals().unwrap();
    assert_eq!(log.spares().ready(), 1);
    log.seal().unwrap();
    commit(&mut log, 1000..1001);
    let path = "segments/0000000000000003.seg";
    let bytes = disk.bytes_of(path).unwrap();
    assert!(
        bytes
            .windows(4)
            .filter(|window| window == crate::record::MAGIC)
            .count()
            > 10,
        "old records are still there"
    );
    disk.kill();
    let (_, recovery) = open(&disk);
    assert_eq!((recovery.damaged, recovery.tail_truncated), (0, false));
    let last = recovery.segments.last().unwrap();
    assert_eq!(last.segment.path(), path);
    assert_eq!(
        last.runs
            .iter()
            .map(|run| (run.first, run.count))
            .collect::<Vec<_>>(),
        [(1000, 1)]
    );
}

#[test]
fn external_truncation_is_distinguished_from_a_crash() {
    let (disk, path, last_group) = killed_with(&[0..2, 2..4]);
    let (log, recovery) = open(&disk);
    assert_eq!(
        recovery.externally_truncated, 0,
        "the file has its full length"
    );
    drop(log);
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    let closed = file.len().unwrap();
    overwrite(&disk, &path, closed as u32 - 8, &[0; 8]);
    assert_eq!(
        open(&disk).1.externally_truncated,
        0,
        "closed, and its footer was lost"
    );
    for length in [
        closed - 1,
        u64::from(last_group) + 20,
        u64::from(last_group),
    ] {
        let (disk, path, _) = killed_with(&[0..2, 2..4]);
        drop(open(&disk));
        let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
        file.set_len(length).unwrap();
        file.sync_all().unwrap();
        assert_eq!(
            open(&disk).1.externally_truncated,
            1,
            "{length} of {closed} bytes"
        );
    }
}

#[test]
fn discarded_segment_does_not_reappear() {
    let torn = || {
        let (disk, path, _) = killed_with(std::slice::from_ref(&(0..6)));
        // The records after the first are intact.
        overwrite(&disk, &path, 4096 + 30, &[0xaa; 8]);
        let (log, recovery) = open(&disk);
        assert!(recovery.segments.is_empty());
        (disk, log)
    };
    let operations = {
        let (disk, mut log) = torn();
        let before = disk.operations();
        commit(&mut log, 6..7);
        disk.operations() - before
    };
    for operation in 0..operations {
        for seed in 0..8 {
            let (disk, mut log) = torn();
            disk.cut_at(disk.operations() + operation);
            log.append(record(6)).unwrap();
            log.commit();
            drop(log);
            disk.restart(&mut SimRng::new(seed));
            let (_, recovery) = open(&disk);
            let stored = read_all(&recovery).into_iter().map(|stored| stored.entry);
            let entries: Vec<i64> = stored.collect();
            let is_right = recovery.damaged == 0 && (entries.is_empty() || entries == [6]);
            assert!(
                is_right,
                "cut at {operation}, seed {seed}: {entries:?}, {} damaged",
                recovery.damaged
            );
        }
    }
}

/// The error for a missing manifest recommends restoring it from a backup.
#[test]
fn stale_manifest_does_not_reuse_numbers() {
    let disk = SimDisk::new();
    drop(open(&disk));
    let backup = disk.bytes_of("MANIFEST").unwrap();
    commit(&mut open(&disk).0, 0..5);
    disk.kill();
    overwrite(&disk, "MANIFEST", 0, &backup);
    let (mut log, recovery) = open(&disk);
    assert_holds(&recovery, 4);
    commit(&mut log, 5..8);
    disk.kill();
    assert_holds(&open(&disk).1, 7);
}

#[test]
fn an_older_segment_cut_between_two_records_is_reported() {
    let disk = SimDisk::new();
    let (mut log, _) = open(&disk);
    let located: Vec<_> = (0..100)
        .flat_map(|entry| commit(&mut log, entry..entry + 1))
        .collect();
    disk.kill();
    let (first, cut) = &located[7];
    assert!(located[99].0.number() > first.number());
    let file = disk.open(first.path(), OpenMode::ReadWrite).unwrap();
    file.set_len(u64::from(cut.offset)).unwrap();
    assert_eq!(open(&disk).1.damaged, 1);
}

/// Counting on from that number would wrap around and overwrite existing segments.
#[test]
fn out_of_range_segment_number_is_ignored() {
    let disk = SimDisk::new();
    commit(&mut open(&disk).0, 0..5);
    disk.kill();
    let foreign = "segments/ffffffffffffffff.seg";
    disk.open(foreign, OpenMode::CreateNew).unwrap();
    let (mut log, recovery) = open(&disk);
    assert_holds(&recovery, 4);
    commit(&mut log, 5..8);
    drop(log);
    disk.kill();
    assert_holds(&open(&disk).1, 7);
    assert!(disk.exists(foreign).unwrap());
}

/// The process is killed after renaming a segment to a spare, before the directory sync.
#[test]
fn spare_is_not_overwritten_before_its_rename_is_durable() {
    let mut cuts = 0;
    for operation in 0.. {
        let disk = SimDisk::new();
        let (mut log, _) = open(&disk);
        (0..200).for_each(|entry| log.append(record(entry)).unwrap());
        let mut sealed = log.commit().sealed;
        disk.inject(Box::new(|operation| {
            (operation.kind == OpKind::SyncDir).then(|| std::io::Error::other("not now"))
        }));
        log.remove(sealed.swap_remove(0).segment);
        drop(sealed);
        assert!(log.process_removals().is_err());
        drop(log);
        disk.clear_faults();
        disk.kill();
        disk.cut_at(disk.operations() + operation);
        if let Ok((mut log, _)) = DiskLog::open(Arc::new(disk.clone()), settings()) {
            (200..400).for_each(|entry| log.append(record(entry)).unwrap());
            log.commit();
        }
        if !disk.is_off() {
            break;
        }
        cuts += 1;
        disk.restart(&mut SimRng::new(operation));
        assert_eq!(open(&disk).1.damaged_headers, 0, "cut at {operation}");
    }
    assert!(cuts > 5, "{cuts}");
}

/// With another store id all records fail their checksums, and the segment would be deleted as
/// empty.
#[test]
fn foreign_manifest_is_rejected_without_data_loss() {
    let disk = SimDisk::new();
    commit(&mut open(&disk).0, 0..5);
    disk.kill();
    let own = disk.bytes_of("MANIFEST").unwrap();
    let other = SimDisk::new();
    let foreign = LogSettings {
        store_id: [6; 16],
        ..settings()
    };
    drop(DiskLog::open(Arc::new(other.clone()), foreign.clone()).unwrap());
    overwrite(&disk, "MANIFEST", 0, &other.bytes_of("MANIFEST").unwrap());
    let rejected = DiskLog::open(Arc::new(disk.clone()), foreign).map(|_| ());
    let rejected = rejected.unwrap_err().to_string();
    assert!(rejected.contains("belongs to another log"), "{rejected}");
    overwrite(&disk, "MANIFEST", 0, &own);
    assert_holds(&open(&disk).1, 4);
}

/// After a failed sync, the page cache may hold data that never reaches the disk.
#[test]
fn recovered_data_is_durable_after_a_failed_sync() {
    for (failing, seed) in (0..6).flat_map(|failing| (0..5).map(move |seed| (failing, seed))) {
        let disk = SimDisk::new();
        let (mut log, _) = open(&disk);
        commit(&mut log, 0..20);
        let mut syncs = 0;
        disk.inject(Box::new(move |operation| {
            syncs += usize::from(operation.kind == OpKind::Sync);
            let should_fail = operation.kind == OpKind::Sync && syncs == failing + 1;
            should_fail.then(|| std::io::Error::other("not now"))
        }));
        (20..200).for_each(|entry| log.append(record(entry)).unwrap());
        let done = log.commit();
        assert_ne!(done.failed.is_some(), done.poisoned.is_some());
        drop(log);
        disk.clear_faults();
        disk.kill();
        let first = open(&disk).1;
        let mut poisoned = first.segments.iter().filter(|it| it.segment.is_poisoned());
        assert_eq!(poisoned.clone().count(), done.poisoned.iter().count());
        assert!(poisoned.all(|it| it.runs.is_empty()), "a footer is trusted");
        let found_first = read_all(&first);
        disk.restart(&mut SimRng::new(seed));
        let (_, recovery) = open(&disk);
        assert_eq!(recovery.scanned, 0, "sync {failing} had failed");
        assert_eq!(read_all(&recovery), found_first);
    }
}

/// A failed seal at shutdown starts no new segment and writes no poison marker.
#[test]
fn a_footer_whose_sync_failed_at_the_end_is_written_again() {
    for seed in 0..10 {
        let disk = SimDisk::new();
        let (mut log, _) = open(&disk);
        commit(&mut log, 0..20);
        disk.inject(Box::new(|operation| {
            (operation.kind == OpKind::Sync).then(|| std::io::Error::other("not now"))
        }));
        assert!(log.seal().is_err());
        disk.clear_faults();
        disk.kill();
        assert_holds(&open(&disk).1, 19);
        disk.restart(&mut SimRng::new(seed));
        assert_eq!(open(&disk).1.scanned, 0);
    }
}

#[test]
fn log_opens_after_a_crash_during_creation() {
    for (operation, seed) in (1..12).flat_map(|at| (0..20).map(move |seed| (at, seed))) {
        let disk = SimDisk::new();
        disk.cut_at(operation);
        drop(DiskLog::open(Arc::new(disk.clone()), settings()));
        if !disk.is_off() {
            return;
        }
        disk.kill();
        open(&disk)
            .0
            .spares()
            .prepare(hulse_io::Preallocation::ZeroFill)
            .unwrap();
        disk.restart(&mut SimRng::new(seed));
        open(&disk);
    }
}

#[test]
fn damage_before_a_sync_marker_is_no_torn_write() {
    // The largest entries leave no room for a marker.
    let largest = settings().body_bytes_max();
    for bytes in [1, 100].into_iter().chain(largest - 64..=largest) {
        let disk = SimDisk::new();
        let (mut log, _) = open(&disk);
        let body = vec![1; bytes].into();
        log.append(Record { body, ..record(0) }).unwrap();
        let (segment, location) = log.commit().located.remove(0);
        assert_eq!(log.mark_synced().failed, None);
        let marked = disk.bytes_of(segment.path());
        log.mark_synced();
        assert_eq!(disk.bytes_of(segment.path()), marked);
        disk.kill();
        overwrite(
            &disk,
            segment.path(),
            location.offset + location.bytes - 1,
            &[0],
        );
        let (_, recovery) = open(&disk);
        assert!(!recovery.tail_truncated, "{bytes} bytes");
        let recovered = &recovery.segments[0];
        assert_eq!(recovered.runs[0].count, 1);
        assert!(
            recovered
                .segment
                .read(1, 0, &[location], usize::MAX)
                .1
                .is_some()
        );
    }
}
