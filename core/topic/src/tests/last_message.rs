//! A reader that reads for as long as the last message id is ahead gets all its messages, and ends.

use super::entry_filters::entry_for_regions;
use super::fixture::{Fixture, at, bits, chunk_entry, entry, keyed_entry, marker, subscribe};
use bytes::Bytes;
use hulse_compaction::{BlockBuilder, Record};
use hulse_entry_filter::Filter;
use hulse_events::SubscriptionType::Exclusive;
use hulse_events::compaction::{CompactedLedger, CompactedSummary};
use hulse_events::{
    AddConsumer, InitialPosition, LogReply, SeekTarget, SessionEvent, TopicCommand,
};
use hulse_model::Position;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::MessageMetadata;
use std::sync::Arc;

const GET_LAST_ID: TopicCommand = TopicCommand::GetLastMessageId {
    request_id: 7,
    consumer_id: 1,
};

fn publish(fixture: &mut Fixture, entries: impl IntoIterator<Item = Bytes>) {
    fixture.publish_many(0);
    for entry in entries {
        fixture.publish_entry(900, 1, 0, entry);
    }
}

fn region_filter(region: &str) -> Option<Filter> {
    Filter::parse(&format!("properties.region == '{region}'")).ok()
}

fn reader(name: &str) -> AddConsumer {
    AddConsumer {
        durable: false,
        subscription: name.to_owned(),
        ..subscribe(1, Exclusive)
    }
}

fn reader_of(region: &str) -> AddConsumer {
    AddConsumer {
        filter: region_filter(region),
        ..reader(region)
    }
}

/// The position and the batch index.
fn last_id(fixture: &mut Fixture, session: u64) -> (Position, Option<u32>) {
    fixture.send(session, GET_LAST_ID);
    match fixture.take_events_for(session).pop() {
        Some(SessionEvent::LastMessageId {
            position,
            batch_index,
            ..
        }) => (position, batch_index),
        other => panic!("{other:?}"),
    }
}

fn returned_to(subscription: &str) -> Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        replicate_to: vec![format!("{ONLY_FOR_PREFIX}{subscription}")],
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, b"again")
}

#[test]
fn a_reader_at_the_end_is_not_beyond_the_last_message() {
    let mut fixture = Fixture::new();
    publish(&mut fixture, [entry(0, 1), returned_to("other")]);
    fixture.subscribe(1, reader("plain"));
    fixture.flow(1, 1, 100);
    fixture.ack(1, 1, &[at(0)]);
    fixture.send(1, GET_LAST_ID);
    let response = fixture.take_events_for(1).pop();
    assert!(
        matches!(response, Some(SessionEvent::LastMessageId { mark_delete, .. }) if mark_delete == at(0)),
        "{response:?}"
    );
}

#[test]
fn the_last_id_is_that_of_the_last_delivery() {
    let entries = [
        entry_for_regions(&["us"]),
        // The key "a" hashes to 27058, and "hello" to 64071.
        keyed_entry(0, 1, "a"),
        entry_for_regions(&["eu", "us"]),
        entry_for_regions(&["us"]),
        chunk_entry("complete", 0, 2),
        keyed_entry(0, 1, "hello"),
        chunk_entry("complete", 1, 2),
        returned_to("sub"),
        returned_to("other"),
        marker(),
        chunk_entry("incomplete", 0, 2),
    ];
    let mut of_one_key = reader("key");
    of_one_key.keys.hash_ranges = vec![(27_058, 27_058)];
    for add in [
        reader("plain"),
        reader_of("eu"),
        of_one_key,
        subscribe(1, Exclusive),
    ] {
        let (mut fixture, name) = (Fixture::new(), add.subscription.clone());
        fixture.subscribe(1, add);
        fixture.flow(1, 1, 100);
        let mut received = Position::EARLIEST;
        for entry in entries.clone() {
            publish(&mut fixture, [entry]);
            received = fixture.take_entry_ids(1).pop().map_or(received, at);
            assert_eq!(last_id(&mut fixture, 1).0, received, "{name}");
        }
        assert!(received > at(0));
    }
}

#[test]
fn each_filter_has_its_own_last_message_and_reads_an_entry_once() {
    let mut fixture = Fixture::new();
    publish(
        &mut fixture,
        [&["us", "eu", "us"][..], &["us"]].map(entry_for_regions),
    );
    fixture.subscribe(1, reader_of("eu"));
    fixture.subscribe(2, reader_of("us"));
    assert_eq!(last_id(&mut fixture, 1), (at(0), Some(1)));
    assert_eq!(last_id(&mut fixture, 2), (at(1), None));

    publish(&mut fixture, [entry_for_regions(&["us"])]);
    fixture.log.unreadable.extend([at(0), at(1)]);
    assert_eq!(last_id(&mut fixture, 1), (at(0), Some(1)));
    fixture.log.unreadable.clear();

    let settings = crate::TopicSettings {
        entry_filter: region_filter("us"),
        ..Default::default()
    };
    fixture.change_settings(Arc::new(settings));
    assert_eq!(last_id(&mut fixture, 1), (Position::EARLIEST, None));
}

#[test]
fn a_filter_is_tried_on_all_of_the_backlog_but_not_on_all_before_it() {
    let mut fixture = Fixture::new();
    publish(&mut fixture, [entry_for_regions(&["eu"])]);
    fixture.crash();
    let rejected = entry_for_regions(&["us"]);
    fixture
        .log
        .entries
        .extend((1..10_300).map(|id| (at(id), rejected.clone())));
    let at_end = AddConsumer {
        start: Some((at(10_299), None)),
        ..reader_of("eu")
    };
    fixture.subscribe(1, at_end.clone());
    assert_eq!(last_id(&mut fixture, 1), (Position::EARLIEST, None));
    fixture.seek(1, SeekTarget::Time(0));
    fixture.subscribe(1, at_end);
    assert_eq!(last_id(&mut fixture, 1), (at(0), None));
}

#[test]
fn a_message_whose_first_chunk_is_trimmed_is_not_the_last() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 2;
    publish(
        &mut fixture,
        [
            entry(0, 1),
            chunk_entry("m", 0, 2),
            entry(1, 1),
            chunk_entry("m", 1, 2),
        ],
    );
    fixture.subscribe(1, reader("plain"));
    assert_eq!(last_id(&mut fixture, 1).0, Position::new(2, 1));
    let first = Position::new(2, 0);
    fixture.reply(LogReply::Trimmed { first });
    assert_eq!(last_id(&mut fixture, 1).0, first);
}

#[test]
fn a_filter_applies_to_what_compaction_has_kept() {
    let mut fixture = Fixture::new();
    let entries = [&["eu", "us", "eu"][..], &["eu"], &["us"], &["us"]].map(entry_for_regions);
    publish(&mut fixture, entries.clone());
    fixture.crash();
    let blocks = [(0, Some(bits(&[0, 1]))), (2, None)].map(|(id, kept)| {
        let mut block = BlockBuilder::new(1000);
        block.push(&Record {
            position: at(id),
            body: entries[id as usize].clone(),
            kept,
            is_incomplete: false,
            tombstones: None,
        });
        block.finish()
    });
    let summary = CompactedSummary {
        horizon: at(2),
        blocks: 2,
        entries: 2,
        bytes: 1,
        last: None,
        last_tombstone: None,
    };
    fixture.log.compacted = Some(CompactedLedger {
        ledger: 99,
        summary,
    });
    fixture.subscribe(
        1,
        AddConsumer {
            read_compacted: true,
            ..reader_of("eu")
        },
    );
    fixture.log.buckets.insert(99, blocks.to_vec());
    assert_eq!(last_id(&mut fixture, 1), (at(0), Some(0)));
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn an_incomplete_message_does_not_put_a_reader_at_the_end_before_the_last_message() {
    let mut fixture = Fixture::new();
    publish(&mut fixture, [chunk_entry("m", 0, 2), entry(0, 1)]);
    fixture.subscribe(
        1,
        AddConsumer {
            initial_position: InitialPosition::Latest,
            ..reader("plain")
        },
    );
    fixture.send(1, GET_LAST_ID);
    let Some(SessionEvent::LastMessageId {
        position,
        mark_delete,
        ..
    }) = fixture.take_events_for(1).pop()
    else {
        panic!("no response");
    };
    assert_eq!((position, mark_delete), (at(1), at(1)));
}
