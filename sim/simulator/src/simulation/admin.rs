//! Drives the actors that have no connection: admin actions during the workload, exclusive
//! producers and the table client.

use super::{Event, FaultLevel, Simulation};
use crate::exclusive_producers::FIRST_SESSION;
use crate::plan::AdminAction;
use crate::table_client::{STEP_INTERVAL, table_topic};
use crate::violation::Violation;
use hulse_events::{AdminOp, BacklogQuota, BacklogQuotaPolicy, Policies};
use hulse_io::Rng;
use hulse_model::SessionId;
use std::time::Duration;

/// Maximum time between two admin actions.
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl Simulation {
    pub(super) fn schedule_admin_step(&mut self) {
        if !self.plan.admin_actions.is_empty() && self.fault_level == FaultLevel::All {
            let pause = self.random_delay(PAUSE_MAX);
            self.events.schedule_after(pause, Event::AdminStep);
        }
    }

    pub(super) fn step_exclusive_producer(&mut self, number: usize) {
        self.exclusive_sessions += 1;
        let session = SessionId(FIRST_SESSION.0 + self.exclusive_sessions);
        let now = self.events.now();
        if let (Some(broker), Some(producer)) =
            (&mut self.broker, self.exclusive_producers.get_mut(number))
        {
            let (rng, counts) = (&mut self.rng, &mut self.counts);
            broker.with_sessions(|sessions| {
                producer.step(sessions, session, now, self.draining, rng, counts)
            });
        }
        let pause = Duration::from_millis(1) + self.random_delay(Duration::from_millis(15));
        self.events
            .schedule_after(pause, Event::ExclusiveProducerStep(number));
    }

    pub(super) fn step_table_client(&mut self) -> Result<(), Violation> {
        self.events
            .schedule_after(STEP_INTERVAL, Event::TableClientStep);
        let (Some(broker), Some(client)) = (&mut self.broker, &mut self.table_client) else {
            return Ok(());
        };
        let events = broker.with_sessions(|sessions| client.take_events(sessions));
        let (topic, now) = (broker.topic(&table_topic()), self.events.now());
        for command in client.step(events, topic, now, self.draining, &mut self.counts)? {
            broker.send_to_topic(command);
        }
        Ok(())
    }

    /// Runs one random admin action on one topic.
    pub(super) fn step_admin(&mut self) {
        if self.draining {
            return;
        }
        let action = self.rng.below(self.plan.admin_actions.len() as u64) as usize;
        let topic = self.rng.below(self.plan.topics.len() as u64) as usize;
        if let Some(action) = self.plan.admin_actions.get(action).copied() {
            self.run_admin_action(action, topic);
        }
        self.schedule_admin_step();
    }

    /// Clears the policies if any are set. Otherwise picks a backlog quota or lower unacked limits.
    fn random_policies(&mut self) -> Policies {
        if std::mem::replace(&mut self.has_policies, false) {
            return Policies::default();
        }
        self.has_policies = true;
        let policy = match self.rng.chance(1, 2) {
            true => BacklogQuotaPolicy::ProducerRequestHold,
            false => BacklogQuotaPolicy::ProducerException,
        };
        match self.rng.chance(1, 2) {
            true => Policies {
                backlog_bytes: Some(BacklogQuota {
                    limit: Some(self.rng.below(20_000)),
                    policy,
                }),
                ..Policies::default()
            },
            // The checks assume that the limits are never lower (`Plan::unblock_threshold`).
            false => Policies {
                unacked_per_consumer_max: Some(self.plan.unacked_per_consumer_max / 2 + 1),
                unacked_per_subscription_max: Some(self.plan.unacked_per_subscription_max / 2 + 1),
                ..Policies::default()
            },
        }
    }

    /// Applies namespace policies until the broker next exits.
    pub(super) fn set_policies(&mut self, policies: Policies) {
        if let Some(broker) = &mut self.broker {
            self.counts.add(match &policies {
                Policies {
                    backlog_bytes: Some(_),
                    ..
                } => "admin: set backlog quota",
                Policies {
                    unacked_per_consumer_max: Some(_),
                    ..
                } => "admin: lower unacked limits",
                _ => "admin: clear policies",
            });
            broker.set_policies(&policies);
            self.log(format_args!("policies: {policies:?}"));
        }
    }

    fn run_admin_action(&mut self, action: AdminAction, topic: usize) {
        match action {
            // A closing topic tries only once to persist its acks, so unloading on a full disk
            // causes redeliveries.
            AdminAction::Unload if self.disk_is_limited => {}
            AdminAction::Unload => {
                let (Some(broker), Some(name)) = (&mut self.broker, self.plan.topics.get(topic))
                else {
                    return;
                };
                broker.send_admin_op(name, AdminOp::Unload);
                self.counts.add("admin: unload topic");
                self.log(format_args!("topic {topic} is unloaded"));
            }
            AdminAction::Policies => {
                let policies = self.random_policies();
                self.set_policies(policies);
            }
            AdminAction::Unsubscribe => self.delete_subscription(),
            AdminAction::Terminate => self.terminate(),
            AdminAction::Delete => self.delete_topic(),
        }
    }

    /// Usually does nothing, so that the topic receives some messages first.
    fn terminate(&mut self) {
        let topic = self.plan.terminated;
        let name = topic.and_then(|topic| self.plan.topics.get(topic));
        if let (Some(broker), Some(name), true) = (&mut self.broker, name, self.rng.chance(1, 4)) {
            broker.send_admin_op(name, AdminOp::Terminate);
            self.counts.add("admin: terminate topic");
            self.log(format_args!("topic {topic:?} is terminated"));
        }
    }

    /// Like `DELETE .../TOPIC`, writes a deletion marker first so that a restart completes the
    /// deletion.
    fn delete_topic(&mut self) {
        let topic = self.plan.recreated_topic;
        let name = topic.and_then(|topic| self.plan.topics.get(topic));
        let (Some(broker), Some(name)) = (&mut self.broker, name) else {
            return;
        };
        let force = self.rng.chance(1, 2);
        if !broker.write_deletion_marker(name, self.events.now()) {
            return;
        }
        broker.delete_topic(name, force);
        self.counts.add("admin: delete topic");
        self.log(format_args!("deleting topic {topic:?}, force: {force}"));
    }

    /// Removes the markers of deletions whose outcome is known.
    pub(super) fn clear_deletion_markers(&mut self) {
        for topic in self.checker.deletions.take_resolved() {
            let now = self.events.now();
            if let (Some(broker), Some(name)) = (&mut self.broker, self.plan.topics.get(topic)) {
                broker.clear_deletion_marker(name, now);
            }
        }
    }

    /// Deletes the subscription chosen by the plan, like `DELETE .../subscription/NAME`.
    fn delete_subscription(&mut self) {
        let Some(name) = &self.plan.recreated_subscription else {
            return;
        };
        let (Some(broker), Some(topic)) = (&mut self.broker, self.plan.topics.get(name.topic))
        else {
            return;
        };
        let force = self.rng.chance(1, 2);
        let subscription = name.name.to_string();
        let op = AdminOp::Unsubscribe {
            subscription,
            force,
        };
        broker.send_admin_op(topic, op);
        self.counts.add("admin: delete subscription");
        let text = format!("deleting subscription {name}, force: {force}");
        self.log(format_args!("{text}"));
    }
}
