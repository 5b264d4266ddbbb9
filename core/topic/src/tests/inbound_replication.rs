//! Entries from the replicator of another cluster.

use super::fixture::{Fixture, add_producer, code};
use bytes::Bytes;
use hulse_events::replication::{EDGE_REMOTE, PULLER_ADDRESS};
use hulse_events::{AddProducer, AdminOp, ErrorCode, SessionEvent, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use hulse_pulsar_wire::replication::{MARKER_RECEIPT, SOURCE_POSITION_PROPERTY};

pub fn connect_replicator(fixture: &mut Fixture, session: u64, from: &str, has_positions: bool) {
    let add = AddProducer {
        name: Some(format!("pulsar.repl.{from}-->here")),
        uses_source_positions: has_positions,
        ..add_producer(1)
    };
    fixture.send(session, TopicCommand::AddProducer(Box::new(add)));
    let events = fixture.take_events_for(session);
    assert!(matches!(events[..], [SessionEvent::ProducerReady { .. }]));
}

/// Message 0 of producer `p`, as entry 7:`entry` of cluster `east`.
fn metadata(entry: u64) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(100),
        replicated_from: Some("east".to_owned()),
        properties: vec![KeyValue {
            key: Some(SOURCE_POSITION_PROPERTY.into()),
            value: Some(format!("7:{entry}")),
        }],
        ..MessageMetadata::default()
    }
}

fn replicated(entry: u64) -> Bytes {
    encode_entry(&metadata(entry), b"x")
}

/// Sends an entry. Returns the ids of the receipt and whether it was stored, or `None` on an error.
fn send(fixture: &mut Fixture, entry: Bytes) -> Option<(u64, Option<u64>, bool)> {
    fixture.publish_entry(1, 1, 0, entry);
    match fixture.take_events_for(1).pop().unwrap() {
        SessionEvent::Stored {
            sequence_id,
            highest_sequence_id,
            position,
            ..
        } => Some((sequence_id, highest_sequence_id, position.entry >= 0)),
        _ => None,
    }
}

fn deduplicating(has_positions: bool) -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
    connect_replicator(&mut fixture, 1, "east", has_positions);
    fixture
}

#[test]
fn resent_entries_are_recognized_by_source_position() {
    let mut fixture = deduplicating(true);
    for (entry, is_stored) in [(3, true), (4, true), (3, false), (4, false), (9, true)] {
        let receipt = send(&mut fixture, replicated(entry));
        assert_eq!(receipt, Some((7, Some(entry), is_stored)));
    }
    // A local producer of the same name is independent.
    fixture.producer(2, 1, Some("p"));
    fixture.publish(2, 1, 0);
    assert_eq!(fixture.log.entries.len(), 4);
}

#[test]
fn source_positions_survive_a_crash_an_unload_and_days_without_a_link() {
    let mut fixture = deduplicating(true);
    send(&mut fixture, replicated(3));
    fixture.crash();
    connect_replicator(&mut fixture, 1, "east", true);
    assert_eq!(send(&mut fixture, replicated(3)), Some((7, Some(3), false)));

    let (request_id, op) = (1, Box::new(AdminOp::Unload));
    fixture.send(9, TopicCommand::Admin { request_id, op });
    fixture.crash();
    fixture.producer(2, 1, None);
    fixture.advance(3 * 24 * 3_600_000);
    fixture.publish(2, 1, 0);
    fixture.advance(3_600_000);
    connect_replicator(&mut fixture, 1, "east", true);
    assert_eq!(send(&mut fixture, replicated(3)), Some((7, Some(3), false)));
    assert_eq!(send(&mut fixture, replicated(4)), Some((7, Some(4), true)));
}

#[test]
fn a_rebuilt_source_cluster_starts_again_at_lower_positions() {
    let mut fixture = deduplicating(true);
    send(&mut fixture, replicated(50));
    let later = |entry| {
        let mut metadata = metadata(entry);
        metadata.publish_time = Some(200);
        encode_entry(&metadata, b"x")
    };
    for (entry, is_stored) in [(0, true), (1, true), (0, false)] {
        let receipt = send(&mut fixture, later(entry));
        assert_eq!(receipt, Some((7, Some(entry), is_stored)));
    }
}

#[test]
fn an_older_replicator_is_deduplicated_by_the_original_producer() {
    let mut fixture = deduplicating(false);
    let of = |name: &str| {
        let mut metadata = metadata(0);
        metadata.producer_name = Some(name.to_owned());
        encode_entry(&metadata, b"x")
    };
    for (name, is_stored) in [("p", true), ("q", true), ("p", false)] {
        assert_eq!(send(&mut fixture, of(name)), Some((0, None, is_stored)));
    }
}

#[test]
fn markers_have_their_own_receipt_and_are_not_counted() {
    let mut fixture = deduplicating(true);
    let mut marker = metadata(0);
    marker.marker_type = Some(10);
    for _ in 0..2 {
        let receipt = send(&mut fixture, encode_entry(&marker, b""));
        assert_eq!(receipt, Some((0, Some(MARKER_RECEIPT), true)));
    }
    assert_eq!(fixture.topic.stats().messages_in, 0);
}

#[test]
fn no_entry_overtakes_a_rejected_one() {
    let mut fixture = Fixture::with(|settings| settings.message_size_max = 200);
    connect_replicator(&mut fixture, 1, "east", true);
    let large = encode_entry(&metadata(1), &[0; 300]);
    assert_eq!(send(&mut fixture, large.clone()), None);
    assert_eq!(send(&mut fixture, replicated(2)), None);
    assert!(send(&mut fixture, replicated(1)).is_some());
    assert!(send(&mut fixture, replicated(2)).is_some());

    // The source may give up on an entry.
    assert_eq!(send(&mut fixture, large), None);
    fixture.advance(30_000);
    assert!(send(&mut fixture, replicated(3)).is_some());
}

#[test]
fn replicators_are_exempt_from_the_producer_limit_and_from_declaring_encryption() {
    let mut fixture = Fixture::with(|settings| settings.producers_max = 1);
    connect_replicator(&mut fixture, 1, "east", true);
    fixture.producer(2, 1, None);
    connect_replicator(&mut fixture, 3, "north", true);
    fixture.producer(4, 1, None);
    let events = fixture.take_events();
    let codes: Vec<_> = events.iter().map(|(_, event)| code(event)).collect();
    assert_eq!(codes, [None, Some(ErrorCode::ProducerBusy)]);

    let mut fixture = Fixture::with(|settings| settings.encryption_required = true);
    connect_replicator(&mut fixture, 1, "east", true);
    assert_eq!(send(&mut fixture, replicated(0)), None);
}

#[test]
fn no_pulled_entry_overtakes_a_rejected_one() {
    let mut fixture = Fixture::with(|settings| settings.message_size_max = 200);
    let pulled = MessageMetadata {
        replicated_from: Some(EDGE_REMOTE.to_owned()),
        properties: Vec::new(),
        ..metadata(0)
    };
    let add = AddProducer {
        address: PULLER_ADDRESS.to_owned(),
        ..add_producer(1)
    };
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
    assert!(send(&mut fixture, encode_entry(&pulled, b"x")).is_some());
    assert_eq!(send(&mut fixture, encode_entry(&pulled, &[0; 300])), None);
    assert_eq!(send(&mut fixture, encode_entry(&pulled, b"x")), None);
    assert_eq!(fixture.log.entries.len(), 1);
}
