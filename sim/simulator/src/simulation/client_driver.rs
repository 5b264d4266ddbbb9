//! Drives the clients: runs their steps, applies their effects and delivers their network input.

use super::{Event, Link, Simulation};
use crate::client::SimClientEffect;
use crate::link::{Arrival, Direction, Stream};
use crate::violation::Violation;
use hulse_model::SessionId;
use std::time::Duration;

impl Simulation {
    pub(super) fn connect_client(&mut self, number: usize) -> Result<(), Violation> {
        if self
            .clients
            .get(number)
            .is_none_or(|slot| slot.link.is_some())
        {
            return Ok(());
        }
        let Some(broker) = &mut self.broker else {
            self.counts.add("connections refused");
            return self.with_client(number, |client, ctx| client.handle_disconnect(ctx));
        };
        self.last_link_id += 1;
        let id = self.last_link_id;
        broker.with_sessions(|sessions| sessions.handle_connect(SessionId(id), self.events.now()));
        let link = Link {
            client: number,
            generation: self.generation,
            up: Stream::default(),
            down: Stream::default(),
        };
        self.links.insert(id, link);
        self.counts.add("connections");
        self.log(format_args!("client {number} opens connection {id}"));
        let is_first = self
            .clients
            .get(number)
            .is_some_and(|slot| !slot.is_started);
        if let Some(slot) = self.clients.get_mut(number) {
            slot.link = Some(id);
            slot.is_started = true;
        }
        let generation = self.generation;
        self.with_client(number, |client, ctx| {
            if is_first {
                client.start(ctx)?;
            }
            client.handle_connect(generation, ctx)
        })
    }

    pub(super) fn step_client(&mut self, number: usize) -> Result<(), Violation> {
        if self.clients.get(number).is_some_and(|slot| slot.is_started) {
            self.with_client(number, |client, ctx| client.step(ctx))?;
            self.maybe_inject_fault(number);
        }
        // Idle clients are polled less often.
        let is_idle = self.draining
            && self
                .clients
                .get(number)
                .is_some_and(|slot| slot.client.is_done());
        let max = Duration::from_millis(if is_idle { 50 } else { 8 });
        let pause = Duration::from_micros(200) + self.random_delay(max);
        self.events.schedule_after(pause, Event::ClientStep(number));
        Ok(())
    }

    pub(super) fn deliver_to_client(&mut self, id: u64) -> Result<(), Violation> {
        let Some(link) = self.links.get_mut(&id) else {
            return Ok(());
        };
        let number = link.client;
        let Some(arrival) = link.down.take() else {
            return Ok(());
        };
        let is_current = self
            .clients
            .get(number)
            .is_some_and(|slot| slot.link == Some(id));
        match arrival {
            Arrival::Bytes(bytes) if is_current => {
                self.with_client(number, |client, ctx| client.handle_bytes(&bytes, ctx))?
            }
            Arrival::End if is_current => {
                self.log(format_args!("connection {id} ends for client {number}"));
                self.close_client_side(number);
                self.with_client(number, |client, ctx| client.handle_disconnect(ctx))?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn apply_client_effects(&mut self, number: usize) -> Result<(), Violation> {
        let Some(slot) = self.clients.get_mut(number) else {
            return Ok(());
        };
        for effect in slot.client.take_effects() {
            match effect {
                SimClientEffect::Send(bytes) => {
                    let id = self.clients.get(number).and_then(|slot| slot.link);
                    if let Some((id, link)) = id.and_then(|id| Some((id, self.links.get_mut(&id)?)))
                    {
                        let now = self.events.now().instant;
                        for instant in link.up.send(now, bytes, &self.plan.network, &mut self.rng) {
                            self.events
                                .schedule_at(instant, Event::Arrival(id, Direction::Up));
                        }
                    }
                }
                SimClientEffect::WakeAt(instant) => {
                    self.events.schedule_at(instant, Event::ClientWake(number))
                }
                // The client connected during shutdown and will retry.
                SimClientEffect::Close(reason) if reason.contains("shutting down") => {
                    self.counts.add("connections refused");
                    self.close_client_side(number);
                }
                SimClientEffect::Close(reason) => {
                    let text = format!("client {number} closes its connection: {reason}");
                    return Err(Violation::new("protocol violation", text));
                }
                SimClientEffect::Connect(after) => self
                    .events
                    .schedule_after(after, Event::ClientConnect(number)),
            }
        }
        Ok(())
    }

    /// Closes the client's side. The broker sees the close after the network delay.
    fn close_client_side(&mut self, number: usize) {
        let Some(id) = self
            .clients
            .get_mut(number)
            .and_then(|slot| slot.link.take())
        else {
            return;
        };
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let now = self.events.now().instant;
        if let Some(instant) = link.up.close(now, &self.plan.network, &mut self.rng) {
            self.events
                .schedule_at(instant, Event::Arrival(id, Direction::Up));
        }
    }

    /// Breaks a connection. Each side receives a prefix of the data in flight, then the close.
    pub(super) fn break_link(&mut self, id: u64) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let now = self.events.now().instant;
        let network = &self.plan.network;
        let up = link.up.abort(now, network, &mut self.rng);
        let down = link.down.abort(now, network, &mut self.rng);
        for (instant, direction) in [(up, Direction::Up), (down, Direction::Down)] {
            if let Some(instant) = instant {
                self.events
                    .schedule_at(instant, Event::Arrival(id, direction));
            }
        }
    }
}
