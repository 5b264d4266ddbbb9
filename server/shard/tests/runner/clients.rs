//! Clients as far as a conversation needs them: what they have open on which connection, what they sent and got.

use super::entries::{Packed, Unpacked, pack, unpack};
use bytes::Bytes;
use hulse_model::{AckSet, SessionId, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use hulse_pulsar_wire::proto::{
    CommandFlow, CommandMessage, CommandProducer, CommandSend, CommandSubscribe, KeyValue,
    MessageIdData, ProducerAccessMode, Schema, ServerError, schema,
};
use std::collections::{BTreeMap, VecDeque};

pub struct Producer {
    /// As asked for, or as the broker made it.
    pub name: Option<String>,
    pub is_named_by_user: bool,
    pub epoch: u64,
    pub access_mode: ProducerAccessMode,
    /// As the broker told it last; said again when it comes back.
    pub topic_epoch: Option<u64>,
    pub initial_subscription: Option<String>,
    pub schema: Option<Schema>,
    pub next_sequence_id: u64,
    /// Sent and not answered; sent again on the next connection.
    pub pending: VecDeque<(u64, Packed)>,
}

pub struct Consumer {
    pub subscription: String,
    pub kind: SubType,
    pub initial: InitialPosition,
    pub flow: u32,
    pub priority: i32,
    pub schema: Option<Schema>,
    pub name: String,
    /// A reader's: where it starts.
    pub start: Option<MessageIdData>,
    /// It starts with the messages of the last so many seconds.
    pub rollback: Option<u64>,
    /// Of the subscription, if it is new.
    pub properties: Vec<KeyValue>,
    /// By name of the message.
    pub received: BTreeMap<String, Received>,
    /// Of batches: what is not acknowledged, by place.
    pub remaining: BTreeMap<(u64, u64), AckSet>,
}

/// Where a message lies.
#[derive(Clone)]
pub struct Received {
    pub id: MessageIdData,
    /// Its index in the batch, and the batch's size.
    pub batch: Option<(u32, u32)>,
}

pub enum Role {
    Producer(Producer),
    Consumer(Consumer),
    /// Only asks.
    LookupOnly,
}

/// A producer or consumer of a client.
pub struct Handle {
    pub name: String,
    /// Its number on its connection and everywhere.
    pub id: u64,
    pub connection: String,
    pub topic: String,
    pub role: Role,
    pub is_open: bool,
    /// Let in once, and not gone by itself: it comes back after its connection broke.
    pub reconnects: bool,
    pub output: Vec<Output>,
}

/// What is written into the conversation; what is alike and follows each other goes into one line.
#[derive(Clone, PartialEq)]
pub enum Output {
    Receipt(String),
    Message(String),
    Other(String),
}

/// A client's end of a connection.
pub struct Connection {
    pub session: SessionId,
    pub is_silent: bool,
}

impl Handle {
    pub fn topic_name(&self) -> TopicName {
        TopicName::parse(&self.topic).expect("a topic's name")
    }

    /// PRODUCER or SUBSCRIBE.
    pub fn open_command(&mut self, request_id: u64) -> Option<Cmd> {
        match &mut self.role {
            Role::Producer(producer) => {
                let command = CommandProducer {
                    topic: Some(self.topic.clone()),
                    producer_id: Some(self.id),
                    request_id: Some(request_id),
                    producer_name: producer.name.clone(),
                    user_provided_producer_name: Some(producer.is_named_by_user),
                    epoch: Some(producer.epoch),
                    producer_access_mode: Some(producer.access_mode as i32),
                    topic_epoch: producer.topic_epoch,
                    initial_subscription_name: producer.initial_subscription.clone(),
                    schema: producer.schema.clone(),
                    ..Default::default()
                };
                producer.epoch += 1;
                Some(Cmd::Producer(command))
            }
            Role::Consumer(consumer) => {
                consumer.received.clear();
                consumer.remaining.clear();
                Some(Cmd::Subscribe(CommandSubscribe {
                    topic: Some(self.topic.clone()),
                    subscription: Some(consumer.subscription.clone()),
                    sub_type: Some(consumer.kind as i32),
                    consumer_id: Some(self.id),
                    request_id: Some(request_id),
                    consumer_name: Some(consumer.name.clone()),
                    priority_level: Some(consumer.priority),
                    schema: consumer.schema.clone(),
                    initial_position: Some(consumer.initial as i32),
                    durable: consumer.start.is_some().then_some(false),
                    start_message_id: consumer.start.clone(),
                    start_message_rollback_duration_sec: consumer.rollback.take(),
                    subscription_properties: consumer.properties.clone(),
                    ..Default::default()
                }))
            }
            Role::LookupOnly => None,
        }
    }

    /// What a client sends as soon as it is let in: what was not answered, or its permits.
    pub fn commands_after_open(&self) -> Vec<(Cmd, Option<Bytes>)> {
        match &self.role {
            Role::Producer(producer) => producer
                .pending
                .iter()
                .map(|(sequence_id, packed)| self.send_command(*sequence_id, packed))
                .collect(),
            Role::Consumer(consumer) if consumer.flow > 0 => {
                vec![(self.flow_command(consumer.flow), None)]
            }
            Role::Consumer(_) | Role::LookupOnly => Vec::new(),
        }
    }

    pub fn flow_command(&self, permits: u32) -> Cmd {
        Cmd::Flow(CommandFlow {
            consumer_id: Some(self.id),
            message_permits: Some(permits),
        })
    }

    /// SEND, kept until it is answered.
    pub fn publish(&mut self, token: &str, now_ms: u64) -> Option<(Cmd, Option<Bytes>)> {
        let Role::Producer(producer) = &mut self.role else {
            return None;
        };
        let sequence_id = producer.next_sequence_id;
        let packed = pack(token, &self.name, sequence_id, now_ms);
        producer.next_sequence_id += u64::from(packed.messages);
        producer.pending.push_back((sequence_id, packed));
        let Role::Producer(producer) = &self.role else {
            return None;
        };
        let (_, packed) = producer.pending.back()?;
        Some(self.send_command(sequence_id, packed))
    }

    fn send_command(&self, sequence_id: u64, packed: &Packed) -> (Cmd, Option<Bytes>) {
        let highest = sequence_id + u64::from(packed.messages) - 1;
        let command = CommandSend {
            producer_id: Some(self.id),
            sequence_id: Some(sequence_id),
            num_messages: Some(packed.messages as i32),
            highest_sequence_id: (packed.messages > 1).then_some(highest),
            is_chunk: packed.is_chunk.then_some(true),
            ..Default::default()
        };
        (Cmd::Send(command), Some(packed.entry.clone()))
    }

    /// An answer to the oldest SEND; what was sent.
    pub fn complete_send(&mut self, sequence_id: u64) -> String {
        let Role::Producer(producer) = &mut self.role else {
            return "what it never sent".to_owned();
        };
        // A refusal names the highest id of a batch, a receipt the lowest.
        let fits = |(first, packed): &(u64, Packed)| {
            (*first..*first + u64::from(packed.messages)).contains(&sequence_id)
        };
        match producer.pending.pop_front_if(|oldest| fits(oldest)) {
            Some((_, packed)) => packed.label,
            None => format!("sequence id {sequence_id}, out of order"),
        }
    }

    /// A MESSAGE; its entry's name.
    pub fn on_message(&mut self, message: &CommandMessage, entry: &Bytes) -> String {
        let (text, unpacked) = describe(message, entry);
        let Some(unpacked) = unpacked else {
            self.output.push(Output::Message(text));
            return "?".to_owned();
        };
        let label = unpacked.label();
        if let Role::Consumer(consumer) = &mut self.role {
            let id = message.message_id.clone().unwrap_or_default();
            let size = unpacked.names.len() as u32;
            for (index, name) in (0..).zip(unpacked.names) {
                let batch = unpacked.is_batch.then_some((index, size));
                let received = Received {
                    id: id.clone(),
                    batch,
                };
                consumer.received.insert(name, received);
            }
            if unpacked.is_batch {
                let left = remaining_of(message, size);
                let position = (id.ledger_id(), id.entry_id());
                consumer.remaining.insert(position, left);
            }
        }
        self.output.push(Output::Message(text));
        label
    }

    /// Lines for what was said to it.
    pub fn take_output(&mut self) -> Vec<String> {
        let name = &self.name;
        let mut lines: Vec<String> = Vec::new();
        let mut last: Option<Output> = None;
        for output in std::mem::take(&mut self.output) {
            let continues = match (&last, &output) {
                (Some(Output::Receipt(_)), Output::Receipt(label))
                | (Some(Output::Message(_)), Output::Message(label)) => Some(label),
                _ => None,
            };
            match (continues, lines.last_mut()) {
                (Some(label), Some(line)) => *line += &format!(", {label}"),
                _ => lines.push(match &output {
                    Output::Receipt(label) => format!("{name} has receipts: {label}"),
                    Output::Message(label) => format!("{name} gets {label}"),
                    Output::Other(text) => format!("{name} {text}"),
                }),
            }
            last = Some(output);
        }
        lines
    }
}

fn remaining_of(message: &CommandMessage, size: u32) -> AckSet {
    match message.ack_set.is_empty() {
        true => AckSet::full(size),
        false => AckSet::from_wire(&message.ack_set),
    }
}

/// `m0 (permits 1)`, `[b1 b2 of b0 b1 b2] (permits 2)`, `m0 (permits 1, redelivered 2 times)`.
pub fn describe(message: &CommandMessage, entry: &Bytes) -> (String, Option<Unpacked>) {
    let unpacked = unpack(entry);
    let label = match &unpacked {
        None => "an unreadable entry".to_owned(),
        Some(unpacked) if message.ack_set.is_empty() => unpacked.label(),
        Some(unpacked) => {
            let left = remaining_of(message, unpacked.names.len() as u32);
            let names: Vec<&str> = (0..)
                .zip(&unpacked.names)
                .filter(|(index, _)| left.contains(*index))
                .map(|(_, name)| name.as_str())
                .collect();
            format!("{} of {}", names.join(" "), unpacked.label())
        }
    };
    let mut notes = match message.message_permits {
        Some(permits) => format!("permits {permits}"),
        None => "permits not said".to_owned(),
    };
    if let Some(count) = message.redelivery_count {
        notes += &format!(", asked for again {count}x");
    }
    (format!("{label} ({notes})"), unpacked)
}

/// An error's name and text.
/// An Avro schema that is just a name, or `anything`.
pub fn schema(name: &str) -> Schema {
    let (kind, data) = match name {
        "anything" => (schema::Type::AutoConsume, String::new()),
        name => (schema::Type::Avro, format!("{name:?}")),
    };
    Schema {
        name: Some("s".to_owned()),
        schema_data: Some(data.into()),
        r#type: Some(kind as i32),
        ..Default::default()
    }
}

pub fn error(code: i32, message: Option<&str>) -> String {
    let name = ServerError::try_from(code).map(|code| code.as_str_name());
    format!("{} {}", name.unwrap_or("?"), message.unwrap_or_default())
        .trim_end()
        .to_owned()
}
