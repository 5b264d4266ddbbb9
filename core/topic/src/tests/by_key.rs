//! Key_Shared: order, waiting, draining. Who has which keys is in `sharing_keys`.

use super::world::{World, at, keyed_entry, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::KeyShared;
use hulse_events::{AckKind, TopicLetter};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

const NOTHING: [i64; 0] = [];

/// Consumers are named c1 and c2. Whoever is alone has every key; of two each has one of these.
const OF_C1: &str = "c";
const OF_C2: &str = "b";

fn world_where(change: impl FnOnce(&mut TopicSettings)) -> World {
    let mut world = World::with(change);
    world.producer(900, 1, None);
    world.heard();
    world
}

fn world() -> World {
    world_where(|_| {})
}

/// Sessions are numbered as the names of their consumers.
fn join(world: &mut World, number: u64, permits: u32) {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    world.subscribe(number, add);
    if permits > 0 {
        world.flow(number, 1, permits);
    }
}

fn publish(world: &mut World, keys: &[&str]) {
    for key in keys {
        world.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
}

fn draining(world: &World, at: usize) -> Vec<(u32, u32)> {
    let stats = world.topic.stats();
    let slots = stats.subscriptions[0].consumers[at].draining.iter();
    slots.map(|slot| (slot.entries, slot.waits)).collect()
}

#[test]
fn each_key_goes_to_one_consumer_whatever_the_other_could_take() {
    let mut world = world();
    join(&mut world, 1, 100);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C1, OF_C2, OF_C1, OF_C2, OF_C2]);
    assert_eq!(world.got_entries(1), [0, 2]);
    assert_eq!(world.got_entries(2), [1, 3, 4]);
}

#[test]
fn a_consumer_without_permits_holds_up_its_own_keys_only() {
    let mut world = world();
    join(&mut world, 1, 1);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C1, OF_C1, OF_C2, OF_C1, OF_C2]);
    assert_eq!(world.got_entries(1), [0]);
    assert_eq!(world.got_entries(2), [2, 4]);
    assert_eq!(world.topic.stats().subscriptions[0].replay_entries, 2);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [1]);
    world.flow(1, 1, 5);
    publish(&mut world, &[OF_C1]);
    assert_eq!(world.got_entries(1), [3, 5], "in order");
    assert_eq!(world.topic.stats().subscriptions[0].replay_entries, 0);
}

#[test]
fn a_key_that_goes_to_a_newcomer_is_drained_first() {
    let mut world = world();
    join(&mut world, 1, 100);
    publish(&mut world, &[OF_C2, OF_C2, OF_C1]);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2, OF_C1]);
    assert_eq!(world.got_entries(1), [4]);
    assert_eq!(draining(&world, 0), [(2, 1)]);
    world.ack(1, 1, &[at(0)]);
    assert_eq!(world.got_entries(2), NOTHING);
    world.ack(1, 1, &[at(1)]);
    assert_eq!(world.got_entries(2), [3]);
    assert_eq!(draining(&world, 0), []);
    let stats = world.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers[0].slots_drained, 1);
}

#[test]
fn a_key_that_comes_back_before_it_is_drained_goes_on() {
    let mut world = world();
    join(&mut world, 1, 100);
    publish(&mut world, &[OF_C2]);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), [0]);
    world.leave(2, 1);
    assert_eq!(world.got_entries(1), [1]);
}

#[test]
fn what_a_leaving_consumer_held_comes_in_order_before_what_is_new() {
    let mut world = world();
    join(&mut world, 1, 100);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2, OF_C1, OF_C2]);
    assert_eq!(world.got_entries(2), [0, 2]);
    world.prompt_log = false;
    world.tell(2, TopicLetter::SessionGone);
    publish(&mut world, &[OF_C2]);
    world.answer_all();
    assert_eq!(world.got_entries(1), [1, 0, 2, 3]);
}

#[test]
fn what_was_read_again_waits_for_what_came_back_meanwhile() {
    let mut world = world();
    join(&mut world, 1, 100);
    join(&mut world, 2, 1);
    publish(&mut world, &[OF_C2, OF_C2]);
    assert_eq!(world.got_entries(2), [0]);
    world.prompt_log = false;
    // The second is read for its consumer, which goes: the first is the first again.
    world.flow(2, 1, 1);
    assert_eq!(world.asked().len(), 1);
    world.leave(2, 1);
    world.answer_all();
    assert_eq!(world.got_entries(1), [0, 1]);
}

#[test]
fn entries_asked_for_again_are_counted_and_new_ones_of_the_key_wait_for_them() {
    let mut world = world();
    join(&mut world, 1, 3);
    publish(&mut world, &["a", "b", "a"]);
    world.heard();
    world.redeliver(1, 1, &[at(0)], None);
    publish(&mut world, &["a"]);
    world.flow(1, 1, 1);
    let got = world.got(1);
    assert_eq!((got[0].position, got[0].redelivery_count), (at(0), 1));
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [3]);
}

#[test]
fn reading_ahead_ends_where_the_operator_says_and_goes_on_when_something_is_taken() {
    let mut world = world_where(|settings| {
        settings.keys.ahead_per_consumer_max = 2;
        settings.read_entries_max = 2;
    });
    join(&mut world, 1, 0);
    join(&mut world, 2, 100);
    let keys = [OF_C1; 9];
    publish(&mut world, &keys);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(2), NOTHING);
    assert_eq!(world.topic.stats().subscriptions[0].replay_entries, 4);
    assert_eq!(world.topic.find_stalled(), None);
    world.flow(1, 1, 5);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4]);
    assert_eq!(world.got_entries(2), NOTHING);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(2), [9]);
}

#[test]
fn what_waits_and_is_acknowledged_leaves_room_to_read_ahead() {
    let mut world = world_where(|settings| settings.keys.ahead_per_subscription_max = 4);
    join(&mut world, 1, 4);
    publish(&mut world, &[OF_C1; 4]);
    world.redeliver(1, 1, &[], None);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(2), NOTHING);
    world.ack(1, 1, &[at(1)]);
    assert_eq!(world.got_entries(2), [4]);
}

#[test]
fn whoever_is_busy_with_what_waited_does_not_keep_the_others_from_what_is_new() {
    let mut world = world_where(|settings| settings.read_entries_max = 1);
    join(&mut world, 1, 0);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C1; 6]);
    world.prompt_log = false;
    publish(&mut world, &[OF_C2]);
    world.flow(1, 1, 100);
    for _ in 0..4 {
        world.answer(0);
    }
    assert_eq!(world.got_entries(2), [6]);
    world.answer_all();
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn where_order_does_not_matter_nothing_waits_for_acks() {
    let mut world = world();
    let add = |number: u64| {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{number}");
        add.keys.out_of_order = true;
        add
    };
    world.subscribe(1, add(1));
    world.flow(1, 1, 2);
    publish(&mut world, &[OF_C2, OF_C2, OF_C2]);
    world.subscribe(2, add(2));
    world.flow(2, 1, 1);
    assert_eq!(world.got_entries(1), [0, 1]);
    assert_eq!(
        world.got_entries(2),
        [2],
        "though the first two are elsewhere"
    );
    world.flow(2, 1, 100);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(2), [3]);
}

#[test]
fn a_batch_has_the_key_of_its_metadata_and_costs_what_is_left_of_it() {
    let mut world = world();
    join(&mut world, 1, 1);
    join(&mut world, 2, 1);
    world.publish_entry(900, 1, 0, keyed_entry(0, 10, OF_C2));
    world.publish_entry(900, 1, 10, keyed_entry(10, 5, OF_C2));
    let got = world.got(2);
    assert_eq!((got.len(), got[0].permits), (1, 10));
    world.flow(2, 1, 9);
    assert_eq!(world.got_entries(2), NOTHING);
    world.flow(2, 1, 1);
    assert_eq!(world.got(2)[0].permits, 5);
    assert_eq!(world.got_entries(1), NOTHING);
}

#[test]
fn delayed_messages_come_when_they_are_due_to_whom_their_key_belongs_then() {
    let mut world = world();
    join(&mut world, 1, 100);
    let later = |due_ms: i64| {
        let metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(1),
            partition_key: Some(OF_C2.to_owned()),
            deliver_at_time: Some(due_ms),
            ..MessageMetadata::default()
        };
        encode_entry(&metadata, b"later")
    };
    world.publish_entry(900, 1, 0, later(60_000));
    publish(&mut world, &[OF_C1]);
    assert_eq!(world.got_entries(1), [1]);
    assert_eq!(world.topic.stats().subscriptions[0].delayed_entries, 1);
    join(&mut world, 2, 100);
    world.advance(61_000);
    assert_eq!(world.got_entries(2), [0]);
}

fn chunk(uuid: &str, chunk_id: i32) -> bytes::Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        partition_key: Some(OF_C2.to_owned()),
        uuid: Some(uuid.to_owned()),
        chunk_id: Some(chunk_id),
        num_chunks_from_msg: Some(3),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, b"chunk")
}

#[test]
fn a_key_goes_elsewhere_only_after_the_last_chunk_of_its_message() {
    let mut world = world();
    join(&mut world, 1, 100);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    join(&mut world, 2, 100);
    world.publish_entry(900, 1, 0, chunk("m", 1));
    publish(&mut world, &[OF_C2]);
    world.publish_entry(900, 1, 0, chunk("m", 2));
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3]);
    assert_eq!(world.got_entries(2), NOTHING);
    world.ack(1, 1, &[at(0), at(1), at(2), at(3)]);
    assert_eq!(world.got_entries(2), [4]);
}

#[test]
fn a_key_stays_as_long_as_any_message_of_it_is_incomplete() {
    let mut world = world();
    join(&mut world, 1, 100);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    world.publish_entry(900, 1, 0, chunk("n", 0));
    join(&mut world, 2, 100);
    for (uuid, chunk_id) in [("m", 1), ("m", 2), ("n", 1), ("n", 2)] {
        world.publish_entry(900, 1, 0, chunk(uuid, chunk_id));
    }
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4, 5]);
    assert_eq!(world.got_entries(2), NOTHING);
}

/// Who had its first chunk left, and the next one has to keep the key just as long.
#[test]
fn a_message_that_begins_anew_with_another_consumer_stays_there() {
    let mut world = world();
    join(&mut world, 2, 100);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    join(&mut world, 1, 100);
    assert_eq!(world.got_entries(2), [0]);
    world.tell(2, TopicLetter::SessionGone);
    assert_eq!(world.got_entries(1), [0]);
    join(&mut world, 2, 100);
    world.publish_entry(900, 1, 0, chunk("m", 1));
    world.publish_entry(900, 1, 0, chunk("m", 2));
    assert_eq!(world.got_entries(1), [1, 2]);
    assert_eq!(world.got_entries(2), NOTHING);
}

#[test]
fn a_message_that_is_never_complete_blocks_nobody() {
    let mut world = world();
    join(&mut world, 1, 100);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), [0, 1]);
    world.ack(1, 1, &[at(0), at(1)]);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(2), [2]);
}

/// Its consumer has given up on the message, and is busy with others of the key all the time.
#[test]
fn a_busy_key_moves_on_once_a_message_is_given_up_that_never_became_whole() {
    let mut world = world();
    join(&mut world, 1, 100);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    publish(&mut world, &[OF_C2]);
    join(&mut world, 2, 100);
    assert_eq!(world.got_entries(1), [0, 1]);
    world.ack(1, 1, &[at(0)]);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), NOTHING);
    world.ack(1, 1, &[at(1)]);
    assert_eq!(world.got_entries(2), [2]);
}

/// It was whole, was given back, and only its first chunk had come again when a late acknowledgement ended it.
#[test]
fn a_busy_key_moves_on_once_a_message_is_acknowledged_that_came_again_in_part() {
    let mut world = world();
    join(&mut world, 1, 4);
    (0..3).for_each(|id| world.publish_entry(900, 1, 0, chunk("m", id)));
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3]);
    world.redeliver(1, 1, &[at(2)], None);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [0]);
    world.ack(1, 1, &[at(0), at(1), at(2)]);
    world.flow(1, 1, 100);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), NOTHING);
    world.ack(1, 1, &[at(3)]);
    assert_eq!(world.got_entries(2), [4]);
}

/// A producer that came again without its sequence ids may have given both the same uuid.
#[test]
fn a_key_stays_for_a_message_that_comes_again_though_its_namesake_is_acknowledged() {
    let mut world = world();
    join(&mut world, 1, 6);
    for id in [0, 1, 2, 0, 1, 2] {
        world.publish_entry(900, 1, 0, chunk("m", id));
    }
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4, 5]);
    world.redeliver(1, 1, &[at(5)], None);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [3]);
    world.ack(1, 1, &[at(0), at(1), at(2)]);
    join(&mut world, 2, 100);
    world.flow(1, 1, 100);
    assert_eq!(world.got_entries(1), [4, 5]);
}

/// Each consumer has half of the slots, and nobody cares for the order.
fn join_in_any_order(world: &mut World, number: u64, permits: u32) {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    add.keys.out_of_order = true;
    world.subscribe(number, add);
    world.flow(number, 1, permits);
}

#[test]
fn a_message_in_chunks_stays_whole_where_nobody_cares_for_order() {
    let mut world = world();
    join_in_any_order(&mut world, 1, 1);
    world.publish_entry(900, 1, 0, chunk("m", 0));
    world.publish_entry(900, 1, 0, chunk("n", 0));
    // Keys like theirs are the newcomer's from now on.
    join_in_any_order(&mut world, 2, 100);
    for (uuid, chunk_id) in [("m", 1), ("n", 1), ("m", 2), ("n", 2)] {
        world.publish_entry(900, 1, 0, chunk(uuid, chunk_id));
    }
    publish(&mut world, &[OF_C2]);
    assert_eq!(world.got_entries(1), [0]);
    assert_eq!(world.got_entries(2), [1, 3, 5, 6]);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [2]);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [4]);
    assert_eq!(world.topic.find_stalled(), None);
}

/// What is read ahead ends in the middle of a message, whose first chunks wait for the consumer of their key.
#[test]
fn a_chunk_does_not_overtake_those_that_wait_for_its_key() {
    let mut world = world_where(|settings| settings.keys.ahead_per_consumer_max = 1);
    join_in_any_order(&mut world, 1, 100);
    join_in_any_order(&mut world, 2, 0);
    (0..3).for_each(|id| world.publish_entry(900, 1, 0, chunk("m", id)));
    let mut got = Vec::new();
    for _ in 0..3 {
        world.flow(2, 1, 1);
        got.extend(world.got_entries(2));
    }
    assert_eq!(got, [0, 1, 2]);
}

#[test]
fn a_cumulative_ack_says_nothing_here() {
    let mut world = world();
    join(&mut world, 1, 100);
    publish(&mut world, &["a", "b"]);
    world.ack_with(1, 1, None, AckKind::Cumulative, at(1), None);
    assert_eq!(world.topic.stats().subscriptions[0].backlog_entries, 2);
}

#[test]
fn too_many_unacknowledged_messages_stop_a_consumer_and_only_its_keys() {
    let mut world = world_where(|settings| settings.unacked_per_consumer_max = 2);
    join(&mut world, 1, 100);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C1, OF_C1, OF_C1, OF_C2]);
    assert_eq!(world.got_entries(1), [0, 1]);
    assert_eq!(world.got_entries(2), [3]);
    world.ack(1, 1, &[at(0)]);
    assert_eq!(world.got_entries(1), [2]);
}

#[test]
fn damaged_entries_that_waited_are_given_up_and_not_acknowledged() {
    let mut world = world();
    join(&mut world, 1, 0);
    join(&mut world, 2, 1);
    publish(&mut world, &[OF_C1, OF_C1, OF_C2]);
    world.log.damaged = [at(0)].into();
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [1]);
    assert_eq!(world.topic.stats().subscriptions[0].backlog_entries, 3);
    assert_eq!(world.topic.find_stalled(), None);
}
