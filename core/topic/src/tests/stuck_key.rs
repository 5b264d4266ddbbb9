//! A key whose consumer has no permits. Its first waiting entries are tracked individually, the
//! rest are packed compactly, and other keys continue.

use super::fixture::{Fixture, at, keyed_entry, subscribe, with_deliver_at};
use hulse_events::SubscriptionType::KeyShared;

const NOTHING: [i64; 0] = [];

/// Consumers c1 and c2 each own one of these keys.
const KEY_OF_C1: &str = "c";
const KEY_OF_C2: &str = "b";

/// Consumer c1 has `permits` permits and c2 has plenty. In tests eight entries stay unpacked, and
/// two packed entries count as one.
fn fixture(permits: u32) -> Fixture {
    let mut fixture =
        Fixture::with(|settings| settings.key_shared.look_ahead_per_subscription_max = 20);
    fixture.producer(900, 1, None);
    for (session, permits) in [(1, permits), (2, 1000)] {
        let mut add = subscribe(1, KeyShared);
        add.name = format!("c{session}");
        fixture.subscribe(session, add);
        if permits > 0 {
            fixture.flow(session, 1, permits);
        }
    }
    fixture
}

fn publish(fixture: &mut Fixture, key: &str, count: usize) {
    (0..count).for_each(|_| fixture.publish_entry(900, 1, 0, keyed_entry(0, 1, key)));
}

fn waiting(fixture: &Fixture) -> usize {
    fixture.topic.stats().subscriptions[0].replay_entries
}

#[test]
fn other_keys_continue_while_entries_are_packed() {
    let mut fixture = fixture(0);
    publish(&mut fixture, KEY_OF_C1, 30);
    publish(&mut fixture, KEY_OF_C2, 1);
    assert_eq!(
        (fixture.take_entry_ids(2), waiting(&fixture)),
        (vec![30], 30)
    );
    // The look-ahead limit still applies.
    publish(&mut fixture, KEY_OF_C1, 2);
    publish(&mut fixture, KEY_OF_C2, 1);
    assert_eq!((fixture.take_entry_ids(2), waiting(&fixture)), (vec![], 32));
    let why = fixture
        .topic
        .why("sub", Some(at(33)), fixture.now())
        .unwrap();
    assert_eq!(why.reason, "too-many-wait", "{}", why.text);
    let why = fixture
        .topic
        .why("sub", Some(at(29)), fixture.now())
        .unwrap();
    assert_eq!(why.reason, "no-permits", "{}", why.text);
    assert_eq!(fixture.find_unexplained(), None);
    fixture.flow(1, 1, 5);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2, 3, 4]);
    assert_eq!(fixture.take_entry_ids(2), [33]);
    fixture.flow(1, 1, 1000);
    let rest = (5..30).chain([31, 32]);
    assert_eq!(fixture.take_entry_ids(1), rest.collect::<Vec<i64>>());
    assert_eq!(waiting(&fixture), 0);
}

#[test]
fn due_delayed_entry_is_ordered_among_packed_entries() {
    let mut fixture = fixture(0);
    publish(&mut fixture, KEY_OF_C1, 20);
    let later = with_deliver_at(&keyed_entry(0, 1, KEY_OF_C1), 3000);
    fixture.publish_entry(900, 1, 0, later);
    publish(&mut fixture, KEY_OF_C1, 9);
    fixture.advance(3000);
    assert_eq!(waiting(&fixture), 30);
    publish(&mut fixture, KEY_OF_C2, 1);
    assert_eq!(fixture.take_entry_ids(2), [30]);
    fixture.ack(2, 1, &[at(21)]);
    fixture.flow(1, 1, 1000);
    let rest = (0..30).filter(|entry| *entry != 21);
    assert_eq!(fixture.take_entry_ids(1), rest.collect::<Vec<i64>>());
    assert_eq!(waiting(&fixture), 0);
}

#[test]
fn new_owner_receives_all_entries_in_order() {
    let mut fixture = fixture(3);
    publish(&mut fixture, KEY_OF_C1, 25);
    assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
    fixture.ack(1, 1, &[at(1)]);
    fixture.redeliver(1, 1, &[at(2)], None);
    fixture.close_consumer(1, 1);
    let rest = (0..25).filter(|entry| *entry != 1);
    assert_eq!(fixture.take_entry_ids(2), rest.collect::<Vec<i64>>());
}

#[test]
fn acked_packed_entries_are_removed() {
    let mut fixture = fixture(0);
    publish(&mut fixture, KEY_OF_C1, 20);
    assert_eq!(waiting(&fixture), 20);
    for entry in 8..20 {
        fixture.ack(2, 1, &[at(entry)]);
    }
    assert_eq!(waiting(&fixture), 8);
    fixture.flow(1, 1, 1000);
    assert_eq!(fixture.take_entry_ids(1), Vec::from_iter(0..8));
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
}
