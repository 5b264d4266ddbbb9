use std::collections::BTreeMap;

use bytes::Bytes;
use hulse_events::log::CursorRecord;
use hulse_model::{AckSet, Position};

use crate::fuzz::tests::saved;
use crate::persistence::DELTAS_BYTES_MIN;
use crate::{Cursor, CursorError, EntryRanges};

fn at(ledger: i64, entry: i64) -> Position {
    Position::new(ledger, entry)
}

fn ranges() -> EntryRanges {
    EntryRanges::new(vec![(3, 9), (5, 49_999)])
}

fn ack(cursor: &mut Cursor, position: Position) {
    assert!(cursor.ack(&ranges(), position, None, None).is_ok());
}

fn delta(cursor: &mut Cursor) -> Bytes {
    match cursor.take_record(&ranges()) {
        Some(CursorRecord::Delta(bytes)) => bytes,
        other => panic!("a delta was expected, not {other:?}"),
    }
}

fn snapshot(cursor: &mut Cursor) -> Bytes {
    match cursor.take_record(&ranges()) {
        Some(CursorRecord::Reset(bytes)) => bytes,
        other => panic!("expected a full state replacement, got {other:?}"),
    }
}

#[test]
fn only_changes_make_the_cursor_dirty() {
    let mut cursor = Cursor::at(at(3, -1));
    assert!(!cursor.is_dirty());
    assert_eq!(cursor.take_record(&ranges()), None);
    ack(&mut cursor, at(3, 4));
    assert!(cursor.is_dirty());
    delta(&mut cursor);
    assert!(!cursor.is_dirty());
    ack(&mut cursor, at(3, 4));
    cursor.set_property("a", None);
    assert!(!cursor.is_dirty());
    cursor.set_property("a", Some(1));
    delta(&mut cursor);
    cursor.set_property("a", Some(1));
    assert!(!cursor.is_dirty());
}

#[test]
fn a_cursor_that_is_not_durable_has_nothing_to_save() {
    let mut cursor = Cursor::non_durable(at(3, -1));
    ack(&mut cursor, at(3, 0));
    ack(&mut cursor, at(3, 4));
    let _ = cursor.ack(&ranges(), at(3, 6), Some(&AckSet::from_wire(&[1])), Some(2));
    let _ = cursor.ack_cumulative(&ranges(), at(3, 5), None, None);
    cursor.set_property("a", Some(1));
    cursor.set_string_property("b", Some("c".to_owned()));
    cursor.reset(at(3, -1));
    cursor.save_failed();
    assert!(!cursor.is_dirty());
    assert_eq!(cursor.take_record(&ranges()), None);
}

#[test]
fn deltas_are_idempotent_and_order_independent() {
    let (first, deltas) = saved();
    let straight = Cursor::restore(&first, &deltas);
    let reversed: Vec<Bytes> = deltas.iter().rev().chain(&deltas).cloned().collect();
    let again = Cursor::restore(&first, &reversed);
    match (straight, again) {
        (Ok(straight), Ok(again)) => assert_eq!(straight.state(), again.state()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_delta_that_the_snapshot_contains_changes_nothing() {
    let mut cursor = Cursor::at(at(3, -1));
    cursor.set_property("a", Some(1));
    ack(&mut cursor, at(5, 7));
    let old = delta(&mut cursor);
    cursor.set_property("a", Some(2));
    cursor.reset(at(3, 3));
    let newer = snapshot(&mut cursor);
    let restored = Cursor::restore(&newer, &[old]);
    assert_eq!(restored.as_ref().map(Cursor::state), Ok(cursor.state()));
}

#[test]
fn after_a_failed_save_and_after_a_seek_the_record_is_a_snapshot() {
    let mut cursor = Cursor::at(at(3, -1));
    ack(&mut cursor, at(5, 7));
    delta(&mut cursor);
    cursor.save_failed();
    assert!(cursor.is_dirty());
    let whole = snapshot(&mut cursor);
    let restored = Cursor::restore(&whole, &[]);
    assert_eq!(restored.as_ref().map(Cursor::state), Ok(cursor.state()));
    ack(&mut cursor, at(5, 9));
    delta(&mut cursor);
    cursor.reset(at(3, 2));
    snapshot(&mut cursor);
}

#[test]
fn snapshot_replaces_deltas_that_outgrow_it() {
    let mut cursor = Cursor::at(at(3, -1));
    let (mut since, mut snapshots, mut size) = (0, 0, 0);
    for entry in (1..40_000).step_by(3) {
        ack(&mut cursor, at(5, entry));
        match cursor.take_record(&ranges()) {
            Some(CursorRecord::Delta(bytes)) => {
                since += bytes.len();
                assert!(
                    since <= DELTAS_BYTES_MIN.max(size),
                    "{since} bytes of deltas"
                );
            }
            Some(CursorRecord::Snapshot(bytes)) => {
                assert!(
                    since > DELTAS_BYTES_MIN - 64,
                    "a snapshot after {since} bytes"
                );
                (since, snapshots, size) = (0, snapshots + 1, bytes.len());
            }
            Some(CursorRecord::Reset(_)) => panic!("an ack must not replace the whole state"),
            None => panic!("an ack should produce a record"),
        }
    }
    assert!(snapshots >= 2, "{snapshots} snapshots");
}

#[test]
fn restore_keeps_sequence_and_delta_size() {
    let mut cursor = Cursor::at(at(3, -1));
    let first = cursor.snapshot_bytes();
    let mut deltas = Vec::new();
    for entry in [4, 6] {
        ack(&mut cursor, at(3, entry));
        deltas.push(delta(&mut cursor));
    }
    let Ok(mut restored) = Cursor::restore(&first, &deltas) else {
        panic!("the records should decode")
    };
    assert_eq!(
        restored.save_state,
        crate::cursor::SaveState {
            snapshot_bytes: first.len(),
            ..cursor.save_state
        }
    );
    ack(&mut restored, at(3, 8));
    deltas.push(delta(&mut restored));
    let again = Cursor::restore(&first, &deltas);
    assert_eq!(again.as_ref().map(Cursor::state), Ok(restored.state()));
}

#[test]
fn clamped_mark_delete_is_persisted() {
    let cursor = Cursor::at(at(5, 60_000));
    let Ok(mut restored) = Cursor::restore(&cursor.snapshot_bytes(), &[]) else {
        panic!("the snapshot should decode")
    };
    restored.clamp(&ranges());
    let again = Cursor::restore(&snapshot(&mut restored), &[]);
    assert_eq!(again.map(|cursor| cursor.mark_delete()), Ok(at(5, 49_999)));
}

#[test]
fn replaced_properties_are_set_and_removed() {
    let mut cursor = Cursor::at(at(3, -1));
    cursor.set_property("gone", Some(1));
    cursor.set_property("kept", Some(2));
    let first = cursor.snapshot_bytes();
    delta(&mut cursor);
    cursor.replace_properties(BTreeMap::from([
        ("kept".to_owned(), 3),
        ("new".to_owned(), 4),
    ]));
    let restored = Cursor::restore(&first, &[delta(&mut cursor)]);
    let expected = BTreeMap::from([("kept".to_owned(), 3), ("new".to_owned(), 4)]);
    assert_eq!(
        restored.map(|cursor| cursor.properties().clone()),
        Ok(expected)
    );
}

#[test]
fn newer_format_version_is_rejected() {
    let (first, deltas) = saved();
    let mut newer = first.to_vec();
    newer[0] = 0x04;
    let rejected = Cursor::restore(&newer, &[]).map(|cursor| cursor.mark_delete());
    assert_eq!(
        rejected,
        Err(CursorError::Version {
            found: 0x04,
            known: 0x03
        })
    );
    let mut newer = deltas[0].to_vec();
    newer[0] = 0x83;
    let rejected = Cursor::restore(&first, &[newer.into()]).map(|cursor| cursor.mark_delete());
    assert_eq!(
        rejected,
        Err(CursorError::Version {
            found: 0x83,
            known: 0x82
        })
    );
}

#[test]
fn delta_omits_acks_covered_by_mark_delete() {
    let mut cursor = Cursor::at(at(5, -1));
    (0..1000)
        .rev()
        .for_each(|entry| ack(&mut cursor, at(5, entry * 2)));
    (0..1000).for_each(|entry| ack(&mut cursor, at(5, entry * 2 + 1)));
    assert_eq!(cursor.mark_delete(), at(5, 1999));
    let bytes = delta(&mut cursor);
    assert!(bytes.len() <= 12, "{} bytes", bytes.len());
}

#[test]
fn out_of_range_entry_ids_are_rejected() {
    // Sequence 0, mark-delete 0:0, and ledger 0 with one run from entry 0, whose length follows.
    let head = [0x01, 0, 0, 0, 1, 0, 1, 0];
    let tail = [0, 0, 0];
    let restore = |length: &[u8]| {
        let bytes = [&head[..], length, &tail[..]].concat();
        Cursor::restore(&bytes, &[]).map(|cursor| cursor.individually_acked_count())
    };
    assert_eq!(restore(&[0xff, 0xff, 0x03]), Ok(65_535));
    let rejected = Err(CursorError::Corrupt("acknowledged entries"));
    assert_eq!(
        restore(&[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x40]),
        rejected
    );
    assert_eq!(
        restore(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]),
        rejected
    );
}
