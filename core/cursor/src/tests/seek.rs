use hulse_model::{AckSet, Position};

use crate::cursor::BATCH_MESSAGES_MAX;
use crate::{AckError, Cursor, EntryRanges};
use hulse_events::log::CursorRecord;

fn at(ledger: i64, entry: i64) -> Position {
    Position::new(ledger, entry)
}

fn ranges() -> EntryRanges {
    EntryRanges::new(vec![(3, 9), (5, 4), (8, 2)])
}

/// Mark-delete position 5:2, with 8:0 and half of 8:1 acknowledged.
fn cursor_with_acks() -> Cursor {
    let mut cursor = Cursor::at(at(5, 2));
    cursor.ack(&ranges(), at(8, 0), None, None).unwrap();
    let half = AckSet::from_wire(&[2]);
    cursor
        .ack(&ranges(), at(8, 1), Some(&half), Some(2))
        .unwrap();
    cursor.take_record(&ranges());
    cursor
}

/// The first unacknowledged entry after a seek to `target`.
fn first_after(target: Position) -> Option<Position> {
    let mut cursor = cursor_with_acks();
    cursor.seek(&ranges(), target, None).unwrap();
    assert_eq!(
        (
            cursor.individually_acked_count(),
            cursor.remaining(at(8, 1))
        ),
        (0, None)
    );
    cursor.next_unacked(&ranges(), Position::EARLIEST)
}

#[test]
fn seek_resumes_at_target_or_next_existing_entry() {
    assert_eq!(first_after(at(3, 4)), Some(at(3, 4)));
    assert_eq!(first_after(at(3, 0)), Some(at(3, 0)));
    assert_eq!(first_after(at(3, 77)), Some(at(5, 0)));
    assert_eq!(first_after(at(4, -1)), Some(at(5, 0)));
    assert_eq!(first_after(at(1, 5)), Some(at(3, 0)));
    assert_eq!(first_after(Position::EARLIEST), Some(at(3, 0)));
    assert_eq!(first_after(Position::LATEST), None);
    assert_eq!(first_after(at(8, 3)), None);
}

#[test]
fn seek_applies_ack_set_only_if_target_exists() {
    let half = AckSet::from_wire(&[6]);
    let mut cursor = cursor_with_acks();
    cursor.seek(&ranges(), at(5, 1), Some(&half)).unwrap();
    assert_eq!(cursor.remaining(at(5, 1)), Some(&half));
    cursor.seek(&ranges(), at(4, 1), Some(&half)).unwrap();
    assert_eq!(cursor.remaining(at(5, 0)), None);
}

#[test]
fn seek_with_oversized_ack_set_is_rejected() {
    let mut words = vec![0; BATCH_MESSAGES_MAX as usize / 64];
    words.push(1);
    let mut cursor = cursor_with_acks();
    let rejected = cursor.seek(&ranges(), at(5, 1), Some(&AckSet::from_wire(&words)));
    assert_eq!(rejected, Err(AckError::SetTooLarge { position: at(5, 1) }));
    assert_eq!(cursor, cursor_with_acks());
}

#[test]
fn seek_is_saved_as_snapshot() {
    let half = AckSet::from_wire(&[6]);
    let mut cursor = cursor_with_acks();
    cursor.seek(&ranges(), at(5, 1), Some(&half)).unwrap();
    let Some(CursorRecord::Reset(bytes)) = cursor.take_record(&ranges()) else {
        panic!("expected a full state replacement");
    };
    let restored = Cursor::restore(&bytes, &[]).unwrap();
    assert_eq!(
        (restored.mark_delete(), restored.remaining(at(5, 1))),
        (at(5, 0), Some(&half))
    );
}
