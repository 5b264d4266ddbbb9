//! Key_Shared hash range assignment and consumer admission.

use super::fixture::{Fixture, code, keyed_entry, subscribe, text};
use crate::dispatch::key_shared::selector::{ConsumerSelector, HashRange};
use hulse_events::SubscriptionType::{Exclusive, KeyShared};
use hulse_events::{AddConsumer, ErrorCode, KeySharedPolicy, TopicCommand};
use hulse_model::SessionId;

fn consumer_key(number: u64) -> crate::context::ClientKey {
    (SessionId(number), 1)
}

fn spans(assignment: &ConsumerSelector) -> Vec<(i32, i32, u64)> {
    let of = |span: HashRange| (span.first, span.last, span.client_key.0.0);
    assignment.ranges().into_iter().map(of).collect()
}

fn assignment(uses_ring: bool, ring_points: u32) -> ConsumerSelector {
    let mut settings = crate::TopicSettings::default();
    settings.key_shared.use_consistent_hashing = uses_ring;
    settings.key_shared.replica_points = ring_points;
    ConsumerSelector::new(false, &settings)
}

fn add(assignment: &mut ConsumerSelector, number: u64, name: &str) {
    assignment.add(consumer_key(number), name, &KeySharedPolicy::default());
}

#[test]
fn single_consumer_owns_all_hashes() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    assert_eq!(spans(&ring), [(1, 65_535, 1)]);
    let mut auto_split = assignment(false, 0);
    add(&mut auto_split, 1, "a");
    assert_eq!(spans(&auto_split), [(0, 65_536, 1)]);
}

#[test]
fn auto_split_halves_widest_range_and_merges_on_removal() {
    let mut auto_split = assignment(false, 0);
    for number in 1..=3 {
        add(&mut auto_split, number, "a");
    }
    let all = [(0, 16_384, 3), (16_385, 32_768, 2), (32_769, 65_536, 1)];
    assert_eq!(spans(&auto_split), all);
    auto_split.remove(&[consumer_key(3)].into());
    assert_eq!(spans(&auto_split), [(0, 32_768, 2), (32_769, 65_536, 1)]);
    auto_split.remove(&[consumer_key(1)].into());
    assert_eq!(spans(&auto_split), [(0, 65_536, 2)]);
    auto_split.remove(&[consumer_key(2)].into());
    assert_eq!(spans(&auto_split), []);
}

#[test]
fn bulk_removal_matches_individual_removal() {
    for uses_ring in [false, true] {
        let [mut at_once, mut one_by_one] = [(); 2].map(|()| assignment(uses_ring, 10));
        for number in 1..=9 {
            add(&mut at_once, number, "a");
            add(&mut one_by_one, number, "a");
        }
        let gone = [1, 2, 5, 9].map(consumer_key);
        at_once.remove(&gone.into());
        (gone.iter()).for_each(|consumer_key| one_by_one.remove(&[*consumer_key].into()));
        assert_eq!(spans(&at_once), spans(&one_by_one));
    }
}

#[test]
fn colliding_ring_point_passes_to_second_consumer() {
    // Enough ring points to cause collisions.
    let (mut both, mut second) = (assignment(true, 3000), assignment(true, 3000));
    add(&mut both, 1, "a");
    add(&mut both, 2, "b");
    add(&mut second, 2, "b");
    assert_ne!(spans(&both), spans(&second));
    both.remove(&[consumer_key(1)].into());
    assert_eq!(spans(&both), spans(&second));
}

#[test]
fn same_name_consumers_get_distinct_stable_ranges() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    add(&mut ring, 2, "a");
    let before = spans(&ring);
    assert!(before.len() > 50, "both have hash ranges: {before:?}");
    ring.remove(&[consumer_key(2)].into());
    add(&mut ring, 2, "a");
    assert_eq!(spans(&ring), before);
}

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
    assert_eq!(fixture.topic.find_stalled(), None);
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
