//! Non-persistent topics.

use super::fixture::{Fixture, add_producer, code, subscribe, text};
use hulse_events::{
    AccessMode, AckKind, ErrorCode, LogRequest, SeekTarget, SessionEvent, SubscriptionType,
    TopicCommand,
};
use hulse_model::Position;

const NO_POSITION: Position = Position {
    ledger: 0,
    entry: 0,
};

fn fixture() -> Fixture {
    Fixture::named("non-persistent://public/default/t", |_| {})
}

/// The number of entries delivered to each session since the last call.
fn delivery_counts<const N: usize>(fixture: &mut Fixture, sessions: [u64; N]) -> [usize; N] {
    sessions.map(|session| {
        let deliveries = fixture.take_deliveries(session);
        assert!(
            deliveries
                .iter()
                .all(|delivery| delivery.position == NO_POSITION)
        );
        deliveries.len()
    })
}

#[test]
fn opening_only_looks_up_the_namespace() {
    let mut fixture = fixture();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, Some("a"));
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Find { .. }]
    ));
    fixture.complete(0);
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::ProducerReady { .. })]
    ));
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.advance(61_000);
    assert_eq!(fixture.unload_count, 1);
    assert!(fixture.pending_requests().is_empty());
}

#[test]
fn missing_namespace_or_disabled_auto_creation_rejects() {
    let mut fixture = fixture();
    fixture.log.existence.namespace_exists = false;
    fixture.producer(1, 1, Some("a"));
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::TopicNotFound));
    assert!(
        text(&events[0].1).contains("Namespace public/default"),
        "{events:?}"
    );
    let mut fixture = Fixture::named("non-persistent://public/default/t", |settings| {
        settings.auto_create_topics = false;
    });
    fixture.producer(1, 1, Some("a"));
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::TopicNotFound)
    );
}

#[test]
fn no_client_gets_in_during_the_deletion() {
    let mut fixture = fixture();
    fixture.log.existence.is_being_deleted = true;
    fixture.producer(1, 1, Some("a"));
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::ServiceNotReady)
    );
}

#[test]
fn a_schema_check_from_before_the_load_is_repeated() {
    let mut fixture = fixture();
    let mut add = add_producer(1);
    add.prepared_at = Some(fixture.now().instant);
    fixture.send(1, TopicCommand::AddProducer(add.into()));
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::ServiceNotReady)
    );
}

#[test]
fn receipt_is_immediate_and_has_no_position() {
    let mut fixture = fixture();
    fixture.producer(1, 1, Some("a"));
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 7);
    let receipt = SessionEvent::Stored {
        producer_id: 1,
        sequence_id: 7,
        highest_sequence_id: None,
        position: NO_POSITION,
    };
    assert_eq!(fixture.take_events(), [(1, receipt)]);
    assert!(fixture.pending_requests().is_empty());
    assert_eq!(fixture.topic.stats().producers[0].messages_in, 1);
}

#[test]
fn messages_beyond_permits_are_dropped() {
    let mut fixture = fixture();
    fixture.producer(9, 1, Some("a"));
    fixture.publish(9, 1, 0);
    for session in 1..3 {
        fixture.consumer(session, 1, SubscriptionType::Shared);
        fixture.flow(session, 1, 2);
    }
    let mut other = subscribe(1, SubscriptionType::Exclusive);
    other.subscription = "other".to_owned();
    fixture.subscribe(3, other);
    fixture.flow(3, 1, 1);
    for sequence_id in 1..7 {
        fixture.publish(9, 1, sequence_id);
    }
    // Messages published before subscribing or beyond the permits are never delivered.
    assert_eq!(delivery_counts(&mut fixture, [1, 2, 3]), [2, 2, 1]);
    fixture.flow(1, 1, 10);
    assert_eq!(delivery_counts(&mut fixture, [1, 2, 3]), [0, 0, 0]);
    let stats = fixture.topic.stats();
    let dropped: Vec<u64> = stats
        .subscriptions
        .iter()
        .map(|found| found.messages_dropped)
        .collect();
    assert_eq!(dropped, [5, 2]);
    assert_eq!(stats.messages_dropped, 7);
    assert!(
        stats
            .subscriptions
            .iter()
            .all(|found| found.unacked_messages == 0)
    );
    fixture.publish(9, 1, 7);
    assert_eq!(delivery_counts(&mut fixture, [1, 2, 3]), [1, 0, 0]);
}

#[test]
fn shared_dispatch_is_round_robin() {
    let mut fixture = fixture();
    fixture.producer(9, 1, Some("a"));
    for session in 1..4 {
        fixture.consumer(session, 1, SubscriptionType::Shared);
        fixture.flow(session, 1, 100);
    }
    for sequence_id in 0..6 {
        fixture.publish(9, 1, sequence_id);
    }
    assert_eq!(delivery_counts(&mut fixture, [1, 2, 3]), [2, 2, 2]);
}

#[test]
fn failover_changes_over_without_waiting() {
    let mut fixture = fixture();
    fixture.producer(9, 1, Some("a"));
    for session in 1..3 {
        let mut add = subscribe(1, SubscriptionType::Failover);
        add.priority_level = session as i32;
        fixture.subscribe(session, add);
        fixture.flow(session, 1, 10);
    }
    fixture.publish(9, 1, 0);
    assert_eq!(delivery_counts(&mut fixture, [1, 2]), [1, 0]);
    fixture.close_consumer(1, 1);
    fixture.publish(9, 1, 1);
    assert_eq!(delivery_counts(&mut fixture, [2]), [1]);
}

#[test]
fn a_subscription_lives_as_long_as_its_consumers() {
    let mut fixture = fixture();
    fixture.consumer(1, 1, SubscriptionType::Exclusive);
    assert!(matches!(
        fixture.take_events()[0],
        (1, SessionEvent::Subscribed { .. })
    ));
    fixture.consumer(2, 1, SubscriptionType::Shared);
    assert_eq!(
        code(&fixture.take_events_for(2)[0]),
        Some(ErrorCode::ConsumerBusy)
    );
    fixture.close_consumer(1, 1);
    assert!(fixture.topic.stats().subscriptions.is_empty());
    fixture.consumer(2, 1, SubscriptionType::Shared);
    assert!(matches!(
        fixture.take_events_for(2)[0],
        SessionEvent::Subscribed { .. }
    ));
}

#[test]
fn acks_seeks_and_redelivery_have_no_effect() {
    let mut fixture = fixture();
    fixture.producer(9, 1, Some("a"));
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.publish(9, 1, 0);
    fixture.take_events();
    fixture.ack(1, 1, &[NO_POSITION]);
    fixture.ack_with(1, 1, Some(5), AckKind::Cumulative, NO_POSITION, None);
    fixture.redeliver(1, 1, &[], Some(3));
    let (request_id, consumer_id) = (6, 1);
    let target = SeekTarget::Time(0);
    fixture.send(
        1,
        TopicCommand::Seek {
            request_id,
            consumer_id,
            target,
        },
    );
    assert_eq!(
        fixture.take_events(),
        [
            (
                1,
                SessionEvent::AckDone {
                    request_id: 5,
                    consumer_id,
                    error: None
                }
            ),
            (
                1,
                SessionEvent::SeekDone {
                    request_id,
                    consumer_id
                }
            ),
        ]
    );
    fixture.send(
        1,
        TopicCommand::GetLastMessageId {
            request_id,
            consumer_id,
        },
    );
    let events = fixture.take_events();
    let (_, SessionEvent::RequestRejected { error, .. }) = &events[0] else {
        panic!("{events:?}");
    };
    assert_eq!(error.code, ErrorCode::UnknownError);
}

#[test]
fn exclusive_producers_count_epochs_in_memory() {
    let mut fixture = fixture();
    for epoch in 0..2 {
        let mut add = add_producer(1);
        add.access_mode = AccessMode::Exclusive;
        add.initial_subscription = Some("s".to_owned());
        fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
        let events = fixture.take_events();
        assert!(
            matches!(events[0].1, SessionEvent::ProducerReady { topic_epoch: Some(given), .. } if given == epoch),
            "{events:?}"
        );
        fixture.send(1, TopicCommand::SessionClosed);
    }
    assert!(fixture.log.properties.is_empty());
    assert!(fixture.topic.stats().subscriptions.is_empty());
}

#[test]
fn disabled_topic_domain_is_rejected() {
    for (name, persistent) in [("persistent", true), ("non-persistent", false)] {
        let mut fixture = Fixture::named(&format!("{name}://public/default/t"), |settings| {
            settings.persistent_enabled = !persistent;
            settings.non_persistent_enabled = persistent;
        });
        fixture.producer(1, 1, Some("a"));
        fixture.consumer(1, 1, SubscriptionType::Shared);
        let command = TopicCommand::Prepare {
            request_id: 9,
            may_create: true,
        };
        fixture.send(1, command);
        let events = fixture.take_events();
        assert_eq!(events.len(), 3);
        assert_eq!(code(&events[0].1), Some(ErrorCode::NotAllowedError));
        assert_eq!(code(&events[1].1), Some(ErrorCode::NotAllowedError));
        let SessionEvent::Prepared {
            is_unused: is_blank,
            ..
        } = &events[2].1
        else {
            panic!("{events:?}");
        };
        let code = is_blank.as_ref().map_err(|error| error.code);
        assert_eq!(code, Err(ErrorCode::NotAllowedError));
    }
}

#[test]
fn topic_exists_until_it_is_idle() {
    let find = |fixture: &mut Fixture| {
        let (request_id, may_create) = (5, false);
        let command = TopicCommand::FindTopic {
            request_id,
            may_create,
        };
        fixture.send(7, command);
        code(&fixture.take_events_for(7).remove(0))
    };
    let mut fixture = fixture();
    assert_eq!(find(&mut fixture), Some(ErrorCode::TopicNotFound));
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.take_events();
    assert_eq!(find(&mut fixture), None);
    fixture.close_consumer(1, 1);
    assert_eq!(find(&mut fixture), None);
    fixture.advance(65_000);
    assert_eq!(find(&mut fixture), Some(ErrorCode::TopicNotFound));
    fixture.producer(1, 1, Some("a"));
    assert!(fixture.topic.is_live_non_persistent());
    // A persistent topic's existence depends on storage instead.
    let mut persistent = Fixture::new();
    persistent.producer(1, 1, Some("a"));
    assert!(!persistent.topic.is_live_non_persistent());
}

#[test]
fn explicitly_created_topic_is_loaded_without_auto_creation() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |settings| {
        settings.auto_create_topics = false;
    });
    fixture.producer(1, 1, Some("a"));
    assert!(!fixture.topic.is_live_non_persistent());
    fixture.log.existence.exists = true;
    fixture.advance(65_000);
    fixture.producer(1, 2, Some("a"));
    assert!(fixture.topic.is_live_non_persistent());
}

#[test]
fn publishes_dropped_by_connection_are_counted() {
    let mut fixture = fixture();
    fixture.producer(1, 1, Some("a"));
    let (producer_id, messages) = (1, 3);
    let command = TopicCommand::PublishesDropped {
        producer_id,
        messages,
    };
    fixture.send(1, command.clone());
    fixture.send(2, command);
    let stats = fixture.topic.stats();
    assert_eq!(stats.producers[0].messages_dropped, 3);
    assert_eq!(stats.messages_dropped, 0);
}

#[test]
fn compacted_reading_is_for_persistent_topics() {
    let mut fixture = fixture();
    let mut add = subscribe(1, SubscriptionType::Exclusive);
    add.read_compacted = true;
    fixture.subscribe(1, add);
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::NotAllowedError));
    assert!(text(&events[0].1).contains("only valid on persistent"));
}

#[test]
fn a_subscription_ends_by_unsubscribing() {
    let mut fixture = fixture();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.consumer(2, 1, SubscriptionType::Shared);
    fixture.take_events();
    let unsubscribe = |fixture: &mut Fixture, session| {
        let command = TopicCommand::Unsubscribe {
            request_id: 4,
            consumer_id: 1,
            force: false,
        };
        fixture.send(session, command);
        fixture.take_events_for(session).remove(0)
    };
    let rejected = unsubscribe(&mut fixture, 1);
    assert_eq!(code(&rejected), Some(ErrorCode::MetadataError));
    fixture.close_consumer(2, 1);
    fixture.take_events();
    assert!(matches!(
        unsubscribe(&mut fixture, 1),
        SessionEvent::Unsubscribed { .. }
    ));
    assert!(fixture.topic.stats().subscriptions.is_empty());
    assert!(fixture.pending_requests().is_empty());
}

#[test]
fn deletion_closes_all_clients() {
    let mut fixture = fixture();
    fixture.producer(1, 1, Some("a"));
    fixture.consumer(2, 1, SubscriptionType::Shared);
    fixture.take_events();
    let delete = |fixture: &mut Fixture, force| {
        let command = TopicCommand::DeleteTopic {
            request_id: 3,
            force,
        };
        fixture.send(9, command);
        fixture.take_events()
    };
    let rejected = delete(&mut fixture, false);
    assert_eq!(code(&rejected[0].1), Some(ErrorCode::NotAllowedError));
    assert_eq!(
        delete(&mut fixture, true),
        [
            (1, SessionEvent::CloseProducer { producer_id: 1 }),
            (2, SessionEvent::CloseConsumer { consumer_id: 1 }),
            (9, SessionEvent::TopicDeleted { request_id: 3 }),
        ]
    );
    assert!(fixture.pending_requests().is_empty());
    let missing = delete(&mut fixture, true);
    assert_eq!(code(&missing[0].1), Some(ErrorCode::TopicNotFound));
}

#[test]
fn shutdown_closes_all_clients() {
    let mut fixture = fixture();
    fixture.producer(9, 1, Some("a"));
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.take_events();
    fixture.shut_down();
    assert_eq!(
        fixture.take_events(),
        [
            (1, SessionEvent::CloseConsumer { consumer_id: 1 }),
            (9, SessionEvent::CloseProducer { producer_id: 1 }),
        ]
    );
    assert_eq!(fixture.unload_count, 1);
}
