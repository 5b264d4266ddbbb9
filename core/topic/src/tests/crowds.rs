//! What a crowd of consumers costs. Nothing measures time here: where each of them is a reason to look at all the others,
//! these tests take minutes.

use super::world::{World, at, bits, chunk_entry, subscribe};
use crate::TopicInput;
use hulse_events::SubscriptionType::{self, Failover, Shared};
use hulse_events::{AckId, AckKind, SessionLetter, TopicLetter};
use hulse_model::SessionId;

/// Session 2 says this, and nobody checks the whole topic afterwards, as `World::tell` does.
fn tell(world: &mut World, letter: TopicLetter) {
    let session = SessionId(2);
    let input = TopicInput::Letter { session, letter };
    let now = world.now();
    world.topic.handle(now, input, &mut Vec::new());
}

/// So many consumers of session 2 join the subscription.
fn join(world: &mut World, count: u64, kind: SubscriptionType) {
    for consumer_id in 0..count {
        let add = Box::new(subscribe(consumer_id, kind));
        tell(world, TopicLetter::AddConsumer(add));
    }
}

#[test]
fn many_failover_consumers_come_and_go() {
    let mut world = World::new();
    world.consumer(1, 1, Failover);
    join(&mut world, 5000, Failover);
    world.tell(2, TopicLetter::SessionGone);
    let stats = world.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers.len(), 1);
    assert_eq!(stats.subscriptions[0].active.unwrap().0.0, 1);
}

#[test]
fn when_many_leave_at_once_the_others_hear_of_the_outcome_only() {
    let name = "non-persistent://public/default/t-partition-0";
    let mut world = World::named(name, |_| {});
    world.log.facts.partitions = Some(1);
    for (session, consumers) in [(2, 0..50), (1, 90..92)] {
        for consumer_id in consumers {
            let mut add = subscribe(consumer_id, Failover);
            add.name = format!("{consumer_id:02}");
            world.subscribe(session, add);
            world.flow(session, consumer_id, 1);
        }
    }
    world.heard();
    world.tell(2, TopicLetter::SessionGone);
    let changed = |consumer_id, is_active| SessionLetter::ActiveConsumerChanged {
        consumer_id,
        is_active,
    };
    assert_eq!(
        world.heard(),
        [(1, changed(90, true)), (1, changed(91, false))]
    );
}

#[test]
fn chunks_that_wait_for_one_consumer_cost_the_others_nothing() {
    let mut world = World::new();
    world.publish_many(0);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1);
    world.publish_entry(900, 1, 0, chunk_entry("m", 0, 3000));
    world.consumer(3, 1, Shared);
    world.flow(3, 1, 10_000);
    for chunk in 1..3000 {
        world.publish_entry(900, 1, 0, chunk_entry("m", chunk, 3000));
    }
    join(&mut world, 3000, Shared);
    for consumer_id in 0..3000 {
        let permits = 1;
        let letter = TopicLetter::Flow {
            consumer_id,
            permits,
        };
        tell(&mut world, letter);
    }
    world.flow(1, 1, 2999);
    assert_eq!(world.got(1).len(), 3000);
}

#[test]
fn acks_of_what_others_hold_do_not_ask_everybody() {
    let mut world = World::new();
    world.publish_many(2);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 2);
    join(&mut world, 10_000, Shared);
    // Nothing is acknowledged by the first; the second was never there.
    let ids = [(at(1), Some(bits(&[0]))), (at(7), None)];
    let ids = ids.map(|(position, remaining)| AckId {
        position,
        remaining,
    });
    let letter = TopicLetter::Ack {
        consumer_id: 5000,
        request_id: None,
        kind: AckKind::Individual,
        ids: std::iter::repeat_n(ids, 1_000_000).flatten().collect(),
    };
    tell(&mut world, letter);
    assert_eq!(world.topic.unacked(), 2);
    tell(
        &mut world,
        TopicLetter::Ack {
            consumer_id: 5000,
            request_id: None,
            kind: AckKind::Individual,
            ids: vec![AckId {
                position: at(1),
                remaining: None,
            }],
        },
    );
    assert_eq!(world.topic.unacked(), 1);
}
