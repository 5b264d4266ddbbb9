//! A topic whose stores take no writes: acknowledging, freeing space, and what clients are told.

use super::fixture::{Fixture, at, code, text};
use super::why_producers::explain;
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::Shared;
use hulse_events::{
    AdminOp, AdminResult, ErrorCode, LogError, LogRequest, SeekTarget, SessionEvent, TopicCommand,
};
use hulse_model::Position;

const CAUSE: &str = "not enough bookies";

fn with_backlog(mut fixture: Fixture, entries: u64) -> Fixture {
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(entries);
    fixture.flow(1, 1, 10_000);
    fixture.take_events();
    fixture
}

fn fail_next_save(fixture: &mut Fixture, error: fn(String) -> LogError) {
    fixture.log.save_errors.push_back(error(CAUSE.to_owned()));
}

/// The error codes of the responses so far.
fn ack(fixture: &mut Fixture, entry: i64) -> Vec<Option<ErrorCode>> {
    fixture.ack_with(1, 1, Some(1), Individual, at(entry), None);
    fixture.take_events_for(1).iter().map(code).collect()
}

fn has_reason(fixture: &mut Fixture, reason: &str, cause: &str) -> bool {
    let found = [None, Some("sub".to_owned())].map(|subscription| {
        let mut all = explain(fixture, subscription).into_iter();
        all.any(|why| why.reason == reason && why.text.contains(cause))
    });
    assert_eq!(found[0], found[1]);
    found[0]
}

#[test]
fn a_receipt_waits_for_the_snapshot_that_replaces_a_delta() {
    let mut fixture = with_backlog(Fixture::new(), 3);
    fail_next_save(&mut fixture, LogError::SnapshotNeeded);
    fixture.auto_complete_log = false;
    assert_eq!(ack(&mut fixture, 1), []);
    fixture.complete(0);
    assert_eq!(fixture.take_events(), []);
    fixture.complete_all();
    let events = fixture.take_events_for(1);
    assert!(
        matches!(events[..], [SessionEvent::AckDone { error: None, .. }]),
        "{events:?}"
    );
    fixture.auto_complete_log = true;
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
}

#[test]
fn large_snapshots_for_the_metadata_store_are_paced() {
    let mut fixture = with_backlog(Fixture::new(), 4000);
    fixture.ack(1, 1, &Vec::from_iter((1..4000).step_by(2).map(at)));
    fail_next_save(&mut fixture, LogError::SnapshotNeeded);
    fixture.advance(1000);
    fail_next_save(&mut fixture, LogError::SnapshotNeeded);
    assert_eq!(ack(&mut fixture, 0), []);
    fixture.advance(100);
    assert_eq!(fixture.take_events_for(1).len(), 1);
}

#[test]
fn a_cursor_that_is_too_large_confirms_nothing_but_frees_its_ledgers() {
    let mut fixture = with_backlog(Fixture::new(), 3);
    fail_next_save(&mut fixture, LogError::CursorTooLarge);
    assert_eq!(ack(&mut fixture, 0), [Some(ErrorCode::PersistenceError)]);
    assert_eq!(fixture.log.trims.last(), Some(&at(0)));
    assert!(has_reason(&mut fixture, "acks-not-stored", CAUSE));
    fixture.advance(500);
    assert!(!has_reason(&mut fixture, "acks-not-stored", ""));
}

#[test]
fn a_seek_that_is_too_large_frees_nothing() {
    let mut fixture = with_backlog(Fixture::new(), 3);
    fail_next_save(&mut fixture, LogError::CursorTooLarge);
    fixture.seek(1, SeekTarget::Id(Position::LATEST, None));
    assert!(fixture.log.save_errors.is_empty());
    assert!(
        fixture.log.trims.last() < Some(&at(0)),
        "{:?}",
        fixture.log.trims
    );
}

#[test]
fn full_bookies_get_the_open_ledger_only_if_it_is_not_written() {
    let mut fixture = with_backlog(Fixture::new(), 1);
    assert_eq!(ack(&mut fixture, 0), [None]);
    fixture.auto_complete_log = false;
    for expected in [false, true] {
        fixture.free_bookie_space();
        let request = fixture.log.requests.pop_front();
        let Some(LogRequest::TrimNow {
            up_to,
            include_open_ledger,
            ..
        }) = request
        else {
            panic!("{request:?}")
        };
        assert_eq!((up_to, include_open_ledger), (at(0), expected));
    }
}

#[test]
fn full_bookies_take_nothing_that_no_subscription_has_consumed() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.auto_complete_log = false;
    (0..2).for_each(|_| fixture.free_bookie_space());
    assert!(
        fixture.log.requests.is_empty(),
        "{:?}",
        fixture.log.requests
    );
}

#[test]
fn deduplication_keeps_no_entries_on_full_bookies() {
    let fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
    let mut fixture = with_backlog(fixture, 1);
    assert_eq!(ack(&mut fixture, 0), [None]);
    assert!(fixture.log.trims.last() < Some(&at(0)));
    fail_next_save(&mut fixture, LogError::SnapshotNeeded);
    fixture.free_bookie_space();
    assert_eq!(fixture.log.trims.last(), Some(&at(0)));
}

#[test]
fn after_a_failed_append_producers_get_the_stores_error_until_it_is_gone() {
    let mut fixture = with_backlog(Fixture::new(), 1);
    fixture.log.appends_to_fail = 1;
    fixture.log.check_error = Some(LogError::Io(CAUSE.to_owned()));
    fixture.publish_many(1);
    for _ in 0..2 {
        fixture.advance(10_000);
        fixture.producer(2, 1, None);
        let events = fixture.take_events_for(2);
        assert_eq!(
            code(&events[0]),
            Some(ErrorCode::ProducerBlockedQuotaExceededError)
        );
        assert!(text(&events[0]).contains(CAUSE), "{events:?}");
        assert!(has_reason(&mut fixture, "write-failed", CAUSE));
    }
    fixture.log.check_error = None;
    fixture.producer(2, 1, None);
    let events = fixture.take_events_for(2);
    assert!(
        matches!(events[..], [SessionEvent::ProducerReady { .. }]),
        "{events:?}"
    );
}

#[test]
fn why_names_a_failed_write_until_one_succeeds_or_it_is_old() {
    let ends: [fn(&mut Fixture); 2] = [|it| it.publish_many(1), |it| it.advance(10_000)];
    for end in ends {
        let mut fixture = with_backlog(Fixture::new(), 1);
        fixture.log.appends_to_fail = 1;
        fixture.publish_many(1);
        assert!(has_reason(&mut fixture, "write-failed", "the disk is gone"));
        end(&mut fixture);
        assert!(!has_reason(&mut fixture, "write-failed", ""));
    }
}

#[test]
fn a_write_check_explains_with_the_stores_error() {
    let mut fixture = with_backlog(Fixture::new(), 1);
    for is_full in [true, false] {
        fixture.log.check_error = is_full.then(|| LogError::Io(CAUSE.to_owned()));
        let (request_id, op) = (5, Box::new(AdminOp::CheckWrites));
        fixture.send(7, TopicCommand::Admin { request_id, op });
        let events = fixture.take_events_for(7);
        let [
            SessionEvent::AdminDone {
                result: Ok(AdminResult::Explanations(all)),
                ..
            },
        ] = &events[..]
        else {
            panic!("{events:?}")
        };
        assert_eq!(all.len(), usize::from(is_full));
        assert!(all.iter().all(|why| why.text.contains(CAUSE)));
    }
}
