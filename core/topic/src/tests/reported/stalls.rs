//! Messages that were there and did not come, for no reason that anybody found.

use super::super::world::{World, at, bits, entry, later_entry, sized_entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{Expiry, TopicLetter, TopicTask, to_topic::UNWRITTEN_BYTES_MAX};

const NOTHING: [i64; 0] = [];

/// apache/pulsar#21082: one topic of many could not be consumed any more. One suspicion was that acks which several threads
/// had made of one batch had overwritten each other.
#[test]
fn acks_of_one_batch_that_know_nothing_of_each_other_add_up() {
    let mut world = World::with(|settings| settings.unacked_per_consumer_max = 10);
    world.publish_many(0);
    for sequence_id in 0..10 {
        world.publish_entry(900, 1, sequence_id, entry(sequence_id, 5));
    }
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1000);
    let mut seen = 0;
    while seen < 10 {
        let got = world.got_entries(1);
        assert!(!got.is_empty(), "stuck after {seen} batches");
        for position in got.into_iter().map(at) {
            seen += 1;
            for message in 0..5 {
                let others: Vec<u32> = (0..5).filter(|other| *other != message).collect();
                world.ack_with(1, 1, None, Individual, position, Some(bits(&others)));
            }
        }
    }
    assert_eq!(backlog(&world), 0);
}

/// apache/pulsar#14082: after some time messages stayed in the backlog until the consumer's process was replaced.
#[test]
fn a_message_comes_at_once_after_hours_of_silence() {
    let mut world = World::new();
    world.publish_many(1);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    assert_eq!(entries(consume(&mut world, &[1])), [0]);
    world.advance(10 * 3_600_000);
    world.publish(900, 1, 1);
    assert_eq!(world.got_entries(1), [1]);
    // And what a process took with it comes to the next one.
    world.consumer(2, 1, Shared);
    world.flow(2, 1, 100);
    world.tell(1, TopicLetter::SessionGone);
    assert_eq!(world.got_entries(2), [1]);
}

/// apache/pulsar#16511: a few messages, some of them delayed, stayed in the backlog although consumers were free.
#[test]
fn delayed_messages_come_although_nothing_new_does_and_consumers_changed() {
    let mut world = World::new();
    world.publish_many(0);
    for sequence_id in 0..9 {
        let body = match sequence_id {
            1 | 5 => later_entry(sequence_id, 60_000),
            _ => entry(sequence_id, 1),
        };
        world.publish_entry(900, 1, sequence_id, body);
    }
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    assert_eq!(consume(&mut world, &[1]).len(), 7);
    world.advance(30_000);
    world.consumer(2, 1, Shared);
    world.flow(2, 1, 1);
    world.leave(1, 1);
    assert_eq!(world.got_entries(2), NOTHING);
    world.advance(31_000);
    assert_eq!(entries(consume(&mut world, &[2])), [1, 5]);
    assert_eq!(backlog(&world), 0);
}

/// apache/pulsar#9789: subscriptions with permits read nothing any more, perhaps since messages had expired during a read;
/// a check was added that looks for such ones and wakes them.
#[test]
fn what_expires_during_a_read_and_reads_that_fail_stop_nothing() {
    for failures in [0, 1, 3] {
        let mut world = World::new();
        world.publish_many(10);
        world.consumer(1, 1, Shared);
        world.prompt_log = false;
        world.flow(1, 1, 100);
        assert_eq!(world.asked().len(), 1);
        let subscription = "sub".to_owned();
        let until = Expiry::To(at(3));
        let task = Box::new(TopicTask::Expire {
            subscription,
            until,
        });
        let request_id = 5;
        world.tell(7, TopicLetter::DoTask { request_id, task });
        world.log.reads_to_fail = failures;
        world.answer_all();
        world.prompt_log = true;
        world.advance(10_000);
        assert_eq!(world.topic.find_stalled(), None);
        assert_eq!(world.got_entries(1), Vec::from_iter(4..10));
    }
}

/// apache/pulsar#5896: with thousands of consumers the broker ran out of memory, as when it writes to connections that
/// nobody reads.
#[test]
fn connections_that_nobody_reads_hold_little_each() {
    let mut world = World::new();
    world.publish_many(0);
    world.prompt_writers = false;
    for session in 1..=200 {
        let mut add = subscribe(1, Exclusive);
        add.subscription = format!("sub{session}");
        world.subscribe(session, add);
        world.flow(session, 1, 1000);
    }
    let size = 300 * 1024;
    for sequence_id in 0..12 {
        world.publish_entry(900, 1, sequence_id, sized_entry(sequence_id, 1, size));
    }
    for subscription in &world.topic.stats().subscriptions {
        let unwritten = subscription.consumers[0].unwritten_bytes;
        assert!(unwritten >= size as u64, "each has something");
        assert!(unwritten <= UNWRITTEN_BYTES_MAX, "{unwritten} bytes");
    }
}
