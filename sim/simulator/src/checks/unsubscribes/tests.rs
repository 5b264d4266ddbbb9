use crate::checks::stalls::CheckContext;
use crate::checks::tests::{Fixture, delivery, name};
use crate::checks::unsubscribes::{CHECK, Unsubscribes};
use crate::plan::Plan;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_events::{
    AckId, AckKind, AddConsumer, AddProducer, BrokerError, Delivery, ErrorCode, InitialPosition,
    Publish, SessionEvent, SubscriptionType, TopicCommand,
};
use hulse_model::{AckSet, Now, Position};

const SHARED: SubscriptionType = SubscriptionType::Shared;

fn request_unsubscribe(fixture: &mut Fixture, consumer_id: u64, force: bool) {
    fixture.send_command(TopicCommand::Unsubscribe {
        request_id: 9,
        consumer_id,
        force,
    });
}

fn confirm_unsubscribe(fixture: &mut Fixture, consumer_id: u64) -> Result<(), Violation> {
    fixture.send_event(SessionEvent::Unsubscribed {
        request_id: 9,
        consumer_id,
    })
}

#[test]
fn unsubscribe_with_other_consumers_requires_force() {
    let mut fixture = Fixture::with_consumers(SHARED, &[1, 2]);
    request_unsubscribe(&mut fixture, 1, false);
    assert!(
        confirm_unsubscribe(&mut fixture, 1).is_err(),
        "another consumer is connected"
    );
    let mut fixture = Fixture::with_consumers(SHARED, &[1, 2]);
    request_unsubscribe(&mut fixture, 1, true);
    assert!(confirm_unsubscribe(&mut fixture, 1).is_ok());
    let mut fixture = Fixture::with_consumers(SHARED, &[1, 2]);
    fixture.send_command(TopicCommand::CloseConsumer {
        request_id: 3,
        consumer_id: 2,
    });
    request_unsubscribe(&mut fixture, 1, false);
    assert!(
        confirm_unsubscribe(&mut fixture, 1).is_ok(),
        "the other consumer was closing"
    );
}

#[test]
fn acks_are_discarded_only_with_their_subscription() {
    let acknowledged = || {
        let mut fixture = Fixture::with_consumers(SHARED, &[1]);
        assert!(fixture.deliver(1, 0).is_ok());
        fixture.send_command(TopicCommand::Ack {
            consumer_id: 1,
            request_id: Some(8),
            kind: AckKind::Individual,
            ids: vec![AckId {
                position: Position::new(1, 0),
                remaining: None,
            }],
        });
        let done = fixture.send_event(SessionEvent::AckDone {
            request_id: 8,
            consumer_id: 1,
            error: None,
        });
        assert!(done.is_ok());
        request_unsubscribe(&mut fixture, 1, false);
        fixture
    };
    let mut fixture = acknowledged();
    assert!(confirm_unsubscribe(&mut fixture, 1).is_ok());
    assert!(fixture.deliver(1, 0).is_err(), "no consumer is connected");
    fixture.subscribe(SHARED, 1);
    assert!(fixture.deliver(1, 0).is_ok());
    let rejected = |code| SessionEvent::RequestRejected {
        request_id: 9,
        error: BrokerError::new(code, "no"),
    };
    let mut fixture = acknowledged();
    assert!(
        fixture
            .send_event(rejected(ErrorCode::MetadataError))
            .is_ok()
    );
    assert!(
        fixture.deliver(1, 0).is_err(),
        "the subscription is unchanged"
    );
    // After a crash or the closing of the topic's log, the outcome is unknown.
    let mut fixture = acknowledged();
    assert!(
        fixture
            .send_event(rejected(ErrorCode::ServiceNotReady))
            .is_ok()
    );
    assert!(fixture.deliver(1, 0).is_ok());
    let mut fixture = acknowledged();
    fixture.checker.on_broker_exit();
    fixture.subscribe(SHARED, 1);
    assert!(fixture.deliver(1, 0).is_ok());
}

#[test]
fn recreated_subscription_starts_clean_at_its_initial_position() {
    let recreated = |starts_at_latest| {
        let initial_position = match starts_at_latest {
            true => InitialPosition::Latest,
            false => InitialPosition::Earliest,
        };
        let add = AddConsumer {
            initial_position,
            ..AddConsumer::with_defaults(1, "s", SHARED)
        };
        let mut unsubscribes = Unsubscribes::default();
        unsubscribes.deleted(name("s"), Position::new(1, 5));
        unsubscribes.on_subscribe(&name("s"), &add);
        unsubscribes
    };
    let deliver = |unsubscribes: &mut Unsubscribes, delivery: &Delivery| {
        let found = unsubscribes.on_delivery(&name("s"), delivery);
        found.map_err(|violation| violation.check == CHECK)
    };
    assert_eq!(deliver(&mut recreated(true), &delivery(5, None)), Err(true));
    assert_eq!(deliver(&mut recreated(true), &delivery(6, None)), Ok(()));
    let unsubscribes = &mut recreated(false);
    assert_eq!(deliver(unsubscribes, &delivery(5, None)), Ok(()));
    let again = Delivery {
        redelivery_count: 1,
        ..delivery(5, Some(AckSet::full(2)))
    };
    assert_eq!(deliver(unsubscribes, &again), Ok(()), "a real redelivery");
    assert_eq!(deliver(&mut recreated(false), &again), Err(true));
    let partial = delivery(5, Some(AckSet::full(2)));
    assert_eq!(deliver(&mut recreated(false), &partial), Err(true));
}

fn subscribe(fixture: &mut Fixture, id: u64, subscription: &str, from: InitialPosition) {
    fixture.send_command(TopicCommand::AddConsumer(Box::new(AddConsumer {
        initial_position: from,
        ..AddConsumer::with_defaults(id, subscription, SHARED)
    })));
    let subscribed = fixture.send_event(SessionEvent::Subscribed {
        request_id: id,
        consumer_id: id,
    });
    assert!(subscribed.is_ok());
}

/// Whether a recreated subscription must receive an entry that another subscription retains.
fn has_backlog_after_recreation(from: InitialPosition) -> bool {
    let mut fixture = Fixture::with_consumers(SHARED, &[]);
    subscribe(&mut fixture, 1, "s", from);
    subscribe(&mut fixture, 2, "other", from);
    fixture.send_command(TopicCommand::AddProducer(Box::new(
        AddProducer::with_defaults(7),
    )));
    fixture.send_command(TopicCommand::Publish(Publish {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        messages: 1,
        deliver_at_ms: None,
        transaction: None,
        entry: Bytes::new(),
    }));
    let stored = fixture.send_event(SessionEvent::Stored {
        producer_id: 7,
        sequence_id: 0,
        highest_sequence_id: None,
        position: Position::new(1, 0),
    });
    assert!(stored.is_ok());
    request_unsubscribe(&mut fixture, 1, false);
    assert!(confirm_unsubscribe(&mut fixture, 1).is_ok());
    subscribe(&mut fixture, 1, "s", from);
    fixture.send_command(TopicCommand::Flow {
        consumer_id: 1,
        permits: 2,
    });
    let check_ctx = CheckContext {
        now: Now::at_millis(100),
        clock_was_set: false,
        plan: &Plan::from_seed(1, None),
    };
    fixture.checker.model.find_stalled(0, &check_ctx).is_some()
}

#[test]
fn recreated_subscription_gets_entries_retained_for_others() {
    assert!(has_backlog_after_recreation(InitialPosition::Earliest));
    assert!(!has_backlog_after_recreation(InitialPosition::Latest));
}
