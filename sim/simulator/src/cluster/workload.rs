//! The workload of a seed: publish and consume under faults, then deliver everything without them.

use super::restore::Restore;
use super::{CLUSTER, ClusterSimulation, Event};
use crate::broker::{check_topic_drained, is_deferring, stats_report};
use crate::checks::stalls::CheckContext;
use crate::transfers::coordinator_keys;
use crate::violation::Violation;
use hulse_io::Rng;
use hulse_topic::Topic;
use std::time::Duration;

/// Faults are injected for at least this long, and until `MESSAGES` are confirmed.
const FAULT_PERIOD: Duration = Duration::from_secs(3);

const MESSAGES: u64 = 200;

/// Of those, this many follow the acceptance of a restore.
const MESSAGES_AFTER_RESTORE: u64 = 50;

/// In half of the seeds, each server starts at a random time within this.
const START_SPREAD: Duration = Duration::from_millis(200);

/// Time limit for confirming `MESSAGES`, and for the drain.
const PHASE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the cluster must have no work before the run ends. Longer than a client's backoff.
const QUIET_PERIOD: Duration = Duration::from_millis(700);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl ClusterSimulation {
    /// Runs the workload.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn run(&mut self) -> Result<(), Violation> {
        self.start();
        self.run_for(FAULT_PERIOD)?;
        let until = self.now().after(PHASE_TIMEOUT);
        while self.history.confirmed.confirmed() < self.message_target() {
            if self.now() >= until {
                let text = format!(
                    "only {} messages were confirmed",
                    self.history.confirmed.confirmed()
                );
                return Err(Violation::new("incomplete workload", text));
            }
            self.run_for(POLL_INTERVAL)?;
        }
        self.drain()
    }

    /// Topic stats of every broker, for a failure report.
    #[must_use]
    pub fn stats_report(&self) -> String {
        let reports = self.processes.iter().map(|(instance, process)| {
            let leases: Vec<&String> = process.broker.leases().keys().collect();
            let topics = stats_report(process.broker.topics());
            format!("broker {instance} with {leases:?}\n{topics}")
        });
        reports.collect::<Vec<String>>().join("\n")
    }

    fn message_target(&self) -> u64 {
        match self.restore {
            Restore::Accepted(confirmed) => MESSAGES.max(confirmed + MESSAGES_AFTER_RESTORE),
            _ if self.cluster.restores_metadata => u64::MAX,
            _ => MESSAGES,
        }
    }

    fn start(&mut self) {
        let plans = format_args!("{:?} {:?}", self.cluster, self.plan);
        self.trace.log(self.events.now(), plans);
        self.initialize_metadata();
        let is_shuffled = self.rng.chance(1, 2);
        self.counts
            .add_many("operator: servers start in any order", is_shuffled.into());
        let bookies = (0..self.bookies.len()).map(Event::StartBookie);
        for start in bookies.chain((0..self.cluster.brokers).map(Event::StartBroker)) {
            let delay = self.random_delay(START_SPREAD * is_shuffled.into());
            self.events.schedule_after(delay, start);
        }
        self.events.schedule_after(START_SPREAD, Event::Maintenance);
        if self.cluster.restores_metadata {
            let delay = self.random_delay(FAULT_PERIOD / 3);
            self.events.schedule_after(delay, Event::RestoreStep);
        }
        let soon = Duration::from_millis(1);
        for client in 0..self.clients.len() {
            self.events
                .schedule_after(soon, Event::ClientConnect(client));
            self.events.schedule_after(soon, Event::ClientStep(client));
        }
        for producer in 0..self.exclusive_producers.len() {
            self.events
                .schedule_after(soon, Event::ExclusiveProducerStep(producer));
        }
        if self.table_client.is_some() {
            self.events.schedule_after(soon, Event::TableClientStep);
        }
        if self.transfers.is_some() {
            for (path, value) in coordinator_keys(CLUSTER) {
                self.write_key(&path, Some(value.into()));
            }
            self.events.schedule_after(soon, Event::TransferStep);
        }
        self.schedule_fault();
    }

    fn drain(&mut self) -> Result<(), Violation> {
        self.draining = true;
        self.log(format_args!("fault injection stops"));
        let until = self.now().after(PHASE_TIMEOUT);
        let mut busy_at = self.now();
        loop {
            self.run_for(POLL_INTERVAL)?;
            match self.unfinished_work() {
                None if self.now() >= busy_at.max(self.faults_end).after(QUIET_PERIOD) => break,
                None => {}
                Some(work) if self.now() >= until => {
                    self.history.confirmed.finish()?;
                    let text =
                        format!("still pending after draining for {PHASE_TIMEOUT:?}: {work}");
                    return Err(Violation::new("drain timeout", text));
                }
                Some(_) => busy_at = self.now(),
            }
        }
        let check_ctx = CheckContext {
            now: self.events.now(),
            clock_was_set: false,
            plan: &self.plan,
        };
        for (number, owner) in self.owners.iter().enumerate() {
            if let Some(topic) = self.loaded_topic(number)
                && !self.restore.has_rolled_back()
            {
                check_topic_drained(topic, &owner.checker.model, &check_ctx)?;
            }
        }
        Ok(())
    }

    /// A topic at its latest owner.
    fn loaded_topic(&self, topic: usize) -> Option<&Topic> {
        let process = self.processes.get(&self.owners[topic].instance()?)?;
        process.broker.topic(&self.plan.topics[topic])
    }

    /// Describes the first thing that keeps the run from ending.
    fn unfinished_work(&self) -> Option<String> {
        for (instance, process) in &self.processes {
            let work = process.is_draining.then_some("draining");
            if let Some(work) = work.or_else(|| process.broker.unfinished_work()) {
                return Some(format!("broker {instance}: {work}"));
            }
        }
        for subscription in &self.plan.subscriptions {
            let topic = self.loaded_topic(subscription.topic);
            if topic.is_none_or(|topic| is_deferring(topic, &self.plan, self.events.now())) {
                return Some(format!(
                    "{subscription} is not loaded or has delayed messages"
                ));
            }
        }
        if let Some(slot) = self.clients.iter().find(|slot| !slot.client.is_done()) {
            return Some(slot.client.describe_pending());
        }
        if let Some((producer, _)) = self
            .exclusive_producers
            .iter()
            .find(|(it, _)| !it.is_done())
        {
            return Some(format!("{producer:?}"));
        }
        if let Some(client) = self.table_client.as_ref().filter(|it| !it.is_done()) {
            return Some(format!("{client:?}"));
        }
        if let Some(transfers) = &self.transfers {
            return Some(transfers.describe_pending());
        }
        (!self.history.confirmed.is_complete())
            .then(|| "undelivered messages".to_owned())
            .or_else(|| self.unfinished_repair())
    }
}
