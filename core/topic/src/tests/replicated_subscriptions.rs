//! Snapshots and updates of replicated subscriptions. The local cluster is `standalone`.

use super::fixture::{Fixture, at, subscribe};
use super::inbound_replication::connect_replicator;
use crate::TopicInput;
use hulse_events::replication::{Remotes, ReplicatorUpdate};
use hulse_events::{AddConsumer, BacklogQuota, BacklogQuotaPolicy, SubscriptionType};
use hulse_model::{Position, SessionId, WallTime};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::MessageMetadata;
use hulse_replicated_subscriptions::{ClusterPositions, Marker};

const LOCAL: &str = "standalone";
const CONSUMER: u64 = 1;
const PRODUCER: u64 = 2;
const INBOUND: u64 = 3;

/// A topic with connected replicators, a producer and another cluster's replicator.
pub(super) fn replicated_to(remotes: &[&str]) -> Fixture {
    let names = remotes.iter().map(|name| (*name).to_owned()).collect();
    let mut fixture =
        Fixture::with(|settings| settings.replicators.remotes = Remotes::Known(names));
    fixture.producer(PRODUCER, 1, None);
    connect_replicator(&mut fixture, INBOUND, remotes[0], true);
    for (consumer_id, remote) in (0..).zip(remotes) {
        let update = ReplicatorUpdate::Connected {
            session: SessionId(50),
            consumer_id,
            address: String::new(),
        };
        update_replicator(&mut fixture, remote, update);
    }
    fixture
}

fn update_replicator(fixture: &mut Fixture, remote: &str, update: ReplicatorUpdate) {
    let (remote, update) = (remote.to_owned(), Box::new(update));
    fixture.input(TopicInput::Replicator { remote, update });
}

/// Subscribes, and returns the id of the snapshot that this starts.
fn subscribe_replicated(fixture: &mut Fixture) -> String {
    let add = AddConsumer {
        is_replicated: true,
        ..subscribe(1, SubscriptionType::Shared)
    };
    fixture.subscribe(CONSUMER, add);
    fixture.flow(CONSUMER, 1, 100);
    fixture.advance(0);
    request_ids(fixture).pop().unwrap()
}

/// Stores a marker as from the replicator of a cluster.
pub(super) fn receive(fixture: &mut Fixture, from: &str, marker: Marker) {
    let entry = marker.encode(None, WallTime(1));
    let headers = EntryHeaders::parse(&entry).unwrap();
    let mut metadata = MessageMetadata::decode(headers.metadata).unwrap();
    metadata.replicated_from = Some(from.to_owned());
    fixture.publish_entry(INBOUND, 1, 0, encode_entry(&metadata, headers.payload));
}

fn respond(fixture: &mut Fixture, cluster: &str, id: &str, entry: i64) {
    let response = Marker::Response {
        id: id.to_owned(),
        cluster: cluster.to_owned(),
        position: Position::new(9, entry),
    };
    receive(fixture, cluster, response);
}

pub(super) fn update(subscription: &str, positions: &[(&str, Position)]) -> Marker {
    let positions = positions.iter().map(|(name, at)| ((*name).to_owned(), *at));
    Marker::Update {
        subscription: subscription.to_owned(),
        positions: positions.collect::<ClusterPositions>(),
    }
}

fn markers(fixture: &Fixture) -> Vec<Marker> {
    let entries = fixture.log.entries.values();
    entries.filter_map(|entry| Marker::decode(entry)).collect()
}

fn request_ids(fixture: &Fixture) -> Vec<String> {
    let id = |marker| match marker {
        Marker::Request { id, .. } => Some(id),
        _ => None,
    };
    markers(fixture).into_iter().filter_map(id).collect()
}

fn mark_delete(fixture: &Fixture, name: &str) -> Option<Position> {
    let mut all = fixture.topic.stats().subscriptions.into_iter();
    all.find(|it| it.name == name).map(|it| it.mark_delete)
}

#[test]
fn an_update_follows_the_ack_of_everything_before_the_response() {
    let mut fixture = replicated_to(&["east"]);
    let id = subscribe_replicated(&mut fixture);
    let announcement = update("sub", &[("east", Position::EARLIEST)]);
    assert!(markers(&fixture).contains(&announcement));
    fixture.publish(PRODUCER, 1, 0);
    fixture.publish(PRODUCER, 1, 1);
    respond(&mut fixture, "east", &id, 5);
    assert_eq!(fixture.take_entry_ids(CONSUMER), [2, 3]);

    let expected = update("sub", &[("east", Position::new(9, 5))]);
    fixture.ack(CONSUMER, 1, &[at(3)]);
    assert!(!markers(&fixture).contains(&expected));
    fixture.ack(CONSUMER, 1, &[at(2)]);
    assert_eq!(markers(&fixture).last(), Some(&expected));
}

#[test]
fn three_clusters_need_a_second_round_that_resent_responses_do_not_complete() {
    let mut fixture = replicated_to(&["east", "west"]);
    let first = subscribe_replicated(&mut fixture);
    for _ in 0..2 {
        respond(&mut fixture, "east", &first, 5);
        respond(&mut fixture, "west", &first, 6);
    }
    let second = request_ids(&fixture).pop().unwrap();
    respond(&mut fixture, "east", &second, 50);
    let is_snapshot = |marker: &Marker| matches!(marker, Marker::Snapshot { .. });
    assert!(!markers(&fixture).iter().any(is_snapshot));
    respond(&mut fixture, "west", &second, 60);
    let positions = [("east", Position::new(9, 5)), ("west", Position::new(9, 6))];
    assert_eq!(markers(&fixture).last(), Some(&update("sub", &positions)));
}

#[test]
fn snapshots_need_new_messages_and_connected_replicators() {
    let mut fixture = replicated_to(&["east"]);
    let id = subscribe_replicated(&mut fixture);
    respond(&mut fixture, "east", &id, 5);
    fixture.advance(60_000);
    assert_eq!(request_ids(&fixture).len(), 1);
    fixture.publish(PRODUCER, 1, 0);
    fixture.advance(1000);
    assert_eq!(request_ids(&fixture).len(), 2);

    let reason = "reset".to_owned();
    update_replicator(
        &mut fixture,
        "east",
        ReplicatorUpdate::Disconnected { reason },
    );
    fixture.publish(PRODUCER, 1, 1);
    fixture.advance(60_000);
    assert_eq!(request_ids(&fixture).len(), 2);
    let stats = fixture.topic.stats().snapshots.unwrap();
    assert_eq!((stats.completed, stats.timed_out, stats.pending), (1, 1, 0));
}

#[test]
fn a_request_is_answered_with_its_own_position() {
    let mut fixture = replicated_to(&["east"]);
    fixture.publish(PRODUCER, 1, 0);
    let (id, source) = ("7".to_owned(), "east".to_owned());
    receive(&mut fixture, "east", Marker::Request { id, source });
    let expected = Marker::Response {
        id: "7".to_owned(),
        cluster: LOCAL.to_owned(),
        position: at(1),
    };
    assert_eq!(markers(&fixture).last(), Some(&expected));
}

#[test]
fn an_update_creates_and_moves_a_subscription_durably() {
    let mut fixture = replicated_to(&["east"]);
    (0..5).for_each(|number| fixture.publish(PRODUCER, 1, number));
    for entry in [2, 1] {
        receive(&mut fixture, "east", update("sub", &[(LOCAL, at(entry))]));
    }
    fixture.advance(1000);
    fixture.crash();
    fixture.consumer(CONSUMER, 1, SubscriptionType::Shared);
    fixture.flow(CONSUMER, 1, 100);
    assert_eq!(fixture.take_entry_ids(CONSUMER), [3, 4]);
}

#[test]
fn updates_that_could_discard_messages_are_ignored() {
    let mut fixture = replicated_to(&["east"]);
    fixture.consumer(CONSUMER, 1, SubscriptionType::Shared);
    fixture.publish(PRODUCER, 1, 0);
    let names = ["sub", "pulsar.repl.east"];
    let before = names.map(|name| mark_delete(&fixture, name));
    receive(&mut fixture, "unlisted", update("sub", &[(LOCAL, at(0))]));
    receive(&mut fixture, "east", update("sub", &[("west", at(0))]));
    receive(&mut fixture, "east", update("sub", &[(LOCAL, at(99))]));
    receive(&mut fixture, "east", update(names[1], &[(LOCAL, at(0))]));
    let from_client = update("sub", &[(LOCAL, at(0))]).encode(None, WallTime(1));
    fixture.publish_entry(PRODUCER, 1, 1, from_client);
    assert_eq!(names.map(|name| mark_delete(&fixture, name)), before);
}

#[test]
fn a_subscription_without_consumers_passes_markers_but_no_message() {
    let mut fixture = replicated_to(&["east"]);
    fixture.publish(PRODUCER, 1, 0);
    receive(
        &mut fixture,
        "east",
        update("sub", &[(LOCAL, Position::EARLIEST)]),
    );
    fixture.publish(PRODUCER, 1, 1);
    receive(&mut fixture, "east", update("sub", &[(LOCAL, at(0))]));
    assert_eq!(mark_delete(&fixture, "sub"), Some(at(1)));

    // The markers are found after a crash and a failed read too.
    fixture.log.reads_to_fail = u32::MAX;
    receive(&mut fixture, "east", update("sub", &[(LOCAL, at(2))]));
    fixture.advance(1000);
    fixture.crash();
    fixture.producer(PRODUCER, 1, None);
    assert_eq!(mark_delete(&fixture, "sub"), Some(at(2)));
    fixture.log.reads_to_fail = 0;
    fixture.advance(10_000);
    assert_eq!(
        mark_delete(&fixture, "sub"),
        fixture.topic.stats().last_position
    );
}

#[test]
fn a_subscription_without_consumers_moves_no_other_cluster() {
    let mut fixture = replicated_to(&["east"]);
    let id = subscribe_replicated(&mut fixture);
    fixture.close_consumer(CONSUMER, 1);
    respond(&mut fixture, "east", &id, 5);
    assert_eq!(
        mark_delete(&fixture, "sub"),
        fixture.topic.stats().last_position
    );
    assert!(matches!(
        markers(&fixture).last(),
        Some(Marker::Snapshot { .. })
    ));

    fixture.advance(1000);
    let id = subscribe_replicated(&mut fixture);
    respond(&mut fixture, "east", &id, 6);
    assert_eq!(
        markers(&fixture).last(),
        Some(&update("sub", &[("east", Position::new(9, 6))]))
    );
}

#[test]
fn a_full_quota_has_the_consumers_cluster_take_a_snapshot() {
    let mut full = replicated_to(&["east"]);
    let mut settings = crate::TopicSettings::clone(&full.settings);
    settings.backlog_bytes = BacklogQuota {
        limit: Some(1),
        policy: BacklogQuotaPolicy::ProducerException,
    };
    full.change_settings(settings.into());
    full.publish(PRODUCER, 1, 0);
    receive(
        &mut full,
        "east",
        update("sub", &[(LOCAL, Position::EARLIEST)]),
    );
    assert!(request_ids(&full).is_empty());
    full.producer(9, 1, None);
    full.advance(1000);
    let asking = request_ids(&full).pop().unwrap();

    let mut active = replicated_to(&["east"]);
    let first = subscribe_replicated(&mut active);
    respond(&mut active, "east", &first, 5);
    // An ordinary request starts none, or two clusters would never stop.
    for (id, own_requests) in [("7".to_owned(), 0), (asking, 1)] {
        let source = "east".to_owned();
        let before = request_ids(&active).len();
        receive(&mut active, "east", Marker::Request { id, source });
        active.advance(5000);
        assert_eq!(request_ids(&active).len(), before + 1 + own_requests);
    }
}
