use hulse_model::{AckSet, Position};

use crate::{AckError, AckOutcome, Cursor, EntryRanges, Run};

fn at(ledger: i64, entry: i64) -> Position {
    Position::new(ledger, entry)
}

fn ranges() -> EntryRanges {
    EntryRanges::new(vec![(3, 9), (5, 4), (8, 2)])
}

fn set(words: &[i64]) -> AckSet {
    AckSet::from_wire(words)
}

/// Acks a whole entry, treating an error as no change.
fn ack(cursor: &mut Cursor, position: Position) -> AckOutcome {
    cursor
        .ack(&ranges(), position, None, None)
        .unwrap_or_default()
}

#[test]
fn in_order_ack_moves_mark_delete_and_out_of_order_ack_leaves_hole() {
    let mut cursor = Cursor::at(at(3, -1));
    assert!(ack(&mut cursor, at(3, 0)).mark_delete_moved);
    assert_eq!(cursor.mark_delete(), at(3, 0));
    let individually_acked = ack(&mut cursor, at(3, 2));
    assert_eq!(
        individually_acked,
        AckOutcome {
            entries: 1,
            messages: 1,
            mark_delete_moved: false,
            changed: true
        }
    );
    assert_eq!(cursor.next_unacked(&ranges(), at(3, 0)), Some(at(3, 1)));
    assert_eq!(cursor.next_unacked(&ranges(), at(3, 1)), Some(at(3, 3)));
    assert!(ack(&mut cursor, at(3, 1)).mark_delete_moved);
    assert_eq!(
        (cursor.mark_delete(), cursor.individually_acked_count()),
        (at(3, 2), 0)
    );
}

#[test]
fn mark_delete_crosses_fully_acked_ledgers() {
    let mut cursor = Cursor::at(at(3, 8));
    for entry in 0..=4 {
        ack(&mut cursor, at(5, entry));
    }
    ack(&mut cursor, at(8, 0));
    assert_eq!(cursor.mark_delete(), at(3, 8));
    ack(&mut cursor, at(3, 9));
    assert_eq!(cursor.mark_delete(), at(8, 0));
    assert_eq!(cursor.backlog(&ranges()), 2);
}

#[test]
fn repeated_ack_has_no_effect() {
    let mut cursor = Cursor::at(at(3, 0));
    ack(&mut cursor, at(3, 5));
    let _ = cursor.ack(&ranges(), at(3, 7), Some(&set(&[0b110])), Some(3));
    let before = cursor.clone();
    for position in [at(3, 0), at(3, 5), at(1, 0)] {
        assert_eq!(ack(&mut cursor, position), AckOutcome::default());
    }
    for again in [0b110, 0b111] {
        let acked = cursor.ack(&ranges(), at(3, 7), Some(&set(&[again])), Some(3));
        assert_eq!(acked, Ok(AckOutcome::default()));
    }
    assert_eq!(cursor, before);
}

#[test]
fn ack_is_rejected_after_last_entry_and_ignored_in_gaps() {
    let mut cursor = Cursor::at(at(3, -1));
    let rejected = Err(AckError::BeyondLast {
        position: at(8, 3),
        last: at(8, 2),
    });
    assert_eq!(cursor.ack(&ranges(), at(8, 3), None, None), rejected);
    assert_eq!(
        cursor.ack_cumulative(&ranges(), at(8, 3), None, None),
        rejected
    );
    assert_eq!(ack(&mut cursor, at(5, 5)), AckOutcome::default());
    assert_eq!(ack(&mut cursor, at(5, -1)), AckOutcome::default());
    assert_eq!(ack(&mut cursor, at(4, 0)), AckOutcome::default());
    assert_eq!(cursor, Cursor::at(at(3, -1)));
    assert!(
        cursor
            .ack(&EntryRanges::default(), at(0, 0), None, None)
            .is_err()
    );
}

#[test]
fn partial_acks_accumulate_and_complete_the_entry() {
    let mut cursor = Cursor::at(at(3, -1));
    let first = cursor.ack(&ranges(), at(3, 0), Some(&set(&[0b101])), Some(3));
    assert_eq!(
        first,
        Ok(AckOutcome {
            entries: 0,
            messages: 1,
            mark_delete_moved: false,
            changed: true
        })
    );
    assert_eq!(cursor.remaining(at(3, 0)), Some(&set(&[0b101])));
    assert!(!cursor.is_acked(at(3, 0)));
    let second = cursor.ack(&ranges(), at(3, 0), Some(&set(&[0b011])), Some(3));
    assert_eq!(second.map(|acked| acked.messages), Ok(1));
    assert_eq!(cursor.remaining(at(3, 0)), Some(&set(&[0b001])));
    let third = cursor.ack(&ranges(), at(3, 0), Some(&set(&[0b110])), Some(3));
    assert_eq!(
        third,
        Ok(AckOutcome {
            entries: 1,
            messages: 1,
            mark_delete_moved: true,
            changed: true
        })
    );
    assert_eq!(
        (cursor.mark_delete(), cursor.remaining(at(3, 0))),
        (at(3, 0), None)
    );
}

#[test]
fn empty_or_out_of_range_ack_set_acks_whole_entry() {
    for words in [[0], [0b1000]] {
        let mut cursor = Cursor::at(at(3, -1));
        let acked = cursor.ack(&ranges(), at(3, 0), Some(&set(&words)), Some(3));
        assert_eq!(
            acked,
            Ok(AckOutcome {
                entries: 1,
                messages: 3,
                mark_delete_moved: true,
                changed: true
            })
        );
    }
}

#[test]
fn unknown_batch_size_counts_against_stored_ack_set() {
    let mut cursor = Cursor::at(at(3, -1));
    let ack = |cursor: &mut Cursor, words: Option<i64>| {
        let set = words.map(|word| set(&[word]));
        cursor
            .ack(&ranges(), at(3, 4), set.as_ref(), None)
            .map(|acked| acked.messages)
    };
    assert_eq!(ack(&mut cursor, Some(0b11111)), Ok(0));
    assert_eq!(ack(&mut cursor, Some(0b01010)), Ok(3));
    assert_eq!(ack(&mut cursor, None), Ok(2));
}

#[test]
fn cumulative_ack_covers_earlier_entries() {
    let mut cursor = Cursor::at(at(3, -1));
    ack(&mut cursor, at(3, 4));
    ack(&mut cursor, at(5, 1));
    let _ = cursor.ack(&ranges(), at(5, 0), Some(&set(&[0b10])), Some(2));
    let acked = cursor.ack_cumulative(&ranges(), at(5, 0), None, Some(2));
    assert_eq!(
        acked,
        Ok(AckOutcome {
            entries: 10,
            messages: 1,
            mark_delete_moved: true,
            changed: true
        })
    );
    assert_eq!(cursor.mark_delete(), at(5, 1));
    assert_eq!(
        cursor.ack_cumulative(&ranges(), at(3, 9), None, None),
        Ok(AckOutcome::default())
    );
}

#[test]
fn cumulative_ack_with_ack_set_leaves_last_entry_partial() {
    let mut cursor = Cursor::at(at(3, -1));
    let acked = cursor.ack_cumulative(&ranges(), at(5, 0), Some(&set(&[0b100])), Some(3));
    assert_eq!(
        acked,
        Ok(AckOutcome {
            entries: 10,
            messages: 2,
            mark_delete_moved: true,
            changed: true
        })
    );
    assert_eq!(cursor.mark_delete(), at(3, 9));
    assert_eq!(cursor.remaining(at(5, 0)), Some(&set(&[0b100])));
}

#[test]
fn cumulative_ack_at_ledger_start_covers_earlier_ledgers() {
    let mut cursor = Cursor::at(at(3, -1));
    assert!(
        cursor
            .ack_cumulative(&ranges(), at(5, -1), None, None)
            .is_ok()
    );
    assert_eq!(cursor.mark_delete(), at(3, 9));
    // A client may learn the next ledger id before its first entry is stored.
    assert!(
        cursor
            .ack_cumulative(&ranges(), at(9, -1), None, None)
            .is_ok()
    );
    assert_eq!(cursor.mark_delete(), at(8, 2));
}

#[test]
fn oversized_ack_set_is_rejected() {
    let mut cursor = Cursor::at(at(3, -1));
    let mut words = vec![0i64; 20_000];
    words.push(1);
    let rejected = cursor.ack(&ranges(), at(3, 0), Some(&set(&words)), None);
    assert_eq!(rejected, Err(AckError::SetTooLarge { position: at(3, 0) }));
    assert_eq!(cursor, Cursor::at(at(3, -1)));
}

#[test]
fn holes_and_acked_runs_are_split_by_ledger() {
    let mut cursor = Cursor::at(at(3, 7));
    for position in [at(3, 9), at(5, 0), at(5, 1), at(5, 4)] {
        ack(&mut cursor, position);
    }
    let run = |ledger, first, last| Run {
        ledger,
        first,
        last,
    };
    let holes: Vec<Run> = cursor.holes(&ranges()).collect();
    assert_eq!(holes, [run(3, 8, 8), run(5, 2, 3), run(8, 0, 2)]);
    let acked: Vec<Run> = cursor.acked_runs().collect();
    assert_eq!(acked, [run(3, 9, 9), run(5, 0, 1), run(5, 4, 4)]);
}

#[test]
fn mark_delete_in_trimmed_ledger_moves_before_first_entry() {
    let mut ranges = ranges();
    let mut cursor = Cursor::at(at(3, 2));
    ack(&mut cursor, at(3, 5));
    ack(&mut cursor, at(5, 0));
    ranges.on_trimmed(at(5, 0));
    cursor.clamp(&ranges);
    assert_eq!(
        (cursor.mark_delete(), cursor.individually_acked_count()),
        (at(5, 0), 0)
    );
    assert_eq!(cursor.backlog(&ranges), 7);
}

#[test]
fn mark_delete_after_last_entry_is_clamped() {
    for lost in [at(8, 7), at(11, 0), Position::LATEST] {
        let mut cursor = Cursor::at(lost);
        cursor.clamp(&ranges());
        assert_eq!(cursor.mark_delete(), at(8, 2));
        assert!(cursor.is_dirty());
    }
    let mut cursor = Cursor::at(Position::LATEST);
    cursor.clamp(&EntryRanges::default());
    assert_eq!(cursor.mark_delete(), Position::EARLIEST);
}

#[test]
fn seek_discards_acks_and_keeps_properties() {
    let mut cursor = Cursor::at(at(3, 2));
    ack(&mut cursor, at(5, 0));
    cursor.set_property("a", Some(1));
    cursor.reset(at(3, -1));
    assert_eq!(
        (cursor.mark_delete(), cursor.individually_acked_count()),
        (at(3, -1), 0)
    );
    assert_eq!(cursor.properties().get("a"), Some(&1));
    assert!(!cursor.is_acked(at(5, 0)));
}

/// The batch size of an entry that no consumer holds is unknown, and an ack set is cheap to send
/// but expensive to store.
#[test]
fn ack_set_memory_is_bounded() {
    let ranges = EntryRanges::new(vec![(1, 99)]);
    let mut cursor = Cursor::at(at(1, -1));
    let mut words = vec![0i64; 16_383];
    words.push(1);
    let large = set(&words);
    let accepted = |cursor: &mut Cursor| {
        let all = (0..100).map(|entry| cursor.ack(&ranges, at(1, entry), Some(&large), None));
        all.filter(Result::is_ok).count()
    };
    assert_eq!(accepted(&mut cursor), 64);
    let rejected = cursor.ack(&ranges, at(1, 90), Some(&large), None);
    let position = at(1, 90);
    assert_eq!(rejected, Err(AckError::TooManyPartialAcks { position }));
    // A repeated ack still succeeds.
    assert!(cursor.ack(&ranges, at(1, 91), None, None).is_ok());
    assert!(cursor.ack(&ranges, at(1, 91), Some(&large), None).is_ok());
    // Acks with a known batch size and acks of whole entries are still accepted.
    let small = cursor.ack(&ranges, position, Some(&set(&[0b10])), Some(2));
    assert!(small.is_ok_and(|acked| acked.changed));
    assert!(
        cursor
            .ack_cumulative(&ranges, at(1, 70), None, None)
            .is_ok()
    );
    assert_eq!(
        accepted(&mut cursor),
        100,
        "entries up to the mark-delete position, plus the rest"
    );
}
