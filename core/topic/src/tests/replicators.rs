//! Replicators' cursors, and what is delivered to replicators.

use super::fixture::{Fixture, at, deliveries, marker, sized_entry};
use crate::{TopicInput, TopicSettings};
use hulse_events::replication::{Remotes, ReplicatorProgress, ReplicatorUpdate, WINDOW_BYTES_MIN};
use hulse_events::{Delivery, LogRequest, Rate, SessionEvent};
use hulse_model::SessionId;
use std::sync::Arc;

const SESSION: u64 = 99;

fn known(names: &[&str]) -> Remotes {
    Remotes::Known(names.iter().map(|name| (*name).to_owned()).collect())
}

fn replicated(change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.replicators.remotes = known(&["b"]);
        change(settings);
    });
    fixture.auto_complete_writes = false;
    fixture
}

fn set_remotes(fixture: &mut Fixture, remotes: Remotes) {
    let mut settings = TopicSettings::clone(&fixture.settings);
    settings.replicators.remotes = remotes;
    fixture.change_settings(Arc::new(settings));
}

fn update(fixture: &mut Fixture, update: ReplicatorUpdate) -> Vec<Delivery> {
    let (remote, update) = ("b".to_owned(), Box::new(update));
    fixture.input(TopicInput::Replicator { remote, update });
    deliveries(fixture.take_events_for(SESSION))
}

fn connect(fixture: &mut Fixture) -> Vec<Delivery> {
    let connected = ReplicatorUpdate::Connected {
        session: SessionId(SESSION),
        consumer_id: 1,
        address: String::new(),
    };
    update(fixture, connected)
}

fn confirm(fixture: &mut Fixture, done: &[Delivery], window_bytes: u64) -> Vec<Delivery> {
    let progress = ReplicatorProgress {
        consumer_id: 1,
        positions: done.iter().map(|it| it.position).collect(),
        bytes: bytes(done),
        window_bytes,
        ..ReplicatorProgress::default()
    };
    update(fixture, ReplicatorUpdate::Progress(progress))
}

fn bytes(deliveries: &[Delivery]) -> u64 {
    deliveries.iter().map(|it| it.entry.len() as u64).sum()
}

fn backlogs(fixture: &Fixture) -> Vec<(String, u64)> {
    let all = fixture.topic.stats_at(fixture.now()).subscriptions;
    all.into_iter()
        .map(|it| (it.name, it.backlog_entries))
        .collect()
}

fn is_running(fixture: &Fixture) -> bool {
    (fixture.replicator_requests.last()).is_some_and(|request| request.options.is_some())
}

#[test]
fn a_producer_waits_until_the_cursor_is_stored() {
    let mut fixture = replicated(|_| {});
    fixture.auto_complete_log = false;
    fixture.producer(1, 1, None);
    fixture.complete(0);
    let is_creation = |request: &&LogRequest| matches!(request, LogRequest::CreateCursor { .. });
    assert!(fixture.pending_requests().iter().any(is_creation));
    assert!(fixture.take_events().is_empty() && !is_running(&fixture));
    fixture.complete_all();
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::ProducerReady { .. }]
    ));
    assert!(is_running(&fixture));
}

#[test]
fn only_a_readable_policy_removes_a_cursor() {
    let mut fixture = replicated(|_| {});
    fixture.publish_many(3);
    set_remotes(&mut fixture, Remotes::Unknown);
    fixture.crash();
    fixture.replicator_requests.clear();
    fixture.producer(1, 1, None);
    assert_eq!(backlogs(&fixture), [("pulsar.repl.b".to_owned(), 3)]);
    assert!(is_running(&fixture));
    set_remotes(&mut fixture, known(&[]));
    assert_eq!(backlogs(&fixture), []);
    assert!(!is_running(&fixture));
}

#[test]
fn the_window_limits_deliveries_in_bytes_and_a_disconnect_frees_them() {
    let mut fixture = replicated(|_| {});
    fixture.producer(1, 1, None);
    for number in 0..1000 {
        fixture.publish_entry(1, 1, number, sized_entry(number, 1, 1000));
    }
    let first = connect(&mut fixture);
    assert!((WINDOW_BYTES_MIN - 2000..=WINDOW_BYTES_MIN).contains(&bytes(&first)));
    let second = confirm(&mut fixture, &first, 500_000);
    assert!((498_000..=500_000).contains(&bytes(&second)));
    let reason = "lost".to_owned();
    assert_eq!(
        update(&mut fixture, ReplicatorUpdate::Disconnected { reason }),
        []
    );
    assert_eq!(connect(&mut fixture)[0].position, second[0].position);
}

#[test]
fn a_replicator_gets_markers_and_has_its_own_rate() {
    let rate = |messages| Rate {
        messages,
        ..Rate::UNLIMITED
    };
    let mut fixture = replicated(|settings| {
        settings.replicators.rate = rate(10);
        settings.dispatch_rate = rate(1);
        settings.subscription_dispatch_rate = rate(1);
    });
    fixture.advance(1000);
    fixture.producer(1, 1, None);
    fixture.publish_entry(1, 1, 0, marker());
    for number in 1..50 {
        fixture.publish(1, 1, number);
    }
    let first = connect(&mut fixture);
    assert_eq!(first[0].position, at(0));
    assert!((10..=11).contains(&first.len()), "{}", first.len());
    fixture.advance(1000);
    assert_eq!(fixture.take_deliveries(SESSION).len(), 10);
}

#[test]
fn a_backlog_keeps_the_topic_loaded_and_the_cursor_does_not_expire() {
    let mut fixture = replicated(|settings| {
        settings.subscription_expiry = std::time::Duration::from_secs(60);
    });
    fixture.publish_many(2);
    fixture.send(900, hulse_events::TopicCommand::SessionClosed);
    fixture.advance(3_600_000);
    assert_eq!(fixture.unload_count, 0);
    let all = connect(&mut fixture);
    assert_eq!(all.len(), 2);
    confirm(&mut fixture, &all, 0);
    fixture.advance(3_600_000);
    assert!(fixture.unload_count > 0 && !is_running(&fixture));
}

#[test]
fn replicated_dead_letters_are_still_retained() {
    let mut fixture = Fixture::named("persistent://public/default/t-s-DLQ", |settings| {
        settings.replicators.remotes = known(&["b"]);
    });
    fixture.publish_many(2);
    let all = connect(&mut fixture);
    confirm(&mut fixture, &all, 0);
    fixture.advance(1000);
    fixture.consumer(2, 1, hulse_events::SubscriptionType::Exclusive);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0, 1]);
}
