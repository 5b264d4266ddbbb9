//! While all consumers of the broker together hold too many messages, those who hold the most of them get no more.

use super::world::*;
use hulse_events::SubscriptionType::Shared;

fn named(subscription: &str) -> hulse_events::AddConsumer {
    hulse_events::AddConsumer {
        subscription: subscription.to_owned(),
        ..subscribe(1, Shared)
    }
}

/// Subscription `much` holds twenty messages, `little` two; there are more.
fn world() -> World {
    let mut world = World::new();
    world.publish_many(60);
    for (session, subscription, permits) in [(1, "much", 20), (2, "little", 2)] {
        world.subscribe(session, named(subscription));
        world.flow(session, 1, permits);
        assert_eq!(world.got(session).len(), permits as usize);
    }
    world
}

#[test]
fn who_holds_more_than_its_share_gets_no_more() {
    let mut world = world();
    world.limit_unacked(Some(16));
    for session in [1, 2] {
        world.flow(session, 1, 5);
    }
    assert_eq!(world.got(1).len(), 0);
    assert_eq!(world.got(2).len(), 5);
    let why = world.topic.why("much", Some(at(20)), world.now()).unwrap();
    assert_eq!(why.reason, "too-many-unacked-by-all");
    assert_eq!(world.topic.find_stalled(), None);
    // Half of its share and one more.
    let first: Vec<_> = (0..12).map(at).collect();
    world.ack(1, 1, &first);
    assert_eq!(world.got(1).len(), 0);
    world.ack(1, 1, &[at(12)]);
    assert_eq!(world.got(1).len(), 5);
    assert_eq!(world.topic.unacked(), 7 + 5 + 7);
}

#[test]
fn whoever_comes_to_hold_too_many_meanwhile_is_stopped_too() {
    let mut world = world();
    world.limit_unacked(Some(16));
    world.flow(2, 1, 30);
    // One more than the share, as in Pulsar.
    assert_eq!(world.got(2).len(), 15);
    world.subscribe(3, named("new"));
    world.flow(3, 1, 30);
    assert_eq!(world.got(3).len(), 17);
}

#[test]
fn when_it_is_over_all_go_on() {
    let mut world = world();
    world.limit_unacked(Some(16));
    world.flow(1, 1, 5);
    world.limit_unacked(None);
    assert_eq!(world.got(1).len(), 5);
}

/// It goes on when it is below half of both.
#[test]
fn of_two_limits_the_smaller_one_is_named() {
    for (share, reason) in [(1000, "too-many-unacked"), (16, "too-many-unacked-by-all")] {
        let mut world = World::with(|settings| settings.unacked_per_subscription_max = 20);
        world.publish_many(60);
        world.subscribe(1, named("much"));
        world.flow(1, 1, 60);
        assert_eq!(world.got(1).len(), 20);
        world.limit_unacked(Some(share));
        let why = world.topic.why("much", Some(at(20)), world.now()).unwrap();
        assert_eq!(why.reason, reason, "a share of {share}");
    }
}
