//! Messages that nobody has acknowledged in time.

use super::world::{World, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AckKind, SeekTarget, TopicLetter};
use std::sync::Arc;
use std::time::Duration;

const MINUTE_MS: u64 = 60_000;

/// Three messages of the first minute, two of the tenth; they live for eight minutes.
fn with_five() -> World {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    world.publish_at(&[0, 1, 2, 10 * MINUTE_MS, 10 * MINUTE_MS + 1]);
    world
}

fn backlog(world: &World) -> u64 {
    world.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn what_is_too_old_is_taken_as_acknowledged() {
    let mut world = with_five();
    world.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&world), 5);
    world.advance(5 * MINUTE_MS);
    assert_eq!(backlog(&world), 2);
    let stats = world.topic.stats();
    assert_eq!(stats.subscriptions[0].expired.0, 3);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [3, 4]);
    world.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&world), 0, "also what a consumer holds");
}

#[test]
fn nothing_expires_where_nobody_wants_that() {
    let mut world = World::new();
    world.consumer(1, 1, Exclusive);
    world.publish_at(&[0, 1]);
    world.advance(10_000 * MINUTE_MS);
    assert_eq!(backlog(&world), 2);
}

#[test]
fn a_topic_is_looked_through_when_it_is_opened() {
    let mut world = with_five();
    world.crash();
    world.now = hulse_model::Moment(12 * MINUTE_MS * 1_000_000);
    world.consumer(1, 1, Shared);
    assert_eq!(backlog(&world), 2);
}

#[test]
fn a_topic_stays_open_for_what_will_expire() {
    let mut world = with_five();
    world.tell(1, TopicLetter::SessionGone);
    world.tell(900, TopicLetter::SessionGone);
    world.advance(15 * MINUTE_MS);
    assert_eq!(world.asleep, 0);
    world.advance(15 * MINUTE_MS);
    assert_eq!(world.asleep, 1);
    assert_eq!(world.log.cursors.len(), 1);
}

#[test]
fn it_begins_when_the_settings_say_so() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.publish_at(&[0, 1]);
    let mut settings = (*world.settings).clone();
    settings.message_ttl = Duration::from_secs(1);
    world.change_settings(Arc::new(settings));
    world.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&world), 0);
    world.flow(1, 1, 10);
    assert!(!world.got_entries(1).contains(&at(0).entry));
}

#[test]
fn a_topic_that_is_being_closed_is_not_woken_for_what_would_expire() {
    let mut world = with_five();
    world.tell(1, TopicLetter::SessionGone);
    world.tell(900, TopicLetter::SessionGone);
    world.prompt_log = false;
    world.advance(30 * MINUTE_MS);
    let now = world.now().moment;
    assert!(
        world.wake_at.is_none_or(|at| at > now),
        "{:?}",
        world.wake_at
    );
}

/// Acknowledged entries stay as long as their ledger does, and clocks of producers are wrong.
#[test]
fn an_old_publish_time_at_the_end_takes_nothing_along() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    world.publish_at(&[0, 10 * MINUTE_MS]);
    world.wall_ms = 10 * MINUTE_MS;
    world.publish_at(&[0]);
    world.wall_ms = 0;
    world.ack(1, 1, &[at(0)]);
    world.advance(11 * MINUTE_MS);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [1, 2]);
}

#[test]
fn what_was_stored_in_time_stays_whatever_its_producer_says() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    world.publish_at(&[0, 0]);
    world.advance(9 * MINUTE_MS);
    world.publish_at(&[9 * MINUTE_MS, 0]);
    world.advance(2 * MINUTE_MS);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [2, 3]);
    world.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&world), 0, "it does not stay for ever");
}

/// It would live as long as its producer's clock is ahead, and everything behind it.
#[test]
fn a_publish_time_that_has_not_come_yet_keeps_nothing() {
    let year_ms = 365 * 24 * 60 * MINUTE_MS;
    for times in [[year_ms, 0, 0], [year_ms; 3]] {
        for is_loaded_anew in [false, true] {
            let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
            world.consumer(1, 1, Shared);
            for time in times {
                world.publish_claiming(time);
            }
            if is_loaded_anew {
                world.log.sealed = vec![(at(0).ledger, 1000)];
                world.crash();
                world.consumer(1, 1, Shared);
            }
            world.advance(7 * MINUTE_MS);
            assert_eq!(backlog(&world), 3);
            world.advance(10 * MINUTE_MS);
            assert_eq!(backlog(&world), 0, "{times:?} {is_loaded_anew}");
        }
    }
}

/// A machine without a battery begins in 1970, until it has asked somebody.
#[test]
fn what_came_while_the_clock_of_the_broker_was_behind_is_as_old_as_it_says() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    world.publish_claiming(1000 * MINUTE_MS);
    world.wall_ms = 1000 * MINUTE_MS;
    world.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&world), 1);
    world.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&world), 0);
}

/// Since the start nobody knows when an entry was stored.
#[test]
fn each_subscription_is_judged_by_what_it_has_before_it() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    let mut ahead = subscribe(1, Shared);
    ahead.subscription = "ahead".to_owned();
    world.subscribe(2, ahead);
    world.publish_at(&[0, 10 * MINUTE_MS, 0, 10 * MINUTE_MS]);
    world.ack(2, 1, &[at(0)]);
    world.advance(1000);
    world.crash();
    world.now = hulse_model::Moment(12 * MINUTE_MS * 1_000_000);
    world.publish_many(0);
    let left = |found: &crate::SubscriptionStats| found.backlog_entries;
    let stats = world.topic.stats();
    assert_eq!(
        Vec::from_iter(stats.subscriptions.iter().map(left)),
        [3, 1],
        "by name: ahead, sub"
    );
}

#[test]
fn the_last_one_does_not_speak_for_all() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Shared);
    let young = 10 * MINUTE_MS;
    world.publish_at(&[0, young, young, young, 0]);
    world.crash();
    world.now = hulse_model::Moment(12 * MINUTE_MS * 1_000_000);
    world.publish_many(0);
    assert_eq!(backlog(&world), 4);
}

#[test]
fn what_is_too_old_expires_though_the_mark_moves_while_it_is_looked_for() {
    let mut world = with_five();
    world.advance(9 * MINUTE_MS);
    world.prompt_log = false;
    world.advance(2 * MINUTE_MS);
    assert!(!world.asked().is_empty(), "it looks");
    world.ack(1, 1, &[at(0)]);
    world.answer_all();
    assert_eq!(backlog(&world), 2);
}

/// Nobody publishes any more, and everything was acknowledged.
#[test]
fn who_goes_back_to_old_messages_is_held_to_their_lifetime_too() {
    let mut world = World::with(|settings| settings.message_ttl = Duration::from_secs(480));
    world.consumer(1, 1, Exclusive);
    world.publish_at(&[0, 1, 2]);
    world.ack_with(1, 1, Some(1), AckKind::Cumulative, at(2), None);
    world.advance(11 * MINUTE_MS);
    world.seek(1, SeekTarget::Id(at(0), None));
    assert_eq!(backlog(&world), 3);
    world.advance(30 * MINUTE_MS);
    assert_eq!(backlog(&world), 0);
}
