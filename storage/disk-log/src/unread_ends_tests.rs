//! A bad spot in the segment that was written last.

use std::sync::Arc;

use hulse_io::Disk;
use hulse_sim_io::{OpKind, SimDice, SimDisk};

use crate::recover_tests::{assert_holds, commit, found, killed_with, open, overwrite, settings};
use crate::{DiskLog, Recovery};

const BLOCK: u64 = 4096;

fn is_unread(recovery: &Recovery) -> bool {
    let mut segments = recovery.segments.iter();
    segments.any(|recovered| recovered.is_partly_unread)
}

/// How many entries are known, read or not.
fn known(recovery: &Recovery) -> usize {
    let runs = recovery.segments.iter().flat_map(|it| &it.runs);
    let listed = recovery.segments.iter().flat_map(|it| &it.listed);
    runs.map(|run| run.count as usize).sum::<usize>()
        + listed.map(|(_, _, places)| places.len()).sum::<usize>()
}

fn marks(disk: &SimDisk) -> usize {
    let names = disk.list("segments").unwrap();
    names
        .iter()
        .filter(|name| name.ends_with(".unread"))
        .count()
}

#[test]
fn a_bad_spot_anywhere_in_the_newest_segment_stops_no_start_and_loses_nothing_that_can_be_read_later()
 {
    let groups: Vec<_> = (0..35).map(|entry| entry..entry + 1).collect();
    let (_, _, last) = killed_with(&groups);
    assert!((2 * BLOCK..3 * BLOCK).contains(&u64::from(last)));
    for block in 0..4 {
        let (disk, path, _) = killed_with(&groups);
        disk.spoil(&path, block * BLOCK + 9..block * BLOCK + 10);
        let (mut log, recovery) = open(&disk);
        let holds_records = (1..3).contains(&block);
        assert_eq!(is_unread(&recovery), holds_records, "block {block}");
        assert_eq!(known(&recovery) < 35, holds_records, "block {block}");
        // The log goes on elsewhere, and the next start finds the same.
        commit(&mut log, 35..40);
        drop(log);
        disk.restart(&mut SimDice::new(block));
        let (mut log, again) = open(&disk);
        assert_eq!(known(&again), known(&recovery) + 5, "block {block}");
        commit(&mut log, 40..45);
        drop(log);
        disk.heal();
        disk.kill();
        assert_holds(&open(&disk).1, 44);
        assert_eq!(marks(&disk), 0);
    }
}

/// The bad place holds the beginning of the last group, and others of it say where that was.
#[test]
fn a_group_whose_beginning_cannot_be_read_is_not_given_up() {
    let (disk, path, _) = killed_with(&[0..3, 3..35]);
    disk.spoil(&path, BLOCK + 9..BLOCK + 10);
    let (mut log, recovery) = open(&disk);
    assert!(is_unread(&recovery));
    commit(&mut log, 35..40);
    drop(log);
    disk.heal();
    disk.kill();
    assert_holds(&open(&disk).1, 39);
}

/// Reads that fail now and work a moment later say nothing about the end.
#[test]
fn a_disk_that_fails_for_a_moment_costs_nothing() {
    for failing in 1..12 {
        let (disk, _, _) = killed_with(&[0..2, 2..9]);
        let mut reads = 0;
        disk.inject(Box::new(move |op| {
            let is_read = op.kind == OpKind::Read && op.path.ends_with(".seg");
            reads += i32::from(is_read);
            let fails = is_read && (failing..failing + 3).contains(&reads);
            fails.then(|| std::io::Error::other("not now"))
        }));
        // It may refuse, as when the tail can be read once and not twice.
        drop(DiskLog::open(Arc::new(disk.clone()), settings()));
        disk.heal();
        disk.kill();
        assert_holds(&open(&disk).1, 8);
    }
}

/// The rule for a last segment still holds for it when others have come and gone.
#[test]
fn what_was_never_confirmed_does_not_come_back_with_a_bad_spot() {
    let (disk, path, group) = killed_with(&[0..3, 3..9]);
    // The first record of the last group is torn, the five behind it are whole.
    overwrite(&disk, &path, group + 70, &[0xaa; 8]);
    disk.spoil(&path, BLOCK..2 * BLOCK);
    let (mut log, recovery) = open(&disk);
    assert!(is_unread(&recovery));
    assert_eq!((known(&recovery), marks(&disk)), (0, 1));
    let placed = commit(&mut log, 9..12);
    log.seal().unwrap();
    let (segment, _) = placed[0].clone();
    drop(placed);
    log.remove(segment);
    log.tidy().unwrap();
    commit(&mut log, 3..5);
    drop(log);
    disk.heal();
    disk.kill();
    let (_, recovery) = open(&disk);
    assert_eq!((recovery.damaged, recovery.tail_cut), (0, true));
    assert_eq!(found(&recovery).len(), 5);
    assert_holds(&recovery, 4);
}
