//! Acknowledgements, ack receipts and their durability.

use super::fixture::{Fixture, at, bits, code, entry, subscribe};
use hulse_events::AckKind::{Cumulative, Individual};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{ErrorCode, LogRequest, SessionEvent};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];

fn done(request_id: u64) -> SessionEvent {
    SessionEvent::AckDone {
        request_id,
        consumer_id: 1,
        error: None,
    }
}

fn consumer(entries: u64, kind: hulse_events::SubscriptionType) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(entries);
    fixture.consumer(1, 1, kind);
    fixture.flow(1, 1, 100);
    fixture.take_events();
    fixture
}

#[test]
fn ack_receipt_waits_for_save_and_later_acks_share_next_save() {
    let mut fixture = consumer(5, Shared);
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::SaveCursor { .. }]
        ),
        "saved immediately because a receipt is pending"
    );
    fixture.ack_with(1, 1, Some(2), Individual, at(1), None);
    fixture.ack_with(1, 1, Some(3), Individual, at(2), None);
    assert_eq!(fixture.pending_requests().len(), 1, "one record at a time");
    assert_eq!(fixture.take_events(), []);
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [(1, done(1))]);
    assert_eq!(
        fixture
            .pending_requests()
            .iter()
            .filter(|requests| matches!(requests, LogRequest::SaveCursor { .. }))
            .count(),
        1
    );
    fixture.complete_all();
    assert_eq!(fixture.take_events(), [(1, done(2)), (1, done(3))]);
}

#[test]
fn ack_without_receipt_is_saved_within_half_a_second() {
    let mut fixture = consumer(3, Shared);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(200);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(fixture.log.saves, 0);
    assert!(fixture.topic.stats().subscriptions[0].has_unsaved_acks);
    fixture.advance(300);
    assert_eq!(fixture.log.saves, 1);
    assert!(!fixture.topic.stats().subscriptions[0].has_unsaved_acks);
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn ack_after_half_the_save_delay_triggers_save() {
    let mut fixture = consumer(3, Shared);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(300);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!((fixture.log.saves, fixture.next_deadline), (1, None));
    fixture.ack(1, 1, &[at(2)]);
    assert_eq!(
        fixture.log.saves, 1,
        "the next ack gets the full save delay"
    );
    fixture.advance(500);
    assert_eq!(fixture.log.saves, 2);
}

#[test]
fn duplicate_and_nonexistent_acks_succeed() {
    let mut fixture = consumer(1, Shared);
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    fixture.ack_with(1, 1, Some(2), Individual, at(0), None);
    fixture.ack_with(1, 1, Some(3), Individual, at(99), None);
    fixture.ack_with(1, 1, Some(4), Individual, Position::new(-1, -1), None);
    assert_eq!(
        fixture.take_events(),
        [(1, done(1)), (1, done(2)), (1, done(3)), (1, done(4))]
    );
    assert_eq!(fixture.log.saves, 1);
    assert_eq!(fixture.topic.stats().subscriptions[0].acks_ignored, 1);
}

#[test]
fn a_repeated_ack_waits_for_the_record_that_holds_the_first() {
    let mut fixture = consumer(1, Shared);
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    fixture.ack_with(1, 1, Some(2), Individual, at(0), None);
    assert_eq!(fixture.take_events(), []);
    fixture.complete_all();
    assert_eq!(fixture.take_events(), [(1, done(1)), (1, done(2))]);
    assert_eq!(fixture.log.saves, 1);
}

#[test]
fn ack_from_unknown_consumer_is_rejected() {
    let mut fixture = consumer(1, Shared);
    fixture.ack_with(7, 1, Some(1), Individual, at(0), None);
    assert_eq!(
        code(&fixture.take_events_for(7)[0]),
        Some(ErrorCode::ConsumerNotFound)
    );
}

#[test]
fn cumulative_ack_works_for_exclusive_and_is_rejected_for_shared() {
    let mut fixture = consumer(4, Exclusive);
    fixture.ack_with(1, 1, Some(1), Cumulative, at(2), None);
    assert_eq!(fixture.take_events(), [(1, done(1))]);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(2));
    let mut fixture = consumer(4, Shared);
    fixture.ack_with(1, 1, None, Cumulative, at(2), None);
    assert_eq!(fixture.take_events(), []);
    fixture.ack_with(1, 1, Some(1), Cumulative, at(2), None);
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::NotAllowedError)
    );
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(-1));
}

#[test]
fn a_cumulative_ack_within_a_batch_leaves_the_rest_of_it() {
    let mut fixture = consumer(1, Exclusive);
    fixture.publish_entry(900, 1, 1, entry(1, 4));
    fixture.ack_with(1, 1, Some(1), Cumulative, at(1), Some(bits(&[2, 3])));
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(0));
    fixture.crash();
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    let got = fixture.take_deliveries(1);
    assert_eq!(
        (got.len(), got[0].permits, got[0].ack_set.clone()),
        (1, 2, Some(bits(&[2, 3])))
    );
}

#[test]
fn confirmed_acks_and_holes_survive_crash() {
    let mut fixture = consumer(5, Shared);
    fixture.ack_with(1, 1, Some(1), Individual, at(1), None);
    fixture.ack_with(1, 1, Some(2), Individual, at(3), None);
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 2, 4]);
}

#[test]
fn failed_save_fails_receipts_and_retries_with_snapshot() {
    let mut fixture = consumer(3, Shared);
    fixture.log.saves_to_fail = 1;
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::PersistenceError)
    );
    fixture.ack_with(1, 1, Some(2), Individual, at(1), None);
    assert_eq!(fixture.take_events(), [], "it waits for the next attempt");
    assert_eq!(fixture.log.saves, 1);
    fixture.auto_complete_log = false;
    fixture.advance(500);
    let snapshot = |request: &&LogRequest| {
        matches!(
            request,
            LogRequest::SaveCursor {
                record: hulse_events::log::CursorRecord::Reset(_),
                ..
            }
        )
    };
    assert!(
        fixture.pending_requests().iter().any(snapshot),
        "{:?}",
        fixture.pending_requests()
    );
    fixture.complete_all();
    assert_eq!(fixture.take_events(), [(1, done(2))]);
    fixture.advance(600_000);
    assert_eq!(fixture.log.saves, 2);
}

#[test]
fn save_retries_back_off() {
    let mut fixture = consumer(1, Shared);
    fixture.log.saves_to_fail = u32::MAX;
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(500 + 500 + 1000 + 2000);
    assert_eq!(fixture.log.saves, 4);
    fixture.advance(60_000);
    assert!(fixture.log.saves < 12, "{}", fixture.log.saves);
}

#[test]
fn waiting_acks_are_bounded() {
    let mut fixture = Fixture::with(|settings| settings.ack_waiters_max = 1);
    fixture.publish_many(3);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    fixture.auto_complete_log = false;
    for request_id in 0..3 {
        fixture.ack_with(
            1,
            1,
            Some(request_id),
            Individual,
            at(request_id as i64),
            None,
        );
    }
    let codes: Vec<_> = fixture.take_events_for(1).iter().filter_map(code).collect();
    assert_eq!(codes, [ErrorCode::TooManyRequests]);
    fixture.complete_all();
    assert_eq!(
        fixture.topic.stats().subscriptions[0].mark_delete,
        at(2),
        "the ack is applied anyway"
    );
}

#[test]
fn log_is_trimmed_to_slowest_subscription() {
    let mut fixture = consumer(4, Shared);
    let mut add = subscribe(2, Shared);
    add.subscription = "other".to_owned();
    fixture.subscribe(1, add);
    fixture.flow(1, 2, 100);
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    fixture.ack_with(1, 1, Some(2), Individual, at(1), None);
    let trims = [Position::LATEST, at(-1)];
    assert_eq!(
        fixture.log.trims, trims,
        "everything is trimmable before the first subscription"
    );
    fixture.log.trims.clear();
    fixture.ack_with(1, 2, Some(3), Individual, at(2), None);
    assert!(
        fixture.log.trims.is_empty(),
        "the mark-delete position did not move"
    );
    fixture.ack_with(1, 2, Some(4), Individual, at(0), None);
    assert_eq!(fixture.log.trims, [at(0)]);
    fixture.ack(1, 1, &[at(2)]);
    fixture.ack(1, 2, &[at(1)]);
    assert_eq!(fixture.log.trims, [at(0)], "not before it is on disk");
    fixture.advance(500);
    assert_eq!(fixture.log.trims, [at(0), at(1), at(2)]);
}

#[test]
fn trimmed_ledgers_are_not_redelivered() {
    let mut fixture = consumer(0, Shared);
    fixture.log.entries_per_ledger = 2;
    for sequence_id in 0..4 {
        fixture.publish(900, 1, sequence_id);
    }
    fixture.ack(1, 1, &[at(0), at(1)]);
    fixture
        .log
        .entries
        .retain(|position, _| position.ledger > 1);
    fixture.reply(hulse_events::LogReply::Trimmed {
        first: Position::new(2, 0),
    });
    fixture.take_events();
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
}

#[test]
fn oversized_ack_set_is_rejected() {
    let mut fixture = consumer(1, Shared);
    let huge = hulse_model::AckSet::from_wire(&vec![-1; 20_000]);
    fixture.ack_with(1, 1, Some(1), Individual, at(0), Some(huge.clone()));
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::NotAllowedError)
    );
    let mut fixture = consumer(1, Exclusive);
    fixture.ack_with(1, 1, Some(1), Cumulative, at(0), Some(huge));
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::NotAllowedError)
    );
}

#[test]
fn ack_during_save_is_not_yet_durable() {
    let mut fixture = consumer(2, Shared);
    fixture.auto_complete_log = false;
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    fixture.ack(1, 1, &[at(1)]);
    fixture.complete(0);
    assert_eq!(
        fixture.topic.stats().subscriptions[0].persisted_mark_delete,
        at(0)
    );
    assert!(
        matches!(fixture.pending_requests()[..], [LogRequest::Trim { up_to, .. }] if *up_to == at(0))
    );
}

#[test]
fn early_timeout_keeps_deadline() {
    let mut fixture = consumer(1, Shared);
    fixture.ack(1, 1, &[at(0)]);
    let due = fixture.next_deadline.take();
    assert!(due.is_some());
    fixture.input(crate::TopicInput::Timeout);
    assert_eq!(fixture.next_deadline, due);
}

#[test]
fn partial_ack_is_ignored_without_batch_index_acks() {
    let mut fixture = Fixture::with(|settings| settings.batch_index_acks = false);
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 100);
    fixture.take_events();
    fixture.ack_with(1, 1, Some(1), Individual, at(0), Some(bits(&[0])));
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 3);
    fixture.ack_with(1, 1, Some(2), Cumulative, at(2), Some(bits(&[0])));
    assert_eq!(
        fixture.topic.stats().subscriptions[0].backlog_entries,
        1,
        "up to the entry before"
    );
    fixture.ack_with(1, 1, Some(3), Individual, at(2), Some(bits(&[])));
    assert_eq!(
        fixture.topic.stats().subscriptions[0].backlog_entries,
        0,
        "nothing of it remains"
    );
}
