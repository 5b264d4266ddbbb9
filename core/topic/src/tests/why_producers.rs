//! The reasons that `hulse why` gives for a waiting producer.

use super::fixture::{Fixture, add_producer, at, entry, sized_entry};
use crate::TopicSettings;
use hulse_events::{
    AccessMode, AddConsumer, AddProducer, AdminOp, AdminResult, BacklogQuota, BacklogQuotaPolicy,
    Explanation, Rate, SessionEvent, SubscriptionType, TopicCommand,
};
use std::time::Duration;

/// The producer explanations that `hulse why TOPIC` receives.
fn why(fixture: &mut Fixture) -> Vec<Explanation> {
    let all = explain(fixture, None).into_iter();
    all.filter(|why| why.about.starts_with("producer"))
        .collect()
}

pub(super) fn explain(fixture: &mut Fixture, subscription: Option<String>) -> Vec<Explanation> {
    let op = Box::new(AdminOp::Explain {
        subscription,
        message: None,
    });
    let request_id = 5;
    fixture.send(7, TopicCommand::Admin { request_id, op });
    let events = fixture.take_events_for(7);
    let [
        SessionEvent::AdminDone {
            result: Ok(AdminResult::Explanations(all)),
            ..
        },
    ] = events.as_slice()
    else {
        panic!("{events:?}");
    };
    all.clone()
}

fn add_late_producer(fixture: &mut Fixture, change: impl FnOnce(&mut AddProducer)) {
    let mut add = add_producer(1);
    add.name = Some("late".to_owned());
    change(&mut add);
    fixture.send(2, TopicCommand::AddProducer(Box::new(add)));
}

fn rate_limited() -> Fixture {
    let mut fixture = Fixture::with(|settings| {
        settings.publish_rate = Rate {
            messages: 1,
            bytes: 0,
            period: Duration::from_secs(1),
        };
    });
    fixture.publish_many(3);
    fixture
}

/// A producer with `publishes` pending appends.
fn storing(publishes: u64) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.consumer(3, 1, SubscriptionType::Shared);
    fixture.producer(1, 1, Some("first"));
    fixture.auto_complete_log = false;
    for sequence_id in 0..publishes {
        fixture.publish_entry(1, 1, sequence_id, entry(sequence_id, 1));
        fixture.advance(2_000);
    }
    fixture
}

fn fenced() -> Fixture {
    let mut fixture = storing(2);
    fixture.log.appends_to_fail = 1;
    fixture.complete(0);
    fixture
}

fn full_disk() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(1);
    fixture.set_disk_full(true);
    fixture
}

fn set_hold_quota(settings: &mut TopicSettings, limits: [Option<u64>; 2]) {
    let policy = BacklogQuotaPolicy::ProducerRequestHold;
    let [bytes, age] = limits.map(|limit| BacklogQuota { limit, policy });
    (settings.backlog_bytes, settings.backlog_age) = (bytes, age);
    settings.backlog_check_interval = Duration::ZERO;
}

/// `limits` is `[bytes, seconds]`. The entry was published at 1 ms, a minute ago.
fn beyond_quota(limits: [Option<u64>; 2]) -> Fixture {
    with_old_entry(Fixture::with(|settings| set_hold_quota(settings, limits)))
}

fn with_old_entry(mut fixture: Fixture) -> Fixture {
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.producer(1, 1, Some("first"));
    fixture.publish_entry(1, 1, 0, sized_entry(0, 1, 2_000));
    fixture.advance(60_000);
    fixture
}

fn too_old() -> Fixture {
    let mut fixture = beyond_quota([None, Some(10)]);
    add_late_producer(&mut fixture, |_| {});
    fixture
}

/// The size quota is exceeded too, but its policy is eviction.
fn too_old_and_too_large() -> Fixture {
    let mut fixture = with_old_entry(Fixture::with(|settings| {
        set_hold_quota(settings, [Some(1_000), Some(10)]);
        settings.backlog_bytes.policy = BacklogQuotaPolicy::ConsumerBacklogEviction;
    }));
    add_late_producer(&mut fixture, |_| {});
    fixture
}

/// The topic has no subscription.
fn too_many_dead_letters() -> Fixture {
    let mut fixture = Fixture::named("persistent://public/default/t-sub-DLQ", |settings| {
        set_hold_quota(settings, [Some(1_000), None]);
    });
    fixture.producer(1, 1, Some("first"));
    fixture.publish_entry(1, 1, 0, sized_entry(0, 1, 2_000));
    add_late_producer(&mut fixture, |_| {});
    fixture
}

fn age_unknown() -> Fixture {
    let mut fixture = beyond_quota([None, Some(10)]);
    fixture.auto_complete_log = false;
    add_late_producer(&mut fixture, |_| {});
    fixture
}

fn name_taken() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("late"));
    add_late_producer(&mut fixture, |_| {});
    fixture
}

fn not_open() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.auto_complete_log = false;
    add_late_producer(&mut fixture, |_| {});
    fixture
}

fn sequences_unknown() -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.deduplication.is_enabled = true);
    fixture.publish_many(3);
    fixture.crash();
    fixture.auto_complete_log = false;
    add_late_producer(&mut fixture, |_| {});
    fixture.complete(0);
    fixture
}

fn exclusive() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("first"));
    add_late_producer(&mut fixture, |add| {
        add.access_mode = AccessMode::WaitForExclusive;
    });
    fixture
}

fn creating_subscription() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, Some("first"));
    fixture.auto_complete_log = false;
    add_late_producer(&mut fixture, |add| {
        add.initial_subscription = Some("sub".to_owned());
    });
    fixture
}

#[test]
fn each_reason_names_the_blocking_condition() {
    let late = "producer 'late'";
    let all = "producer '(all)'";
    let cases = [
        (rate_limited(), all, "rate-limited", "2 publishes wait"),
        (
            storing(3),
            all,
            "storing",
            "3 publishes are being written to disk, the oldest for 6 s",
        ),
        (fenced(), all, "fenced", "until the pending writes complete"),
        (full_disk(), all, "disk-full", "until space is available"),
        (
            beyond_quota([Some(1_000), None]),
            all,
            "backlog-quota",
            "'sub' has acknowledged more: it has 20",
        ),
        (
            beyond_quota([Some(0), None]),
            all,
            "backlog-quota",
            "because the backlog quota is 0",
        ),
        (too_old(), all, "backlog-quota", "older than the 10 seconds"),
        (
            too_old_and_too_large(),
            all,
            "backlog-quota",
            "older than the 10 seconds",
        ),
        (
            too_many_dead_letters(),
            all,
            "backlog-quota",
            "until a subscription is created",
        ),
        (age_unknown(), late, "backlog-age", "being looked up"),
        (
            name_taken(),
            late,
            "name-taken",
            "connection 1 is being checked",
        ),
        (not_open(), late, "opening", "being opened"),
        (sequences_unknown(), late, "deduplication", "sequence ids"),
        (exclusive(), late, "exclusive", "others publish"),
        (
            creating_subscription(),
            late,
            "subscription-busy",
            "'sub' is being created",
        ),
    ];
    for (mut fixture, about, reason, text) in cases {
        let found = why(&mut fixture);
        let is_match =
            |why: &&Explanation| (why.about.as_str(), why.reason.as_str()) == (about, reason);
        let matching = found.iter().find(is_match);
        assert!(
            matching.is_some_and(|why| why.text.contains(text)),
            "{reason}: {found:?}"
        );
    }
}

#[test]
fn every_subscription_over_the_quota_is_named() {
    let named = |limits| {
        let mut fixture = Fixture::with(|settings| set_hold_quota(settings, limits));
        for (id, name) in (1..).zip(["ahead", "behind", "idle", "stuck"]) {
            fixture.subscribe(
                1,
                AddConsumer::with_defaults(id, name, SubscriptionType::Shared),
            );
            fixture.flow(1, id, 10);
        }
        fixture.producer(1, 1, Some("first"));
        (0..3).for_each(|id| fixture.publish_entry(1, 1, id, sized_entry(id, 1, 600)));
        fixture.ack(1, 1, &[at(0), at(1)]);
        fixture.ack(1, 2, &[at(0)]);
        fixture.advance(60_000);
        add_late_producer(&mut fixture, |_| {});
        let all = why(&mut fixture).into_iter();
        Vec::from_iter(all.map(|why| why.text.split('\'').nth(1).unwrap().to_owned()))
    };
    assert_eq!(named([Some(1_000), None]), ["idle", "stuck", "behind"]);
    assert_eq!(named([None, Some(10)]), ["idle", "stuck"]);
}

#[test]
fn unblocked_producer_has_no_reason() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.publish_many(3);
    assert_eq!(why(&mut fixture), []);
}

#[test]
fn subscription_explanation_includes_fenced_topic() {
    let reasons = |mut fixture: Fixture| {
        let all = explain(&mut fixture, Some("sub".to_owned()));
        Vec::from_iter(all.into_iter().map(|why| why.reason))
    };
    assert_eq!(reasons(storing(2)), ["caught-up"]);
    assert_eq!(reasons(fenced()), ["caught-up", "fenced"]);
}
