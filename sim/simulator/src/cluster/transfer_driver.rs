//! Drives the transfer workload, whose lookups may lead to a broker that has lost its lease.

use super::broker::Input;
use super::{ClusterSimulation, Event};
use crate::counts::Counts;
use crate::trace::Trace;
use crate::transfers::{Brokers, Route, STEP_INTERVAL};
use crate::violation::Violation;
use hulse_events::{SessionEvent, ToTopic};
use hulse_io::Rng;
use hulse_model::{SessionId, TopicName};

impl ClusterSimulation {
    pub(super) fn step_transfers(&mut self) -> Result<(), Violation> {
        let Some(mut transfers) = self.transfers.take() else {
            return Ok(());
        };
        let (now, draining) = (self.events.now(), self.draining);
        transfers.step(self, now, draining)?;
        if !transfers.is_done() {
            self.transfers = Some(transfers);
            self.events
                .schedule_after(STEP_INTERVAL, Event::TransferStep);
        }
        Ok(())
    }

    /// The brokers that use a lease on the topic, whether or not it still exists.
    pub(super) fn routes(&self, topic: &TopicName) -> Vec<Route> {
        let routes = self.processes.iter().flat_map(|(instance, process)| {
            let leases = process
                .broker
                .leases()
                .iter()
                .filter(|(_, bundle)| bundle.contains(topic));
            leases.map(|(lease, _)| Route {
                instance: *instance,
                lease: lease.clone(),
            })
        });
        routes.collect()
    }
}

impl Brokers for ClusterSimulation {
    fn find(&mut self, topic: &TopicName) -> Option<Route> {
        let routes = self.routes(topic);
        let any = self.rng.below(self.processes.len().max(1) as u64) as usize;
        if !routes.iter().any(|route| self.is_owner(route))
            && let Some(&instance) = self.processes.keys().nth(any)
        {
            self.schedule_input(self.now(), instance, Input::Assign(topic.clone()));
        }
        let chosen = self.rng.below(routes.len().max(1) as u64) as usize;
        routes.into_iter().nth(chosen)
    }

    fn is_owner(&self, route: &Route) -> bool {
        self.metadata.exists(&route.lease)
    }

    fn send(&mut self, route: &Route, command: ToTopic) {
        self.schedule_input(self.now(), route.instance, Input::Command(command));
    }

    fn receive(&mut self, route: &Route, session: SessionId) -> Option<Vec<SessionEvent>> {
        let broker = &mut self.processes.get_mut(&route.instance)?.broker;
        Some(broker.with_sessions(self.events.now(), |sessions| sessions.take_events(session)))
    }

    fn records(&mut self) -> (&mut Trace, &mut Counts) {
        (&mut self.trace, &mut self.counts)
    }
}
