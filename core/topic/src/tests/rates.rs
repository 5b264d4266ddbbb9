//! Rates: what comes too fast waits, and nothing is lost or overtaken.

use super::world::{World, add_producer, at, code, entry, subscribe};
use crate::TopicSettings;
use hulse_events::{Policies, Rate, RefusalCode, SessionLetter, SubscriptionType, TopicLetter};
use std::sync::Arc;
use std::time::Duration;

/// Messages a second.
fn rate(messages: u64) -> Rate {
    Rate {
        messages,
        ..Rate::UNLIMITED
    }
}

fn receipts(world: &mut World) -> Vec<u64> {
    let sequence_of = |(_, letter)| match letter {
        SessionLetter::Stored { sequence_id, .. } => Some(sequence_id),
        _ => None,
    };
    world.heard().into_iter().filter_map(sequence_of).collect()
}

fn publish(world: &mut World, count: u64) {
    world.producer(1, 1, None);
    for sequence_id in 0..count {
        world.publish(1, 1, sequence_id);
    }
}

#[test]
fn publishes_beyond_the_rate_wait_and_keep_their_order() {
    for name in [
        "persistent://public/default/t",
        "non-persistent://public/default/t",
    ] {
        let mut world = World::named(name, |settings| settings.publish_rate = rate(10));
        world.advance(5000);
        publish(&mut world, 25);
        // A second's worth at once after a rest, and the one with which that is paid off.
        assert_eq!(receipts(&mut world), (0..11).collect::<Vec<u64>>());
        world.advance(99);
        assert_eq!(receipts(&mut world), []);
        world.advance(1);
        assert_eq!(receipts(&mut world), [11]);
        world.advance(1000);
        assert_eq!(receipts(&mut world), (12..22).collect::<Vec<u64>>());
        world.advance(1000);
        assert_eq!(receipts(&mut world), [22, 23, 24]);
    }
}

#[test]
fn a_producer_that_closes_hears_of_what_waited_first() {
    let mut world = World::with(|settings| settings.publish_rate = rate(1));
    world.advance(5000);
    publish(&mut world, 4);
    world.heard();
    let (request_id, producer_id) = (9, 1);
    world.tell(
        1,
        TopicLetter::CloseProducer {
            request_id,
            producer_id,
        },
    );
    assert_eq!(world.heard(), []);
    world.advance(2000);
    let heard = world.heard();
    assert!(matches!(
        heard[1].1,
        SessionLetter::Stored { sequence_id: 3, .. }
    ));
    let left = SessionLetter::ProducerLeft {
        request_id,
        producer_id,
    };
    assert_eq!(heard[2..], [(1, left)]);
}

#[test]
fn what_waits_of_a_connection_that_is_gone_is_not_stored() {
    let mut world = World::with(|settings| settings.publish_rate = rate(1));
    world.advance(5000);
    publish(&mut world, 4);
    world.tell(1, TopicLetter::SessionGone);
    world.advance(5000);
    assert_eq!(world.topic.stats().entries_in, 2);
}

#[test]
fn a_shutdown_does_not_wait_for_the_rate() {
    let mut world = World::with(|settings| settings.publish_rate = rate(1));
    world.advance(5000);
    publish(&mut world, 4);
    world.shut_down();
    assert_eq!(world.asleep, 1);
}

#[test]
fn a_rate_that_is_lifted_lets_everything_go_on() {
    let mut world = World::with(|settings| settings.publish_rate = rate(1));
    world.advance(5000);
    publish(&mut world, 6);
    world.heard();
    change(
        &mut world,
        &Policies {
            publish_rate: Some(rate(1_000_000)),
            ..Policies::default()
        },
    );
    assert_eq!(receipts(&mut world), [2, 3, 4, 5]);
}

fn change(world: &mut World, policies: &Policies) {
    let settings: TopicSettings = world.settings.under(policies);
    world.change_settings(Arc::new(settings));
}

/// A consumer of one subscription, which wants everything.
fn consumer(world: &mut World, session: u64, subscription: &str) {
    let mut add = subscribe(1, SubscriptionType::Shared);
    add.subscription = subscription.to_owned();
    world.subscribe(session, add);
    world.flow(session, 1, 1000);
}

#[test]
fn a_subscription_delivers_no_faster_than_it_may() {
    let mut world = World::with(|settings| settings.subscription_dispatch_rate = rate(10));
    world.publish_many(40);
    world.advance(5000);
    consumer(&mut world, 1, "one");
    consumer(&mut world, 2, "two");
    assert_eq!(world.got(1).len(), 11);
    assert_eq!(world.got(2).len(), 11, "each has its own rate");
    world.advance(1000);
    assert_eq!(world.got_entries(1), (11..21).collect::<Vec<i64>>());
    assert_eq!(world.topic.find_stalled(), None);
}

#[test]
fn all_subscriptions_of_a_topic_share_its_rate() {
    let mut world = World::with(|settings| settings.dispatch_rate = rate(10));
    world.publish_many(40);
    world.advance(5000);
    consumer(&mut world, 1, "one");
    consumer(&mut world, 2, "two");
    world.advance(1000);
    assert_eq!(world.got(1).len() + world.got(2).len(), 21);
    world.advance(6000);
    assert_eq!(
        world.got(1).len() + world.got(2).len(),
        59,
        "all of it in the end"
    );
}

#[test]
fn a_batch_counts_as_its_messages_unless_entries_are_counted() {
    for (of_entries, expected) in [(false, 2), (true, 11)] {
        let mut world = World::with(|settings| {
            settings.subscription_dispatch_rate = rate(10);
            settings.dispatch_rate_of_entries = of_entries;
        });
        world.producer(9, 1, None);
        for sequence_id in 0..20 {
            world.publish_entry(9, 1, sequence_id, entry(sequence_id, 10));
        }
        world.advance(5000);
        consumer(&mut world, 1, "sub");
        assert_eq!(world.got(1).len(), expected);
    }
}

#[test]
fn a_consumer_that_subscribes_again_and_again_is_refused() {
    let mut world = World::with(|settings| {
        settings.subscribe_rate = Rate {
            messages: 2,
            bytes: 0,
            period: Duration::from_secs(30),
        };
    });
    // At the very start: that is when everybody comes.
    let mut codes = Vec::new();
    for _ in 0..4 {
        world.consumer(1, 1, SubscriptionType::Shared);
        codes.push(code(&world.heard_by(1)[0]));
        world.leave(1, 1);
        world.heard();
    }
    let refused = Some(RefusalCode::NotAllowedError);
    assert_eq!(codes, [None, None, refused, refused]);
    world.consumer(1, 2, SubscriptionType::Shared);
    assert_eq!(code(&world.heard_by(1)[0]), None, "another consumer");
    world.advance(15_001);
    world.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(code(&world.heard_by(1)[0]), None, "after a while");
}

#[test]
fn only_types_that_are_enabled_may_subscribe() {
    let mut world = World::with(|settings| {
        settings.subscription_types = vec![SubscriptionType::Shared];
    });
    world.consumer(1, 1, SubscriptionType::Exclusive);
    assert_eq!(
        code(&world.heard_by(1)[0]),
        Some(RefusalCode::NotAllowedError)
    );
    world.consumer(1, 1, SubscriptionType::Shared);
    assert_eq!(code(&world.heard_by(1)[0]), None);
}

#[test]
fn policies_of_the_namespace_hold_in_place_of_the_settings_and_at_once() {
    let mut world = World::with(|settings| settings.producers_max = 1);
    world.producer(1, 1, None);
    world.tell(2, TopicLetter::AddProducer(Box::new(add_producer(1))));
    assert_eq!(code(&world.heard_by(2)[0]), Some(RefusalCode::ProducerBusy));
    change(
        &mut world,
        &Policies {
            producers_max: Some(0),
            ..Policies::default()
        },
    );
    world.tell(2, TopicLetter::AddProducer(Box::new(add_producer(1))));
    assert_eq!(code(&world.heard_by(2)[0]), None);
}

#[test]
fn a_limit_that_is_raised_frees_a_blocked_consumer() {
    let mut world = World::with(|settings| settings.unacked_per_consumer_max = 3);
    world.publish_many(10);
    consumer(&mut world, 1, "sub");
    assert_eq!(world.got(1).len(), 3);
    change(
        &mut world,
        &Policies {
            unacked_per_consumer_max: Some(100),
            ..Policies::default()
        },
    );
    world.ack(1, 1, &[at(0)]);
    assert_eq!(world.got(1).len(), 7);
}

#[test]
fn one_subscription_may_have_a_rate_of_its_own() {
    let mut world = World::with(|settings| settings.subscription_dispatch_rate = rate(10));
    change(
        &mut world,
        &Policies {
            rates_of_subscriptions: vec![("slow".to_owned(), rate(1))],
            ..Policies::default()
        },
    );
    world.publish_many(40);
    world.advance(5000);
    consumer(&mut world, 1, "slow");
    consumer(&mut world, 2, "other");
    assert_eq!((world.got(1).len(), world.got(2).len()), (2, 11));
    change(
        &mut world,
        &Policies {
            rates_of_subscriptions: vec![("other".to_owned(), rate(1_000_000))],
            ..Policies::default()
        },
    );
    assert_eq!(world.got(2).len(), 29, "and at once");
}

#[test]
fn whoever_a_limit_stopped_goes_on_when_it_is_lifted() {
    type Limit = fn(&mut TopicSettings) -> &mut u64;
    let limits: [Limit; 2] = [
        |settings| &mut settings.unacked_per_consumer_max,
        |settings| &mut settings.unacked_per_subscription_max,
    ];
    for limit in limits {
        for lifted in [0, 100] {
            let mut world = World::with(|settings| *limit(settings) = 3);
            world.publish_many(10);
            consumer(&mut world, 1, "sub");
            assert_eq!(world.got(1).len(), 3);
            let mut settings = (*world.settings).clone();
            *limit(&mut settings) = lifted;
            world.change_settings(Arc::new(settings));
            assert_eq!(world.got(1).len(), 7, "{lifted}");
        }
    }
}

/// They wait for the same moment, and one of them always has the first name.
#[test]
fn subscriptions_that_share_a_rate_have_equal_parts_of_it() {
    let mut world = World::with(|settings| settings.dispatch_rate = rate(10));
    world.publish_many(1000);
    world.advance(5000);
    consumer(&mut world, 1, "one");
    consumer(&mut world, 2, "two");
    world.advance(60_000);
    let (one, two) = (world.got(1).len(), world.got(2).len());
    assert!(one + two > 600 && one.abs_diff(two) < 60, "{one} and {two}");
}
