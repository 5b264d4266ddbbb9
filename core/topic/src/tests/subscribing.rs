//! Subscription creation, and adding and closing consumers.

use super::fixture::{Fixture, at, code, subscribe, text};
use hulse_events::SubscriptionType::{Exclusive, Failover, Shared};
use hulse_events::{
    AddConsumer, AddProducer, ErrorCode, InitialPosition, LogRequest, SessionEvent, TopicCommand,
};

fn subscribed(consumer_id: u64) -> SessionEvent {
    SessionEvent::Subscribed {
        request_id: 2000 + consumer_id,
        consumer_id,
    }
}

fn subscribe_error(
    fixture: &mut Fixture,
    change: impl FnOnce(&mut AddConsumer),
) -> (Option<ErrorCode>, String) {
    let mut add = subscribe(1, Shared);
    change(&mut add);
    fixture.subscribe(1, add);
    let events = fixture.take_events_for(1);
    (code(&events[0]), text(&events[0]).to_owned())
}

#[test]
fn new_subscription_is_persisted_before_response() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.auto_complete_log = false;
    fixture.consumer(1, 1, Shared);
    fixture.consumer(2, 1, Shared);
    assert!(
        matches!(
            fixture.pending_requests()[..],
            [LogRequest::CreateCursor { .. }]
        ),
        "one cursor is created for both consumers"
    );
    assert_eq!(fixture.take_events(), []);
    fixture.complete_all();
    assert_eq!(
        fixture.take_events(),
        [(1, subscribed(1)), (2, subscribed(1))]
    );
}

#[test]
fn failed_subscription_creation_can_be_retried() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.log.saves_to_fail = 1;
    fixture.consumer(1, 1, Shared);
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::PersistenceError)
    );
    fixture.consumer(1, 1, Shared);
    assert_eq!(fixture.take_events_for(1), [subscribed(1)]);
}

#[test]
fn earliest_begins_at_the_first_entry_and_latest_after_the_last() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    let mut latest = subscribe(1, Shared);
    latest.subscription = "late".to_owned();
    latest.initial_position = InitialPosition::Latest;
    fixture.subscribe(2, latest);
    fixture.flow(1, 1, 10);
    fixture.flow(2, 1, 10);
    fixture.publish(900, 1, 2);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    assert_eq!(fixture.take_entry_ids(2), [2]);
}

#[test]
fn existing_subscription_ignores_initial_position() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    fixture.close_consumer(1, 1);
    let mut latest = subscribe(1, Shared);
    latest.initial_position = InitialPosition::Latest;
    fixture.subscribe(1, latest);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
}

#[test]
fn repeated_subscribe_succeeds_or_gets_service_not_ready() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    fixture.consumer(1, 1, Shared);
    fixture.consumer(1, 1, Shared);
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::ServiceNotReady)
    );
    fixture.complete_all();
    fixture.consumer(1, 1, Shared);
    assert_eq!(
        fixture.take_events(),
        [(1, subscribed(1)), (1, subscribed(1))]
    );
}

#[test]
fn subscription_type_changes_only_without_consumers() {
    let mut fixture = Fixture::without_failover_delay();
    fixture.publish_many(1);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    fixture.take_events();
    fixture.consumer(2, 1, Failover);
    let events = fixture.take_events_for(2);
    assert_eq!(code(&events[0]), Some(ErrorCode::ConsumerBusy));
    assert_eq!(
        text(&events[0]),
        "Subscription is of different type. Active subscription type of 'Shared' is different than the connecting \
         consumer's type 'Failover'."
    );
    fixture.close_consumer(1, 1);
    fixture.consumer(2, 1, Failover);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0]);
}

#[test]
fn exclusive_consumer_is_replaced_only_if_its_connection_is_dead() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.take_events();
    fixture.consumer(2, 1, Exclusive);
    let [(1, SessionEvent::CheckLiveness { token, .. })] = fixture.take_events()[..] else {
        panic!("no probe")
    };
    fixture.send(1, TopicCommand::ConnectionAlive { token });
    let events = fixture.take_events_for(2);
    assert_eq!(code(&events[0]), Some(ErrorCode::ConsumerBusy));
    assert_eq!(text(&events[0]), "Exclusive consumer is already connected");
    fixture.consumer(2, 1, Exclusive);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.take_events_for(2)[0], subscribed(1));
}

#[test]
fn exclusive_subscription_released_during_probe_is_available() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.consumer(2, 1, Exclusive);
    fixture.close_consumer(1, 1);
    assert_eq!(fixture.take_events_for(2)[0], subscribed(1));
    fixture.consumer(2, 2, Exclusive);
    assert_eq!(
        code(&fixture.take_events_for(2)[0]),
        Some(ErrorCode::ConsumerBusy),
        "on one connection no probe is needed"
    );
}

#[test]
fn read_compacted_delivers_all_entries_and_is_rejected_for_shared() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    let mut add = subscribe(1, hulse_events::SubscriptionType::Exclusive);
    add.read_compacted = true;
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    let mut fixture = Fixture::new();
    let (code, text) = subscribe_error(&mut fixture, |add| {
        add.read_compacted = true;
        add.subscription_type = hulse_events::SubscriptionType::Shared;
    });
    assert_eq!(
        (code, text.as_str()),
        (
            Some(ErrorCode::NotAllowedError),
            "readCompacted only allowed on failover or exclusive subscriptions"
        )
    );
}

#[test]
fn reserved_and_empty_names_are_rejected() {
    let mut fixture = Fixture::new();
    for name in [
        "",
        "__compaction",
        "pulsar.dedup",
        "pulsar.repl.other",
        "__pending_ack_state",
        "transaction.subscription",
    ] {
        let (code, _) = subscribe_error(&mut fixture, |add| add.subscription = name.to_owned());
        assert_eq!(code, Some(ErrorCode::ProducerBusy), "{name}");
    }
    assert!(fixture.log.cursors.is_empty());
}

#[test]
fn limits_are_enforced() {
    let mut fixture = Fixture::with(|settings| settings.consumers_max = 1);
    fixture.consumer(2, 1, Shared);
    assert_eq!(
        subscribe_error(&mut fixture, |_| {}).0,
        Some(ErrorCode::ConsumerBusy)
    );
    let mut fixture = Fixture::with(|settings| settings.consumers_per_subscription_max = 1);
    fixture.consumer(2, 1, Shared);
    assert_eq!(
        subscribe_error(&mut fixture, |_| {}).0,
        Some(ErrorCode::ConsumerBusy)
    );
    let mut fixture = Fixture::with(|settings| settings.subscriptions_max = 1);
    fixture.consumer(2, 1, Shared);
    let (code, _) = subscribe_error(&mut fixture, |add| add.subscription = "other".to_owned());
    assert_eq!(code, Some(ErrorCode::NotAllowedError));
    let mut fixture = Fixture::with(|settings| settings.auto_create_subscriptions = false);
    assert_eq!(
        subscribe_error(&mut fixture, |_| {}).0,
        Some(ErrorCode::SubscriptionNotFound)
    );
}

#[test]
fn close_succeeds_for_unknown_and_pending_consumers() {
    let mut fixture = Fixture::new();
    let left = SessionEvent::ConsumerClosed {
        request_id: 77,
        consumer_id: 1,
    };
    fixture.close_consumer(1, 1);
    assert_eq!(fixture.take_events(), [(1, left.clone())]);
    fixture.auto_complete_log = false;
    fixture.consumer(1, 1, Shared);
    fixture.close_consumer(1, 1);
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::ServiceNotReady));
    assert_eq!(events[1], (1, left));
    fixture.complete_all();
    assert_eq!(fixture.take_events(), []);
}

#[test]
fn disconnect_removes_connected_and_pending_consumers() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.consumer(1, 2, Shared);
    fixture.auto_complete_log = false;
    let mut add = subscribe(3, Shared);
    add.subscription = "other".to_owned();
    fixture.subscribe(1, add);
    fixture.take_events();
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.complete_all();
    assert_eq!(fixture.take_events(), []);
    let stats = fixture.topic.stats();
    assert!(
        stats
            .subscriptions
            .iter()
            .all(|subscription| subscription.consumers.is_empty())
    );
    assert_eq!(stats.subscriptions.len(), 2);
}

#[test]
fn producer_waits_for_initial_subscription_being_created() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.auto_complete_log = false;
    fixture.consumer(1, 1, Shared);
    let add = AddProducer {
        initial_subscription: Some("sub".to_owned()),
        ..super::fixture::add_producer(1)
    };
    fixture.send(2, TopicCommand::AddProducer(Box::new(add)));
    assert_eq!(fixture.pending_requests().len(), 1);
    fixture.complete_all();
    assert_eq!(fixture.take_events().len(), 2);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(-1));
}
