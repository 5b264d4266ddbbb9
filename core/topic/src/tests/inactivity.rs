//! Inactive topics and expiring subscriptions while the topic is loaded. The shard's tests cover
//! unloaded topics.

use super::admin_ops::{assert_done, outcome, submit};
use super::fixture::{Fixture, at};
use super::subscription_control::{op, redrive, returned};
use crate::TopicSettings;
use hulse_events::InactiveTopicMode::{NoSubscriptions, SubscriptionsCaughtUp};
use hulse_events::SubscriptionType::Shared;
use hulse_events::{AdminOp, Control, InactiveTopicMode, InactiveTopicPolicy, TopicCommand};
use std::time::Duration;

const MINUTE: u64 = 60_000;

fn staying_loaded(name: &str, change: impl FnOnce(&mut TopicSettings)) -> Fixture {
    Fixture::named(name, |settings| {
        settings.idle_timeout = Duration::MAX;
        settings.idle_timeout_after_write = Duration::MAX;
        change(settings);
    })
}

fn after_two_minutes(mode: InactiveTopicMode) -> InactiveTopicPolicy {
    InactiveTopicPolicy {
        is_enabled: true,
        mode,
        duration_max: Duration::from_secs(120),
    }
}

fn deleting(mode: InactiveTopicMode) -> Fixture {
    staying_loaded("t", |settings| {
        settings.inactive_topics = after_two_minutes(mode)
    })
}

fn publish_and_leave(fixture: &mut Fixture, count: u64) {
    fixture.publish_many(count);
    fixture.send(900, TopicCommand::SessionClosed);
}

#[track_caller]
fn assert_deleted_after(fixture: &mut Fixture, millis: u64) {
    fixture.advance(millis - 1);
    assert_eq!(fixture.inactive_reports, 0, "reported too early");
    fixture.advance(1);
    assert_eq!(fixture.inactive_reports, 1);
    assert_done(
        fixture,
        AdminOp::UnloadUnused {
            must_be_inactive: true,
        },
    );
}

#[track_caller]
fn assert_kept(fixture: &mut Fixture) {
    fixture.advance(60 * MINUTE);
    assert_eq!(fixture.inactive_reports, 0);
}

#[test]
fn an_inactive_topic_is_kept_by_default() {
    let mut fixture = staying_loaded("t", |_| {});
    publish_and_leave(&mut fixture, 1);
    assert_kept(&mut fixture);
}

#[test]
fn a_topic_is_deleted_once_it_has_had_no_producer_or_subscription() {
    let mut fixture = deleting(NoSubscriptions);
    fixture.publish_many(1);
    assert_kept(&mut fixture);
    fixture.consumer(1, 1, Shared);
    fixture.ack(1, 1, &[at(0)]);
    fixture.close_consumer(1, 1);
    fixture.send(900, TopicCommand::SessionClosed);
    assert_kept(&mut fixture);
    fixture.consumer(1, 1, Shared);
    fixture.unsubscribe(1, false);
    fixture.advance(MINUTE);
    publish_and_leave(&mut fixture, 0);
    assert_deleted_after(&mut fixture, 2 * MINUTE);
}

#[test]
fn a_caught_up_topic_is_deleted_but_not_with_a_backlog_or_a_consumer() {
    let mut fixture = deleting(SubscriptionsCaughtUp);
    fixture.consumer(1, 1, Shared);
    fixture.close_consumer(1, 1);
    publish_and_leave(&mut fixture, 1);
    assert_kept(&mut fixture);
    fixture.consumer(1, 1, Shared);
    fixture.ack(1, 1, &[at(0)]);
    assert_kept(&mut fixture);
    fixture.close_consumer(1, 1);
    assert_deleted_after(&mut fixture, 2 * MINUTE);
}

#[test]
fn retention_keeps_an_inactive_topic_with_entries() {
    let retaining = |age, entries| {
        let mut fixture = staying_loaded("t", |settings| {
            settings.inactive_topics = after_two_minutes(NoSubscriptions);
            settings.retention_age = age;
        });
        publish_and_leave(&mut fixture, entries);
        fixture
    };
    assert_kept(&mut retaining(None, 1));
    assert_deleted_after(&mut retaining(None, 0), 2 * MINUTE);
    assert_deleted_after(
        &mut retaining(Some(Duration::from_secs(600)), 1),
        10 * MINUTE,
    );
}

fn non_persistent(local_name: &str) -> Fixture {
    let name = format!("non-persistent://public/default/{local_name}");
    Fixture::named(&name, |settings| {
        settings.inactive_topics = after_two_minutes(NoSubscriptions);
    })
}

#[test]
fn a_non_persistent_topic_stays_loaded_until_it_is_deleted() {
    let mut fixture = non_persistent("t");
    publish_and_leave(&mut fixture, 0);
    assert_deleted_after(&mut fixture, 2 * MINUTE);
}

#[test]
fn a_non_persistent_topic_that_is_in_the_metadata_is_kept() {
    let mut created = non_persistent("t");
    created.log.existence.exists = true;
    let mut partition = non_persistent("t-partition-0");
    partition.log.existence.partitions = Some(1);
    for mut fixture in [created, partition] {
        publish_and_leave(&mut fixture, 0);
        assert_kept(&mut fixture);
    }
}

#[test]
fn dead_letters_keep_an_inactive_topic() {
    let mut fixture = staying_loaded("t-DLQ", |settings| {
        settings.inactive_topics = after_two_minutes(NoSubscriptions)
    });
    publish_and_leave(&mut fixture, 1);
    assert_kept(&mut fixture);
}

#[test]
fn a_client_has_time_to_connect_after_its_schema_check() {
    let mut fixture = staying_loaded("t", |settings| {
        settings.inactive_topics = InactiveTopicPolicy {
            is_enabled: true,
            ..InactiveTopicPolicy::default()
        };
    });
    publish_and_leave(&mut fixture, 0);
    fixture.advance(MINUTE - 1);
    fixture.send(
        1,
        TopicCommand::Prepare {
            request_id: 1,
            may_create: true,
        },
    );
    assert_deleted_after(&mut fixture, MINUTE);
}

#[test]
fn a_topic_that_was_used_since_its_report_is_not_closed() {
    let mut fixture = deleting(NoSubscriptions);
    publish_and_leave(&mut fixture, 0);
    fixture.advance(2 * MINUTE);
    assert_eq!(fixture.inactive_reports, 1);
    publish_and_leave(&mut fixture, 1);
    submit(
        &mut fixture,
        AdminOp::UnloadUnused {
            must_be_inactive: true,
        },
    );
    assert_eq!(
        outcome(&mut fixture),
        Err(hulse_events::ErrorCode::NotAllowedError)
    );
}

#[test]
fn an_inactive_partition_deletes_its_log() {
    let mut fixture = staying_loaded("t-partition-0", |settings| {
        settings.inactive_topics = after_two_minutes(NoSubscriptions)
    });
    fixture.log.existence.partitions = Some(1);
    publish_and_leave(&mut fixture, 0);
    fixture.advance(2 * MINUTE);
    assert!(!fixture.log.existence.exists);
}

#[test]
fn disabling_the_policy_keeps_the_topic() {
    let mut fixture = deleting(NoSubscriptions);
    publish_and_leave(&mut fixture, 1);
    fixture.change_settings(staying_loaded("t", |_| {}).settings);
    assert_kept(&mut fixture);
}

fn expiring_after_20_minutes() -> Fixture {
    let mut fixture = staying_loaded("t", |settings| {
        settings.subscription_expiry = Duration::from_secs(1200)
    });
    fixture.consumer(1, 1, Shared);
    fixture
}

#[track_caller]
fn assert_expires_after(fixture: &mut Fixture, millis: u64) {
    fixture.advance(millis - 1);
    assert_eq!(fixture.log.cursors.len(), 1, "expired too early");
    fixture.advance(1);
    assert_eq!(fixture.log.cursors.len(), 0, "not expired");
    assert_eq!(fixture.topic.stats().subscriptions, []);
}

fn restart_after(fixture: &mut Fixture, millis: u64) {
    fixture.crash();
    fixture.advance(millis);
    assert_done(fixture, AdminOp::Open);
}

#[test]
fn a_subscription_expires_only_without_consumers() {
    let mut fixture = expiring_after_20_minutes();
    fixture.advance(60 * MINUTE);
    fixture.close_consumer(1, 1);
    fixture.advance(19 * MINUTE);
    fixture.consumer(1, 1, Shared);
    fixture.advance(60 * MINUTE);
    fixture.close_consumer(1, 1);
    fixture.publish_many(3);
    assert_expires_after(&mut fixture, 20 * MINUTE);
}

#[test]
fn a_paused_subscription_does_not_expire_and_gets_the_full_time_when_resumed() {
    for restarts in [false, true] {
        let mut fixture = expiring_after_20_minutes();
        fixture.close_consumer(1, 1);
        fixture.advance(15 * MINUTE);
        assert_done(&mut fixture, op(Control::Pause(true)));
        if restarts {
            restart_after(&mut fixture, MINUTE);
        }
        fixture.advance(60 * MINUTE);
        assert_eq!(fixture.log.cursors.len(), 1, "expired during the pause");
        assert_done(&mut fixture, op(Control::Pause(false)));
        fixture.advance(5 * MINUTE);
        // A repeated command changes nothing.
        assert_done(&mut fixture, op(Control::Pause(false)));
        assert_expires_after(&mut fixture, 15 * MINUTE);
    }
}

#[test]
fn the_time_without_consumers_outlives_a_restart() {
    let mut fixture = expiring_after_20_minutes();
    fixture.close_consumer(1, 1);
    fixture.advance(10 * MINUTE);
    restart_after(&mut fixture, MINUTE);
    assert_expires_after(&mut fixture, 9 * MINUTE);
}

#[test]
fn consumers_have_a_grace_period_after_a_long_outage() {
    let mut fixture = expiring_after_20_minutes();
    fixture.close_consumer(1, 1);
    fixture.advance(MINUTE);
    restart_after(&mut fixture, 60 * MINUTE);
    assert_expires_after(&mut fixture, 5 * MINUTE);
}

#[test]
fn an_outage_does_not_count_for_a_connected_consumer() {
    for is_graceful in [false, true] {
        let mut fixture = expiring_after_20_minutes();
        fixture.close_consumer(1, 1);
        fixture.advance(MINUTE);
        fixture.consumer(1, 1, Shared);
        fixture.advance(MINUTE);
        if is_graceful {
            fixture.shut_down();
        }
        restart_after(&mut fixture, 60 * MINUTE);
        assert_expires_after(&mut fixture, 20 * MINUTE);
    }
}

#[test]
fn a_failed_expiry_is_repeated() {
    let mut fixture = expiring_after_20_minutes();
    fixture.close_consumer(1, 1);
    fixture.log.deletes_to_fail = 1;
    assert_expires_after(&mut fixture, 25 * MINUTE);
}

#[test]
fn a_replicated_subscription_does_not_expire() {
    let mut fixture = expiring_after_20_minutes();
    fixture.close_consumer(1, 1);
    let subscription = "sub".to_owned();
    assert_done(
        &mut fixture,
        AdminOp::SetReplicated {
            subscription,
            is_replicated: true,
        },
    );
    fixture.advance(60 * MINUTE);
    assert_eq!(fixture.log.cursors.len(), 1);
}

#[test]
fn a_redrive_keeps_its_topic_only_until_it_has_finished() {
    for mode in [NoSubscriptions, SubscriptionsCaughtUp] {
        let mut fixture = deleting(mode);
        fixture.consumer(1, 1, Shared);
        publish_and_leave(&mut fixture, 1);
        redrive(&mut fixture);
        fixture.unsubscribe(1, false);
        let name = fixture.topic.stats().subscriptions.remove(0).name;
        let pause = |is_paused| AdminOp::Control {
            subscription: name.clone(),
            control: Control::Pause(is_paused),
        };
        assert_done(&mut fixture, pause(true));
        fixture.complete_dead_letter(Err("the source topic is full"));
        assert_kept(&mut fixture);

        assert_done(&mut fixture, pause(false));
        assert_eq!(returned(&mut fixture), [0]);
        assert_deleted_after(&mut fixture, 2 * MINUTE);
    }
}
