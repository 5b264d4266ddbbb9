//! Producer creation, publishing and closing.

use super::fixture::{Fixture, add_producer, at, code, entry, text};
use hulse_events::{ErrorCode, LogRequest, SessionEvent, SubscriptionType, TopicCommand};

fn ready(producer_id: u64, name: &str) -> SessionEvent {
    SessionEvent::ProducerReady {
        request_id: 1000 + producer_id,
        producer_id,
        name: name.to_owned(),
        last_sequence_id: -1,
        topic_epoch: None,
        ready: true,
    }
}

fn stored(producer_id: u64, sequence_id: u64, entry: i64) -> SessionEvent {
    SessionEvent::Stored {
        producer_id,
        sequence_id,
        highest_sequence_id: None,
        position: at(entry),
    }
}

fn close(fixture: &mut Fixture, session: u64, producer_id: u64, request_id: u64) {
    fixture.send(
        session,
        TopicCommand::CloseProducer {
            request_id,
            producer_id,
        },
    );
}

const DROPPED: SessionEvent = SessionEvent::Dropped { producer_id: 1 };
const CLOSED: SessionEvent = SessionEvent::CloseProducer { producer_id: 1 };

#[test]
fn unnamed_producers_get_unique_names() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.producer(2, 1, Some(""));
    assert_eq!(
        fixture.take_events(),
        [
            (1, ready(1, "standalone-7-0")),
            (2, ready(1, "standalone-7-1"))
        ]
    );
}

#[test]
fn generated_name_avoids_user_provided_name() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("standalone-7-0"));
    fixture.producer(1, 2, None);
    assert_eq!(fixture.take_events()[1], (1, ready(2, "standalone-7-1")));
}

#[test]
fn receipts_are_ordered_and_follow_appends() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 10);
    fixture.publish(1, 1, 11);
    assert_eq!(fixture.take_events(), []);
    assert_eq!(
        fixture.topic.stats().pending_bytes,
        2 * entry(0, 1).len() as u64
    );
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [(1, stored(1, 10, 0))]);
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [(1, stored(1, 11, 1))]);
    assert_eq!(fixture.topic.stats().pending_bytes, 0);
    assert_eq!(fixture.topic.stats().producers[0].messages_in, 2);
}

#[test]
fn publish_from_unknown_producer_is_dropped() {
    let mut fixture = Fixture::new();
    fixture.publish(1, 1, 0);
    assert_eq!(fixture.take_events(), [(1, DROPPED)]);
    assert!(fixture.log.entries.is_empty());
}

#[test]
fn repeated_producer_request_succeeds() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.producer(1, 1, Some("a"));
    assert_eq!(
        fixture.take_events(),
        [(1, ready(1, "a")), (1, ready(1, "a"))]
    );
    assert_eq!(fixture.topic.stats().producers.len(), 1);
}

#[test]
fn a_higher_epoch_of_the_same_producer_is_kept() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    let mut add = add_producer(1);
    add.name = Some("a".to_owned());
    add.epoch = 4;
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
    assert_eq!(fixture.take_events()[1], (1, ready(1, "a")));
    assert_eq!(fixture.topic.stats().producers[0].epoch, 4);
}

#[test]
fn duplicate_pending_request_gets_service_not_ready() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, Some("a"));
    fixture.producer(1, 1, Some("a"));
    let events = fixture.take_events();
    assert_eq!(events.len(), 1);
    assert_eq!(code(&events[0].1), Some(ErrorCode::ServiceNotReady));
    fixture.complete_all();
    assert_eq!(fixture.take_events(), [(1, ready(1, "a"))]);
}

fn provoke_name_conflict(fixture: &mut Fixture) -> u64 {
    fixture.producer(1, 1, Some("a"));
    fixture.take_events();
    fixture.producer(2, 1, Some("a"));
    match &fixture.take_events()[..] {
        [(1, SessionEvent::CheckLiveness { topic, token })] => {
            assert_eq!(topic, fixture.topic.name());
            *token
        }
        other => panic!("expected a probe, got {other:?}"),
    }
}

#[test]
fn name_held_by_live_connection_is_rejected() {
    let mut fixture = Fixture::new();
    let token = provoke_name_conflict(&mut fixture);
    fixture.send(3, TopicCommand::ConnectionAlive { token });
    assert_eq!(
        fixture.take_events(),
        [],
        "only the probed session can respond"
    );
    fixture.send(1, TopicCommand::ConnectionAlive { token });
    let events = fixture.take_events();
    assert_eq!(events.len(), 1);
    assert_eq!(code(&events[0].1), Some(ErrorCode::ProducerBusy));
    assert_eq!(
        text(&events[0].1),
        "Producer with name 'a' is already connected to topic 'persistent://public/default/t'"
    );
}

#[test]
fn name_held_by_dead_connection_is_reassigned() {
    let mut fixture = Fixture::new();
    provoke_name_conflict(&mut fixture);
    fixture.producer(3, 1, Some("a"));
    assert_eq!(fixture.take_events(), [], "one probe is enough");
    fixture.send(1, TopicCommand::SessionClosed);
    let events = fixture.take_events();
    assert_eq!(
        events[0],
        (2, ready(1, "a")),
        "the first waiting producer gets the name"
    );
    assert!(
        matches!(events[1], (2, SessionEvent::CheckLiveness { .. })),
        "and is probed on behalf of the next one"
    );
}

#[test]
fn name_released_during_probe_is_available() {
    let mut fixture = Fixture::new();
    let token = provoke_name_conflict(&mut fixture);
    close(&mut fixture, 1, 1, 9);
    assert_eq!(
        fixture.take_events(),
        [
            (
                1,
                SessionEvent::ProducerClosed {
                    request_id: 9,
                    producer_id: 1
                }
            ),
            (2, ready(1, "a"))
        ]
    );
    fixture.send(1, TopicCommand::ConnectionAlive { token });
    assert_eq!(fixture.take_events(), []);
}

#[test]
fn a_name_taken_on_the_same_connection_needs_no_probe() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.producer(1, 2, Some("a"));
    assert_eq!(
        code(&fixture.take_events()[1].1),
        Some(ErrorCode::ProducerBusy)
    );
}

#[test]
fn producer_close_waits_for_pending_publishes() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    close(&mut fixture, 1, 1, 9);
    assert_eq!(fixture.take_events(), []);
    fixture.publish(1, 1, 1);
    assert_eq!(
        fixture.take_events(),
        [(1, DROPPED)],
        "the producer is closing"
    );
    fixture.complete_all();
    assert_eq!(
        fixture.take_events(),
        [
            (1, stored(1, 0, 0)),
            (
                1,
                SessionEvent::ProducerClosed {
                    request_id: 9,
                    producer_id: 1
                }
            )
        ]
    );
    close(&mut fixture, 1, 1, 10);
    assert_eq!(
        fixture.take_events(),
        [(
            1,
            SessionEvent::ProducerClosed {
                request_id: 10,
                producer_id: 1
            }
        )]
    );
}

#[test]
fn a_producer_closed_while_it_waits_is_not_created() {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, Some("a"));
    close(&mut fixture, 1, 1, 9);
    let events = fixture.take_events();
    assert_eq!(code(&events[0].1), Some(ErrorCode::ServiceNotReady));
    assert_eq!(
        events[1],
        (
            1,
            SessionEvent::ProducerClosed {
                request_id: 9,
                producer_id: 1
            }
        )
    );
    fixture.complete_all();
    assert_eq!(fixture.take_events(), []);
    assert!(fixture.topic.stats().producers.is_empty());
}

#[test]
fn failed_append_closes_producers_until_pending_appends_complete() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.producer(2, 1, Some("b"));
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.publish(2, 1, 0);
    fixture.publish(1, 1, 1);
    fixture.log.appends_to_fail = 3;
    fixture.complete(0);
    assert_eq!(fixture.take_events_for(1), [DROPPED, DROPPED, CLOSED]);
    assert_eq!(fixture.take_events_for(2), [DROPPED, CLOSED]);
    fixture.publish(1, 1, 2);
    assert_eq!(fixture.take_events_for(1), [DROPPED]);
    fixture.producer(1, 2, Some("a"));
    assert_eq!(fixture.take_events(), [], "it waits");
    fixture.complete(0);
    assert_eq!(fixture.take_events(), []);
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [], "the log checks its stores");
    fixture.complete(0);
    assert_eq!(fixture.take_events(), [(1, ready(2, "a"))]);
    fixture.publish(1, 2, 0);
    fixture.complete_all();
    assert_eq!(fixture.take_events(), [(1, stored(2, 0, 0))]);
    assert_eq!(fixture.topic.stats().publish_failures, 3);
    assert_eq!(fixture.reports.len(), 1, "once, not per entry");
}

#[test]
fn publish_from_lost_connection_is_stored_without_receipt() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("a"));
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.complete_all();
    assert_eq!(fixture.take_events(), []);
    assert_eq!(fixture.log.entries.len(), 1);
}

#[test]
fn initial_subscription_is_created_before_producer_is_ready() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.auto_complete_log = false;
    let mut add = add_producer(1);
    add.initial_subscription = Some("sub".to_owned());
    fixture.send(1, TopicCommand::AddProducer(Box::new(add.clone())));
    assert_eq!(fixture.take_events(), []);
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::CreateCursor { .. }]
    ));
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events()[..],
        [(1, SessionEvent::ProducerReady { .. })]
    ));
    fixture.auto_complete_log = true;
    fixture.consumer(2, 1, SubscriptionType::Shared);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0, 1], "from the first entry");
    add.initial_subscription = Some("pulsar.dedup".to_owned());
    add.producer_id = 2;
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::ProducerBusy)
    );
}

#[test]
fn producers_and_pending_clients_are_bounded() {
    let mut fixture = Fixture::with(|settings| settings.producers_max = 1);
    fixture.producer(1, 1, None);
    fixture.producer(1, 2, None);
    assert_eq!(
        code(&fixture.take_events()[1].1),
        Some(ErrorCode::ProducerBusy)
    );
    let mut fixture = Fixture::with(|settings| settings.pending_admissions_max = 1);
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, None);
    fixture.producer(1, 2, None);
    assert_eq!(
        code(&fixture.take_events()[0].1),
        Some(ErrorCode::ServiceNotReady)
    );
}

#[test]
fn an_initial_subscription_is_not_created_where_that_is_switched_off() {
    let mut fixture = Fixture::with(|settings| settings.auto_create_subscriptions = false);
    let mut add = add_producer(1);
    add.initial_subscription = Some("sub".to_owned());
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::NotAllowedError)
    );
    assert!(fixture.log.cursors.is_empty());
}

#[test]
fn producer_waiting_for_name_is_admitted_after_owner_is_closed() {
    let mut fixture = Fixture::new();
    provoke_name_conflict(&mut fixture);
    fixture.log.appends_to_fail = 1;
    fixture.publish(1, 1, 0);
    fixture.take_events();
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.take_events(), [(2, ready(1, "a"))]);
}
