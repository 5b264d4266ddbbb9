//! Statistics that change only with particular traffic.

use super::admin_ops::assert_done;
use super::fixture::{Fixture, at, chunk_entry, sized_entry};
use crate::{StorageStats, ThrottleEvents};
use hulse_events::{AdminOp, Expiry, Rate, SubscriptionType};
use hulse_model::WallTime;

#[test]
fn expiry_by_an_admin_is_counted() {
    for until in [Expiry::To(at(9)), Expiry::OlderThanSeconds(50)] {
        let mut fixture = Fixture::new();
        fixture.consumer(1, 1, SubscriptionType::Shared);
        fixture.publish_at(&[1000; 10]);
        fixture.wall_ms = 100_000;
        fixture.publish_at(&[100_000; 2]);
        let subscription = "sub".to_owned();
        assert_done(
            &mut fixture,
            AdminOp::Expire {
                subscription,
                until,
            },
        );
        let (stats, now) = (&fixture.topic.stats().subscriptions[0], fixture.now().wall);
        assert_eq!(
            (stats.expired, stats.mark_delete_advanced_at),
            ((10, now), now)
        );
        assert_eq!(stats.expiry_rate(now), 10.0 / 60.0);
        assert_eq!(stats.expiry_rate(WallTime(now.0 + 60_000)), 0.0);
    }
}

#[test]
fn storage_statistics_cover_the_last_complete_minute() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.producer(2, 1, None);
    let headers = sized_entry(0, 1, 0).len();
    for bytes in [128, 129, 2_000_000] {
        fixture.publish_entry(2, 1, 0, sized_entry(0, 1, bytes - headers));
    }
    fixture.auto_complete_log = false;
    fixture.publish_entry(2, 1, 0, sized_entry(0, 1, 100 - headers));
    fixture.advance(7);
    fixture.complete_all();
    fixture.auto_complete_log = true;
    fixture.log.appends_to_fail = 1;
    fixture.publish(2, 1, 0);
    fixture.log.reads_to_fail = 1;
    fixture.flow(1, 1, 100);
    let mut after = |millis| {
        fixture.advance(millis);
        fixture.topic.stats_at(fixture.now()).storage
    };
    assert_eq!(after(59_000), StorageStats::default());
    let expected = StorageStats {
        entry_sizes: [2, 1, 0, 0, 0, 0, 0, 0, 1],
        write_latencies: [3, 0, 0, 1, 0, 0, 0, 0, 0, 0],
        bytes_written: 2_000_357,
        write_micros: 7000,
        write_errors: 1,
        entries_read: 4,
        bytes_read: 2_000_357,
        read_errors: 1,
    };
    assert_eq!(after(1000), expected);
    assert_eq!(after(60_000), StorageStats::default());
}

#[test]
fn chunks_are_counted() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    fixture.publish_many(1);
    assert!(!fixture.topic.stats().has_chunks);
    for chunk in 0..2 {
        fixture.publish_entry(900, 1, 1, chunk_entry("u", chunk, 2));
    }
    let stats = fixture.topic.stats();
    assert!(stats.has_chunks);
    assert_eq!(stats.producers[0].chunks_in, 2);
    assert_eq!(stats.subscriptions[0].consumers[0].chunks_out, 2);
}

#[test]
fn throttling_is_counted_for_the_limit_that_was_reached() {
    let mut fixture = Fixture::with(|settings| {
        settings.dispatch_rate = Rate {
            messages: 2,
            bytes: 1_000_000,
            ..Rate::UNLIMITED
        };
    });
    fixture.advance(1000);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_many(10);
    fixture.flow(1, 1, 5);
    fixture.flow(1, 1, 5);
    let stats = &fixture.topic.stats().subscriptions[0];
    assert_eq!(
        stats.throttled_by_topic,
        ThrottleEvents {
            messages: 1,
            bytes: 0
        }
    );
    assert_eq!(stats.throttled_by_subscription, ThrottleEvents::default());
}

#[test]
fn all_acknowledged_ranges_are_counted() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_many(2200);
    let odd: Vec<_> = (1..2200).step_by(2).map(at).collect();
    fixture.ack(1, 1, &odd);
    let details = &fixture.topic.details().subscriptions[0];
    assert_eq!(details.acked_ranges, 1100);
    assert!(details.acked_ranges_bytes >= 2200 / 8);
}
