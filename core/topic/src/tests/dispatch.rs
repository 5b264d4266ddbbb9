//! Dispatch: permits, permit costs, write backpressure and reads.

use super::fixture::{Fixture, at, bits, entry, marker, sized_entry, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{
    AckKind, AddConsumer, LogRequest, SessionEvent, SubscriptionType, TopicCommand,
};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];

fn permits(fixture: &Fixture) -> i64 {
    fixture.topic.stats().subscriptions[0].consumers[0].permits
}

#[test]
fn reads_are_limited_by_permits() {
    let mut fixture = Fixture::new();
    fixture.publish_many(5);
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    assert!(fixture.pending_requests().is_empty());
    fixture.flow(1, 1, 2);
    assert!(
        matches!(fixture.pending_requests()[..], [LogRequest::Read { from, until, entries_max: 2, .. }] if *from == at(0) && *until == at(4))
    );
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    assert_eq!(permits(&fixture), 0);
}

#[test]
fn new_entries_are_delivered_immediately() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 2);
    for sequence_id in 0..3 {
        fixture.publish(900, 1, sequence_id);
    }
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn a_batch_costs_its_messages_and_may_overdraw_by_one_batch() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, entry(0, 10));
    fixture.publish_entry(900, 1, 10, entry(10, 10));
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 3);
    let got = fixture.take_deliveries(1);
    assert_eq!((got.len(), got[0].permits), (1, 10));
    assert_eq!(permits(&fixture), -7);
    fixture.flow(1, 1, 7);
    assert!(fixture.take_deliveries(1).is_empty());
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_deliveries(1)[0].permits, 10);
}

#[test]
fn partially_acked_batch_costs_remaining_messages() {
    for kind in SubscriptionType::ALL {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(0);
        fixture.publish_entry(900, 1, 0, entry(0, 10));
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 10);
        fixture.ack_with(
            1,
            1,
            None,
            AckKind::Individual,
            at(0),
            Some(bits(&[1, 2, 3])),
        );
        fixture.close_consumer(1, 1);
        fixture.take_deliveries(1);
        fixture.consumer(1, 2, kind);
        fixture.flow(1, 2, 10);
        let got = fixture.take_deliveries(1);
        assert_eq!(got[0].permits, 3);
        assert_eq!(got[0].ack_set, Some(bits(&[1, 2, 3])));
        assert_eq!(permits(&fixture), 7);
        assert_eq!(
            fixture.topic.stats().subscriptions[0].unacked_messages,
            if matches!(kind, Shared | KeyShared) {
                3
            } else {
                0
            }
        );
        // Statistics count whole entries, as Pulsar's do.
        assert_eq!(
            fixture.topic.stats().subscriptions[0].consumers[0].messages_out,
            10
        );
    }
}

#[test]
fn partially_acked_batch_costs_all_messages_if_the_library_returns_all() {
    for kind in SubscriptionType::ALL {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(0);
        fixture.publish_entry(900, 1, 0, entry(0, 10));
        fixture.publish_entry(900, 1, 10, entry(10, 10));
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 20);
        for position in [at(0), at(1)] {
            fixture.ack_with(1, 1, None, AckKind::Individual, position, Some(bits(&[4])));
        }
        fixture.close_consumer(1, 1);
        fixture.take_deliveries(1);
        let add = AddConsumer {
            returns_permits_for_acked: true,
            ..subscribe(2, kind)
        };
        fixture.subscribe(1, add);
        fixture.flow(1, 2, 5);
        let got = fixture.take_deliveries(1);
        assert_eq!(got.len(), 1, "{kind:?}");
        assert_eq!((got[0].permits, permits(&fixture)), (10, -5));
        fixture.flow(1, 2, 9);
        assert_eq!(fixture.take_deliveries(1).len(), 1, "{kind:?}");
    }
}

#[test]
fn markers_are_acked_by_broker_and_cost_no_permit() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, marker());
    fixture.publish(900, 1, 1);
    fixture.publish_entry(900, 1, 2, marker());
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    assert_eq!(permits(&fixture), 9);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 0);
}

#[test]
fn malformed_entry_is_delivered_for_one_permit() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.publish_entry(900, 1, 0, bytes::Bytes::from_static(b"nonsense"));
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_deliveries(1)[0].permits, 1);
}

#[test]
fn delivery_waits_at_a_corrupt_entry_until_it_is_repaired_or_acknowledged() {
    for (kind, is_durable) in [
        (Exclusive, true),
        (Exclusive, false),
        (Shared, true),
        (KeyShared, true),
    ] {
        let mut fixture = Fixture::new();
        fixture.publish_many(5);
        fixture.log.unreadable = [at(1), at(3)].into();
        let mut add = subscribe(1, kind);
        add.durable = is_durable;
        fixture.subscribe(1, add);
        fixture.flow(1, 1, 10);
        fixture.advance(10_000);
        assert_eq!(fixture.take_entry_ids(1), [0]);
        assert_eq!(fixture.reason(1), "unreadable");
        assert_eq!(fixture.reports.len(), 1, "{:?}", fixture.reports);
        assert!(fixture.topic.stats().subscriptions[0].damaged_entries_seen > 0);
        fixture.log.unreadable.remove(&at(1));
        fixture.advance(10_000);
        assert_eq!(fixture.take_entry_ids(1), [1, 2]);
        fixture.ack(1, 1, &[at(3)]);
        fixture.advance(10_000);
        assert_eq!(fixture.take_entry_ids(1), [4]);
    }
}

#[test]
fn skipped_unreadable_entries_do_not_pin_mark_delete() {
    for kind in [Exclusive, Shared] {
        let mut fixture = Fixture::with(|settings| settings.skip_unreadable_entries = true);
        fixture.publish_many(6);
        fixture.log.damaged = [at(1), at(2), at(4)].into();
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 10);
        assert_eq!(fixture.take_entry_ids(1), [0, 3, 5]);
        assert_eq!(fixture.reports.len(), 2, "{:?}", fixture.reports);
        assert!(
            fixture.reports[0].contains("1:1 to 1:2"),
            "{:?}",
            fixture.reports
        );
        fixture.ack(1, 1, &[at(0), at(3), at(5)]);
        assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 0);
    }
}

#[test]
fn unwritten_bytes_are_bounded_for_slow_connection() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for sequence_id in 0..5 {
        fixture.publish_entry(900, 1, sequence_id, sized_entry(sequence_id, 1, 400 * 1024));
    }
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_writes = false;
    fixture.flow(1, 1, 10);
    let got = fixture.take_deliveries(1);
    assert_eq!(got.len(), 2);
    let bytes = got[0].entry.len() as u64;
    assert_eq!(
        fixture.topic.stats().subscriptions[0].consumers[0].unwritten_bytes,
        2 * bytes
    );
    fixture.send(
        1,
        TopicCommand::Written {
            consumer_id: 1,
            bytes,
        },
    );
    assert_eq!(fixture.take_entry_ids(1), [2]);
    fixture.send(
        1,
        TopicCommand::Written {
            consumer_id: 1,
            bytes: 2 * bytes,
        },
    );
    assert_eq!(fixture.take_entry_ids(1), [3, 4]);
}

#[test]
fn entry_larger_than_write_limit_is_sent_alone() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for sequence_id in 0..2 {
        fixture.publish_entry(
            900,
            1,
            sequence_id,
            sized_entry(sequence_id, 1, UNWRITTEN_BYTES_MAX as usize + 5),
        );
    }
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_writes = false;
    fixture.flow(1, 1, 10);
    let got = fixture.take_deliveries(1);
    assert_eq!(got.len(), 1);
    fixture.send(
        1,
        TopicCommand::Written {
            consumer_id: 1,
            bytes: got[0].entry.len() as u64,
        },
    );
    assert_eq!(fixture.take_entry_ids(1), [1]);
}

#[test]
fn failed_read_is_retried_with_backoff() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.consumer(1, 1, Exclusive);
    fixture.log.reads_to_fail = 2;
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(99);
    assert_eq!(
        fixture.log.reads_to_fail, 1,
        "no retry before the backoff ends"
    );
    fixture.advance(1);
    assert_eq!(fixture.log.reads_to_fail, 0);
    fixture.advance(200);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    assert_eq!(fixture.reports.len(), 1, "once");
}

#[test]
fn entries_of_several_ledgers_come_in_order() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 2;
    fixture.publish_many(5);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    let got: Vec<Position> = fixture
        .take_deliveries(1)
        .iter()
        .map(|delivery| delivery.position)
        .collect();
    let expected: Vec<Position> = fixture.log.entries.keys().copied().collect();
    assert_eq!(got, expected);
    assert_eq!(got.len(), 5);
}

#[test]
fn redelivery_rewinds_to_mark_delete_with_new_epoch() {
    for kind in [Exclusive, Failover] {
        let mut fixture = Fixture::without_failover_delay();
        fixture.publish_many(4);
        let mut add = subscribe(1, kind);
        add.epoch = Some(0);
        fixture.subscribe(1, add);
        fixture.flow(1, 1, 4);
        assert!(
            fixture
                .take_deliveries(1)
                .iter()
                .all(|delivery| delivery.epoch == Some(0))
        );
        fixture.ack(1, 1, &[at(0), at(2)]);
        fixture.redeliver(1, 1, &[], Some(1));
        assert_eq!(
            fixture.take_entry_ids(1),
            NOTHING,
            "no permits are given back"
        );
        fixture.flow(1, 1, 4);
        let got = fixture.take_deliveries(1);
        assert_eq!(
            got.iter()
                .map(|delivery| delivery.position.entry)
                .collect::<Vec<_>>(),
            [1, 3]
        );
        assert!(
            got.iter()
                .all(|delivery| delivery.epoch == Some(1) && delivery.redelivery_count == 0)
        );
        fixture.redeliver(1, 1, &[], Some(0));
        fixture.flow(1, 1, 4);
        assert_eq!(
            fixture.take_entry_ids(1),
            NOTHING,
            "a stale request changes nothing"
        );
        fixture.redeliver(1, 1, &[at(1)], None);
        assert_eq!(
            fixture.take_entry_ids(1),
            [1, 3],
            "all unacked entries are redelivered"
        );
    }
}

#[test]
fn redelivery_discards_pending_read() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    for _ in 0..5 {
        fixture.redeliver(1, 1, &[], None);
    }
    assert_eq!(
        fixture.pending_requests().len(),
        1,
        "one read at a time, however often"
    );
    fixture.complete(0);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.complete_all();
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
}

#[test]
fn exclusive_consumer_gets_no_active_consumer_change() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    assert!(matches!(
        fixture.take_events_for(1)[..],
        [SessionEvent::Subscribed { .. }]
    ));
}

#[test]
fn unacked_entries_are_redelivered_to_next_consumer() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, Exclusive);
    fixture.flow(1, 1, 10);
    fixture.ack(1, 1, &[at(1)]);
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.consumer(2, 1, Exclusive);
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0, 2]);
}

#[test]
fn commands_from_unknown_consumers_are_ignored() {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.flow(1, 1, 10);
    fixture.redeliver(1, 1, &[], None);
    fixture.send(
        1,
        TopicCommand::Written {
            consumer_id: 1,
            bytes: 5,
        },
    );
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(fixture.take_events(), []);
}

#[test]
fn entries_beyond_requested_range_are_ignored() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Exclusive);
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    let [LogRequest::Read { op_id, .. }] = fixture.pending_requests()[..] else {
        panic!("no read")
    };
    let op_id = *op_id;
    fixture.log.requests.clear();
    let stored = |(position, body): (&Position, &bytes::Bytes)| hulse_events::StoredEntry {
        position: *position,
        body: body.clone(),
    };
    let mut entries = Vec::from_iter(fixture.log.entries.iter().map(stored));
    entries.push(stored((&at(2), &entry(2, 1))));
    fixture.reply(hulse_events::LogReply::Read {
        op_id,
        result: Ok(entries),
        damaged: Vec::new(),
    });
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.auto_complete_log = true;
    fixture.publish(900, 1, 2);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}
