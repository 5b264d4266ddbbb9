//! Scalability with many consumers. Time is not measured, but quadratic behaviour makes these tests
//! take minutes.

use super::fixture::{Fixture, at, bits, chunk_entry, subscribe};
use crate::TopicInput;
use hulse_events::SubscriptionType::{self, Failover, Shared};
use hulse_events::{AckId, AckKind, SessionEvent, TopicCommand};
use hulse_model::SessionId;

/// Sends a command from session 2, skipping the invariant check that `Fixture::send` runs.
fn send_unchecked(fixture: &mut Fixture, command: TopicCommand) {
    let session = SessionId(2);
    let input = TopicInput::Command { session, command };
    let now = fixture.now();
    fixture.topic.handle(now, input, &mut Vec::new());
}

/// Subscribes `count` consumers on session 2.
fn join(fixture: &mut Fixture, count: u64, kind: SubscriptionType) {
    for consumer_id in 0..count {
        let add = Box::new(subscribe(consumer_id, kind));
        send_unchecked(fixture, TopicCommand::AddConsumer(add));
    }
}

#[test]
fn many_failover_consumers_come_and_go() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Failover);
    join(&mut fixture, 5000, Failover);
    fixture.send(2, TopicCommand::SessionClosed);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers.len(), 1);
    assert_eq!(stats.subscriptions[0].active.unwrap().0.0, 1);
}

#[test]
fn mass_disconnect_notifies_only_final_active_consumer() {
    let name = "non-persistent://public/default/t-partition-0";
    let mut fixture = Fixture::named(name, |_| {});
    fixture.log.existence.partitions = Some(1);
    for (session, consumers) in [(2, 0..50), (1, 90..92)] {
        for consumer_id in consumers {
            let mut add = subscribe(consumer_id, Failover);
            add.name = format!("{consumer_id:02}");
            fixture.subscribe(session, add);
            fixture.flow(session, consumer_id, 1);
        }
    }
    fixture.take_events();
    fixture.send(2, TopicCommand::SessionClosed);
    let changed = |consumer_id, is_active| SessionEvent::ActiveConsumerChanged {
        consumer_id,
        is_active,
    };
    assert_eq!(
        fixture.take_events(),
        [(1, changed(90, true)), (1, changed(91, false))]
    );
}

#[test]
fn chunks_that_wait_for_one_consumer_cost_the_others_nothing() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1);
    fixture.publish_entry(900, 1, 0, chunk_entry("m", 0, 3000));
    fixture.consumer(3, 1, Shared);
    fixture.flow(3, 1, 10_000);
    for chunk in 1..3000 {
        fixture.publish_entry(900, 1, 0, chunk_entry("m", chunk, 3000));
    }
    join(&mut fixture, 3000, Shared);
    for consumer_id in 0..3000 {
        let permits = 1;
        let command = TopicCommand::Flow {
            consumer_id,
            permits,
        };
        send_unchecked(&mut fixture, command);
    }
    fixture.flow(1, 1, 2999);
    assert_eq!(fixture.take_deliveries(1).len(), 3000);
}

#[test]
fn acking_another_consumers_entry_does_not_scan_all_consumers() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 2);
    join(&mut fixture, 10_000, Shared);
    // The first id acknowledges nothing; the second does not exist.
    let ids = [(at(1), Some(bits(&[0]))), (at(7), None)];
    let ids = ids.map(|(position, remaining)| AckId {
        position,
        remaining,
    });
    let command = TopicCommand::Ack {
        consumer_id: 5000,
        request_id: None,
        kind: AckKind::Individual,
        ids: std::iter::repeat_n(ids, 1_000_000).flatten().collect(),
    };
    send_unchecked(&mut fixture, command);
    assert_eq!(fixture.topic.unacked(), 2);
    send_unchecked(
        &mut fixture,
        TopicCommand::Ack {
            consumer_id: 5000,
            request_id: None,
            kind: AckKind::Individual,
            ids: vec![AckId {
                position: at(1),
                remaining: None,
            }],
        },
    );
    assert_eq!(fixture.topic.unacked(), 1);
}
