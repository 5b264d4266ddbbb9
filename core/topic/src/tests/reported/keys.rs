//! Key_Shared: keys that stopped when consumers came, went or were slow.

use super::super::world::{World, at, keyed_entry, subscribe};
use super::{backlog, consume, entries};
use crate::TopicSettings;
use bytes::Bytes;
use hulse_events::SubscriptionType::KeyShared;
use hulse_events::{LogRequest, TopicLetter};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::MessageMetadata;

const NOTHING: [i64; 0] = [];

/// Consumers are named c1, c2 ...; with two of them each has one of these keys.
const OF_C1: &str = "c";
const OF_C2: &str = "b";

fn world_where(change: impl FnOnce(&mut TopicSettings)) -> World {
    let mut world = World::with(change);
    world.publish_many(0);
    world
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

/// A process ends with everything that it was given.
fn restart(world: &mut World, number: u64) {
    world.tell(number, TopicLetter::SessionGone);
    world.heard_by(number);
}

fn later(key: &str, due_ms: i64) -> Bytes {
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

/// apache/pulsar#8115: one of twelve consumers lost its connection and came back, and a whole partition stood still.
#[test]
fn one_consumer_that_comes_back_stops_nobody() {
    let mut world = world_where(|_| {});
    let all: Vec<u64> = (1..=12).collect();
    for number in &all {
        join(&mut world, *number, 5);
    }
    for number in &all {
        for key in 0..20 {
            publish(&mut world, &[&format!("k{key}")]);
        }
        restart(&mut world, *number);
        join(&mut world, *number, 5);
    }
    let given = consume(&mut world, &all);
    assert_eq!(backlog(&world), 0, "{} given", given.len());
    assert_eq!(world.topic.find_stalled(), None);
}

/// apache/pulsar#10167: a consumer was added while another had a few messages that it never acknowledged: neither got
/// anything any more.
#[test]
fn what_is_never_acknowledged_holds_up_its_own_key_only() {
    let mut world = world_where(|_| {});
    join(&mut world, 1, 100);
    publish(&mut world, &[OF_C2; 13]);
    assert_eq!(world.got_entries(1).len(), 13);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C2]);
    for key in 0..10 {
        publish(&mut world, &[&format!("k{key}")]);
    }
    let mut of_others = world.got_entries(1);
    let of_newcomer = world.got_entries(2);
    assert!(!of_newcomer.is_empty(), "the newcomer has keys of its own");
    of_others.extend(of_newcomer);
    of_others.sort_unstable();
    assert_eq!(of_others, Vec::from_iter(14..24));
    world.ack(1, 1, &Vec::from_iter((0..13).map(at)));
    assert_eq!(world.got_entries(2), [13]);
}

/// apache/pulsar#10284: a consumer that came back and had not granted anything yet stopped the others.
#[test]
fn a_consumer_that_grants_late_gets_its_keys_late_and_the_others_go_on() {
    let mut world = world_where(|_| {});
    join(&mut world, 1, 1000);
    join(&mut world, 2, 1000);
    world.tell(2, TopicLetter::SessionGone);
    join(&mut world, 2, 0);
    publish(&mut world, &[OF_C2, OF_C2, OF_C1, OF_C2, OF_C1]);
    assert_eq!(world.got_entries(1), [2, 4]);
    world.flow(2, 1, 1000);
    assert_eq!(world.got_entries(2), [0, 1, 3]);
}

/// apache/pulsar#14902: with ranges that are halved for newcomers, adding consumers sometimes stopped a subscription.
#[test]
fn halving_ranges_for_one_newcomer_after_another_stops_nothing() {
    let mut world = world_where(|settings| settings.keys.uses_ring = false);
    let all: Vec<u64> = (1..=8).collect();
    for number in &all {
        join(&mut world, *number, 4);
        for key in 0..16 {
            publish(&mut world, &[&format!("k{key}")]);
        }
    }
    let given = entries(consume(&mut world, &all));
    assert_eq!(given, Vec::from_iter(0..8 * 16));
    assert_eq!(backlog(&world), 0);
}

/// apache/pulsar#12208: delayed messages piled up as soon as consumers were restarted or added.
#[test]
fn delayed_messages_of_all_keys_come_after_all_consumers_were_restarted() {
    let mut world = world_where(|_| {});
    let all: Vec<u64> = (1..=3).collect();
    for number in &all {
        join(&mut world, *number, 2);
    }
    for index in 0..40 {
        let (key, due_ms) = (format!("k{}", index % 7), 30_000 + index * 500);
        world.publish_entry(900, 1, 0, later(&key, due_ms));
        publish(&mut world, &[&key]);
    }
    for number in &all {
        restart(&mut world, *number);
        world.advance(5_000);
        join(&mut world, *number, 2);
    }
    join(&mut world, 4, 2);
    let mut given = Vec::new();
    for _ in 0..60 {
        given.extend(consume(&mut world, &[1, 2, 3, 4]));
        world.advance(1_000);
    }
    assert_eq!(entries(given), Vec::from_iter(0..80));
    assert_eq!(backlog(&world), 0);
}

/// apache/pulsar#26236: delayed messages fell due at the end of a topic, the first of them for a consumer with a full queue:
/// the others' waited for the next message that somebody would publish.
#[test]
fn due_messages_for_a_full_consumer_hide_no_others_at_the_end_of_the_topic() {
    let mut world = world_where(|settings| settings.read_entries_max = 2);
    join(&mut world, 1, 0);
    join(&mut world, 2, 100);
    for key in [OF_C1; 6].iter().chain(&[OF_C2; 4]) {
        world.publish_entry(900, 1, 0, later(key, 3_000));
    }
    assert_eq!(world.got_entries(2), NOTHING);
    world.advance(4_000);
    assert_eq!(world.got_entries(2), [6, 7, 8, 9]);
    world.flow(1, 1, 100);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4, 5]);
}

/// apache/pulsar#25706: one key whose consumer was stuck was read again and again, filled what may be read ahead, and in the
/// end stopped all keys. Here it costs no reads; what may be read ahead still has its end
/// (`reading_ahead_ends_where_the_operator_says_and_goes_on_when_something_is_taken`).
#[test]
fn a_stuck_key_costs_the_others_neither_messages_nor_reads() {
    let mut world = world_where(|_| {});
    join(&mut world, 1, 0);
    join(&mut world, 2, 1000);
    for _ in 0..150 {
        publish(&mut world, &[OF_C1, OF_C2]);
    }
    assert_eq!(world.got_entries(2).len(), 150);
    world.prompt_log = false;
    world.flow(2, 1, 10);
    assert!(world.asked().is_empty(), "{:?}", world.asked());
    publish(&mut world, &[OF_C2]);
    world.answer(0);
    let asked = world.asked();
    assert!(matches!(asked[..], [LogRequest::Read { .. }]), "{asked:?}");
    world.answer_all();
    assert_eq!(world.got_entries(2), [300]);
}

/// apache/pulsar#10734: on non-persistent topics consumers were sent more than they had granted.
#[test]
fn without_a_log_keys_have_permits_too() {
    let mut world = World::named("non-persistent://public/default/t", |_| {});
    world.publish_many(0);
    join(&mut world, 1, 2);
    join(&mut world, 2, 100);
    publish(&mut world, &[OF_C1; 5]);
    publish(&mut world, &[OF_C2; 5]);
    assert_eq!((world.got(1).len(), world.got(2).len()), (2, 5));
}

/// apache/pulsar#23480: after a negative acknowledgement later messages of the key came first. What was delivered already
/// cannot be taken back; what was not waits.
#[test]
fn messages_asked_for_again_come_in_order_and_before_newer_ones_of_their_key() {
    let mut world = world_where(|_| {});
    join(&mut world, 1, 100);
    publish(&mut world, &["a", "a", "a"]);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    world.prompt_log = false;
    publish(&mut world, &["a"]);
    world.answer(0);
    assert_eq!(world.asked().len(), 1, "the newer one is being read");
    world.redeliver(1, 1, &[at(2), at(0)], None);
    world.answer_all();
    assert_eq!(world.got_entries(1), [0, 2, 3]);
}
