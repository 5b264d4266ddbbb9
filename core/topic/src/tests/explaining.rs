//! Each reason, in the situation that it is meant for.

use super::world::{
    World, at, bits, chunk_entry, entry, keyed_entry, later_entry, sized_chunk_entry, subscribe,
};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_events::{LogReply, Rate, SubscriptionType, TopicLetter};
use hulse_model::{Moment, Position};
use std::collections::BTreeMap;
use std::time::Duration;

fn why(world: &World, position: Option<Position>) -> (String, String) {
    let found = world.topic.why("sub", position, world.now()).unwrap();
    (found.reason, found.text)
}

/// The reason for one entry, which has to be this one; answers the sentence.
fn expect(world: &World, position: i64, reason: &str) -> String {
    let (found, text) = why(world, Some(at(position)));
    assert_eq!(found, reason, "{text}");
    text
}

/// A consumer of some type and a topic with ten entries.
fn with_ten(kind: SubscriptionType) -> World {
    let mut world = World::new();
    world.consumer(1, 1, kind);
    world.publish_many(10);
    world
}

#[test]
fn what_is_not_there_or_done_with() {
    let mut world = with_ten(Shared);
    world.flow(1, 1, 100);
    world.ack(1, 1, &[at(0), at(5)]);
    expect(&world, 0, "acknowledged");
    expect(&world, 5, "acknowledged");
    assert!(expect(&world, 99, "not-stored").contains("1:9"));
    let (reason, text) = why(&world, None);
    assert_eq!(reason, "delivered");
    assert!(text.contains("consumer"), "{text}");
    world.ack(1, 1, &(0..10).map(at).collect::<Vec<_>>());
    assert_eq!(why(&world, None).0, "caught-up");
}

#[test]
fn a_message_of_a_batch_may_be_done_with_while_others_are_not() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.publish_many(0);
    world.publish_entry(900, 1, 0, entry(0, 3));
    world.flow(1, 1, 100);
    world.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1])));
    let of = |index| {
        let why = world.topic.why_of_batch("sub", at(0), index, world.now());
        why.unwrap().reason
    };
    assert_eq!(
        [of(0), of(1), of(2)],
        ["acknowledged", "delivered", "acknowledged"]
    );
}

/// The first unacknowledged message has its consumer; people want to know why the others do not come.
#[test]
fn what_comes_after_what_was_delivered() {
    let next = |world: &World| world.topic.why_nothing_new("sub", world.now());
    let mut world = with_ten(Shared);
    assert_eq!(next(&world), None, "the first one says it: no permits");
    world.flow(1, 1, 3);
    let found = next(&world).unwrap();
    assert_eq!(
        (found.position, &*found.reason),
        (Some(at(3)), "no-permits")
    );
    world.flow(1, 1, 100);
    assert_eq!(next(&world), None, "everything was delivered");
}

/// What the first one waits for is its own affair; so is what lies in between.
#[test]
fn what_comes_after_what_waits_for_something_of_its_own() {
    let next = |world: &World| {
        let found = world.topic.why_nothing_new("sub", world.now());
        found.map(|found| (found.position, found.reason))
    };
    let no_permits = |entry| Some((Some(at(entry)), "no-permits".to_owned()));
    let mut world = World::new();
    world.wall_ms = 1_000_000;
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1);
    world.producer(9, 1, None);
    world.publish_entry(9, 1, 0, later_entry(0, world.wall_ms + 3_600_000));
    world.publish(9, 1, 1);
    world.publish(9, 1, 2);
    assert_eq!(why(&world, None).0, "delayed");
    expect(&world, 1, "delivered");
    assert_eq!(next(&world), no_permits(2));

    // One that was given back is behind everything that was read.
    let mut world = World::new();
    for session in 1..=2 {
        world.consumer(session, 1, Shared);
        world.flow(session, 1, 1);
    }
    world.publish_many(2);
    world.tell(2, TopicLetter::SessionGone);
    assert_eq!(why(&world, None).0, "delivered");
    assert_eq!(next(&world), no_permits(1));
}

#[test]
fn a_time_that_a_message_names_is_no_reason_where_nobody_waits_for_it() {
    let mut world = World::new();
    world.wall_ms = 1_000_000;
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 1);
    world.producer(9, 1, None);
    world.publish_entry(9, 1, 0, later_entry(0, world.wall_ms + 3_600_000));
    world.publish(9, 1, 1);
    expect(&world, 0, "delayed");
    let mut settings = crate::TopicSettings::clone(&world.settings);
    settings.delayed_delivery.is_active = false;
    world.change_settings(settings.into());
    expect(&world, 0, "no-permits");
}

#[test]
fn a_number_between_two_ledgers() {
    let mut world = World::new();
    world.log.entries_per_ledger = 2;
    world.consumer(1, 1, Shared);
    world.publish_many(5);
    // Ledger 1 has the entries 0 and 1.
    expect(&world, 1, "no-permits");
    assert!(expect(&world, 2, "not-stored").contains("no such message"));
}

#[test]
fn nobody_is_there_or_wants_more() {
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        let mut world = with_ten(kind);
        world.advance(5_000);
        let text = expect(&world, 0, "no-permits");
        assert!(
            text.contains("has 0 permits after 0 messages, for 5 s now"),
            "{text}"
        );
        world.flow(1, 1, 3);
        expect(&world, 2, "delivered");
        world.advance(7_000);
        let text = expect(&world, 3, "no-permits");
        assert!(
            text.contains("has 0 permits after 3 messages, for 7 s now"),
            "{text}"
        );
        world.leave(1, 1);
        expect(&world, 0, "no-consumer");
    }
}

#[test]
fn too_much_is_unacknowledged() {
    let mut world = World::with(|settings| settings.unacked_per_consumer_max = 4);
    world.consumer(1, 1, Shared);
    world.publish_many(10);
    world.flow(1, 1, 100);
    let text = expect(&world, 9, "consumer-blocked");
    assert!(text.contains("has not acknowledged 4 messages"), "{text}");
    let mut world = World::with(|settings| settings.unacked_per_subscription_max = 4);
    world.consumer(1, 1, Shared);
    world.publish_many(10);
    world.flow(1, 1, 100);
    expect(&world, 9, "too-many-unacked");
}

#[test]
fn a_connection_that_is_not_read() {
    let mut world = World::new();
    world.prompt_writers = false;
    world.consumer(1, 1, Exclusive);
    world.flow(1, 1, 1000);
    world.producer(9, 1, None);
    for sequence_id in 0..4 {
        let large = super::world::sized_entry(sequence_id, 1, 3_000_000);
        world.publish_entry(9, 1, sequence_id, large);
    }
    let text = expect(&world, 3, "slow-connection");
    assert!(text.contains("does not read"), "{text}");
}

#[test]
fn a_connection_without_room_for_the_next_of_its_keys() {
    let mut world = World::with(|settings| settings.unwritten_bytes_max = 1000);
    world.prompt_writers = false;
    world.consumer(1, 1, KeyShared);
    world.flow(1, 1, 1000);
    world.producer(9, 1, None);
    for sequence_id in 0..3 {
        let large = super::world::sized_entry(sequence_id, 1, 600);
        world.publish_entry(9, 1, sequence_id, large);
    }
    assert_eq!(world.got_entries(1), [0]);
    assert!(expect(&world, 1, "slow-connection").contains("by its key"));
    expect(&world, 2, "behind");
}

#[test]
fn a_time_that_has_not_come() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    world.producer(9, 1, None);
    world.publish_entry(9, 1, 0, later_entry(0, 600_000));
    assert!(expect(&world, 0, "delayed").contains("in 10 min"));
}

#[test]
fn a_time_that_has_come_and_was_not_noticed_yet() {
    let mut world = World::new();
    // Half a millisecond that the wall clock does not show.
    world.now = Moment(500_000);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    world.producer(900, 1, None);
    world.publish_entry(900, 1, 0, later_entry(0, 5_000));
    world.now = Moment(5_000_100_000);
    assert!(world.wake_at > Some(world.now));
    expect(&world, 0, "delayed");
}

/// It does not wait, whatever is delayed for others.
#[test]
fn a_subscription_that_has_its_topic_to_itself_is_not_stalled_by_what_is_delayed() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    let mut alone = subscribe(1, Exclusive);
    alone.subscription = "alone".to_owned();
    world.subscribe(2, alone);
    world.flow(1, 1, 10);
    world.flow(2, 1, 10);
    world.producer(900, 1, None);
    world.publish_entry(900, 1, 0, later_entry(0, 5_000));
    assert_eq!(world.got_entries(2), [0]);
    assert_eq!(world.topic.find_stalled(), None);
}

#[test]
fn a_rate_that_is_used_up() {
    let mut world = World::with(|settings| {
        settings.dispatch_rate = Rate {
            messages: 1,
            bytes: 0,
            period: Duration::from_secs(60),
        };
    });
    world.consumer(1, 1, Exclusive);
    world.flow(1, 1, 10);
    world.publish_many(5);
    expect(&world, 4, "rate-limited");
}

#[test]
fn a_chunk_whose_consumer_wants_nothing() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.consumer(2, 1, Shared);
    world.flow(1, 1, 1);
    world.producer(9, 1, None);
    for chunk in 0..3 {
        world.publish_entry(9, 1, 0, chunk_entry("u", chunk, 3));
    }
    world.flow(2, 1, 10);
    assert!(expect(&world, 1, "no-permits").contains("it has the other chunks"));
}

#[test]
fn a_chunk_too_large_for_now_and_one_behind_it() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    world.producer(9, 1, None);
    world.prompt_writers = false;
    for (chunk, bytes) in [(0, 10), (1, UNWRITTEN_BYTES_MAX as usize), (2, 10)] {
        world.publish_entry(9, 1, 0, sized_chunk_entry("u", chunk, 3, bytes));
    }
    assert!(expect(&world, 1, "slow-connection").contains("it has the other chunks"));
    assert!(expect(&world, 2, "behind").contains("1:1"));
}

#[test]
fn an_answer_of_the_log_that_is_missing() {
    let mut world = with_ten(Exclusive);
    world.prompt_log = false;
    world.flow(1, 1, 100);
    expect(&world, 0, "reading");
    world.log.reads_to_fail = 1;
    world.answer(0);
    expect(&world, 0, "unreadable");
}

/// One entry cannot be had yet, and the log is delivered in order.
#[test]
fn others_that_come_first() {
    let mut world = with_ten(Exclusive);
    world.flow(1, 1, 100);
    world.ack(1, 1, &[at(0), at(2)]);
    world.prompt_log = false;
    world.redeliver(1, 1, &[], None);
    expect(&world, 1, "reading");
    expect(&world, 2, "acknowledged");
    let text = expect(&world, 7, "behind");
    assert!(text.contains("6 entries come first, from 1:1 on"), "{text}");
}

#[test]
fn a_transaction_that_is_open() {
    let mut world = with_ten(Exclusive);
    world.topic.max_read_position = at(1);
    world.flow(1, 1, 100);
    expect(&world, 1, "delivered");
    assert!(expect(&world, 2, "transaction").contains("stops after 1:1"));
}

#[test]
fn an_entry_that_is_gone_or_damaged() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut world = World::new();
        world.log.entries_per_ledger = 3;
        world.log.damaged = [Position::new(2, 1)].into();
        world.consumer(1, 1, kind);
        world.publish_many(6);
        world.flow(1, 1, 100);
        world.ack(1, 1, &(0..3).map(at).collect::<Vec<_>>());
        let first = Position::new(2, 0);
        world.log.entries.retain(|position, _| *position >= first);
        world.reply(LogReply::Trimmed { first });
        assert!(expect(&world, 1, "trimmed").contains("the first one is 2:0"));
        let (reason, text) = why(&world, Some(Position::new(2, 1)));
        assert_eq!(reason, "damaged", "{text}");
        assert!(text.contains("tried again when a consumer subscribes"));
    }
}

/// A batch of three for each of so many keys.
fn publish_keys(world: &mut World, keys: u64) {
    for key in 0..keys {
        let body = keyed_entry(key, 3, &key.to_string());
        world.publish_entry(900, 1, key, body);
    }
}

/// The reasons of some entries, each once.
fn reasons(world: &World, entries: std::ops::Range<i64>) -> BTreeMap<String, String> {
    entries.map(|entry| why(world, Some(at(entry)))).collect()
}

#[test]
fn a_key_that_is_still_somebody_elses() {
    let mut world = World::new();
    world.publish_many(0);
    world.consumer(1, 1, KeyShared);
    world.flow(1, 1, 1000);
    publish_keys(&mut world, 20);
    world.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1])));
    world.consumer(2, 2, KeyShared);
    world.flow(2, 2, 1000);
    publish_keys(&mut world, 20);
    let found = reasons(&world, 21..40);
    let all: Vec<&str> = found.keys().map(String::as_str).collect();
    assert_eq!(all, ["delivered", "key-draining"]);
    let text = &found["key-draining"];
    assert!(
        text.contains("'c1' has not acknowledged 3 messages"),
        "{text}"
    );
}

#[test]
fn a_key_that_nobody_wants() {
    for kind in [KeyShared, Exclusive] {
        let mut world = World::new();
        world.publish_many(0);
        let mut add = subscribe(1, kind);
        add.keys.is_sticky = true;
        add.keys.slots = vec![(0, 30_000)];
        world.subscribe(1, add);
        world.flow(1, 1, 1000);
        publish_keys(&mut world, 20);
        let found = reasons(&world, 0..20);
        assert!(found.contains_key("nobodys-key"), "{kind:?}: {found:?}");
        assert!(found["nobodys-key"].contains("no consumer wants"));
        if kind == Exclusive {
            assert!(found["nobodys-key"].contains("has it, or did not ask"));
        }
    }
}

#[test]
fn a_handover_between_failover_consumers() {
    let mut world = World::named("persistent://public/default/t-partition-0", |_| {});
    let named = |name: &str| hulse_events::AddConsumer {
        name: name.to_owned(),
        ..subscribe(1, Failover)
    };
    world.subscribe(1, named("b"));
    world.publish_many(3);
    world.flow(1, 1, 100);
    expect(&world, 2, "delivered");
    world.subscribe(2, named("a"));
    world.flow(2, 1, 100);
    world.advance(400);
    let text = expect(&world, 2, "handover");
    assert!(
        text.contains("'a' became the active one and waits 600 ms"),
        "{text}"
    );
    world.advance(600);
    assert!(expect(&world, 2, "delivered").contains("'a' has it"));
}
