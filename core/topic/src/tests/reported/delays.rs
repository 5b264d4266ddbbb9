//! Reports about the cost of tracking delayed messages, and about lost ones.

use super::super::fixture::{Fixture, delayed_entry};
use super::consume;
use hulse_events::SubscriptionType::Shared;
use hulse_events::{LogReply, LogRequest};
use hulse_model::Position;

const NOTHING: [i64; 0] = [];

fn publish(fixture: &mut Fixture, due: impl Iterator<Item = u64>) {
    for (sequence_id, due_ms) in (0..).zip(due) {
        fixture.publish_entry(900, 1, sequence_id, delayed_entry(sequence_id, due_ms));
    }
}

fn waiting(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].delayed_entries
}

/// apache/pulsar#15146: delayed messages used unbounded memory.
#[test]
fn delay_tracking_is_bounded_and_delivery_stays_on_time() {
    let mut fixture = Fixture::with(|settings| settings.delayed_max = 50);
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 1000);
    publish(&mut fixture, (0..200).map(|index| 10_000 + index * 100));
    let mut delivered = Vec::new();
    for second in 0..31 {
        // One read may go beyond the limit.
        assert!(waiting(&fixture) <= 150, "{} wait", waiting(&fixture));
        delivered.extend(consume(&mut fixture, &[1]));
        assert!(delivered.len() as u64 <= 10 * (second + 2));
        fixture.advance(1_000);
    }
    let delivered: Vec<i64> = delivered.into_iter().map(|(_, entry)| entry).collect();
    assert_eq!(delivered, Vec::from_iter(0..200));
}

/// apache/pulsar#23912: delayed messages were repeatedly read from storage before they were due.
#[test]
fn delayed_message_is_read_only_on_arrival_and_when_due() {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 100);
    publish(&mut fixture, [600_000; 10].into_iter());
    assert_eq!(waiting(&fixture), 10);
    fixture.auto_complete_log = false;
    for session in 2..5 {
        fixture.advance(100_000);
        fixture.consumer(session, 1, Shared);
        fixture.flow(session, 1, 100);
        assert!(
            fixture.pending_requests().is_empty(),
            "{:?}",
            fixture.pending_requests()
        );
    }
    fixture.advance(300_000);
    let requests = fixture.pending_requests();
    let [LogRequest::ReadAt { positions, .. }] = requests[..] else {
        panic!("{requests:?}");
    };
    assert_eq!(positions.len(), 10);
}

/// apache/pulsar#26240: trimming the delayed message index also removed messages of later ledgers,
/// which were then never delivered.
#[test]
fn trimming_keeps_delayed_messages_of_remaining_ledgers() {
    for crashes in [false, true] {
        // One bucket holds entries of the first two ledgers.
        let mut fixture = Fixture::with(|settings| settings.delayed_bucket_entries = 5);
        fixture.log.entries_per_ledger = 3;
        fixture.publish_many(0);
        fixture.consumer(1, 1, Shared);
        fixture.flow(1, 1, 100);
        // The times of the ledgers overlap.
        let due = [
            9_000, 3_000, 5_000, 8_000, 4_000, 6_000, 3_000, 9_000, 5_000,
        ];
        publish(&mut fixture, due.into_iter());
        assert_eq!(fixture.log.buckets.len(), 1);
        let first: Vec<Position> = (0..3).map(|entry| Position::new(1, entry)).collect();
        fixture.ack(1, 1, &first);
        fixture.advance(500);
        fixture
            .log
            .entries
            .retain(|position, _| position.ledger > 1);
        let first = Position::new(2, 0);
        fixture.reply(LogReply::Trimmed { first });
        assert_eq!(waiting(&fixture), 6);
        if crashes {
            fixture.crash();
            fixture.consumer(1, 1, Shared);
            fixture.flow(1, 1, 100);
        }
        assert_eq!(fixture.take_entry_ids(1), NOTHING);
        fixture.advance(10_000);
        assert_eq!(fixture.take_entry_ids(1).len(), 6);
    }
}
