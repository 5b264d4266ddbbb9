//! Large messages in chunks of which some are missing.

use super::super::world::{World, at, chunk_entry};
use super::backlog;
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{KeyShared, Shared};
use hulse_events::TopicLetter;

/// Chunks 0 to 2 of a message, of which these are published, and an ordinary message.
fn world_with(chunks: &[i32]) -> World {
    let mut world = World::new();
    world.publish_many(0);
    for chunk in chunks {
        world.publish_entry(900, 1, 0, chunk_entry("m", *chunk, 3));
    }
    world.publish(900, 1, 1);
    world
}

/// apache/pulsar#26395: a subscription stood still for good at the last chunk of a message whose first ones were
/// acknowledged before a restart.
#[test]
fn a_chunk_whose_first_ones_are_acknowledged_comes_after_a_restart() {
    for kind in [Shared, KeyShared] {
        for crashes in [false, true] {
            let mut world = world_with(&[0, 1, 2]);
            world.consumer(1, 1, kind);
            world.flow(1, 1, 2);
            assert_eq!(world.got_entries(1), [0, 1]);
            for entry in [0, 1] {
                world.ack_with(1, 1, Some(1), Individual, at(entry), None);
            }
            match crashes {
                true => world.crash(),
                false => world.tell(1, TopicLetter::SessionGone),
            }
            world.consumer(2, 1, kind);
            world.flow(2, 1, 10);
            assert_eq!(world.got_entries(2), [2, 3], "{kind:?}");
        }
    }
}

/// apache/pulsar#25120: chunks without a first one were read again for ever, and everything behind them waited.
#[test]
fn chunks_without_a_first_one_hold_up_nobody() {
    for is_damaged in [false, true] {
        let mut world = match is_damaged {
            true => world_with(&[0, 1, 2]),
            false => world_with(&[1, 2]),
        };
        if is_damaged {
            world.log.damaged = [at(0)].into();
        }
        for session in [1, 2] {
            world.consumer(session, 1, Shared);
        }
        world.flow(2, 1, 10);
        let first = i64::from(is_damaged);
        assert_eq!(world.got_entries(2), [first, first + 1, first + 2]);
        assert_eq!(world.topic.find_stalled(), None);
    }
}

/// apache/pulsar#14319: chunks of messages that were never complete could be acknowledged without anybody's word.
#[test]
fn an_incomplete_message_is_acknowledged_by_its_consumer_or_not_at_all() {
    let mut world = world_with(&[0, 1]);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    world.ack(1, 1, &[at(2)]);
    world.advance(3_600_000);
    assert_eq!(backlog(&world), 2);
    assert_eq!(world.topic.stats().subscriptions[0].acked_by_broker, 0);
    world.tell(1, TopicLetter::SessionGone);
    world.consumer(2, 1, Shared);
    world.flow(2, 1, 10);
    assert_eq!(world.got_entries(2), [0, 1]);
}
