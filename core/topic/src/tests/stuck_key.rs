//! A key whose consumer takes nothing. Of what waits for it a few are at hand, many more are packed, and the other keys go on.

use super::world::{World, at, keyed_entry, subscribe, with_time};
use hulse_events::SubscriptionType::KeyShared;

const NOTHING: [i64; 0] = [];

/// Consumers are named c1 and c2, and each of them has one of these.
const OF_C1: &str = "c";
const OF_C2: &str = "b";

/// The first consumer has so many permits, the other one enough. In tests eight entries are at hand, and two that are packed
/// count as one.
fn world(permits: u32) -> World {
    let mut world = World::with(|settings| settings.keys.ahead_per_subscription_max = 20);
    world.producer(900, 1, None);
    for (session, permits) in [(1, permits), (2, 1000)] {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{session}");
        world.subscribe(session, add);
        if permits > 0 {
            world.flow(session, 1, permits);
        }
    }
    world
}

fn publish(world: &mut World, key: &str, count: usize) {
    (0..count).for_each(|_| world.publish_entry(900, 1, 0, keyed_entry(0, 1, key)));
}

fn waiting(world: &World) -> usize {
    world.topic.stats().subscriptions[0].replay_entries
}

#[test]
fn the_others_go_on_behind_more_than_is_at_hand() {
    let mut world = world(0);
    publish(&mut world, OF_C1, 30);
    publish(&mut world, OF_C2, 1);
    assert_eq!((world.got_entries(2), waiting(&world)), (vec![30], 30));
    // There is an end to it.
    publish(&mut world, OF_C1, 2);
    publish(&mut world, OF_C2, 1);
    assert_eq!((world.got_entries(2), waiting(&world)), (vec![], 32));
    let why = world.topic.why("sub", Some(at(33)), world.now()).unwrap();
    assert_eq!(why.reason, "too-many-wait", "{}", why.text);
    let why = world.topic.why("sub", Some(at(29)), world.now()).unwrap();
    assert_eq!(why.reason, "no-permits", "{}", why.text);
    assert_eq!(world.topic.find_stalled(), None);
    world.flow(1, 1, 5);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4]);
    assert_eq!(world.got_entries(2), [33]);
    world.flow(1, 1, 1000);
    let rest = (5..30).chain([31, 32]);
    assert_eq!(world.got_entries(1), rest.collect::<Vec<i64>>());
    assert_eq!(waiting(&world), 0);
}

#[test]
fn one_that_was_late_takes_its_place_and_leaves_the_others_packed() {
    let mut world = world(0);
    publish(&mut world, OF_C1, 20);
    let later = with_time(&keyed_entry(0, 1, OF_C1), 3000);
    world.publish_entry(900, 1, 0, later);
    publish(&mut world, OF_C1, 9);
    world.advance(3000);
    assert_eq!(waiting(&world), 30);
    publish(&mut world, OF_C2, 1);
    assert_eq!(world.got_entries(2), [30]);
    world.ack(2, 1, &[at(21)]);
    world.flow(1, 1, 1000);
    let rest = (0..30).filter(|entry| *entry != 21);
    assert_eq!(world.got_entries(1), rest.collect::<Vec<i64>>());
    assert_eq!(waiting(&world), 0);
}

#[test]
fn whoever_takes_over_gets_all_of_it_in_order() {
    let mut world = world(3);
    publish(&mut world, OF_C1, 25);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    world.ack(1, 1, &[at(1)]);
    world.redeliver(1, 1, &[at(2)], None);
    world.leave(1, 1);
    let rest = (0..25).filter(|entry| *entry != 1);
    assert_eq!(world.got_entries(2), rest.collect::<Vec<i64>>());
}

#[test]
fn what_is_acknowledged_while_it_is_packed_goes() {
    let mut world = world(0);
    publish(&mut world, OF_C1, 20);
    assert_eq!(waiting(&world), 20);
    for entry in 8..20 {
        world.ack(2, 1, &[at(entry)]);
    }
    assert_eq!(waiting(&world), 8);
    world.flow(1, 1, 1000);
    assert_eq!(world.got_entries(1), Vec::from_iter(0..8));
    assert_eq!(world.got_entries(2), NOTHING);
}
