//! Recovery with a bad sector in the newest segment.

use std::sync::Arc;

use hulse_io::Disk;
use hulse_sim_io::{OpKind, SimDisk, SimRng};

use crate::recover::tests::{
    assert_holds, commit, killed_with, open, overwrite, read_all, settings,
};
use crate::{DiskLog, Recovery};

const BLOCK: u64 = 4096;

fn is_unreadable(recovery: &Recovery) -> bool {
    let mut segments = recovery.segments.iter();
    segments.any(|recovered| recovered.is_partly_unreadable)
}

/// Number of entries that recovery found, readable or not.
fn indexed_entries(recovery: &Recovery) -> usize {
    let runs = recovery.segments.iter().flat_map(|it| &it.runs);
    let listed = recovery.segments.iter().flat_map(|it| &it.scanned_runs);
    runs.map(|run| run.count as usize).sum::<usize>()
        + listed
            .map(|(_, _, locations)| locations.len())
            .sum::<usize>()
}

fn marker_count(disk: &SimDisk) -> usize {
    let names = disk.list("segments").unwrap();
    names
        .iter()
        .filter(|name| name.ends_with(".unread"))
        .count()
}

#[test]
fn bad_sector_in_the_newest_segment_allows_startup_and_later_recovery() {
    let groups: Vec<_> = (0..35).map(|entry| entry..entry + 1).collect();
    let (_, _, last) = killed_with(&groups);
    assert!((2 * BLOCK..3 * BLOCK).contains(&u64::from(last)));
    for block in 0..4 {
        let (disk, path, _) = killed_with(&groups);
        disk.make_unreadable(&path, block * BLOCK + 9..block * BLOCK + 10);
        let (mut log, recovery) = open(&disk);
        let holds_records = (1..3).contains(&block);
        assert_eq!(is_unreadable(&recovery), holds_records, "block {block}");
        assert_eq!(
            indexed_entries(&recovery) < 35,
            holds_records,
            "block {block}"
        );
        // The log continues in a new segment, and the next recovery gives the same result.
        commit(&mut log, 35..40);
        drop(log);
        disk.restart(&mut SimRng::new(block));
        let (mut log, again) = open(&disk);
        assert_eq!(
            indexed_entries(&again),
            indexed_entries(&recovery) + 5,
            "block {block}"
        );
        commit(&mut log, 40..45);
        drop(log);
        disk.clear_faults();
        disk.kill();
        assert_holds(&open(&disk).1, 44);
        assert_eq!(marker_count(&disk), 0);
    }
}

/// The bad sector holds the start of the last group, which later records of the group point to.
#[test]
fn group_with_an_unreadable_start_is_kept() {
    let (disk, path, _) = killed_with(&[0..3, 3..35]);
    disk.make_unreadable(&path, BLOCK + 9..BLOCK + 10);
    let (mut log, recovery) = open(&disk);
    assert!(is_unreadable(&recovery));
    commit(&mut log, 35..40);
    drop(log);
    disk.clear_faults();
    disk.kill();
    assert_holds(&open(&disk).1, 39);
}

/// A transient read error must not be mistaken for the end of the log.
#[test]
fn transient_read_errors_lose_nothing() {
    for failing in 1..12 {
        let (disk, _, _) = killed_with(&[0..2, 2..9]);
        let mut reads = 0;
        disk.inject(Box::new(move |op| {
            let is_read = op.kind == OpKind::Read && op.path.ends_with(".seg");
            reads += i32::from(is_read);
            let fails = is_read && (failing..failing + 3).contains(&reads);
            fails.then(|| std::io::Error::other("not now"))
        }));
        // Opening may fail, for example if the second read of the tail fails.
        drop(DiskLog::open(Arc::new(disk.clone()), settings()));
        disk.clear_faults();
        disk.kill();
        assert_holds(&open(&disk).1, 8);
    }
}

/// A marked segment is still recovered as a last segment after others were created and removed.
#[test]
fn bad_sector_does_not_revive_unconfirmed_records() {
    let (disk, path, group) = killed_with(&[0..3, 3..9]);
    // The first record of the last group is torn; the five after it are intact.
    overwrite(&disk, &path, group + 70, &[0xaa; 8]);
    disk.make_unreadable(&path, BLOCK..2 * BLOCK);
    let (mut log, recovery) = open(&disk);
    assert!(is_unreadable(&recovery));
    assert_eq!((indexed_entries(&recovery), marker_count(&disk)), (0, 1));
    let located = commit(&mut log, 9..12);
    log.seal().unwrap();
    let (segment, _) = located[0].clone();
    drop(located);
    log.remove(segment);
    log.process_removals().unwrap();
    commit(&mut log, 3..5);
    drop(log);
    disk.clear_faults();
    disk.kill();
    let (_, recovery) = open(&disk);
    assert_eq!((recovery.damaged, recovery.tail_truncated), (0, true));
    assert_eq!(read_all(&recovery).len(), 5);
    assert_holds(&recovery, 4);
}
