//! Who has which slots, and who may take part.

use super::world::{World, code, keyed_entry, subscribe, text};
use crate::dispatch::keys::assignment::{Assignment, Span};
use hulse_events::SubscriptionType::{Exclusive, KeyShared};
use hulse_events::{AddConsumer, KeySharing, RefusalCode, TopicLetter};
use hulse_model::SessionId;

fn seat(number: u64) -> crate::turn::Seat {
    (SessionId(number), 1)
}

fn spans(assignment: &Assignment) -> Vec<(i32, i32, u64)> {
    let of = |span: Span| (span.first, span.last, span.seat.0.0);
    assignment.spans().into_iter().map(of).collect()
}

fn assignment(uses_ring: bool, ring_points: u32) -> Assignment {
    let mut settings = crate::TopicSettings::default();
    settings.keys.uses_ring = uses_ring;
    settings.keys.ring_points = ring_points;
    Assignment::new(false, &settings)
}

fn add(assignment: &mut Assignment, number: u64, name: &str) {
    assignment.add(seat(number), name, &KeySharing::default());
}

#[test]
fn who_is_alone_has_everything() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    assert_eq!(spans(&ring), [(1, 65_535, 1)]);
    let mut halves = assignment(false, 0);
    add(&mut halves, 1, "a");
    assert_eq!(spans(&halves), [(0, 65_536, 1)]);
}

#[test]
fn each_newcomer_gets_half_of_the_widest_range_and_leaves_it_to_a_neighbour() {
    let mut halves = assignment(false, 0);
    for number in 1..=3 {
        add(&mut halves, number, "a");
    }
    let all = [(0, 16_384, 3), (16_385, 32_768, 2), (32_769, 65_536, 1)];
    assert_eq!(spans(&halves), all);
    halves.remove(&[seat(3)].into());
    assert_eq!(spans(&halves), [(0, 32_768, 2), (32_769, 65_536, 1)]);
    halves.remove(&[seat(1)].into());
    assert_eq!(spans(&halves), [(0, 65_536, 2)]);
    halves.remove(&[seat(2)].into());
    assert_eq!(spans(&halves), []);
}

#[test]
fn many_who_leave_at_once_leave_what_they_would_one_by_one() {
    for uses_ring in [false, true] {
        let [mut at_once, mut by_turns] = [(); 2].map(|()| assignment(uses_ring, 10));
        for number in 1..=9 {
            add(&mut at_once, number, "a");
            add(&mut by_turns, number, "a");
        }
        let gone = [1, 2, 5, 9].map(seat);
        at_once.remove(&gone.into());
        (gone.iter()).for_each(|seat| by_turns.remove(&[*seat].into()));
        assert_eq!(spans(&at_once), spans(&by_turns));
    }
}

#[test]
fn a_point_that_two_consumers_have_belongs_to_who_came_first_and_then_to_the_other() {
    // So many points that some fall together.
    let (mut both, mut second) = (assignment(true, 3000), assignment(true, 3000));
    add(&mut both, 1, "a");
    add(&mut both, 2, "b");
    add(&mut second, 2, "b");
    assert_ne!(spans(&both), spans(&second));
    both.remove(&[seat(1)].into());
    assert_eq!(spans(&both), spans(&second));
}

#[test]
fn consumers_of_one_name_differ_and_who_comes_back_has_its_place_again() {
    let mut ring = assignment(true, 100);
    add(&mut ring, 1, "a");
    add(&mut ring, 2, "a");
    let before = spans(&ring);
    assert!(before.len() > 50, "both have slots: {before:?}");
    ring.remove(&[seat(2)].into());
    add(&mut ring, 2, "a");
    assert_eq!(spans(&ring), before);
}

fn sticky(number: u64, slots: &[(i32, i32)]) -> AddConsumer {
    let mut add = subscribe(1, KeyShared);
    add.name = format!("c{number}");
    add.address = format!("10.0.0.{number}");
    add.keys.is_sticky = true;
    add.keys.slots = slots.to_vec();
    add
}

/// The code and the text of the refusal that a session heard last.
fn refused(world: &mut World, session: u64) -> (RefusalCode, String) {
    let heard = world.heard_by(session);
    let last = heard.last().unwrap();
    (code(last).unwrap(), text(last).to_owned())
}

#[test]
fn slots_that_nobody_takes_wait() {
    let mut world = World::new();
    world.publish_many(0);
    world.subscribe(1, sticky(1, &[(0, 9), (20_000, 30_000)]));
    world.flow(1, 1, 100);
    // "a" is in slot 27058, "hello" in 64071.
    for key in ["hello", "a", "hello"] {
        world.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(world.got_entries(1), [1]);
    assert_eq!(world.topic.find_stalled(), None);
    world.subscribe(2, sticky(2, &[(30_001, 65_535)]));
    world.flow(2, 1, 100);
    assert_eq!(world.got_entries(2), [0, 2]);
}

#[test]
fn slots_have_to_make_sense() {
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
    let mut world = World::new();
    for (slots, expected) in cases {
        world.subscribe(1, sticky(1, slots));
        let refusal = (RefusalCode::ConsumerAssignError, expected.to_owned());
        assert_eq!(refused(&mut world, 1), refusal);
    }
}

#[test]
fn who_wants_slots_that_are_taken_is_refused_if_their_consumer_is_alive() {
    let mut world = World::new();
    world.subscribe(1, sticky(1, &[(0, 100)]));
    world.subscribe(2, sticky(2, &[(200, 300)]));
    world.heard();
    world.subscribe(3, sticky(3, &[(301, 400), (50, 60)]));
    let probes = world.heard();
    let [(1, hulse_events::SessionLetter::AreYouThere { token, .. })] = &probes[..] else {
        panic!("{probes:?}");
    };
    world.tell(1, TopicLetter::StillHere { token: *token });
    let text =
        "Range conflict with consumer Consumer{consumerId=1, consumerName=c1, address=10.0.0.1}";
    let refusal = (RefusalCode::ConsumerAssignError, text.to_owned());
    assert_eq!(refused(&mut world, 3), refusal);
    world.subscribe(3, sticky(3, &[(50, 60)]));
    world.tell(1, TopicLetter::SessionGone);
    assert_eq!(world.topic.stats().subscriptions[0].consumers.len(), 2);
}

#[test]
fn all_consumers_agree_on_how_keys_are_shared_out() {
    let mut world = World::new();
    world.consumer(1, 1, KeyShared);
    world.subscribe(2, sticky(2, &[(0, 1)]));
    let (code, text) = refused(&mut world, 2);
    assert_eq!(code, RefusalCode::ConsumerBusy);
    assert_eq!(
        text,
        "Subscription is of different type. Active subscription key_shared mode of 'AUTO_SPLIT' is different than \
         the connecting consumer's key_shared mode 'STICKY'."
    );
    let mut add = subscribe(1, KeyShared);
    add.keys.out_of_order = true;
    world.subscribe(2, add);
    let (code, text) = refused(&mut world, 2);
    assert_eq!(code, RefusalCode::ConsumerBusy);
    assert!(
        text.starts_with("Subscription is of different type. Active subscription does not allow")
    );
    // The next ones may do as they like.
    world.leave(1, 1);
    world.subscribe(2, sticky(2, &[(0, 1)]));
    let keys = world.topic.stats().subscriptions[0].keys.unwrap();
    assert!(keys.is_sticky);
}

#[test]
fn an_exclusive_consumer_may_want_some_slots_only() {
    let mut world = World::new();
    world.publish_many(0);
    let mut add = subscribe(1, Exclusive);
    add.keys.slots = vec![(27_058, 27_058)];
    world.subscribe(1, add);
    world.flow(1, 1, 100);
    for key in ["hello", "a", "hello"] {
        world.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(world.got_entries(1), [1]);
    assert_eq!(world.topic.stats().subscriptions[0].backlog_entries, 3);
}

#[test]
fn non_persistent_messages_go_to_whom_their_key_belongs_or_nowhere() {
    let mut world = World::named("non-persistent://public/default/t", |_| {});
    world.producer(900, 1, None);
    for number in 1..=2 {
        world.subscribe(
            number,
            sticky(number, &[(number as i32 * 20_000, 39_999 * number as i32)]),
        );
    }
    world.heard();
    world.flow(1, 1, 1);
    // "a" is in slot 27058, "hello" in 64071.
    for key in ["a", "a", "hello"] {
        world.publish_entry(900, 1, 0, keyed_entry(0, 1, key));
    }
    assert_eq!(world.got(1).len(), 1);
    assert_eq!(world.got(2).len(), 0);
    assert_eq!(world.topic.stats().subscriptions[0].messages_dropped, 2);
}

#[test]
fn an_operator_may_have_no_keys_shared() {
    let mut world = World::with(|settings| settings.keys.are_shared = false);
    world.consumer(1, 1, KeyShared);
    let text = "Key_Shared subscription is disabled by broker.".to_owned();
    assert_eq!(refused(&mut world, 1), (RefusalCode::NotAllowedError, text));
}
