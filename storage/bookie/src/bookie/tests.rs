use std::io;
use std::sync::Arc;

use bytes::Bytes;
use hulse_disk_log::LogSettings;
use hulse_io::{Disk, OpenMode, Rng};
use hulse_ledger_store::{Entry, LedgerError};
use hulse_sim_io::{DiskOp, OpKind, SimDisk, SimRng};

use crate::bookie::Bookie;
use crate::requests::{BookieReply, BookieRequest};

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
    let mut rng = SimRng::new((ledger * 1000 + entry) as u64);
    (0..300 + entry as usize % 5)
        .map(|_| rng.next_u64() as u8)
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
        disk.restart(&mut SimRng::new(1));
        bookie = open(&disk);
    }
}

#[test]
fn one_step_syncs_once_and_replies_to_all() {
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
            op_id: 5,
            ledger: 1,
            is_new: false,
        },
    );
    let replies = bookie.step(requests);
    assert_eq!(disk.operations() - before, 2, "one write and one sync");
    assert_eq!(replies.len(), 11);
    let last = BookieReply::LastEntry {
        op_id: 5,
        ledger: 1,
        result: Ok((10, length(1, 10))),
    };
    assert_eq!(
        replies[10], last,
        "LastEntry observes the appends of its batch"
    );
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
    assert_eq!(bookie.recovery_report().scanned, 0);
    let headers = 4096 * segments(&disk).len() as u64;
    assert!(read < headers + 200 * 8 + 2000, "{read} bytes");
}

#[test]
fn deleted_ledgers_free_segments_and_stale_records_are_ignored() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    for ledger in 1..60 {
        fill(&mut bookie, ledger, 0..40);
        bookie.delete_ledger(ledger - 1);
        assert!(segments(&disk).len() < 8, "{:?}", segments(&disk));
    }
    for seed in 0..20 {
        disk.restart(&mut SimRng::new(seed));
        let bookie = open(&disk);
        assert_eq!(bookie.recovery_report().damaged, 0);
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
    bookie.delete_ledger(1);
    assert_eq!(
        reader.read(1, 0, 5, 1000),
        Err(LedgerError::NoSuchLedger(1))
    );
    fill(&mut bookie, 3, 0..80);
    let all = reader.read(2, 0, 39, usize::MAX).unwrap();
    assert_eq!(all.len(), 40);
}

#[test]
fn appends_resume_after_a_full_disk() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..10);
    disk.limit_bytes(Some(u64::from(SEGMENT_BYTES) + 100));
    let mut next = 10;
    let rejected = loop {
        append(&mut bookie, 1, next);
        append(&mut bookie, 1, next + 1);
        let replies = bookie.commit();
        match &replies[..] {
            [first, second] if first.result.is_ok() && second.result.is_ok() => next += 2,
            [first, second] => {
                next += i64::from(first.result.is_ok());
                break second.result.clone();
            }
            other => panic!("{other:?}"),
        }
    };
    assert!(
        matches!(rejected, Err(LedgerError::Full(_))),
        "{rejected:?}"
    );
    assert_eq!(bookie.poison_reason(), None);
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
fn failed_write_or_sync_poisons_the_segment_without_data_loss() {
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
        let contents = disk.bytes_of(&poisoned);
        fill(&mut bookie, 1, 4..6);
        if restarts {
            disk.kill();
            bookie = open(&disk);
        }
        assert_eq!(
            disk.bytes_of(&poisoned),
            contents,
            "nothing more is written to it"
        );
        bookie.compact_now();
        assert_eq!(disk.bytes_of(&poisoned), None);
        assert_eq!(bookie.spares().ready(), 0, "its file is not recycled");

        disk.kill();
        let all = open(&disk).reader().read(1, 0, 9, usize::MAX).unwrap();
        assert_eq!(all, Vec::from_iter((0..6).map(|at| entry(1, at))));
        assert!(segments(&disk).iter().all(|name| name.ends_with(".seg")));
    }
}

#[test]
fn poisoned_segment_is_compacted_despite_a_damaged_entry() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    let poisoned = format!("segments/{}", segments(&disk)[0]);
    let (bytes, second) = (disk.bytes_of(&poisoned).unwrap(), body(1, 1));
    let at = bytes.windows(second.len()).position(|some| some == second);
    disk.flip_bits(&poisoned, at.unwrap() as u64, 1);
    fail_once(&disk, OpKind::Sync);
    fill(&mut bookie, 1, 3..4);
    bookie.compact_now();
    disk.make_unreadable(&poisoned, 0..u64::from(SEGMENT_BYTES));
    let read = |at| bookie.reader().read(1, at, at, usize::MAX).ok();
    assert_eq!(read(1), None);
    for at in [0, 2, 3] {
        assert_eq!(read(at), Some(vec![entry(1, at)]));
    }
}

/// Some file systems only detect a full disk during a sync.
#[test]
fn appends_resume_after_a_failed_sync_on_a_full_disk() {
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
fn repeated_sync_failure_stops_writes_but_not_reads() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    disk.inject(Box::new(|op: &DiskOp| {
        (op.kind == OpKind::Sync).then(|| io::Error::other("the cable fell out"))
    }));
    append(&mut bookie, 1, 3);
    assert!(matches!(bookie.commit()[0].result, Err(LedgerError::Io(_))));
    disk.clear_faults();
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
fn an_entry_beyond_the_byte_limit_is_not_read_from_the_disk() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..10);
    let read = |last, bytes_max| {
        let before = disk.bytes_read();
        let found = bookie.reader().read(1, 0, last, bytes_max).unwrap();
        (found.len(), disk.bytes_read() - before)
    };
    assert_eq!(read(9, 450), read(0, usize::MAX));
    assert_eq!(read(9, 750), read(1, usize::MAX));
}

#[test]
fn read_error_affects_only_its_entry() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..10);
    let mut left = 2;
    disk.inject(Box::new(move |op: &DiskOp| {
        let hits = op.kind == OpKind::Read && left > 0;
        left -= i32::from(hits);
        hits.then(|| io::Error::other("bad sector"))
    }));
    let rejected = bookie.reader().read(1, 0, 9, usize::MAX);
    assert!(matches!(rejected, Err(LedgerError::Io(_))), "{rejected:?}");
    assert_eq!(bookie.reader().read(1, 0, 9, usize::MAX).unwrap().len(), 10);
}

/// Recovery seals a ledger at its last known entry, so any later entries would be lost permanently.
#[test]
fn the_end_of_a_ledger_is_not_guessed_while_part_of_a_segment_cannot_be_read() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    // Ledger 1 ends in the second segment, ledger 2 is entirely inside it, and ledger 3 continues
    // after it.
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
        let result = bookie.last_entry(ledger);
        assert!(matches!(result, Err(LedgerError::Io(_))), "{result:?}");
    }
    assert_eq!(bookie.last_entry(3), Ok((79, length(3, 79))));
    // The end of a ledger created since startup is always known.
    let mut last = |ledger, is_new| {
        let op_id = 1;
        let request = BookieRequest::LastEntry {
            op_id,
            ledger,
            is_new,
        };
        match bookie.step(vec![request]).remove(0) {
            BookieReply::LastEntry { result, .. } => result,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(last(4, true), Ok((-1, 0)));
    assert!(last(4, false).is_err());
    disk.clear_faults();
    disk.kill();
    let bookie = open(&disk);
    for (ledger, end) in [(1, 49), (2, 4), (3, 79)] {
        assert_eq!(bookie.last_entry(ledger), Ok((end, length(ledger, end))));
    }
}

/// The newest segment has no footer, so the contents after a bad sector at its end are unknown.
#[test]
fn unreadable_tail_blocks_ledgers_that_may_end_in_it() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..5);
    fill(&mut bookie, 2, 0..5);
    drop(bookie);
    disk.kill();
    let newest = format!("segments/{}", segments(&disk)[0]);
    // Each entry takes 360 bytes, so this is in the fourth of the second ledger.
    disk.make_unreadable(&newest, 4096 + 8 * 360 + 100..4096 + 8 * 360 + 101);
    let mut bookie = open(&disk);
    assert!(bookie.last_entry(1).is_err() && bookie.last_entry(2).is_err());
    let missing = bookie.reader().read(2, 4, 4, 1);
    assert!(matches!(missing, Err(LedgerError::Io(_))), "{missing:?}");
    fill(&mut bookie, 3, 0..5);
    drop(bookie);
    disk.clear_faults();
    disk.kill();
    let bookie = open(&disk);
    for ledger in 1..=3 {
        assert_eq!(bookie.last_entry(ledger), Ok((4, length(ledger, 4))));
        let found = bookie.reader().read(ledger, 0, 4, usize::MAX);
        assert_eq!(found.unwrap().len(), 5);
    }
}

/// One segment is unreadable at startup and readable again later.
#[test]
fn segment_unreadable_at_startup_is_kept_and_recovered_later() {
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
    let suffix = bad.clone();
    disk.inject(Box::new(move |op: &DiskOp| {
        let hits = op.kind == OpKind::Read && op.path.ends_with(&suffix);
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
    assert!(missing > 10, "{missing} entries were in the segment");
    // Appends still work, and neither deletion nor compaction removes the file.
    fill(&mut bookie, 9, 0..80);
    bookie.delete_ledger(2);
    bookie.compact_now();
    bookie.process_removals();
    assert!(segments(&disk).contains(&bad));
    drop(bookie);
    disk.clear_faults();
    disk.kill();
    let found = open(&disk).reader().read(1, 0, 79, usize::MAX);
    assert_eq!(found.unwrap().len(), 80, "the segment is readable again");
}

/// Corrupts synced records one byte at a time. Only the affected entry fails to read.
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
        base.flip_bits(&path, offset as u64, 0x20);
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
        base.flip_bits(&path, offset as u64, 0x20);
    }
}

/// Recovery after a kill reports corruption of provably synced data as damage, and loses nothing
/// else.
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
        disk.flip_bits(&path, offset, 0x01);
        let bookie = open(&disk);
        let mut good = 0;
        for (ledger, count) in [(1, 6), (2, 6), (3, 1)] {
            for number in 0..count {
                match bookie.reader().read(ledger, number, number, 1) {
                    Ok(found) => good += usize::from(found == [entry(ledger, number)]),
                    // A ledger's last entry cannot be detected if its record header is corrupt.
                    Err(LedgerError::NoSuchEntry(..)) => assert_eq!(number, count - 1),
                    Err(LedgerError::Corrupt(..)) => {}
                    Err(other) => panic!("{other}"),
                }
            }
        }
        assert!(good >= 12, "byte {offset}: {good} good");
    }
}

fn segment_file_bytes(disk: &SimDisk) -> usize {
    let names = segments(disk).into_iter();
    let closed = names.filter(|name| name.ends_with(".seg"));
    closed
        .filter_map(|name| disk.bytes_of(&format!("segments/{name}")))
        .map(|bytes| bytes.len())
        .sum()
}

#[test]
fn compaction_reclaims_space_and_preserves_entries() {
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
    let full = segment_file_bytes(&disk);
    all.iter()
        .filter(|ledger| **ledger >= 1000)
        .for_each(|ledger| bookie.delete_ledger(*ledger));
    let before: Vec<_> = (1..=3)
        .map(|ledger| bookie.reader().read(ledger, 0, 100, usize::MAX))
        .collect();
    bookie.compact_now();
    let left = segment_file_bytes(&disk);
    assert!(left * 3 < full, "{left} of {full} bytes are left");
    for restart in 0..3 {
        let after: Vec<_> = (1..=3)
            .map(|ledger| bookie.reader().read(ledger, 0, 100, usize::MAX))
            .collect();
        assert_eq!(before, after, "restart {restart}");
        let next = bookie.last_entry(1).unwrap().0 + 1;
        assert_eq!(next, 14);
        drop(bookie);
        disk.restart(&mut SimRng::new(restart));
        bookie = open(&disk);
        // Unsynced removals may be undone. Delete the ledgers again, as garbage collection would.
        let back: Vec<i64> = bookie.ledgers();
        back.into_iter()
            .filter(|ledger| *ledger >= 1000)
            .for_each(|ledger| bookie.delete_ledger(ledger));
        bookie.compact_now();
        let now = segment_file_bytes(&disk);
        assert!(now <= left + SEGMENT_BYTES as usize, "{now} after {left}");
    }
}

#[test]
fn damaged_segment_is_not_compacted() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..3);
    fill(&mut bookie, 2, 0..60);
    let first = format!("segments/{}", segments(&disk)[0]);
    disk.flip_bits(&first, 4096 + 200, 1);
    bookie.delete_ledger(2);
    bookie.compact_now();
    let result = bookie.reader().read(1, 0, 2, usize::MAX);
    assert!(
        matches!(result, Err(LedgerError::Corrupt(1, 0, _))),
        "{result:?}"
    );
    assert_eq!(
        bookie.reader().read(1, 1, 2, usize::MAX),
        Ok(vec![entry(1, 1), entry(1, 2)])
    );
}

/// Removals are not synced, so any of the old segments may be back after a power cut, also one from the middle.
#[test]
fn reappearing_source_segment_does_not_hide_compacted_entries() {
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
        bookie.delete_ledger(2);
        bookie.compact_now();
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
fn small_segments_from_restarts_are_merged() {
    let disk = SimDisk::new();
    for restart in 0..30 {
        let mut bookie = open(&disk);
        fill(&mut bookie, 1, restart..restart + 1);
        bookie.close().unwrap();
        bookie.compact_now();
    }
    let closed = |name: &String| name.ends_with(".seg");
    let left = segments(&disk).iter().filter(|name| closed(name)).count();
    assert!(left <= 10, "{left} segments for 30 entries");
    let found = open(&disk).reader().read(1, 0, 100, usize::MAX).unwrap();
    assert_eq!(found.len(), 30);
}

#[test]
fn scattered_entries_are_read_ahead() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    fill(&mut bookie, 1, 0..20);
    // Ledger 2 is spread thinly over several segments.
    for number in 0..120 {
        append(&mut bookie, 3, number);
        if number % 30 == 0 {
            append(&mut bookie, 2, number / 30);
        }
        assert!(bookie.commit().iter().all(|done| done.result.is_ok()));
    }
    let reader = bookie.reader();
    assert_eq!(reader.read(1, 0, 19, usize::MAX).unwrap().len(), 20);
    assert_eq!(
        disk.read_ahead_hints(),
        0,
        "a contiguous range needs no read-ahead"
    );
    assert_eq!(reader.read(2, 0, 3, usize::MAX).unwrap().len(), 4);
    // One hint per entry, plus one per location list in a footer.
    let hints = disk.read_ahead_hints();
    assert!((4..=8).contains(&hints), "{hints} hints");
}

/// Ledgers of 90 and 60 entries interleaved with one to be deleted, in segments of four times the
/// usual size.
fn disk_with_larger_segments() -> SimDisk {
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
fn oversized_segments_are_compacted_in_parts() {
    let disk = disk_with_larger_segments();
    let before = segment_file_bytes(&disk);
    let mut bookie = open(&disk);
    bookie.delete_ledger(1000);
    bookie.compact_now();
    let left = segment_file_bytes(&disk);
    // The header takes a quarter of such a small segment.
    let expected = 2 * 150 * 370 + 2 * SEGMENT_BYTES as usize;
    assert!(left < expected, "{left} of {before} bytes");
    for restart in 0..2 {
        for (ledger, count) in [(1, 90), (2, 60)] {
            let found = bookie.reader().read(ledger, 0, 200, usize::MAX).unwrap();
            let all: Vec<Entry> = (0..count).map(|number| entry(ledger, number)).collect();
            assert_eq!(found, all, "restart {restart}");
        }
        drop(bookie);
        disk.restart(&mut SimRng::new(restart));
        bookie = open(&disk);
    }
}

/// Power is cut between two passes: part of a run is in both segments, and the rest only in the old
/// one.
#[test]
fn partial_compaction_survives_a_power_cut() {
    for parts in 0..6 {
        let disk = disk_with_larger_segments();
        let mut bookie = open(&disk);
        bookie.delete_ledger(1000);
        for _ in 0..parts {
            if let Some(work) = bookie.start_compaction() {
                let mut done = work.run(&mut |_| true);
                while !bookie.apply_compaction(&mut done, 1) {}
            }
        }
        drop(bookie);
        disk.restart(&mut SimRng::new(parts));
        let bookie = open(&disk);
        for (ledger, count) in [(1, 90), (2, 60)] {
            let found = bookie.reader().read(ledger, 0, 200, usize::MAX).unwrap();
            let all: Vec<Entry> = (0..count).map(|number| entry(ledger, number)).collect();
            assert_eq!(found, all, "after {parts} parts");
        }
    }
}

#[test]
fn entry_larger_than_the_segment_size_is_not_moved() {
    let disk = SimDisk::new();
    let mut bookie = open_with(&disk, 8 * SEGMENT_BYTES);
    let large = Bytes::from(vec![7; SEGMENT_BYTES as usize + 1]);
    bookie.append(1, 0, -1, large.len() as u64, large.clone());
    fill(&mut bookie, 1000, 0..200);
    bookie.close().unwrap();
    drop(bookie);
    let mut bookie = open(&disk);
    bookie.delete_ledger(1000);
    bookie.compact_now();
    let found = bookie.reader().read(1, 0, 0, usize::MAX).unwrap();
    assert_eq!(
        found,
        vec![Entry {
            entry: 0,
            body: large
        }]
    );
}

/// The compaction is applied one ledger at a time, and each ledger is deleted before the next is
/// applied.
#[test]
fn incrementally_applied_segment_is_removed_when_unused() {
    let disk = SimDisk::new();
    let mut bookie = open(&disk);
    for number in 0..200 {
        append(&mut bookie, 1000, number);
        if number % 50 == 0 {
            append(&mut bookie, 1 + number / 50, 0);
        }
        bookie.commit();
    }
    bookie.delete_ledger(1000);
    let mut done = bookie.start_compaction().unwrap().run(&mut |_| true);
    let mut ledger = 0;
    loop {
        let is_done = bookie.apply_compaction(&mut done, 1);
        ledger += 1;
        bookie.delete_ledger(ledger);
        if is_done {
            break;
        }
    }
    assert_eq!(bookie.ledgers(), Vec::<i64>::new());
    drop(done);
    bookie.process_removals();
    let closed = segments(&disk)
        .into_iter()
        .filter(|name| name.ends_with(".seg"));
    assert_eq!(
        closed.count(),
        1,
        "only the active segment remains: {:?}",
        segments(&disk)
    );
}

/// Ledger 1000 has most entries in all segments, and ledger 1 a few.
fn mostly_one_ledger(disk: &SimDisk) -> Bookie {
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
fn compaction_on_a_full_disk_is_retried_on_request() {
    for kind in [OpKind::Create, OpKind::Write] {
        let disk = SimDisk::new();
        let mut bookie = mostly_one_ledger(&disk);
        let full = segment_file_bytes(&disk);
        disk.inject(Box::new(move |operation| {
            let is_new = operation.kind == kind && operation.path.ends_with(".survivors");
            is_new.then(|| io::ErrorKind::StorageFull.into())
        }));
        bookie.delete_ledger(1000);
        bookie.compact_now();
        disk.clear_faults();
        bookie.compact_now();
        assert!(
            segment_file_bytes(&disk) * 2 > full,
            "not retried immediately"
        );
        assert!(bookie.has_pending_cleanup());
        bookie.retry_cleanup();
        bookie.compact_now();
        assert!(segment_file_bytes(&disk) * 2 < full);
        assert!(!bookie.has_pending_cleanup());
    }
}

/// For example, read permission was revoked. The other segments must still be compacted.
#[test]
fn unopenable_segment_does_not_block_compaction() {
    let disk = SimDisk::new();
    let mut bookie = mostly_one_ledger(&disk);
    bookie.close().unwrap();
    disk.kill();
    let mut bookie = open(&disk);
    let full = segment_file_bytes(&disk);
    disk.inject(Box::new(|operation| {
        let is_locked = operation.kind == OpKind::Open && operation.path.ends_with("0001.seg");
        is_locked.then(|| io::ErrorKind::PermissionDenied.into())
    }));
    bookie.delete_ledger(1000);
    bookie.compact_now();
    assert!(segment_file_bytes(&disk) * 2 < full);
    assert!(bookie.has_pending_cleanup(), "it is tried again");
    disk.clear_faults();
    let before = segment_file_bytes(&disk);
    bookie.retry_cleanup();
    bookie.compact_now();
    assert!(segment_file_bytes(&disk) < before);
    assert!(!bookie.has_pending_cleanup());
    let all = bookie.reader().read(1, 0, 19, usize::MAX);
    assert_eq!(all.unwrap().len(), 20);
}

/// Connections may temporarily exhaust the file descriptors.
#[test]
fn segment_is_read_and_compacted_after_an_open_failure() {
    let disk = SimDisk::new();
    let mut bookie = mostly_one_ledger(&disk);
    bookie.close().unwrap();
    disk.kill();
    let mut bookie = open(&disk);
    let full = segment_file_bytes(&disk);
    bookie.delete_ledger(1000);
    let work = bookie.start_compaction().unwrap();
    disk.limit_open_files(Some(0));
    let rejected = bookie.reader().read(1, 0, 19, usize::MAX);
    assert!(matches!(rejected, Err(LedgerError::Io(_))), "{rejected:?}");
    assert!(matches!(bookie.last_entry(1), Err(LedgerError::Io(_))));
    let mut done = work.run(&mut |_| true);
    assert!(bookie.apply_compaction(&mut done, usize::MAX));
    assert!(bookie.has_pending_cleanup());
    disk.limit_open_files(None);
    bookie.retry_cleanup();
    bookie.compact_now();
    assert!(segment_file_bytes(&disk) * 2 < full);
    assert_eq!(
        bookie.reader().read(1, 0, 19, usize::MAX).unwrap().len(),
        20
    );
}

/// Interleaved ledgers become contiguous, so reading one no longer reads the others.
#[test]
fn compaction_sorts_entries_by_ledger() {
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
    (1000..1006).for_each(|ledger| bookie.delete_ledger(ledger));
    bookie.compact_now();
    let together = cost(&bookie);
    let own = length(1, 49);
    assert!(
        together < own * 3 / 2 && together * 3 < apart,
        "{apart} bytes, then {together}, for {own}"
    );
}
