//! Drives the transfer workload.

use super::{Event, Simulation};
use crate::counts::Counts;
use crate::trace::Trace;
use crate::transfers::{Brokers, Route, STEP_INTERVAL};
use crate::violation::Violation;
use hulse_events::{SessionEvent, ToTopic};
use hulse_model::{SessionId, TopicName};

impl Simulation {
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
}

impl Brokers for Simulation {
    fn find(&mut self, _: &TopicName) -> Option<Route> {
        self.broker.as_ref().map(|_| Route {
            instance: self.generation,
            lease: String::new(),
        })
    }

    fn is_owner(&self, route: &Route) -> bool {
        route.instance == self.generation
    }

    fn send(&mut self, route: &Route, command: ToTopic) {
        if self.is_owner(route) {
            self.with_broker(|broker, _| broker.send_to_topic(command));
        }
    }

    fn receive(&mut self, route: &Route, session: SessionId) -> Option<Vec<SessionEvent>> {
        let broker = self
            .broker
            .as_mut()
            .filter(|_| route.instance == self.generation)?;
        Some(broker.with_sessions(|sessions| sessions.take_events(session)))
    }

    fn records(&mut self) -> (&mut Trace, &mut Counts) {
        (&mut self.trace, &mut self.counts)
    }
}
