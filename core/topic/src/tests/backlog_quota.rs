//! Backlog quotas: rejecting and closing producers, and backlog eviction.

use super::fixture::{Fixture, add_producer, at, code, sized_entry, subscribe};
use hulse_events::{
    AccessMode, AckKind, BacklogQuota, BacklogQuotaPolicy, ErrorCode, LogRequest, SessionEvent,
    SubscriptionType, TopicCommand,
};
use hulse_model::Position;

/// Ten of these fill the 1000-byte quota.
fn entry_of_100_bytes() -> bytes::Bytes {
    let headers = sized_entry(0, 1, 0).len();
    sized_entry(0, 1, 100 - headers)
}

fn by_size(policy: BacklogQuotaPolicy) -> Fixture {
    Fixture::with(|settings| {
        settings.backlog_bytes = BacklogQuota {
            limit: Some(1000),
            policy,
        };
    })
}

fn by_age(policy: BacklogQuotaPolicy) -> Fixture {
    Fixture::with(|settings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(100),
            policy,
        };
    })
}

/// Subscribes without permits and publishes `entries` entries.
fn fill(fixture: &mut Fixture, entries: u64) {
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.producer(2, 1, Some("first"));
    for _ in 0..entries {
        fixture.publish_entry(2, 1, 0, entry_of_100_bytes());
    }
    fixture.take_events();
}

const PRODUCER_CLOSED: (u64, SessionEvent) = (2, SessionEvent::CloseProducer { producer_id: 1 });

#[test]
fn exceeded_quota_rejects_producers_until_ack() {
    use BacklogQuotaPolicy::{ProducerException, ProducerRequestHold};
    let hold = ErrorCode::ProducerBlockedQuotaExceededError;
    let exception = ErrorCode::ProducerBlockedQuotaExceededException;
    for (policy, expected) in [(ProducerRequestHold, hold), (ProducerException, exception)] {
        let mut fixture = by_size(policy);
        fill(&mut fixture, 9);
        fixture.producer(3, 1, None);
        assert_eq!(
            code(&fixture.take_events_for(3)[0]),
            None,
            "900 bytes are within"
        );
        fixture.publish_entry(2, 1, 0, entry_of_100_bytes());
        fixture.producer(4, 1, None);
        assert_eq!(code(&fixture.take_events_for(4)[0]), Some(expected));
        fixture.ack(1, 1, &[at(0)]);
        fixture.producer(4, 1, None);
        assert_eq!(code(&fixture.take_events_for(4)[0]), None);
    }
}

#[test]
fn quota_check_closes_connected_producers() {
    let mut fixture = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut fixture, 10);
    fixture.advance(59_000);
    assert_eq!(
        fixture.take_events(),
        [],
        "the quota is checked once a minute"
    );
    fixture.advance(1000);
    assert_eq!(fixture.take_events(), [PRODUCER_CLOSED]);
    assert!(
        fixture.reports[0].contains("the backlog is 1000 bytes"),
        "{:?}",
        fixture.reports
    );
}

#[test]
fn quota_also_rejects_waiting_producers() {
    let mut fixture = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut fixture, 10);
    let mut add = add_producer(1);
    add.access_mode = AccessMode::WaitForExclusive;
    fixture.send(3, TopicCommand::AddProducer(Box::new(add.clone())));
    let rejected = Some(ErrorCode::ProducerBlockedQuotaExceededError);
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        rejected,
        "a new producer is rejected"
    );
    let mut fixture = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut fixture, 9);
    fixture.send(3, TopicCommand::AddProducer(Box::new(add)));
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        None,
        "an earlier producer waits"
    );
    fixture.publish_entry(2, 1, 0, entry_of_100_bytes());
    fixture.take_events();
    fixture.advance(60_000);
    assert_eq!(code(&fixture.take_events_for(3)[0]), rejected);
}

#[test]
fn pending_receipts_are_sent_before_quota_close() {
    let mut fixture = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut fixture, 10);
    fixture.auto_complete_log = false;
    fixture.publish_entry(2, 1, 10, entry_of_100_bytes());
    fixture.advance(60_000);
    assert_eq!(fixture.take_events(), []);
    fixture.publish_entry(2, 1, 11, entry_of_100_bytes());
    assert_eq!(
        fixture.take_events(),
        [(2, SessionEvent::Dropped { producer_id: 1 })]
    );
    fixture.complete_all();
    let events = fixture.take_events();
    assert!(matches!(
        events[0].1,
        SessionEvent::Stored {
            sequence_id: 10,
            ..
        }
    ));
    assert_eq!(events[1..], [PRODUCER_CLOSED]);
}

#[test]
fn eviction_reduces_backlog_to_90_percent() {
    let mut fixture = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut fixture, 25);
    fixture.producer(3, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        None,
        "producers are accepted"
    );
    fixture.advance(60_000);
    let stats = fixture.topic.stats();
    assert_eq!(
        stats.subscriptions[0].mark_delete,
        at(15),
        "900 of 2500 bytes are left"
    );
    assert!(!fixture.take_events().contains(&PRODUCER_CLOSED));
    fixture.flow(1, 1, 100);
    assert_eq!(fixture.take_entry_ids(1), (16..25).collect::<Vec<i64>>());
}

#[test]
fn a_subscription_that_is_ahead_loses_nothing() {
    let mut fixture = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut fixture, 20);
    let mut ahead = subscribe(2, SubscriptionType::Shared);
    ahead.subscription = "ahead".to_owned();
    fixture.subscribe(5, ahead);
    fixture.flow(5, 2, 100);
    let all: Vec<_> = (0..18).map(at).collect();
    fixture.ack(5, 2, &all);
    fixture.advance(60_000);
    let stats = fixture.topic.stats();
    let positions: Vec<_> = stats
        .subscriptions
        .iter()
        .map(|found| found.mark_delete)
        .collect();
    assert_eq!(positions, [at(17), at(10)], "by name: ahead, sub");
}

#[test]
fn idle_topic_schedules_no_quota_check() {
    let mut fixture = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut fixture, 3);
    fixture.ack(1, 1, &[at(0), at(1), at(2)]);
    fixture.advance(61_000);
    let before = fixture.next_deadline;
    fixture.advance(600_000);
    assert_eq!((before, fixture.next_deadline), (None, None));
}

#[test]
fn age_quota_rejects_producers() {
    let mut fixture = by_age(BacklogQuotaPolicy::ProducerException);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.wall_ms = 1_000_000;
    fixture.publish_at(&[1_000_000, 1_050_000]);
    fixture.wall_ms = 1_100_000;
    fixture.producer(3, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        None,
        "100 seconds are within"
    );
    fixture.wall_ms = 1_100_001;
    fixture.producer(4, 1, None);
    let rejected = Some(ErrorCode::ProducerBlockedQuotaExceededException);
    assert_eq!(code(&fixture.take_events_for(4)[0]), rejected);
    fixture.ack(1, 1, &[at(0)]);
    fixture.producer(4, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(4)[0]),
        None,
        "the next one is younger"
    );
}

#[test]
fn backlog_age_is_read_once_for_all_pending_producers() {
    let mut fixture = by_age(BacklogQuotaPolicy::ProducerRequestHold);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_at(&[5]);
    fixture.auto_complete_log = false;
    for session in 3..6 {
        fixture.send(
            session,
            TopicCommand::AddProducer(Box::new(add_producer(1))),
        );
    }
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::ReadAt { .. }]
    ));
    fixture.complete_all();
    assert_eq!(fixture.take_events().len(), 3);
}

#[test]
fn age_quota_evicts_old_messages() {
    let mut fixture = by_age(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_at(&[1000, 2000, 3000, 50_000, 99_000]);
    fixture.wall_ms = 50_000;
    fixture.advance(60_000);
    let stats = fixture.topic.stats();
    assert_eq!(
        stats.subscriptions[0].mark_delete,
        at(2),
        "older than 90 seconds"
    );
}

#[test]
fn full_disk_trims_unneeded_entries_immediately() {
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    assert_eq!(fixture.log.trims, [Position::LATEST]);
    fixture.log.trims.clear();
    fixture.set_disk_full(true);
    assert_eq!(fixture.log.trims, [Position::LATEST]);
    let mut fixture = Fixture::new();
    fixture.publish_many(3);
    fixture.consumer(1, 1, SubscriptionType::Exclusive);
    fixture.log.trims.clear();
    fixture.set_disk_full(true);
    assert_eq!(fixture.log.trims, [], "a subscription needs the entries");
    // Entries acknowledged from now on are also trimmed immediately, although their ledger is open.
    fixture.ack_with(1, 1, Some(1), AckKind::Cumulative, at(2), None);
    assert_eq!(fixture.log.trims, [at(2), at(2)]);
}

#[test]
fn old_publish_time_on_last_entry_evicts_nothing() {
    let mut fixture = by_age(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_at(&[1000, 2000]);
    fixture.wall_ms = 99_000;
    fixture.publish_at(&[99_000, 1000]);
    fixture.ack(1, 1, &[at(0)]);
    fixture.wall_ms = 50_000;
    fixture.advance(60_000);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(1));
    fixture.advance(60_000);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(1));
    assert_eq!(fixture.topic.stats().backlog.evictions_by_age, 1);
}

/// The oldest message changes during every lookup of its age.
#[test]
fn quota_check_completes_while_mark_delete_keeps_moving() {
    let mut fixture = by_age(BacklogQuotaPolicy::ProducerRequestHold);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_at(&[5; 20]);
    fixture.auto_complete_log = false;
    fixture.producer(3, 1, None);
    fixture.ack(1, 1, &[at(0)]);
    fixture.complete(0);
    assert!(!fixture.take_events_for(3).is_empty());
}

#[test]
fn size_quota_evicts_after_a_restart_without_a_publish() {
    let mut fixture = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut fixture, 40);
    fixture.crash();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(fixture.topic.stats().backlog.bytes, 900);
}

#[test]
fn age_quota_keeps_evicting_after_a_restart_without_a_publish() {
    let mut fixture = by_age(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_at(&[1000, 2000, 100_000]);
    fixture.crash();
    fixture.wall_ms = 150_000;
    fixture.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(1));
    fixture.advance(60_000);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(2));
}

#[test]
fn disabled_quota_check_evicts_nothing_after_a_restart() {
    let mut fixture = Fixture::with(|settings| {
        settings.backlog_bytes = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction)
            .settings
            .backlog_bytes;
        settings.backlog_check_interval = std::time::Duration::ZERO;
    });
    fill(&mut fixture, 40);
    fixture.crash();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(fixture.topic.stats().backlog.bytes, 4000);
}

/// One entry of 5,000 bytes, and then nine of 100 in the same ledger.
fn with_large_first_entry() -> Fixture {
    let mut fixture = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut fixture, 0);
    fixture.publish_entry(2, 1, 0, sized_entry(0, 1, 5000));
    for _ in 0..9 {
        fixture.publish_entry(2, 1, 0, entry_of_100_bytes());
    }
    fixture
}

#[test]
fn eviction_takes_no_small_entry_for_the_size_of_a_large_one() {
    let mut fixture = with_large_first_entry();
    fixture.advance(60_000);
    assert_eq!(fixture.backlog(), 9);
    fixture.advance(60_000);
    assert_eq!(fixture.backlog(), 9);
    assert_eq!(fixture.topic.stats().backlog.evictions_by_size, 1);
}

#[test]
fn acknowledged_large_entry_causes_no_eviction() {
    let mut fixture = with_large_first_entry();
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(60_000);
    assert_eq!(fixture.backlog(), 9);
    fixture.publish_entry(2, 1, 0, entry_of_100_bytes());
    fixture.advance(60_000);
    assert_eq!(fixture.topic.stats().subscriptions[0].mark_delete, at(1));
}
