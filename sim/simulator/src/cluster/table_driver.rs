//! Drives the table client, which stays with one broker for a round.

use super::{ClusterSimulation, Event};
use crate::table_client::{STEP_INTERVAL, table_topic};
use crate::violation::Violation;
use hulse_io::Rng;
use hulse_model::TopicName;

impl ClusterSimulation {
    pub(super) fn step_table_client(&mut self) -> Result<(), Violation> {
        self.events
            .schedule_after(STEP_INTERVAL, Event::TableClientStep);
        let Some(client) = &mut self.table_client else {
            return Ok(());
        };
        let (name, now) = (table_topic(), self.events.now());
        if client.is_idle() && !client.is_done() {
            let mut running = self.processes.iter().filter(|(_, it)| it.paused.is_none());
            let any = running.clone().next_back();
            let owner = running.find(|(_, process)| {
                let mut bundles = process.broker.leases().values();
                bundles.any(|bundle| bundle.contains(&name))
            });
            match (owner, any) {
                (Some((instance, _)), _) => self.table_instance = *instance,
                (None, Some((&instance, _))) => return self.assign_topic(instance, name),
                (None, None) => return Ok(()),
            }
        }
        let Some(process) = self.processes.get_mut(&self.table_instance) else {
            client.on_broker_exit(&mut self.counts);
            return Ok(());
        };
        if process.paused.is_some() {
            return Ok(());
        }
        let broker = &mut process.broker;
        let events = broker.with_sessions(now, |sessions| client.take_events(sessions));
        let topic = broker.topic(&name);
        for command in client.step(events, topic, now, self.draining, &mut self.counts)? {
            broker.with_sessions(now, |sessions| sessions.send_to_topic(command));
        }
        self.apply_outputs(self.table_instance)
    }

    /// Looks a topic up now and then, as a client would, so that it gets an owner.
    pub(super) fn assign_topic(
        &mut self,
        instance: u32,
        topic: TopicName,
    ) -> Result<(), Violation> {
        if self.rng.chance(1, 8)
            && let Some(process) = self.processes.get_mut(&instance)
        {
            process.broker.assign(self.events.now(), topic);
        }
        self.apply_outputs(instance)
    }
}
