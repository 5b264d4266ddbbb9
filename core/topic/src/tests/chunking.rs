//! Large messages whose consumer takes no more: how many of their chunks may wait, and what becomes of them in the end.

use super::world::{World, at, chunk_entry};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{KeyShared, Shared};
use hulse_model::Position;
use std::time::Duration;

const NOTHING: [i64; 0] = [];

/// Consumer 1 took the first chunk and wants nothing more; consumer 2 has permits; the other chunks come, then an
/// ordinary message.
fn one_is_stuck(chunks: i32, change: impl FnOnce(&mut TopicSettings)) -> World {
    let mut world = World::with(change);
    world.publish_many(0);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1);
    world.publish_entry(900, 1, 0, chunk_entry("m", 0, chunks));
    world.consumer(2, 1, Shared);
    world.flow(2, 1, 1000);
    for chunk in 1..chunks {
        world.publish_entry(900, 1, 0, chunk_entry("m", chunk, chunks));
    }
    world.publish(900, 1, 1);
    assert_eq!(world.got_entries(1), [0]);
    world
}

fn why(world: &World, position: Position) -> (String, String) {
    let now = world.topic.why("sub", Some(position), world.now());
    now.map(|why| (why.reason, why.text)).unwrap()
}

#[test]
fn thousands_of_chunks_that_wait_for_one_consumer_hold_up_no_other() {
    let mut world = one_is_stuck(5_000, |_| {});
    assert_eq!(world.got_entries(2), [5_000]);
    assert_eq!(world.topic.stats().subscriptions[0].replay_entries, 4_999);
    world.flow(1, 1, 10_000);
    assert_eq!(world.got_entries(1), Vec::from_iter(1..5_000));
}

#[test]
fn there_is_an_end_to_it_which_is_told_and_passes() {
    let mut world = one_is_stuck(20, |settings| settings.resting_max = 10);
    assert_eq!(world.got_entries(2), NOTHING);
    let (reason, text) = why(&world, at(20));
    assert_eq!(reason, "too-many-wait", "{text}");
    assert!(text.contains("other chunks"), "{text}");
    assert_eq!(world.topic.find_stalled(), None);
    // One who leaves leaves all chunks to the others, from the first on.
    world.leave(1, 1);
    assert_eq!(world.got_entries(2), Vec::from_iter(0..21));
}

#[test]
fn chunks_that_were_being_read_for_one_who_left_do_not_come_before_the_first() {
    let mut world = one_is_stuck(3, |_| {});
    assert_eq!(world.got_entries(2), [3]);
    world.prompt_log = false;
    world.flow(1, 1, 10);
    world.leave(1, 1);
    while !world.asked().is_empty() {
        world.answer_all();
    }
    assert_eq!(world.got_entries(2), [0, 1, 2]);
}

/// Nobody was sent these yet, so only their places tell that they belong together.
#[test]
fn a_chunk_that_is_being_read_does_not_overtake_one_that_has_to_be_read_again() {
    let mut world = one_is_stuck(5, |settings| settings.read_entries_max = 1);
    assert_eq!(world.got_entries(2), [5]);
    world.prompt_log = false;
    // For one permit each of them is fetched, as nothing has come yet.
    world.flow(1, 1, 1);
    world.flow(2, 1, 1);
    world.flow(2, 1, 1);
    world.answer(0);
    assert_eq!(world.got_entries(1), [1]);
    // The second finds no permit left; the third is on its way when there is one again.
    world.answer(0);
    world.flow(1, 1, 1);
    while !world.asked().is_empty() {
        world.answer(0);
    }
    assert_eq!(world.got_entries(1), [2]);
    world.prompt_log = true;
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [3, 4]);
}

#[test]
fn chunks_that_expire_while_they_wait_leave_nothing_behind() {
    for kind in [Shared, KeyShared] {
        let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(60));
        world.publish_many(0);
        world.consumer(1, 1, kind);
        world.flow(1, 1, 1);
        for chunk in 0..3 {
            world.publish_entry(900, 1, 0, chunk_entry("m", chunk, 4));
        }
        assert_eq!(world.got_entries(1), [0]);
        world.advance(600_000);
        let stats = &world.topic.stats().subscriptions[0];
        let left = (stats.backlog_entries, stats.unacked_messages);
        assert_eq!((left, stats.replay_entries), ((0, 0), 0), "{kind:?}");
        // Its last chunk comes too late, and is as any other message.
        world.publish_entry(900, 1, 0, chunk_entry("m", 3, 4));
        world.publish(900, 1, 1);
        world.flow(1, 1, 10);
        assert_eq!(world.got_entries(1), [3, 4], "{kind:?}");
        world.consumer(2, 1, kind);
        world.flow(2, 1, 10);
        world.leave(1, 1);
        assert_eq!(world.got_entries(2), [3, 4], "{kind:?}");
    }
}
