//! Reports of stalled delivery with no identified cause.

use super::super::fixture::{Fixture, at, bits, delayed_entry, entry, sized_entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AdminOp, Expiry, TopicCommand, to_topic::UNWRITTEN_BYTES_MAX};

const NOTHING: [i64; 0] = [];

/// apache/pulsar#21082: one of many topics could no longer be consumed. One suspected cause was
/// concurrent acks of one batch overwriting each other.
#[test]
fn independent_batch_index_acks_accumulate() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_consumer_max = 10);
    fixture.publish_many(0);
    for sequence_id in 0..10 {
        fixture.publish_entry(900, 1, sequence_id, entry(sequence_id, 5));
    }
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    let mut seen = 0;
    while seen < 10 {
        let got = fixture.take_entry_ids(1);
        assert!(!got.is_empty(), "stuck after {seen} batches");
        for position in got.into_iter().map(at) {
            seen += 1;
            for message in 0..5 {
                let others: Vec<u32> = (0..5).filter(|other| *other != message).collect();
                fixture.ack_with(1, 1, None, Individual, position, Some(bits(&others)));
            }
        }
    }
    assert_eq!(backlog(&fixture), 0);
}

/// apache/pulsar#14082: after some time messages stayed in the backlog until the consumer's process was replaced.
#[test]
fn message_is_delivered_immediately_after_long_idle() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(entries(consume(&mut fixture, &[1])), [0]);
    fixture.advance(10 * 3_600_000);
    fixture.publish(900, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    // Messages held by a disconnected consumer go to the next one.
    fixture.consumer(2, 1, Shared);
    fixture.flow(2, 1, 100);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.take_entry_ids(2), [1]);
}

/// apache/pulsar#16511: a few messages, some of them delayed, stayed in the backlog although consumers were free.
#[test]
fn delayed_messages_are_delivered_on_idle_topic_after_consumer_change() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for sequence_id in 0..9 {
        let body = match sequence_id {
            1 | 5 => delayed_entry(sequence_id, 60_000),
            _ => entry(sequence_id, 1),
        };
        fixture.publish_entry(900, 1, sequence_id, body);
    }
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    assert_eq!(consume(&mut fixture, &[1]).len(), 7);
    fixture.advance(30_000);
    fixture.consumer(2, 1, Shared);
    fixture.flow(2, 1, 1);
    fixture.close_consumer(1, 1);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
    fixture.advance(31_000);
    assert_eq!(entries(consume(&mut fixture, &[2])), [1, 5]);
    assert_eq!(backlog(&fixture), 0);
}

/// apache/pulsar#9789: subscriptions with permits stopped reading, possibly because messages
/// expired during a read. Pulsar added a check that unblocks stuck subscriptions.
#[test]
fn expiry_during_read_and_read_failures_do_not_stall() {
    for failures in [0, 1, 3] {
        let mut fixture = Fixture::new();
        fixture.publish_many(10);
        fixture.consumer(1, 1, Shared);
        fixture.auto_complete_log = false;
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.pending_requests().len(), 1);
        let subscription = "sub".to_owned();
        let until = Expiry::To(at(3));
        let op = Box::new(AdminOp::Expire {
            subscription,
            until,
        });
        let request_id = 5;
        fixture.send(7, TopicCommand::Admin { request_id, op });
        fixture.log.reads_to_fail = failures;
        fixture.complete_all();
        fixture.auto_complete_log = true;
        fixture.advance(10_000);
        assert_eq!(fixture.find_unexplained(), None);
        assert_eq!(fixture.take_entry_ids(1), Vec::from_iter(4..10));
    }
}

/// apache/pulsar#5896: the broker ran out of memory with thousands of consumers, as happens when
/// clients do not read their connections.
#[test]
fn unread_connections_buffer_bounded_bytes() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.auto_complete_writes = false;
    for session in 1..=200 {
        let mut add = subscribe(1, Exclusive);
        add.subscription = format!("sub{session}");
        fixture.subscribe(session, add);
        fixture.flow(session, 1, 1000);
    }
    let size = 300 * 1024;
    for sequence_id in 0..12 {
        fixture.publish_entry(900, 1, sequence_id, sized_entry(sequence_id, 1, size));
    }
    for subscription in &fixture.topic.stats().subscriptions {
        let unwritten = subscription.consumers[0].unwritten_bytes;
        assert!(unwritten >= size as u64, "each has something");
        assert!(unwritten <= UNWRITTEN_BYTES_MAX, "{unwritten} bytes");
    }
}
