//! An operator, who looks after topics while everybody works, and others who write to them over no connection.

use super::{City, Event, Mischief};
use crate::plan::Chore;
use crate::rivals::FIRST_SESSION;
use hulse_events::{BacklogQuota, BacklogQuotaPolicy, Policies, TopicTask};
use hulse_io::Dice;
use hulse_model::SessionId;
use std::time::Duration;

/// Between two chores passes so much at most.
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl City {
    pub(super) fn call_operator(&mut self) {
        if !self.plan.chores.is_empty() && self.mischief == Mischief::All {
            let pause = self.a_while(PAUSE_MAX);
            self.heap.put_after(pause, Event::OperatorActs);
        }
    }

    /// Who wants a topic for himself does a little of his work.
    pub(super) fn rival_acts(&mut self, number: usize) {
        self.rival_sessions += 1;
        let session = SessionId(FIRST_SESSION.0 + self.rival_sessions);
        let now = self.heap.now();
        if let (Some(house), Some(rival)) = (&mut self.house, self.rivals.get_mut(number)) {
            let (dice, counts) = (&mut self.dice, &mut self.counts);
            rival.act(house, session, now, self.calm, dice, counts);
        }
        let pause = Duration::from_millis(1) + self.a_while(Duration::from_millis(15));
        self.heap.put_after(pause, Event::RivalActs(number));
    }

    /// One chore, at one topic.
    pub(super) fn operator_acts(&mut self) {
        if self.calm {
            return;
        }
        let chore = self.dice.below(self.plan.chores.len() as u64) as usize;
        let topic = self.dice.below(self.plan.topics.len() as u64) as usize;
        if let Some(chore) = self.plan.chores.get(chore).copied() {
            self.do_chore(chore, topic);
        }
        self.call_operator();
    }

    /// Those that are set are taken away; otherwise producers are held to a quota, or consumers to less.
    fn roll_policies(&mut self) -> Policies {
        if std::mem::replace(&mut self.has_policies, false) {
            return Policies::default();
        }
        self.has_policies = true;
        let policy = match self.dice.chance(1, 2) {
            true => BacklogQuotaPolicy::ProducerRequestHold,
            false => BacklogQuotaPolicy::ProducerException,
        };
        match self.dice.chance(1, 2) {
            true => Policies {
                backlog_bytes: Some(BacklogQuota {
                    limit: Some(self.dice.below(20_000)),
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
        if let Some(house) = &mut self.house {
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
            house.set_policies(&policies);
            self.say(format_args!("policies: {policies:?}"));
        }
    }

    fn do_chore(&mut self, chore: Chore, topic: usize) {
        match chore {
            // A topic that is closed tries once to store its acks. Who unloads one then has them come again.
            Chore::Unload if self.disk_is_limited => {}
            Chore::Unload => {
                let (Some(house), Some(name)) = (&mut self.house, self.plan.topics.get(topic))
                else {
                    return;
                };
                house.give_task(name, TopicTask::Unload);
                self.counts.add("chore: a topic is unloaded");
                self.say(format_args!("topic {topic} is unloaded"));
            }
            Chore::Policies => {
                let policies = self.roll_policies();
                self.set_policies(policies);
            }
            Chore::Unsubscribe => self.end_subscription(),
            Chore::Terminate => self.terminate(),
            Chore::Delete => self.delete_topic(),
        }
    }

    /// Not at once: it is to have some messages.
    fn terminate(&mut self) {
        let topic = self.plan.terminated;
        let name = topic.and_then(|topic| self.plan.topics.get(topic));
        if let (Some(house), Some(name), true) = (&mut self.house, name, self.dice.chance(1, 4)) {
            house.give_task(name, TopicTask::Terminate);
            self.counts.add("chore: a topic is terminated");
            self.say(format_args!("topic {topic:?} is terminated"));
        }
    }

    /// As `DELETE .../TOPIC` does: that it is being deleted is noted first, so that the next start finishes it.
    fn delete_topic(&mut self) {
        let topic = self.plan.short_lived;
        let name = topic.and_then(|topic| self.plan.topics.get(topic));
        let (Some(house), Some(name)) = (&mut self.house, name) else {
            return;
        };
        let force = self.dice.chance(1, 2);
        if !house.note_deletion(name, self.heap.now()) {
            return;
        }
        house.delete_topic(name, force);
        self.counts.add("chore: a topic is deleted");
        self.say(format_args!(
            "topic {topic:?} is deleted, by force: {force}"
        ));
    }

    /// Of some deletions it is known what became of them.
    pub(super) fn forget_notes(&mut self) {
        for topic in self.door.deletions.take_answered() {
            let now = self.heap.now();
            if let (Some(house), Some(name)) = (&mut self.house, self.plan.topics.get(topic)) {
                house.forget_deletion(name, now);
            }
        }
    }

    /// That of the plan, as `DELETE .../subscription/NAME` does.
    fn end_subscription(&mut self) {
        let Some(fickle) = &self.plan.fickle else {
            return;
        };
        let (Some(house), Some(topic)) = (&mut self.house, self.plan.topics.get(fickle.topic))
        else {
            return;
        };
        let force = self.dice.chance(1, 2);
        let subscription = fickle.name.to_string();
        let task = TopicTask::Unsubscribe {
            subscription,
            force,
        };
        house.give_task(topic, task);
        self.counts.add("chore: a subscription is ended");
        let text = format!("the operator ends {fickle}, by force: {force}");
        self.say(format_args!("{text}"));
    }
}
