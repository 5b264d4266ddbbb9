//! A simulated client: Hulse's own client plus an application that sends, receives, acks, requests
//! redelivery, closes and reopens.

mod consumer;
mod consumer_actions;
mod producer;
mod unacked;

use crate::counts::Counts;
use crate::history::History;
use crate::plan::{ClientPlan, Plan};
use crate::trace::Trace;
use crate::violation::Violation;
use bytes::{Bytes, BytesMut};
use consumer::SimConsumer;
use hulse_client_core::{
    Client, ClientEffect, ClientEvent, ClientFrame, ClientInput, ClientRequest, ClientSettings,
};
use hulse_io::Rng;
use hulse_model::{Instant, Now};
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{BaseCommand, CommandFlow};
use producer::SimProducer;
use std::fmt;
use std::time::Duration;

/// An action for the simulation to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimClientEffect {
    /// Send these bytes.
    Send(Bytes),
    /// Call `handle_timeout` at this instant.
    WakeAt(Instant),
    /// Close the connection.
    Close(String),
    /// Open a connection after this delay.
    Connect(Duration),
}

/// The simulation state available to a client's handlers.
pub struct Context<'a> {
    /// The current time.
    pub now: Now,
    /// The random number generator.
    pub rng: &'a mut dyn Rng,
    /// The history of all clients.
    pub history: &'a mut History,
    /// Event counts.
    pub counts: &'a mut Counts,
    /// Whether the run is draining: no faults are injected and all messages get acked.
    pub draining: bool,
    /// The client's index.
    pub number: usize,
    /// The trace.
    pub trace: &'a mut Trace,
}

impl Context<'_> {
    /// Adds a line to the trace.
    pub fn log(&mut self, message: fmt::Arguments<'_>) {
        let number = self.number;
        self.trace
            .log(self.now, format_args!("client {number}: {message}"));
    }
}

/// One client.
pub struct SimClient {
    client: Client,
    inbound: BytesMut,
    producers: Vec<SimProducer>,
    consumers: Vec<SimConsumer>,
    outputs: Vec<SimClientEffect>,
    /// Reusable buffer for client effects.
    effects: Vec<ClientEffect>,
    /// Reusable buffer for application events.
    events: Vec<ClientEvent>,
    /// The broker generation in which the connection was opened.
    generation: u32,
}

impl SimClient {
    /// Creates a disconnected client from its plan.
    #[must_use]
    pub fn new(plan: &Plan, client_plan: &ClientPlan, number: usize) -> SimClient {
        SimClient::with_settings(plan, client_plan, SimClient::settings(number))
    }

    /// The usual settings of the client with this index.
    #[must_use]
    pub fn settings(number: usize) -> ClientSettings {
        ClientSettings {
            // The broker sends the end-of-topic notification only to some client versions.
            client_version: "Pulsar-Java-simulator".to_owned(),
            // Varies by client, to stagger reconnects.
            backoff_initial: Duration::from_millis(10 + 7 * number as u64),
            backoff_max: Duration::from_millis(800),
            operation_timeout: Duration::from_secs(5),
            ..ClientSettings::default()
        }
    }

    /// Creates a disconnected client with other settings.
    #[must_use]
    pub fn with_settings(
        plan: &Plan,
        client_plan: &ClientPlan,
        settings: ClientSettings,
    ) -> SimClient {
        let topic_name = |topic: usize| {
            plan.topics
                .get(topic)
                .map_or_else(String::new, ToString::to_string)
        };
        let producers = client_plan
            .producers
            .iter()
            .map(|plan| SimProducer::new(plan.clone(), topic_name(plan.topic)));
        let consumers = client_plan
            .consumers
            .iter()
            .map(|plan| SimConsumer::new(plan.clone(), topic_name(plan.subscription.topic)));
        SimClient {
            client: Client::new(settings),
            inbound: BytesMut::new(),
            producers: producers.collect(),
            consumers: consumers.collect(),
            outputs: Vec::new(),
            effects: Vec::new(),
            events: Vec::new(),
            generation: 0,
        }
    }

    /// Returns the effects produced since the last call.
    pub fn take_effects(&mut self) -> Vec<SimClientEffect> {
        std::mem::take(&mut self.outputs)
    }

    /// Starts the application. Its producers and consumers open once the client is connected.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        for producer in 0..self.producers.len() {
            let request = self.producers[producer].create();
            self.request(request, ctx)?;
        }
        for consumer in 0..self.consumers.len() {
            let request = self.consumers[consumer].subscribe();
            self.request(request, ctx)?;
        }
        Ok(())
    }

    /// Handles a new connection to the given broker generation.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn handle_connect(
        &mut self,
        generation: u32,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        self.generation = generation;
        self.inbound.clear();
        self.handle(ClientInput::Connected, ctx)
    }

    /// In a cluster, the generation counts the owners of the topic that the client consumes.
    pub fn set_generation(&mut self, generation: u32) {
        self.generation = generation;
    }

    /// The `host:port` that a lookup has named for the next connection.
    #[must_use]
    pub fn target_broker(&self) -> Option<&str> {
        self.client.target_broker()
    }

    /// Handles a lost connection or a failed connection attempt.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn handle_disconnect(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.consumers
            .iter_mut()
            .for_each(|consumer| consumer.is_open = false);
        self.handle(ClientInput::Disconnected, ctx)
    }

    /// Handles bytes from the broker.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn handle_bytes(&mut self, bytes: &[u8], ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.inbound.extend_from_slice(bytes);
        loop {
            match decode_frame(&mut self.inbound, self.client.max_frame_size()) {
                Ok(Some(frame)) => self.handle(ClientInput::Frame(frame), ctx)?,
                Ok(None) => return Ok(()),
                Err(error) => {
                    return Err(Violation::new(
                        "protocol",
                        format!("the broker sent an invalid frame: {error}"),
                    ));
                }
            }
        }
    }

    /// Handles the client's timer.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.handle(ClientInput::Timeout, ctx)
    }

    /// Runs one step of the application.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn step(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.step_producers(ctx)?;
        self.step_consumers(ctx)
    }

    /// Injects a fault: a consumer returns permits that it never used. Returns false if no consumer
    /// is open.
    pub fn send_excess_permits(&mut self, permits: u32) -> bool {
        let mut consumers = self.consumers.iter();
        let Some(consumer) = consumers.find(|consumer| consumer.is_open) else {
            return false;
        };
        let consumer_id = Some(consumer.id);
        self.send_raw(Cmd::Flow(CommandFlow {
            consumer_id,
            message_permits: Some(permits),
        }));
        true
    }

    /// Sends a command that the real client does not support or would not send.
    fn send_raw(&mut self, command: Cmd) {
        let mut outbound = BytesMut::new();
        encode_command(&BaseCommand::new(command), &mut outbound);
        self.send(&mut outbound);
    }

    /// Whether its producers have nothing unconfirmed and its consumers nothing unacknowledged.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.producers.iter().all(SimProducer::is_done)
            && self.consumers.iter().all(SimConsumer::is_done)
    }

    /// Call at the end of a run, for a terminated topic.
    ///
    /// # Errors
    /// A producer or consumer was not notified of the termination.
    pub fn check_termination_seen(&self, topic: usize) -> Result<(), Violation> {
        let mut producers = self
            .producers
            .iter()
            .filter(|item| item.missed_termination(topic));
        let mut consumers = self
            .consumers
            .iter()
            .filter(|item| item.missed_termination(topic));
        let producer = producers.next().map(ToString::to_string);
        match producer.or_else(|| consumers.next().map(ToString::to_string)) {
            None => Ok(()),
            Some(client) => {
                let text = format!(
                    "topic {topic} is terminated, but this client was not notified: {client}"
                );
                Err(Violation::new("missing termination notice", text))
            }
        }
    }

    /// Describes outstanding work, for a failure report.
    #[must_use]
    pub fn describe_pending(&self) -> String {
        let producers = self.producers.iter().map(ToString::to_string);
        let consumers = self.consumers.iter().map(ToString::to_string);
        producers.chain(consumers).collect::<Vec<_>>().join("; ")
    }

    fn request(&mut self, request: ClientRequest, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.handle(ClientInput::Request(request), ctx)
    }

    fn handle(&mut self, input: ClientInput, ctx: &mut Context<'_>) -> Result<(), Violation> {
        let mut effects = std::mem::take(&mut self.effects);
        self.client.handle(ctx.now, input, &mut effects);
        let mut outbound = BytesMut::new();
        let mut events = std::mem::take(&mut self.events);
        for effect in effects.drain(..) {
            match effect {
                ClientEffect::SendFrame(frame) => encode(&frame, &mut outbound),
                ClientEffect::AuthChallenge => unreachable!("the client has no credentials"),
                ClientEffect::Event(event) => events.push(event),
                ClientEffect::WakeAt(instant) => {
                    self.outputs.push(SimClientEffect::WakeAt(instant))
                }
                ClientEffect::Close { reason } => {
                    self.send(&mut outbound);
                    self.outputs.push(SimClientEffect::Close(reason));
                }
                ClientEffect::Reconnect { after } => {
                    self.outputs.push(SimClientEffect::Connect(after))
                }
            }
        }
        self.effects = effects;
        self.send(&mut outbound);
        let mut all = events.drain(..);
        let result = all.try_for_each(|event| self.handle_event(event, ctx));
        drop(all);
        self.events = events;
        result
    }

    fn send(&mut self, outbound: &mut BytesMut) {
        if !outbound.is_empty() {
            self.outputs
                .push(SimClientEffect::Send(outbound.split().freeze()));
        }
    }

    fn handle_event(&mut self, event: ClientEvent, ctx: &mut Context<'_>) -> Result<(), Violation> {
        match event {
            ClientEvent::Ready { .. } => Ok(()),
            ClientEvent::Disconnected => {
                self.consumers
                    .iter_mut()
                    .for_each(|consumer| consumer.is_open = false);
                Ok(())
            }
            ClientEvent::ProducerCreated { .. }
            | ClientEvent::ProducerReopened { .. }
            | ClientEvent::ProducerBlocked { .. }
            | ClientEvent::ProducerRetrying { .. }
            | ClientEvent::ProducerFailed { .. }
            | ClientEvent::ProducerClosed { .. }
            | ClientEvent::Sent { .. }
            | ClientEvent::SendFailed { .. } => self.handle_producer_event(event, ctx),
            other => self.handle_consumer_event(other, ctx),
        }
    }
}

fn encode(frame: &ClientFrame, into: &mut BytesMut) {
    match &frame.payload {
        None => encode_command(&frame.command, into),
        Some(payload) => {
            encode_payload_header(&frame.command, payload.len(), into);
            into.extend_from_slice(payload);
        }
    }
}
