//! Links between Hulse brokers store each message once and whole.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, add_producer, at, chunk_entry, deliveries, entry, subscribe};
use super::whole_messages::changed;
use bytes::Bytes;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::source_stamp::{STAMP_FOR_PROPERTY, SourceEpoch, SourceStamp};
use hulse_events::{
    AddConsumer, AddProducer, AdminOp, ChunkHabits, Delivery, SeekTarget, SessionEvent,
    TopicCommand,
};
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::proto::KeyValue;
use hulse_pulsar_wire::replication::{
    OWN_SEQUENCE_ID_PROPERTY, edge_sequence_id, stamp, with_stamp,
};

const LINK_VERSION: &str = "Hulse-client-v0.2.0-replicator";
const EDGE: &str = "shop@1-0123abcd";
const EPOCH: SourceEpoch = SourceEpoch {
    log_created_ms: 10,
    rewinds: 0,
    opening: 20,
};

#[derive(Debug, PartialEq)]
enum Outcome {
    Stored,
    Dropped,
    Refused,
}
use Outcome::{Dropped, Refused, Stored};

fn connect(fixture: &mut Fixture) {
    fixture.send(1, TopicCommand::SessionClosed);
    let add = AddProducer {
        name: Some(EDGE.to_owned()),
        client_version: LINK_VERSION.to_owned(),
        ..add_producer(1)
    };
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
}

fn linked(deduplicates: bool) -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = deduplicates);
    fixture.consumer(2, 1, Shared);
    connect(&mut fixture);
    fixture
}

/// An entry as the edge link of 0.2.0 sends it.
fn forwarded(entry: &Bytes, sequence_id: u64) -> Bytes {
    changed(entry, |metadata| {
        metadata.producer_name = Some(EDGE.to_owned());
        metadata.sequence_id = Some(sequence_id);
        metadata.properties = vec![KeyValue {
            key: Some(OWN_SEQUENCE_ID_PROPERTY.to_owned()),
            value: Some(EDGE.to_owned()),
        }];
    })
}

fn stamped(entry: &Bytes, (ledger, id): (i64, i64), epoch: SourceEpoch) -> Bytes {
    let position = Position::new(ledger, id);
    with_stamp(
        &forwarded(entry, edge_sequence_id(position).unwrap()),
        &SourceStamp { position, epoch }.encode(EDGE),
    )
    .unwrap()
}

fn send(fixture: &mut Fixture, entry: Bytes) -> Outcome {
    let before = fixture.log.entries.len();
    fixture.publish_entry(1, 1, 0, entry);
    match fixture.take_events_for(1).pop().unwrap() {
        SessionEvent::Stored { .. } if fixture.log.entries.len() > before => Stored,
        SessionEvent::Stored { .. } => Dropped,
        SessionEvent::NotStored { .. } => Refused,
        other => panic!("{other:?}"),
    }
}

#[test]
fn positions_are_compared_without_deduplication_and_across_loads() {
    let mut fixture = linked(false);
    let at_source = |id| stamped(&entry(0, 1), (7, id), EPOCH);
    assert_eq!(
        [3, 3].map(|id| send(&mut fixture, at_source(id))),
        [Stored, Dropped]
    );
    fixture.crash();
    connect(&mut fixture);
    assert_eq!(
        [3, 4].map(|id| send(&mut fixture, at_source(id))),
        [Dropped, Stored]
    );
    assert_done(&mut fixture, AdminOp::Unload);
    connect(&mut fixture);
    assert_eq!(
        [4, 5].map(|id| send(&mut fixture, at_source(id))),
        [Dropped, Stored]
    );
    // Applications are still not deduplicated.
    fixture.producer(3, 1, Some("p"));
    (0..2).for_each(|_| fixture.publish(3, 1, 0));
    assert_eq!(fixture.log.entries.len(), 5);
    assert_eq!(fixture.topic.stats().deduplication, "Disabled");
}

/// Pulsar's format keeps nothing else of an edge link.
#[test]
fn the_sequence_id_of_an_edge_link_follows_its_restore() {
    let mut sequences = crate::Sequences::default();
    for (ledger, opening) in [(9, 20), (5, 21)] {
        let epoch = SourceEpoch { opening, ..EPOCH };
        sequences.replay(
            &stamped(&entry(0, 1), (ledger, 0), epoch),
            hulse_model::Instant(0),
        );
    }
    let last = edge_sequence_id(Position::new(5, 0)).unwrap();
    let (_, id) = sequences
        .persisted()
        .find(|(name, _)| name == EDGE)
        .unwrap();
    assert_eq!(id, last.cast_signed());
}

#[test]
fn a_position_is_new_in_another_log_after_a_rewind_and_after_a_restore() {
    let opened = |opening| SourceEpoch { opening, ..EPOCH };
    for (ledger, epoch, expected) in [
        (5, EPOCH, Dropped),
        (5, opened(15), Stored),
        (5, opened(25), Stored),
        (7, opened(15), Stored),
        (
            7,
            SourceEpoch {
                log_created_ms: 5,
                ..EPOCH
            },
            Stored,
        ),
        (
            7,
            SourceEpoch {
                rewinds: 1,
                ..EPOCH
            },
            Stored,
        ),
    ] {
        let mut fixture = linked(true);
        send(&mut fixture, stamped(&entry(0, 1), (7, 9), EPOCH));
        assert_done(&mut fixture, AdminOp::Unload);
        connect(&mut fixture);
        let outcomes =
            [0, 0].map(|id| send(&mut fixture, stamped(&entry(0, 1), (ledger, id), epoch)));
        assert_eq!(outcomes, [expected, Dropped], "{ledger}, {epoch:?}");
    }
}

#[test]
fn the_last_openings_of_a_source_are_remembered_across_loads() {
    let written_in = |opening: u64, id| {
        let epoch = SourceEpoch { opening, ..EPOCH };
        stamped(&entry(0, 1), (opening.cast_signed(), id), epoch)
    };
    let mut fixture = linked(false);
    for opening in 1..=34 {
        assert_eq!(send(&mut fixture, written_in(opening, 0)), Stored);
    }
    fixture.crash();
    connect(&mut fixture);
    assert_done(&mut fixture, AdminOp::Unload);
    connect(&mut fixture);
    for opening in 2..=34 {
        assert_eq!(send(&mut fixture, written_in(opening, 0)), Dropped);
    }
    assert_eq!(send(&mut fixture, written_in(1, 0)), Stored);
    assert_eq!(send(&mut fixture, written_in(20, 1)), Stored);
}

#[test]
fn a_chunked_message_is_stored_again_only_after_a_rewind() {
    let mut fixture = linked(false);
    for (rewinds, expected) in [(0, Stored), (0, Dropped), (1, Stored), (1, Dropped)] {
        for id in 0..2 {
            let chunk = stamped(
                &chunk_entry("A", id, 2),
                (7, 1),
                SourceEpoch { rewinds, ..EPOCH },
            );
            assert_eq!(send(&mut fixture, chunk), expected);
        }
    }
}

#[test]
fn a_message_that_a_link_has_left_is_abandoned_and_can_be_sent_again_however_slowly() {
    for deduplicates in [false, true] {
        let mut fixture = linked(deduplicates);
        let chunk = |id| stamped(&chunk_entry("A", id, 2), (7, 1), EPOCH);
        send(&mut fixture, chunk(0));
        fixture.advance(300_000);
        assert_eq!(fixture.reason(0), "abandoned");
        let later = stamped(&entry(0, 1), (7, 2), EPOCH);
        assert_eq!(
            [chunk(1), later.clone()].map(|entry| send(&mut fixture, entry)),
            [Refused, Refused]
        );
        connect(&mut fixture);
        assert_eq!(send(&mut fixture, chunk(0)), Stored);
        fixture.advance(900_000);
        assert_eq!(
            [chunk(1), later].map(|entry| send(&mut fixture, entry)),
            [Stored, Stored]
        );
        fixture.flow(2, 1, 10);
        assert_eq!(fixture.take_entry_ids(2), [1, 2, 3]);
    }
}

#[test]
fn an_older_link_starts_an_abandoned_message_again_although_later_entries_are_stored() {
    let mut fixture = linked(true);
    send(&mut fixture, forwarded(&chunk_entry("A", 0, 2), 0));
    for id in [1, 2] {
        let later = changed(&entry(0, 1), |metadata| {
            metadata.publish_time = Some(id << 50)
        });
        send(&mut fixture, forwarded(&later, id));
    }
    fixture.advance(300_000);
    for expected in [[Dropped, Refused], [Stored, Stored]] {
        connect(&mut fixture);
        let chunks = [(0, 0), (1, 3)]
            .map(|(id, sequence_id)| forwarded(&chunk_entry("A", id, 2), sequence_id));
        assert_eq!(chunks.map(|chunk| send(&mut fixture, chunk)), expected);
    }
}

#[test]
fn a_message_that_is_damaged_at_its_source_does_not_stop_the_link() {
    let mut fixture = linked(false);
    let chunks = [("A", 1, 1), ("B", 0, 2), ("B", 2, 2)]
        .map(|(name, id, end)| stamped(&chunk_entry(name, id, 3), (7, end), EPOCH));
    assert_eq!(
        chunks.map(|chunk| send(&mut fixture, chunk)),
        [Dropped, Stored, Dropped]
    );
}

#[test]
fn an_application_gets_no_power_from_a_name() {
    let mut fixture = linked(true);
    send(&mut fixture, forwarded(&chunk_entry("A", 0, 2), 0));
    send(&mut fixture, stamped(&entry(0, 1), (7, 1), EPOCH));
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.producer(1, 1, Some(EDGE));
    fixture.publish_entry(
        1,
        1,
        1 << 40,
        forwarded(&chunk_entry("hulse-copy-job-0", 0, 2), 1 << 40),
    );
    for id in [1 << 50, 1 << 51] {
        let later = changed(&entry(0, 1), |metadata| metadata.publish_time = Some(id));
        fixture.publish_entry(1, 1, id, forwarded(&later, id));
    }
    fixture.flow(2, 1, 10);
    assert!(fixture.take_entry_ids(2).ends_with(&[3, 4]));
    fixture.advance(300_000);
    assert_eq!(
        [0, 2].map(|id| fixture.reason(id) == "abandoned"),
        [false, true]
    );
    connect(&mut fixture);
    assert_eq!(
        send(&mut fixture, stamped(&entry(0, 1), (7, 2), EPOCH)),
        Stored
    );
}

/// The log is `A0 x A1`.
fn interleaved() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(2, 1, Exclusive);
    fixture.close_consumer(2, 1);
    fixture.producer(1, 1, None);
    for entry in [chunk_entry("A", 0, 2), entry(0, 1), chunk_entry("A", 1, 2)] {
        send(&mut fixture, entry);
    }
    fixture
}

fn pull(fixture: &mut Fixture, wants_stamps: bool) -> Vec<Delivery> {
    let metadata =
        Vec::from_iter(wants_stamps.then(|| (STAMP_FOR_PROPERTY.to_owned(), EDGE.to_owned())));
    fixture.subscribe(
        2,
        AddConsumer {
            client_version: LINK_VERSION.to_owned(),
            metadata,
            ..subscribe(1, Exclusive)
        },
    );
    fixture.flow(2, 1, 10);
    deliveries(fixture.take_events_for(2))
}

#[test]
fn pulled_entries_are_stamped_with_their_messages_ends_and_the_rewinds() {
    let mut fixture = interleaved();
    for rewinds in 0..2 {
        let stamps = pull(&mut fixture, true).into_iter().map(|delivery| {
            let headers = EntryHeaders::parse(&delivery.entry).unwrap();
            headers.verify_checksum().unwrap();
            let stamp = SourceStamp::decode(stamp(headers.metadata).unwrap(), EDGE).unwrap();
            (stamp.position.entry, stamp.epoch.rewinds)
        });
        assert_eq!(Vec::from_iter(stamps), [1, 2, 2].map(|end| (end, rewinds)));
        let seek = TopicCommand::Seek {
            request_id: 9,
            consumer_id: 1,
            target: SeekTarget::Id(at(0), None),
        };
        fixture.send(2, seek);
        fixture.crash();
    }
}

#[test]
fn an_older_puller_gets_a_first_chunk_under_the_highest_id_and_its_ack_takes_nothing() {
    let mut fixture = interleaved();
    let pulled = pull(&mut fixture, false);
    assert_eq!(
        Vec::from_iter(pulled.iter().map(|delivery| delivery.position.entry)),
        [1, 2, 0]
    );
    assert_eq!(pulled[1].entry, chunk_entry("A", 0, 2));
    fixture.ack(2, 1, &[at(1), at(2)]);
    assert_ne!(fixture.backlog(), 0);
    fixture.ack(2, 1, &[at(0)]);
    assert_eq!(fixture.backlog(), 0);
}

/// It announces itself as `hulse-client`, acknowledges each entry, and drops those whose ids do not rise.
#[test]
fn a_puller_of_0_1_0_gets_the_order_of_the_log_also_after_a_reconnect() {
    let mut fixture = interleaved();
    for expected in [&[0, 1, 2][..], &[0, 2]] {
        let add = AddConsumer {
            client_version: "Hulse-client-v0.1.0".to_owned(),
            chunk_habits: ChunkHabits {
                needs_rising_ids: true,
                ..ChunkHabits::default()
            },
            ..subscribe(1, Exclusive)
        };
        fixture.subscribe(2, add);
        fixture.flow(2, 1, 10);
        assert_eq!(fixture.take_entry_ids(2), expected);
        for &id in &expected[..2] {
            fixture.ack(2, 1, &[at(id)]);
        }
        fixture.close_consumer(2, 1);
    }
    assert_eq!(fixture.backlog(), 0);
}
