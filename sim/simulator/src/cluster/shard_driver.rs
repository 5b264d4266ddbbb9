//! Runs a shard and shows its commands and events to the checker of each topic that it owns.

use super::ClusterSimulation;
use crate::broker::split_into_runs;
use crate::broker::{check_topic_stalls, check_topic_state};
use crate::checks::stalls::CheckContext;
use crate::violation::Violation;
use hulse_bookkeeper_wire::metadata;
use hulse_events::{ToSession, ToTopic, TopicCommand};
use hulse_io::Rng;
use hulse_model::Bundle;
use hulse_model::ledger::LedgerReply;
use hulse_shard::{ShardInput, ShardRequest};

/// A shard's topics are inspected after one step in this many.
const STEPS_PER_CHECK: u64 = 16;

impl ClusterSimulation {
    pub(super) fn step_shard(&mut self, instance: u32, shard: usize) -> Result<(), Violation> {
        let now = self.events.now();
        let process = self.processes.get_mut(&instance).expect("the broker runs");
        for run in split_into_runs(process.broker.take_inbox(shard, now)) {
            for input in &run {
                self.observe_input(instance, shard, input);
                self.check_copies(input)?;
            }
            let process = self.processes.get_mut(&instance).expect("the broker runs");
            let outputs = process.broker.step_shard(shard, now, run);
            if !self.restore.has_rolled_back() {
                for event in &outputs.events {
                    self.observe_event(instance, event)?;
                }
                let mut owners = self.owners.iter();
                owners.try_for_each(|owner| owner.checker.after_step())?;
            }
            let process = self.processes.get_mut(&instance).expect("the broker runs");
            process.broker.route_outputs(shard, now, outputs);
        }
        match self.rng.chance(1, STEPS_PER_CHECK) && !self.restore.has_rolled_back() {
            true => self.inspect_shard(instance, shard),
            false => Ok(()),
        }
    }

    fn observe_input(&mut self, instance: u32, shard: usize, input: &ShardInput) {
        match input {
            ShardInput::Command(command) if !self.restore.has_rolled_back() => {
                self.observe_command(instance, command)
            }
            // The broker may have been paused until after its lease expired.
            ShardInput::BundleAcquired { bundle, lease } if self.metadata.exists(lease) => {
                for topic in self.topics_of(instance, shard, bundle) {
                    self.observe_acquisition(instance, topic, bundle);
                }
            }
            ShardInput::Request(ShardRequest::ReleaseBundle { bundle, save, .. }) => {
                for topic in self.topics_of(instance, shard, bundle) {
                    self.owners[topic].on_release(instance, bundle);
                    self.log(format_args!(
                        "broker {instance} releases topic {topic} in {bundle}, save: {save}"
                    ));
                }
            }
            ShardInput::Ledger(
                LedgerReply::Read { result: Ok(_), .. }
                | LedgerReply::Appended { result: Ok(()), .. },
            ) => {}
            ShardInput::Ledger(reply) => self.log(format_args!("broker {instance}: {reply:?}")),
            _ => {}
        }
    }

    fn check_copies(&self, input: &ShardInput) -> Result<(), Violation> {
        if let ShardInput::Ledger(LedgerReply::Appended { ledger, entry, result: Ok(()) }) = input
            && !self.restore.has_rolled_back()
            && let Some(stored) = self.metadata.ledger(*ledger)
            // A recovery may have changed the ensemble.
            && metadata::sealed_end(&stored).is_none()
        {
            self.copies.check((*ledger, *entry), &stored)?;
        }
        Ok(())
    }

    fn observe_command(&mut self, instance: u32, command: &ToTopic) {
        let Some(topic) = self.plan.topic_index(&command.topic) else {
            return;
        };
        self.owners[topic]
            .checker
            .model
            .set_time(self.events.now().instant);
        self.owners[topic].on_command(instance, topic, command);
        let id = command.session.0;
        if let TopicCommand::AddConsumer(_) = command.command
            && let Some(slot) = self.clients.iter_mut().find(|slot| slot.link == Some(id))
        {
            slot.client
                .set_generation(self.processes[&instance].generations[topic]);
        }
    }

    fn observe_event(&mut self, instance: u32, event: &ToSession) -> Result<(), Violation> {
        let topic = match self.links.get(&event.session.0) {
            Some(link) => {
                let client = &self.plan.clients[link.client];
                let producer = client.producers.first();
                producer.map_or_else(|| client.consumers[0].subscription.topic, |it| it.topic)
            }
            // The session of an exclusive producer.
            None => self.owners.len() - 1,
        };
        let now = self.now();
        let owner = &mut self.owners[topic];
        if owner.instance() != Some(instance) {
            return Ok(());
        }
        owner.checker.model.set_time(now);
        owner.checker.on_event(event)
    }

    fn observe_acquisition(&mut self, instance: u32, topic: usize, bundle: &Bundle) {
        let name = &self.plan.topics[topic];
        let mut others = self
            .processes
            .iter()
            .filter(|(other, _)| **other != instance);
        let is_released = !others.any(|(_, process)| {
            let mut bundles = process.broker.leases().values();
            bundles.any(|bundle| bundle.contains(name))
        });
        if !self.owners[topic].on_acquired(instance, bundle, is_released) {
            return self.counts.add("topics kept in a split");
        }
        let generation = self.owners[topic].generation();
        if let Some(process) = self.processes.get_mut(&instance) {
            process.generations[topic] = generation;
        }
        if topic + 1 == self.owners.len() {
            self.disconnect_exclusive_producers();
        }
        self.counts.add("topics acquired");
        self.counts
            .add_many("topics taken from a running owner", u64::from(!is_released));
        self.log(format_args!(
            "broker {instance} acquires topic {topic} in {bundle}: generation {generation}"
        ));
    }

    /// The indexes of a shard's topics in a bundle.
    fn topics_of(&self, instance: u32, shard: usize, bundle: &Bundle) -> Vec<usize> {
        let broker = &self.processes[&instance].broker;
        let topics = self.plan.topics.iter().enumerate();
        let topics =
            topics.filter(|(_, name)| bundle.contains(name) && broker.shard_of(name) == shard);
        topics.map(|(topic, _)| topic).collect()
    }

    fn inspect_shard(&mut self, instance: u32, shard: usize) -> Result<(), Violation> {
        let check_ctx = CheckContext {
            now: self.events.now(),
            clock_was_set: false,
            plan: &self.plan,
        };
        let broker = &self.processes[&instance].broker;
        for (name, owner) in self.plan.topics.iter().zip(&self.owners) {
            if owner.instance() == Some(instance)
                && owner.is_serving()
                && broker.shard_of(name) == shard
                && let Some(topic) = broker.topic(name)
            {
                check_topic_state(topic, &owner.checker.model)?;
                if broker.is_shard_idle(shard, check_ctx.now) {
                    self.counts.add("stall checks on idle shards");
                    check_topic_stalls(topic, &owner.checker.model, &check_ctx)?;
                }
            }
        }
        Ok(())
    }
}
