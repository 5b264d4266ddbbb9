//! What people see of consumers: when they last did something, and how large their entries are.

use super::world::{World, at, bits, entry};
use crate::{ConsumerStats, SubscriptionStats};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::Shared;
use hulse_model::WallTime;

fn look(world: &World) -> (SubscriptionStats, ConsumerStats) {
    let found = world.topic.stats().subscriptions.remove(0);
    let consumer = found.consumers[0].clone();
    (found, consumer)
}

/// When it last asked for more, was given something, and acknowledged something.
fn times(world: &World) -> [u64; 3] {
    let (_, consumer) = look(world);
    [
        consumer.granted_at,
        consumer.delivered_at,
        consumer.acked_at,
    ]
    .map(|WallTime(ms)| ms)
}

#[test]
fn when_a_consumer_last_did_something() {
    let mut world = World::new();
    world.publish_many(2);
    world.consumer(1, 1, Shared);
    assert_eq!(times(&world), [0; 3]);
    world.advance(1_000);
    world.flow(1, 1, 10);
    assert_eq!(times(&world), [1_000, 1_000, 0]);
    world.advance(1_000);
    world.publish(900, 1, 2);
    assert_eq!(times(&world), [1_000, 2_000, 0]);
    world.advance(1_000);
    world.ack(1, 1, &[at(1)]);
    assert_eq!(times(&world), [1_000, 2_000, 3_000]);
    let (found, _) = look(&world);
    assert_eq!(
        (found.granted_at, found.marked_at),
        (WallTime(1_000), WallTime(0))
    );
    world.advance(1_000);
    world.ack(1, 1, &[at(0)]);
    assert_eq!(look(&world).0.marked_at, WallTime(4_000));
}

#[test]
fn whole_entries_count_however_much_of_them_is_acknowledged() {
    let mut world = World::new();
    world.publish_many(0);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    world.publish_entry(900, 1, 0, entry(0, 10));
    world.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1, 2])));
    world.advance(10);
    world.redeliver(1, 1, &[at(0)], None);
    world.advance(10);
    world.publish_entry(900, 1, 1, entry(1, 30));
    let (found, consumer) = look(&world);
    assert_eq!((found.messages_out, consumer.messages_out), (50, 50));
    assert_eq!(consumer.permits, 100 - 10 - 2 - 30);
    assert_eq!(consumer.messages_per_entry, 12.0);
}
