//! A scripted cluster of three brokers for one consumer and one producer. It does no I/O.
//!
//! `requests` answers the client, `disruptions` acts on its own, and `wire` encodes and records.

mod disruptions;
mod requests;
mod wire;

pub use wire::Output;

use crate::failure::Failure;
use crate::scenario::{Disruption, Setting, Shape};
use crate::topic::Topic;
use hulse_lens::analysis::delivery_permits;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::{Endpoint, Line, LineEvent};
use std::collections::BTreeMap;
use wire::Wire;

pub const BROKERS: usize = 3;

pub struct Broker {
    /// The brokers' URLs. The first is the service URL.
    urls: [String; BROKERS],
    /// The index of the broker that serves the topics.
    owner: usize,
    settings: Vec<Setting>,
    /// A disruption that waits for the client's next matching request.
    armed: Option<Disruption>,
    connections: BTreeMap<u32, Connection>,
    consumer: Option<Consumer>,
    /// The connection and the producer id.
    producer: Option<(u32, u64)>,
    /// The number of consumers so far.
    incarnation: u64,
    /// Changes whenever the client has a reason to send a message again.
    epoch: u64,
    /// The sequence id of a stored SEND whose receipt was lost.
    unconfirmed: Option<u64>,
    stored: u64,
    awaits_pong: bool,
    topic: Topic,
    wire: Wire,
}

struct Connection {
    /// The broker that it leads to.
    broker: usize,
    is_proxied: bool,
    supports_broker_metadata: bool,
}

struct Consumer {
    connection: u32,
    id: u64,
    epoch: Option<u64>,
    granted: i64,
    used: i64,
}

impl Broker {
    pub fn new(urls: [String; BROKERS]) -> Broker {
        Broker {
            urls,
            owner: 0,
            settings: Vec::new(),
            armed: None,
            connections: BTreeMap::new(),
            consumer: None,
            producer: None,
            incarnation: 0,
            epoch: 0,
            unconfirmed: None,
            stored: 0,
            awaits_pong: false,
            topic: Topic::default(),
            wire: Wire::default(),
        }
    }

    pub fn url(&self, broker: usize) -> String {
        self.urls.get(broker).cloned().unwrap_or_default()
    }

    pub fn set(&mut self, setting: Setting) {
        self.settings.push(setting);
        match setting {
            Setting::SplitFrames => self.wire.split_frames(),
            Setting::UnknownFields => self.wire.add_unknown_fields(),
            Setting::Redirects | Setting::Proxy if self.connections.is_empty() => self.owner = 2,
            _ => {}
        }
    }

    fn has(&self, setting: Setting) -> bool {
        self.settings.contains(&setting)
    }

    /// Sets the time of the following transcript lines.
    pub fn set_time(&mut self, millis: u64) {
        self.wire.set_time(millis);
    }

    pub fn opened(&mut self, connection: u32, broker: usize) -> Result<(), Failure> {
        let state = Connection {
            broker,
            is_proxied: false,
            supports_broker_metadata: false,
        };
        self.connections.insert(connection, state);
        self.wire.receive(connection, LineEvent::Opened)
    }

    /// Forgets a connection, if it is still open.
    pub fn close(&mut self, connection: u32, by: Endpoint) {
        if self.connections.remove(&connection).is_some() {
            self.wire.close(connection, by);
            self.consumer.take_if(|it| it.connection == connection);
            self.producer.take_if(|it| it.0 == connection);
            self.epoch += 1;
        }
    }

    /// Delivers a new entry at once, even if the consumer has no permits.
    pub fn deliver(&mut self, mut shape: Shape, size: u32) {
        let connection = self
            .consumer
            .as_ref()
            .and_then(|it| self.connections.get(&it.connection));
        if shape == Shape::BrokerMetadata
            && !connection.is_some_and(|it| it.supports_broker_metadata)
        {
            shape = Shape::Plain;
        }
        self.topic.append(shape, size);
        while self.deliver_next() {}
    }

    pub fn deliver_stop(&mut self) {
        self.topic.append_stop(self.has(Setting::StopInBatch));
        while self.deliver_next() {}
    }

    fn deliver_next(&mut self) -> bool {
        let Some(consumer) = &mut self.consumer else {
            return false;
        };
        let Some((mut command, entry)) = self.topic.take_next(self.incarnation) else {
            return false;
        };
        command.consumer_id = Some(consumer.id);
        command.consumer_epoch = consumer.epoch;
        consumer.used += i64::from(delivery_permits(&command, &entry));
        self.wire
            .send_with(consumer.connection, Cmd::Message(command), Some(entry));
        true
    }

    /// What the consumer lacks before it can be given a new entry, apart from permits.
    pub fn missing_consumer(&self) -> Option<&'static str> {
        match &self.consumer {
            None => Some("a SUBSCRIBE"),
            Some(consumer) if consumer.granted == 0 => Some("the consumer's first FLOW"),
            Some(_) if self.topic.has_next(self.incarnation) => Some("permits for redeliveries"),
            Some(_) => None,
        }
    }

    /// The permits that the consumer has granted and those that deliveries have used.
    pub fn permits(&self) -> Option<(i64, i64)> {
        self.consumer.as_ref().map(|it| (it.granted, it.used))
    }

    pub fn has_permits(&self) -> bool {
        self.permits().is_some_and(|(granted, used)| granted > used)
    }

    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub fn missing_echo(&self) -> Option<String> {
        let number = self.topic.missing_echo()?;
        Some(match (&self.consumer, self.producer) {
            (None, _) => "a SUBSCRIBE".to_owned(),
            (_, None) => format!("a PRODUCER and the echo of message {number}"),
            _ => format!("the echo of message {number}"),
        })
    }

    /// Anything that the client still owes for the steps so far, apart from permits.
    pub fn missing_response(&self) -> Option<String> {
        let ack = || {
            let id = self.topic.missing_ack(self.incarnation)?;
            let text = format!(
                "the acknowledgement of {}:{}",
                id.ledger_id(),
                id.entry_id()
            );
            self.consumer.is_some().then_some(text)
        };
        let pong = || self.awaits_pong.then(|| "a PONG".to_owned());
        self.missing_echo().or_else(ack).or_else(pong)
    }

    pub fn check_unread(&self) -> Result<(), Failure> {
        self.topic.check_unread()
    }

    pub fn take_outputs(&mut self) -> Vec<(u32, Output)> {
        self.wire.take_outputs()
    }

    pub fn transcript(&self) -> &[Line] {
        self.wire.transcript()
    }
}
