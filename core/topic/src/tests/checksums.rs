//! An entry that was damaged on its way to a consumer comes again.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, at, chunk_entry, entry, subscribe, text};
use hulse_cursor::Cursor;
use hulse_events::SubscriptionType::{self, Exclusive, KeyShared, Shared};
use hulse_events::{
    AckKind, AddConsumer, AdminOp, ChunkHabits, Control, CursorProperty, SeekTarget, TopicCommand,
};

const NOTHING: [i64; 0] = [];

fn with_delivered(kind: SubscriptionType, count: u64) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 100);
    fixture.publish_many(count);
    fixture.take_events();
    fixture
}

/// Returns what the report has delivered.
fn report(fixture: &mut Fixture, entry: i64) -> Vec<i64> {
    fixture.send(
        1,
        TopicCommand::ChecksumMismatch {
            consumer_id: 1,
            positions: vec![at(entry)],
        },
    );
    fixture.take_entry_ids(1)
}

#[test]
fn an_intact_entry_comes_three_more_times_and_then_stays_in_the_backlog() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut fixture = with_delivered(kind, 2);
        for _ in 0..3 {
            assert_eq!(report(&mut fixture, 0), [0], "{kind:?}");
        }
        assert_eq!(report(&mut fixture, 0), NOTHING);
        assert_eq!(fixture.backlog(), 2);
        assert!(fixture.reports[0].contains("4 times with a wrong checksum"));
    }
}

#[test]
fn an_entry_that_is_stored_with_a_wrong_checksum_is_acknowledged() {
    let mut fixture = with_delivered(Shared, 1);
    let damaged = [&fixture.log.entries[&at(0)][..], b"!"].concat();
    fixture.log.entries.insert(at(0), damaged.into());
    assert_eq!(report(&mut fixture, 0), NOTHING);
    assert_eq!(fixture.backlog(), 0);
}

#[test]
fn a_cumulative_ack_of_a_later_message_leaves_it() {
    let mut fixture = with_delivered(Exclusive, 3);
    report(&mut fixture, 1);
    for (entry, backlog) in [(2, 1), (1, 0)] {
        fixture.ack_with(1, 1, None, AckKind::Cumulative, at(entry), None);
        assert_eq!(fixture.backlog(), backlog);
    }
}

#[test]
fn the_ack_of_a_last_chunk_that_follows_a_damaged_one_does_not_count() {
    let mut fixture = with_delivered(Shared, 0);
    (0..2).for_each(|id| fixture.publish_entry(900, 1, 0, chunk_entry("m", id, 2)));
    fixture.take_events();
    assert_eq!(report(&mut fixture, 0), [0, 1]);
    for backlog in [2, 0] {
        fixture.ack(1, 1, &[at(1)]);
        assert_eq!(fixture.backlog(), backlog);
    }
}

#[test]
fn a_chunk_that_is_damaged_before_its_message_is_complete_comes_again_with_the_last() {
    let mut fixture = Fixture::new();
    let add = AddConsumer {
        chunk_habits: ChunkHabits {
            needs_rising_ids: true,
            ..ChunkHabits::default()
        },
        ..subscribe(1, Exclusive)
    };
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 100);
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 0, 2));
    assert_eq!(fixture.take_entry_ids(1), [0]);
    assert_eq!(report(&mut fixture, 0), NOTHING);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 1, 2));
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.ack_with(1, 1, None, AckKind::Cumulative, at(1), None);
    assert_eq!(fixture.backlog(), 0);
}

#[test]
fn a_cumulative_ack_that_may_be_for_a_part_of_the_next_batch_leaves_it() {
    let mut fixture = with_delivered(Exclusive, 1);
    fixture.publish_entry(900, 1, 1, entry(1, 3));
    report(&mut fixture, 0);
    fixture.ack_with(1, 1, None, AckKind::Cumulative, at(0), None);
    assert_eq!(fixture.backlog(), 2);
}

#[test]
fn after_a_crash_only_the_consumer_that_has_dropped_it_leaves_it() {
    for (consumer, backlog) in [(1, 1), (2, 0)] {
        let mut fixture = with_delivered(Exclusive, 4);
        report(&mut fixture, 1);
        fixture.ack_with(1, 1, Some(7), AckKind::Cumulative, at(2), None);
        fixture.advance(2000);
        fixture.crash();
        fixture.consumer(1, consumer, Exclusive);
        fixture.flow(1, consumer, 100);
        assert_eq!(fixture.take_entry_ids(1), [1, 3]);
        fixture.ack_with(1, consumer, None, AckKind::Cumulative, at(3), None);
        assert_eq!(fixture.backlog(), backlog);
    }
}

#[test]
fn a_cumulative_ack_leaves_it_after_a_seek_back_or_one_that_could_not_be_stored() {
    for (target, saves_to_fail) in [(0, 0), (2, 1)] {
        let mut fixture = with_delivered(Exclusive, 3);
        report(&mut fixture, 1);
        fixture.advance(2000);
        fixture.log.saves_to_fail = saves_to_fail;
        fixture.seek(1, SeekTarget::Id(at(target), None));
        fixture.consumer(1, 1, Exclusive);
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
        fixture.ack_with(1, 1, None, AckKind::Cumulative, at(2), None);
        assert_eq!(fixture.backlog(), 1);
    }
}

/// A hand-back refuses a cursor that has the note, and advises a skip.
#[test]
fn a_skip_removes_its_note_from_the_stored_cursor() {
    let has_note = |fixture: &Fixture| {
        let saved = &fixture.log.cursors["sub"];
        let cursor = Cursor::restore(&saved.snapshot, &saved.deltas).unwrap();
        let mut keys = cursor.properties().keys();
        keys.any(|key| CursorProperty::Damaged.matches(key))
    };
    let by_count = |entries| AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries,
    };
    let by_id = super::subscription_control::op(Control::Skip(at(1), None));
    for skip in [by_count(Some(2)), by_count(None), by_id] {
        let mut fixture = with_delivered(Exclusive, 3);
        report(&mut fixture, 1);
        fixture.advance(2000);
        fixture.crash();
        assert!(has_note(&fixture));
        assert_done(&mut fixture, skip);
        assert_done(&mut fixture, AdminOp::Unload);
        assert!(!has_note(&fixture));
    }
}

/// The consumer 1 has dropped the entries 0 to 1001, which are two too many, and got 1002 intact.
fn beyond_the_limit() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 1003);
    fixture.publish_many(1003);
    for entry in 0..1002 {
        report(&mut fixture, entry);
    }
    fixture
}

#[test]
fn beyond_the_limit_the_consumers_cumulative_acks_are_refused_also_after_a_crash() {
    for crashes in [false, true] {
        let mut fixture = beyond_the_limit();
        assert_eq!(fixture.reports.len(), 1);
        assert!(fixture.reports[0].contains("close that consumer"));
        if crashes {
            fixture.advance(2000);
            fixture.crash();
            fixture.consumer(1, 1, Exclusive);
            fixture.take_events();
        }
        fixture.ack_with(1, 1, Some(7), AckKind::Cumulative, at(1002), None);
        assert_eq!(fixture.backlog(), 1003);
        let events = fixture.take_events_for(1);
        assert!(text(&events[0]).contains("close the consumer"));
    }
}

#[test]
fn that_refusal_ends_with_the_consumer_or_with_the_acks_of_what_it_has_dropped() {
    for is_closed in [false, true] {
        let mut fixture = beyond_the_limit();
        if is_closed {
            fixture.close_consumer(1, 1);
            fixture.consumer(1, 1, Exclusive);
            fixture.flow(1, 1, 1003);
        } else {
            fixture.ack(1, 1, &Vec::from_iter((0..1002).map(at)));
        }
        fixture.ack_with(1, 1, None, AckKind::Cumulative, at(1002), None);
        assert_eq!(fixture.backlog(), 0, "{is_closed}");
    }
}

#[test]
fn why_names_that_refusal() {
    let fixture = beyond_the_limit();
    let why = fixture.topic.why("sub", Some(at(1002)), fixture.now());
    let why = why.unwrap();
    assert_eq!(why.reason, "delivered");
    assert!(why.text.contains("cumulative acks are refused"), "{why:?}");
}

#[test]
fn that_refusal_outlasts_a_seek_unless_it_passes_what_was_dropped() {
    for crashes in [false, true] {
        for (target, saves_to_fail, backlog) in [(0, 0, 1003), (1002, 1, 1003), (1002, 0, 0)] {
            let mut fixture = beyond_the_limit();
            fixture.advance(2000);
            fixture.log.saves_to_fail = saves_to_fail;
            fixture.seek(1, SeekTarget::Id(at(target), None));
            if crashes {
                fixture.advance(2000);
                fixture.crash();
            }
            fixture.consumer(1, 1, Exclusive);
            fixture.flow(1, 1, 1003);
            fixture.ack_with(1, 1, None, AckKind::Cumulative, at(1002), None);
            assert_eq!(
                fixture.backlog(),
                backlog,
                "{target} {saves_to_fail} {crashes}"
            );
        }
    }
}

#[test]
fn that_refusal_ends_with_the_subscription() {
    let mut fixture = beyond_the_limit();
    fixture.advance(2000);
    fixture.unsubscribe(1, false);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2000);
    fixture.publish_many(1);
    fixture.ack_with(1, 1, None, AckKind::Cumulative, at(1003), None);
    assert_eq!(fixture.backlog(), 0);
}
