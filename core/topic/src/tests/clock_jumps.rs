//! The wall clock is set, a day forwards or backwards. Durations do not notice; times that messages name are compared
//! with the clock as it is now.

use super::world::{World, at, code, later_entry};
use hulse_events::{BacklogQuota, BacklogQuotaPolicy, Rate, SessionLetter, SubscriptionType};

const DAY: u64 = 24 * 60 * 60 * 1000;

/// Before each test the clock shows this.
const TODAY: u64 = 10 * DAY;

fn world(change: impl FnOnce(&mut crate::TopicSettings)) -> World {
    let mut world = World::with(change);
    world.wall_ms = TODAY;
    world
}

fn stored(world: &mut World) -> usize {
    let heard = world.heard().into_iter();
    heard
        .filter(|(_, letter)| matches!(letter, SessionLetter::Stored { .. }))
        .count()
}

#[test]
fn rates_go_by_time_that_has_passed() {
    for jumped in [TODAY - DAY, TODAY + DAY] {
        let mut world = world(|settings| {
            settings.publish_rate = Rate {
                messages: 1,
                ..Rate::UNLIMITED
            };
        });
        world.producer(1, 1, None);
        for sequence_id in 0..5 {
            world.publish(1, 1, sequence_id);
        }
        let at_once = stored(&mut world);
        world.wall_ms = jumped;
        world.advance(999);
        let before = stored(&mut world);
        world.advance(3001);
        assert_eq!((at_once + before + stored(&mut world), before), (5, 0));
    }
}

#[test]
fn a_message_that_is_put_off_comes_when_the_clock_says_so() {
    let mut world = world(|_| {});
    world.consumer(1, 1, SubscriptionType::Shared);
    world.producer(2, 1, None);
    world.publish_entry(2, 1, 0, later_entry(0, TODAY + 3_600_000));
    world.flow(1, 1, 10);
    world.wall_ms = TODAY - DAY;
    world.advance(3_600_000);
    assert!(world.got_entries(1).is_empty(), "it is yesterday");
    // Somebody sets it right; that is noticed within a minute.
    world.wall_ms = TODAY;
    world.advance(60_000);
    assert_eq!(world.got_entries(1), [0]);
}

#[test]
fn messages_from_the_future_are_young_and_a_day_forwards_makes_them_a_day_older() {
    let quota = |settings: &mut crate::TopicSettings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(2 * DAY / 1000),
            policy: BacklogQuotaPolicy::ConsumerBacklogEviction,
        };
    };
    for (jumped, mark) in [(TODAY - DAY, None), (TODAY + DAY, Some(at(0)))] {
        let mut world = world(quota);
        world.consumer(1, 1, SubscriptionType::Shared);
        for time in [TODAY - DAY - 1000, TODAY - 1000, TODAY] {
            world.wall_ms = time;
            world.publish_at(&[time]);
        }
        let before = world.topic.stats().subscriptions[0].mark;
        world.wall_ms = jumped;
        world.advance(120_000);
        let stats = world.topic.stats();
        assert_eq!(stats.subscriptions[0].mark, mark.unwrap_or(before));
        world.producer(3, 1, None);
        assert_eq!(code(&world.heard_by(3)[0]), None, "producers are welcome");
    }
}
