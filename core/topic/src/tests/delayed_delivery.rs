//! Delayed message delivery.

use super::fixture::{
    Fixture, at, chunk_entry, delayed_entry, entry, keyed_entry, subscribe, with_deliver_at,
};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    AdminOp, DelayedDelivery, ErrorCode, LogReply, SeekTarget, SessionEvent, TopicCommand,
};
use hulse_model::Position;
use std::sync::Arc;
use std::time::Duration;

const NOTHING: [i64; 0] = [];

/// A Shared consumer with ten permits, and one entry per element of `due`, delayed if it is `Some`.
fn fixture_with(due: &[Option<u64>], change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.consumer(1, 1, Shared);
    publish(&mut fixture, due);
    fixture.flow(1, 1, 10);
    fixture
}

fn publish(fixture: &mut Fixture, due: &[Option<u64>]) {
    fixture.producer(900, 1, None);
    for (sequence_id, due_ms) in (0..).zip(due) {
        let body = match due_ms {
            Some(due_ms) => delayed_entry(sequence_id, *due_ms),
            None => entry(sequence_id, 1),
        };
        fixture.publish_entry(900, 1, sequence_id, body);
    }
}

fn strictly(settings: &mut TopicSettings) {
    settings.delayed_delivery_strict = true;
}

fn waiting(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].delayed_entries
}

fn permits(fixture: &Fixture) -> i64 {
    fixture.topic.stats().subscriptions[0].consumers[0].permits
}

#[test]
fn delayed_message_does_not_block_others() {
    let mut fixture = fixture_with(&[None, Some(3000), None], |_| {});
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    assert_eq!((permits(&fixture), waiting(&fixture)), (8, 1));
    fixture.advance(2999);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(1);
    let got = fixture.take_deliveries(1);
    assert_eq!(got.len(), 1);
    assert_eq!((got[0].position, got[0].redelivery_count), (at(1), 0));
    assert_eq!((permits(&fixture), waiting(&fixture)), (7, 0));
}

#[test]
fn delivery_is_at_most_one_tick_early() {
    let mut fixture = fixture_with(&[Some(3000)], |_| {});
    fixture.advance(1999);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(1);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn strict_mode_never_delivers_early() {
    let mut fixture = fixture_with(&[Some(3000), Some(1)], strictly);
    fixture.advance(2999);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture.advance(1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn only_shared_subscriptions_wait() {
    for kind in [Exclusive, Failover] {
        let mut fixture = Fixture::new();
        fixture.consumer(1, 1, kind);
        fixture.advance(1000);
        fixture.flow(1, 1, 10);
        publish(&mut fixture, &[Some(9000)]);
        assert_eq!(fixture.take_entry_ids(1), [0]);
    }
}

#[test]
fn disabling_releases_delayed_messages() {
    let off = |settings: &mut TopicSettings| settings.delayed_delivery.is_active = false;
    let mut fixture = fixture_with(&[Some(9000)], off);
    assert_eq!(fixture.take_entry_ids(1), [0]);

    let mut fixture = fixture_with(&[Some(9000)], |_| {});
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    let mut settings = TopicSettings::clone(&fixture.settings);
    off(&mut settings);
    fixture.change_settings(Arc::new(settings));
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn due_messages_are_delivered_in_time_order_as_permits_allow() {
    let due = [Some(5000), Some(3000), Some(4000)];
    let mut fixture = fixture_with(&due, strictly);
    for expected in [1, 2, 0] {
        fixture.advance(if expected == 1 { 3000 } else { 1000 });
        assert_eq!(fixture.take_entry_ids(1), [expected]);
    }
    // No timer is needed if no consumer has permits when the messages become due.
    let mut fixture = Fixture::with(strictly);
    fixture.consumer(1, 1, Shared);
    publish(&mut fixture, &[None, Some(3000), Some(3000)]);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture.advance(10_000);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
    fixture.flow(1, 1, 1);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn beyond_the_limit_nothing_new_is_read_until_something_is_due() {
    // The topic's index holds the same number again.
    let due = [Some(3000), Some(4000), Some(5000), Some(6000), None];
    let mut fixture = fixture_with(&due, |settings| {
        strictly(settings);
        settings.delayed_max = 2;
        settings.read_entries_max = 1;
    });
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![], 4));
    fixture.advance(3000);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![0], 3));
    fixture.advance(2000);
    assert_eq!(
        (fixture.take_entry_ids(1), waiting(&fixture)),
        (vec![1, 2, 4], 1)
    );
}

#[test]
fn wall_clock_is_rechecked() {
    let mut fixture = fixture_with(&[Some(3_600_000)], |_| {});
    fixture.wall_ms = 3_600_000;
    fixture.advance(60_000);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn acked_messages_leave_delay_tracker() {
    let due = [Some(3000), Some(3000), Some(3000), Some(3000), Some(3000)];
    let mut fixture = fixture_with(&due, |_| {});
    let op = Box::new(AdminOp::Skip {
        subscription: "sub".to_owned(),
        entries: Some(2),
    });
    let request_id = 5;
    fixture.send(7, TopicCommand::Admin { request_id, op });
    assert_eq!(waiting(&fixture), 3);
    fixture.ack(1, 1, &[at(3)]);
    assert_eq!(waiting(&fixture), 2);
    fixture.advance(3000);
    assert_eq!(fixture.take_entry_ids(1), [2, 4]);
}

#[test]
fn trimmed_messages_leave_delay_tracker() {
    let mut fixture = Fixture::new();
    fixture.log.entries_per_ledger = 1;
    fixture.consumer(1, 1, Shared);
    publish(&mut fixture, &[Some(3000), Some(3000), Some(3000)]);
    fixture.flow(1, 1, 10);
    assert_eq!(waiting(&fixture), 3);
    let first = Position::new(3, 0);
    fixture.reply(LogReply::Trimmed { first });
    assert_eq!(waiting(&fixture), 1);
}

#[test]
fn subscription_being_deleted_sets_no_delivery_timer() {
    let mut fixture = fixture_with(&[Some(3000)], |_| {});
    fixture.auto_complete_log = false;
    fixture.unsubscribe(1, false);
    // `advance` asserts that the topic does not spin on one deadline.
    fixture.advance(10_000);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
}

#[test]
fn seek_resets_delay_tracking() {
    let mut fixture = fixture_with(&[Some(3000), Some(5000)], |_| {});
    fixture.advance(3000);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![0], 1));
    fixture.seek(1, SeekTarget::Id(at(0), None));
    assert_eq!(waiting(&fixture), 1);
    fixture.take_events();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![0], 1));
    fixture.advance(2000);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![1], 0));
}

#[test]
fn delays_survive_restart_and_reconnect() {
    let mut fixture = fixture_with(&[None, Some(9000)], |_| {});
    assert_eq!(fixture.take_entry_ids(1), [0]);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(1000);
    fixture.close_consumer(1, 1);
    assert_eq!(waiting(&fixture), 1, "still delayed without consumers");
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![], 1));
    fixture.crash();
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!((fixture.take_entry_ids(1), waiting(&fixture)), (vec![], 1));
    fixture.advance(7999);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    fixture.advance(1);
    assert_eq!(fixture.take_entry_ids(1), [1]);
}

#[test]
fn delayed_message_survives_consumer_close() {
    let mut fixture = fixture_with(&[Some(3000)], |_| {});
    fixture.subscribe(2, subscribe(1, Shared));
    fixture.flow(2, 1, 10);
    fixture.close_consumer(1, 1);
    assert_eq!(waiting(&fixture), 1);
    fixture.advance(3000);
    assert_eq!(fixture.take_entry_ids(2), [0]);
}

#[test]
fn chunks_wait_together_and_stay_in_order() {
    let mut fixture = Fixture::with(|settings| {
        settings.read_entries_max = 2;
        settings.round_robin_entries_max = 1;
    });
    for session in [1, 2] {
        fixture.consumer(session, 1, Shared);
        fixture.flow(session, 1, 10);
    }
    fixture.producer(900, 1, None);
    for chunk in 0..3 {
        let body = with_deliver_at(&chunk_entry("big", chunk, 3), 3000);
        fixture.publish_entry(900, 1, chunk as u64, body);
    }
    fixture.advance(2000);
    let of_one = fixture.take_entry_ids(1);
    assert_eq!((of_one, fixture.take_entry_ids(2)), (vec![], vec![]));
    fixture.advance(1000);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
}

#[test]
fn excessive_delay_is_rejected_in_publish_order() {
    let mut fixture = Fixture::with(|settings| {
        settings.delayed_delivery = DelayedDelivery {
            delay_max: Duration::from_secs(5),
            ..settings.delayed_delivery
        };
    });
    fixture.producer(900, 1, None);
    fixture.take_events();
    fixture.auto_complete_log = false;
    // The entries have publish time 1.
    fixture.publish_entry(900, 1, 0, delayed_entry(0, 5001));
    fixture.publish_entry(900, 1, 1, delayed_entry(1, 5002));
    assert_eq!(
        fixture.take_events_for(900),
        [],
        "responses must stay in order"
    );
    assert_eq!(fixture.pending_requests().len(), 1);
    fixture.complete(0);
    let events = fixture.take_events_for(900);
    assert!(matches!(events[0], SessionEvent::Stored { .. }));
    let SessionEvent::NotStored { error, .. } = &events[1] else {
        panic!("{events:?}");
    };
    assert_eq!(error.code, ErrorCode::NotAllowedError);
    let text = "Exceeds max allowed delivery delay of 5000 milliseconds";
    assert_eq!(error.message, text);
    fixture.publish_entry(900, 1, 2, delayed_entry(2, 5002));
    assert_eq!(
        fixture.take_events_for(900).len(),
        1,
        "no earlier publish is pending"
    );

    // If an earlier publish fails, all are dropped and the client resends them.
    fixture.publish_entry(900, 1, 3, entry(3, 1));
    fixture.publish_entry(900, 1, 4, delayed_entry(4, 5002));
    fixture.log.appends_to_fail = 1;
    fixture.complete(0);
    let events = fixture.take_events_for(900);
    let dropped = SessionEvent::Dropped { producer_id: 1 };
    assert_eq!(events[..2], [dropped.clone(), dropped]);
    assert_eq!(fixture.topic.stats().pending_bytes, 0);
}

/// The look-ahead limit also applies to due messages whose key owner has no permits.
#[test]
fn due_messages_respect_look_ahead_limit() {
    let mut fixture = Fixture::with(|settings| {
        settings.key_shared.look_ahead_per_consumer_max = 5;
        settings.read_entries_max = 5;
    });
    fixture.producer(900, 1, None);
    for session in [1, 2] {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{session}");
        fixture.subscribe(session, add);
        fixture.flow(session, 1, 1);
    }
    fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, "k"));
    let owner = if fixture.take_deliveries(1).is_empty() {
        2
    } else {
        1
    };
    fixture.flow(3 - owner, 1, 100);
    for id in 1..=100 {
        let body = with_deliver_at(&keyed_entry(id, 1, "k"), 10_000);
        fixture.publish_entry(900, 1, id, body);
    }
    fixture.advance(10_000);
    let waiting = fixture.topic.stats().subscriptions[0].replay_entries;
    assert!(waiting <= 20, "{waiting} wait");
    assert_eq!(fixture.find_unexplained(), None);
    fixture.flow(owner, 1, 1000);
    assert_eq!(fixture.take_entry_ids(owner), Vec::from_iter(1..=100));
}

/// At the unacked limit only redeliveries are dispatched, and a due message is not a redelivery.
#[test]
fn a_due_message_does_not_overtake_one_of_its_key_that_was_read_and_not_delivered() {
    let mut fixture = Fixture::with(|settings| settings.unacked_per_subscription_max = 2);
    fixture.consumer(1, 1, KeyShared);
    fixture.producer(900, 1, None);
    for id in 0..3 {
        fixture.publish_entry(900, 1, id, keyed_entry(id, 1, "k"));
    }
    let body = with_deliver_at(&keyed_entry(3, 1, "k"), 10_000);
    fixture.publish_entry(900, 1, 3, body);
    fixture.advance(11_000);
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    fixture.ack(1, 1, &[at(0), at(1)]);
    assert_eq!(fixture.take_entry_ids(1), [2, 3]);
}
