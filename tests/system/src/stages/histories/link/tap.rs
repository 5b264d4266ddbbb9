//! Turns the frames of one connection into events. It ignores the dead-letter topics.

use super::Sender;
use crate::stages::histories::library::NUMBER_PROPERTY;
use crate::stages::histories::record::{ConsumerId, Entry, Event, Location, Recorder, WireAck};
use crate::stages::histories::server::partition_of;
use anyhow::{Context, Result, ensure};
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::lenient::message_metadata;
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandSendReceipt, CompressionType, KeyValue, MessageIdData,
};
use hulse_reference_model::{MessageId, Position};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Tap {
    connection: usize,
    recorder: Arc<Recorder>,
    is_closed: bool,
    producers: BTreeMap<u64, Producer>,
    consumers: BTreeMap<u64, Consumer>,
    requests: BTreeMap<u64, Request>,
}

struct Producer {
    partition: u32,
    /// The entries without an answer, oldest first.
    pending: Vec<Entry>,
    /// The broker has closed it, and ignores its entries.
    is_closed: bool,
}

struct Consumer {
    number: ConsumerId,
    partition: u32,
    /// The latest that the library has stated.
    epoch: Option<u64>,
    acks_without_receipt: Vec<WireAck>,
}

/// A request without an answer.
enum Request {
    Subscribe { consumer_id: u64 },
    Close { consumer_id: u64 },
    Ack(Vec<WireAck>),
}

impl Tap {
    pub fn new(connection: usize, recorder: Arc<Recorder>) -> Tap {
        Tap {
            connection,
            recorder,
            is_closed: false,
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            requests: BTreeMap::new(),
        }
    }

    /// Fails once the connection is closed, so that no frame passes unrecorded.
    pub fn observe(&mut self, sender: Sender, frame: &Frame) -> Result<()> {
        ensure!(!self.is_closed, "the connection is closed");
        if let Some(command) = &frame.command.cmd {
            let payload = frame.payload.as_deref().unwrap_or_default();
            match sender {
                Sender::Client => self.observe_client(command, payload),
                Sender::Broker => self.observe_broker(command, payload),
            };
        }
        Ok(())
    }

    pub fn close(&mut self) {
        self.is_closed = true;
        while let Some(&consumer_id) = self.consumers.keys().next() {
            self.detach(consumer_id);
        }
    }

    /// Like the other observers, it returns `None` early for a frame of another topic.
    fn observe_client(&mut self, command: &Cmd, payload: &[u8]) -> Option<()> {
        match command {
            Cmd::Producer(request) => {
                let producer = Producer {
                    partition: partition_of(request.topic())?,
                    pending: Vec::new(),
                    is_closed: false,
                };
                // Go can repeat the request while its entries are under way.
                if self
                    .producers
                    .get(&request.producer_id())
                    .is_none_or(|known| known.is_closed)
                {
                    self.producers.insert(request.producer_id(), producer);
                }
            }
            Cmd::Send(send) => {
                let producer = self.producers.get_mut(&send.producer_id())?;
                let mut entry = read_entry(payload, &self.recorder)?;
                entry.sequence_id = send.sequence_id();
                producer.pending.push(entry.clone());
                self.recorder.add(Event::WireSend {
                    connection: self.connection,
                    partition: producer.partition,
                    entry,
                });
            }
            Cmd::Subscribe(request) => {
                let consumer_id = request.consumer_id();
                let consumer = Consumer {
                    number: request.consumer_name().parse().ok()?,
                    partition: partition_of(request.topic())?,
                    epoch: request.consumer_epoch,
                    acks_without_receipt: Vec::new(),
                };
                self.consumers.insert(consumer_id, consumer);
                self.requests
                    .insert(request.request_id(), Request::Subscribe { consumer_id });
            }
            Cmd::Flow(flow) => {
                let consumer = self.consumers.get(&flow.consumer_id())?;
                self.recorder.add(Event::WireFlow {
                    consumer: consumer.number,
                    partition: consumer.partition,
                    permits: flow.message_permits(),
                });
            }
            Cmd::Ack(ack) => self.observe_ack(ack)?,
            Cmd::RedeliverUnacknowledgedMessages(request) => {
                let consumer = self.consumers.get_mut(&request.consumer_id())?;
                consumer.epoch = consumer.epoch.max(request.consumer_epoch);
                let positions = request.message_ids.iter().map(position).collect();
                self.recorder.add(Event::WireRedeliver {
                    consumer: consumer.number,
                    partition: consumer.partition,
                    positions,
                });
            }
            Cmd::CloseConsumer(request) => {
                let consumer_id = request.consumer_id();
                self.requests
                    .insert(request.request_id(), Request::Close { consumer_id });
            }
            _ => {}
        }
        Some(())
    }

    fn observe_ack(&mut self, command: &CommandAck) -> Option<()> {
        // The broker has no use for an ack while its consumer is still coming, or already leaving.
        let is_attached = !self.requests.values().any(|request| {
            matches!(request, Request::Subscribe { consumer_id } | Request::Close { consumer_id } if *consumer_id == command.consumer_id())
        });
        let consumer = self.consumers.get_mut(&command.consumer_id())?;
        let mut acks = Vec::new();
        for id in &command.message_id {
            let ack = WireAck {
                consumer: consumer.number,
                at: Location {
                    partition: consumer.partition,
                    position: position(id),
                },
                ack_set: id.ack_set.clone(),
                is_cumulative: command.ack_type() == AckType::Cumulative,
                transaction: command.txnid_most_bits.zip(command.txnid_least_bits),
            };
            self.recorder.add(Event::WireAck(ack.clone()));
            acks.push(ack);
        }
        if let Some(request_id) = command.request_id {
            self.requests.insert(request_id, Request::Ack(acks));
        } else if is_attached {
            consumer.acks_without_receipt.extend(acks);
        }
        Some(())
    }

    fn observe_broker(&mut self, command: &Cmd, payload: &[u8]) -> Option<()> {
        match command {
            Cmd::SendReceipt(receipt) => self.observe_receipt(receipt)?,
            Cmd::CloseProducer(close) => {
                self.producers.get_mut(&close.producer_id())?.is_closed = true
            }
            Cmd::SendError(error) => {
                self.take_pending(error.producer_id(), error.sequence_id());
            }
            Cmd::Message(message) => {
                let consumer = self.consumers.get(&message.consumer_id())?;
                self.recorder.add(Event::WireMessage {
                    consumer: consumer.number,
                    at: Location {
                        partition: consumer.partition,
                        position: position(message.message_id.as_ref()?),
                    },
                    entry: read_entry(payload, &self.recorder)?,
                    ack_set: message.ack_set.clone(),
                    redeliveries: message.redelivery_count(),
                    has_old_epoch: message.consumer_epoch.is_some()
                        && message.consumer_epoch < consumer.epoch,
                });
            }
            Cmd::Success(success) => self.observe_success(success.request_id())?,
            Cmd::AckResponse(response) if response.error.is_none() => {
                self.observe_success(response.request_id())?
            }
            Cmd::CloseConsumer(close) => {
                self.detach(close.consumer_id());
            }
            _ => {}
        }
        Some(())
    }

    fn observe_receipt(&mut self, receipt: &CommandSendReceipt) -> Option<()> {
        let entry = self.take_pending(receipt.producer_id(), receipt.sequence_id())?;
        let stored = receipt
            .message_id
            .as_ref()
            .filter(|id| id.entry_id() != u64::MAX);
        self.recorder.add(Event::WireReceipt {
            position: stored.map(position),
            entry,
        });
        Some(())
    }

    fn observe_success(&mut self, request_id: u64) -> Option<()> {
        match self.requests.remove(&request_id)? {
            Request::Subscribe { consumer_id } => {
                let consumer = self.consumers.get(&consumer_id)?;
                self.recorder.add(Event::WireSubscribed {
                    consumer: consumer.number,
                    partition: consumer.partition,
                });
            }
            Request::Close { consumer_id } => {
                for ack in self.detach(consumer_id)?.acks_without_receipt {
                    self.recorder.add(Event::WireAckTaken {
                        ack,
                        has_receipt: false,
                    });
                }
            }
            Request::Ack(acks) => {
                for ack in acks {
                    self.recorder.add(Event::WireAckTaken {
                        ack,
                        has_receipt: true,
                    });
                }
            }
        }
        Some(())
    }

    fn take_pending(&mut self, producer_id: u64, sequence_id: u64) -> Option<Entry> {
        let pending = &mut self.producers.get_mut(&producer_id)?.pending;
        let index = pending
            .iter()
            .position(|entry| entry.sequence_id == sequence_id)?;
        Some(pending.remove(index))
    }

    fn detach(&mut self, consumer_id: u64) -> Option<Consumer> {
        let consumer = self.consumers.remove(&consumer_id)?;
        self.recorder.add(Event::WireDetached {
            consumer: consumer.number,
            partition: consumer.partition,
        });
        Some(consumer)
    }
}

/// Entry -1, which libraries acknowledge for the first part of a batch in entry 0, precedes its ledger.
fn position(id: &MessageIdData) -> Position {
    match id.entry_id() {
        u64::MAX => (id.ledger_id().saturating_sub(1), u64::MAX),
        entry => (id.ledger_id(), entry),
    }
}

/// An entry that cannot be read fails the history.
fn read_entry(bytes: &[u8], recorder: &Recorder) -> Option<Entry> {
    let entry = parse_entry(bytes);
    if let Err(error) = &entry {
        recorder.add(Event::Stopped {
            error: format!("the link cannot read an entry: {error:#}"),
        });
    }
    entry.ok()
}

fn parse_entry(bytes: &[u8]) -> Result<Entry> {
    let headers = EntryHeaders::parse(bytes)?;
    let metadata = message_metadata(headers.metadata)?;
    let mut messages = Vec::new();
    if let Some(count) = metadata.num_messages_in_batch {
        let batch = match metadata.compression() {
            CompressionType::None => headers.payload.to_vec(),
            codec => decompress(
                codec,
                headers.payload,
                metadata.uncompressed_size() as usize,
            )?,
        };
        for message in BatchIter::new(batch.into(), count.try_into()?) {
            messages.push(number(&message?.metadata.properties)?);
        }
    } else {
        messages.push(number(&metadata.properties)?);
    }
    let returned_to = metadata
        .replicate_to
        .iter()
        .find_map(|name| name.strip_prefix(ONLY_FOR_PREFIX));
    Ok(Entry {
        messages,
        sequence_id: metadata.sequence_id(),
        chunk: metadata.chunk_id().try_into()?,
        chunks: metadata.num_chunks_from_msg().max(1).try_into()?,
        schema_version: metadata
            .schema_version()
            .try_into()
            .ok()
            .map(u64::from_be_bytes),
        returned_to: returned_to.map(str::to_owned),
    })
}

fn number(properties: &[KeyValue]) -> Result<MessageId> {
    let property = properties.iter().find(|pair| pair.key() == NUMBER_PROPERTY);
    Ok(property
        .context("a message has no number")?
        .value()
        .parse()?)
}
