//! Takes entries from producers to consumers.

use crate::connection::Connection;
use crate::log::{Entry, Log};
use crate::{Result, requests};
use bytes::Bytes;
use hulse_pulsar_wire::broker_command::{BrokerCommand, EntryId, MessageHeader, Receipt};
use hulse_pulsar_wire::checksum::crc32c;
use hulse_pulsar_wire::client_frame::{ClientFrame, SendCommand, decode_client_frame};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::{DEFAULT_MAX_MESSAGE_SIZE, max_frame_size};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

const READ_BYTES: usize = 256 * 1024;

struct Consumer {
    connection: Token,
    id: u64,
    permits: i64,
}

pub struct Relay {
    url: String,
    /// By token; `None` once closed.
    connections: Vec<Option<Connection>>,
    scratch: Vec<u8>,
    topic: String,
    log: Log,
    next_entry_id: u64,
    /// The oldest entry, while no consumer has permits for it.
    waiting: Option<Entry>,
    consumers: Vec<Consumer>,
    /// The index of the consumer that is next for entries without a key.
    turn: usize,
    messages: u64,
}

impl Relay {
    pub fn new(log: Log, url: String) -> Relay {
        Relay {
            url,
            connections: Vec::new(),
            scratch: vec![0; READ_BYTES],
            topic: String::new(),
            log,
            next_entry_id: 0,
            waiting: None,
            consumers: Vec::new(),
            turn: 0,
            messages: 0,
        }
    }

    /// The messages received plus those delivered.
    pub fn messages(&self) -> u64 {
        self.messages
    }

    pub fn add_connection(&mut self, mut socket: TcpStream, registry: &Registry) -> Result<()> {
        socket.set_nodelay(true)?;
        let free = self.connections.iter().position(Option::is_none);
        let index = free.unwrap_or_else(|| {
            self.connections.push(None);
            self.connections.len() - 1
        });
        let interest = Interest::READABLE | Interest::WRITABLE;
        registry.register(&mut socket, Token(index), interest)?;
        self.connections[index] = Some(Connection::new(socket));
        Ok(())
    }

    /// Handles all that a connection has received. The responses wait for [`Relay::finish_round`].
    pub fn read(&mut self, token: Token) -> Result<()> {
        let Some(mut connection) = self.connections[token.0].take() else {
            return Ok(());
        };
        let frame_bytes_max = max_frame_size(DEFAULT_MAX_MESSAGE_SIZE);
        let mut may_have_more = true;
        while may_have_more {
            may_have_more = connection.read(&mut self.scratch);
            while let Some(frame) = decode_client_frame(connection.inbound(), frame_bytes_max)? {
                let response = match frame {
                    ClientFrame::Send(send, entry) => Some(self.publish(&send, entry)?),
                    ClientFrame::Ack(_) => None,
                    ClientFrame::Other(command) => self.handle_request(token, &command),
                };
                if let Some(response) = response {
                    connection.send(&response, &[]);
                }
            }
        }
        self.connections[token.0] = Some(connection);
        Ok(())
    }

    /// Syncs, and only then writes receipts and messages.
    pub fn finish_round(&mut self) -> Result<()> {
        self.log.sync()?;
        self.dispatch()?;
        for (index, slot) in self.connections.iter_mut().enumerate() {
            let Some(connection) = slot else {
                continue;
            };
            connection.write();
            if connection.is_closed() {
                *slot = None;
                self.consumers
                    .retain(|consumer| consumer.connection != Token(index));
            }
        }
        Ok(())
    }

    fn publish(&mut self, send: &SendCommand, body: Bytes) -> Result<BrokerCommand> {
        let headers = EntryHeaders::parse(&body)?;
        headers.verify_checksum()?;
        let metadata = peek(headers.metadata)?;
        let entry = Entry {
            id: self.next_entry_id,
            messages: metadata.message_count(),
            key_hash: metadata.partition_key.map_or(0, crc32c),
            body,
        };
        self.log.append(&entry);
        self.next_entry_id += 1;
        self.messages += u64::from(entry.messages);
        Ok(BrokerCommand::Receipt(Receipt {
            producer_id: send.producer_id,
            sequence_id: send.sequence_id,
            message_id: message_id(&entry),
            highest_sequence_id: send.highest_sequence_id,
        }))
    }

    fn handle_request(&mut self, token: Token, command: &Cmd) -> Option<BrokerCommand> {
        let is_named = |consumer: &Consumer, id| consumer.connection == token && consumer.id == id;
        match command {
            Cmd::Producer(producer) => self.switch_to(producer.topic()),
            Cmd::Subscribe(subscribe) => {
                self.switch_to(subscribe.topic());
                self.consumers.push(Consumer {
                    connection: token,
                    id: subscribe.consumer_id(),
                    permits: 0,
                });
            }
            Cmd::Flow(flow) => {
                let mut all = self.consumers.iter_mut();
                let consumer = all.find(|consumer| is_named(consumer, flow.consumer_id()))?;
                consumer.permits += i64::from(flow.message_permits());
            }
            Cmd::CloseConsumer(close) => self
                .consumers
                .retain(|consumer| !is_named(consumer, close.consumer_id())),
            _ => {}
        }
        requests::respond(command, &self.url).map(BrokerCommand::from)
    }

    /// Another topic ends the previous one.
    fn switch_to(&mut self, topic: &str) {
        if topic != self.topic {
            topic.clone_into(&mut self.topic);
            self.log.clear();
            self.waiting = None;
            self.consumers.clear();
        }
    }

    fn dispatch(&mut self) -> Result<()> {
        loop {
            if self.waiting.is_none() {
                self.waiting = self.log.pop()?;
            }
            let Some(entry) = self.waiting.take() else {
                return Ok(());
            };
            let Some(index) = self.choose_consumer(entry.key_hash) else {
                self.waiting = Some(entry);
                return Ok(());
            };
            let consumer = &mut self.consumers[index];
            consumer.permits -= i64::from(entry.messages);
            self.messages += u64::from(entry.messages);
            let header = BrokerCommand::Message(MessageHeader {
                consumer_id: consumer.id,
                message_id: message_id(&entry),
                redelivery_count: None,
                consumer_epoch: None,
                message_permits: None,
            });
            if let Some(connection) = &mut self.connections[consumer.connection.0] {
                connection.send(&header, &entry.body);
            }
        }
    }

    fn choose_consumer(&mut self, key_hash: u32) -> Option<usize> {
        let count = self.consumers.len();
        let has_permits = |index: &usize| self.consumers[*index].permits > 0;
        if key_hash != 0 {
            return (key_hash as usize).checked_rem(count).filter(has_permits);
        }
        let mut in_turn = (0..count).map(|step| (self.turn + step) % count);
        self.turn = in_turn.find(has_permits)?;
        Some(self.turn)
    }
}

fn message_id(entry: &Entry) -> EntryId {
    EntryId {
        ledger_id: 1,
        entry_id: entry.id,
        partition: -1,
    }
}
