//! Drives the broker: runs its steps, applies its effects and delivers its network input.

use super::{Event, Simulation};
use crate::broker::{BrokerEffect, Sessions, SimBroker};
use crate::link::{Arrival, Direction};
use crate::violation::Violation;
use hulse_model::{Now, SessionId};
use std::time::Duration;

impl Simulation {
    pub(super) fn with_broker(&mut self, act: impl FnOnce(&mut SimBroker, Now)) {
        let now = self.events.now();
        if let Some(broker) = &mut self.broker {
            act(broker, now);
        }
    }

    pub(super) fn with_sessions(&mut self, act: impl FnOnce(&mut Sessions, Now)) {
        self.with_broker(|broker, now| broker.with_sessions(|sessions| act(sessions, now)));
    }

    pub(super) fn step_shard(&mut self, number: usize) -> Result<(), Violation> {
        let now = self.events.now();
        let result = match &mut self.broker {
            Some(broker) => broker.step_shard(
                number,
                now,
                &self.plan,
                &mut self.checker,
                &mut self.history,
                &mut self.counts,
            ),
            None => Ok(()),
        };
        self.clear_deletion_markers();
        result
    }

    pub(super) fn step_reader(&mut self) -> Result<(), Violation> {
        self.broker.as_mut().map_or(Ok(()), SimBroker::step_reader)
    }

    pub(super) fn prepare_segment(&mut self) {
        self.with_broker(|broker, _| broker.prepare_segment());
        let pause = Duration::from_millis(2) + self.random_delay(Duration::from_millis(30));
        self.events
            .schedule_after(pause, Event::PrepareSegment(self.generation));
    }

    pub(super) fn deliver_to_broker(&mut self, id: u64) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let is_current = link.generation == self.generation;
        let Some(arrival) = link.up.take() else {
            return;
        };
        let session = SessionId(id);
        match arrival {
            Arrival::Bytes(bytes) if is_current => {
                self.with_sessions(|sessions, now| sessions.handle_bytes(session, &bytes, now));
            }
            Arrival::Bytes(_) => {}
            Arrival::End => {
                if is_current {
                    self.with_sessions(|sessions, now| sessions.handle_disconnect(session, now));
                }
                self.end_down_stream(id);
            }
        }
    }

    pub(super) fn apply_broker_effects(&mut self) -> Result<(), Violation> {
        loop {
            self.flush_frames();
            let Some(broker) = &mut self.broker else {
                return Ok(());
            };
            let effects = broker.take_effects();
            if effects.is_empty() {
                return Ok(());
            }
            for effect in effects {
                self.apply_broker_effect(effect);
            }
        }
    }

    fn apply_broker_effect(&mut self, effect: BrokerEffect) {
        let generation = self.generation;
        let step_delay = self.plan.step_delay;
        match effect {
            BrokerEffect::ShardStep(shard) => {
                let delay = self.random_delay(step_delay / 4);
                self.events
                    .schedule_after(delay, Event::ShardStep(generation, shard));
            }
            BrokerEffect::ShardWake(shard, instant) => self
                .events
                .schedule_at(instant, Event::ShardStep(generation, shard)),
            BrokerEffect::BookieStep => {
                let delay = self.random_delay(step_delay);
                self.schedule_write(delay, Event::BookieStep(generation));
            }
            BrokerEffect::ReaderStep => {
                let delay = self.random_delay(step_delay);
                self.events
                    .schedule_after(delay, Event::ReaderStep(generation));
            }
            BrokerEffect::MetadataStep => {
                // Metadata commits are the slowest, as on a real disk, so several requests share
                // one.
                let delay = Duration::from_millis(3) + self.random_delay(step_delay * 2);
                self.schedule_write(delay, Event::MetadataStep(generation));
            }
            BrokerEffect::SessionEvents(session) => {
                let delay = self.random_delay(step_delay / 4);
                self.events
                    .schedule_after(delay, Event::SessionEvents(generation, session));
            }
            BrokerEffect::SessionWake(session, instant) => self
                .events
                .schedule_at(instant, Event::SessionWake(generation, session)),
            BrokerEffect::Close(session, reason) => {
                self.counts.add("connections closed by the broker");
                self.log(format_args!(
                    "the broker closes connection {}: {reason}",
                    session.0
                ));
                self.end_down_stream(session.0);
            }
            BrokerEffect::Report(text) => {
                self.counts.add("reports to the operator");
                self.log(format_args!("report: {text}"));
            }
        }
    }

    /// Writes pending frames to their streams, up to each stream's capacity.
    fn flush_frames(&mut self) {
        let now = self.events.now();
        let Some(broker) = &mut self.broker else {
            return;
        };
        let capacity = self.plan.limits.in_flight_bytes_max;
        for session in broker.with_sessions(Sessions::writers) {
            let Some(link) = self.links.get_mut(&session.0) else {
                continue;
            };
            while link.down.has_capacity(capacity)
                && let Some(frame) = broker.with_sessions(|sessions| sessions.take_frame(session))
            {
                for instant in link
                    .down
                    .send(now.instant, frame, &self.plan.network, &mut self.rng)
                {
                    self.events
                        .schedule_at(instant, Event::Arrival(session.0, Direction::Down));
                }
            }
            broker.with_sessions(|sessions| sessions.frames_written(session, now));
        }
    }

    /// Closes the broker's side of a connection. Data already sent still arrives.
    fn end_down_stream(&mut self, id: u64) {
        self.flush_frames();
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let now = self.events.now().instant;
        if let Some(instant) = link.down.close(now, &self.plan.network, &mut self.rng) {
            self.events
                .schedule_at(instant, Event::Arrival(id, Direction::Down));
        }
    }
}
