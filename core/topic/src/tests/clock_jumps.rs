//! The wall clock jumps by a day in either direction. Durations are unaffected; message timestamps
//! are compared with the current wall clock.

use super::fixture::{Fixture, at, code, delayed_entry};
use hulse_events::{BacklogQuota, BacklogQuotaPolicy, Rate, SessionEvent, SubscriptionType};

const DAY: u64 = 24 * 60 * 60 * 1000;

/// The initial wall clock time.
const TODAY: u64 = 10 * DAY;

fn fixture(change: impl FnOnce(&mut crate::TopicSettings)) -> Fixture {
    let mut fixture = Fixture::with(change);
    fixture.wall_ms = TODAY;
    fixture
}

fn stored(fixture: &mut Fixture) -> usize {
    let events = fixture.take_events().into_iter();
    events
        .filter(|(_, event)| matches!(event, SessionEvent::Stored { .. }))
        .count()
}

#[test]
fn rate_limits_use_monotonic_time() {
    for jumped in [TODAY - DAY, TODAY + DAY] {
        let mut fixture = fixture(|settings| {
            settings.publish_rate = Rate {
                messages: 1,
                ..Rate::UNLIMITED
            };
        });
        fixture.producer(1, 1, None);
        for sequence_id in 0..5 {
            fixture.publish(1, 1, sequence_id);
        }
        let at_once = stored(&mut fixture);
        fixture.wall_ms = jumped;
        fixture.advance(999);
        let before = stored(&mut fixture);
        fixture.advance(3001);
        assert_eq!((at_once + before + stored(&mut fixture), before), (5, 0));
    }
}

#[test]
fn delayed_delivery_follows_wall_clock() {
    let mut fixture = fixture(|_| {});
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.producer(2, 1, None);
    fixture.publish_entry(2, 1, 0, delayed_entry(0, TODAY + 3_600_000));
    fixture.flow(1, 1, 10);
    fixture.wall_ms = TODAY - DAY;
    fixture.advance(3_600_000);
    assert!(fixture.take_entry_ids(1).is_empty(), "it is yesterday");
    // A clock correction is noticed within a minute.
    fixture.wall_ms = TODAY;
    fixture.advance(60_000);
    assert_eq!(fixture.take_entry_ids(1), [0]);
}

#[test]
fn backlog_age_follows_wall_clock() {
    let quota = |settings: &mut crate::TopicSettings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(2 * DAY / 1000),
            policy: BacklogQuotaPolicy::ConsumerBacklogEviction,
        };
    };
    for (jumped, mark_delete) in [(TODAY - DAY, None), (TODAY + DAY, Some(at(0)))] {
        let mut fixture = fixture(quota);
        fixture.consumer(1, 1, SubscriptionType::Shared);
        for time in [TODAY - DAY - 1000, TODAY - 1000, TODAY] {
            fixture.wall_ms = time;
            fixture.publish_at(&[time]);
        }
        let before = fixture.topic.stats().subscriptions[0].mark_delete;
        fixture.wall_ms = jumped;
        fixture.advance(120_000);
        let stats = fixture.topic.stats();
        assert_eq!(
            stats.subscriptions[0].mark_delete,
            mark_delete.unwrap_or(before)
        );
        fixture.producer(3, 1, None);
        assert_eq!(
            code(&fixture.take_events_for(3)[0]),
            None,
            "producers are accepted"
        );
    }
}
