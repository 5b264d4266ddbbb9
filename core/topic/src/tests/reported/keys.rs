//! Reports of Key_Shared stalls when consumers joined, left or were slow.

use super::super::fixture::{Fixture, at, keyed_entry, subscribe};
use super::{backlog, consume, entries};
use crate::TopicSettings;
use bytes::Bytes;
use hulse_events::SubscriptionType::KeyShared;
use hulse_events::{LogRequest, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

const NOTHING: [i64; 0] = [];

/// With consumers c1 and c2 connected, each owns one of these keys.
const KEY_OF_C1: &str = "c";
const KEY_OF_C2: &str = "b";

fn fixture_with(change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.publish_many(0);
    fixture
}

/// Consumer `cN` uses session N.
fn join(fixture: &mut Fixture, number: u64, permits: u32) {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    fixture.subscribe(number, add);
    if permits > 0 {
        fixture.flow(number, 1, permits);
    }
}

fn publish(fixture: &mut Fixture, keys: &[&str]) {
    for key in keys {
        fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
}

/// Simulates a client process exiting and losing its deliveries.
fn restart(fixture: &mut Fixture, number: u64) {
    fixture.send(number, TopicCommand::SessionClosed);
    fixture.take_events_for(number);
}

fn delayed_keyed_entry(key: &str, due_ms: i64) -> Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        partition_key: Some(key.to_owned()),
        deliver_at_time: Some(due_ms),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, b"later")
}

/// apache/pulsar#8115: one of twelve consumers reconnected, and a whole partition stalled.
#[test]
fn reconnecting_consumer_does_not_stall_others() {
    let mut fixture = fixture_with(|_| {});
    let all: Vec<u64> = (1..=12).collect();
    for number in &all {
        join(&mut fixture, *number, 5);
    }
    for number in &all {
        for key in 0..20 {
            publish(&mut fixture, &[&format!("k{key}")]);
        }
        restart(&mut fixture, *number);
        join(&mut fixture, *number, 5);
    }
    let delivered = consume(&mut fixture, &all);
    assert_eq!(backlog(&fixture), 0, "{} delivered", delivered.len());
    assert_eq!(fixture.find_unexplained(), None);
}

/// apache/pulsar#10167: a consumer joined while another held messages that it never acknowledged,
/// and both stopped receiving.
#[test]
fn unacked_messages_block_only_their_key() {
    let mut fixture = fixture_with(|_| {});
    join(&mut fixture, 1, 100);
    publish(&mut fixture, &[KEY_OF_C2; 13]);
    assert_eq!(fixture.take_entry_ids(1).len(), 13);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    for key in 0..10 {
        publish(&mut fixture, &[&format!("k{key}")]);
    }
    let mut of_others = fixture.take_entry_ids(1);
    let of_new_consumer = fixture.take_entry_ids(2);
    assert!(
        !of_new_consumer.is_empty(),
        "the new consumer owns some keys"
    );
    of_others.extend(of_new_consumer);
    of_others.sort_unstable();
    assert_eq!(of_others, Vec::from_iter(14..24));
    fixture.ack(1, 1, &Vec::from_iter((0..13).map(at)));
    assert_eq!(fixture.take_entry_ids(2), [13]);
}

/// apache/pulsar#10284: a reconnected consumer that had not sent permits yet blocked the others.
#[test]
fn consumer_with_late_flow_does_not_block_others() {
    let mut fixture = fixture_with(|_| {});
    join(&mut fixture, 1, 1000);
    join(&mut fixture, 2, 1000);
    fixture.send(2, TopicCommand::SessionClosed);
    join(&mut fixture, 2, 0);
    publish(
        &mut fixture,
        &[KEY_OF_C2, KEY_OF_C2, KEY_OF_C1, KEY_OF_C2, KEY_OF_C1],
    );
    assert_eq!(fixture.take_entry_ids(1), [2, 4]);
    fixture.flow(2, 1, 1000);
    assert_eq!(fixture.take_entry_ids(2), [0, 1, 3]);
}

/// apache/pulsar#14902: with auto-split hash ranges, adding consumers sometimes stalled a
/// subscription.
#[test]
fn repeated_range_splitting_does_not_stall() {
    let mut fixture = fixture_with(|settings| settings.key_shared.use_consistent_hashing = false);
    let all: Vec<u64> = (1..=8).collect();
    for number in &all {
        join(&mut fixture, *number, 4);
        for key in 0..16 {
            publish(&mut fixture, &[&format!("k{key}")]);
        }
    }
    let delivered = entries(consume(&mut fixture, &all));
    assert_eq!(delivered, Vec::from_iter(0..8 * 16));
    assert_eq!(backlog(&fixture), 0);
}

/// apache/pulsar#12208: delayed messages piled up as soon as consumers were restarted or added.
#[test]
fn delayed_messages_of_all_keys_come_after_all_consumers_were_restarted() {
    let mut fixture = fixture_with(|_| {});
    let all: Vec<u64> = (1..=3).collect();
    for number in &all {
        join(&mut fixture, *number, 2);
    }
    for index in 0..40 {
        let (key, due_ms) = (format!("k{}", index % 7), 30_000 + index * 500);
        fixture.publish_entry(900, 1, 0, delayed_keyed_entry(&key, due_ms));
        publish(&mut fixture, &[&key]);
    }
    for number in &all {
        restart(&mut fixture, *number);
        fixture.advance(5_000);
        join(&mut fixture, *number, 2);
    }
    join(&mut fixture, 4, 2);
    let mut delivered = Vec::new();
    for _ in 0..60 {
        delivered.extend(consume(&mut fixture, &[1, 2, 3, 4]));
        fixture.advance(1_000);
    }
    assert_eq!(entries(delivered), Vec::from_iter(0..80));
    assert_eq!(backlog(&fixture), 0);
}

/// apache/pulsar#26236: delayed messages became due at the end of a topic. The first were for a
/// consumer with a full queue, and the rest waited until the next publish.
#[test]
fn due_messages_for_full_consumer_do_not_block_others() {
    let mut fixture = fixture_with(|settings| settings.read_entries_max = 2);
    join(&mut fixture, 1, 0);
    join(&mut fixture, 2, 100);
    for key in [KEY_OF_C1; 6].iter().chain(&[KEY_OF_C2; 4]) {
        fixture.publish_entry(900, 1, 0, delayed_keyed_entry(key, 3_000));
    }
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.advance(4_000);
    assert_eq!(fixture.take_entry_ids(2), [6, 7, 8, 9]);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4, 5]);
}

/// apache/pulsar#25706: a stuck consumer's key was reread repeatedly, filled the look-ahead window
/// and eventually blocked all keys. Here it causes no extra reads, but look-ahead is still limited
/// (`look_ahead_stops_at_limit_and_resumes_after_delivery`).
#[test]
fn a_stuck_key_costs_the_others_neither_messages_nor_reads() {
    let mut fixture = fixture_with(|_| {});
    join(&mut fixture, 1, 0);
    join(&mut fixture, 2, 1000);
    for _ in 0..150 {
        publish(&mut fixture, &[KEY_OF_C1, KEY_OF_C2]);
    }
    assert_eq!(fixture.take_entry_ids(2).len(), 150);
    fixture.auto_complete_log = false;
    fixture.flow(2, 1, 10);
    assert!(
        fixture.pending_requests().is_empty(),
        "{:?}",
        fixture.pending_requests()
    );
    publish(&mut fixture, &[KEY_OF_C2]);
    fixture.complete(0);
    let requests = fixture.pending_requests();
    assert!(
        matches!(requests[..], [LogRequest::Read { .. }]),
        "{requests:?}"
    );
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(2), [300]);
}

/// apache/pulsar#10734: non-persistent topics sent more messages than consumers had permits for.
#[test]
fn non_persistent_key_shared_respects_permits() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
    fixture.publish_many(0);
    join(&mut fixture, 1, 2);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C1; 5]);
    publish(&mut fixture, &[KEY_OF_C2; 5]);
    assert_eq!(
        (
            fixture.take_deliveries(1).len(),
            fixture.take_deliveries(2).len()
        ),
        (2, 5)
    );
}

/// apache/pulsar#23480: after a negative ack, later messages with the same key arrived first.
/// Delivered messages cannot be recalled, but undelivered ones must wait.
#[test]
fn redeliveries_are_ordered_before_newer_messages_of_their_key() {
    let mut fixture = fixture_with(|_| {});
    join(&mut fixture, 1, 100);
    publish(&mut fixture, &["a", "a", "a"]);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    fixture.auto_complete_log = false;
    publish(&mut fixture, &["a"]);
    fixture.complete(0);
    assert_eq!(
        fixture.pending_requests().len(),
        1,
        "the newer one is being read"
    );
    fixture.redeliver(1, 1, &[at(2), at(0)], None);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [0, 2, 3]);
}
