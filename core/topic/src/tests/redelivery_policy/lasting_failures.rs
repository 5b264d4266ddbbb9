//! Counts and backoffs last, and only a message that was alone loses its last attempt to a crash.

use super::{
    BACKOFF, DELIVERIES, NOTHING, backlog, set_properties, why, with_delivered, with_policy,
};
use crate::tests::admin_ops::assert_done;
use crate::tests::fixture::{Fixture, at, keyed_entry, subscribe};
use crate::tests::subscription_control::op;
use hulse_events::SubscriptionType::{KeyShared, Shared};
use hulse_events::{AdminOp, Control, SubscriptionType, TopicCommand};

const LONG_BACKOFF: (&str, &str) = ("hulse.redelivery.backoff-ms", "10000");
const COUNTS_LOST: (&str, &str) = ("hulse.dead-letter.count-lost-connections", "true");

fn connect(fixture: &mut Fixture, session: u64, kind: SubscriptionType) -> Vec<i64> {
    fixture.subscribe(session, subscribe(1, kind));
    fixture.flow(session, 1, 1000);
    fixture.take_entry_ids(session)
}

#[test]
fn a_count_lasts_over_an_unload_and_a_crash() {
    let mut fixture = with_delivered(1, &[("hulse.dead-letter.max-deliveries", "3")]);
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_done(&mut fixture, AdminOp::Unload);
    assert_eq!(connect(&mut fixture, 2, Shared), [0]);
    fixture.redeliver(2, 1, &[at(0)], None);
    assert_eq!(fixture.take_deliveries(2)[0].redelivery_count, 2);
    fixture.crash();
    assert_eq!(connect(&mut fixture, 3, Shared), [0]);
    fixture.redeliver(3, 1, &[at(0)], None);
    assert_eq!(fixture.dead_letter_requests[0].attempts, 3);
    assert!(fixture.dead_letter_requests[0].last_consumer.is_some());
    // The copy is lost, and the limit still holds.
    fixture.crash();
    assert_eq!(connect(&mut fixture, 4, Shared), NOTHING);
    fixture.complete_dead_letter(Ok(()));
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn an_ack_removes_the_stored_count() {
    let mut fixture = with_delivered(2, &[DELIVERIES]);
    let stored_bytes =
        |fixture: &Fixture| fixture.topic.details().subscriptions[0].acked_ranges_bytes;
    fixture.redeliver(1, 1, &[at(1)], None);
    fixture.ack(1, 1, &[at(1)]);
    let mut without_failure = with_delivered(2, &[DELIVERIES]);
    without_failure.ack(1, 1, &[at(1)]);
    assert_eq!(stored_bytes(&fixture), stored_bytes(&without_failure));
}

#[test]
fn a_backoff_lasts_whatever_happens_meanwhile() {
    let events: [fn(&mut Fixture); 4] = [
        |_| {},
        |fixture| drop(set_properties(fixture, &[LONG_BACKOFF, ("team", "a")])),
        |fixture| assert_done(fixture, AdminOp::Unload),
        Fixture::crash,
    ];
    for (number, event) in events.into_iter().enumerate() {
        let mut fixture = Fixture::new();
        fixture.subscribe(1, with_policy(KeyShared, &[LONG_BACKOFF]));
        fixture.flow(1, 1, 1000);
        fixture.producer(900, 1, None);
        fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, "a"));
        fixture.advance(1000);
        fixture.redeliver(1, 1, &[at(0)], None);
        fixture.publish_entry(900, 1, 1, keyed_entry(1, 1, "a"));
        fixture.publish_entry(900, 1, 2, keyed_entry(2, 1, "b"));
        fixture.advance(4000);
        fixture.take_events();
        event(&mut fixture);
        assert_eq!(fixture.take_entry_ids(1), NOTHING, "event {number}");
        fixture.close_consumer(1, 1);
        assert_eq!(connect(&mut fixture, 2, KeyShared), [2], "event {number}");
        fixture.advance(5999);
        assert_eq!(fixture.take_entry_ids(2), NOTHING, "event {number}");
        fixture.advance(1);
        assert_eq!(fixture.take_entry_ids(2), [0, 1], "event {number}");
    }
}

#[test]
fn a_new_backoff_counts_from_the_failure() {
    let mut fixture = with_delivered(1, &[LONG_BACKOFF]);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.advance(60);
    set_properties(&mut fixture, &[BACKOFF]);
    fixture.advance(39);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn a_release_ends_a_stored_backoff() {
    for released in [Some(at(0)), None] {
        let mut fixture = with_delivered(1, &[LONG_BACKOFF]);
        fixture.advance(1000);
        fixture.redeliver(1, 1, &[at(0)], None);
        fixture.crash();
        assert_done(&mut fixture, op(Control::Release(released)));
        fixture.crash();
        assert_eq!(connect(&mut fixture, 2, Shared), [0]);
    }
}

/// The application works through its queue, and crashes at message 7. Its acks are lost with it, unless
/// it has had to wait for the next message.
#[test]
fn lost_connections_move_only_the_message_that_causes_them() {
    for (kind, limit) in [(Shared, "1"), (Shared, "3"), (KeyShared, "2")] {
        let mut fixture = Fixture::new();
        let policy = [("hulse.dead-letter.max-deliveries", limit), COUNTS_LOST];
        fixture.subscribe(1, with_policy(kind, &policy));
        fixture.close_consumer(1, 1);
        fixture.publish_many(500);
        let (mut crashes, mut moved) = (0, Vec::new());
        let mut queue = connect(&mut fixture, 2, kind);
        while backlog(&fixture) > 0 {
            let session = 2 + crashes;
            if queue.contains(&7) {
                fixture.send(session, TopicCommand::SessionClosed);
                crashes += 1;
                queue = connect(&mut fixture, session + 1, kind);
            } else {
                assert_eq!(queue.len(), 1, "each comes alone");
                fixture.ack(session, 1, &[at(queue[0])]);
                queue = fixture.take_entry_ids(session);
            }
            while !fixture.dead_letter_requests.is_empty() {
                moved.push(fixture.complete_dead_letter(Ok(())).entry.position.entry);
            }
        }
        assert_eq!(moved, [7], "{kind:?} {limit}");
        assert_eq!(crashes, limit.parse::<u64>().unwrap().max(2));
    }
}

#[test]
fn a_consumer_with_a_suspect_is_explained() {
    let mut fixture = with_delivered(2, &[DELIVERIES, COUNTS_LOST]);
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(connect(&mut fixture, 2, Shared), [0]);
    assert_eq!(why(&fixture, 1).0, "last-attempt");
}

#[test]
fn a_misspelt_property_is_reported_with_the_right_name() {
    for (key, intended) in [
        ("hulse.deadletter.maxDeliveries", DELIVERIES.0),
        ("hulse.max-deliveries", DELIVERIES.0),
        ("hulse.redelivry.backoff-ms", BACKOFF.0),
        ("hulse.filtre", "hulse.filter"),
    ] {
        let fixture = with_delivered(0, &[(key, "2"), ("hulse.team", "a"), ("topic", "b")]);
        let [report] = &fixture.reports[..] else {
            panic!("{key}: {:?}", fixture.reports);
        };
        assert!(
            report.ends_with(&format!("did you mean {intended}?")),
            "{report}"
        );
    }
}
