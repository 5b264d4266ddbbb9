//! Topic deletion. It requires an unused topic or force, and removes all of the topic's data.

use super::fixture::{Fixture, at, code, subscribe, text};
use hulse_events::{
    ErrorCode, LogError, LogReply, LogRequest, SessionEvent, SubscriptionType, TopicCommand,
};

const ADMIN_SESSION: u64 = 9;

fn delete(fixture: &mut Fixture, force: bool) {
    let request_id = 7;
    fixture.send(
        ADMIN_SESSION,
        TopicCommand::DeleteTopic { request_id, force },
    );
}

fn final_response(fixture: &mut Fixture) -> SessionEvent {
    fixture.complete_all();
    let mut events = fixture.take_events_for(ADMIN_SESSION);
    assert_eq!(events.len(), 1, "{events:?}");
    events.remove(0)
}

#[test]
fn deleting_topic_in_use_requires_force() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.consumer(2, 1, SubscriptionType::Exclusive);
    fixture.publish(1, 1, 0);
    fixture.complete_all();
    fixture.take_events();
    delete(&mut fixture, false);
    let rejected = final_response(&mut fixture);
    assert_eq!(code(&rejected), Some(ErrorCode::NotAllowedError));
    assert_eq!(text(&rejected), "Topic has 2 connected producers/consumers");
    assert!(fixture.log.existence.exists);

    delete(&mut fixture, true);
    fixture.complete_all();
    assert_eq!(
        fixture.take_events_for(1),
        [SessionEvent::CloseProducer { producer_id: 1 }]
    );
    assert_eq!(
        fixture.take_events_for(2),
        [SessionEvent::CloseConsumer { consumer_id: 1 }]
    );
    let deleted = SessionEvent::TopicDeleted { request_id: 7 };
    assert_eq!(final_response(&mut fixture), deleted);
    assert!(!fixture.log.existence.exists && fixture.log.entries.is_empty());
}

#[test]
fn unloaded_topic_is_opened_for_deletion_but_never_created() {
    let mut fixture = Fixture::new();
    fixture.log.existence.exists = true;
    delete(&mut fixture, false);
    assert_eq!(
        final_response(&mut fixture),
        SessionEvent::TopicDeleted { request_id: 7 }
    );
    assert!(!fixture.log.existence.exists);
    delete(&mut fixture, true);
    let missing = final_response(&mut fixture);
    assert_eq!(code(&missing), Some(ErrorCode::TopicNotFound));
    assert!(!fixture.log.existence.exists);
}

#[test]
fn inactive_subscriptions_are_deleted_with_topic() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.close_consumer(1, 1);
    fixture.complete_all();
    fixture.take_events();
    delete(&mut fixture, false);
    let deleted = SessionEvent::TopicDeleted { request_id: 7 };
    assert_eq!(final_response(&mut fixture), deleted);
    assert!(fixture.log.cursors.is_empty());
}

#[test]
fn clients_retry_during_deletion_and_get_new_topic() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.publish(1, 1, 0);
    fixture.complete_all();
    fixture.take_events();
    fixture.auto_complete_log = false;
    delete(&mut fixture, true);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Delete]
    ));
    fixture.producer(2, 1, None);
    fixture.subscribe(3, subscribe(1, SubscriptionType::Shared));
    for session in [2, 3] {
        let events = fixture.take_events_for(session);
        assert_eq!(code(&events[0]), Some(ErrorCode::ServiceNotReady));
    }
    let with_schema = TopicCommand::Prepare {
        request_id: 9,
        may_create: true,
    };
    fixture.send(4, with_schema);
    let events = fixture.take_events_for(4);
    let SessionEvent::Prepared {
        is_unused: is_blank,
        ..
    } = &events[0]
    else {
        panic!("{events:?}");
    };
    let rejected = is_blank.as_ref().unwrap_err();
    assert_eq!(rejected.code, ErrorCode::ServiceNotReady);
    delete(&mut fixture, true);
    let second = fixture.take_events_for(ADMIN_SESSION);
    assert_eq!(code(&second[0]), Some(ErrorCode::ServiceNotReady));
    assert_eq!(
        final_response(&mut fixture),
        SessionEvent::TopicDeleted { request_id: 7 }
    );
    fixture.producer(2, 1, None);
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(2)[..],
        [SessionEvent::ProducerReady { .. }]
    ));
    assert!(
        !fixture.log.entries.contains_key(&at(0)),
        "a new, empty one"
    );
}

#[test]
fn pending_publishes_are_neither_confirmed_nor_kept() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.complete_all();
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    delete(&mut fixture, true);
    fixture.complete_all();
    let stored = |event: &SessionEvent| matches!(event, SessionEvent::Stored { .. });
    assert!(!fixture.take_events_for(1).iter().any(stored));
    assert!(fixture.log.entries.is_empty());
}

#[test]
fn failed_deletion_is_reported_and_topic_stays_usable() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.complete_all();
    fixture.take_events();
    fixture.log.deletes_to_fail = 1;
    delete(&mut fixture, true);
    let failed = final_response(&mut fixture);
    assert_eq!(code(&failed), Some(ErrorCode::PersistenceError));
    fixture.auto_complete_log = false;
    delete(&mut fixture, true);
    fixture.reply(LogReply::Lost {
        error: LogError::Fenced("t".to_owned()),
    });
    let lost = fixture.take_events_for(ADMIN_SESSION);
    assert_eq!(code(&lost[0]), Some(ErrorCode::PersistenceError));
}

/// For example after a bad sector. Forced deletion discards the data.
#[test]
fn unopenable_topic_can_be_force_deleted() {
    let mut fixture = Fixture::new();
    fixture.log.existence.exists = true;
    fixture.log.open_error = Some(LogError::Io("a sector cannot be read".to_owned()));
    delete(&mut fixture, false);
    let rejected = final_response(&mut fixture);
    assert_eq!(code(&rejected), Some(ErrorCode::PersistenceError));
    assert!(fixture.log.existence.exists);
    delete(&mut fixture, true);
    let deleted = SessionEvent::TopicDeleted { request_id: 7 };
    assert_eq!(final_response(&mut fixture), deleted);
    assert!(!fixture.log.existence.exists);
}
