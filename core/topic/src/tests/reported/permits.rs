//! Reports of lost or miscounted permits.

use super::super::fixture::{Fixture, at, bits, chunk_entry, entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::Shared;
use hulse_events::{LogError, LogReply, LogRequest, SessionEvent};

const NOTHING: [i64; 0] = [];

/// A topic with one Shared consumer per session, all without permits.
fn shared(sessions: std::ops::RangeInclusive<u64>) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for session in sessions {
        fixture.consumer(session, 1, Shared);
    }
    fixture.take_events();
    fixture
}

fn permits(fixture: &Fixture, consumer: usize) -> i64 {
    fixture.topic.stats().subscriptions[0].consumers[consumer].permits
}

/// apache/pulsar#6054: busy subscriptions froze while some consumers had permits and others were
/// far below zero.
#[test]
fn negative_permits_do_not_block_other_consumers() {
    let mut fixture = shared(1..=2);
    fixture.flow(1, 1, 1);
    fixture.publish_entry(900, 1, 0, entry(0, 50));
    assert_eq!(fixture.take_entry_ids(1), [0]);
    assert_eq!(permits(&fixture, 0), -49);
    fixture.flow(2, 1, 3);
    for sequence_id in 1..=4 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(2), [1, 2, 3]);
    fixture.flow(1, 1, 49);
    assert_eq!(
        fixture.take_entry_ids(1),
        NOTHING,
        "permits are only back at zero"
    );
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [4]);
}

/// apache/pulsar#26416: consumers that closed during a flow removed more permits than they had
/// added, until a subscription was at -177300.
#[test]
fn closing_consumer_removes_only_its_own_permits() {
    let mut fixture = shared(1..=1);
    for session in 2..50 {
        fixture.consumer(session, 1, Shared);
        fixture.flow(session, 1, 1000);
        fixture.close_consumer(session, 1);
        fixture.flow(session, 1, 1000);
    }
    for sequence_id in 0..20 {
        fixture.publish(900, 1, sequence_id);
    }
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    let requests = fixture.pending_requests();
    let [LogRequest::Read { entries_max, .. }] = requests[..] else {
        panic!("{requests:?}");
    };
    assert_eq!(*entries_max, 10, "neither more nor less than is granted");
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), Vec::from_iter(0..10));
}

/// apache/pulsar#26675: a client that discarded a chunked message leaked the permit of its last
/// chunk and eventually stopped receiving.
#[test]
fn chunks_report_permit_cost_and_why_reports_leaked_permits() {
    let mut fixture = shared(1..=1);
    fixture.flow(1, 1, 4);
    for message in 0..5 {
        for chunk in 0..10 {
            fixture.publish_entry(900, 1, 0, chunk_entry(&message.to_string(), chunk, 10));
        }
    }
    assert_eq!(entries(consume(&mut fixture, &[1])), Vec::from_iter(0..50));
    assert_eq!(permits(&fixture, 0), 4);
    // The client now stops returning permits.
    for sequence_id in 0..5 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(1), [50, 51, 52, 53]);
    let why = fixture
        .topic
        .why("sub", Some(at(54)), fixture.now())
        .unwrap();
    assert_eq!(why.reason, "no-permits", "{}", why.text);
}

/// apache/pulsar#26336: broker and client computed the permit cost of a partially acknowledged
/// batch independently.
#[test]
fn partially_acked_batch_costs_its_reported_permits() {
    let mut fixture = shared(1..=1);
    fixture.flow(1, 1, 10);
    fixture.publish_entry(900, 1, 0, entry(0, 10));
    for left in (1..=5u32).rev().map(|pairs| pairs * 2) {
        let got = fixture.take_deliveries(1);
        assert_eq!((got.len(), got[0].permits), (1, left));
        assert_eq!(permits(&fixture, 0), i64::from(10 - left));
        fixture.flow(1, 1, got[0].permits);
        let wanted: Vec<u32> = (0..left - 2).collect();
        fixture.ack_with(1, 1, None, Individual, at(0), Some(bits(&wanted)));
        fixture.redeliver(1, 1, &[at(0)], None);
    }
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    assert_eq!((permits(&fixture, 0), backlog(&fixture)), (10, 0));
}

/// apache/pulsar#3131: permits sent while blocked on unacked messages were lost on a redelivery
/// request, which stalled the consumer.
#[test]
fn permits_granted_while_blocked_count_afterwards() {
    let mut fixture = Fixture::with(|settings| {
        settings.unacked_per_consumer_max = 5;
        settings.unacked_per_subscription_max = 8;
    });
    fixture.publish_many(0);
    for session in [1, 2] {
        fixture.consumer(session, 1, Shared);
        fixture.flow(session, 1, 10);
    }
    for sequence_id in 0..12 {
        fixture.publish_entry(900, 1, sequence_id, entry(sequence_id, 3));
    }
    for session in [1, 2, 1, 2, 1] {
        for delivery in fixture.take_deliveries(session) {
            fixture.flow(session, 1, delivery.permits);
        }
        fixture.redeliver(session, 1, &[], None);
    }
    assert_eq!(
        entries(consume(&mut fixture, &[1, 2])),
        Vec::from_iter(0..12)
    );
    for consumer in &fixture.topic.stats().subscriptions[0].consumers {
        assert_eq!((consumer.permits, consumer.permits_while_blocked), (10, 0));
        assert!(!consumer.blocked_on_unacked);
    }
}

/// apache/pulsar#12370: permits went below zero for clients that take messages in batches, and stayed there.
#[test]
fn batch_larger_than_receiver_queue_is_delivered() {
    let mut fixture = shared(1..=1);
    for sequence_id in 0..5 {
        fixture.publish_entry(900, 1, sequence_id, entry(sequence_id, 10));
    }
    fixture.flow(1, 1, 4);
    for expected in 0..5 {
        assert_eq!(fixture.take_entry_ids(1), [expected]);
        assert_eq!(permits(&fixture, 0), -6);
        fixture.flow(1, 1, 6);
        assert_eq!(fixture.take_entry_ids(1), NOTHING);
        fixture.flow(1, 1, 4);
    }
    assert_eq!(permits(&fixture, 0), 4);
}

/// apache/pulsar#22657: consumers stayed blocked on messages that were acknowledged long ago.
#[test]
fn acks_always_unblock_consumers() {
    for (per_consumer, per_subscription) in [(1, 1), (2, 1), (1, 2), (3, 5)] {
        let mut fixture = Fixture::with(|settings| {
            settings.unacked_per_consumer_max = per_consumer;
            settings.unacked_per_subscription_max = per_subscription;
        });
        fixture.publish_many(30);
        for session in 1..=3 {
            fixture.consumer(session, 1, Shared);
            fixture.flow(session, 1, 100);
        }
        let mut seen = Vec::new();
        while seen.len() < 30 {
            let before = seen.len();
            for session in 1..=3 {
                for entry in fixture.take_entry_ids(session) {
                    seen.push(entry);
                    // Acks may come from another consumer.
                    fixture.ack(session % 3 + 1, 1, &[at(entry)]);
                }
            }
            assert!(seen.len() > before, "stuck after {before} messages");
        }
        let stats = &fixture.topic.stats().subscriptions[0];
        assert!(!stats.blocked_on_unacked);
        assert!(
            stats
                .consumers
                .iter()
                .all(|found| !found.blocked_on_unacked)
        );
    }
}

/// The number of entries delivered to one consumer. Discards the session's other events.
fn delivery_count(fixture: &mut Fixture, session: u64, consumer: u64) -> usize {
    let events = fixture.take_events_for(session).into_iter();
    let counts = events.map(|event| match event {
        SessionEvent::Deliver {
            consumer_id,
            deliveries,
        } if consumer_id == consumer => deliveries.len(),
        _ => 0,
    });
    counts.sum()
}

/// apache/pulsar-client-go#659: while one consumer of a client reconnected, others stopped with full queues and no permits.
#[test]
fn reconnecting_consumer_does_not_affect_others_on_its_connection() {
    let mut fixture = shared(1..=1);
    fixture.flow(1, 1, 3);
    for round in 0..5 {
        let mut other = subscribe(2, Shared);
        other.subscription = "other".to_owned();
        fixture.subscribe(1, other);
        fixture.flow(1, 2, 100);
        fixture.publish(900, 1, round);
        let expected = usize::from(round < 3);
        assert_eq!(
            delivery_count(&mut fixture, 1, 1),
            expected,
            "round {round}"
        );
        fixture.close_consumer(1, 2);
    }
    fixture.take_events();
    fixture.flow(1, 1, 3);
    assert_eq!(
        fixture.take_entry_ids(1),
        [3, 4],
        "its queue has room again"
    );
}

/// streamnative/pulsar-rs#189: after a server restart, a connected consumer never received messages
/// again.
#[test]
fn consumer_closed_by_broker_resumes_after_reconnect() {
    let mut fixture = Fixture::new();
    fixture.publish_many(5);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 2);
    fixture.ack_with(1, 1, Some(1), Individual, at(0), None);
    fixture.take_events();
    let error = LogError::Fenced("t".to_owned());
    fixture.reply(LogReply::Lost { error });
    let close = SessionEvent::CloseConsumer { consumer_id: 1 };
    assert_eq!(fixture.take_events_for(1), [close]);
    fixture.log.is_open = false;
    fixture.consumer(1, 1, Shared);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1, 2, 3, 4]);
}
