//! Retention of dead letters on a topic that has no subscription yet.

use super::fixture::{Fixture, add_producer, at, entry, subscribe};
use crate::TopicSettings;
use bytes::Bytes;
use hulse_events::InitialPosition::{Earliest, Latest};
use hulse_events::SubscriptionType::Shared;
use hulse_events::{
    AdminOp, BacklogQuota, BacklogQuotaPolicy, LogRequest, SeekTarget, TopicCommand,
};
use hulse_model::Position;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata, SingleMessageMetadata};
use std::time::Duration;

const NAME: &str = "persistent://public/default/t-sub-DLQ";

fn with_dead_letters(name: &str, change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    let mut fixture = Fixture::named(name, change);
    fixture.log.entries_per_ledger = 2;
    fixture.publish_many(6);
    fixture
}

/// The last trim position sent to the log.
fn trimmed(fixture: &Fixture) -> Option<Position> {
    fixture.log.trims.last().copied()
}

#[test]
fn dead_letters_are_retained_for_first_subscription() {
    let partition = "persistent://public/default/t-sub-DLQ-partition-1";
    // `Latest` is the client default.
    for (name, position) in [(NAME, Earliest), (NAME, Latest), (partition, Latest)] {
        let mut fixture = with_dead_letters(name, |_| {});
        assert!(trimmed(&fixture) < Some(at(0)));
        fixture.advance(24 * 3600 * 1000);
        for (session, count) in [(1, 6), (2, 0)] {
            let mut add = subscribe(1, Shared);
            add.initial_position = position;
            add.subscription = session.to_string();
            fixture.subscribe(session, add);
            fixture.flow(session, 1, 10);
            let count = if position == Latest { count } else { 6 };
            assert_eq!(
                fixture.take_deliveries(session).len(),
                count,
                "{name} {position:?} {session}"
            );
        }
    }
    let usual = with_dead_letters("persistent://public/default/t", |_| {});
    assert_eq!(trimmed(&usual), Some(Position::LATEST));
    let off = with_dead_letters(NAME, |settings| {
        settings.dead_letter_retention = Some(Duration::ZERO)
    });
    assert_eq!(trimmed(&off), Some(Position::LATEST), "as any other topic");
}

/// A subscription's dead-letter topic can have any name.
#[test]
fn broker_dead_letters_are_retained_under_any_topic_name() {
    let mut fixture = Fixture::named("persistent://public/default/failures", |_| {});
    let mut add = add_producer(1);
    add.carries_dead_letters = true;
    fixture.send(900, TopicCommand::AddProducer(Box::new(add)));
    fixture.publish(900, 1, 0);
    for _ in 0..2 {
        fixture.advance(24 * 3600 * 1000);
        assert!(trimmed(&fixture) < Some(at(0)), "{:?}", fixture.log.trims);
        // Also after a restart.
        fixture.crash();
        fixture.producer(2, 1, None);
    }
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_deliveries(1).len(), 1);
}

/// A message with the property that every library gives its dead letters.
fn moved_from(origin: &str, is_batched: bool) -> Bytes {
    let properties = vec![KeyValue {
        key: Some("REAL_TOPIC".to_owned()),
        value: Some(format!("persistent://public/default/{origin}")),
    }];
    let mut metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    if !is_batched {
        metadata.properties = properties;
        return encode_entry(&metadata, b"x");
    }
    let mut batch = BatchBuilder::new();
    let single = SingleMessageMetadata {
        properties,
        ..SingleMessageMetadata::default()
    };
    batch.push(single, b"x");
    metadata.num_messages_in_batch = Some(1);
    encode_entry(&metadata, &batch.finish())
}

#[test]
fn the_dead_letters_of_a_client_are_retained_under_any_topic_name() {
    for is_batched in [false, true] {
        let mut fixture = Fixture::named("persistent://public/default/failed-dlq", |_| {});
        // Another producer has used the topic before.
        fixture.publish_many(1);
        fixture.producer(2, 1, None);
        fixture.publish_entry(2, 1, 0, moved_from("orders", is_batched));
        fixture.crash();
        fixture.producer(3, 1, None);
        assert!(trimmed(&fixture) < Some(at(1)), "{:?}", fixture.log.trims);
        fixture.consumer(1, 1, Shared);
        fixture.flow(1, 1, 10);
        assert!(fixture.take_entry_ids(1).contains(&1), "{is_batched}");
    }
}

#[test]
fn a_dead_letter_that_returns_does_not_make_its_topic_retain_messages() {
    let mut fixture = Fixture::named("persistent://public/default/orders-partition-0", |_| {});
    fixture.producer(2, 1, None);
    fixture.publish_entry(2, 1, 0, moved_from("orders-partition-1", false));
    assert_eq!(trimmed(&fixture), Some(Position::LATEST));
}

#[test]
fn normal_trimming_applies_after_first_subscription() {
    let mut fixture = with_dead_letters(NAME, |_| {});
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    let all: Vec<Position> = fixture
        .take_deliveries(1)
        .iter()
        .map(|one| one.position)
        .collect();
    fixture.ack(1, 1, &all);
    fixture.advance(1000);
    assert_eq!(trimmed(&fixture), all.last().copied());
}

/// With retention the log still has them.
#[test]
fn the_next_subscription_gets_what_the_last_one_has_not_acknowledged() {
    for crashes in [false, true] {
        let mut fixture = with_dead_letters(NAME, |settings| settings.has_retention = true);
        fixture.consumer(1, 1, Shared);
        fixture.flow(1, 1, 10);
        fixture.ack(1, 1, &[at(0), at(1)]);
        fixture.unsubscribe(1, false);
        fixture.publish_many_keeping_events(1);
        if crashes {
            fixture.crash();
        }
        let mut add = subscribe(1, Shared);
        add.initial_position = Latest;
        fixture.subscribe(2, add);
        fixture.flow(2, 1, 10);
        assert_eq!(
            fixture.take_deliveries(2).len(),
            5,
            "four that were left, one that came since; crashes: {crashes}"
        );
    }
}

#[test]
fn admin_created_subscription_receives_dead_letters() {
    let mut fixture = with_dead_letters(NAME, |_| {});
    let op = AdminOp::Subscribe {
        subscription: subscribe(1, Shared).subscription,
        start: SeekTarget::Id(Position::LATEST, None),
        properties: Vec::new(),
        is_replicated: false,
    };
    let (request_id, op) = (1, Box::new(op));
    fixture.send(8, TopicCommand::Admin { request_id, op });
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_deliveries(1).len(), 6);
}

#[test]
fn dead_letters_expire_without_subscription() {
    let mut fixture = Fixture::named(NAME, |settings| {
        settings.dead_letter_retention = Some(Duration::from_secs(3600));
    });
    fixture.log.entries_per_ledger = 2;
    fixture.wall_ms = 10_000_000;
    fixture.publish_at(&[10_000_000, 10_000_000, 10_000_000, 13_000_000, 13_000_000]);
    fixture.advance(3500 * 1000);
    assert!(trimmed(&fixture) < Some(at(0)), "{:?}", fixture.log.trims);
    fixture.advance(500 * 1000);
    assert_eq!(
        trimmed(&fixture),
        Some(Position::new(2, 0)),
        "older than an hour"
    );
    assert!(
        fixture
            .reports
            .iter()
            .any(|text| text.contains("has no subscription"))
    );
}

#[test]
fn dead_letters_count_towards_backlog_quota() {
    let quota = |policy| {
        move |settings: &mut TopicSettings| {
            settings.backlog_bytes = BacklogQuota {
                limit: Some(100),
                policy,
            };
        }
    };
    let mut held = with_dead_letters(NAME, quota(BacklogQuotaPolicy::ProducerRequestHold));
    held.producer(5, 1, None);
    let code = held
        .take_events_for(5)
        .first()
        .and_then(super::fixture::code);
    assert_eq!(
        code,
        Some(hulse_events::ErrorCode::ProducerBlockedQuotaExceededError)
    );
    let mut evicting = with_dead_letters(NAME, quota(BacklogQuotaPolicy::ConsumerBacklogEviction));
    evicting.publish_entry(900, 1, 99, entry(99, 1));
    evicting.advance(61_000);
    assert!(trimmed(&evicting) > Some(at(0)), "{:?}", evicting.log.trims);
}

#[test]
fn forced_trim_deletes_dead_letters() {
    for (regardless, expected) in [(false, false), (true, true)] {
        let mut fixture = with_dead_letters(NAME, |_| {});
        fixture.auto_complete_log = false;
        let op = Box::new(AdminOp::Trim {
            ignore_retention: regardless,
        });
        fixture.send(8, TopicCommand::Admin { request_id: 1, op });
        let trims_all = |request: &&LogRequest| {
            matches!(
                request,
                LogRequest::TrimNow {
                    up_to: Position::LATEST,
                    ..
                }
            )
        };
        assert_eq!(fixture.pending_requests().iter().any(trims_all), expected);
    }
}

/// The publishes that fill a disk are still in flight when it is detected as full.
#[test]
fn full_disk_trim_waits_for_pending_appends() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    fixture.auto_complete_log = false;
    fixture.publish(1, 1, 0);
    fixture.set_disk_full(true);
    let frees_space = |request: &&LogRequest| {
        matches!(
            request,
            LogRequest::TrimNow {
                include_open_ledger: true,
                ..
            }
        )
    };
    assert_eq!(
        fixture
            .pending_requests()
            .into_iter()
            .filter(frees_space)
            .count(),
        0
    );
    fixture.complete(0);
    assert_eq!(
        fixture
            .pending_requests()
            .into_iter()
            .filter(frees_space)
            .count(),
        1
    );
}

/// Otherwise the entries would be retained for hours and block producers.
#[test]
fn topic_without_subscription_is_trimmed_before_disk_is_full() {
    for is_subscribed in [false, true] {
        let mut fixture = Fixture::new();
        fixture.producer(1, 1, None);
        if is_subscribed {
            fixture.consumer(2, 1, Shared);
        }
        fixture.publish(1, 1, 0);
        fixture.auto_complete_log = false;
        fixture.request_disk_space();
        let is_trim = |request: &&LogRequest| {
            matches!(
                request,
                LogRequest::TrimNow {
                    include_open_ledger: false,
                    ignore_retention: false,
                    up_to,
                    ..
                } if *up_to == at(0)
            )
        };
        assert_eq!(
            fixture.pending_requests().iter().any(is_trim),
            !is_subscribed
        );
    }
}
