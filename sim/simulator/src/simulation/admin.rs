//! An operator, who looks after topics while everybody works, and others who write to them over no connection.

use super::{Event, FaultLevel, Simulation};
use crate::exclusive_producers::FIRST_SESSION;
use crate::plan::AdminAction;
use hulse_events::{AdminOp, BacklogQuota, BacklogQuotaPolicy, Policies};
use hulse_io::Rng;
use hulse_model::SessionId;
use std::time::Duration;

/// Between two chores passes so much at most.
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl Simulation {
    pub(super) fn schedule_admin_step(&mut self) {
        if !self.plan.admin_actions.is_empty() && self.fault_level == FaultLevel::All {
            let pause = self.random_delay(PAUSE_MAX);
            self.events.schedule_after(pause, Event::AdminStep);
        }
    }

    /// Who wants a topic for himself does a little of his work.
    pub(super) fn step_exclusive_producer(&mut self, number: usize) {
        self.exclusive_sessions += 1;
        let session = SessionId(FIRST_SESSION.0 + self.exclusive_sessions);
        let now = self.events.now();
        if let (Some(broker), Some(producer)) =
            (&mut self.broker, self.exclusive_producers.get_mut(number))
        {
            let (rng, counts) = (&mut self.rng, &mut self.counts);
            producer.step(broker, session, now, self.draining, rng, counts);
        }
        let pause = Duration::from_millis(1) + self.random_delay(Duration::from_millis(15));
        self.events
            .schedule_after(pause, Event::ExclusiveProducerStep(number));
    }

    /// One chore, at one topic.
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

    /// Those that are set are taken away; otherwise producers are held to a quota, or consumers to less.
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
            // The checks know of no lower ones (`Plan::half_of_unacked`).
            false => Policies {
                unacked_per_consumer_max: Some(self.plan.unacked_per_consumer_max / 2 + 1),
                unacked_per_subscription_max: Some(self.plan.unacked_per_subscription_max / 2 + 1),
                ..Policies::default()
            },
        }
    }

    /// Everybody lives by these from now on, until the house dies.
    pub(super) fn set_policies(&mut self, policies: Policies) {
        if let Some(broker) = &mut self.broker {
            self.counts.add(match &policies {
                Policies {
                    backlog_bytes: Some(_),
                    ..
                } => "chore: a quota is set",
                Policies {
                    unacked_per_consumer_max: Some(_),
                    ..
                } => "chore: consumers may hold less",
                _ => "chore: policies are taken away",
            });
            broker.set_policies(&policies);
            self.log(format_args!("policies: {policies:?}"));
        }
    }

    fn run_admin_action(&mut self, action: AdminAction, topic: usize) {
        match action {
            // A topic that is closed tries once to store its acks. Who unloads one then has them come again.
            AdminAction::Unload if self.disk_is_limited => {}
            AdminAction::Unload => {
                let (Some(broker), Some(name)) = (&mut self.broker, self.plan.topics.get(topic))
                else {
                    return;
                };
                broker.send_admin_op(name, AdminOp::Unload);
                self.counts.add("chore: a topic is unloaded");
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

    /// Not at once: it is to have some messages.
    fn terminate(&mut self) {
        let topic = self.plan.terminated;
        let name = topic.and_then(|topic| self.plan.topics.get(topic));
        if let (Some(broker), Some(name), true) = (&mut self.broker, name, self.rng.chance(1, 4)) {
            broker.send_admin_op(name, AdminOp::Terminate);
            self.counts.add("chore: a topic is terminated");
            self.log(format_args!("topic {topic:?} is terminated"));
        }
    }

    /// As `DELETE .../TOPIC` does: that it is being deleted is noted first, so that the next start finishes it.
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
        self.counts.add("chore: a topic is deleted");
        self.log(format_args!(
            "topic {topic:?} is deleted, by force: {force}"
        ));
    }

    /// Of some deletions it is known what became of them.
    pub(super) fn clear_deletion_markers(&mut self) {
        for topic in self.checker.deletions.take_resolved() {
            let now = self.events.now();
            if let (Some(broker), Some(name)) = (&mut self.broker, self.plan.topics.get(topic)) {
                broker.clear_deletion_marker(name, now);
            }
        }
    }

    /// That of the plan, as `DELETE .../subscription/NAME` does.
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
        self.counts.add("chore: a subscription is ended");
        let text = format!("the operator ends {name}, by force: {force}");
        self.log(format_args!("{text}"));
    }
}
