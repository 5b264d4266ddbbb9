//! Producers and consumers that write what the Java client would, and check what they get.

use crate::broker::{Broker, FRAME_BYTES_MAX};
use crate::load::{Load, MESSAGES_PER_ROUND};
use crate::meter::{self, Meter};
use bytes::{Bytes, BytesMut};
use hulse_io::Rng;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    BaseCommand, CommandAck, CommandConnect, CommandFlow, CommandProducer, CommandSend,
    CommandSubscribe, MessageIdData, MessageMetadata, SingleMessageMetadata,
};
use hulse_sim_io::SimRng;

const TOPIC: &str = "persistent://public/default/t";

/// The id of each consumer on its own connection.
const CONSUMER_ID: u64 = 0;

pub struct Clients {
    load: Load,
    keys: SimRng,
    /// All three count entries.
    sent: u64,
    confirmed: u64,
    received: u64,
}

impl Clients {
    pub fn new(load: Load) -> Clients {
        Clients {
            load,
            keys: SimRng::new(1),
            sent: 0,
            confirmed: 0,
            received: 0,
        }
    }

    fn consumer_connections(&self) -> std::ops::Range<u64> {
        self.load.producer_connections..self.load.connections()
    }

    fn connection_of(&self, producer: u64) -> u64 {
        producer % self.load.producer_connections
    }

    pub fn open(&mut self, broker: &mut Broker) {
        for connection in 0..self.load.connections() {
            let connect = CommandConnect {
                client_version: Some("Pulsar-Java-v4.0.8".to_owned()),
                protocol_version: Some(21),
                ..CommandConnect::default()
            };
            send(broker, connection, Cmd::Connect(connect));
        }
        for connection in self.consumer_connections() {
            let subscribe = CommandSubscribe {
                topic: Some(TOPIC.to_owned()),
                subscription: Some("s".to_owned()),
                sub_type: Some(self.load.subscription_type as i32),
                consumer_id: Some(CONSUMER_ID),
                consumer_name: Some(format!("c{connection}")),
                request_id: Some(0),
                ..CommandSubscribe::default()
            };
            send(broker, connection, Cmd::Subscribe(subscribe));
        }
        for producer in 0..self.load.producers {
            let create = CommandProducer {
                topic: Some(TOPIC.to_owned()),
                producer_id: Some(producer),
                producer_name: Some(producer_name(producer)),
                request_id: Some(producer),
                ..CommandProducer::default()
            };
            send(broker, self.connection_of(producer), Cmd::Producer(create));
        }
        broker.serve(Meter(None), meter::PUBLISHING);
        for connection in self.consumer_connections() {
            grant(broker, connection, self.load.receiver_queue_size);
        }
        broker.serve(Meter(None), meter::PUBLISHING);
    }

    /// Writes a round's messages. The producers take turns.
    pub fn publish(&mut self, broker: &mut Broker) {
        let load = self.load;
        for _ in 0..MESSAGES_PER_ROUND / load.batch_size {
            let producer = self.sent % load.producers;
            let sequence_id = self.sent / load.producers * load.batch_size;
            let is_batch = load.batch_size > 1;
            let highest_sequence_id = is_batch.then_some(sequence_id + load.batch_size - 1);
            let messages = is_batch.then_some(load.batch_size as i32);
            let has_key = load.subscription_type == SubType::KeyShared;
            let payload = self.payload(sequence_id);
            let metadata = MessageMetadata {
                producer_name: Some(producer_name(producer)),
                sequence_id: Some(sequence_id),
                highest_sequence_id,
                publish_time: Some(broker.wall_time().0),
                partition_key: has_key.then(|| (self.keys.next_u64() as i32).to_string()),
                num_messages_in_batch: messages,
                uncompressed_size: Some(payload.len() as u32),
                ..MessageMetadata::default()
            };
            let command = BaseCommand::new(Cmd::Send(CommandSend {
                producer_id: Some(producer),
                sequence_id: Some(sequence_id),
                highest_sequence_id,
                num_messages: messages,
                ..CommandSend::default()
            }));
            let entry = encode_entry(&metadata, &payload);
            let socket = broker.inbound(self.connection_of(producer));
            encode_payload_header(&command, entry.len(), socket);
            socket.extend_from_slice(&entry);
            self.sent += 1;
        }
    }

    fn payload(&self, first_sequence_id: u64) -> Bytes {
        let message = vec![b'x'; self.load.payload_bytes];
        if self.load.batch_size == 1 {
            return message.into();
        }
        let mut batch = BatchBuilder::new();
        for index in 0..self.load.batch_size {
            let metadata = SingleMessageMetadata {
                sequence_id: Some(first_sequence_id + index),
                ..SingleMessageMetadata::default()
            };
            batch.push(metadata, &message);
        }
        batch.finish()
    }

    /// Reads all responses. Each consumer acknowledges its messages at once, and returns their permits. False
    /// if there were none.
    pub fn acknowledge(&mut self, broker: &mut Broker) -> bool {
        let received_before = self.received;
        for connection in 0..self.load.connections() {
            let ids = self.read(broker.outbound(connection));
            if ids.is_empty() {
                continue;
            }
            let entries = ids.len() as u64;
            self.received += entries;
            let ack = CommandAck {
                consumer_id: Some(CONSUMER_ID),
                ack_type: Some(AckType::Individual as i32),
                message_id: ids,
                ..CommandAck::default()
            };
            send(broker, connection, Cmd::Ack(ack));
            grant(broker, connection, entries * self.load.batch_size);
        }
        self.received > received_before
    }

    /// Returns the ids of the delivered entries.
    fn read(&mut self, socket: &mut BytesMut) -> Vec<MessageIdData> {
        let mut ids = Vec::new();
        while let Some(frame) = decode_frame(socket, FRAME_BYTES_MAX).expect("a valid frame") {
            match frame.command.cmd {
                Some(Cmd::SendReceipt(_)) => self.confirmed += 1,
                Some(Cmd::Message(message)) => {
                    let id = message.message_id.expect("a message has an id");
                    ids.push(MessageIdData {
                        ledger_id: id.ledger_id,
                        entry_id: id.entry_id,
                        ..MessageIdData::default()
                    });
                }
                Some(Cmd::Connected(_) | Cmd::Success(_) | Cmd::ProducerSuccess(_)) => {}
                other => panic!("unexpected {other:?}"),
            }
        }
        ids
    }

    /// A change that skipped work must not look like a gain.
    pub fn assert_round_is_complete(&self) {
        assert_eq!((self.confirmed, self.received), (self.sent, self.sent));
    }
}

fn producer_name(producer: u64) -> String {
    format!("standalone-0-{producer}")
}

fn send(broker: &mut Broker, connection: u64, command: Cmd) {
    encode_command(&BaseCommand::new(command), broker.inbound(connection));
}

fn grant(broker: &mut Broker, connection: u64, permits: u64) {
    let flow = CommandFlow {
        consumer_id: Some(CONSUMER_ID),
        message_permits: Some(permits as u32),
    };
    send(broker, connection, Cmd::Flow(flow));
}
