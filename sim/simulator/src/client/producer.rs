//! A simulated producer: it sends numbered messages, some of them batched or chunked.

use super::{Context, SimClient};
use crate::checks::MessageName;
use crate::plan::{ProducerPlan, color_of};
use crate::violation::Violation;
use hulse_client_core::{ChunkInfo, ClientEvent, ClientRequest, CreateProducer, OutMessage};
use hulse_io::Rng;
use hulse_model::{Now, ProducerId, WallTime};
use hulse_pulsar_wire::proto::ServerError;
use std::collections::BTreeMap;
use std::fmt;

/// Maximum delivery delay.
const DELAY_MAX_MS: u64 = 600;

/// One producer.
pub(super) struct SimProducer {
    plan: ProducerPlan,
    topic: String,
    id: ProducerId,
    state: State,
    next_message: u64,
    next_token: u64,
    /// Pending sends, by token.
    pending: BTreeMap<u64, PendingSend>,
}

#[derive(Debug)]
struct PendingSend {
    /// The messages that its receipt confirms.
    names: Vec<MessageName>,
    sent_at: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    Closing,
    Closed,
    /// Its topic is terminated.
    Terminated,
}

impl SimProducer {
    pub fn new(plan: ProducerPlan, topic: String) -> SimProducer {
        let id = plan.number as ProducerId;
        let state = State::Closed;
        SimProducer {
            plan,
            topic,
            id,
            state,
            next_message: 0,
            next_token: 0,
            pending: BTreeMap::new(),
        }
    }

    pub fn create(&mut self) -> ClientRequest {
        self.state = State::Open;
        ClientRequest::CreateProducer(CreateProducer {
            producer_id: self.id,
            topic: self.topic.clone(),
            name: self
                .plan
                .has_name
                .then(|| format!("producer-{}", self.plan.number)),
            ..Default::default()
        })
    }

    pub fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether it publishes to this topic and has not seen the termination.
    pub fn missed_termination(&self, topic: usize) -> bool {
        self.plan.topic == topic && self.state != State::Terminated
    }

    /// Returns the next messages and the requests that send them.
    fn next_sends(
        &mut self,
        now: Now,
        rng: &mut dyn Rng,
    ) -> (Vec<MessageName>, Vec<ClientRequest>) {
        // All messages of a batch must share a key, or the entry has none.
        let key = match self.plan.keys {
            0 => None,
            keys => Some(rng.below(keys).to_string()),
        };
        if rng.chance(self.plan.chunked_percent, 100) {
            return self.next_chunked(key, now, rng);
        }
        let names = self.next_names(1 + rng.below(self.plan.batch_max));
        let is_delayed = rng.chance(self.plan.delayed_percent, 100);
        let deliver_at_ms = is_delayed.then(|| (now.wall.0 + rng.below(DELAY_MAX_MS)) as i64);
        let messages = names.iter().map(|name| OutMessage {
            key: key.clone(),
            deliver_at_ms,
            ..self.message(*name)
        });
        let messages = messages.collect();
        let request = self.send(names.clone(), messages, now);
        (names, vec![request])
    }

    /// Builds one chunked message. Sometimes omits the last chunk, to simulate an application
    /// crash.
    fn next_chunked(
        &mut self,
        key: Option<String>,
        now: Now,
        rng: &mut dyn Rng,
    ) -> (Vec<MessageName>, Vec<ClientRequest>) {
        let names = self.next_names(1);
        let count = 2 + rng.below(3) as i32;
        let sent = if rng.chance(1, 10) { count - 1 } else { count };
        let mut requests = Vec::new();
        for (name, index) in names
            .iter()
            .flat_map(|name| (0..sent).map(|at| (*name, at)))
        {
            let message = self.message(name);
            let chunk = ChunkInfo {
                uuid: name.to_string(),
                index,
                count,
                bytes: count * message.payload.len() as i32,
            };
            let message = OutMessage {
                key: key.clone(),
                chunk: Some(chunk),
                ..message
            };
            // The receipt for the last chunk confirms the message.
            let confirms = if index + 1 == count {
                names.clone()
            } else {
                Vec::new()
            };
            requests.push(self.send(confirms, vec![message], now));
        }
        (names, requests)
    }

    fn next_names(&mut self, count: u64) -> Vec<MessageName> {
        let numbers = self.next_message..self.next_message + count;
        self.next_message += count;
        let producer = self.plan.number;
        let names = numbers.map(|number| MessageName { producer, number });
        names.collect()
    }

    fn message(&self, name: MessageName) -> OutMessage {
        let color = self.plan.has_colors.then(|| color_of(name).to_string());
        let properties = color.map(|color| ("c".to_owned(), color));
        OutMessage {
            payload: name.payload(self.plan.message_bytes).into(),
            properties: properties.into_iter().collect(),
            ..OutMessage::default()
        }
    }

    fn send(
        &mut self,
        names: Vec<MessageName>,
        messages: Vec<OutMessage>,
        now: Now,
    ) -> ClientRequest {
        self.next_token += 1;
        let pending = PendingSend {
            names,
            sent_at: now.wall,
        };
        self.pending.insert(self.next_token, pending);
        let is_chunk = messages.iter().any(|message| message.chunk.is_some());
        ClientRequest::Send {
            producer_id: self.id,
            token: self.next_token,
            messages,
            batch: self.plan.batch_max > 1 && !is_chunk,
        }
    }
}

impl fmt::Display for SimProducer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "producer {} {:?}: {} sends pending",
            self.plan.number,
            self.state,
            self.pending.len()
        )
    }
}

impl SimClient {
    pub(super) fn step_producers(&mut self, ctx: &mut Context<'_>) -> Result<(), Violation> {
        for at in 0..self.producers.len() {
            let producer = &mut self.producers[at];
            if producer.state == State::Closed {
                let request = producer.create();
                self.request(request, ctx)?;
                continue;
            }
            if ctx.draining
                || matches!(producer.state, State::Closing | State::Terminated)
                || producer.pending.len() >= producer.plan.pending_max
            {
                continue;
            }
            if ctx.rng.chance(1, 100) {
                producer.state = State::Closing;
                ctx.counts.add("producers closed");
                let request = ClientRequest::CloseProducer(producer.id);
                self.request(request, ctx)?;
                continue;
            }
            let (names, requests) = producer.next_sends(ctx.now, ctx.rng);
            let topic = producer.plan.topic;
            let is_complete = producer
                .pending
                .last_key_value()
                .is_some_and(|(_, last)| !last.names.is_empty());
            for name in &names {
                ctx.history.confirmed.on_send(topic, *name);
                if !is_complete {
                    ctx.history.confirmed.on_abandoned(*name);
                    ctx.counts.add("chunked messages left incomplete");
                }
            }
            ctx.counts.add_many("messages sent", names.len() as u64);
            let last = names.last().map_or(0, |name| name.number);
            let (id, token) = (producer.id, producer.next_token);
            ctx.log(format_args!(
                "producer {id} sends up to #{last} (send {token})"
            ));
            for request in requests {
                self.request(request, ctx)?;
            }
        }
        Ok(())
    }

    pub(super) fn handle_producer_event(
        &mut self,
        event: ClientEvent,
        ctx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        match event {
            ClientEvent::ProducerCreated { .. } => ctx.counts.add("producers created"),
            ClientEvent::ProducerReopened { producer_id } => {
                ctx.counts.add("producers reopened");
                ctx.log(format_args!(
                    "producer {producer_id} reopened and resent its pending messages"
                ));
            }
            ClientEvent::ProducerClosed { producer_id } => {
                self.on_producer_closed(producer_id, ctx);
            }
            ClientEvent::ProducerBlocked { .. } => ctx.counts.add("producers blocked"),
            ClientEvent::ProducerFailed { producer_id, error } => {
                ctx.counts.add("producers rejected");
                ctx.log(format_args!("producer {producer_id} was rejected: {error}"));
                self.on_producer_closed(producer_id, ctx);
                if error.code == Some(ServerError::TopicTerminatedError)
                    && let Some(producer) = self.producer(producer_id)
                {
                    ctx.counts.add("producers rejected by terminated topics");
                    producer.state = State::Terminated;
                }
            }
            ClientEvent::Sent {
                producer_id,
                token,
                position,
                ..
            } => {
                let producer = self.producer(producer_id);
                let pending = producer.and_then(|producer| {
                    let pending = producer.pending.remove(&token)?;
                    Some((producer.plan.topic, pending))
                });
                ctx.log(format_args!(
                    "producer {producer_id}: send {token} is at {position}"
                ));
                let Some((topic, pending)) = pending else {
                    return Ok(());
                };
                let confirmed = &mut ctx.history.confirmed;
                let new = pending.names.iter();
                let new = new.filter(|name| confirmed.on_receipt(**name)).count();
                if new > 0 {
                    ctx.counts.add_many("messages confirmed", new as u64);
                }
                if let Some(expiry) = &mut ctx.history.expiry {
                    expiry.on_stored(topic, position, pending.sent_at, pending.names);
                }
            }
            ClientEvent::SendFailed {
                producer_id,
                token,
                error,
            } => {
                ctx.counts.add("sends failed");
                ctx.log(format_args!(
                    "producer {producer_id}: send {token} failed: {error}"
                ));
                let producer = self.producer(producer_id);
                let pending = producer.and_then(|producer| producer.pending.remove(&token));
                for name in pending.into_iter().flat_map(|pending| pending.names) {
                    ctx.history.confirmed.on_abandoned(name);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The outcome of sends that are still pending is unknown.
    fn on_producer_closed(&mut self, id: ProducerId, ctx: &mut Context<'_>) {
        let Some(producer) = self.producer(id) else {
            return;
        };
        producer.state = State::Closed;
        let pending = std::mem::take(&mut producer.pending).into_values();
        for name in pending.flat_map(|pending| pending.names) {
            ctx.history.confirmed.on_abandoned(name);
        }
    }

    fn producer(&mut self, id: ProducerId) -> Option<&mut SimProducer> {
        self.producers.iter_mut().find(|producer| producer.id == id)
    }
}
