//! Key_Shared ordering, waiting entries and draining. See `hash_ranges` for key assignment.

use super::fixture::{Fixture, at, keyed_entry, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::KeyShared;
use hulse_events::{AckKind, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

const NOTHING: [i64; 0] = [];

/// With consumers c1 and c2 connected, each owns one of these keys. A single consumer owns all
/// keys.
const KEY_OF_C1: &str = "c";
const KEY_OF_C2: &str = "b";

fn fixture_with(change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.producer(900, 1, None);
    fixture.take_events();
    fixture
}

fn fixture() -> Fixture {
    fixture_with(|_| {})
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

fn draining(fixture: &Fixture, at: usize) -> Vec<(u32, u32)> {
    let stats = fixture.topic.stats();
    let hashes = stats.subscriptions[0].consumers[at].draining.iter();
    hashes
        .map(|hash| (hash.entries, hash.blocked_attempts))
        .collect()
}

#[test]
fn each_key_goes_to_one_consumer() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    join(&mut fixture, 2, 100);
    publish(
        &mut fixture,
        &[KEY_OF_C1, KEY_OF_C2, KEY_OF_C1, KEY_OF_C2, KEY_OF_C2],
    );
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    assert_eq!(fixture.take_entry_ids(2), [1, 3, 4]);
}

#[test]
fn consumer_without_permits_blocks_only_its_keys() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 1);
    join(&mut fixture, 2, 100);
    publish(
        &mut fixture,
        &[KEY_OF_C1, KEY_OF_C1, KEY_OF_C2, KEY_OF_C1, KEY_OF_C2],
    );
    assert_eq!(fixture.take_entry_ids(1), [0]);
    assert_eq!(fixture.take_entry_ids(2), [2, 4]);
    assert_eq!(fixture.topic.stats().subscriptions[0].replay_entries, 2);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture.flow(1, 1, 5);
    publish(&mut fixture, &[KEY_OF_C1]);
    assert_eq!(fixture.take_entry_ids(1), [3, 5], "in order");
    assert_eq!(fixture.topic.stats().subscriptions[0].replay_entries, 0);
}

#[test]
fn key_is_drained_before_moving_to_new_consumer() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    publish(&mut fixture, &[KEY_OF_C2, KEY_OF_C2, KEY_OF_C1]);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2, KEY_OF_C1]);
    assert_eq!(fixture.take_entry_ids(1), [4]);
    assert_eq!(draining(&fixture, 0), [(2, 1)]);
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(fixture.take_entry_ids(2), [3]);
    assert_eq!(draining(&fixture, 0), []);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers[0].hashes_drained, 1);
}

#[test]
fn draining_key_resumes_when_reassigned_to_original_consumer() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture.close_consumer(2, 1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
}

#[test]
fn entries_of_closed_consumer_are_replayed_in_order_before_new_ones() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2, KEY_OF_C1, KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), [0, 2]);
    fixture.auto_complete_log = false;
    fixture.send(2, TopicCommand::SessionClosed);
    publish(&mut fixture, &[KEY_OF_C2]);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [1, 0, 2, 3]);
}

#[test]
fn pending_replay_waits_for_earlier_returned_entries() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    join(&mut fixture, 2, 1);
    publish(&mut fixture, &[KEY_OF_C2, KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), [0]);
    fixture.auto_complete_log = false;
    // The consumer closes while the second entry is being read, so the first entry must be
    // redelivered first.
    fixture.flow(2, 1, 1);
    assert_eq!(fixture.pending_requests().len(), 1);
    fixture.close_consumer(2, 1);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
}

#[test]
fn redeliveries_are_counted_and_precede_new_entries_of_the_key() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 3);
    publish(&mut fixture, &["a", "b", "a"]);
    fixture.take_events();
    fixture.redeliver(1, 1, &[at(0)], None);
    publish(&mut fixture, &["a"]);
    fixture.flow(1, 1, 1);
    let got = fixture.take_deliveries(1);
    assert_eq!((got[0].position, got[0].redelivery_count), (at(0), 1));
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [3]);
}

#[test]
fn look_ahead_stops_at_limit_and_resumes_after_delivery() {
    let mut fixture = fixture_with(|settings| {
        settings.key_shared.look_ahead_per_consumer_max = 2;
        settings.read_entries_max = 2;
    });
    join(&mut fixture, 1, 0);
    join(&mut fixture, 2, 100);
    let keys = [KEY_OF_C1; 9];
    publish(&mut fixture, &keys);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    assert_eq!(fixture.topic.stats().subscriptions[0].replay_entries, 4);
    assert_eq!(fixture.find_unexplained(), None);
    fixture.flow(1, 1, 5);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(2), [9]);
}

#[test]
fn acking_a_waiting_entry_frees_look_ahead_capacity() {
    let mut fixture =
        fixture_with(|settings| settings.key_shared.look_ahead_per_subscription_max = 4);
    join(&mut fixture, 1, 4);
    publish(&mut fixture, &[KEY_OF_C1; 4]);
    fixture.redeliver(1, 1, &[], None);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(fixture.take_entry_ids(2), [4]);
}

#[test]
fn replay_for_one_consumer_does_not_starve_others() {
    let mut fixture = fixture_with(|settings| settings.read_entries_max = 1);
    join(&mut fixture, 1, 0);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C1; 6]);
    fixture.auto_complete_log = false;
    publish(&mut fixture, &[KEY_OF_C2]);
    fixture.flow(1, 1, 100);
    for _ in 0..4 {
        fixture.complete(0);
    }
    assert_eq!(fixture.take_entry_ids(2), [6]);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn out_of_order_delivery_does_not_drain() {
    let mut fixture = fixture();
    let add = |number: u64| {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{number}");
        add.keys.out_of_order = true;
        add
    };
    fixture.subscribe(1, add(1));
    fixture.flow(1, 1, 2);
    publish(&mut fixture, &[KEY_OF_C2, KEY_OF_C2, KEY_OF_C2]);
    fixture.subscribe(2, add(2));
    fixture.flow(2, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    assert_eq!(
        fixture.take_entry_ids(2),
        [2],
        "although another consumer holds the first two"
    );
    fixture.flow(2, 1, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), [3]);
}

#[test]
fn batch_uses_metadata_key_and_costs_its_messages() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 1);
    join(&mut fixture, 2, 1);
    fixture.publish_entry(900, 1, 0, keyed_entry(0, 10, KEY_OF_C2));
    fixture.publish_entry(900, 1, 10, keyed_entry(10, 5, KEY_OF_C2));
    let got = fixture.take_deliveries(2);
    assert_eq!((got.len(), got[0].permits), (1, 10));
    fixture.flow(2, 1, 9);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.flow(2, 1, 1);
    assert_eq!(fixture.take_deliveries(2)[0].permits, 5);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
}

#[test]
fn delayed_message_goes_to_key_owner_at_due_time() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    let later = |due_ms: i64| {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(1),
            partition_key: Some(KEY_OF_C2.to_owned()),
            deliver_at_time: Some(due_ms),
            ..MessageMetadata::default()
        };
        encode_entry(&metadata, b"later")
    };
    fixture.publish_entry(900, 1, 0, later(60_000));
    publish(&mut fixture, &[KEY_OF_C1]);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    assert_eq!(fixture.topic.stats().subscriptions[0].delayed_entries, 1);
    join(&mut fixture, 2, 100);
    fixture.advance(61_000);
    assert_eq!(fixture.take_entry_ids(2), [0]);
}

fn chunk(uuid: &str, chunk_id: i32) -> bytes::Bytes {
    chunk_at(1, uuid, chunk_id)
}

fn chunk_at(time: u64, uuid: &str, chunk_id: i32) -> bytes::Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(time),
        partition_key: Some(KEY_OF_C2.to_owned()),
        uuid: Some(uuid.to_owned()),
        chunk_id: Some(chunk_id),
        num_chunks_from_msg: Some(3),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, b"chunk")
}

#[test]
fn a_chunked_message_has_the_owner_and_place_of_its_last_chunk() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    fixture.publish_entry(900, 1, 0, chunk("m", 0));
    join(&mut fixture, 2, 100);
    fixture.publish_entry(900, 1, 0, chunk("m", 1));
    publish(&mut fixture, &[KEY_OF_C2]);
    fixture.publish_entry(900, 1, 0, chunk("m", 2));
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    assert_eq!(fixture.take_entry_ids(2), [2, 0, 1, 3, 4]);
}

#[test]
fn busy_key_moves_after_redelivered_chunked_message_is_acked() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 4);
    (0..3).for_each(|id| fixture.publish_entry(900, 1, 0, chunk("m", id)));
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3]);
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    fixture.ack(1, 1, &[at(0), at(1), at(2)]);
    fixture.flow(1, 1, 100);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.ack(1, 1, &[at(3)]);
    assert_eq!(fixture.take_entry_ids(2), [4]);
}

/// A producer that reconnects without its sequence ids may reuse a uuid.
#[test]
fn key_stays_for_redelivered_chunks_when_same_uuid_is_acked() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 6);
    for count in 0..6 {
        fixture.publish_entry(900, 1, 0, chunk_at(count / 3, "m", count as i32 % 3));
    }
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4, 5]);
    fixture.redeliver(1, 1, &[at(5)], None);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [3, 4, 5]);
    fixture.ack(1, 1, &[at(0), at(1), at(2)]);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
}

/// Joins with out-of-order delivery allowed.
fn join_out_of_order(fixture: &mut Fixture, number: u64, permits: u32) {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    add.keys.out_of_order = true;
    fixture.subscribe(number, add);
    fixture.flow(number, 1, permits);
}

#[test]
fn chunks_stay_together_with_out_of_order_delivery() {
    let mut fixture = fixture();
    join_out_of_order(&mut fixture, 1, 1);
    fixture.publish_entry(900, 1, 0, chunk("m", 0));
    fixture.publish_entry(900, 1, 0, chunk("n", 0));
    // Their key now belongs to the new consumer.
    join_out_of_order(&mut fixture, 2, 100);
    for (uuid, chunk_id) in [("m", 1), ("n", 1), ("m", 2), ("n", 2)] {
        fixture.publish_entry(900, 1, 0, chunk(uuid, chunk_id));
    }
    publish(&mut fixture, &[KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(2), [0, 2, 4, 1, 3, 5, 6]);
    assert_eq!(fixture.find_unexplained(), None);
}

/// The look-ahead limit is reached within a message whose first chunks wait for the key's owner.
#[test]
fn a_chunk_does_not_overtake_those_that_wait_for_its_key() {
    let mut fixture = fixture_with(|settings| settings.key_shared.look_ahead_per_consumer_max = 1);
    join_out_of_order(&mut fixture, 1, 100);
    join_out_of_order(&mut fixture, 2, 0);
    (0..3).for_each(|id| fixture.publish_entry(900, 1, 0, chunk("m", id)));
    let mut got = Vec::new();
    for _ in 0..3 {
        fixture.flow(2, 1, 1);
        got.extend(fixture.take_entry_ids(2));
    }
    assert_eq!(got, [0, 1, 2]);
}

#[test]
fn cumulative_ack_is_ignored() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 100);
    publish(&mut fixture, &["a", "b"]);
    fixture.ack_with(1, 1, None, AckKind::Cumulative, at(1), None);
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 2);
}

#[test]
fn too_many_unacknowledged_messages_stop_a_consumer_and_only_its_keys() {
    let mut fixture = fixture_with(|settings| settings.unacked_per_consumer_max = 2);
    join(&mut fixture, 1, 100);
    join(&mut fixture, 2, 100);
    publish(&mut fixture, &[KEY_OF_C1, KEY_OF_C1, KEY_OF_C1, KEY_OF_C2]);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    assert_eq!(fixture.take_entry_ids(2), [3]);
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn a_corrupt_waiting_entry_is_not_overtaken() {
    let mut fixture = fixture();
    join(&mut fixture, 1, 0);
    join(&mut fixture, 2, 1);
    publish(&mut fixture, &[KEY_OF_C1, KEY_OF_C1, KEY_OF_C2]);
    fixture.log.unreadable = [at(0)].into();
    fixture.flow(1, 1, 10);
    assert!(fixture.take_entry_ids(1).is_empty());
    assert_eq!(fixture.find_unexplained(), None);
    fixture.log.unreadable.clear();
    fixture.advance(10_000);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
}
