//! Delayed delivery: messages that name the time before which they are not to come.

use super::world::{World, at, chunk_entry, entry, keyed_entry, later_entry, subscribe, with_time};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    DelayedDelivery, LogReply, RefusalCode, SeekTarget, SessionLetter, TopicLetter, TopicTask,
};
use hulse_model::Position;
use std::sync::Arc;
use std::time::Duration;

const NOTHING: [i64; 0] = [];

/// A Shared consumer with ten permits, and entries of which those with a time are to wait for it.
fn world_with(due: &[Option<u64>], change: impl FnOnce(&mut TopicSettings)) -> World {
    let mut world = World::with(change);
    world.consumer(1, 1, Shared);
    publish(&mut world, due);
    world.flow(1, 1, 10);
    world
}

fn publish(world: &mut World, due: &[Option<u64>]) {
    world.producer(900, 1, None);
    for (sequence_id, due_ms) in (0..).zip(due) {
        let body = match due_ms {
            Some(due_ms) => later_entry(sequence_id, *due_ms),
            None => entry(sequence_id, 1),
        };
        world.publish_entry(900, 1, sequence_id, body);
    }
}

fn strictly(settings: &mut TopicSettings) {
    settings.delayed_strictly = true;
}

fn waiting(world: &World) -> u64 {
    world.topic.stats().subscriptions[0].delayed_entries
}

fn permits(world: &World) -> i64 {
    world.topic.stats().subscriptions[0].consumers[0].permits
}

#[test]
fn a_message_waits_for_its_time_and_the_others_go_on() {
    let mut world = world_with(&[None, Some(3000), None], |_| {});
    assert_eq!(world.got_entries(1), [0, 2]);
    assert_eq!((permits(&world), waiting(&world)), (8, 1));
    world.advance(2999);
    assert_eq!(world.got_entries(1), NOTHING);
    world.advance(1);
    let got = world.got(1);
    assert_eq!(got.len(), 1);
    assert_eq!((got[0].position, got[0].redelivery_count), (at(1), 0));
    assert_eq!((permits(&world), waiting(&world)), (7, 0));
}

#[test]
fn who_delivers_anyway_may_do_so_a_tick_early_and_not_more() {
    let mut world = world_with(&[Some(3000)], |_| {});
    world.advance(1999);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), NOTHING);
    world.advance(1);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn strictly_nothing_is_early() {
    let mut world = world_with(&[Some(3000), Some(1)], strictly);
    world.advance(2999);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [1]);
    world.advance(1);
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn only_shared_subscriptions_wait() {
    for kind in [Exclusive, Failover] {
        let mut world = World::new();
        world.consumer(1, 1, kind);
        world.advance(1000);
        world.flow(1, 1, 10);
        publish(&mut world, &[Some(9000)]);
        assert_eq!(world.got_entries(1), [0]);
    }
}

#[test]
fn where_it_is_switched_off_nothing_waits_any_more() {
    let off = |settings: &mut TopicSettings| settings.delayed_delivery.is_active = false;
    let mut world = world_with(&[Some(9000)], off);
    assert_eq!(world.got_entries(1), [0]);

    let mut world = world_with(&[Some(9000)], |_| {});
    assert_eq!(world.got_entries(1), NOTHING);
    let mut settings = TopicSettings::clone(&world.settings);
    off(&mut settings);
    world.change_settings(Arc::new(settings));
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn messages_come_in_the_order_of_their_times_as_consumers_have_room() {
    let due = [Some(5000), Some(3000), Some(4000)];
    let mut world = world_with(&due, strictly);
    for expected in [1, 2, 0] {
        world.advance(if expected == 1 { 3000 } else { 1000 });
        assert_eq!(world.got_entries(1), [expected]);
    }
    // Nobody has permits when they are due: no moment is waited for then.
    let mut world = World::with(strictly);
    world.consumer(1, 1, Shared);
    publish(&mut world, &[None, Some(3000), Some(3000)]);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [0]);
    world.advance(10_000);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [1]);
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [2]);
}

#[test]
fn beyond_the_limit_nothing_new_is_read_until_something_is_due() {
    // As many again are in the topic's index.
    let due = [Some(3000), Some(4000), Some(5000), Some(6000), None];
    let mut world = world_with(&due, |settings| {
        strictly(settings);
        settings.delayed_max = 2;
        settings.read_entries_max = 1;
    });
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![], 4));
    world.advance(3000);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![0], 3));
    world.advance(2000);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![1, 2, 4], 1));
}

#[test]
fn the_wall_clock_is_looked_at_again() {
    let mut world = world_with(&[Some(3_600_000)], |_| {});
    world.wall_ms = 3_600_000;
    world.advance(60_000);
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn what_is_acknowledged_waits_no_more() {
    let due = [Some(3000), Some(3000), Some(3000), Some(3000), Some(3000)];
    let mut world = world_with(&due, |_| {});
    let task = Box::new(TopicTask::Skip {
        subscription: "sub".to_owned(),
        entries: Some(2),
    });
    let request_id = 5;
    world.tell(7, TopicLetter::DoTask { request_id, task });
    assert_eq!(waiting(&world), 3);
    world.ack(1, 1, &[at(3)]);
    assert_eq!(waiting(&world), 2);
    world.advance(3000);
    assert_eq!(world.got_entries(1), [2, 4]);
}

#[test]
fn what_is_trimmed_waits_no_more() {
    let mut world = World::new();
    world.log.entries_per_ledger = 1;
    world.consumer(1, 1, Shared);
    publish(&mut world, &[Some(3000), Some(3000), Some(3000)]);
    world.flow(1, 1, 10);
    assert_eq!(waiting(&world), 3);
    let first = Position::new(3, 0);
    world.reply(LogReply::Trimmed { first });
    assert_eq!(waiting(&world), 1);
}

#[test]
fn who_is_being_deleted_is_not_woken_for_messages() {
    let mut world = world_with(&[Some(3000)], |_| {});
    world.prompt_log = false;
    world.unsubscribe(1, false);
    // Asserts that the topic does not ask for the same moment again and again.
    world.advance(10_000);
    assert_eq!(world.got_entries(1), NOTHING);
}

#[test]
fn a_seek_begins_anew() {
    let mut world = world_with(&[Some(3000), Some(5000)], |_| {});
    world.advance(3000);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![0], 1));
    world.seek(1, SeekTarget::Id(at(0), None));
    assert_eq!(waiting(&world), 1);
    world.heard();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![0], 1));
    world.advance(2000);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![1], 0));
}

#[test]
fn a_restart_and_an_absence_lose_nothing_and_hurry_nothing() {
    let mut world = world_with(&[None, Some(9000)], |_| {});
    assert_eq!(world.got_entries(1), [0]);
    world.ack(1, 1, &[at(0)]);
    world.advance(1000);
    world.leave(1, 1);
    assert_eq!(
        waiting(&world),
        1,
        "its time has not come, whoever is there"
    );
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![], 1));
    world.crash();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!((world.got_entries(1), waiting(&world)), (vec![], 1));
    world.advance(7999);
    assert_eq!(world.got_entries(1), NOTHING);
    world.advance(1);
    assert_eq!(world.got_entries(1), [1]);
}

#[test]
fn one_of_several_consumers_may_leave_meanwhile() {
    let mut world = world_with(&[Some(3000)], |_| {});
    world.subscribe(2, subscribe(1, Shared));
    world.flow(2, 1, 10);
    world.leave(1, 1);
    assert_eq!(waiting(&world), 1);
    world.advance(3000);
    assert_eq!(world.got_entries(2), [0]);
}

#[test]
fn chunks_wait_together_and_stay_in_order() {
    let mut world = World::with(|settings| {
        settings.read_entries_max = 2;
        settings.round_robin_entries_max = 1;
    });
    for session in [1, 2] {
        world.consumer(session, 1, Shared);
        world.flow(session, 1, 10);
    }
    world.producer(900, 1, None);
    for chunk in 0..3 {
        let body = with_time(&chunk_entry("big", chunk, 3), 3000);
        world.publish_entry(900, 1, chunk as u64, body);
    }
    world.advance(2000);
    let of_one = world.got_entries(1);
    assert_eq!((of_one, world.got_entries(2)), (vec![], vec![]));
    world.advance(1000);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
}

#[test]
fn who_is_to_wait_too_long_is_refused_in_turn() {
    let mut world = World::with(|settings| {
        settings.delayed_delivery = DelayedDelivery {
            delay_max: Duration::from_secs(5),
            ..settings.delayed_delivery
        };
    });
    world.producer(900, 1, None);
    world.heard();
    world.prompt_log = false;
    // Published at 1, says the producer.
    world.publish_entry(900, 1, 0, later_entry(0, 5001));
    world.publish_entry(900, 1, 1, later_entry(1, 5002));
    assert_eq!(world.heard_by(900), [], "an answer must not overtake");
    assert_eq!(world.asked().len(), 1);
    world.answer(0);
    let heard = world.heard_by(900);
    assert!(matches!(heard[0], SessionLetter::Stored { .. }));
    let SessionLetter::NotStored { refusal, .. } = &heard[1] else {
        panic!("{heard:?}");
    };
    assert_eq!(refusal.code, RefusalCode::NotAllowedError);
    let text = "Exceeds max allowed delivery delay of 5000 milliseconds";
    assert_eq!(refusal.message, text);
    world.publish_entry(900, 1, 2, later_entry(2, 5002));
    assert_eq!(world.heard_by(900).len(), 1, "nothing is before it");

    // When what is before it fails, all are dropped, and sent again.
    world.publish_entry(900, 1, 3, entry(3, 1));
    world.publish_entry(900, 1, 4, later_entry(4, 5002));
    world.log.appends_to_fail = 1;
    world.answer(0);
    let heard = world.heard_by(900);
    let dropped = SessionLetter::Dropped { producer_id: 1 };
    assert_eq!(heard[..2], [dropped.clone(), dropped]);
    assert_eq!(world.topic.stats().pending_bytes, 0);
}

/// What is due of a key whose consumer takes nothing is read no further than anything else.
#[test]
fn due_messages_of_a_slow_consumer_have_an_end_to_their_waiting() {
    let mut world = World::with(|settings| {
        settings.keys.ahead_per_consumer_max = 5;
        settings.read_entries_max = 5;
    });
    world.producer(900, 1, None);
    for session in [1, 2] {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{session}");
        world.subscribe(session, add);
        world.flow(session, 1, 1);
    }
    world.publish_entry(900, 1, 0, keyed_entry(0, 1, "k"));
    let owner = if world.got(1).is_empty() { 2 } else { 1 };
    world.flow(3 - owner, 1, 100);
    for id in 1..=100 {
        let body = with_time(&keyed_entry(id, 1, "k"), 10_000);
        world.publish_entry(900, 1, id, body);
    }
    world.advance(10_000);
    let waiting = world.topic.stats().subscriptions[0].replay_entries;
    assert!(waiting <= 20, "{waiting} wait");
    assert_eq!(world.topic.find_stalled(), None);
    world.flow(owner, 1, 1000);
    assert_eq!(world.got_entries(owner), Vec::from_iter(1..=100));
}

/// Too many are unacknowledged, so that only what comes again is delivered: what is due has not come again.
#[test]
fn a_due_message_does_not_overtake_one_of_its_key_that_was_read_and_not_delivered() {
    let mut world = World::with(|settings| settings.unacked_per_subscription_max = 2);
    world.consumer(1, 1, KeyShared);
    world.producer(900, 1, None);
    for id in 0..3 {
        world.publish_entry(900, 1, id, keyed_entry(id, 1, "k"));
    }
    let body = with_time(&keyed_entry(3, 1, "k"), 10_000);
    world.publish_entry(900, 1, 3, body);
    world.advance(11_000);
    world.flow(1, 1, 100);
    assert_eq!(world.got_entries(1), [0, 1]);
    world.ack(1, 1, &[at(0), at(1)]);
    assert_eq!(world.got_entries(1), [2, 3]);
}
