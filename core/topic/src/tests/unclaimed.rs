//! Dead letters that nobody has subscribed to yet.

use super::world::{World, add_producer, at, entry, subscribe};
use crate::TopicSettings;
use hulse_events::InitialPosition::{Earliest, Latest};
use hulse_events::SubscriptionType::Shared;
use hulse_events::{
    BacklogQuota, BacklogQuotaPolicy, LogRequest, SeekTarget, TopicLetter, TopicTask,
};
use hulse_model::Position;
use std::time::Duration;

const NAME: &str = "persistent://public/default/t-sub-DLQ";

fn with_letters(name: &str, change: impl FnOnce(&mut TopicSettings)) -> World {
    let mut world = World::named(name, change);
    world.log.entries_per_ledger = 2;
    world.publish_many(6);
    world
}

/// The last place that the log was told nobody needs.
fn trimmed(world: &World) -> Option<Position> {
    world.log.trims.last().copied()
}

#[test]
fn they_are_kept_for_whoever_comes_first() {
    let partition = "persistent://public/default/t-sub-DLQ-partition-1";
    // "Latest" is what clients say where nobody says anything.
    for (name, position) in [(NAME, Earliest), (NAME, Latest), (partition, Latest)] {
        let mut world = with_letters(name, |_| {});
        assert!(trimmed(&world) < Some(at(0)));
        world.advance(24 * 3600 * 1000);
        for (session, count) in [(1, 6), (2, 0)] {
            let mut add = subscribe(1, Shared);
            add.initial_position = position;
            add.subscription = session.to_string();
            world.subscribe(session, add);
            world.flow(session, 1, 10);
            let count = if position == Latest { count } else { 6 };
            assert_eq!(
                world.got(session).len(),
                count,
                "{name} {position:?} {session}"
            );
        }
    }
    let usual = with_letters("persistent://public/default/t", |_| {});
    assert_eq!(trimmed(&usual), Some(Position::LATEST));
    let off = with_letters(NAME, |settings| {
        settings.dead_letters_kept = Some(Duration::ZERO)
    });
    assert_eq!(trimmed(&off), Some(Position::LATEST), "as any other topic");
}

/// Who sets a subscription's dead-letter topic may give it any name.
#[test]
fn what_the_broker_brings_is_kept_whatever_the_topic_is_called() {
    let mut world = World::named("persistent://public/default/failures", |_| {});
    let mut add = add_producer(1);
    add.brings_dead_letters = true;
    world.tell(900, TopicLetter::AddProducer(Box::new(add)));
    world.publish(900, 1, 0);
    for _ in 0..2 {
        world.advance(24 * 3600 * 1000);
        assert!(trimmed(&world) < Some(at(0)), "{:?}", world.log.trims);
        // Also after a restart.
        world.crash();
        world.producer(2, 1, None);
    }
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!(world.got(1).len(), 1);
}

#[test]
fn once_somebody_has_subscribed_the_topic_is_like_any_other() {
    let mut world = with_letters(NAME, |_| {});
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    let all: Vec<Position> = world.got(1).iter().map(|one| one.position).collect();
    world.ack(1, 1, &all);
    world.advance(1000);
    assert_eq!(trimmed(&world), all.last().copied());
}

/// With retention the log still has them.
#[test]
fn the_next_subscription_gets_what_the_last_one_has_not_acknowledged() {
    for crashes in [false, true] {
        let mut world = with_letters(NAME, |settings| settings.is_retained = true);
        world.consumer(1, 1, Shared);
        world.flow(1, 1, 10);
        world.ack(1, 1, &[at(0), at(1)]);
        world.unsubscribe(1, false);
        world.publish_many_more(1);
        if crashes {
            world.crash();
        }
        let mut add = subscribe(1, Shared);
        add.initial_position = Latest;
        world.subscribe(2, add);
        world.flow(2, 1, 10);
        assert_eq!(
            world.got(2).len(),
            5,
            "four that were left, one that came since; crashes: {crashes}"
        );
    }
}

#[test]
fn a_subscription_made_by_hand_gets_them_too() {
    let mut world = with_letters(NAME, |_| {});
    let task = TopicTask::Subscribe {
        subscription: subscribe(1, Shared).subscription,
        start: SeekTarget::Id(Position::LATEST, None),
        properties: Vec::new(),
        is_replicated: false,
    };
    let (request_id, task) = (1, Box::new(task));
    world.tell(8, TopicLetter::DoTask { request_id, task });
    world.consumer(1, 1, Shared);
    world.flow(1, 1, 10);
    assert_eq!(world.got(1).len(), 6);
}

#[test]
fn they_go_when_nobody_comes_for_too_long() {
    let mut world = World::named(NAME, |settings| {
        settings.dead_letters_kept = Some(Duration::from_secs(3600));
    });
    world.log.entries_per_ledger = 2;
    world.wall_ms = 10_000_000;
    world.publish_at(&[10_000_000, 10_000_000, 10_000_000, 13_000_000, 13_000_000]);
    world.advance(3500 * 1000);
    assert!(trimmed(&world) < Some(at(0)), "{:?}", world.log.trims);
    world.advance(500 * 1000);
    assert_eq!(
        trimmed(&world),
        Some(Position::new(2, 0)),
        "older than an hour"
    );
    assert!(
        world
            .reports
            .iter()
            .any(|text| text.contains("nobody has subscribed"))
    );
}

#[test]
fn they_count_for_the_backlog_quota() {
    let quota = |policy| {
        move |settings: &mut TopicSettings| {
            settings.backlog_bytes = BacklogQuota {
                limit: Some(100),
                policy,
            };
        }
    };
    let mut held = with_letters(NAME, quota(BacklogQuotaPolicy::ProducerRequestHold));
    held.producer(5, 1, None);
    let code = held.heard_by(5).first().and_then(super::world::code);
    assert_eq!(
        code,
        Some(hulse_events::RefusalCode::ProducerBlockedQuotaExceededError)
    );
    let mut evicting = with_letters(NAME, quota(BacklogQuotaPolicy::ConsumerBacklogEviction));
    evicting.publish_entry(900, 1, 99, entry(99, 1));
    evicting.advance(61_000);
    assert!(trimmed(&evicting) > Some(at(0)), "{:?}", evicting.log.trims);
}

#[test]
fn an_operator_may_throw_them_away() {
    for (regardless, expected) in [(false, false), (true, true)] {
        let mut world = with_letters(NAME, |_| {});
        world.prompt_log = false;
        let task = Box::new(TopicTask::Trim { regardless });
        world.tell(
            8,
            TopicLetter::DoTask {
                request_id: 1,
                task,
            },
        );
        let goes = |request: &&LogRequest| {
            matches!(
                request,
                LogRequest::TrimNow {
                    up_to: Position::LATEST,
                    ..
                }
            )
        };
        assert_eq!(world.asked().iter().any(goes), expected);
    }
}

/// The flood that fills a disk is under way when the disk is found full.
#[test]
fn room_is_made_when_the_last_message_is_stored() {
    let mut world = World::new();
    world.producer(1, 1, None);
    world.prompt_log = false;
    world.publish(1, 1, 0);
    world.change_disk(true);
    let makes_room =
        |asked: &&LogRequest| matches!(asked, LogRequest::TrimNow { open_too: true, .. });
    assert_eq!(world.asked().into_iter().filter(makes_room).count(), 0);
    world.answer(0);
    assert_eq!(world.asked().into_iter().filter(makes_room).count(), 1);
}

/// It would be kept for hours, and producers would have to stop for it.
#[test]
fn what_nobody_subscribes_to_goes_before_the_disk_is_full() {
    for is_subscribed in [false, true] {
        let mut world = World::new();
        world.producer(1, 1, None);
        if is_subscribed {
            world.consumer(2, 1, Shared);
        }
        world.publish(1, 1, 0);
        world.prompt_log = false;
        world.want_room();
        let lets_go = |asked: &&LogRequest| {
            matches!(
                asked,
                LogRequest::TrimNow {
                    open_too: false,
                    regardless: false,
                    up_to,
                    ..
                } if *up_to == at(0)
            )
        };
        assert_eq!(world.asked().iter().any(lets_go), !is_subscribed);
    }
}
