//! Fuzz target: restoring a cursor from arbitrary bytes must not panic. A bounded test drives it.

use bytes::Bytes;
use hulse_model::{AckSet, Position};

use crate::cursor::Cursor;
use crate::entry_ranges::EntryRanges;

/// Splits the input into a snapshot and deltas (each with a two-byte length prefix), restores them
/// and exercises the resulting cursor.
pub fn fuzz_restore(data: &[u8]) {
    let mut pieces = pieces(data).into_iter();
    let snapshot = pieces.next().unwrap_or_default();
    let deltas: Vec<Bytes> = pieces.collect();
    let Ok(cursor) = Cursor::restore(&snapshot, &deltas) else {
        return;
    };
    assert_round_trip(&cursor);
    let ranges = EntryRanges::new(vec![(3, 9), (5, 4999), (8, 0)]);
    let mut cursor = cursor;
    cursor.clamp(&ranges);
    assert_round_trip(&cursor);
    assert_consistent(&cursor, &ranges);
    for position in [
        Position::new(5, 17),
        Position::new(3, 0),
        Position::EARLIEST,
        Position::LATEST,
    ] {
        let set = AckSet::from_wire(&[5]);
        let acked = cursor.ack(&ranges, position, Some(&set), Some(3));
        assert_eq!(acked.is_err(), position == Position::LATEST);
        assert_consistent(&cursor, &ranges);
    }
    let _ = cursor.ack_cumulative(&ranges, Position::new(5, 2000), None, None);
    assert_consistent(&cursor, &ranges);
    let _ = cursor.take_record(&ranges);
    assert!(!cursor.is_dirty());
}

fn pieces(mut data: &[u8]) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    while let [low, high, rest @ ..] = data {
        let size = usize::from(u16::from_le_bytes([*low, *high])).min(rest.len());
        let (piece, tail) = rest.split_at(size);
        pieces.push(Bytes::copy_from_slice(piece));
        data = tail;
    }
    pieces
}

fn assert_round_trip(cursor: &Cursor) {
    let bytes = cursor.snapshot_bytes();
    let again = Cursor::restore(&bytes, &[]);
    assert_eq!(again.as_ref().map(Cursor::state), Ok(cursor.state()));
}

/// Checks that the counts, holes and mark-delete position agree.
fn assert_consistent(cursor: &Cursor, ranges: &EntryRanges) {
    let open: u64 = cursor
        .holes(ranges)
        .map(|run| run.last.abs_diff(run.first) + 1)
        .sum();
    assert_eq!(open, cursor.backlog(ranges));
    let individually_acked: u64 = cursor
        .acked_runs()
        .map(|run| run.last.abs_diff(run.first) + 1)
        .sum();
    assert_eq!(individually_acked, cursor.individually_acked_count());
    let next = cursor.next_unacked(ranges, Position::EARLIEST);
    assert_eq!(next, ranges.next_valid(cursor.mark_delete()));
}

#[cfg(test)]
pub(crate) mod tests;
