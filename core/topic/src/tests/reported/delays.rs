//! Delayed messages: what remembering them costs, and that none is forgotten.

use super::super::world::{World, later_entry};
use super::consume;
use hulse_events::SubscriptionType::Shared;
use hulse_events::{LogReply, LogRequest};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];

fn publish(world: &mut World, due: impl Iterator<Item = u64>) {
    for (sequence_id, due_ms) in (0..).zip(due) {
        world.publish_entry(900, 1, sequence_id, later_entry(sequence_id, due_ms));
    }
}

fn waiting(world: &World) -> u64 {
    world.topic.stats().subscriptions[0].delayed_entries
}

/// apache/pulsar#15146: every delayed message took memory until there was none left.
#[test]
fn so_many_are_remembered_and_the_others_come_in_time_all_the_same() {
    let mut world = World::with(|settings| settings.delayed_max = 50);
    world.publish_many(0);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    publish(&mut world, (0..200).map(|index| 10_000 + index * 100));
    let mut given = Vec::new();
    for second in 0..31 {
        // One read may go beyond the limit.
        assert!(waiting(&world) <= 150, "{} wait", waiting(&world));
        given.extend(consume(&mut world, &[1]));
        assert!(given.len() as u64 <= 10 * (second + 2));
        world.advance(1_000);
    }
    let given: Vec<i64> = given.into_iter().map(|(_, entry)| entry).collect();
    assert_eq!(given, Vec::from_iter(0..200));
}

/// apache/pulsar#23912: delayed messages were read from storage again and again while they waited.
#[test]
fn a_waiting_message_is_read_when_it_comes_and_when_it_is_due() {
    let mut world = World::new();
    world.publish_many(0);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    publish(&mut world, [600_000; 10].into_iter());
    assert_eq!(waiting(&world), 10);
    world.prompt_log = false;
    for session in 2..5 {
        world.advance(100_000);
        world.consumer(session, 1, Shared);
        world.flow(session, 1, 100);
        assert!(world.asked().is_empty(), "{:?}", world.asked());
    }
    world.advance(300_000);
    let asked = world.asked();
    let [LogRequest::ReadAt { positions, .. }] = asked[..] else {
        panic!("{asked:?}");
    };
    assert_eq!(positions.len(), 10);
}

/// apache/pulsar#26240: when the index of delayed messages was trimmed together with ledgers, some of later ledgers went with
/// it and never came.
#[test]
fn trimming_forgets_no_message_of_the_ledgers_that_stay() {
    for crashes in [false, true] {
        // A part of the index has entries of the first two ledgers.
        let mut world = World::with(|settings| settings.delayed_bucket_entries = 5);
        world.log.entries_per_ledger = 3;
        world.publish_many(0);
        world.consumer(1, 1, Shared);
        world.flow(1, 1, 100);
        // The times of the ledgers overlap.
        let due = [
            9_000, 3_000, 5_000, 8_000, 4_000, 6_000, 3_000, 9_000, 5_000,
        ];
        publish(&mut world, due.into_iter());
        assert_eq!(world.log.buckets.len(), 1);
        let first: Vec<Position> = (0..3).map(|entry| Position::new(1, entry)).collect();
        world.ack(1, 1, &first);
        world.advance(500);
        world.log.entries.retain(|position, _| position.ledger > 1);
        let first = Position::new(2, 0);
        world.reply(LogReply::Trimmed { first });
        assert_eq!(waiting(&world), 6);
        if crashes {
            world.crash();
            world.consumer(1, 1, Shared);
            world.flow(1, 1, 100);
        }
        assert_eq!(world.got_entries(1), NOTHING);
        world.advance(10_000);
        assert_eq!(world.got_entries(1).len(), 6);
    }
}
