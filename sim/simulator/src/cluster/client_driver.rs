//! Drives the clients: connects them to the broker that their lookup named, runs their steps and
//! delivers their network input.

use super::broker::client_address;
use super::{ClusterSimulation, Event, Link, ProcessEvent};
use crate::client::{Context, SimClient, SimClientEffect};
use crate::exclusive_producers::FIRST_SESSION;
use crate::link::{Arrival, Stream};
use crate::violation::Violation;
use hulse_io::Rng;
use hulse_model::SessionId;
use std::time::Duration;

/// Parts of the reasons for which a client may close its connection.
const CLOSE_REASONS: [&str; 3] = [
    "the topic is served by",
    "did not respond to",
    "sent nothing for",
];

impl ClusterSimulation {
    pub(super) fn with_client(
        &mut self,
        number: usize,
        act: impl FnOnce(&mut SimClient, &mut Context<'_>) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let mut ctx = Context {
            now: self.events.now(),
            rng: &mut self.rng,
            history: &mut self.history,
            counts: &mut self.counts,
            draining: self.draining,
            number,
            trace: &mut self.trace,
        };
        act(&mut self.clients[number].client, &mut ctx)?;
        for effect in self.clients[number].client.take_effects() {
            self.apply_client_effect(number, effect)?;
        }
        Ok(())
    }

    /// The service URL stands for a random host.
    pub(super) fn connect_client(&mut self, number: usize) -> Result<(), Violation> {
        if self.clients[number].link.is_some() {
            return Ok(());
        }
        let any = client_address(self.rng.below(self.cluster.brokers as u64) as usize);
        let address = self.clients[number].client.target_broker().unwrap_or(&any);
        let mut processes = self.processes.iter();
        let Some((&instance, process)) =
            processes.find(|(_, it)| client_address(it.host) == address)
        else {
            self.counts.add("connections refused");
            return self.with_client(number, |client, ctx| client.handle_disconnect(ctx));
        };
        let mut link = Link {
            client: number,
            instance,
            up: Stream::default(),
            down: Stream::default(),
        };
        link.up.stall(process.client_partition);
        self.last_link_id += 1;
        let id = self.last_link_id;
        self.links.insert(id, link);
        self.counts.add("connections");
        self.log(format_args!(
            "client {number} opens connection {id} to broker {instance}"
        ));
        self.handle_process_event(instance, ProcessEvent::Accept(SessionId(id)))?;
        let slot = &mut self.clients[number];
        slot.link = Some(id);
        let is_first = !std::mem::replace(&mut slot.is_started, true);
        self.with_client(number, |client, ctx| {
            if is_first {
                client.start(ctx)?;
            }
            // The generation is known once the client subscribes.
            client.handle_connect(0, ctx)
        })
    }

    pub(super) fn step_client(&mut self, number: usize) -> Result<(), Violation> {
        if self.clients[number].is_started {
            self.with_client(number, |client, ctx| client.step(ctx))?;
        }
        // Idle clients are polled less often.
        let is_idle = self.draining && self.clients[number].client.is_done();
        let max = Duration::from_millis(if is_idle { 50 } else { 12 });
        let pause = Duration::from_micros(200) + self.random_delay(max);
        self.events.schedule_after(pause, Event::ClientStep(number));
        Ok(())
    }

    pub(super) fn deliver_to_client(&mut self, id: u64) -> Result<(), Violation> {
        let Some(link) = self.links.get_mut(&id) else {
            return Ok(());
        };
        let (number, instance, arrival) = (link.client, link.instance, link.down.take());
        // The stream may have room for more frames now.
        if self
            .processes
            .get(&instance)
            .is_some_and(|process| process.paused.is_none())
        {
            self.apply_outputs(instance)?;
        }
        match arrival.filter(|_| self.clients[number].link == Some(id)) {
            Some(Arrival::Bytes(bytes)) => {
                self.with_client(number, |client, ctx| client.handle_bytes(&bytes, ctx))
            }
            Some(Arrival::End) => {
                self.log(format_args!("connection {id} ends for client {number}"));
                self.close_client_side(number);
                self.with_client(number, |client, ctx| client.handle_disconnect(ctx))
            }
            None => Ok(()),
        }
    }

    /// Breaks a connection. Each side receives a prefix of the data in flight, then the close.
    pub(super) fn break_link(&mut self, id: u64) {
        let (now, network) = (self.now(), &self.plan.network);
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        if let Some(at) = link.up.abort(now, network, &mut self.rng) {
            self.events
                .schedule_at(at, Event::Process(link.instance, ProcessEvent::Arrival(id)));
        }
        if let Some(at) = link.down.abort(now, network, &mut self.rng) {
            self.events.schedule_at(at, Event::ClientArrival(id));
        }
    }

    /// Exclusive producers have no connections, and go straight to the latest owner.
    pub(super) fn step_exclusive_producer(&mut self, number: usize) -> Result<(), Violation> {
        let pause = Duration::from_millis(1) + self.random_delay(Duration::from_millis(15));
        self.events
            .schedule_after(pause, Event::ExclusiveProducerStep(number));
        let topic = self.owners.len() - 1;
        if !self.owners[topic].is_serving()
            && let Some((&any, _)) = self.processes.iter().rfind(|(_, it)| it.paused.is_none())
        {
            self.assign_topic(any, self.plan.topics[topic].clone())?;
        }
        let Some(instance) = self.owners[topic].instance() else {
            return Ok(());
        };
        let Some(process) = self
            .processes
            .get_mut(&instance)
            .filter(|it| it.paused.is_none())
        else {
            return Ok(());
        };
        self.exclusive_sessions += 1;
        let (session, now) = (
            SessionId(FIRST_SESSION.0 + self.exclusive_sessions),
            self.events.now(),
        );
        let (producer, connected) = &mut self.exclusive_producers[number];
        *connected = Some(instance);
        let (rng, counts) = (&mut self.rng, &mut self.counts);
        process.broker.with_sessions(now, |sessions| {
            producer.step(sessions, session, now, self.draining, rng, counts);
        });
        self.apply_outputs(instance)
    }

    /// Call when their topic gets a new owner. The old one acts on it with its next event.
    pub(super) fn disconnect_exclusive_producers(&mut self) {
        let now = self.events.now();
        for (producer, connected) in &mut self.exclusive_producers {
            match connected
                .take()
                .and_then(|instance| self.processes.get_mut(&instance))
            {
                Some(process) => process
                    .broker
                    .with_sessions(now, |sessions| producer.disconnect(sessions)),
                None => producer.on_broker_exit(),
            }
        }
    }

    fn apply_client_effect(
        &mut self,
        number: usize,
        effect: SimClientEffect,
    ) -> Result<(), Violation> {
        let now = self.now();
        match effect {
            SimClientEffect::Send(bytes) => {
                if let Some(id) = self.clients[number].link
                    && let Some(link) = self.links.get_mut(&id)
                {
                    for at in link.up.send(now, bytes, &self.plan.network, &mut self.rng) {
                        self.events.schedule_at(
                            at,
                            Event::Process(link.instance, ProcessEvent::Arrival(id)),
                        );
                    }
                }
            }
            SimClientEffect::WakeAt(at) => self.events.schedule_at(at, Event::ClientWake(number)),
            SimClientEffect::Close(reason) => {
                let text = format!("client {number} closes its connection: {reason}");
                if !CLOSE_REASONS.iter().any(|part| reason.contains(part)) {
                    return Err(Violation::new("protocol violation", text));
                }
                self.log(format_args!("{text}"));
                self.close_client_side(number);
            }
            SimClientEffect::Connect(after) => self
                .events
                .schedule_after(after, Event::ClientConnect(number)),
        }
        Ok(())
    }

    /// Closes the client's side. The broker sees the close after the network delay.
    fn close_client_side(&mut self, number: usize) {
        let now = self.now();
        if let Some(id) = self.clients[number].link.take()
            && let Some(link) = self.links.get_mut(&id)
            && let Some(at) = link.up.close(now, &self.plan.network, &mut self.rng)
        {
            self.events
                .schedule_at(at, Event::Process(link.instance, ProcessEvent::Arrival(id)));
        }
    }
}
