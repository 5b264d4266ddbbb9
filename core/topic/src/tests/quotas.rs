//! Backlog quotas: who may publish while too much waits, who is sent away, what is given up.

use super::world::{World, add_producer, at, code, sized_entry, subscribe};
use hulse_events::{
    AccessMode, AckKind, BacklogQuota, BacklogQuotaPolicy, LogRequest, RefusalCode, SessionLetter,
    SubscriptionType, TopicLetter,
};
use hulse_model::Position;

/// What an entry of these tests weighs; about ten of them are a quota of 1000 bytes.
fn heavy() -> bytes::Bytes {
    let headers = sized_entry(0, 1, 0).len();
    sized_entry(0, 1, 100 - headers)
}

fn by_size(policy: BacklogQuotaPolicy) -> World {
    World::with(|settings| {
        settings.backlog_bytes = BacklogQuota {
            limit: Some(1000),
            policy,
        };
    })
}

fn by_age(policy: BacklogQuotaPolicy) -> World {
    World::with(|settings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(100),
            policy,
        };
    })
}

/// A subscription that wants everything, without permits; then so many entries.
fn fill(world: &mut World, entries: u64) {
    world.consumer(1, 1, SubscriptionType::Shared);
    world.producer(2, 1, Some("first"));
    for _ in 0..entries {
        world.publish_entry(2, 1, 0, heavy());
    }
    world.heard();
}

const GONE: (u64, SessionLetter) = (2, SessionLetter::CloseProducer { producer_id: 1 });

#[test]
fn beyond_the_quota_nobody_comes_to_publish_until_something_is_acknowledged() {
    use BacklogQuotaPolicy::{ProducerException, ProducerRequestHold};
    let hold = RefusalCode::ProducerBlockedQuotaExceededError;
    let exception = RefusalCode::ProducerBlockedQuotaExceededException;
    for (policy, expected) in [(ProducerRequestHold, hold), (ProducerException, exception)] {
        let mut world = by_size(policy);
        fill(&mut world, 9);
        world.producer(3, 1, None);
        assert_eq!(code(&world.heard_by(3)[0]), None, "900 bytes are within");
        world.publish_entry(2, 1, 0, heavy());
        world.producer(4, 1, None);
        assert_eq!(code(&world.heard_by(4)[0]), Some(expected));
        world.ack(1, 1, &[at(0)]);
        world.producer(4, 1, None);
        assert_eq!(code(&world.heard_by(4)[0]), None);
    }
}

#[test]
fn producers_that_are_there_are_sent_away_when_the_quota_is_looked_at() {
    let mut world = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut world, 10);
    world.advance(59_000);
    assert_eq!(world.heard(), [], "it is looked at once a minute");
    world.advance(1000);
    assert_eq!(world.heard(), [GONE]);
    assert!(
        world.reports[0].contains("1000 bytes wait"),
        "{:?}",
        world.reports
    );
}

#[test]
fn who_waits_for_those_sent_away_does_not_publish_in_their_place() {
    let mut world = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut world, 10);
    let mut add = add_producer(1);
    add.access_mode = AccessMode::WaitForExclusive;
    world.tell(3, TopicLetter::AddProducer(Box::new(add.clone())));
    let refused = Some(RefusalCode::ProducerBlockedQuotaExceededError);
    assert_eq!(code(&world.heard_by(3)[0]), refused, "who comes now");
    let mut world = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut world, 9);
    world.tell(3, TopicLetter::AddProducer(Box::new(add)));
    assert_eq!(code(&world.heard_by(3)[0]), None, "who came before waits");
    world.publish_entry(2, 1, 0, heavy());
    world.heard();
    world.advance(60_000);
    assert_eq!(code(&world.heard_by(3)[0]), refused);
}

#[test]
fn who_is_sent_away_hears_of_what_was_under_way_first() {
    let mut world = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut world, 10);
    world.prompt_log = false;
    world.publish_entry(2, 1, 10, heavy());
    world.advance(60_000);
    assert_eq!(world.heard(), []);
    world.publish_entry(2, 1, 11, heavy());
    assert_eq!(
        world.heard(),
        [(2, SessionLetter::Dropped { producer_id: 1 })]
    );
    world.answer_all();
    let heard = world.heard();
    assert!(matches!(
        heard[0].1,
        SessionLetter::Stored {
            sequence_id: 10,
            ..
        }
    ));
    assert_eq!(heard[1..], [GONE]);
}

#[test]
fn the_oldest_are_given_up_down_to_nine_tenths() {
    let mut world = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut world, 25);
    world.producer(3, 1, None);
    assert_eq!(code(&world.heard_by(3)[0]), None, "producers are welcome");
    world.advance(60_000);
    let stats = world.topic.stats();
    assert_eq!(
        stats.subscriptions[0].mark,
        at(15),
        "900 of 2500 bytes are left"
    );
    assert!(!world.heard().contains(&GONE));
    world.flow(1, 1, 100);
    assert_eq!(world.got_entries(1), (16..25).collect::<Vec<i64>>());
}

#[test]
fn a_subscription_that_is_ahead_loses_nothing() {
    let mut world = by_size(BacklogQuotaPolicy::ConsumerBacklogEviction);
    fill(&mut world, 20);
    let mut ahead = subscribe(2, SubscriptionType::Shared);
    ahead.subscription = "ahead".to_owned();
    world.subscribe(5, ahead);
    world.flow(5, 2, 100);
    let all: Vec<_> = (0..18).map(at).collect();
    world.ack(5, 2, &all);
    world.advance(60_000);
    let stats = world.topic.stats();
    let marks: Vec<_> = stats.subscriptions.iter().map(|found| found.mark).collect();
    assert_eq!(marks, [at(17), at(10)], "by name: ahead, sub");
}

#[test]
fn a_topic_at_rest_is_not_looked_at() {
    let mut world = by_size(BacklogQuotaPolicy::ProducerRequestHold);
    fill(&mut world, 3);
    world.ack(1, 1, &[at(0), at(1), at(2)]);
    world.advance(61_000);
    let before = world.wake_at;
    world.advance(600_000);
    assert_eq!((before, world.wake_at), (None, None));
}

#[test]
fn a_message_that_waits_too_long_keeps_producers_away() {
    let mut world = by_age(BacklogQuotaPolicy::ProducerException);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.wall_ms = 1_000_000;
    world.publish_at(&[1_000_000, 1_050_000]);
    world.wall_ms = 1_100_000;
    world.producer(3, 1, None);
    assert_eq!(code(&world.heard_by(3)[0]), None, "100 seconds are within");
    world.wall_ms = 1_100_001;
    world.producer(4, 1, None);
    let refused = Some(RefusalCode::ProducerBlockedQuotaExceededException);
    assert_eq!(code(&world.heard_by(4)[0]), refused);
    world.ack(1, 1, &[at(0)]);
    world.producer(4, 1, None);
    assert_eq!(code(&world.heard_by(4)[0]), None, "the next one is younger");
}

#[test]
fn its_age_is_read_once_for_all_who_wait() {
    let mut world = by_age(BacklogQuotaPolicy::ProducerRequestHold);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.publish_at(&[5]);
    world.prompt_log = false;
    for session in 3..6 {
        world.tell(session, TopicLetter::AddProducer(Box::new(add_producer(1))));
    }
    assert!(matches!(world.asked()[..], [LogRequest::ReadAt { .. }]));
    world.answer_all();
    assert_eq!(world.heard().len(), 3);
}

#[test]
fn messages_that_wait_too_long_are_given_up() {
    let mut world = by_age(BacklogQuotaPolicy::ConsumerBacklogEviction);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.publish_at(&[1000, 2000, 3000, 50_000, 99_000]);
    world.wall_ms = 50_000;
    world.advance(60_000);
    let stats = world.topic.stats();
    assert_eq!(stats.subscriptions[0].mark, at(2), "older than 90 seconds");
}

#[test]
fn what_nobody_subscribes_to_goes_at_once_when_the_disk_is_full() {
    let mut world = World::new();
    world.publish_many(3);
    assert_eq!(world.log.trims, [Position::LATEST]);
    world.log.trims.clear();
    world.change_disk(true);
    assert_eq!(world.log.trims, [Position::LATEST]);
    let mut world = World::new();
    world.publish_many(3);
    world.consumer(1, 1, SubscriptionType::Exclusive);
    world.log.trims.clear();
    world.change_disk(true);
    assert_eq!(world.log.trims, [], "somebody needs them");
    // What is acknowledged from now on goes at once too, although its ledger is open.
    world.ack_with(1, 1, Some(1), AckKind::Cumulative, at(2), None);
    assert_eq!(world.log.trims, [at(2), at(2)]);
}

#[test]
fn an_old_publish_time_at_the_end_gives_up_nothing() {
    let mut world = by_age(BacklogQuotaPolicy::ConsumerBacklogEviction);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.publish_at(&[1000, 2000]);
    world.wall_ms = 99_000;
    world.publish_at(&[99_000, 1000]);
    world.ack(1, 1, &[at(0)]);
    world.wall_ms = 50_000;
    world.advance(60_000);
    assert_eq!(world.topic.stats().subscriptions[0].mark, at(1));
    world.advance(60_000);
    assert_eq!(world.topic.stats().subscriptions[0].mark, at(1));
    assert_eq!(world.topic.stats().backlog.evictions_by_age, 1);
}

/// The oldest message is another one whenever its age has been looked up.
#[test]
fn a_producer_is_judged_though_a_busy_consumer_moves_the_mark_all_the_time() {
    let mut world = by_age(BacklogQuotaPolicy::ProducerRequestHold);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.publish_at(&[5; 20]);
    world.prompt_log = false;
    world.producer(3, 1, None);
    world.ack(1, 1, &[at(0)]);
    world.answer(0);
    assert!(!world.heard_by(3).is_empty());
}
