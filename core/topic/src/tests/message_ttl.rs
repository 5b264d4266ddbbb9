//! Message expiry by TTL.

use super::fixture::{Fixture, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AckKind, SeekTarget, TopicCommand};
use std::sync::Arc;
use std::time::Duration;

const MINUTE_MS: u64 = 60_000;

/// Three messages at minute 0 and two at minute 10, with a TTL of eight minutes.
fn with_five_messages() -> Fixture {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    fixture.publish_at(&[0, 1, 2, 10 * MINUTE_MS, 10 * MINUTE_MS + 1]);
    fixture
}

fn backlog(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn expired_messages_are_acknowledged() {
    let mut fixture = with_five_messages();
    fixture.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 5);
    fixture.advance(5 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 2);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].expired.0, 3);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [3, 4]);
    fixture.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 0, "delivered messages expire too");
}

#[test]
fn nothing_expires_without_ttl() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Exclusive);
    fixture.publish_at(&[0, 1]);
    fixture.advance(10_000 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 2);
}

#[test]
fn expiry_runs_on_topic_load() {
    let mut fixture = with_five_messages();
    fixture.crash();
    fixture.now = hulse_model::Instant(12 * MINUTE_MS * 1_000_000);
    fixture.consumer(1, 1, Shared);
    assert_eq!(backlog(&fixture), 2);
}

#[test]
fn topic_stays_loaded_until_messages_expire() {
    let mut fixture = with_five_messages();
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.advance(15 * MINUTE_MS);
    assert_eq!(fixture.unload_count, 0);
    fixture.advance(15 * MINUTE_MS);
    assert_eq!(fixture.unload_count, 1);
    assert_eq!(fixture.log.cursors.len(), 1);
}

#[test]
fn expiry_starts_when_ttl_is_set() {
    let mut fixture = Fixture::new();
    fixture.consumer(1, 1, Shared);
    fixture.publish_at(&[0, 1]);
    let mut settings = (*fixture.settings).clone();
    settings.message_ttl = Duration::from_secs(1);
    fixture.change_settings(Arc::new(settings));
    fixture.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 0);
    fixture.flow(1, 1, 10);
    assert!(!fixture.take_entry_ids(1).contains(&at(0).entry));
}

#[test]
fn closing_topic_sets_no_expiry_timer() {
    let mut fixture = with_five_messages();
    fixture.send(1, TopicCommand::SessionClosed);
    fixture.send(900, TopicCommand::SessionClosed);
    fixture.auto_complete_log = false;
    fixture.advance(30 * MINUTE_MS);
    let now = fixture.now().instant;
    assert!(
        fixture.next_deadline.is_none_or(|at| at > now),
        "{:?}",
        fixture.next_deadline
    );
}

/// Acknowledged entries remain as long as their ledger, and producer clocks can be wrong.
#[test]
fn old_publish_time_on_last_entry_does_not_expire_earlier_ones() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    fixture.publish_at(&[0, 10 * MINUTE_MS]);
    fixture.wall_ms = 10 * MINUTE_MS;
    fixture.publish_at(&[0]);
    fixture.wall_ms = 0;
    fixture.ack(1, 1, &[at(0)]);
    fixture.advance(11 * MINUTE_MS);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1, 2]);
}

#[test]
fn recently_stored_entry_survives_old_publish_time() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    fixture.publish_at(&[0, 0]);
    fixture.advance(9 * MINUTE_MS);
    fixture.publish_at(&[9 * MINUTE_MS, 0]);
    fixture.advance(2 * MINUTE_MS);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [2, 3]);
    fixture.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 0, "it does not stay for ever");
}

/// Otherwise the entry and all later ones would outlive the TTL by the producer's clock skew.
#[test]
fn future_publish_time_does_not_prevent_expiry() {
    let year_ms = 365 * 24 * 60 * MINUTE_MS;
    for times in [[year_ms, 0, 0], [year_ms; 3]] {
        for is_reloaded in [false, true] {
            let mut fixture =
                Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
            fixture.consumer(1, 1, Shared);
            for time in times {
                fixture.publish_with_time(time);
            }
            if is_reloaded {
                fixture.log.sealed = vec![(at(0).ledger, 1000)];
                fixture.crash();
                fixture.consumer(1, 1, Shared);
            }
            fixture.advance(7 * MINUTE_MS);
            assert_eq!(backlog(&fixture), 3);
            fixture.advance(10 * MINUTE_MS);
            assert_eq!(backlog(&fixture), 0, "{times:?} {is_reloaded}");
        }
    }
}

/// A machine without a clock battery starts in 1970 until it synchronizes.
#[test]
fn publish_time_is_used_if_broker_clock_was_slow() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    fixture.publish_with_time(1000 * MINUTE_MS);
    fixture.wall_ms = 1000 * MINUTE_MS;
    fixture.advance(6 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 1);
    fixture.advance(10 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 0);
}

/// After a restart the times at which entries were stored are unknown.
#[test]
fn expiry_is_evaluated_per_subscription() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    let mut ahead = subscribe(1, Shared);
    ahead.subscription = "ahead".to_owned();
    fixture.subscribe(2, ahead);
    fixture.publish_at(&[10 * MINUTE_MS, 0, 0, 10 * MINUTE_MS]);
    fixture.ack(2, 1, &[at(0)]);
    fixture.advance(1000);
    fixture.crash();
    fixture.now = hulse_model::Instant(12 * MINUTE_MS * 1_000_000);
    fixture.publish_many(0);
    let left = |found: &crate::SubscriptionStats| found.backlog_entries;
    let stats = fixture.topic.stats();
    assert_eq!(
        Vec::from_iter(stats.subscriptions.iter().map(left)),
        [1, 4],
        "by name: ahead, sub"
    );
}

#[test]
fn old_last_entry_does_not_expire_backlog_after_restart() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    let young = 10 * MINUTE_MS;
    fixture.publish_at(&[0, young, young, young, 0]);
    fixture.crash();
    fixture.now = hulse_model::Instant(12 * MINUTE_MS * 1_000_000);
    fixture.publish_many(0);
    assert_eq!(backlog(&fixture), 4);
}

#[test]
fn expiry_completes_when_mark_delete_moves_during_search() {
    let mut fixture = with_five_messages();
    fixture.advance(9 * MINUTE_MS);
    fixture.auto_complete_log = false;
    fixture.advance(2 * MINUTE_MS);
    assert!(
        !fixture.pending_requests().is_empty(),
        "the search has started"
    );
    fixture.ack(1, 1, &[at(0)]);
    fixture.complete_all();
    assert_eq!(backlog(&fixture), 2);
}

/// The topic is idle and fully acknowledged before the seek.
#[test]
fn ttl_applies_after_seeking_back() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Exclusive);
    fixture.publish_at(&[0, 1, 2]);
    fixture.ack_with(1, 1, Some(1), AckKind::Cumulative, at(2), None);
    fixture.advance(11 * MINUTE_MS);
    fixture.seek(1, SeekTarget::Id(at(0), None));
    assert_eq!(backlog(&fixture), 3);
    fixture.advance(30 * MINUTE_MS);
    assert_eq!(backlog(&fixture), 0);
}

#[test]
fn a_shorter_ttl_acts_at_once() {
    let mut fixture = with_five_messages();
    fixture.advance(3000);
    let mut settings = (*fixture.settings).clone();
    settings.message_ttl = Duration::from_secs(1);
    fixture.change_settings(Arc::new(settings));
    assert_eq!(backlog(&fixture), 2);
}

/// Resent and replicated messages follow newer ones, here in the middle where the search looks.
#[test]
fn old_entries_do_not_take_a_newer_one_before_them() {
    for is_admin in [false, true] {
        let ttl = Duration::from_secs(if is_admin { 0 } else { 480 });
        let mut fixture = Fixture::with(|settings| settings.message_ttl = ttl);
        fixture.consumer(1, 1, Shared);
        fixture.publish_at(&[0, 0, 10 * MINUTE_MS, 0, 0, 0, 0, 0]);
        fixture.crash();
        fixture.now = hulse_model::Instant(12 * MINUTE_MS * 1_000_000);
        fixture.publish_many(0);
        if is_admin {
            let (subscription, until) = (
                "sub".to_owned(),
                hulse_events::Expiry::OlderThanSeconds(480),
            );
            super::admin_ops::assert_done(
                &mut fixture,
                hulse_events::AdminOp::Expire {
                    subscription,
                    until,
                },
            );
        }
        assert_eq!(backlog(&fixture), 6);
    }
}

#[test]
fn entries_that_were_stored_long_enough_ago_expire_unread() {
    let mut fixture = Fixture::with(|settings| settings.message_ttl = Duration::from_secs(480));
    fixture.consumer(1, 1, Shared);
    fixture.publish_many(1000);
    fixture.advance(11 * MINUTE_MS);
    assert!(backlog(&fixture) == 0 && fixture.log.entries_read < 20);
}
