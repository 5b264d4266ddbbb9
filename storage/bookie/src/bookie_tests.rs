use std::io;
use std::sync::Arc;

use bytes::Bytes;
use hulse_disk_log::LogSettings;
use hulse_io::{Disk, OpenMode, Rng};
use hulse_ledger_store::{Entry, LedgerError};
use hulse_sim_io::{DiskOp, OpKind, SimDice, SimDisk};

use crate::bookie::Bookie;
use crate::desk::{BookieReply, BookieRequest};

const SEGMENT_BYTES: u32 = 16 * 1024;

fn open(disk: &SimDisk) -> Bookie {
    open_with(disk, SEGMENT_BYTES)
}

fn open_with(disk: &SimDisk, segment_bytes: u32) -> Bookie {
    let settings = LogSettings {
        segment_bytes,
        ..LogSettings::new("", [7; 16])
    };
    Bookie::open(Arc::new(disk.clone()), settings).unwrap()
}

fn body(ledger: i64, entry: i64) -> Bytes {
    let mut dice = SimDice::new((ledger * 1000 + entry) as u64);
    (0..300 + entry as usize % 5)
        .map(|_| dice.next_u64() as u8)
        .collect()
}

fn length(ledger: i64, entry: i64) -> u64 {
    (0..=entry)
        .map(|entry| body(ledger, entry).len() as u64)
        .sum()
}

fn append(bookie: &mut Bookie, ledger: i64, entry: i64) {
    bookie.append(
        ledger,
        entry,
        entry - 1,
        length(ledger, entry),
        body(ledger, entry),
    );
}

fn fill(bookie: &mut Bookie, ledger: i64, entries: std::ops::Range<i64>) {
    for entry in entries {
        append(bookie, ledger, entry);
        assert_eq!(bookie.commit()[0].result, Ok(()));
    }
}

fn entry(ledger: i64, entry: i64) -> Entry {
    let body = body(ledger, entry);
    Entry { entry, body }
}

fn segments(disk: &SimDisk) -> Vec<String> {
    disk.list("segments").unwrap()
}

#[test]
fn entries_over_many_segments_read_back_before_and_after_a_restart() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..100);
    fill(&mut bookie, 2, 0..5);
    for _ in 0..3 {
        let all = bookie.reader().read(1, 0, 200, usize::MAX).unwrap();
        assert_eq!(
            all,
            (0..100).map(|number| entry(1, number)).collect::<Vec<_>>()
        );
        assert_eq!(bookie.last_entry(1), Ok((99, length(1, 99))));
        assert_eq!(bookie.reader().read(2, 4, 4, 1), Ok(vec![entry(2, 4)]));
        assert_eq!(
            bookie.reader().read(2, 5, 5, 1),
            Err(LedgerError::NoSuchEntry(2, 5))
        );
        assert_eq!(
            bookie.reader().read(3, 0, 5, 1),
            Err(LedgerError::NoSuchLedger(3))
        );
        drop(bookie);
        disk.restart(&mut SimDice::new(1));
        bookie = open(&disk);
    }
}

#[test]
fn one_turn_syncs_once_and_answers_all() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..1);
    let before = disk.operations();
    let appends = (1..=10).map(|entry| BookieRequest::Append {
        ledger: 1,
        entry,
        last_confirmed: entry - 1,
        length: length(1, entry),
        body: body(1, entry),
    });
    let mut requests: Vec<BookieRequest> = appends.collect();
    requests.insert(
        3,
        BookieRequest::LastEntry {
            ticket: 5,
            ledger: 1,
            is_new: false,
        },
    );
    let replies = bookie.turn(requests);
    assert_eq!(disk.operations() - before, 2, "one write and one sync");
    assert_eq!(replies.len(), 11);
    let last = BookieReply::LastEntry {
        ticket: 5,
        ledger: 1,
        result: Ok((10, length(1, 10))),
    };
    assert_eq!(replies[10], last, "it sees what came with it");
}

#[test]
fn a_clean_start_reads_footers_only() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..200);
    bookie.close().unwrap();
    disk.kill();
    let before = disk.bytes_read();
    let bookie = open(&disk);
    let read = disk.bytes_read() - before;
    assert_eq!(bookie.report().scanned, 0);
    let headers = 4096 * segments(&disk).len() as u64;
    assert!(read < headers + 200 * 8 + 2000, "{read} bytes");
}

#[test]
fn forgotten_ledgers_give_their_segments_back_and_old_records_never_pass() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    for ledger in 1..60 {
        fill(&mut bookie, ledger, 0..40);
        bookie.forget(ledger - 1);
        assert!(segments(&disk).len() < 8, "{:?}", segments(&disk));
    }
    for seed in 0..20 {
        disk.restart(&mut SimDice::new(seed));
        let bookie = open(&disk);
        assert_eq!(bookie.report().damaged, 0);
        assert!(
            bookie.ledgers().iter().all(|ledger| *ledger >= 55),
            "{:?}",
            bookie.ledgers()
        );
        assert_eq!(bookie.last_entry(59), Ok((39, length(59, 39))));
    }
}

#[test]
fn removing_a_ledger_leaves_its_neighbours_in_a_segment_alone() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..40);
    fill(&mut bookie, 2, 0..40);
    let reader = bookie.reader();
    bookie.forget(1);
    assert_eq!(
        reader.read(1, 0, 5, 1000),
        Err(LedgerError::NoSuchLedger(1))
    );
    fill(&mut bookie, 3, 0..80);
    let all = reader.read(2, 0, 39, usize::MAX).unwrap();
    assert_eq!(all.len(), 40);
}

#[test]
fn a_full_disk_refuses_entries_and_takes_them_again_later() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..10);
    disk.limit_bytes(Some(u64::from(SEGMENT_BYTES) + 100));
    let mut next = 10;
    let refused = loop {
        append(&mut bookie, 1, next);
        append(&mut bookie, 1, next + 1);
        let answers = bookie.commit();
        match &answers[..] {
            [first, second] if first.result.is_ok() && second.result.is_ok() => next += 2,
            [first, second] => {
                next += i64::from(first.result.is_ok());
                break second.result.clone();
            }
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(refused, Err(LedgerError::Full(_))), "{refused:?}");
    assert_eq!(bookie.poison(), None);
    assert_eq!(
        bookie.reader().read(1, 0, 0, 1),
        Ok(vec![entry(1, 0)]),
        "reading still works"
    );
    disk.limit_bytes(None);
    fill(&mut bookie, 1, next..next + 5);
    assert_eq!(bookie.last_entry(1), Ok((next + 4, length(1, next + 4))));
}

/// The next operation of this kind fails, and no other.
fn fail_once(disk: &SimDisk, kind: OpKind) {
    let mut error = Some(io::Error::other("a hiccup"));
    disk.inject(Box::new(move |op| error.take_if(|_| op.kind == kind)));
}

#[test]
fn a_failed_write_or_sync_costs_its_file_and_no_entry() {
    for (kind, restarts) in [
        (OpKind::Sync, false),
        (OpKind::Sync, true),
        (OpKind::Write, false),
    ] {
        let disk = SimDisk::new();
        let mut bookie = open(&disk);
        fill(&mut bookie, 1, 0..3);
        let poisoned = format!("segments/{}", segments(&disk)[0]);
        fail_once(&disk, kind);
        fill(&mut bookie, 1, 3..4);
        let left_as = disk.bytes_of(&poisoned);
        fill(&mut bookie, 1, 4..6);
        if restarts {
            disk.kill();
            bookie = open(&disk);
        }
        assert_eq!(
            disk.bytes_of(&poisoned),
            left_as,
            "nothing more is written to it"
        );
        bookie.rewrite_now();
        assert_eq!(disk.bytes_of(&poisoned), None);
        assert_eq!(bookie.spares().ready(), 0, "its file does not serve again");

        disk.kill();
        let all = open(&disk).reader().read(1, 0, 9, usize::MAX).unwrap();
        assert_eq!(all, Vec::from_iter((0..6).map(|at| entry(1, at))));
        assert!(segments(&disk).iter().all(|name| name.ends_with(".seg")));
    }
}

#[test]
fn a_damaged_entry_keeps_no_other_in_a_poisoned_file() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    let poisoned = format!("segments/{}", segments(&disk)[0]);
    let (bytes, second) = (disk.bytes_of(&poisoned).unwrap(), body(1, 1));
    let at = bytes.windows(second.len()).position(|some| some == second);
    disk.flip(&poisoned, at.unwrap() as u64, 1);
    fail_once(&disk, OpKind::Sync);
    fill(&mut bookie, 1, 3..4);
    bookie.rewrite_now();
    disk.spoil(&poisoned, 0..u64::from(SEGMENT_BYTES));
    let read = |at| bookie.reader().read(1, at, at, usize::MAX).ok();
    assert_eq!(read(1), None);
    for at in [0, 2, 3] {
        assert_eq!(read(at), Some(vec![entry(1, at)]));
    }
}

/// As where a file system learns of missing room only in a sync.
#[test]
fn a_failed_sync_on_a_full_disk_passes_when_there_is_room() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    disk.limit_bytes(Some(disk.used_bytes()));
    fail_once(&disk, OpKind::Sync);
    append(&mut bookie, 1, 3);
    assert!(matches!(
        bookie.commit()[0].result,
        Err(LedgerError::Full(_))
    ));
    disk.limit_bytes(None);
    fill(&mut bookie, 2, 0..3);
    disk.kill();
    assert_eq!(open(&disk).last_entry(1), Ok((2, length(1, 2))));
}

#[test]
fn a_disk_whose_syncs_all_fail_ends_writing_for_good_and_reading_goes_on() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    disk.inject(Box::new(|op: &DiskOp| {
        (op.kind == OpKind::Sync).then(|| io::Error::other("the cable fell out"))
    }));
    append(&mut bookie, 1, 3);
    assert!(matches!(bookie.commit()[0].result, Err(LedgerError::Io(_))));
    disk.heal();
    append(&mut bookie, 1, 3);
    let Err(LedgerError::Io(text)) = bookie.commit().remove(0).result else {
        panic!("it must stay poisoned");
    };
    assert!(
        text.contains("the cable fell out") && text.contains("no more entries"),
        "{text}"
    );
    assert_eq!(bookie.reader().read(1, 0, 9, usize::MAX).unwrap().len(), 3);
}

#[test]
fn an_unreadable_spot_is_an_error_of_its_entry_only() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..10);
    let mut left = 2;
    disk.inject(Box::new(move |op: &DiskOp| {
        let hits = op.kind == OpKind::Read && left > 0;
        left -= i32::from(hits);
        hits.then(|| io::Error::other("bad sector"))
    }));
    let refused = bookie.reader().read(1, 0, 9, usize::MAX);
    assert!(matches!(refused, Err(LedgerError::Io(_))), "{refused:?}");
    assert_eq!(bookie.reader().read(1, 0, 9, usize::MAX).unwrap().len(), 10);
}

/// Whoever takes over a ledger seals it where it ends, and what lies behind that is gone for good.
#[test]
fn the_end_of_a_ledger_is_not_guessed_while_part_of_a_segment_cannot_be_read() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    // The first one ends in the second segment, the second one is nowhere else, the third one goes on after it.
    fill(&mut bookie, 1, 0..50);
    fill(&mut bookie, 2, 0..5);
    fill(&mut bookie, 3, 0..80);
    drop(bookie);
    disk.kill();
    let bad = segments(&disk)[1].clone();
    disk.inject(Box::new(move |op: &DiskOp| {
        let hits = op.kind == OpKind::Read && op.path.ends_with(&bad);
        hits.then(|| io::Error::other("bad sector"))
    }));
    let mut bookie = open(&disk);
    for ledger in [1, 2] {
        let said = bookie.last_entry(ledger);
        assert!(matches!(said, Err(LedgerError::Io(_))), "{said:?}");
    }
    assert_eq!(bookie.last_entry(3), Ok((79, length(3, 79))));
    // One that was made since then ends where it ends.
    let mut last = |ledger, is_new| {
        let ticket = 1;
        let request = BookieRequest::LastEntry {
            ticket,
            ledger,
            is_new,
        };
        match bookie.turn(vec![request]).remove(0) {
            BookieReply::LastEntry { result, .. } => result,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(last(4, true), Ok((-1, 0)));
    assert!(last(4, false).is_err());
    disk.heal();
    disk.kill();
    let bookie = open(&disk);
    for (ledger, end) in [(1, 49), (2, 4), (3, 79)] {
        assert_eq!(bookie.last_entry(ledger), Ok((end, length(ledger, end))));
    }
}

/// The segment that was written last has no footer yet, and nobody knows what lies behind a bad spot at its end.
#[test]
fn a_bad_spot_at_the_end_of_the_log_holds_up_those_that_may_have_entries_there() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..5);
    fill(&mut bookie, 2, 0..5);
    drop(bookie);
    disk.kill();
    let newest = format!("segments/{}", segments(&disk)[0]);
    // Each entry takes 360 bytes, so this is in the fourth of the second ledger.
    disk.spoil(&newest, 4096 + 8 * 360 + 100..4096 + 8 * 360 + 101);
    let mut bookie = open(&disk);
    assert!(bookie.last_entry(1).is_err() && bookie.last_entry(2).is_err());
    let missing = bookie.reader().read(2, 4, 4, 1);
    assert!(matches!(missing, Err(LedgerError::Io(_))), "{missing:?}");
    fill(&mut bookie, 3, 0..5);
    drop(bookie);
    disk.heal();
    disk.kill();
    let bookie = open(&disk);
    for ledger in 1..=3 {
        assert_eq!(bookie.last_entry(ledger), Ok((4, length(ledger, 4))));
        let found = bookie.reader().read(ledger, 0, 4, usize::MAX);
        assert_eq!(found.unwrap().len(), 5);
    }
}

/// At a start the disk cannot read one segment of many, and later it can.
#[test]
fn a_segment_that_cannot_be_read_at_the_start_costs_its_own_entries_and_only_for_now() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    // One ledger after the other, each in segments of its own.
    let ledgers = 1..=4;
    for ledger in ledgers.clone() {
        fill(&mut bookie, ledger, 0..80);
    }
    drop(bookie);
    disk.kill();
    let bad = segments(&disk)[1].clone();
    let ends_so = bad.clone();
    disk.inject(Box::new(move |op: &DiskOp| {
        let hits = op.kind == OpKind::Read && op.path.ends_with(&ends_so);
        hits.then(|| io::Error::other("bad sector"))
    }));
    let mut bookie = open(&disk);
    let mut missing = 0;
    for ledger in ledgers.clone() {
        for number in 0..80 {
            match bookie.reader().read(ledger, number, number, 1) {
                Ok(found) => assert_eq!(found, [entry(ledger, number)]),
                Err(LedgerError::Io(..)) if ledger == 1 => missing += 1,
                Err(other) => panic!("{ledger}:{number}: {other}"),
            }
        }
    }
    assert!(missing > 10, "{missing} entries lay there");
    // New ones are taken, and what else happens to the space leaves the file alone.
    fill(&mut bookie, 9, 0..80);
    bookie.forget(2);
    bookie.rewrite_now();
    bookie.tidy();
    assert!(segments(&disk).contains(&bad));
    drop(bookie);
    disk.heal();
    disk.kill();
    let found = open(&disk).reader().read(1, 0, 79, usize::MAX);
    assert_eq!(found.unwrap().len(), 80, "the disk reads again");
}

/// Every byte of synced records, one at a time: the entry it belongs to errs, the others read.
#[test]
fn a_flipped_byte_costs_one_entry() {
    let base = SimDisk::new();
    let mut bookie = open(&base);
    for number in 0..6 {
        append(&mut bookie, 1, number);
        append(&mut bookie, 2, number);
        bookie.commit();
    }
    fill(&mut bookie, 3, 0..1);
    let path = format!("segments/{}", segments(&base)[0]);
    let bytes = base.bytes_of(&path).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    for offset in (4096..end).step_by(5) {
        base.flip(&path, offset as u64, 0x20);
        let (mut bad, mut good) = (0, 0);
        for (ledger, count) in [(1, 6), (2, 6), (3, 1)] {
            for number in 0..count {
                match bookie.reader().read(ledger, number, number, 1) {
                    Ok(found) => good += usize::from(found == [entry(ledger, number)]),
                    Err(LedgerError::Corrupt(..)) => bad += 1,
                    Err(other) => panic!("{other}"),
                }
            }
        }
        assert!(
            bad <= 1 && bad + good == 13,
            "byte {offset}: {bad} bad, {good} good"
        );
        base.flip(&path, offset as u64, 0x20);
    }
}

/// The same, found by a restart after a kill: what was vouched for is damage, and nothing else is lost.
#[test]
fn a_flipped_byte_found_by_recovery_costs_one_entry() {
    let template = || {
        let disk = SimDisk::new();
        let mut bookie = open(&disk);
        for number in 0..6 {
            append(&mut bookie, 1, number);
            append(&mut bookie, 2, number);
            bookie.commit();
        }
        fill(&mut bookie, 3, 0..1);
        disk.kill();
        disk
    };
    let disk = template();
    let path = format!("segments/{}", segments(&disk)[0]);
    let record = 56 + 304;
    let last_group = 4096 + record as u64 * 12 - 100;
    for offset in (4096..last_group).step_by(37) {
        let disk = template();
        disk.flip(&path, offset, 0x01);
        let bookie = open(&disk);
        let mut good = 0;
        for (ledger, count) in [(1, 6), (2, 6), (3, 1)] {
            for number in 0..count {
                match bookie.reader().read(ledger, number, number, 1) {
                    Ok(found) => good += usize::from(found == [entry(ledger, number)]),
                    // The last entry of a ledger, if its head is unreadable, is not known to have been there.
                    Err(LedgerError::NoSuchEntry(..)) => assert_eq!(number, count - 1),
                    Err(LedgerError::Corrupt(..)) => {}
                    Err(other) => panic!("{other}"),
                }
            }
        }
        assert!(good >= 12, "byte {offset}: {good} good");
    }
}

fn bytes_on(disk: &SimDisk) -> usize {
    let names = segments(disk).into_iter();
    let closed = names.filter(|name| name.ends_with(".seg"));
    closed
        .filter_map(|name| disk.bytes_of(&format!("segments/{name}")))
        .map(|bytes| bytes.len())
        .sum()
}

#[test]
fn what_is_left_of_dead_segments_is_put_together_and_reads_back() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    // One entry in ten belongs to a ledger that stays.
    for number in 0..400 {
        append(&mut bookie, 1000 + number / 10, number % 10);
        if number % 10 == 9 {
            append(&mut bookie, 1 + number % 3, number / 30);
        }
        assert!(bookie.commit().iter().all(|done| done.result.is_ok()));
    }
    let all: Vec<i64> = bookie.ledgers();
    let full = bytes_on(&disk);
    all.iter()
        .filter(|ledger| **ledger >= 1000)
        .for_each(|ledger| bookie.forget(*ledger));
    let before: Vec<_> = (1..=3)
        .map(|ledger| bookie.reader().read(ledger, 0, 100, usize::MAX))
        .collect();
    bookie.rewrite_now();
    let left = bytes_on(&disk);
    assert!(left * 3 < full, "{left} of {full} bytes are left");
    for life in 0..3 {
        let after: Vec<_> = (1..=3)
            .map(|ledger| bookie.reader().read(ledger, 0, 100, usize::MAX))
            .collect();
        assert_eq!(before, after, "life {life}");
        let next = bookie.last_entry(1).unwrap().0 + 1;
        assert_eq!(next, 14);
        drop(bookie);
        disk.restart(&mut SimDice::new(life));
        bookie = open(&disk);
        // Files that went without a sync of their directory may be back; whoever knows forgets again.
        let back: Vec<i64> = bookie.ledgers();
        back.into_iter()
            .filter(|ledger| *ledger >= 1000)
            .for_each(|ledger| bookie.forget(ledger));
        bookie.rewrite_now();
        let now = bytes_on(&disk);
        assert!(now <= left + SEGMENT_BYTES as usize, "{now} after {left}");
    }
}

#[test]
fn a_segment_with_a_damaged_entry_is_left_alone() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    fill(&mut bookie, 2, 0..60);
    let first = format!("segments/{}", segments(&disk)[0]);
    disk.flip(&first, 4096 + 200, 1);
    bookie.forget(2);
    bookie.rewrite_now();
    let said = bookie.reader().read(1, 0, 2, usize::MAX);
    assert!(
        matches!(said, Err(LedgerError::Corrupt(1, 0, _))),
        "{said:?}"
    );
    assert_eq!(
        bookie.reader().read(1, 1, 2, usize::MAX),
        Ok(vec![entry(1, 1), entry(1, 2)])
    );
}

/// Removals are not synced, so any of the old segments may be back after a power cut, also one from the middle.
#[test]
fn an_old_segment_that_is_back_hides_nothing_of_what_was_put_together() {
    for back in 0..4 {
        let disk = SimDisk::new();
        let mut bookie = open(&disk);
        // Ledger 1 has a few entries in each of many segments; ledger 2 fills them.
        for number in 0..120 {
            append(&mut bookie, 2, number);
            if number % 10 == 0 {
                append(&mut bookie, 1, number / 10);
            }
            assert!(bookie.commit().iter().all(|done| done.result.is_ok()));
        }
        let old = format!("segments/{}", segments(&disk)[back]);
        let bytes = disk.bytes_of(&old).unwrap();
        let all = bookie.reader().read(1, 0, 100, usize::MAX).unwrap();
        assert_eq!(all.len(), 12);
        bookie.forget(2);
        bookie.rewrite_now();
        drop(bookie);
        disk.kill();
        let file = disk.open(&old, OpenMode::CreateOrOpen).unwrap();
        file.write_at(&[&bytes], 0).unwrap();
        let bookie = open(&disk);
        let found = bookie.reader().read(1, 0, 100, usize::MAX);
        assert_eq!(found, Ok(all), "segment {back} is back");
    }
}

#[test]
fn what_many_short_lives_leave_behind_is_put_together() {
    let disk = SimDisk::new();
    for life in 0..30 {
        let mut bookie = open(&disk);
        fill(&mut bookie, 1, life..life + 1);
        bookie.close().unwrap();
        bookie.rewrite_now();
    }
    let closed = |name: &String| name.ends_with(".seg");
    let left = segments(&disk).iter().filter(|name| closed(name)).count();
    assert!(left <= 10, "{left} segments for 30 entries");
    let found = open(&disk).reader().read(1, 0, 100, usize::MAX).unwrap();
    assert_eq!(found.len(), 30);
}

#[test]
fn what_lies_in_pieces_is_announced_before_it_is_read() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..20);
    // Ledger 2 has an entry in every few, in more than one segment.
    for number in 0..120 {
        append(&mut bookie, 3, number);
        if number % 30 == 0 {
            append(&mut bookie, 2, number / 30);
        }
        assert!(bookie.commit().iter().all(|done| done.result.is_ok()));
    }
    let reader = bookie.reader();
    assert_eq!(reader.read(1, 0, 19, usize::MAX).unwrap().len(), 20);
    assert_eq!(disk.reads_announced(), 0, "one piece is read at once");
    assert_eq!(reader.read(2, 0, 3, usize::MAX).unwrap().len(), 4);
    // Each entry, and the list of places in the footer of its segment.
    let announced = disk.reads_announced();
    assert!((4..=8).contains(&announced), "{announced} parts");
}

/// Two ledgers that stay, one of 90 entries and one of 60, between others that go, in segments of four times the usual size.
fn of_larger_times() -> SimDisk {
    let disk = SimDisk::new();
    let mut bookie = open_with(&disk, 4 * SEGMENT_BYTES);
    for number in 0..150 {
        append(&mut bookie, if number < 90 { 1 } else { 2 }, number % 90);
        fill(&mut bookie, 1000, 3 * number..3 * number + 3);
    }
    bookie.close().unwrap();
    disk
}

#[test]
fn segments_of_larger_times_give_their_space_back_in_parts() {
    let disk = of_larger_times();
    let before = bytes_on(&disk);
    let mut bookie = open(&disk);
    bookie.forget(1000);
    bookie.rewrite_now();
    let left = bytes_on(&disk);
    // Segments that are so small are a quarter header.
    let expected = 2 * 150 * 370 + 2 * SEGMENT_BYTES as usize;
    assert!(left < expected, "{left} of {before} bytes");
    for life in 0..2 {
        for (ledger, count) in [(1, 90), (2, 60)] {
            let found = bookie.reader().read(ledger, 0, 200, usize::MAX).unwrap();
            let all: Vec<Entry> = (0..count).map(|number| entry(ledger, number)).collect();
            assert_eq!(found, all, "life {life}");
        }
        drop(bookie);
        disk.restart(&mut SimDice::new(life));
        bookie = open(&disk);
    }
}

/// The power goes between two parts: some of a run is in two places, and some only in the old one.
#[test]
fn parts_that_were_taken_over_fit_to_what_was_not() {
    for parts in 0..6 {
        let disk = of_larger_times();
        let mut bookie = open(&disk);
        bookie.forget(1000);
        for _ in 0..parts {
            if let Some(work) = bookie.rewriting() {
                let mut done = work.run(&mut |_| true);
                while !bookie.take_over(&mut done, 1) {}
            }
        }
        drop(bookie);
        disk.restart(&mut SimDice::new(parts));
        let bookie = open(&disk);
        for (ledger, count) in [(1, 90), (2, 60)] {
            let found = bookie.reader().read(ledger, 0, 200, usize::MAX).unwrap();
            let all: Vec<Entry> = (0..count).map(|number| entry(ledger, number)).collect();
            assert_eq!(found, all, "after {parts} parts");
        }
    }
}

#[test]
fn an_entry_too_large_for_segments_of_today_stays_where_it_is() {
    let disk = SimDisk::new();
    let mut bookie = open_with(&disk, 8 * SEGMENT_BYTES);
    let large = Bytes::from(vec![7; SEGMENT_BYTES as usize + 1]);
    bookie.append(1, 0, -1, large.len() as u64, large.clone());
    fill(&mut bookie, 1000, 0..200);
    bookie.close().unwrap();
    drop(bookie);
    let mut bookie = open(&disk);
    bookie.forget(1000);
    bookie.rewrite_now();
    let found = bookie.reader().read(1, 0, 0, usize::MAX).unwrap();
    assert_eq!(
        found,
        vec![Entry {
            entry: 0,
            body: large
        }]
    );
}

/// What was put together is taken over ledger by ledger, and all that came first is forgotten before the next.
#[test]
fn a_segment_taken_over_in_steps_is_given_back_when_nobody_needs_it() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    for number in 0..200 {
        append(&mut bookie, 1000, number);
        if number % 50 == 0 {
            append(&mut bookie, 1 + number / 50, 0);
        }
        bookie.commit();
    }
    bookie.forget(1000);
    let mut done = bookie.rewriting().unwrap().run(&mut |_| true);
    let mut ledger = 0;
    loop {
        let is_done = bookie.take_over(&mut done, 1);
        ledger += 1;
        bookie.forget(ledger);
        if is_done {
            break;
        }
    }
    assert_eq!(bookie.ledgers(), Vec::<i64>::new());
    drop(done);
    bookie.tidy();
    let closed = segments(&disk)
        .into_iter()
        .filter(|name| name.ends_with(".seg"));
    assert_eq!(
        closed.count(),
        1,
        "only the one that is written: {:?}",
        segments(&disk)
    );
}

/// Ledger 1000 has most entries in all segments, and ledger 1 a few.
fn with_few_to_keep(disk: &SimDisk) -> Bookie {
    let mut bookie = open(disk);
    for number in 0..200 {
        fill(&mut bookie, 1000, number..number + 1);
        if number % 10 == 9 {
            fill(&mut bookie, 1, number / 10..number / 10 + 1);
        }
    }
    bookie
}

#[test]
fn a_rewriting_that_found_no_room_is_tried_again_when_it_is_asked_for() {
    for kind in [OpKind::Create, OpKind::Write] {
        let disk = SimDisk::new();
        let mut bookie = with_few_to_keep(&disk);
        let full = bytes_on(&disk);
        disk.inject(Box::new(move |operation| {
            let is_new = operation.kind == kind && operation.path.ends_with(".survivors");
            is_new.then(|| io::ErrorKind::StorageFull.into())
        }));
        bookie.forget(1000);
        bookie.rewrite_now();
        disk.heal();
        bookie.rewrite_now();
        assert!(bytes_on(&disk) * 2 > full, "not at once");
        assert!(bookie.has_unfinished());
        bookie.finish();
        bookie.rewrite_now();
        assert!(bytes_on(&disk) * 2 < full);
        assert!(!bookie.has_unfinished());
    }
}

/// Somebody took away the right to read it, say. That is no reason to keep the dead of all others.
#[test]
fn one_segment_that_can_never_be_opened_keeps_its_own_space_only() {
    let disk = SimDisk::new();
    let mut bookie = with_few_to_keep(&disk);
    bookie.close().unwrap();
    disk.kill();
    let mut bookie = open(&disk);
    let full = bytes_on(&disk);
    disk.inject(Box::new(|operation| {
        let is_locked = operation.kind == OpKind::Open && operation.path.ends_with("0001.seg");
        is_locked.then(|| io::ErrorKind::PermissionDenied.into())
    }));
    bookie.forget(1000);
    bookie.rewrite_now();
    assert!(bytes_on(&disk) * 2 < full);
    assert!(bookie.has_unfinished(), "it is tried again");
    disk.heal();
    let before = bytes_on(&disk);
    bookie.finish();
    bookie.rewrite_now();
    assert!(bytes_on(&disk) < before);
    assert!(!bookie.has_unfinished());
    let all = bookie.reader().read(1, 0, 19, usize::MAX);
    assert_eq!(all.unwrap().len(), 20);
}

/// A crowd of connections may have all the files for a while.
#[test]
fn a_segment_that_cannot_be_opened_is_read_and_written_again_later() {
    let disk = SimDisk::new();
    let mut bookie = with_few_to_keep(&disk);
    bookie.close().unwrap();
    disk.kill();
    let mut bookie = open(&disk);
    let full = bytes_on(&disk);
    bookie.forget(1000);
    let work = bookie.rewriting().unwrap();
    disk.limit_open_files(Some(0));
    let refused = bookie.reader().read(1, 0, 19, usize::MAX);
    assert!(matches!(refused, Err(LedgerError::Io(_))), "{refused:?}");
    assert!(matches!(bookie.last_entry(1), Err(LedgerError::Io(_))));
    let mut done = work.run(&mut |_| true);
    assert!(bookie.take_over(&mut done, usize::MAX));
    assert!(bookie.has_unfinished());
    disk.limit_open_files(None);
    bookie.finish();
    bookie.rewrite_now();
    assert!(bytes_on(&disk) * 2 < full);
    assert_eq!(
        bookie.reader().read(1, 0, 19, usize::MAX).unwrap().len(),
        20
    );
}

/// Ledgers took turns in the old segments. In the new one each lies together, and is read without the others.
#[test]
fn what_is_left_is_written_ledger_by_ledger() {
    let disk = SimDisk::new();
    let mut bookie = open_with(&disk, 64 * SEGMENT_BYTES);
    for number in 0..50 {
        for ledger in [3, 1, 2, 1000, 1001, 1002, 1003, 1004, 1005] {
            append(&mut bookie, ledger, number);
        }
        bookie.commit();
    }
    bookie.close().unwrap();
    drop(bookie);
    let mut bookie = open_with(&disk, 64 * SEGMENT_BYTES);
    let cost = |bookie: &Bookie| {
        let before = disk.bytes_read();
        let found = bookie.reader().read(1, 0, 49, usize::MAX).unwrap();
        assert_eq!(found.len(), 50);
        disk.bytes_read() - before
    };
    let apart = cost(&bookie);
    (1000..1006).for_each(|ledger| bookie.forget(ledger));
    bookie.rewrite_now();
    let together = cost(&bookie);
    let own = length(1, 49);
    assert!(
        together < own * 3 / 2 && together * 3 < apart,
        "{apart} bytes, then {together}, for {own}"
    );
}
