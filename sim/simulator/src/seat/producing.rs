//! A producer's application: numbered messages, some of them in batches.

use super::{Seat, Surroundings};
use crate::checks::MessageName;
use crate::plan::{ProducerPlan, color_of};
use crate::violation::Violation;
use hulse_client_core::{ChunkOf, ClientAsk, ClientEvent, CreateProducer, OutMessage};
use hulse_io::Dice;
use hulse_model::{Now, ProducerId, WallTime};
use hulse_pulsar_wire::proto::ServerError;
use std::collections::BTreeMap;
use std::fmt;

/// A delayed message waits at most so long.
const DELAY_MAX_MS: u64 = 600;

/// One producer.
pub(super) struct ProducerAtWork {
    plan: ProducerPlan,
    topic: String,
    id: ProducerId,
    state: State,
    next_message: u64,
    next_token: u64,
    /// Sends without an answer.
    pending: BTreeMap<u64, Pending>,
}

/// A send without an answer.
#[derive(Debug)]
struct Pending {
    /// What its receipt confirms.
    names: Vec<MessageName>,
    at: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    Closing,
    Closed,
    /// Its topic takes nothing more.
    Over,
}

impl ProducerAtWork {
    pub fn new(plan: ProducerPlan, topic: String) -> ProducerAtWork {
        let id = plan.number as ProducerId;
        let state = State::Closed;
        ProducerAtWork {
            plan,
            topic,
            id,
            state,
            next_message: 0,
            next_token: 0,
            pending: BTreeMap::new(),
        }
    }

    pub fn create(&mut self) -> ClientAsk {
        self.state = State::Open;
        ClientAsk::CreateProducer(CreateProducer {
            producer_id: self.id,
            topic: self.topic.clone(),
            name: self
                .plan
                .has_name
                .then(|| format!("producer-{}", self.plan.number)),
        })
    }

    pub fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether its topic is this one, and it does not know that this takes nothing more.
    pub fn misses_end(&self, topic: usize) -> bool {
        self.plan.topic == topic && self.state != State::Over
    }

    /// The next messages, and how they are sent.
    fn next_sends(&mut self, now: Now, dice: &mut dyn Dice) -> (Vec<MessageName>, Vec<ClientAsk>) {
        // All of a batch have one key, or it would go by none.
        let key = match self.plan.keys {
            0 => None,
            keys => Some(dice.below(keys).to_string()),
        };
        if dice.chance(self.plan.chunked_of_hundred, 100) {
            return self.next_in_chunks(key, now, dice);
        }
        let names = self.next_names(1 + dice.below(self.plan.batch_max));
        let is_delayed = dice.chance(self.plan.delayed_of_hundred, 100);
        let deliver_at_ms = is_delayed.then(|| (now.wall.0 + dice.below(DELAY_MAX_MS)) as i64);
        let messages = names.iter().map(|name| OutMessage {
            key: key.clone(),
            deliver_at_ms,
            ..self.message(*name)
        });
        let messages = messages.collect();
        let ask = self.send(names.clone(), messages, now);
        (names, vec![ask])
    }

    /// One message, too large for an entry. Now and then its last chunk is never sent: the application has died.
    fn next_in_chunks(
        &mut self,
        key: Option<String>,
        now: Now,
        dice: &mut dyn Dice,
    ) -> (Vec<MessageName>, Vec<ClientAsk>) {
        let names = self.next_names(1);
        let count = 2 + dice.below(3) as i32;
        let sent = if dice.chance(1, 10) { count - 1 } else { count };
        let mut asks = Vec::new();
        for (name, index) in names
            .iter()
            .flat_map(|name| (0..sent).map(|at| (*name, at)))
        {
            let message = self.message(name);
            let chunk = ChunkOf {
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
            // The receipt for the last one is that for the message.
            let confirms = if index + 1 == count {
                names.clone()
            } else {
                Vec::new()
            };
            asks.push(self.send(confirms, vec![message], now));
        }
        (names, asks)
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

    fn send(&mut self, names: Vec<MessageName>, messages: Vec<OutMessage>, now: Now) -> ClientAsk {
        self.next_token += 1;
        let pending = Pending {
            names,
            at: now.wall,
        };
        self.pending.insert(self.next_token, pending);
        let is_chunk = messages.iter().any(|message| message.chunk.is_some());
        ClientAsk::Send {
            producer_id: self.id,
            token: self.next_token,
            messages,
            batch: self.plan.batch_max > 1 && !is_chunk,
        }
    }
}

impl fmt::Display for ProducerAtWork {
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

impl Seat {
    pub(super) fn produce(&mut self, around: &mut Surroundings<'_>) -> Result<(), Violation> {
        for at in 0..self.producers.len() {
            let producer = &mut self.producers[at];
            if producer.state == State::Closed {
                let ask = producer.create();
                self.ask(ask, around)?;
                continue;
            }
            if around.calm
                || matches!(producer.state, State::Closing | State::Over)
                || producer.pending.len() >= producer.plan.pending_max
            {
                continue;
            }
            if around.dice.chance(1, 100) {
                producer.state = State::Closing;
                around.counts.add("producers closed");
                let ask = ClientAsk::CloseProducer(producer.id);
                self.ask(ask, around)?;
                continue;
            }
            let (names, asks) = producer.next_sends(around.now, around.dice);
            let topic = producer.plan.topic;
            let is_whole = producer
                .pending
                .last_key_value()
                .is_some_and(|(_, last)| !last.names.is_empty());
            for name in &names {
                around.history.confirmed.sent(topic, *name);
                if !is_whole {
                    around.history.confirmed.given_up(*name);
                    around.counts.add("messages left half sent");
                }
            }
            around.counts.add_many("messages sent", names.len() as u64);
            let last = names.last().map_or(0, |name| name.number);
            let (id, token) = (producer.id, producer.next_token);
            around.say(format_args!(
                "producer {id} sends up to #{last} (send {token})"
            ));
            for ask in asks {
                self.ask(ask, around)?;
            }
        }
        Ok(())
    }

    pub(super) fn producer_event(
        &mut self,
        event: ClientEvent,
        around: &mut Surroundings<'_>,
    ) -> Result<(), Violation> {
        match event {
            ClientEvent::ProducerCreated { .. } => around.counts.add("producers created"),
            ClientEvent::ProducerReopened { producer_id } => {
                around.counts.add("producers reopened");
                around.say(format_args!(
                    "producer {producer_id} is back and has sent its pending sends again"
                ));
            }
            ClientEvent::ProducerClosed { producer_id } => {
                self.closed(producer_id, around);
            }
            ClientEvent::ProducerBlocked { .. } => around.counts.add("producers blocked"),
            ClientEvent::ProducerFailed { producer_id, error } => {
                around.counts.add("producers refused");
                around.say(format_args!("producer {producer_id} is refused: {error}"));
                self.closed(producer_id, around);
                if error.code == Some(ServerError::TopicTerminatedError)
                    && let Some(producer) = self.producer(producer_id)
                {
                    around.counts.add("producers turned away at the end");
                    producer.state = State::Over;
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
                around.say(format_args!(
                    "producer {producer_id}: send {token} is at {position}"
                ));
                let Some((topic, pending)) = pending else {
                    return Ok(());
                };
                let confirmed = &mut around.history.confirmed;
                let new = pending.names.iter();
                let new = new.filter(|name| confirmed.receipt(**name)).count();
                if new > 0 {
                    around.counts.add_many("messages confirmed", new as u64);
                }
                if let Some(lifetimes) = &mut around.history.lifetimes {
                    lifetimes.stored(topic, position, pending.at, pending.names);
                }
            }
            ClientEvent::SendFailed {
                producer_id,
                token,
                error,
            } => {
                around.counts.add("sends failed");
                around.say(format_args!(
                    "producer {producer_id}: send {token} failed: {error}"
                ));
                let producer = self.producer(producer_id);
                let pending = producer.and_then(|producer| producer.pending.remove(&token));
                for name in pending.into_iter().flat_map(|pending| pending.names) {
                    around.history.confirmed.given_up(name);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// What was pending then is neither confirmed nor refused.
    fn closed(&mut self, id: ProducerId, around: &mut Surroundings<'_>) {
        let Some(producer) = self.producer(id) else {
            return;
        };
        producer.state = State::Closed;
        let pending = std::mem::take(&mut producer.pending).into_values();
        for name in pending.flat_map(|pending| pending.names) {
            around.history.confirmed.given_up(name);
        }
    }

    fn producer(&mut self, id: ProducerId) -> Option<&mut ProducerAtWork> {
        self.producers.iter_mut().find(|producer| producer.id == id)
    }
}
