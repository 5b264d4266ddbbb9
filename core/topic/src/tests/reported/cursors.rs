//! Reports of cursors that moved unexpectedly or failed to move.

use super::super::fixture::{Fixture, at, delayed_entry, entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::{Cumulative, Individual};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{AdminOp, SeekTarget, SessionEvent, TopicCommand};
use hulse_model::Position;

/// apache/pulsar#26304: a seek succeeded but had no effect, because an ack arrived while it waited
/// for a read.
#[test]
fn seek_survives_concurrent_cumulative_ack_and_read() {
    let mut fixture = Fixture::without_failover_delay();
    fixture.publish_many(8);
    for session in [1, 2] {
        let mut add = subscribe(1, Failover);
        add.priority_level = session as i32;
        fixture.subscribe(session, add);
    }
    fixture.flow(1, 1, 5);
    fixture.ack_with(1, 1, Some(3), Cumulative, at(2), None);
    fixture.take_events();
    fixture.auto_complete_log = false;
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.pending_requests().len(), 1, "a read is pending");
    fixture.seek(1, SeekTarget::Id(at(1), None));
    // The other consumer stays connected.
    fixture.ack_with(2, 1, Some(4), Cumulative, at(6), None);
    fixture.complete_all();
    let done = SessionEvent::SeekDone {
        request_id: 7,
        consumer_id: 1,
    };
    assert!(fixture.take_events_for(1).contains(&done));
    fixture.auto_complete_log = true;
    fixture.flow(2, 1, 10);
    fixture.advance(1_000);
    assert_eq!(fixture.take_entry_ids(2), Vec::from_iter(1..8));
    fixture.crash();
    fixture.consumer(3, 1, Failover);
    fixture.flow(3, 1, 10);
    assert_eq!(fixture.take_entry_ids(3), Vec::from_iter(1..8));
}

/// The same with individual acks throughout the seek, and with a seek by time, whose search runs
/// while consumers stay active.
#[test]
fn seek_survives_concurrent_individual_acks() {
    let targets = [SeekTarget::Id(at(1), None), SeekTarget::Time(20)];
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        for target in targets.clone() {
            let mut fixture = Fixture::without_failover_delay();
            fixture.publish_at(&[10, 20, 30, 40, 50, 60, 70, 80]);
            for session in 1..=if kind == Exclusive { 1 } else { 2 } {
                let mut add = subscribe(1, kind);
                add.priority_level = session;
                fixture.subscribe(session as u64, add);
            }
            fixture.flow(1, 1, 4);
            fixture.auto_complete_log = false;
            fixture.flow(1, 1, 10);
            fixture.ack_with(1, 1, Some(3), Individual, at(2), None);
            fixture.seek(1, target);
            while !is_seek_done(&fixture) {
                for (session, entry) in [(1, 3), (2, 5), (2, 0)] {
                    fixture.ack_with(session, 1, Some(4), Individual, at(entry), None);
                }
                assert!(
                    !fixture.pending_requests().is_empty(),
                    "{kind:?}: no request is pending"
                );
                fixture.complete(0);
            }
            fixture.auto_complete_log = true;
            fixture.complete_all();
            for session in [3, 4] {
                fixture.close_consumer(1, 1);
                fixture.close_consumer(2, 1);
                fixture.consumer(session, 1, kind);
                fixture.flow(session, 1, 100);
                assert_eq!(
                    fixture.take_entry_ids(session),
                    Vec::from_iter(1..8),
                    "{kind:?}"
                );
                fixture.crash();
            }
        }
    }
}

fn is_seek_done(fixture: &Fixture) -> bool {
    let is_done = |event: &SessionEvent| match event {
        SessionEvent::SeekDone { .. } => true,
        SessionEvent::RequestRejected { error, .. } => panic!("{error:?}"),
        _ => false,
    };
    fixture.events.iter().any(|(_, event)| is_done(event))
}

/// apache/pulsar#18236: a subscription was created at the end of an empty topic, a message was
/// published and the broker was killed. The message was never delivered.
#[test]
fn the_first_message_after_a_subscription_was_made_survives_a_crash() {
    let mut fixture = Fixture::new();
    let op = Box::new(AdminOp::Subscribe {
        subscription: "sub".to_owned(),
        start: SeekTarget::Id(Position::LATEST, None),
        properties: Vec::new(),
        is_replicated: false,
    });
    let request_id = 5;
    fixture.send(7, TopicCommand::Admin { request_id, op });
    fixture.publish_many(1);
    fixture.crash();
    assert_eq!(fixture.log.entries.len(), 1);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

/// apache/pulsar#18620: consumers skipped a lost ledger as configured, but the mark-delete position
/// never passed it, so later ledgers were never trimmed.
#[test]
fn mark_delete_passes_partly_acked_lost_ledger() {
    let mut fixture = Fixture::with(|settings| settings.skip_unreadable_entries = true);
    fixture.log.entries_per_ledger = 5;
    fixture.publish_many(15);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    fixture.ack(1, 1, &[Position::new(1, 0), Position::new(2, 4)]);
    fixture.advance(500);
    fixture.log.damaged = (0..5).map(|entry| Position::new(2, entry)).collect();
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    let rest: Vec<Position> = fixture
        .take_deliveries(1)
        .iter()
        .map(|found| found.position)
        .collect();
    assert_eq!(rest.len(), 4 + 5);
    fixture.ack(1, 1, &rest);
    assert_eq!(backlog(&fixture), 0);
    let mark_delete = fixture.topic.stats().subscriptions[0].mark_delete;
    assert_eq!(mark_delete, Position::new(3, 4));
}

fn clear_backlog(fixture: &mut Fixture) {
    let op = Box::new(AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries: None,
    });
    let request_id = 5;
    fixture.send(7, TopicCommand::Admin { request_id, op });
}

/// apache/pulsar#12075: after a consumer had postponed messages, clearing the backlog left some of
/// it until the topic was unloaded.
#[test]
fn clear_backlog_removes_delivered_and_delayed_messages() {
    for kind in [Shared, KeyShared] {
        let mut fixture = Fixture::new();
        fixture.publish_many(0);
        for sequence_id in 0..9 {
            let body = match sequence_id {
                3..6 => delayed_entry(sequence_id, 60_000),
                _ => entry(sequence_id, 1),
            };
            fixture.publish_entry(900, 1, sequence_id, body);
        }
        fixture.consumer(1, 1, kind);
        fixture.flow(1, 1, 100);
        assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 6, 7, 8]);
        fixture.ack(1, 1, &[at(1), at(7)]);
        fixture.redeliver(1, 1, &[at(2)], None);
        clear_backlog(&mut fixture);
        fixture.take_deliveries(1);
        let stats = &fixture.topic.stats().subscriptions[0];
        let waits = (stats.backlog_entries, stats.delayed_entries);
        assert_eq!((waits, stats.unacked_messages), ((0, 0), 0), "{kind:?}");
        fixture.advance(120_000);
        fixture.publish(900, 1, 9);
        assert_eq!(fixture.take_entry_ids(1), [9], "{kind:?}");
    }
}

/// apache/pulsar#21045, inferred from related issues: the reported backlog differs from the
/// messages delivered.
#[test]
fn backlog_matches_deliveries_with_mixed_ack_types() {
    let mut fixture = Fixture::without_failover_delay();
    fixture.publish_many(20);
    fixture.consumer(1, 1, Failover);
    fixture.flow(1, 1, 100);
    for single in [2, 3, 9, 12, 15] {
        fixture.ack_with(1, 1, None, Individual, at(single), None);
    }
    fixture.ack_with(1, 1, None, Cumulative, at(9), None);
    assert_eq!(backlog(&fixture), 8);
    fixture.seek(1, SeekTarget::Id(at(5), None));
    assert_eq!(backlog(&fixture), 15);
    fixture.consumer(1, 1, Failover);
    fixture.ack_with(1, 1, None, Individual, at(17), None);
    fixture.ack_with(1, 1, None, Cumulative, at(7), None);
    let shown = backlog(&fixture);
    fixture.advance(1_000);
    fixture.crash();
    fixture.consumer(2, 1, Failover);
    assert_eq!(backlog(&fixture), shown);
    fixture.flow(2, 1, 100);
    let received = entries(consume(&mut fixture, &[2]));
    assert_eq!((received.len() as u64, backlog(&fixture)), (shown, 0));
}
