//! What the broker does without being asked.

use super::{BROKERS, Broker};
use crate::entries;
use crate::scenario::{Disruption, Shape};
use bytes::Bytes;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandCloseConsumer, CommandCloseProducer, CommandMessage, CommandPing, MessageIdData,
};
use hulse_transcript::Endpoint;

impl Broker {
    /// Starts a disruption. Some continue when the client sends its next request.
    pub fn disrupt(&mut self, disruption: Disruption) {
        self.armed = Some(disruption);
        match disruption {
            Disruption::Ping => {
                if let Some(consumer) = &self.consumer {
                    self.wire
                        .send(consumer.connection, Cmd::Ping(CommandPing {}));
                    self.awaits_pong = true;
                }
            }
            Disruption::Cut | Disruption::CutInHandshake => self.cut(),
            Disruption::CutInFrame => {
                self.send_half_a_message();
                self.cut();
            }
            Disruption::LoseSend | Disruption::LoseReceipt | Disruption::RefuseSend => {
                self.deliver(Shape::Plain, 1);
            }
            Disruption::CloseConsumer | Disruption::RefuseSubscribe => self.close_consumer(None),
            Disruption::CloseProducer | Disruption::RefuseProducer => self.close_producer(None),
            Disruption::ThrottleLookup | Disruption::RefuseLookup => self.unload(None),
            Disruption::Move | Disruption::MoveWithUrl => {
                self.owner = (self.owner + 1) % BROKERS;
                self.unload((disruption == Disruption::MoveWithUrl).then(|| self.url(self.owner)));
            }
        }
    }

    /// The SEND that a disruption still waits for.
    pub fn missing_send(&self) -> Option<String> {
        match self.armed? {
            Disruption::LoseSend | Disruption::LoseReceipt | Disruption::RefuseSend => {
                self.missing_echo()
            }
            _ => None,
        }
    }

    /// Ends a disruption that the client has not run into.
    pub fn disarm(&mut self) {
        self.armed = None;
    }

    /// Whether this disruption is due. It happens once.
    pub(super) fn fires(&mut self, disruption: Disruption) -> bool {
        self.armed.take_if(|armed| *armed == disruption).is_some()
    }

    pub(super) fn cut(&mut self) {
        for connection in Vec::from_iter(self.connections.keys().copied()) {
            self.close(connection, Endpoint::Broker);
        }
    }

    fn send_half_a_message(&mut self) {
        let entry =
            entries::encode(Shape::Plain, 0, &[Bytes::from_static(b"never complete")]).pop();
        if let (Some(consumer), Some(entry)) = (&self.consumer, entry) {
            let command = Cmd::Message(CommandMessage {
                consumer_id: Some(consumer.id),
                message_id: Some(MessageIdData {
                    ledger_id: Some(0),
                    entry_id: Some(0),
                    ..MessageIdData::default()
                }),
                ..CommandMessage::default()
            });
            self.wire
                .send_truncated(consumer.connection, command, entry);
        }
    }

    fn unload(&mut self, assigned_url: Option<String>) {
        self.close_producer(assigned_url.clone());
        self.close_consumer(assigned_url);
    }

    fn close_consumer(&mut self, assigned_url: Option<String>) {
        if let Some(consumer) = self.consumer.take() {
            let command = Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(consumer.id),
                request_id: Some(u64::MAX),
                assigned_broker_service_url: assigned_url,
                ..CommandCloseConsumer::default()
            });
            self.wire.send(consumer.connection, command);
        }
    }

    fn close_producer(&mut self, assigned_url: Option<String>) {
        if let Some((connection, id)) = self.producer.take() {
            let command = Cmd::CloseProducer(CommandCloseProducer {
                producer_id: Some(id),
                request_id: Some(u64::MAX),
                assigned_broker_service_url: assigned_url,
                ..CommandCloseProducer::default()
            });
            self.wire.send(connection, command);
        }
    }
}
