//! The broker-wide unacked message limit, which blocks the subscriptions with the most unacked
//! messages.

use super::fixture::*;
use hulse_events::SubscriptionType::Shared;

fn named(subscription: &str) -> hulse_events::AddConsumer {
    hulse_events::AddConsumer {
        subscription: subscription.to_owned(),
        ..subscribe(1, Shared)
    }
}

/// Subscription `much` has twenty unacked messages and `little` has two. Both have more backlog.
fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(60);
    for (session, subscription, permits) in [(1, "much", 20), (2, "little", 2)] {
        fixture.subscribe(session, named(subscription));
        fixture.flow(session, 1, permits);
        assert_eq!(fixture.take_deliveries(session).len(), permits as usize);
    }
    fixture
}

#[test]
fn subscription_over_its_share_is_blocked() {
    let mut fixture = fixture();
    fixture.limit_unacked(Some(16));
    for session in [1, 2] {
        fixture.flow(session, 1, 5);
    }
    assert_eq!(fixture.take_deliveries(1).len(), 0);
    assert_eq!(fixture.take_deliveries(2).len(), 5);
    let why = fixture
        .topic
        .why("much", Some(at(20)), fixture.now())
        .unwrap();
    assert_eq!(why.reason, "too-many-unacked-by-all");
    assert_eq!(fixture.find_unexplained(), None);
    // Dispatch resumes below half of the share.
    let first: Vec<_> = (0..12).map(at).collect();
    fixture.ack(1, 1, &first);
    assert_eq!(fixture.take_deliveries(1).len(), 0);
    fixture.ack(1, 1, &[at(12)]);
    assert_eq!(fixture.take_deliveries(1).len(), 5);
    assert_eq!(fixture.topic.unacked(), 7 + 5 + 7);
}

#[test]
fn subscription_that_later_exceeds_its_share_is_blocked() {
    let mut fixture = fixture();
    fixture.limit_unacked(Some(16));
    fixture.flow(2, 1, 30);
    // One more than the share, as in Pulsar.
    assert_eq!(fixture.take_deliveries(2).len(), 15);
    fixture.subscribe(3, named("new"));
    fixture.flow(3, 1, 30);
    assert_eq!(fixture.take_deliveries(3).len(), 17);
}

#[test]
fn lifting_the_limit_resumes_dispatch() {
    let mut fixture = fixture();
    fixture.limit_unacked(Some(16));
    fixture.flow(1, 1, 5);
    fixture.limit_unacked(None);
    assert_eq!(fixture.take_deliveries(1).len(), 5);
}

/// Dispatch resumes below half of both limits.
#[test]
fn why_reports_the_smaller_limit() {
    for (share, reason) in [(1000, "too-many-unacked"), (16, "too-many-unacked-by-all")] {
        let mut fixture = Fixture::with(|settings| settings.unacked_per_subscription_max = 20);
        fixture.publish_many(60);
        fixture.subscribe(1, named("much"));
        fixture.flow(1, 1, 60);
        assert_eq!(fixture.take_deliveries(1).len(), 20);
        fixture.limit_unacked(Some(share));
        let why = fixture
            .topic
            .why("much", Some(at(20)), fixture.now())
            .unwrap();
        assert_eq!(why.reason, reason, "a share of {share}");
    }
}
