//! Golden bytes of the storage formats. Data written by a released version must stay readable.

use hulse_events::log::CursorRecord;
use hulse_model::{AckSet, Position};

use crate::{Cursor, EntryRanges};

fn at(ledger: i64, entry: i64) -> Position {
    Position::new(ledger, entry)
}

#[rustfmt::skip]
const SNAPSHOT: &[u8] = &[
    0x01,                                   // snapshot, version 1
    0,                                      // sequence 0
    6, 1,                                   // mark-delete 3:-1
    1,                                      // ledgers
    10, 2,                                  //   ledger 5, two parts
    4, 1,                                   //     from 2: 2..=3
    0x9c, 0x01, 0,                          //     78 further: 82
    1,                                      // batches
    6, 4, 1, 5, 0, 0, 0, 0, 0, 0, 0,        //   3:2, one word: 0 and 2 remain
    1,                                      // properties
    1, b'a', 13,                            //   a = -7
    1,                                      // text properties
    1, b'b', 2, 0xc3, 0xa9,                 //   b = é
];

#[rustfmt::skip]
const DELTA: &[u8] = &[
    0x81,                                   // delta, version 1
    1,                                      // sequence 1
    1, 6, 2,                                // mark-delete 3:1
    1,                                      // ledgers
    10, 1,                                  //   ledger 5, one part
    1, 3, 0x51, 0x55, 0x55, 0x55, 0x55, 0x55, 0x55, 0x55, //  three words from entry 0: even ids except 2 and 82
          0x55, 0x55, 0x51, 0x55, 0x55, 0x55, 0x55, 0x55,
          0x55, 0x55, 0x55, 0x55, 0x55, 0x55, 0x55, 0x55,
    1,                                      // batches
    6, 4, 1, 4, 0, 0, 0, 0, 0, 0, 0,        //   3:2, one word: 2 remains
    1,                                      // properties
    1, b'a', 0,                             //   a is removed
    1,                                      // text properties
    1, b'b', 1, 1, b'x',                    //   b = x
];

fn cursor(ranges: &EntryRanges) -> Cursor {
    let mut cursor = Cursor::at(at(3, -1));
    for entry in [2, 3, 82] {
        assert!(cursor.ack(ranges, at(5, entry), None, None).is_ok());
    }
    assert!(
        cursor
            .ack(ranges, at(3, 2), Some(&AckSet::from_wire(&[5])), Some(3))
            .is_ok()
    );
    cursor.set_property("a", Some(-7));
    cursor.set_string_property("b", Some("é".to_owned()));
    cursor
}

#[test]
fn snapshot_matches_golden_bytes() {
    let ranges = EntryRanges::new(vec![(3, 9), (5, 199)]);
    let written = cursor(&ranges);
    assert_eq!(written.snapshot_bytes(), SNAPSHOT);
    let read = Cursor::restore(SNAPSHOT, &[]);
    assert_eq!(read.as_ref().map(Cursor::state), Ok(written.state()));
}

#[test]
fn delta_matches_golden_bytes() {
    let ranges = EntryRanges::new(vec![(3, 9), (5, 199)]);
    let Ok(mut written) = Cursor::restore(SNAPSHOT, &[]) else {
        panic!("the snapshot should decode")
    };
    assert!(
        written
            .ack_cumulative(&ranges, at(3, 1), None, None)
            .is_ok()
    );
    for entry in (0..192).step_by(2) {
        assert!(written.ack(&ranges, at(5, entry), None, None).is_ok());
    }
    assert!(
        written
            .ack(&ranges, at(3, 2), Some(&AckSet::from_wire(&[4])), Some(3))
            .is_ok()
    );
    written.set_property("a", None);
    written.set_string_property("b", Some("x".to_owned()));
    match written.take_record(&ranges) {
        Some(CursorRecord::Delta(bytes)) => assert_eq!(bytes, DELTA),
        other => panic!("a delta was expected, not {other:?}"),
    }
    let read = Cursor::restore(SNAPSHOT, &[DELTA.into()]);
    assert_eq!(read.as_ref().map(Cursor::state), Ok(written.state()));
}

#[rustfmt::skip]
const SNAPSHOT_WITH_SPANS: &[u8] = &[
    0x02,                                   // snapshot, version 2
    1,                                      // sequence 1
    6, 1,                                   // mark-delete 3:-1
    2, 10, 16, 20, 22,                      // spans: 5 to 8, 10 to 11
    1,                                      // ledgers
    24, 1, 0, 0,                            //   ledger 12, one part: entry 0
    0, 0, 0,                                // no batches, no properties
];

#[test]
fn spans_exclude_unacked_ledgers_and_the_last_ledger() {
    let mut ranges = EntryRanges::new([3, 5, 7, 8, 9, 10, 11, 12].map(|ledger| (ledger, 0)).into());
    let mut written = Cursor::at(at(3, -1));
    for ledger in [5, 7, 8, 10, 11, 12] {
        assert!(written.ack(&ranges, at(ledger, 0), None, None).is_ok());
    }
    written.save_failed();
    let expected = CursorRecord::Reset(SNAPSHOT_WITH_SPANS.into());
    assert_eq!(written.take_record(&ranges), Some(expected));
    ranges.on_stored(at(12, 1));
    let mut read = Cursor::restore(SNAPSHOT_WITH_SPANS, &[]).unwrap();
    read.clamp(&ranges);
    let holes = read.holes(&ranges).map(|run| at(run.ledger, run.first));
    assert_eq!(Vec::from_iter(holes), [at(3, 0), at(9, 0), at(12, 1)]);
}
