//! Policies act on topics that are not loaded.

use super::Fixture;
use crate::ShardInput;
use hulse_events::{
    AdminOp, BacklogQuota, BacklogQuotaPolicy, InactiveTopicPolicy, Policies, Retention,
    TopicCommand,
};
use hulse_model::{Now, TopicName};
use std::time::Duration;

const MINUTE: u64 = 60_000;

fn topic() -> TopicName {
    TopicName::parse("t").unwrap()
}

fn deleting_after_an_hour() -> Policies {
    let policy = InactiveTopicPolicy {
        is_enabled: true,
        duration_max: Duration::from_secs(3600),
        ..InactiveTopicPolicy::default()
    };
    Policies {
        inactive_topics: Some(policy),
        ..Policies::default()
    }
}

impl Fixture {
    fn set_namespace_policies(&mut self, policies: &Policies) {
        self.node.inputs[0].push(ShardInput::PoliciesChanged {
            namespace: topic().namespace().clone(),
            policies: Box::new(policies.clone()),
        });
        self.run_until_idle();
    }

    fn is_reported(&self) -> bool {
        self.inactive.contains(&topic())
    }

    fn unload_now(&mut self) {
        self.send(TopicCommand::SessionClosed);
        let op = Box::new(AdminOp::Unload);
        self.send(TopicCommand::Admin { request_id: 1, op });
        assert!(self.node.is_idle());
    }

    /// The backlog of each subscription, without loading the topic.
    fn backlogs(&self) -> Vec<u64> {
        let entry = self.node.shards[0]
            .manager()
            .stats_of(Now::at_millis(self.millis), &topic());
        let subscriptions = entry
            .into_iter()
            .flat_map(|entry| entry.stats.subscriptions);
        subscriptions.map(|found| found.backlog_entries).collect()
    }
}

#[test]
fn an_unloaded_inactive_topic_is_reported() {
    let mut fixture = Fixture::new();
    fixture.set_namespace_policies(&deleting_after_an_hour());
    fixture.producer();
    fixture.publish(0);
    fixture.send(TopicCommand::SessionClosed);
    fixture.advance(59 * MINUTE);
    assert!(fixture.node.is_idle() && !fixture.is_reported());
    fixture.advance(2 * MINUTE);
    assert!(fixture.is_reported());
}

#[test]
fn an_empty_topic_is_found_after_a_policy_change_or_a_restart() {
    for restarts in [false, true] {
        let mut fixture = Fixture::new();
        fixture.producer();
        fixture.unload_now();
        fixture.advance(100 * MINUTE);
        fixture.set_namespace_policies(&deleting_after_an_hour());
        if restarts {
            fixture.advance(30 * MINUTE);
            fixture.restart();
            fixture.set_namespace_policies(&deleting_after_an_hour());
        }
        fixture.advance(59 * MINUTE);
        assert!(!fixture.is_reported());
        fixture.advance(2 * MINUTE);
        assert!(fixture.is_reported());
    }
}

#[test]
fn removing_the_policy_keeps_an_unloaded_topic() {
    let mut fixture = Fixture::new();
    fixture.set_namespace_policies(&deleting_after_an_hour());
    fixture.producer();
    fixture.unload_now();
    fixture.advance(30 * MINUTE);
    fixture.set_namespace_policies(&Policies::default());
    fixture.advance(600 * MINUTE);
    assert!(!fixture.is_reported());
}

#[test]
fn a_subscription_of_an_unloaded_topic_expires_across_a_restart() {
    let policies = Policies {
        subscription_expiry: Some(Duration::from_secs(3600)),
        ..Policies::default()
    };
    for downtime in [0, 100 * MINUTE] {
        let mut fixture = Fixture::new();
        fixture.set_namespace_policies(&policies);
        fixture.consumer();
        fixture.send(TopicCommand::SessionClosed);
        fixture.advance(55 * MINUTE);
        fixture.restart();
        fixture.millis += downtime;
        fixture.set_namespace_policies(&policies);
        fixture.advance(4 * MINUTE);
        assert!(fixture.node.is_idle());
        assert_eq!(fixture.backlogs(), [0]);
        fixture.advance(2 * MINUTE);
        assert_eq!(fixture.backlogs(), [0; 0]);
    }
}

#[test]
fn a_lowered_retention_frees_a_full_disk_whether_the_topic_is_loaded_or_not() {
    let retention = |age, bytes| Policies {
        retention: Some(Retention { age, bytes }),
        ..Policies::default()
    };
    for is_loaded in [true, false] {
        let mut fixture = Fixture::new();
        fixture.set_namespace_policies(&retention(None, None));
        fixture.producer();
        fixture.publish(0);
        fixture.node.inputs[0].push(ShardInput::DiskChanged { is_full: true });
        fixture.advance(if is_loaded { 1 } else { 5 * MINUTE });
        assert_eq!((fixture.ledgers(), fixture.node.is_idle()), (1, !is_loaded));
        fixture.set_namespace_policies(&retention(Some(Duration::ZERO), Some(0)));
        fixture.advance(1000);
        assert_eq!(fixture.ledgers(), 0);
    }
}

#[test]
fn quotas_and_the_ttl_act_on_an_unloaded_topic_also_after_a_restart() {
    let evicting = |limit| {
        Some(BacklogQuota {
            limit: Some(limit),
            policy: BacklogQuotaPolicy::ConsumerBacklogEviction,
        })
    };
    for policies in [
        Policies {
            backlog_bytes: evicting(1),
            ..Policies::default()
        },
        Policies {
            backlog_age: evicting(600),
            ..Policies::default()
        },
        Policies {
            message_ttl: Some(Duration::from_secs(600)),
            ..Policies::default()
        },
    ] {
        for restarts in [false, true] {
            let mut fixture = Fixture::new();
            fixture.set_namespace_policies(&policies);
            fixture.advance(MINUTE);
            fixture.consumer();
            fixture.producer();
            fixture.publish(0);
            fixture.unload_now();
            assert_eq!(fixture.backlogs(), [1]);
            if restarts {
                fixture.restart();
                fixture.set_namespace_policies(&policies);
            }
            fixture.advance(20 * MINUTE);
            assert_eq!(fixture.backlogs(), [0], "{policies:?}");
        }
    }
}

#[test]
fn retention_acts_on_an_unloaded_topic_after_a_restart() {
    let retention = Retention {
        age: Some(Duration::from_secs(10 * 3600)),
        bytes: None,
    };
    let policies = Policies {
        retention: Some(retention),
        ..Policies::default()
    };
    let mut fixture = Fixture::new();
    fixture.set_namespace_policies(&policies);
    fixture.producer();
    fixture.publish(0);
    fixture.unload_now();
    fixture.restart();
    fixture.set_namespace_policies(&policies);
    fixture.advance(9 * 60 * MINUTE);
    assert_eq!(fixture.ledgers(), 1);
    fixture.advance(2 * 60 * MINUTE);
    assert_eq!(fixture.ledgers(), 0);
}
