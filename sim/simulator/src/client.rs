//! A client in the city: the project's own client, and the application above it that sends, receives, acknowledges,
//! changes its mind, leaves and comes back.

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

/// What a client wants of the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimClientEffect {
    /// Send these bytes.
    Send(Bytes),
    /// Wake it then.
    WakeAt(Instant),
    /// Close the connection.
    Close(String),
    /// Open a connection after so long.
    Connect(Duration),
}

/// What happens around a client when it is told something.
pub struct Context<'a> {
    /// Both clocks.
    pub now: Now,
    /// Chance.
    pub rng: &'a mut dyn Rng,
    /// What everybody did and saw.
    pub history: &'a mut History,
    /// How often what happened.
    pub counts: &'a mut Counts,
    /// Everything is to come to an end: no more mischief, everything is acknowledged.
    pub draining: bool,
    /// Which client it is.
    pub number: usize,
    /// What happened.
    pub trace: &'a mut Trace,
}

impl Context<'_> {
    /// A line for the transcript.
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
    /// Room for what the client says, kept as it is needed all the time.
    effects: Vec<ClientEffect>,
    /// The same for what of it concerns the application.
    events: Vec<ClientEvent>,
    /// In which life of the house its connection was opened.
    generation: u32,
}

impl SimClient {
    /// A client without a connection, and all that it will do.
    #[must_use]
    pub fn new(plan: &Plan, client_plan: &ClientPlan, number: usize) -> SimClient {
        let settings = ClientSettings {
            // Not every client is told that a topic has come to its end.
            client_version: "Pulsar-Java-of-the-city".to_owned(),
            // Differs, so that not all come back at the same time.
            backoff_initial: Duration::from_millis(10 + 7 * number as u64),
            backoff_max: Duration::from_millis(800),
            operation_timeout: Duration::from_secs(5),
            ..ClientSettings::default()
        };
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

    /// What it wants since the last call.
    pub fn take_effects(&mut self) -> Vec<SimClientEffect> {
        std::mem::take(&mut self.outputs)
    }

    /// Tells the client that its application is there: what it asks for is done once there is a connection.
    ///
    /// # Errors
    /// A promise is broken.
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

    /// A connection is open, in this life of the house.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn handle_connect(
        &mut self,
        generation: u32,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        self.generation = generation;
        self.inbound.clear();
        self.handle(ClientInput::Connected, ctx)
    }

    /// The connection is gone, or could not be opened.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn handle_disconnect(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.consumers
            .iter_mut()
            .for_each(|consumer| consumer.is_open = false);
        self.handle(ClientInput::Disconnected, ctx)
    }

    /// Bytes came.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn handle_bytes(&mut self, bytes: &[u8], ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.inbound.extend_from_slice(bytes);
        loop {
            match decode_frame(&mut self.inbound, self.client.max_frame_size()) {
                Ok(Some(frame)) => self.handle(ClientInput::Frame(frame), ctx)?,
                Ok(None) => return Ok(()),
                Err(error) => {
                    return Err(Violation::new(
                        "protocol",
                        format!("the house sent no frame: {error}"),
                    ));
                }
            }
        }
    }

    /// A moment that it asked for.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn handle_timeout(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.handle(ClientInput::Timeout, ctx)
    }

    /// The application does a little of its work.
    ///
    /// # Errors
    /// A promise is broken.
    pub fn step(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        self.step_producers(ctx)?;
        self.step_consumers(ctx)
    }

    /// A fault of a client: one of its consumers gives back permits that it never had. False: it has none that is there.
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

    /// What the project's client does not know, or would not do.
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

    /// To be asked when everything is done, of a topic that was terminated.
    ///
    /// # Errors
    /// Somebody waits for more from it, or would send more to it.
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
                let text = format!("topic {topic} is terminated, and nobody told {client}");
                Err(Violation::new("everybody is told of the end", text))
            }
        }
    }

    /// What is not done, for a report.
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
            ClientEvent::Ready { .. } | ClientEvent::Disconnected => Ok(()),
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
