//! `hulse why` on topics that are not loaded. The caller gets a response whether or not the topic
//! opens.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    AdminOp, AdminResult, BrokerError, ErrorCode, Explanation, LogError, LogReply, SessionEvent,
    TopicCommand,
};
use hulse_model::Position;

fn explain(fixture: &mut Fixture, subscription: Option<&str>) {
    explain_message(fixture, subscription, None);
}

fn explain_message(fixture: &mut Fixture, subscription: Option<&str>, message: Option<Position>) {
    let op = Box::new(AdminOp::Explain {
        subscription: subscription.map(str::to_owned),
        message: message.map(|position| (position, None)),
    });
    let request_id = 5;
    fixture.send(7, TopicCommand::Admin { request_id, op });
}

/// Returns `None` if there is no response yet.
fn response(fixture: &mut Fixture) -> Option<Result<Vec<Explanation>, BrokerError>> {
    let mut events = fixture.take_events_for(7);
    assert!(events.len() < 2, "{events:?}");
    match events.pop()? {
        SessionEvent::AdminDone { result, .. } => Some(result.map(|result| match result {
            AdminResult::Explanations(all) => all,
            other => panic!("{other:?}"),
        })),
        other => panic!("{other:?}"),
    }
}

/// The only reason and its text.
fn reason(fixture: &mut Fixture) -> (String, String) {
    let mut all = response(fixture).expect("a response").expect("a reason");
    assert_eq!(all.len(), 1, "{all:?}");
    let Explanation { reason, text, .. } = all.remove(0);
    (reason, text)
}

/// An unloaded topic with one subscription.
fn unloaded() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(3);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.advance(120_000);
    assert_eq!(fixture.unload_count, 1);
    fixture
}

#[test]
fn unresponsive_storage_is_reported_after_a_second() {
    for subscription in [None, Some("sub")] {
        let mut fixture = unloaded();
        fixture.auto_complete_log = false;
        // A consumer has been waiting for longer.
        fixture.consumer(2, 1, Shared);
        fixture.advance(9_000);
        explain(&mut fixture, subscription);
        fixture.advance(999);
        assert_eq!(response(&mut fixture), None);
        fixture.advance(1);
        let (reason, text) = reason(&mut fixture);
        assert_eq!(reason, "opening");
        assert!(
            text.contains("storage has not responded for 10 s"),
            "{text}"
        );
        fixture.complete_all();
        assert_eq!(response(&mut fixture), None, "only one response");
        assert!(fixture.topic.stats().is_open);
    }
}

#[test]
fn topic_that_opens_in_time_gives_full_explanation() {
    let mut fixture = unloaded();
    fixture.auto_complete_log = false;
    explain(&mut fixture, Some("sub"));
    fixture.advance(500);
    fixture.complete_all();
    assert_eq!(reason(&mut fixture).0, "no-consumer");
    fixture.advance(5_000);
    assert_eq!(response(&mut fixture), None);
}

#[test]
fn explains_unloading_topic() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.auto_complete_log = false;
    let (request_id, op) = (6, Box::new(AdminOp::Unload));
    fixture.send(8, TopicCommand::Admin { request_id, op });
    explain(&mut fixture, Some("sub"));
    fixture.advance(1_000);
    assert_eq!(reason(&mut fixture).0, "closing");
}

#[test]
fn a_topic_that_closes_may_wait_for_a_dead_letter_topic() {
    let mut fixture = super::dead_letter_shutdown::with_two_in_flight();
    let (request_id, op) = (6, Box::new(AdminOp::Unload));
    fixture.send(8, TopicCommand::Admin { request_id, op });
    explain(&mut fixture, Some("sub"));
    fixture.advance(1_000);
    let (reason, text) = reason(&mut fixture);
    assert_eq!(reason, "closing");
    assert!(text.contains("2 of its messages are in flight"), "{text}");
}

#[test]
fn explains_open_failure() {
    let rejected = |error| {
        let mut fixture = unloaded();
        fixture.auto_complete_log = false;
        explain(&mut fixture, Some("sub"));
        fixture.reply(LogReply::OpenFailed { error });
        fixture
    };
    let mut fixture = rejected(LogError::Damaged("the list of ledgers".to_owned()));
    let (reason, text) = reason(&mut fixture);
    assert_eq!(reason, "cannot-open");
    assert!(text.contains("it cannot be opened: "), "{text}");
    assert!(text.contains("the list of ledgers"), "{text}");
    // A missing topic gives an error rather than an explanation.
    let mut fixture = rejected(LogError::NoSuchTopic("t".to_owned()));
    let error = response(&mut fixture)
        .expect("a response")
        .expect_err("no topic");
    assert_eq!(error.code, ErrorCode::TopicNotFound);
}

#[test]
fn explains_non_persistent_dispatch() {
    for kind in [Exclusive, Failover, KeyShared, Shared] {
        let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
        fixture.publish_many_keeping_events(1);
        let why = |fixture: &mut Fixture, message| {
            explain_message(fixture, Some("sub"), message);
            reason(fixture)
        };
        assert_eq!(why(&mut fixture, None).0, "no-consumer");
        fixture.consumer(1, 1, kind);
        let (code, text) = why(&mut fixture, None);
        assert_eq!(code, "no-permits", "{kind:?}");
        assert!(text.contains("is dropped: "), "{text}");
        fixture.publish(900, 1, 1);
        fixture.flow(1, 1, 10);
        let (code, text) = why(&mut fixture, None);
        assert_eq!(code, "caught-up");
        assert!(text.contains("1 were dropped"), "{text}");
        assert_eq!(why(&mut fixture, Some(at(0))).0, "not-kept");
        explain(&mut fixture, None);
        assert_eq!(reason(&mut fixture).0, "caught-up");
    }
}

#[test]
fn explains_gaps_in_sticky_hash_ranges() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
    let mut reason_of = |number, range: (i32, i32)| {
        let mut add = subscribe(1, KeyShared);
        add.keys.is_sticky = true;
        add.keys.hash_ranges = vec![range];
        fixture.subscribe(number, add);
        fixture.flow(number, 1, 10);
        explain(&mut fixture, Some("sub"));
        reason(&mut fixture).0
    };
    assert_eq!(reason_of(1, (0, 100)), "nobodys-key");
    assert_eq!(reason_of(2, (101, 65_535)), "caught-up");
}
