//! Topic termination and explicit trim requests.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AccessMode, AdminOp, AdminResult, ErrorCode, SessionEvent, TopicCommand};
use hulse_model::Position;

const ADMIN_SESSION: u64 = 8;

fn submit(fixture: &mut Fixture, op: AdminOp) {
    let (request_id, op) = (5, Box::new(op));
    fixture.send(ADMIN_SESSION, TopicCommand::Admin { request_id, op });
}

fn outcome(fixture: &mut Fixture) -> Result<AdminResult, ErrorCode> {
    fixture.complete_all();
    match fixture.take_events_for(ADMIN_SESSION).as_slice() {
        [SessionEvent::AdminDone { result, .. }] => result.clone().map_err(|error| error.code),
        [SessionEvent::RequestRejected { error, .. }] => Err(error.code),
        other => panic!("{other:?}"),
    }
}

fn assert_terminates(fixture: &mut Fixture, last: Position) {
    submit(fixture, AdminOp::Terminate);
    assert_eq!(outcome(fixture), Ok(AdminResult::Position(last)));
}

/// The number of end-of-topic notifications sent to a session.
fn end_of_topic_count(fixture: &mut Fixture, session: u64) -> usize {
    let events = fixture.take_events_for(session);
    let is_end = |event: &&SessionEvent| matches!(event, SessionEvent::ReachedEndOfTopic { .. });
    events.iter().filter(is_end).count()
}

fn error_codes(fixture: &mut Fixture, session: u64) -> Vec<ErrorCode> {
    let code = |event| match event {
        SessionEvent::ProducerRejected { error, .. } => Some(error.code),
        _ => None,
    };
    fixture
        .take_events_for(session)
        .into_iter()
        .filter_map(code)
        .collect()
}

#[test]
fn termination_closes_and_rejects_producers_across_restarts() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    let mut waiting = super::fixture::add_producer(1);
    waiting.access_mode = AccessMode::WaitForExclusive;
    fixture.send(901, TopicCommand::AddProducer(Box::new(waiting)));
    assert_terminates(&mut fixture, at(1));
    let events = fixture.take_events_for(900);
    assert_eq!(events, [SessionEvent::CloseProducer { producer_id: 1 }]);
    assert_eq!(
        error_codes(&mut fixture, 901),
        [ErrorCode::TopicTerminatedError]
    );
    for _ in 0..2 {
        fixture.producer(902, 1, None);
        fixture.complete_all();
        assert_eq!(
            error_codes(&mut fixture, 902),
            [ErrorCode::TopicTerminatedError]
        );
        assert_terminates(&mut fixture, at(1));
        fixture.crash();
    }
}

#[test]
fn producer_publishing_during_termination_is_closed_then_rejected() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.auto_complete_log = false;
    fixture.publish(900, 1, 1);
    submit(&mut fixture, AdminOp::Terminate);
    fixture.publish(900, 1, 2);
    fixture.producer(902, 1, None);
    assert_eq!(
        error_codes(&mut fixture, 902),
        [ErrorCode::TopicTerminatedError]
    );
    // The log completes appends first, whether they succeed or fail.
    fixture.complete(0);
    fixture.log.terminated = Some(at(1));
    fixture.complete(1);
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Position(at(1))));
    let events = fixture.take_events_for(900);
    let [
        SessionEvent::Stored { sequence_id: 1, .. },
        SessionEvent::Dropped { producer_id: 1 },
        SessionEvent::CloseProducer { producer_id: 1 },
    ] = events.as_slice()
    else {
        panic!("{events:?}")
    };
    fixture.producer(900, 1, None);
    assert_eq!(
        error_codes(&mut fixture, 900),
        [ErrorCode::TopicTerminatedError]
    );
}

#[test]
fn end_of_topic_is_sent_when_backlog_is_empty() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    let mut add = subscribe(1, Shared);
    add.initial_position = hulse_events::InitialPosition::Earliest;
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 10);
    assert_terminates(&mut fixture, at(1));
    assert_eq!(
        end_of_topic_count(&mut fixture, 1),
        0,
        "two are not acknowledged"
    );
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(
        end_of_topic_count(&mut fixture, 1),
        0,
        "one is not acknowledged"
    );
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(end_of_topic_count(&mut fixture, 1), 1);
    fixture.flow(1, 1, 10);
    assert_eq!(end_of_topic_count(&mut fixture, 1), 0, "notified only once");
    // A later consumer is notified on its first flow.
    let mut late = subscribe(1, Exclusive);
    late.subscription = "late".to_owned();
    late.initial_position = hulse_events::InitialPosition::Latest;
    fixture.subscribe(2, late);
    assert_eq!(end_of_topic_count(&mut fixture, 2), 0);
    fixture.flow(2, 1, 1);
    assert_eq!(end_of_topic_count(&mut fixture, 2), 1);
}

#[test]
fn failed_termination_can_be_retried() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.log.saves_to_fail = 1;
    submit(&mut fixture, AdminOp::Terminate);
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::PersistenceError));
    assert_terminates(&mut fixture, at(0));
}

#[test]
fn trim_stops_at_slowest_subscription() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    let trim = || AdminOp::Trim {
        ignore_retention: true,
    };
    submit(&mut fixture, trim());
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
    assert_eq!(fixture.log.trims.pop(), Some(Position::LATEST));
    let mut add = subscribe(1, Exclusive);
    add.initial_position = hulse_events::InitialPosition::Earliest;
    fixture.subscribe(1, add);
    submit(&mut fixture, trim());
    assert_eq!(outcome(&mut fixture), Ok(AdminResult::Done));
    assert_eq!(fixture.log.trims.pop(), Some(at(-1)));
    fixture.log.saves_to_fail = 1;
    submit(&mut fixture, trim());
    assert_eq!(outcome(&mut fixture), Err(ErrorCode::PersistenceError));
}
