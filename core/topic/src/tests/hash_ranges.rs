//! Admission of consumers with hash ranges.

use super::fixture::{Fixture, code, keyed_entry, subscribe, text};
use hulse_events::SubscriptionType::{Exclusive, KeyShared};
use hulse_events::{AddConsumer, ErrorCode, TopicCommand};

fn sticky(number: u64, ranges: &[(i32, i32)]) -> AddConsumer {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    add.address = format!("10.0.0.{number}");
    add.keys.is_sticky = true;
    add.keys.hash_ranges = ranges.to_vec();
    add
}

/// The code and message of the last error sent to a session.
fn last_error(fixture: &mut Fixture, session: u64) -> (ErrorCode, String) {
    let events = fixture.take_events_for(session);
    let last = events.last().unwrap();
    (code(last).unwrap(), text(last).to_owned())
}

#[test]
fn entries_with_unassigned_hashes_wait() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.subscribe(1, sticky(1, &[(0, 9), (20_000, 30_000)]));
    fixture.flow(1, 1, 100);
    // Key "a" hashes to 27058, "hello" to 64071.
    for key in ["hello", "a", "hello"] {
        fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(fixture.take_entry_ids(1), [1]);
    assert_eq!(fixture.find_unexplained(), None);
    fixture.subscribe(2, sticky(2, &[(30_001, 65_535)]));
    fixture.flow(2, 1, 100);
    assert_eq!(fixture.take_entry_ids(2), [0, 2]);
}

#[test]
fn invalid_ranges_are_rejected() {
    let cases: [(&[(i32, i32)], &str); 4] = [
        (&[], "Ranges for KeyShared policy must not be empty."),
        (&[(5, 4)], "Fixed hash range start > end for range: [5,4]"),
        (
            &[(10, 20), (0, 10)],
            "Consumer's own ranges conflict: [0,10] overlaps with [10,20]",
        ),
        (
            &[(0, 9), (3, 4), (5, 6)],
            "Consumer's own ranges conflict: [0,9] overlaps with [3,4]",
        ),
    ];
    let mut fixture = Fixture::new();
    for (ranges, expected) in cases {
        fixture.subscribe(1, sticky(1, ranges));
        let error = (ErrorCode::ConsumerAssignError, expected.to_owned());
        assert_eq!(last_error(&mut fixture, 1), error);
    }
}

#[test]
fn range_conflict_with_live_consumer_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.subscribe(1, sticky(1, &[(0, 100)]));
    fixture.subscribe(2, sticky(2, &[(200, 300)]));
    fixture.take_events();
    fixture.subscribe(3, sticky(3, &[(301, 400), (50, 60)]));
    let probes = fixture.take_events();
    let [(1, hulse_events::SessionEvent::CheckLiveness { token, .. })] = &probes[..] else {
        panic!("{probes:?}");
    };
    fixture.send(1, TopicCommand::ConnectionAlive { token: *token });
    let text =
        "Range conflict with consumer Consumer{consumerId=1, consumerName=c1, address=10.0.0.1}";
    let error = (ErrorCode::ConsumerAssignError, text.to_owned());
    assert_eq!(last_error(&mut fixture, 3), error);
    fixture.subscribe(3, sticky(3, &[(50, 60)]));
    fixture.send(1, TopicCommand::SessionClosed);
    assert_eq!(fixture.topic.stats().subscriptions[0].consumers.len(), 2);
}

#[test]
fn consumers_must_use_same_key_shared_policy() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, KeyShared);
    fixture.subscribe(2, sticky(2, &[(0, 1)]));
    let (code, text) = last_error(&mut fixture, 2);
    assert_eq!(code, ErrorCode::ConsumerBusy);
    assert_eq!(
        text,
        "Subscription is of different type. Active subscription key_shared mode of 'AUTO_SPLIT' is different than \
         the connecting consumer's key_shared mode 'STICKY'."
    );
    let mut add = subscribe(1, KeyShared);
    add.keys.out_of_order = true;
    fixture.subscribe(2, add);
    let (code, text) = last_error(&mut fixture, 2);
    assert_eq!(code, ErrorCode::ConsumerBusy);
    assert!(
        text.starts_with("Subscription is of different type. Active subscription does not allow")
    );
    // Once all consumers have left, the next one may use a different policy.
    fixture.close_consumer(1, 1);
    fixture.subscribe(2, sticky(2, &[(0, 1)]));
    let keys = fixture.topic.stats().subscriptions[0].key_shared.unwrap();
    assert!(keys.is_sticky);
}

#[test]
fn exclusive_consumer_can_select_hash_ranges() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    let mut add = subscribe(1, Exclusive);
    add.keys.hash_ranges = vec![(27_058, 27_058)];
    fixture.subscribe(1, add);
    fixture.flow(1, 1, 100);
    for key in ["hello", "a", "hello"] {
        fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(fixture.take_entry_ids(1), [1]);
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 3);
}

#[test]
fn non_persistent_messages_go_to_key_owner_or_are_dropped() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
    fixture.producer(900, 1, None);
    for number in 1..=2 {
        fixture.subscribe(
            number,
            sticky(number, &[(number as i32 * 20_000, 39_999 * number as i32)]),
        );
    }
    fixture.take_events();
    fixture.flow(1, 1, 1);
    // Key "a" hashes to 27058, "hello" to 64071.
    for key in ["a", "a", "hello"] {
        fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(fixture.take_deliveries(1).len(), 1);
    assert_eq!(fixture.take_deliveries(2).len(), 0);
    assert_eq!(fixture.topic.stats().subscriptions[0].messages_dropped, 2);
}

#[test]
fn key_shared_can_be_disabled() {
    let mut fixture = Fixture::with(|settings| settings.key_shared.is_enabled = false);
    fixture.consumer(1, 1, KeyShared);
    let text = "Key_Shared subscription is disabled by broker.".to_owned();
    assert_eq!(
        last_error(&mut fixture, 1),
        (ErrorCode::NotAllowedError, text)
    );
}
