//! Consumer stats: last activity timestamps and messages per entry.

use super::fixture::{Fixture, at, bits, entry};
use crate::{ConsumerStats, SubscriptionStats};
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::Shared;
use hulse_model::WallTime;

fn first_stats(fixture: &Fixture) -> (SubscriptionStats, ConsumerStats) {
    let found = fixture.topic.stats().subscriptions.remove(0);
    let consumer = found.consumers[0].clone();
    (found, consumer)
}

/// The times of the last flow, delivery and ack.
fn times(fixture: &Fixture) -> [u64; 3] {
    let (_, consumer) = first_stats(fixture);
    [
        consumer.last_flow_at,
        consumer.delivered_at,
        consumer.acked_at,
    ]
    .map(|WallTime(ms)| ms)
}

#[test]
fn last_activity_timestamps_are_tracked() {
    let mut fixture = Fixture::new();
    fixture.publish_many(2);
    fixture.consumer(1, 1, Shared);
    assert_eq!(times(&fixture), [0; 3]);
    fixture.advance(1_000);
    fixture.flow(1, 1, 10);
    assert_eq!(times(&fixture), [1_000, 1_000, 0]);
    fixture.advance(1_000);
    fixture.publish(900, 1, 2);
    assert_eq!(times(&fixture), [1_000, 2_000, 0]);
    fixture.advance(1_000);
    fixture.ack(1, 1, &[at(1)]);
    assert_eq!(times(&fixture), [1_000, 2_000, 3_000]);
    let (found, _) = first_stats(&fixture);
    assert_eq!(
        (found.last_flow_at, found.mark_delete_advanced_at),
        (WallTime(1_000), WallTime(0))
    );
    fixture.advance(1_000);
    fixture.ack(1, 1, &[at(0)]);
    assert_eq!(
        first_stats(&fixture).0.mark_delete_advanced_at,
        WallTime(4_000)
    );
}

#[test]
fn stats_count_whole_entries_despite_partial_acks() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    fixture.publish_entry(900, 1, 0, entry(0, 10));
    fixture.ack_with(1, 1, None, Individual, at(0), Some(bits(&[1, 2])));
    fixture.advance(10);
    fixture.redeliver(1, 1, &[at(0)], None);
    fixture.advance(10);
    fixture.publish_entry(900, 1, 1, entry(1, 30));
    let (found, consumer) = first_stats(&fixture);
    assert_eq!((found.messages_out, consumer.messages_out), (50, 50));
    assert_eq!(consumer.permits, 100 - 10 - 2 - 30);
    assert_eq!(consumer.messages_per_entry, 12.0);
}
