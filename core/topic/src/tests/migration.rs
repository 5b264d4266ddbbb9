//! Cluster migration: which clients are redirected, and when. See
//! `conversations/broker/migrated.txt` for the full scenario.

use super::fixture::{Fixture, add_producer, at, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{
    AccessMode, ClusterUrl, ErrorCode, InitialPosition, MigratedClient, SessionEvent, TopicCommand,
};
use hulse_model::Position;
use std::sync::Arc;

fn migrate(fixture: &mut Fixture, is_migrated: bool) {
    let to = ClusterUrl {
        broker: Some("pulsar://there:6650".to_owned()),
        broker_tls: None,
    };
    let settings = TopicSettings {
        migrated_to: is_migrated.then_some(to),
        ..TopicSettings::clone(&fixture.settings)
    };
    fixture.change_settings(Arc::new(settings));
}

/// Takes a session's migration-related events in short form.
fn event_summary(fixture: &mut Fixture, session: u64) -> Vec<String> {
    let events = fixture.take_events_for(session);
    let summary = events.into_iter().filter_map(|event| match event {
        SessionEvent::Migrated { client, .. } => Some(match client {
            MigratedClient::Pending(_) => "pending client migrates".to_owned(),
            client => format!("{client:?} migrates"),
        }),
        SessionEvent::CloseProducer { .. } | SessionEvent::CloseConsumer { .. } => {
            Some("closed".to_owned())
        }
        SessionEvent::ProducerRejected { error, .. }
        | SessionEvent::SubscribeRejected { error, .. } => Some(format!("{:?}", error.code)),
        SessionEvent::ProducerReady { ready: true, .. } | SessionEvent::Subscribed { .. } => {
            Some("in".to_owned())
        }
        _ => None,
    });
    summary.collect()
}

const REDIRECTED: [&str; 2] = ["pending client migrates", "ServiceNotReady"];

#[test]
fn waiting_producer_is_redirected() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    let mut waiting = add_producer(1);
    waiting.access_mode = AccessMode::WaitForExclusive;
    fixture.send(901, TopicCommand::AddProducer(Box::new(waiting)));
    fixture.take_events();
    migrate(&mut fixture, true);
    assert_eq!(
        event_summary(&mut fixture, 900),
        ["Producer(1) migrates", "closed"]
    );
    assert_eq!(event_summary(&mut fixture, 901), REDIRECTED);
}

#[test]
fn producer_with_pending_grant_is_redirected() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.auto_complete_log = false;
    let mut first = add_producer(1);
    first.access_mode = AccessMode::Exclusive;
    fixture.send(2, TopicCommand::AddProducer(Box::new(first)));
    assert_eq!(event_summary(&mut fixture, 2), [""; 0]);
    migrate(&mut fixture, true);
    assert_eq!(event_summary(&mut fixture, 2), REDIRECTED);
    fixture.complete_all();
    assert_eq!(event_summary(&mut fixture, 2), [""; 0]);
}

#[test]
fn consumer_migrates_after_its_acks_are_persisted() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.publish_many(2);
    migrate(&mut fixture, true);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(10_000);
    fixture.take_events();
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(event_summary(&mut fixture, 1), [""; 0]);
    fixture.advance(10_000);
    assert_eq!(
        event_summary(&mut fixture, 1),
        ["Consumer(1) migrates", "closed"]
    );
    fixture.consumer(2, 1, Exclusive);
    assert_eq!(event_summary(&mut fixture, 2), REDIRECTED);
    migrate(&mut fixture, false);
    fixture.consumer(3, 1, Exclusive);
    assert_eq!(event_summary(&mut fixture, 3), ["in"]);
}

#[test]
fn reader_receives_local_backlog() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    migrate(&mut fixture, true);
    let mut reader = subscribe(1, Exclusive);
    reader.durable = false;
    reader.initial_position = InitialPosition::Latest;
    reader.start = Some((Position::LATEST, None));
    fixture.subscribe(1, reader.clone());
    assert_eq!(event_summary(&mut fixture, 1), REDIRECTED);
    reader.start = Some((Position::EARLIEST, None));
    fixture.subscribe(2, reader);
    assert_eq!(event_summary(&mut fixture, 2), ["in"]);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0]);
}

#[test]
fn non_persistent_topic_migrates_all_clients() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
    fixture.consumer(1, 1, Shared);
    fixture.producer(2, 1, None);
    fixture.take_events();
    migrate(&mut fixture, true);
    assert_eq!(
        event_summary(&mut fixture, 1),
        ["Consumer(1) migrates", "closed"]
    );
    assert_eq!(
        event_summary(&mut fixture, 2),
        ["Producer(1) migrates", "closed"]
    );
    fixture.consumer(1, 1, Shared);
    fixture.producer(2, 1, None);
    assert_eq!(event_summary(&mut fixture, 1), REDIRECTED);
    assert_eq!(event_summary(&mut fixture, 2), REDIRECTED);
}

#[test]
fn missing_topic_is_not_created() {
    let mut fixture = Fixture::new();
    migrate(&mut fixture, true);
    fixture.producer(1, 1, None);
    let prepare = TopicCommand::Prepare {
        request_id: 7,
        may_create: true,
    };
    fixture.send(2, prepare);
    assert_eq!(event_summary(&mut fixture, 1), REDIRECTED);
    let events = fixture.take_events_for(2);
    let [
        SessionEvent::Migrated { .. },
        SessionEvent::Prepared {
            is_unused: is_blank,
            ..
        },
    ] = &events[..]
    else {
        panic!("{events:?}");
    };
    let error = is_blank.as_ref().expect_err("no topic");
    assert_eq!(error.code, ErrorCode::ServiceNotReady);
    migrate(&mut fixture, false);
    fixture.producer(1, 1, None);
    assert_eq!(event_summary(&mut fixture, 1), ["in"]);
}
