//! Permits: what a consumer may still get, and that nobody else's trouble takes it away.

use super::super::world::{World, at, bits, chunk_entry, entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::Shared;
use hulse_events::{LogError, LogReply, LogRequest, SessionLetter};

const NOTHING: [i64; 0] = [];

/// A topic and Shared consumers, one a session, that have no permits yet.
fn shared(sessions: std::ops::RangeInclusive<u64>) -> World {
    let mut world = World::new();
    world.publish_many(0);
    for session in sessions {
        world.consumer(session, 1, Shared);
    }
    world.heard();
    world
}

fn permits(world: &World, consumer: usize) -> i64 {
    world.topic.stats().subscriptions[0].consumers[consumer].permits
}

/// apache/pulsar#6054: busy subscriptions froze, with consumers that had permits beside some far below zero.
#[test]
fn a_consumer_in_debt_keeps_nobody_from_what_they_may_have() {
    let mut world = shared(1..=2);
    world.flow(1, 1, 1);
    world.publish_entry(900, 1, 0, entry(0, 50));
    assert_eq!(world.got_entries(1), [0]);
    assert_eq!(permits(&world, 0), -49);
    world.flow(2, 1, 3);
    for sequence_id in 1..=4 {
        world.publish(900, 1, sequence_id);
    }
    assert_eq!(world.got_entries(2), [1, 2, 3]);
    world.flow(1, 1, 49);
    assert_eq!(world.got_entries(1), NOTHING, "it has paid, no more");
    world.flow(1, 1, 1);
    assert_eq!(world.got_entries(1), [4]);
}

/// apache/pulsar#26416: each consumer that left while it was granting took more from the others than it had brought, until
/// a subscription stood at minus 177300.
#[test]
fn who_leaves_takes_its_own_permits_and_no_others() {
    let mut world = shared(1..=1);
    for session in 2..50 {
        world.consumer(session, 1, Shared);
        world.flow(session, 1, 1000);
        world.leave(session, 1);
        world.flow(session, 1, 1000);
    }
    for sequence_id in 0..20 {
        world.publish(900, 1, sequence_id);
    }
    world.heard();
    world.prompt_log = false;
    world.flow(1, 1, 10);
    let asked = world.asked();
    let [LogRequest::Read { entries_max, .. }] = asked[..] else {
        panic!("{asked:?}");
    };
    assert_eq!(*entries_max, 10, "neither more nor less than is granted");
    world.answer_all();
    assert_eq!(world.got_entries(1), Vec::from_iter(0..10));
}

/// apache/pulsar#26675: a client that gave up a chunked message forgot the permit of its last chunk, and after enough of
/// them got nothing more.
#[test]
fn each_chunk_says_its_cost_and_a_client_that_forgets_it_can_be_told_so() {
    let mut world = shared(1..=1);
    world.flow(1, 1, 4);
    for message in 0..5 {
        for chunk in 0..10 {
            world.publish_entry(900, 1, 0, chunk_entry(&message.to_string(), chunk, 10));
        }
    }
    assert_eq!(entries(consume(&mut world, &[1])), Vec::from_iter(0..50));
    assert_eq!(permits(&world, 0), 4);
    // This client returns nothing.
    for sequence_id in 0..5 {
        world.publish(900, 1, sequence_id);
    }
    assert_eq!(world.got_entries(1), [50, 51, 52, 53]);
    let why = world.topic.why("sub", Some(at(54)), world.now()).unwrap();
    assert_eq!(why.reason, "no-permits", "{}", why.text);
}

/// apache/pulsar#26336: broker and client reckoned apart what a batch costs of which a part is acknowledged.
#[test]
fn what_is_left_of_a_batch_costs_what_it_says() {
    let mut world = shared(1..=1);
    world.flow(1, 1, 10);
    world.publish_entry(900, 1, 0, entry(0, 10));
    for left in (1..=5u32).rev().map(|pairs| pairs * 2) {
        let got = world.got(1);
        assert_eq!((got.len(), got[0].permits), (1, left));
        assert_eq!(permits(&world, 0), i64::from(10 - left));
        world.flow(1, 1, got[0].permits);
        let wanted: Vec<u32> = (0..left - 2).collect();
        world.ack_with(1, 1, None, Individual, at(0), Some(bits(&wanted)));
        world.redeliver(1, 1, &[at(0)], None);
    }
    assert_eq!(world.got_entries(1), NOTHING);
    assert_eq!((permits(&world, 0), backlog(&world)), (10, 0));
}

/// apache/pulsar#3131: what a consumer granted while it held too much was lost when it asked for redelivery, and it got
/// nothing any more.
#[test]
fn permits_granted_while_blocked_count_afterwards() {
    let mut world = World::with(|settings| {
        settings.unacked_per_consumer_max = 5;
        settings.unacked_per_subscription_max = 8;
    });
    world.publish_many(0);
    for session in [1, 2] {
        world.consumer(session, 1, Shared);
        world.flow(session, 1, 10);
    }
    for sequence_id in 0..12 {
        world.publish_entry(900, 1, sequence_id, entry(sequence_id, 3));
    }
    for session in [1, 2, 1, 2, 1] {
        for delivery in world.got(session) {
            world.flow(session, 1, delivery.permits);
        }
        world.redeliver(session, 1, &[], None);
    }
    assert_eq!(entries(consume(&mut world, &[1, 2])), Vec::from_iter(0..12));
    for consumer in &world.topic.stats().subscriptions[0].consumers {
        assert_eq!((consumer.permits, consumer.parked_permits), (10, 0));
        assert!(!consumer.blocked_on_unacked);
    }
}

/// apache/pulsar#12370: permits went below zero for clients that take messages in batches, and stayed there.
#[test]
fn a_batch_larger_than_the_queue_comes_and_the_next_when_it_is_paid() {
    let mut world = shared(1..=1);
    for sequence_id in 0..5 {
        world.publish_entry(900, 1, sequence_id, entry(sequence_id, 10));
    }
    world.flow(1, 1, 4);
    for expected in 0..5 {
        assert_eq!(world.got_entries(1), [expected]);
        assert_eq!(permits(&world, 0), -6);
        world.flow(1, 1, 6);
        assert_eq!(world.got_entries(1), NOTHING);
        world.flow(1, 1, 4);
    }
    assert_eq!(permits(&world, 0), 4);
}

/// apache/pulsar#22657: consumers stayed blocked for messages that were acknowledged long ago.
#[test]
fn nobody_stays_blocked_for_what_is_acknowledged() {
    for (per_consumer, per_subscription) in [(1, 1), (2, 1), (1, 2), (3, 5)] {
        let mut world = World::with(|settings| {
            settings.unacked_per_consumer_max = per_consumer;
            settings.unacked_per_subscription_max = per_subscription;
        });
        world.publish_many(30);
        for session in 1..=3 {
            world.consumer(session, 1, Shared);
            world.flow(session, 1, 100);
        }
        let mut seen = Vec::new();
        while seen.len() < 30 {
            let before = seen.len();
            for session in 1..=3 {
                for entry in world.got_entries(session) {
                    seen.push(entry);
                    // Acks may come from another consumer.
                    world.ack(session % 3 + 1, 1, &[at(entry)]);
                }
            }
            assert!(seen.len() > before, "stuck after {before} messages");
        }
        let stats = &world.topic.stats().subscriptions[0];
        assert!(!stats.blocked_on_unacked);
        assert!(
            stats
                .consumers
                .iter()
                .all(|found| !found.blocked_on_unacked)
        );
    }
}

/// What one of a session's consumers was given; all else that the session heard is forgotten.
fn got_by(world: &mut World, session: u64, consumer: u64) -> usize {
    let letters = world.heard_by(session).into_iter();
    let counts = letters.map(|letter| match letter {
        SessionLetter::Deliver {
            consumer_id,
            deliveries,
        } if consumer_id == consumer => deliveries.len(),
        _ => 0,
    });
    counts.sum()
}

/// apache/pulsar-client-go#659: while one consumer of a client reconnected, others stopped with full queues and no permits.
#[test]
fn a_consumer_that_comes_back_again_and_again_leaves_its_neighbours_alone() {
    let mut world = shared(1..=1);
    world.flow(1, 1, 3);
    for round in 0..5 {
        let mut other = subscribe(2, Shared);
        other.subscription = "other".to_owned();
        world.subscribe(1, other);
        world.flow(1, 2, 100);
        world.publish(900, 1, round);
        let expected = usize::from(round < 3);
        assert_eq!(got_by(&mut world, 1, 1), expected, "round {round}");
        world.leave(1, 2);
    }
    world.heard();
    world.flow(1, 1, 3);
    assert_eq!(world.got_entries(1), [3, 4], "its queue has room again");
}

/// streamnative/pulsar-rs#189: after servers had restarted a consumer was connected and got nothing for good.
#[test]
fn a_consumer_that_was_sent_away_comes_back_and_goes_on() {
    let mut world = World::new();
    world.publish_many(5);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 2);
    world.ack_with(1, 1, Some(1), Individual, at(0), None);
    world.heard();
    let error = LogError::Fenced("t".to_owned());
    world.reply(LogReply::Lost { error });
    let close = SessionLetter::CloseConsumer { consumer_id: 1 };
    assert_eq!(world.heard_by(1), [close]);
    world.log.is_open = false;
    world.consumer(1, 1, Shared);
    assert_eq!(world.got_entries(1), NOTHING);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [1, 2, 3, 4]);
}
