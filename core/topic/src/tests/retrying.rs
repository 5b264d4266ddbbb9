//! A subscription's own policy for messages that are given back: they rest, and go to the dead-letter topic in the end.

use super::world::{
    World, at, bits, chunk_entry, code, entry, keyed_entry, later_entry, subscribe, text,
};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    AckKind, AddConsumer, RefusalCode, SeekTarget, SessionLetter, SubscriptionType, TopicLetter,
    TopicTask,
};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];
const DELIVERIES: (&str, &str) = ("hulse.dead-letter.max-deliveries", "2");
const BACKOFF: (&str, &str) = ("hulse.redelivery.backoff-ms", "100");

fn properties(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

fn retrying(kind: SubscriptionType, pairs: &[(&str, &str)]) -> AddConsumer {
    AddConsumer {
        properties: properties(pairs),
        ..subscribe(1, kind)
    }
}

/// A topic with some entries, and a consumer that has them all.
fn with_taken(entries: u64, pairs: &[(&str, &str)]) -> World {
    let mut world = World::new();
    world.subscribe(1, retrying(Shared, pairs));
    world.flow(1, 1, 1000);
    world.publish_many_more(entries);
    world.heard();
    world
}

fn why(world: &World, entry: i64) -> (String, String) {
    let found = world
        .topic
        .why("sub", Some(at(entry)), world.now())
        .unwrap();
    (found.reason, found.text)
}

fn backlog(world: &World) -> u64 {
    world.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn a_message_that_was_delivered_often_enough_is_moved_and_then_acknowledged() {
    let mut world = with_taken(3, &[DELIVERIES]);
    world.redeliver(1, 1, &[at(1)], None);
    assert_eq!(world.got_entries(1), [1], "the second delivery");
    assert!(world.forwards.is_empty());
    world.redeliver(1, 1, &[at(1)], None);
    assert_eq!(world.got_entries(1), NOTHING);
    let forward = &world.forwards[0];
    assert_eq!(
        forward.target.as_str(),
        "persistent://public/default/t-sub-DLQ"
    );
    assert_eq!(forward.entry.position, at(1));
    assert_eq!(forward.entry.body, world.log.entries[&at(1)]);
    assert_eq!(why(&world, 1).0, "dead-letter");
    assert_eq!(backlog(&world), 3, "not before it has arrived");
    world.arrived(Ok(()));
    assert_eq!(why(&world, 1).0, "acknowledged");
    assert_eq!(backlog(&world), 2);
    assert_eq!(world.topic.stats().subscriptions[0].dead_letters, 1);
}

#[test]
fn a_consumer_that_leaves_costs_its_messages_no_delivery() {
    let mut world = with_taken(1, &[DELIVERIES]);
    for session in 2..6 {
        world.subscribe(session, subscribe(1, Shared));
        world.flow(session, 1, 10);
        world.leave(session - 1, 1);
        assert_eq!(world.got_entries(session), [0]);
    }
    assert!(world.forwards.is_empty());
}

/// A message that ends whoever gets it would otherwise come for ever.
#[test]
fn what_was_with_a_lost_consumer_counts_where_that_is_asked_for() {
    let lost = ("hulse.dead-letter.count-lost-connections", "true");
    for kind in [Shared, KeyShared] {
        let mut world = World::new();
        world.publish_many(1);
        for (session, delivered) in [(1, true), (2, true), (3, false)] {
            world.subscribe(session, retrying(kind, &[DELIVERIES, lost]));
            world.flow(session, 1, 1000);
            assert_eq!(
                !world.got(session).is_empty(),
                delivered,
                "{kind:?} {session}"
            );
            world.tell(session, TopicLetter::SessionGone);
        }
        assert_eq!(world.forwards.len(), 1);
        world.arrived(Ok(()));
        assert_eq!(backlog(&world), 0);
    }
}

/// Whoever starts the consumer again waits longer each time.
#[test]
fn such_a_count_is_not_forgotten_while_nobody_is_here() {
    let lost = ("hulse.dead-letter.count-lost-connections", "true");
    let mut world = World::with(|settings| {
        settings.idle_before_sleep_after_writing = std::time::Duration::from_secs(4 * 3600);
    });
    world.subscribe(1, retrying(Shared, &[DELIVERIES, lost]));
    world.publish_many(1);
    world.crash();
    for session in 1..4 {
        world.subscribe(session, retrying(Shared, &[DELIVERIES, lost]));
        world.flow(session, 1, 1000);
        world.tell(session, TopicLetter::SessionGone);
        world.advance(300_000);
    }
    assert_eq!((world.asleep, world.forwards.len()), (0, 1));
}

#[test]
fn of_a_batch_only_what_is_left_is_moved() {
    let mut world = with_taken(0, &[DELIVERIES]);
    world.publish_entry(900, 1, 9, entry(9, 4));
    world.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(&[2])));
    world.redeliver(1, 1, &[at(0)], None);
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.arrived(Ok(())).remaining, Some(bits(&[2])));
    assert_eq!(backlog(&world), 0);
}

#[test]
fn who_was_given_back_rests_longer_each_time_and_holds_up_nobody() {
    let mut world = with_taken(2, &[BACKOFF]);
    for rest in [100, 200, 400] {
        world.redeliver(1, 1, &[at(0)], None);
        let (reason, text) = why(&world, 0);
        assert_eq!(reason, "resting");
        assert!(text.contains(&format!("in {rest} ms")), "{text}");
        world.publish(900, 1, 100 + rest);
        assert_eq!(world.got(1).len(), 1, "the new one is not held up");
        world.advance(rest - 1);
        assert_eq!(world.got_entries(1), NOTHING, "not before {rest} ms");
        world.advance(1);
        assert_eq!(world.got_entries(1), [0]);
    }
    world.redeliver(1, 1, &[at(0)], None);
    world.ack(1, 1, &[at(0)]);
    world.advance(100_000);
    assert_eq!(
        world.got_entries(1),
        NOTHING,
        "acknowledged while it rested"
    );
}

#[test]
fn a_key_waits_for_its_message_that_rests_and_no_other_key_does() {
    let mut world = World::new();
    world.subscribe(1, retrying(KeyShared, &[BACKOFF]));
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    world.publish_entry(900, 1, 0, keyed_entry(0, 1, "a"));
    world.redeliver(1, 1, &[at(0)], None);
    world.heard();
    for (sequence_id, key) in (1..).zip(["a", "b", "a", "b"]) {
        world.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, key));
    }
    assert_eq!(world.got_entries(1), [2, 4], "the other key");
    assert_eq!(why(&world, 3).0, "resting");
    world.advance(100);
    assert_eq!(world.got_entries(1), [0, 1, 3], "in their order");
    assert_eq!(world.topic.find_stalled(), None);
}

#[test]
fn what_cannot_be_moved_stays_and_is_tried_again() {
    let mut world = with_taken(2, &[("hulse.dead-letter.max-deliveries", "1")]);
    world.redeliver(1, 1, &[], None);
    assert_eq!(world.forwards.len(), 2);
    world.arrived(Err("there: no"));
    world.arrived(Err("there: no"));
    let (reason, text) = why(&world, 0);
    assert_eq!(reason, "dead-letter-refused");
    assert!(
        text.contains("there: no") && text.contains("in 1 s"),
        "{text}"
    );
    assert_eq!(world.reports.len(), 1, "said once: {:?}", world.reports);
    assert!(world.reports[0].contains("cannot be moved"));
    // However many fail at once, that is one attempt: both are tried after a second.
    world.advance(999);
    assert!(world.forwards.is_empty());
    world.advance(1);
    assert_eq!(world.forwards.len(), 2);
    world.arrived(Err("there: no"));
    world.arrived(Err("there: no"));
    world.advance(1999);
    assert!(world.forwards.is_empty(), "then after two");
    world.advance(1);
    assert_eq!(world.forwards.len(), 2);
    assert_eq!(
        world.got_entries(1),
        NOTHING,
        "it was delivered often enough"
    );
    world.arrived(Ok(()));
    world.arrived(Ok(()));
    assert_eq!(backlog(&world), 0);
}

#[test]
fn a_courier_with_full_hands_is_asked_again_soon_and_nobody_is_blamed() {
    let mut world = with_taken(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    for _ in 0..20 {
        world.redeliver(1, 1, &[at(0)], None);
        world.courier_is_busy();
        world.advance(50);
    }
    assert_eq!(world.forwards.len(), 1);
    assert!(world.reports.is_empty(), "{:?}", world.reports);
    world.arrived(Ok(()));
    assert_eq!(backlog(&world), 0);
}

#[test]
fn a_crash_before_the_acknowledgement_loses_nothing() {
    let mut world = with_taken(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.forwards.len(), 1);
    world.crash();
    world.subscribe(1, subscribe(1, Shared));
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0]);
    world.redeliver(1, 1, &[at(0)], None);
    world.arrived(Ok(()));
    world.advance(1000);
    world.crash();
    world.subscribe(1, subscribe(1, Shared));
    world.flow(1, 1, 10);
    assert_eq!(
        world.got_entries(1),
        NOTHING,
        "its acknowledgement is on disk"
    );
}

#[test]
fn after_a_seek_nothing_is_acknowledged_that_was_on_its_way() {
    let mut world = with_taken(1, &[("hulse.dead-letter.max-deliveries", "1")]);
    world.redeliver(1, 1, &[at(0)], None);
    world.seek(1, SeekTarget::Id(Position::EARLIEST, None));
    world.arrived(Ok(()));
    assert_eq!(backlog(&world), 1);
    world.subscribe(1, subscribe(1, Shared));
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn whoever_comes_next_gets_what_could_not_be_moved() {
    for kind in [Shared, KeyShared, Exclusive] {
        let mut world = with_taken(2, &[("hulse.dead-letter.max-deliveries", "1")]);
        world.redeliver(1, 1, &[at(0)], None);
        world.leave(1, 1);
        world.subscribe(2, subscribe(1, kind));
        world.flow(2, 1, 10);
        let is_alone = kind == Exclusive;
        let expected = if is_alone { vec![0, 1] } else { vec![1] };
        assert_eq!(world.got_entries(2), expected, "{kind:?}");
        world.arrived(Err("no"));
        world.advance(1000);
        // Shared consumers have had it often enough.
        assert_eq!(world.forwards.len(), usize::from(!is_alone), "{kind:?}");
    }
}

#[test]
fn a_message_that_came_by_its_time_comes_again_too() {
    let mut world = World::new();
    world.subscribe(
        1,
        retrying(Shared, &[("hulse.dead-letter.max-deliveries", "1")]),
    );
    world.flow(1, 1, 10);
    world.producer(900, 1, None);
    world.publish_entry(900, 1, 0, later_entry(0, 5000));
    world.advance(6000);
    assert_eq!(world.got_entries(1), [0]);
    world.redeliver(1, 1, &[at(0)], None);
    for _ in 0..3 {
        world.arrived(Err("no"));
        world.advance(10_000);
        assert_eq!(world.forwards.len(), 1, "tried again");
    }
    // Delivery begins anew while it is on its way, and its turn has not come again when that fails.
    world.leave(1, 1);
    world.arrived(Err("no"));
    world.subscribe(2, subscribe(1, Shared));
    world.flow(2, 1, 10);
    world.advance(1000);
    assert_eq!(world.forwards.len(), 1);
}

#[test]
fn only_so_many_are_on_their_way_at_a_time() {
    let mut world = with_taken(150, &[("hulse.dead-letter.max-deliveries", "1")]);
    world.redeliver(1, 1, &[], None);
    assert_eq!(world.forwards.len(), 64);
    let mut moved = 0;
    while !world.forwards.is_empty() {
        world.arrived(Ok(()));
        moved += 1;
        if world.forwards.is_empty() {
            world.advance(100);
        }
    }
    assert_eq!((moved, backlog(&world)), (150, 0));
}

#[test]
fn nothing_new_is_read_while_too_many_rest() {
    let mut world = World::with(|settings| {
        settings.resting_max = 10;
    });
    world.subscribe(
        1,
        retrying(Shared, &[("hulse.redelivery.backoff-ms", "60000")]),
    );
    world.flow(1, 1, 100);
    world.producer(900, 1, None);
    for sequence_id in 0..15 {
        world.publish(900, 1, sequence_id);
        if sequence_id == 9 {
            world.redeliver(1, 1, &[], None);
            world.heard();
        }
    }
    assert_eq!(world.got_entries(1), NOTHING);
    assert_eq!(why(&world, 12).0, "too-many-wait");
    assert_eq!(world.topic.find_stalled(), None);
    world.advance(60_000);
    assert_eq!(world.got_entries(1).len(), 15);
}

fn set_properties(world: &mut World, pairs: &[(&str, &str)]) -> SessionLetter {
    let task = TopicTask::SetProperties {
        subscription: "sub".to_owned(),
        properties: properties(pairs),
    };
    let task = Box::new(task);
    let request_id = 1;
    world.tell(8, TopicLetter::DoTask { request_id, task });
    world.heard_by(8).remove(0)
}

#[test]
fn who_gives_a_policy_to_consumers_without_use_for_it_hears_so() {
    let mut world = World::new();
    for session in 1..3 {
        world.subscribe(session, retrying(Failover, &[DELIVERIES]));
    }
    assert_eq!(world.reports.len(), 1, "once: {:?}", world.reports);
    assert!(world.reports[0].contains("do nothing while its consumers are Failover"));
    set_properties(&mut world, &[]);
    assert_eq!(world.reports.len(), 1);
    set_properties(&mut world, &[BACKOFF]);
    assert_eq!(world.reports.len(), 2, "another one");
    let task = Box::new(TopicTask::Explain {
        subscription: Some("sub".to_owned()),
        message: None,
    });
    let request_id = 5;
    world.tell(8, TopicLetter::DoTask { request_id, task });
    let heard = format!("{:?}", world.heard_by(8));
    assert!(heard.contains("policy-idle"), "{heard}");
    // The same policy acts as soon as others consume.
    (1..3).for_each(|session| world.leave(session, 1));
    world.consumer(3, 1, Shared);
    assert_eq!(world.reports.len(), 2);
}

#[test]
fn a_policy_can_be_given_and_taken_back_later() {
    let mut world = with_taken(1, &[]);
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.got_entries(1), [0]);
    let refused = set_properties(&mut world, &[("hulse.redelivery.backoff-ms", "soon")]);
    assert_eq!(code(&refused), Some(RefusalCode::NotAllowedError));
    assert!(text(&refused).contains("not 'soon'"), "{refused:?}");
    set_properties(&mut world, &[("hulse.redelivery.backoff-ms", "60000")]);
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.got_entries(1), NOTHING);
    set_properties(&mut world, &[]);
    assert_eq!(world.got_entries(1), [0]);
    set_properties(&mut world, &[DELIVERIES]);
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.forwards.len(), 1, "earlier deliveries count");
}

#[test]
fn a_mistake_is_told_to_who_subscribes() {
    let mut world = World::new();
    world.subscribe(
        1,
        retrying(Shared, &[("hulse.dead-letter.max-deliveries", "0")]),
    );
    let heard = world.heard_by(1);
    assert!(
        matches!(heard[0], SessionLetter::SubscribeRefused { .. }),
        "{heard:?}"
    );
    assert!(text(&heard[0]).contains("from 1 to"), "{heard:?}");
}

const ONE_DELIVERY: (&str, &str) = ("hulse.dead-letter.max-deliveries", "1");

fn publish_chunks(world: &mut World, ids: std::ops::Range<i32>) {
    for id in ids {
        world.publish_entry(900, 1, id as u64, chunk_entry("big", id, 3));
    }
}

/// A consumer, and who publishes.
fn with_chunks(kind: SubscriptionType, pairs: &[(&str, &str)]) -> World {
    let mut world = World::new();
    world.subscribe(1, retrying(kind, pairs));
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    world
}

/// Clients name the last chunk and mean the message.
#[test]
fn all_chunks_of_a_message_come_again() {
    for kind in [Shared, KeyShared] {
        let mut world = with_chunks(kind, &[]);
        publish_chunks(&mut world, 0..3);
        assert_eq!(world.got_entries(1), [0, 1, 2]);
        world.redeliver(1, 1, &[at(2)], None);
        assert_eq!(world.got_entries(1), [0, 1, 2], "{kind:?}");
        world.ack(1, 1, &[at(0), at(1), at(2)]);
        assert_eq!(world.topic.left_over(), None);
    }
}

#[test]
fn the_chunks_of_a_message_are_given_up_together_and_acknowledged_together() {
    for kind in [Shared, KeyShared] {
        let mut world = with_chunks(kind, &[ONE_DELIVERY]);
        publish_chunks(&mut world, 0..3);
        world.heard();
        world.redeliver(1, 1, &[at(2)], None);
        assert_eq!(world.got_entries(1), NOTHING);
        let moved = world.forwards.iter().map(|one| one.entry.position.entry);
        assert_eq!(moved.collect::<Vec<_>>(), [0, 1, 2], "{kind:?}");
        for _ in 0..2 {
            world.arrived(Ok(()));
            assert_eq!(backlog(&world), 3, "one chunk alone would be worth nothing");
            assert_eq!(why(&world, 0).0, "dead-letter");
        }
        world.arrived(Ok(()));
        assert_eq!(backlog(&world), 0);
        assert_eq!(world.topic.left_over(), None);
    }
}

/// What a client makes of these chunks: one that does not follow the one before ends the message.
fn messages_in(chunks: &[Position], size: i64) -> usize {
    let (mut next, mut whole) = (0, 0);
    for chunk in chunks {
        next = match chunk.entry {
            0 => 1,
            entry if entry == next => next + 1,
            _ => 0,
        };
        whole += usize::from(next == size);
    }
    whole
}

#[test]
fn chunks_can_be_put_together_in_the_dead_letter_topic_though_some_were_refused() {
    for kind in [Shared, KeyShared] {
        for (busy_at, refused_at) in [(0, 1), (1, 5), (2, 3), (9, 9)] {
            let mut world = with_chunks(kind, &[ONE_DELIVERY]);
            publish_chunks(&mut world, 0..3);
            world.redeliver(1, 1, &[at(2)], None);
            let mut there = Vec::new();
            for answer in 0.. {
                if backlog(&world) == 0 {
                    break;
                }
                assert!(answer < 40, "{there:?}");
                if world.forwards.is_empty() {
                    world.advance(1000);
                } else if answer == busy_at {
                    world.courier_is_busy();
                } else if answer == refused_at {
                    world.arrived(Err("not now"));
                } else {
                    there.push(world.arrived(Ok(())).entry.position);
                }
            }
            assert_eq!(messages_in(&there, 3), 1, "{kind:?}: {there:?}");
            assert!(
                there.len() <= 6,
                "once more, not again and again: {there:?}"
            );
            while !world.forwards.is_empty() {
                world.arrived(Ok(()));
            }
            assert_eq!(world.topic.left_over(), None);
        }
    }
}

/// A client that runs, gives back, and ends.
#[test]
fn a_message_is_moved_as_a_whole_though_its_consumer_leaves_at_once() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..3);
    world.redeliver(1, 1, &[at(2)], None);
    world.leave(1, 1);
    (0..3).for_each(|_| drop(world.arrived(Ok(()))));
    assert_eq!(backlog(&world), 0);
}

/// A producer that comes again counts from 0 again, and its messages have the same names.
#[test]
fn messages_of_the_same_name_are_given_back_one_by_one() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..3);
    publish_chunks(&mut world, 0..2);
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4]);
    // The second one is not whole.
    world.redeliver(1, 1, &[at(4)], None);
    assert_eq!(world.got_entries(1), [3, 4]);
    publish_chunks(&mut world, 2..3);
    world.redeliver(1, 1, &[at(5)], None);
    (3..6).for_each(|chunk| assert_eq!(world.arrived(Ok(())).entry.position, at(chunk)));
    assert_eq!(backlog(&world), 3);
}

/// What was counted of its first chunks says nothing of the message: nobody has seen it whole.
#[test]
fn a_half_seen_message_is_not_torn_when_everybody_leaves() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..2);
    world.redeliver(1, 1, &[at(1)], None);
    world.leave(1, 1);
    publish_chunks(&mut world, 2..3);
    world.subscribe(2, subscribe(1, Shared));
    world.flow(2, 1, 10);
    assert_eq!(world.got_entries(2), [0, 1, 2]);
    assert!(world.forwards.is_empty());
}

/// Its first chunk is in the dead-letter topic, and there are no dead letters any more.
#[test]
fn a_half_moved_message_is_not_torn_when_the_policy_changes() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..3);
    world.heard();
    world.redeliver(1, 1, &[at(2)], None);
    // One is refused, so they go one after the other.
    world.arrived(Err("no"));
    (0..2).for_each(|_| drop(world.arrived(Ok(()))));
    world.advance(1000);
    world.arrived(Ok(()));
    assert_eq!(world.forwards.len(), 1);
    set_properties(&mut world, &[]);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
    world.arrived(Ok(()));
    world.ack(1, 1, &[at(0), at(1), at(2)]);
    assert_eq!(world.topic.left_over(), None);
}

/// The first two chunks were given back once more than the last one.
#[test]
fn the_chunks_of_a_message_rest_equally_long() {
    let mut world = with_chunks(Shared, &[BACKOFF]);
    publish_chunks(&mut world, 0..2);
    world.redeliver(1, 1, &[at(1)], None);
    world.advance(100);
    publish_chunks(&mut world, 2..3);
    assert_eq!(world.got_entries(1), [0, 1, 0, 1, 2]);
    world.redeliver(1, 1, &[at(2)], None);
    world.advance(199);
    assert_eq!(world.got_entries(1), NOTHING);
    world.advance(1);
    assert_eq!(world.got_entries(1), [0, 1, 2]);
}

/// Whoever gets the last one first drops it.
#[test]
fn a_chunk_does_not_overtake_those_that_rest() {
    let mut world = with_chunks(Shared, &[BACKOFF]);
    world.subscribe(2, subscribe(1, Shared));
    publish_chunks(&mut world, 0..2);
    assert_eq!(world.got_entries(1), [0, 1]);
    world.redeliver(1, 1, &[], None);
    world.leave(1, 1);
    world.flow(2, 1, 10);
    publish_chunks(&mut world, 2..3);
    world.publish(900, 1, 9);
    assert_eq!(world.got_entries(2), [3], "no other message waits");
    world.advance(100);
    assert_eq!(world.got_entries(2), [0, 1, 2]);
}

#[test]
fn a_key_waits_no_longer_for_its_message_once_that_is_acknowledged() {
    let resting = || {
        let mut world = World::new();
        world.subscribe(1, retrying(KeyShared, &[BACKOFF]));
        world.flow(1, 1, 1000);
        world.producer(900, 1, None);
        for sequence_id in 0..4 {
            world.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
            if sequence_id == 1 {
                world.redeliver(1, 1, &[], None);
            }
        }
        assert_eq!(world.got_entries(1), [0, 1]);
        world
    };
    let mut world = resting();
    world.ack(1, 1, &[at(1)]);
    assert_eq!(world.got_entries(1), NOTHING, "the first one rests still");
    world.ack(1, 1, &[at(0)]);
    // There may be very many: they go on with the next turns.
    world.advance(0);
    assert_eq!(world.got_entries(1), [2, 3]);

    let mut world = resting();
    let task = Box::new(TopicTask::Skip {
        subscription: "sub".to_owned(),
        entries: Some(2),
    });
    let request_id = 7;
    world.tell(9, TopicLetter::DoTask { request_id, task });
    world.advance(0);
    assert_eq!(world.got_entries(1), [2, 3]);
}

/// The last chunk is acknowledged on its way: nobody else says that the others need not wait for it.
#[test]
fn chunks_that_have_arrived_do_not_wait_for_one_that_is_acknowledged() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..3);
    world.redeliver(1, 1, &[at(2)], None);
    (0..2).for_each(|_| drop(world.arrived(Ok(()))));
    assert_eq!(backlog(&world), 3);
    world.ack(1, 1, &[at(2)]);
    assert_eq!(backlog(&world), 0);
    world.arrived(Ok(()));
    assert_eq!(world.topic.left_over(), None);
}

/// One chunk of three has arrived, and the others need not any more: nothing may be kept of them.
#[test]
fn what_is_acknowledged_while_it_moves_leaves_nothing_behind() {
    let half_moved = || {
        let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
        publish_chunks(&mut world, 0..3);
        world.redeliver(1, 1, &[at(2)], None);
        world.arrived(Ok(()));
        world
    };
    let mut world = half_moved();
    let task = Box::new(TopicTask::Skip {
        subscription: "sub".to_owned(),
        entries: None,
    });
    let request_id = 7;
    world.tell(9, TopicLetter::DoTask { request_id, task });
    (0..2).for_each(|_| drop(world.arrived(Ok(()))));
    assert_eq!(world.topic.left_over(), None);

    let mut world = half_moved();
    world.leave(1, 1);
    world.consumer(2, 1, Exclusive);
    world.flow(2, 1, 10);
    world.ack_with(2, 1, None, AckKind::Cumulative, at(2), None);
    (0..2).for_each(|_| drop(world.arrived(Ok(()))));
    assert_eq!(world.topic.left_over(), None);
}

/// Whoever wants everything again names a part of what comes.
#[test]
fn a_message_that_nobody_has_seen_whole_is_not_given_up() {
    let mut world = with_chunks(Shared, &[ONE_DELIVERY]);
    publish_chunks(&mut world, 0..2);
    world.heard();
    world.redeliver(1, 1, &[], None);
    assert_eq!(world.got_entries(1), [0, 1]);
    publish_chunks(&mut world, 2..3);
    assert_eq!(world.got_entries(1), [2]);
    world.redeliver(1, 1, &[], None);
    assert_eq!(world.forwards.len(), 3);
}

#[test]
fn what_rests_is_not_called_deliverable() {
    let mut world = with_taken(3, &[BACKOFF]);
    world.redeliver(1, 1, &[at(1), at(2)], None);
    let lag = world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.deliverable, lag.resting, lag.in_flight), (0, 2, 1));
}

/// A consumer whose refused messages rest for a minute. Nothing new is read while so many do.
fn with_keys_that_rest(resting_max: usize) -> World {
    let mut world = World::with(|settings| settings.resting_max = resting_max);
    let rests = ("hulse.redelivery.backoff-ms", "60000");
    world.subscribe(1, retrying(KeyShared, &[rests]));
    world.flow(1, 1, 1000);
    world.producer(900, 1, None);
    world
}

/// A message that rests for minutes, and a key that goes on being written to: what waits for it is packed, and is no reason to
/// read nothing for the others.
#[test]
fn a_key_that_waits_long_for_its_message_holds_up_no_other_key() {
    let mut world = with_keys_that_rest(10);
    world.publish_entry(900, 1, 0, keyed_entry(0, 1, "a"));
    world.redeliver(1, 1, &[at(0)], None);
    world.heard();
    for sequence_id in 1..=15 {
        world.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
    }
    world.publish_entry(900, 1, 16, keyed_entry(16, 1, "b"));
    assert_eq!(world.got_entries(1), [16], "the other key");
    assert_eq!(why(&world, 15).0, "resting");
    let lag = &world.topic.stats().subscriptions[0].lag;
    assert_eq!((lag.resting, lag.deliverable), (16, 0));
    // One of them is acknowledged by somebody who knew of it.
    world.ack(1, 1, &[at(7)]);
    assert_eq!(world.topic.find_stalled(), None);
    world.advance(60_000);
    let rest = (0..16).filter(|entry| *entry != 7);
    assert_eq!(world.got_entries(1), rest.collect::<Vec<i64>>(), "in order");
    assert_eq!(world.topic.stats().subscriptions[0].retried_entries, 0);
    assert_eq!(world.topic.find_stalled(), None);
}

/// What was packed, went on and is held back again is packed again, before the others.
#[test]
fn a_key_whose_messages_are_all_refused_holds_up_no_other_key() {
    let mut world = with_keys_that_rest(12);
    for sequence_id in 0..20 {
        world.publish_entry(900, 1, sequence_id, keyed_entry(sequence_id, 1, "a"));
        if sequence_id == 5 {
            world.redeliver(1, 1, &[at(2)], None);
        }
    }
    assert_eq!(world.got_entries(1), [0, 1, 2, 3, 4, 5]);
    // The others rest behind the second one now. They are let go a few at a time, and stopped by the first.
    world.advance(59_000);
    world.redeliver(1, 1, &[at(0)], None);
    world.advance(1_000);
    assert_eq!(world.got_entries(1), NOTHING);
    world.publish_entry(900, 1, 20, keyed_entry(20, 1, "b"));
    assert_eq!(world.got_entries(1), [20], "the other key");
    assert_eq!(world.topic.find_stalled(), None);
    world.advance(59_000);
    let rest = [0, 2].into_iter().chain(6..20);
    assert_eq!(world.got_entries(1), rest.collect::<Vec<i64>>(), "in order");
    assert_eq!(world.topic.stats().subscriptions[0].retried_entries, 0);
}
