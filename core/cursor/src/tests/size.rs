//! The cost of a million ack holes, measured in stored bytes and visited nodes rather than time.

use std::sync::LazyLock;

use hulse_events::log::CursorRecord;
use hulse_model::Position;

use crate::entry_set::steps;
use crate::{Cursor, EntryRanges};

const HOLES: i64 = 1_000_000;

fn at(entry: i64) -> Position {
    Position::new(7, entry)
}

fn acked(cursor: &mut Cursor, ranges: &EntryRanges, entry: i64) {
    assert!(cursor.ack(ranges, at(entry), None, None).is_ok());
}

/// Two million entries with every second one acknowledged.
static ALTERNATING_ACKS: LazyLock<(Cursor, EntryRanges)> = LazyLock::new(alternating_acks);

fn alternating_acks() -> (Cursor, EntryRanges) {
    let ranges = EntryRanges::new(vec![(7, 2 * HOLES - 1), (9, 99)]);
    let mut cursor = Cursor::at(at(-1));
    let steps =
        steps::count(|| (0..HOLES).for_each(|index| acked(&mut cursor, &ranges, index * 2 + 1)));
    assert!(steps < 40 * HOLES as u64, "{steps} nodes looked at");
    (cursor, ranges)
}

#[test]
fn a_million_holes_are_compact_and_fast_to_query() {
    let (mut cursor, ranges) = ALTERNATING_ACKS.clone();
    assert_eq!(cursor.individually_acked_count(), HOLES as u64);
    assert_eq!(cursor.backlog(&ranges), HOLES as u64 + 100);
    let stored = cursor.snapshot_bytes();
    assert!(stored.len() <= 1024 * 1024, "{} bytes", stored.len());
    for set in cursor.individually_acked.ledgers().values() {
        assert!(set.parts().count() <= 600, "{} nodes", set.parts().count());
    }
    let steps = steps::count(|| {
        for entry in (0..2 * HOLES).step_by(9973) {
            assert_eq!(cursor.is_acked(at(entry)), entry % 2 == 1);
            let next = cursor
                .next_unacked(&ranges, at(entry))
                .map(|position| position.entry);
            let expected = if entry % 2 == 0 { entry + 2 } else { entry + 1 };
            assert_eq!(next, Some(if expected < 2 * HOLES { expected } else { 0 }));
        }
        for entry in (10..2 * HOLES).step_by(9974) {
            acked(&mut cursor, &ranges, entry);
        }
    });
    assert!(steps < 201 * 20, "{steps} nodes looked at");
    let again = Cursor::restore(&stored, &[]);
    assert_eq!(
        again.map(|cursor| cursor.individually_acked_count()),
        Ok(HOLES as u64)
    );
}

#[test]
fn closing_a_million_holes_takes_linear_steps() {
    let (mut cursor, ranges) = ALTERNATING_ACKS.clone();
    let steps =
        steps::count(|| (0..HOLES).for_each(|index| acked(&mut cursor, &ranges, index * 2)));
    assert_eq!(cursor.mark_delete(), at(2 * HOLES - 1));
    assert!(steps < 40 * HOLES as u64, "{steps} nodes looked at");
    assert_eq!(cursor.individually_acked_count(), 0);
}

#[test]
fn late_ack_advances_mark_delete_in_few_steps() {
    let ranges = EntryRanges::new(vec![(7, 10 * HOLES)]);
    let mut cursor = Cursor::at(at(-1));
    for entry in 1..=100_000 {
        acked(&mut cursor, &ranges, entry);
    }
    let steps = steps::count(|| acked(&mut cursor, &ranges, 0));
    assert_eq!(cursor.mark_delete(), at(100_000));
    assert!(steps < 20, "{steps} nodes looked at");
}

#[test]
fn a_large_backlog_with_few_holes_is_tiny() {
    let ledgers: Vec<(i64, i64)> = (0..1000).map(|ledger| (ledger, 49_999)).collect();
    let ranges = EntryRanges::new(ledgers);
    let mut cursor = Cursor::at(Position::new(0, -1));
    for hole in 0..10 {
        let position = Position::new(hole * 97 + 5, 31_000);
        assert!(cursor.ack(&ranges, position, None, None).is_ok());
    }
    assert_eq!(cursor.backlog(&ranges), 50_000_000 - 10);
    let stored = cursor.snapshot_bytes().len();
    assert!(stored < 1024, "{stored} bytes");
}

#[test]
fn all_acked_but_ten_entries_is_small() {
    let ranges = EntryRanges::new(vec![(7, 49_999_999)]);
    let mut cursor = Cursor::at(at(-1));
    for hole in 0..10 {
        let first = hole * 5_000_000 + 1;
        cursor.individually_acked.insert(crate::Run {
            ledger: 7,
            first,
            last: first + 4_999_998,
        });
    }
    assert_eq!(cursor.backlog(&ranges), 10);
    let stored = cursor.snapshot_bytes().len();
    assert!(stored < 1024, "{stored} bytes");
}

/// Fifty million entries in ledgers of Pulsar's default size, with ids interleaved with those of
/// other topics.
#[test]
fn all_acked_but_a_few_holes_is_tiny_in_a_thousand_ledgers_too() {
    let id = |number: i64| 5_000_000 + number * 37;
    let ranges = EntryRanges::new((0..1000).map(|number| (id(number), 49_999)).collect());
    let mut cursor = Cursor::at(ranges.start());
    for number in 0..1000 {
        let (ledger, hole) = (id(number), i64::from(number % 100 == 0));
        for (first, last) in [(0, 30_999), (31_000 + hole, 49_999)] {
            cursor.individually_acked.insert(crate::Run {
                ledger,
                first,
                last,
            });
        }
    }
    cursor.clamp(&ranges);
    cursor.save_failed();
    let Some(CursorRecord::Reset(stored)) = cursor.take_record(&ranges) else {
        panic!("a snapshot is due");
    };
    println!("{} bytes", stored.len());
    assert!(stored.len() < 1000, "{} bytes", stored.len());
    let mut again = Cursor::restore(&stored, &[]).unwrap();
    again.clamp(&ranges);
    assert_eq!(
        (again.state(), again.backlog(&ranges)),
        (cursor.state(), 10)
    );
}

#[test]
fn bytes_written_are_proportional_to_acks() {
    let ranges = EntryRanges::new(vec![(7, 4 * HOLES)]);
    let mut cursor = Cursor::at(at(-1));
    let (mut deltas, mut snapshots, mut largest) = (0, 0, 0);
    for index in 0..20_000 {
        acked(&mut cursor, &ranges, index * 4 + 1);
        match cursor.take_record(&ranges) {
            Some(CursorRecord::Delta(bytes)) => {
                largest = largest.max(bytes.len());
                deltas += bytes.len();
            }
            Some(CursorRecord::Snapshot(bytes) | CursorRecord::Reset(bytes)) => {
                snapshots += bytes.len()
            }
            None => panic!("an ack should produce a record"),
        }
    }
    assert!(largest <= 20, "a delta of one ack has {largest} bytes");
    assert!(
        snapshots <= 2 * deltas,
        "{snapshots} bytes of snapshots for {deltas} of deltas"
    );
}
