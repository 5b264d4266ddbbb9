//! Why a producer waits: each reason, in the situation that it is meant for.

use super::world::{World, add_producer, entry, sized_entry};
use crate::TopicSettings;
use hulse_events::{
    AccessMode, AddProducer, BacklogQuota, BacklogQuotaPolicy, Rate, SessionLetter,
    SubscriptionType, TaskResult, TopicLetter, TopicTask, Why,
};
use std::time::Duration;

/// As `hulse why TOPIC` hears it.
fn why(world: &mut World) -> Vec<Why> {
    let all = explain(world, None).into_iter();
    all.filter(|why| why.about.starts_with("producer"))
        .collect()
}

fn explain(world: &mut World, subscription: Option<String>) -> Vec<Why> {
    let task = Box::new(TopicTask::Explain {
        subscription,
        message: None,
    });
    let request_id = 5;
    world.tell(7, TopicLetter::DoTask { request_id, task });
    let heard = world.heard_by(7);
    let [
        SessionLetter::TaskDone {
            result: Ok(TaskResult::Why(all)),
            ..
        },
    ] = heard.as_slice()
    else {
        panic!("{heard:?}");
    };
    all.clone()
}

fn come(world: &mut World, change: impl FnOnce(&mut AddProducer)) {
    let mut add = add_producer(1);
    add.name = Some("late".to_owned());
    change(&mut add);
    world.tell(2, TopicLetter::AddProducer(Box::new(add)));
}

fn too_fast() -> World {
    let mut world = World::with(|settings| {
        settings.publish_rate = Rate {
            messages: 1,
            bytes: 0,
            period: Duration::from_secs(1),
        };
    });
    world.publish_many(3);
    world
}

/// A producer with so many publishes that storage has not answered.
fn storing(publishes: u64) -> World {
    let mut world = World::new();
    world.consumer(3, 1, SubscriptionType::Shared);
    world.producer(1, 1, Some("first"));
    world.prompt_log = false;
    for sequence_id in 0..publishes {
        world.publish_entry(1, 1, sequence_id, entry(sequence_id, 1));
        world.advance(2_000);
    }
    world
}

fn fenced() -> World {
    let mut world = storing(2);
    world.log.appends_to_fail = 1;
    world.answer(0);
    world
}

fn full_disk() -> World {
    let mut world = World::new();
    world.publish_many(1);
    world.change_disk(true);
    world
}

fn hold_to(settings: &mut TopicSettings, limits: [Option<u64>; 2]) {
    let policy = BacklogQuotaPolicy::ProducerRequestHold;
    let [bytes, age] = limits.map(|limit| BacklogQuota { limit, policy });
    (settings.backlog_bytes, settings.backlog_age) = (bytes, age);
    settings.backlog_check_interval = Duration::ZERO;
}

/// `limits`: bytes, and seconds. The entry was published at 1 ms, and now it is much later.
fn beyond_quota(limits: [Option<u64>; 2]) -> World {
    with_old_entry(World::with(|settings| hold_to(settings, limits)))
}

fn with_old_entry(mut world: World) -> World {
    world.consumer(1, 1, SubscriptionType::Shared);
    world.producer(1, 1, Some("first"));
    world.publish_entry(1, 1, 0, sized_entry(0, 1, 2_000));
    world.advance(60_000);
    world
}

fn too_old() -> World {
    let mut world = beyond_quota([None, Some(10)]);
    come(&mut world, |_| {});
    world
}

/// There are too many bytes, too, but for those entries would be evicted.
fn too_old_and_too_large() -> World {
    let mut world = with_old_entry(World::with(|settings| {
        hold_to(settings, [Some(1_000), Some(10)]);
        settings.backlog_bytes.policy = BacklogQuotaPolicy::ConsumerBacklogEviction;
    }));
    come(&mut world, |_| {});
    world
}

/// Nobody has subscribed.
fn too_many_dead_letters() -> World {
    let mut world = World::named("persistent://public/default/t-sub-DLQ", |settings| {
        hold_to(settings, [Some(1_000), None]);
    });
    world.producer(1, 1, Some("first"));
    world.publish_entry(1, 1, 0, sized_entry(0, 1, 2_000));
    come(&mut world, |_| {});
    world
}

fn age_unknown() -> World {
    let mut world = beyond_quota([None, Some(10)]);
    world.prompt_log = false;
    come(&mut world, |_| {});
    world
}

fn name_taken() -> World {
    let mut world = World::new();
    world.producer(1, 1, Some("late"));
    come(&mut world, |_| {});
    world
}

fn not_open() -> World {
    let mut world = World::new();
    world.prompt_log = false;
    come(&mut world, |_| {});
    world
}

fn sequences_unknown() -> World {
    let mut world = World::with(|settings| settings.deduplication.is_active = true);
    world.publish_many(3);
    world.crash();
    world.prompt_log = false;
    come(&mut world, |_| {});
    world.answer(0);
    world
}

fn exclusive() -> World {
    let mut world = World::new();
    world.producer(1, 1, Some("first"));
    come(&mut world, |add| {
        add.access_mode = AccessMode::WaitForExclusive;
    });
    world
}

fn subscription_is_made() -> World {
    let mut world = World::new();
    world.producer(1, 1, Some("first"));
    world.prompt_log = false;
    come(&mut world, |add| {
        add.initial_subscription = Some("sub".to_owned());
    });
    world
}

#[test]
fn each_reason_is_told_with_what_would_end_it() {
    let late = "producer 'late'";
    let all = "producer '(all)'";
    let cases = [
        (too_fast(), all, "rate-limited", "2 publishes wait"),
        (
            storing(3),
            all,
            "storing",
            "3 publishes are on their way to the disk, the first one for 6 s",
        ),
        (fenced(), all, "fenced", "until storage has answered"),
        (full_disk(), all, "disk-full", "until there is room"),
        (
            beyond_quota([Some(1_000), None]),
            all,
            "backlog-quota",
            "'sub' has acknowledged more: it has 20",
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
            "until somebody has subscribed",
        ),
        (age_unknown(), late, "backlog-age", "being looked up"),
        (name_taken(), late, "name-taken", "connection 1 is asked"),
        (not_open(), late, "opening", "being opened"),
        (sequences_unknown(), late, "deduplication", "sequence ids"),
        (exclusive(), late, "exclusive", "others publish"),
        (
            subscription_is_made(),
            late,
            "subscription-busy",
            "'sub' is being made",
        ),
    ];
    for (mut world, about, reason, text) in cases {
        let found = why(&mut world);
        let is_it = |why: &&Why| (why.about.as_str(), why.reason.as_str()) == (about, reason);
        let said = found.iter().find(is_it);
        assert!(
            said.is_some_and(|why| why.text.contains(text)),
            "{reason}: {found:?}"
        );
    }
}

#[test]
fn who_does_not_wait_has_no_reason() {
    let mut world = World::new();
    world.consumer(1, 1, SubscriptionType::Shared);
    world.publish_many(3);
    assert_eq!(why(&mut world), []);
}

#[test]
fn who_asks_about_a_subscription_hears_that_its_topic_is_fenced() {
    let reasons = |mut world: World| {
        let all = explain(&mut world, Some("sub".to_owned()));
        Vec::from_iter(all.into_iter().map(|why| why.reason))
    };
    assert_eq!(reasons(storing(2)), ["caught-up"]);
    assert_eq!(reasons(fenced()), ["caught-up", "fenced"]);
}
