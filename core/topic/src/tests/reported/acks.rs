//! Acknowledged messages that came again, and unacknowledged ones that did not.

use super::super::world::{World, at, bits, entry};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Shared};

const NOTHING: [i64; 0] = [];

fn consumer(entries: u64, kind: hulse_events::SubscriptionType) -> World {
    let mut world = World::new();
    world.publish_many(entries);
    world.consumer(1, 1, kind);
    world.flow(1, 1, 1000);
    world
}

/// The process dies, and this is what comes then.
fn after_a_crash(world: &mut World, kind: hulse_events::SubscriptionType) -> Vec<i64> {
    world.crash();
    world.consumer(1, 1, kind);
    world.flow(1, 1, 1000);
    world.got_entries(1)
}

/// apache/pulsar#4849: a hundred messages, each acknowledged as it came; after a broker failed the last of them came again.
#[test]
fn what_was_acknowledged_a_moment_ago_does_not_come_after_a_crash() {
    let mut world = consumer(100, Exclusive);
    assert_eq!(consume(&mut world, &[1]).len(), 100);
    world.advance(500);
    assert_eq!(after_a_crash(&mut world, Exclusive), NOTHING);
}

/// apache/pulsar#742: one message was not acknowledged, and when the topic was loaded again everything since came with it.
#[test]
fn one_forgotten_message_does_not_bring_back_all_that_followed() {
    let mut world = consumer(200, Shared);
    let others: Vec<_> = (1..200).map(at).collect();
    world.ack(1, 1, &others);
    world.advance(500);
    assert_eq!(after_a_crash(&mut world, Shared), [0]);
}

/// apache/pulsar#22709: disk and broker restarted: some acks were lost, and some messages never came.
#[test]
fn after_a_failing_disk_and_a_crash_all_and_only_the_unconfirmed_comes_again() {
    let mut world = consumer(6, Shared);
    for entry in [0, 3] {
        world.ack_with(1, 1, Some(1), Individual, at(entry), None);
    }
    world.log.saves_to_fail = 1000;
    world.ack(1, 1, &[at(1), at(4)]);
    world.advance(5_000);
    world.log.saves_to_fail = 0;
    assert_eq!(after_a_crash(&mut world, Shared), [1, 2, 4, 5]);
}

/// apache/pulsar#26485: while no new ledger for acks could be made, those of subscriptions with a backlog were saved nowhere.
#[test]
fn acks_that_could_not_be_saved_are_saved_later_whatever_the_backlog() {
    let mut world = consumer(10, Shared);
    world.log.saves_to_fail = 4;
    for entry in [0, 1, 5, 8] {
        world.ack(1, 1, &[at(entry)]);
        world.advance(500);
    }
    world.advance(30_000);
    assert_eq!(world.log.saves_to_fail, 0);
    assert_eq!(after_a_crash(&mut world, Shared), [2, 3, 4, 6, 7, 9]);
}

/// apache/pulsar#5969: of a batch one message was refused, and those that were acknowledged came again with it.
#[test]
fn of_a_batch_only_the_refused_message_comes_again() {
    let mut world = consumer(0, Shared);
    world.publish_entry(900, 1, 0, entry(0, 3));
    world.heard();
    for others in [[1, 2], [0, 1]] {
        world.ack_with(1, 1, None, Individual, at(0), Some(bits(&others)));
    }
    world.redeliver(1, 1, &[at(0)], None);
    let got = world.got(1);
    assert_eq!(got.len(), 1);
    assert_eq!((got[0].permits, &got[0].ack_set), (1, &Some(bits(&[1]))));
}

/// apache/pulsar#23436: messages came again although they had been acknowledged, beside others that were asked for again.
#[test]
fn an_ack_that_overtakes_a_redelivery_under_way_counts() {
    let mut world = consumer(3, Shared);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    world.prompt_log = false;
    world.redeliver(1, 1, &[at(0), at(1)], None);
    assert_eq!(world.asked().len(), 1, "they are being read");
    world.ack(1, 1, &[at(0)]);
    world.answer_all();
    assert_eq!(world.got_entries(1), [1]);
    world.redeliver(1, 1, &[at(0)], None);
    world.answer_all();
    assert_eq!(world.got_entries(1), NOTHING);
    assert_eq!(backlog(&world), 2);
    world.prompt_log = true;
    world.redeliver(1, 1, &[], None);
    assert_eq!(entries(consume(&mut world, &[1])), [1, 2]);
}
