//! The Go client sends new messages after others with higher sequence ids.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, add_producer};
use bytes::Bytes;
use hulse_events::{AddProducer, AdminOp, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

fn metadata(id: u64) -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(id),
        publish_time: Some(1),
        ..MessageMetadata::default()
    }
}

fn single(id: u64) -> (u64, Bytes) {
    (id, encode_entry(&metadata(id), b"x"))
}

fn batch(id: u64, messages: i32) -> (u64, Bytes) {
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(messages),
        ..metadata(id)
    };
    (id, encode_entry(&metadata, b"x"))
}

fn chunk(id: u64, chunk_id: i32) -> (u64, Bytes) {
    let metadata = MessageMetadata {
        uuid: Some(format!("p-{id}")),
        chunk_id: Some(chunk_id),
        num_chunks_from_msg: Some(2),
        ..metadata(id)
    };
    (id, encode_entry(&metadata, b"x"))
}

fn deduplicating() -> Fixture {
    Fixture::with(|settings| settings.deduplication.is_enabled = true)
}

fn connect(fixture: &mut Fixture, epoch: u64, reorders_ids: bool) {
    let add = AddProducer {
        name: Some("p".to_owned()),
        user_provided_name: true,
        epoch,
        reorders_ids,
        ..add_producer(1)
    };
    fixture.send(1, TopicCommand::AddProducer(Box::new(add)));
}

fn write(fixture: &mut Fixture, entries: &[(u64, Bytes)]) {
    for (id, entry) in entries {
        fixture.publish_entry(1, 1, *id, entry.clone());
    }
}

/// What goroutines, and delayed messages amid batches, make of the ids 0 to 14.
fn reordered() -> Vec<(u64, Bytes)> {
    vec![
        single(2),
        single(0),
        single(6),
        batch(3, 3),
        single(1),
        batch(8, 2),
        batch(10, 2),
        single(7),
        single(14),
        chunk(13, 0),
        chunk(13, 1),
        single(12),
    ]
}

#[test]
fn each_entry_is_stored_once_wherever_a_break_falls() {
    let breaks: [fn(&mut Fixture); 3] = [
        |fixture| fixture.send(1, TopicCommand::SessionClosed),
        |fixture| assert_done(fixture, AdminOp::Unload),
        Fixture::crash,
    ];
    let entries = reordered();
    for (cause, interrupt) in breaks.into_iter().enumerate() {
        for written in 0..=entries.len() {
            let mut fixture = deduplicating();
            connect(&mut fixture, 0, true);
            write(&mut fixture, &entries[..written]);
            interrupt(&mut fixture);
            connect(&mut fixture, 1, true);
            write(&mut fixture, &entries);
            let stored = fixture.log.entries.len();
            assert_eq!(stored, entries.len(), "break {cause} after {written}");
        }
    }
}

#[test]
fn entries_that_are_being_appended_have_used_their_ids() {
    let entries = reordered();
    let mut fixture = deduplicating();
    connect(&mut fixture, 0, true);
    write(&mut fixture, &[chunk(20, 0), chunk(20, 1)]);
    fixture.auto_complete_log = false;
    write(&mut fixture, &entries);
    write(&mut fixture, &entries);
    write(&mut fixture, &[batch(9, 2)]);
    fixture.complete_all();
    assert_eq!(fixture.log.entries.len(), 2 + entries.len());
}

#[test]
fn an_application_that_repeats_ids_in_other_batches_stores_nothing() {
    let mut fixture = deduplicating();
    connect(&mut fixture, 0, true);
    write(&mut fixture, &[batch(0, 5), batch(5, 5), single(10)]);
    write(&mut fixture, &[batch(2, 3), single(5), batch(10, 1)]);
    // Its next run does not batch.
    fixture.send(1, TopicCommand::SessionClosed);
    connect(&mut fixture, 0, true);
    write(&mut fixture, &[single(3), single(7)]);
    assert_eq!(fixture.log.entries.len(), 3);
}

#[test]
fn other_libraries_keep_the_rule_of_pulsar() {
    let mut fixture = deduplicating();
    connect(&mut fixture, 0, false);
    write(&mut fixture, &[single(2), single(1)]);
    fixture.crash();
    connect(&mut fixture, 1, false);
    write(&mut fixture, &[single(0)]);
    assert_eq!(fixture.log.entries.len(), 1);
}
