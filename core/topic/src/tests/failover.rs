//! Failover subscriptions: active consumer selection and the handover delay.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SessionEvent;
use hulse_events::SubscriptionType::Failover;
use hulse_events::TopicCommand;

const NOTHING: [i64; 0] = [];

/// The first consumer waits out its delay.
fn join(fixture: &mut Fixture, session: u64, name: &str, priority_level: i32) {
    join_now(fixture, session, name, priority_level);
    if fixture.topic.stats().subscriptions[0].consumers.len() == 1 {
        fixture.advance(1000);
    }
}

fn join_now(fixture: &mut Fixture, session: u64, name: &str, priority_level: i32) {
    let mut add = subscribe(1, Failover);
    add.name = name.to_owned();
    add.priority_level = priority_level;
    fixture.subscribe(session, add);
    fixture.flow(session, 1, 100);
}

/// The `(session, is_active)` of each active consumer notification.
fn active_changes(fixture: &mut Fixture) -> Vec<(u64, bool)> {
    let of = |(session, event)| match event {
        SessionEvent::ActiveConsumerChanged { is_active, .. } => Some((session, is_active)),
        _ => None,
    };
    fixture.take_events().into_iter().filter_map(of).collect()
}

fn partition(index: u32) -> Fixture {
    let mut fixture = Fixture::named(
        &format!("persistent://public/default/t-partition-{index}"),
        |_| {},
    );
    fixture.publish_many(2);
    fixture
}

#[test]
fn standby_consumer_is_notified_and_gets_no_messages() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "a", 0);
    fixture.take_events();
    join(&mut fixture, 2, "b", 0);
    assert_eq!(active_changes(&mut fixture), [(2, false)]);
    fixture.advance(5000);
    fixture.publish(900, 1, 2);
    assert_eq!(fixture.take_entry_ids(1), [2]);
    assert_eq!(fixture.take_entry_ids(2), NOTHING);
}

#[test]
fn first_sorted_consumer_takes_over_from_mark_delete_after_delay() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "b", 0);
    assert_eq!(fixture.take_entry_ids(1), [0, 1]);
    join(&mut fixture, 2, "a", 0);
    assert_eq!(active_changes(&mut fixture), []);
    fixture.publish(900, 1, 2);
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(999);
    assert_eq!(fixture.take_events_for(1), []);
    assert_eq!(fixture.take_events_for(2), []);
    fixture.advance(1);
    assert_eq!(
        fixture.take_entry_ids(2),
        [1, 2],
        "acks that came during the delay count"
    );
    assert_eq!(active_changes(&mut fixture), [(1, false)]);
}

#[test]
fn when_the_active_one_leaves_the_next_takes_over() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "a", 0);
    join(&mut fixture, 2, "b", 0);
    fixture.take_events();
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.advance(1000);
    let events = fixture.take_events_for(2);
    assert_eq!(
        events[0],
        SessionEvent::ActiveConsumerChanged {
            consumer_id: 1,
            is_active: true
        }
    );
    assert_eq!(super::fixture::deliveries(events).len(), 2);
}

#[test]
fn higher_priority_consumer_becomes_active() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "a", 1);
    join(&mut fixture, 2, "z", 0);
    fixture.advance(1000);
    assert_eq!(
        fixture.topic.stats().subscriptions[0].active.unwrap().0.0,
        2
    );
}

#[test]
fn partitions_spread_over_the_consumers_in_order_of_their_names() {
    for (index, active) in [(0, 1), (1, 2), (2, 3), (3, 1)] {
        let mut fixture = partition(index);
        join(&mut fixture, 3, "c", 0);
        join(&mut fixture, 1, "a", 0);
        join(&mut fixture, 2, "b", 0);
        join(&mut fixture, 4, "a", 9);
        assert_eq!(
            fixture.topic.stats().subscriptions[0].active.unwrap().0.0,
            active,
            "partition {index}"
        );
    }
}

#[test]
fn non_partitioned_topic_uses_consistent_hashing() {
    let mut fixture = Fixture::new();
    for (session, name) in [(1, "a"), (2, "b"), (3, "c")] {
        join(&mut fixture, session, name, 0);
    }
    // The naive ring: every point in a sorted map, later puts overwrite.
    let mut ring = std::collections::BTreeMap::new();
    for (session, name) in [(1, "a"), (2, "b"), (3, "c")] {
        for point in 0..100 {
            ring.insert(
                hulse_model::hash::murmur3_32(format!("{name}{point}").as_bytes()),
                session,
            );
        }
    }
    let target = hulse_model::hash::murmur3_32(fixture.topic.name().as_str().as_bytes());
    let expected = *ring
        .range(target..)
        .next()
        .or(ring.iter().next())
        .unwrap()
        .1;
    assert_eq!(
        fixture.topic.stats().subscriptions[0].active.unwrap().0.0,
        expected
    );
}

#[test]
fn previous_active_consumer_stops_receiving_immediately() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "b", 0);
    fixture.take_events();
    join(&mut fixture, 2, "a", 0);
    fixture.publish(900, 1, 2);
    fixture.flow(1, 1, 10);
    fixture.redeliver(1, 1, &[], None);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
}

#[test]
fn delivery_continues_while_consumers_keep_joining() {
    let mut fixture = partition(0);
    join(&mut fixture, 1, "z", 0);
    fixture.take_events();
    for session in 2..=20 {
        join(&mut fixture, session, &format!("{:02}", 40 - session), 0);
        fixture.advance(900);
    }
    let delivered: usize = (2..=20)
        .map(|session| fixture.take_deliveries(session).len())
        .sum();
    assert!(delivered > 0);
}

fn join_without_flow(fixture: &mut Fixture, session: u64, name: &str) {
    let mut add = subscribe(1, Failover);
    add.name = name.to_owned();
    add.drops_early_commands = true;
    fixture.subscribe(session, add);
}

#[test]
fn active_state_is_sent_at_once() {
    let mut fixture = Fixture::without_failover_delay();
    fixture.subscribe(1, subscribe(1, Failover));
    assert_eq!(active_changes(&mut fixture), [(1, true)]);
}

#[test]
fn a_client_that_drops_early_commands_is_told_on_first_flow_or_after_a_second() {
    let mut fixture = partition(0);
    join_without_flow(&mut fixture, 1, "a");
    assert_eq!(active_changes(&mut fixture), []);
    fixture.advance(900);
    join_without_flow(&mut fixture, 2, "b");
    fixture.advance(100);
    assert_eq!(
        active_changes(&mut fixture),
        [(1, true)],
        "the other came later"
    );
    fixture.flow(2, 1, 1);
    assert_eq!(active_changes(&mut fixture), [(2, false)]);
    fixture.flow(1, 1, 1);
    fixture.flow(2, 1, 1);
    fixture.advance(5000);
    assert_eq!(active_changes(&mut fixture), [], "notified only once");
}

#[test]
fn of_two_that_join_at_once_only_the_active_one_receives() {
    let mut fixture = partition(1);
    join_now(&mut fixture, 1, "a", 0);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
    join_now(&mut fixture, 2, "b", 0);
    fixture.advance(1000);
    assert_eq!(fixture.take_entry_ids(2), [0, 1]);
    assert_eq!(fixture.take_entry_ids(1), NOTHING);
}

#[test]
fn with_consistent_hashing_partitions_move_only_to_a_new_consumer() {
    let has_moved = |index: &u32| {
        let name = format!("persistent://public/default/t-partition-{index}");
        let mut fixture = Fixture::named(&name, |it| it.failover_consistent_hashing = true);
        let [_, before, after] = [(1, "a"), (2, "b"), (3, "c")].map(|(session, name)| {
            join_now(&mut fixture, session, name, 0);
            fixture.advance(1000);
            fixture.topic.stats().subscriptions[0].active.unwrap().0.0
        });
        assert!(after == before || after == 3, "{index}");
        after == 3
    };
    assert!((1..20).contains(&(0..30).filter(has_moved).count()));
}
