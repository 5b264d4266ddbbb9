use crate::checks::deletions::{CHECK, Deletions};
use crate::checks::tests::{Fixture, delivery, name};
use crate::checks::unsubscribes::{DeletionOutcome, Unsubscribes};
use crate::violation::Violation;
use hulse_events::{
    BrokerError, ErrorCode, SessionEvent, SubscriptionType, ToSession, TopicCommand,
};
use hulse_model::{Position, SessionId};

const SESSION: SessionId = SessionId(1);

fn send_event(
    topics: &mut Deletions,
    event: SessionEvent,
) -> Result<Option<DeletionOutcome>, Violation> {
    let session = SESSION;
    let result = topics.on_event(&ToSession { session, event })?;
    Ok(result.map(|(_, outcome)| outcome))
}

const DELETED: SessionEvent = SessionEvent::TopicDeleted { request_id: 9 };

fn rejected(code: ErrorCode) -> SessionEvent {
    SessionEvent::TopicRejected {
        request_id: 9,
        error: BrokerError::new(code, "no"),
    }
}

#[test]
fn deleting_a_topic_in_use_requires_force() {
    let topics = &mut Deletions::default();
    topics.requested((SESSION, 9), 0, true, false);
    assert!(send_event(topics, DELETED).is_err());
    topics.requested((SESSION, 9), 0, true, false);
    let response = rejected(ErrorCode::NotAllowedError);
    assert_eq!(
        send_event(topics, response),
        Ok(Some(DeletionOutcome::Rejected))
    );
    topics.requested((SESSION, 9), 0, true, true);
    assert_eq!(
        send_event(topics, DELETED),
        Ok(Some(DeletionOutcome::Deleted))
    );
    assert_eq!(topics.take_resolved(), [0, 0]);
    topics.requested((SESSION, 9), 0, false, true);
    let response = rejected(ErrorCode::PersistenceError);
    assert_eq!(
        send_event(topics, response),
        Ok(Some(DeletionOutcome::Unknown))
    );
    assert_eq!(topics.take_resolved(), [0; 0]);
    topics.requested((SESSION, 9), 0, false, true);
    assert_eq!(topics.on_broker_exit(), [0]);
}

#[test]
fn receipt_for_a_deleted_entry_is_a_violation() {
    let topics = &mut Deletions::default();
    topics.on_add_producer((SESSION, 7), 0);
    let stored = |entry| SessionEvent::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: Position::new(1, entry),
    };
    assert!(send_event(topics, stored(5)).is_ok());
    topics.on_deleted(0, Position::new(1, 5));
    assert_eq!(
        send_event(topics, stored(5)).expect_err("gone").check,
        CHECK
    );
    assert!(send_event(topics, stored(6)).is_ok());
}

#[test]
fn recreated_topic_delivers_no_old_entries() {
    let mut unsubscribes = Unsubscribes::default();
    unsubscribes.deleted_with_topic(name("s"), Position::new(1, 5));
    assert!(
        unsubscribes
            .on_delivery(&name("s"), &delivery(5, None))
            .is_err()
    );
    assert!(
        unsubscribes
            .on_delivery(&name("s"), &delivery(6, None))
            .is_ok()
    );
}

#[test]
fn subscriptions_are_deleted_with_their_topic() {
    let shared = SubscriptionType::Shared;
    let mut fixture = Fixture::with_consumers(shared, &[1]);
    assert!(fixture.deliver(1, 0).is_ok());
    fixture.send_command(TopicCommand::DeleteTopic {
        request_id: 9,
        force: true,
    });
    let closed = SessionEvent::CloseConsumer { consumer_id: 1 };
    assert!(fixture.send_event(closed).is_ok());
    assert!(fixture.send_event(DELETED).is_ok());
    fixture.subscribe(shared, 1);
    let again = SessionEvent::Deliver {
        consumer_id: 1,
        deliveries: vec![hulse_events::Delivery {
            redelivery_count: 1,
            ..delivery(0, None)
        }],
    };
    assert!(
        fixture.send_event(again).is_err(),
        "the redelivery count survived the deletion"
    );
}
