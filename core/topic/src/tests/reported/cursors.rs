//! Positions of subscriptions that moved by themselves, or did not move.

use super::super::world::{World, at, entry, later_entry, subscribe};
use super::{backlog, consume, entries};
use hulse_events::AckKind::{Cumulative, Individual};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{SeekTarget, SessionLetter, TopicLetter, TopicTask};
use hulse_model::Position;

/// apache/pulsar#26304: a seek was answered with success and had no effect, because an ack came while it waited for a read.
#[test]
fn a_seek_holds_whatever_is_acknowledged_and_read_meanwhile() {
    let mut world = World::new();
    world.publish_many(8);
    for session in [1, 2] {
        let mut add = subscribe(1, Failover);
        add.priority_level = session as i32;
        world.subscribe(session, add);
    }
    world.flow(1, 1, 5);
    world.ack_with(1, 1, Some(3), Cumulative, at(2), None);
    world.heard();
    world.prompt_log = false;
    world.flow(1, 1, 10);
    assert_eq!(world.asked().len(), 1, "a read is under way");
    world.seek(1, SeekTarget::Id(at(1), None));
    // Its neighbour stays connected.
    world.ack_with(2, 1, Some(4), Cumulative, at(6), None);
    world.answer_all();
    let done = SessionLetter::SeekDone {
        request_id: 7,
        consumer_id: 1,
    };
    assert!(world.heard_by(1).contains(&done));
    world.prompt_log = true;
    world.flow(2, 1, 10);
    world.advance(1_000);
    assert_eq!(world.got_entries(2), Vec::from_iter(1..8));
    world.crash();
    world.consumer(3, 1, Failover);
    world.flow(3, 1, 10);
    assert_eq!(world.got_entries(3), Vec::from_iter(1..8));
}

/// The same with acks one by one, from the first moment of the seek to its last, and with a seek to a time, which is looked
/// for while consumers go on.
#[test]
fn a_seek_holds_whatever_is_acknowledged_one_by_one_meanwhile() {
    let targets = [SeekTarget::Id(at(1), None), SeekTarget::Time(20)];
    for kind in [Exclusive, Failover, Shared, KeyShared] {
        for target in targets.clone() {
            let mut world = World::new();
            world.publish_at(&[10, 20, 30, 40, 50, 60, 70, 80]);
            for session in 1..=if kind == Exclusive { 1 } else { 2 } {
                let mut add = subscribe(1, kind);
                add.priority_level = session;
                world.subscribe(session as u64, add);
            }
            world.flow(1, 1, 4);
            world.prompt_log = false;
            world.flow(1, 1, 10);
            world.ack_with(1, 1, Some(3), Individual, at(2), None);
            world.seek(1, target);
            while !is_sought(&world) {
                for (session, entry) in [(1, 3), (2, 5), (2, 0)] {
                    world.ack_with(session, 1, Some(4), Individual, at(entry), None);
                }
                assert!(!world.asked().is_empty(), "{kind:?}: nothing is under way");
                world.answer(0);
            }
            world.prompt_log = true;
            world.answer_all();
            for session in [3, 4] {
                world.leave(1, 1);
                world.leave(2, 1);
                world.consumer(session, 1, kind);
                world.flow(session, 1, 100);
                assert_eq!(world.got_entries(session), Vec::from_iter(1..8), "{kind:?}");
                world.crash();
            }
        }
    }
}

fn is_sought(world: &World) -> bool {
    let is_done = |letter: &SessionLetter| match letter {
        SessionLetter::SeekDone { .. } => true,
        SessionLetter::RequestRefused { refusal, .. } => panic!("{refusal:?}"),
        _ => false,
    };
    world.said.iter().any(|(_, letter)| is_done(letter))
}

/// apache/pulsar#18236: a subscription was made at the end of an empty topic, a message published and the broker killed: the
/// message never came.
#[test]
fn the_first_message_after_a_subscription_was_made_survives_a_crash() {
    let mut world = World::new();
    let task = Box::new(TopicTask::Subscribe {
        subscription: "sub".to_owned(),
        start: SeekTarget::Id(Position::LATEST, None),
        properties: Vec::new(),
        is_replicated: false,
    });
    let request_id = 5;
    world.tell(7, TopicLetter::DoTask { request_id, task });
    world.publish_many(1);
    world.crash();
    assert_eq!(world.log.entries.len(), 1);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0]);
}

/// apache/pulsar#18620: a ledger was lost. Where that is to be passed over, consumers went on, but the mark stayed before it
/// for ever, and nothing behind was ever trimmed.
#[test]
fn the_mark_passes_a_lost_ledger_of_which_a_part_was_acknowledged() {
    let mut world = World::with(|settings| settings.skip_unreadable_entries = true);
    world.log.entries_per_ledger = 5;
    world.publish_many(15);
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    world.ack(1, 1, &[Position::new(1, 0), Position::new(2, 4)]);
    world.advance(500);
    world.log.damaged = (0..5).map(|entry| Position::new(2, entry)).collect();
    world.crash();
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 100);
    let rest: Vec<Position> = world.got(1).iter().map(|found| found.position).collect();
    assert_eq!(rest.len(), 4 + 5);
    world.ack(1, 1, &rest);
    assert_eq!(backlog(&world), 0);
    let mark = world.topic.stats().subscriptions[0].mark;
    assert_eq!(mark, Position::new(3, 4));
}

fn clear(world: &mut World) {
    let task = Box::new(TopicTask::Skip {
        subscription: "sub".to_owned(),
        entries: None,
    });
    let request_id = 5;
    world.tell(7, TopicLetter::DoTask { request_id, task });
}

/// apache/pulsar#12075: a consumer had put messages off until later, and clearing the backlog left some of it until the topic
/// was unloaded.
#[test]
fn clearing_leaves_nothing_of_what_consumers_hold_or_was_put_off() {
    for kind in [Shared, KeyShared] {
        let mut world = World::new();
        world.publish_many(0);
        for sequence_id in 0..9 {
            let body = match sequence_id {
                3..6 => later_entry(sequence_id, 60_000),
                _ => entry(sequence_id, 1),
            };
            world.publish_entry(900, 1, sequence_id, body);
        }
        world.consumer(1, 1, kind);
        world.flow(1, 1, 100);
        assert_eq!(world.got_entries(1), [0, 1, 2, 6, 7, 8]);
        world.ack(1, 1, &[at(1), at(7)]);
        world.redeliver(1, 1, &[at(2)], None);
        clear(&mut world);
        world.got(1);
        let stats = &world.topic.stats().subscriptions[0];
        let waits = (stats.backlog_entries, stats.delayed_entries);
        assert_eq!((waits, stats.unacked_messages), ((0, 0), 0), "{kind:?}");
        world.advance(120_000);
        world.publish(900, 1, 9);
        assert_eq!(world.got_entries(1), [9], "{kind:?}");
    }
}

/// apache/pulsar#21045, as far as its neighbours tell: the backlog that is shown is not what comes.
#[test]
fn the_backlog_is_what_comes_whatever_ways_of_acknowledging_were_mixed() {
    let mut world = World::new();
    world.publish_many(20);
    world.consumer(1, 1, Failover);
    world.flow(1, 1, 100);
    for single in [2, 3, 9, 12, 15] {
        world.ack_with(1, 1, None, Individual, at(single), None);
    }
    world.ack_with(1, 1, None, Cumulative, at(9), None);
    assert_eq!(backlog(&world), 8);
    world.seek(1, SeekTarget::Id(at(5), None));
    assert_eq!(backlog(&world), 15);
    world.consumer(1, 1, Failover);
    world.ack_with(1, 1, None, Individual, at(17), None);
    world.ack_with(1, 1, None, Cumulative, at(7), None);
    let shown = backlog(&world);
    world.advance(1_000);
    world.crash();
    world.consumer(2, 1, Failover);
    assert_eq!(backlog(&world), shown);
    world.flow(2, 1, 100);
    let came = entries(consume(&mut world, &[2]));
    assert_eq!((came.len() as u64, backlog(&world)), (shown, 0));
}
