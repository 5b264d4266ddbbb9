//! The answers to the client's commands.

use super::{BROKERS, Broker, Consumer};
use crate::entries;
use crate::failure::{Failure, FailureKind};
use crate::scenario::{Disruption, Setting, WINDOW};
use bytes::Bytes;
use hulse_lens::faults::refusal;
use hulse_lens::frames::Chunk;
use hulse_lens::secrets;
use hulse_pulsar_wire::frame::DEFAULT_MAX_MESSAGE_SIZE;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandAckResponse, CommandConnect, CommandConnected, CommandFlow,
    CommandLookupTopic, CommandLookupTopicResponse, CommandPartitionedTopicMetadataResponse,
    CommandPong, CommandProducer, CommandProducerSuccess, CommandSend, CommandSendReceipt,
    CommandSubscribe, CommandSuccess, FeatureFlags, MessageIdData, ServerError,
    command_partitioned_topic_metadata_response,
};
use hulse_transcript::{Endpoint, LineEvent};

const PROTOCOL_VERSION: i32 = 21;
const OLD_PROTOCOL_VERSION: i32 = 13;

/// The response to a request, if it has one.
type Answer = Result<Option<Reply>, Failure>;

enum Reply {
    Command(Box<Cmd>),
    Error(ServerError),
}

fn reply(command: Cmd) -> Answer {
    Ok(Some(Reply::Command(Box::new(command))))
}

fn refuse(error: ServerError) -> Answer {
    Ok(Some(Reply::Error(error)))
}

fn success(request_id: Option<u64>) -> Answer {
    let schema = None;
    reply(Cmd::Success(CommandSuccess { request_id, schema }))
}

impl Broker {
    pub fn receive(&mut self, connection: u32, chunk: Chunk) -> Result<(), Failure> {
        if !self.connections.contains_key(&connection) {
            return Ok(());
        }
        let mut frame = match chunk {
            Chunk::Frame(frame, _) => frame,
            Chunk::Bytes(bytes) => {
                let bytes = secrets::redact_undecoded(Endpoint::Client, &bytes);
                self.wire
                    .receive(connection, LineEvent::Bytes(Endpoint::Client, bytes))?;
                let text = "the client sent bytes that are not a valid frame";
                return Err(FailureKind::InvalidFrame.because(text));
            }
        };
        secrets::redact(&mut frame.command);
        self.wire.receive(
            connection,
            LineEvent::Frame(Endpoint::Client, frame.clone()),
        )?;
        let Some(request) = &frame.command.cmd else {
            return Ok(());
        };
        let response = match self.answer(connection, request, frame.payload.as_ref())? {
            Some(Reply::Command(command)) => Some(*command),
            Some(Reply::Error(error)) => refusal(request, error, "refused by the scenario"),
            None => None,
        };
        if let Some(response) = response {
            self.wire.send(connection, response);
        }
        Ok(())
    }

    fn answer(&mut self, connection: u32, request: &Cmd, entry: Option<&Bytes>) -> Answer {
        match (request, entry) {
            (Cmd::Connect(connect), _) => self.connect(connection, connect),
            (Cmd::PartitionMetadata(request), _) => {
                let success = command_partitioned_topic_metadata_response::LookupType::Success;
                reply(Cmd::PartitionMetadataResponse(
                    CommandPartitionedTopicMetadataResponse {
                        request_id: request.request_id,
                        partitions: Some(0),
                        response: Some(success.into()),
                        ..Default::default()
                    },
                ))
            }
            (Cmd::LookupTopic(lookup), _) => self.lookup(connection, lookup),
            (Cmd::Subscribe(subscribe), _) => self.subscribe(connection, subscribe),
            (Cmd::Flow(flow), _) => self.flow(connection, flow),
            (Cmd::Ack(ack), _) => self.ack(ack),
            (Cmd::Producer(producer), _) => self.create_producer(connection, producer),
            (Cmd::Send(send), Some(entry)) => self.publish(connection, send, entry),
            (Cmd::CloseConsumer(close), _) => {
                self.remove_consumer(connection, close.consumer_id());
                success(close.request_id)
            }
            (Cmd::Unsubscribe(close), _) => {
                self.remove_consumer(connection, close.consumer_id());
                success(close.request_id)
            }
            (Cmd::CloseProducer(close), _) => {
                self.producer
                    .take_if(|it| *it == (connection, close.producer_id()));
                success(close.request_id)
            }
            (Cmd::Ping(_), _) => reply(Cmd::Pong(CommandPong {})),
            (Cmd::Pong(_), _) => {
                self.awaits_pong = false;
                Ok(None)
            }
            // Another consumer of the Shared subscription gets these messages.
            (Cmd::RedeliverUnacknowledgedMessages(_), _) => Ok(None),
            (Cmd::GetSchema(_), _) => refuse(ServerError::TopicNotFound),
            _ => Err(FailureKind::Contract.because(format!(
                "the client sent {}, which the echo program does not need",
                request.command_type().as_str_name()
            ))),
        }
    }

    fn connect(&mut self, connection: u32, connect: &CommandConnect) -> Answer {
        if self.fires(Disruption::CutInHandshake) {
            self.close(connection, Endpoint::Broker);
            return Ok(None);
        }
        let is_old = self.has(Setting::OldProtocol);
        let target = format!("pulsar://{}", connect.proxy_to_broker_url());
        if let Some(state) = self.connections.get_mut(&connection) {
            if let Some(broker) = self.urls.iter().position(|url| *url == target) {
                (state.broker, state.is_proxied) = (broker, true);
            }
            let flags = connect.feature_flags.as_ref();
            state.supports_broker_metadata =
                !is_old && flags.is_some_and(FeatureFlags::supports_broker_entry_metadata);
        }
        let version = if is_old {
            OLD_PROTOCOL_VERSION
        } else {
            PROTOCOL_VERSION
        };
        reply(Cmd::Connected(CommandConnected {
            server_version: Some("hulse lens check-client".to_owned()),
            protocol_version: Some(version.min(connect.protocol_version())),
            max_message_size: (!is_old).then_some(DEFAULT_MAX_MESSAGE_SIZE as i32),
            feature_flags: (!is_old).then(|| FeatureFlags {
                supports_get_partitioned_metadata_without_auto_creation: Some(true),
                ..FeatureFlags::default()
            }),
        }))
    }

    fn lookup(&mut self, connection: u32, lookup: &CommandLookupTopic) -> Answer {
        if self.fires(Disruption::ThrottleLookup) {
            return refuse(ServerError::TooManyRequests);
        }
        if self.fires(Disruption::RefuseLookup) {
            return refuse(ServerError::ServiceNotReady);
        }
        let asked = self.connections.get(&connection).map_or(0, |it| it.broker);
        let is_proxied = self.has(Setting::Proxy);
        // A proxy follows redirects itself.
        let (kind, broker) =
            match self.has(Setting::Redirects) && !is_proxied && asked != self.owner {
                true => (LookupType::Redirect, (asked + 1) % BROKERS),
                false => (LookupType::Connect, self.owner),
            };
        reply(Cmd::LookupTopicResponse(CommandLookupTopicResponse {
            broker_service_url: Some(self.url(broker)),
            response: Some(kind.into()),
            request_id: lookup.request_id,
            authoritative: Some(broker == self.owner),
            proxy_through_service_url: Some(is_proxied),
            ..Default::default()
        }))
    }

    /// Whether the connection leads to the owner, through the proxy if there is one.
    fn reaches_owner(&self, connection: u32) -> bool {
        let needs_proxy = self.has(Setting::Proxy) && self.owner != 0;
        let state = self.connections.get(&connection);
        state.is_some_and(|it| it.broker == self.owner && (it.is_proxied || !needs_proxy))
    }

    fn subscribe(&mut self, connection: u32, subscribe: &CommandSubscribe) -> Answer {
        if subscribe.sub_type() != SubType::Shared {
            return Err(FailureKind::Contract.because("the subscription must be Shared"));
        }
        if !self.reaches_owner(connection) || self.fires(Disruption::RefuseSubscribe) {
            return refuse(ServerError::ServiceNotReady);
        }
        let id = subscribe.consumer_id();
        // As in Pulsar, a repeated SUBSCRIBE leaves the consumer as it is.
        if !self.is_consumer(connection, id) {
            self.incarnation += 1;
            self.consumer = Some(Consumer {
                connection,
                id,
                epoch: subscribe.consumer_epoch,
                granted: 0,
                used: 0,
            });
        }
        success(subscribe.request_id)
    }

    fn is_consumer(&self, connection: u32, id: u64) -> bool {
        self.consumer
            .as_ref()
            .is_some_and(|it| (it.connection, it.id) == (connection, id))
    }

    fn remove_consumer(&mut self, connection: u32, id: u64) {
        if self.is_consumer(connection, id) {
            self.consumer = None;
        }
    }

    fn flow(&mut self, connection: u32, flow: &CommandFlow) -> Answer {
        let is_current = self.is_consumer(connection, flow.consumer_id());
        let Some(consumer) = self.consumer.as_mut().filter(|_| is_current) else {
            return Ok(None);
        };
        let permits = flow.message_permits();
        if self.incarnation == 1 && consumer.granted == 0 && permits > WINDOW {
            let text = format!("the receiver queue must hold {WINDOW} messages, not {permits}");
            return Err(FailureKind::Contract.because(text));
        }
        consumer.granted += i64::from(permits);
        // A correct client may briefly exceed its window, with permits of an earlier connection.
        if consumer.granted - consumer.used > 2 * i64::from(WINDOW) {
            return Err(FailureKind::ExcessPermits.because(format!(
                "the consumer has {} permits for a receiver queue of {WINDOW}",
                consumer.granted - consumer.used
            )));
        }
        while self.has_permits() && self.deliver_next() {}
        Ok(None)
    }

    fn ack(&mut self, ack: &CommandAck) -> Answer {
        if ack.ack_type() == AckType::Cumulative {
            let text = "a cumulative acknowledgement has no effect on a Shared subscription";
            return Err(FailureKind::WrongAck.because(text));
        }
        for id in &ack.message_id {
            self.topic.ack(id)?;
        }
        match ack.request_id {
            None => Ok(None),
            request_id => reply(Cmd::AckResponse(CommandAckResponse {
                consumer_id: ack.consumer_id,
                request_id,
                ..Default::default()
            })),
        }
    }

    fn create_producer(&mut self, connection: u32, producer: &CommandProducer) -> Answer {
        if !self.reaches_owner(connection) || self.fires(Disruption::RefuseProducer) {
            return refuse(ServerError::ServiceNotReady);
        }
        self.producer = Some((connection, producer.producer_id()));
        self.epoch += 1;
        let name = producer
            .producer_name
            .clone()
            .filter(|name| !name.is_empty());
        reply(Cmd::ProducerSuccess(CommandProducerSuccess {
            request_id: producer.request_id,
            producer_name: Some(name.unwrap_or_else(|| "echo".to_owned())),
            last_sequence_id: Some(-1),
            schema_version: Some(Bytes::new()),
            ..Default::default()
        }))
    }

    fn publish(&mut self, connection: u32, send: &CommandSend, entry: &Bytes) -> Answer {
        // As in Pulsar, a SEND of a producer that was just closed is ignored.
        if self.producer != Some((connection, send.producer_id())) {
            return Ok(None);
        }
        let (is_lost, is_refused) = (
            self.fires(Disruption::LoseSend),
            self.fires(Disruption::RefuseSend),
        );
        for payload in entries::decode(entry)? {
            self.topic.echo(
                &payload,
                !is_lost && !is_refused,
                self.incarnation,
                self.epoch,
            )?;
        }
        if is_refused {
            self.epoch += 1;
            return refuse(ServerError::PersistenceError);
        }
        if is_lost || self.fires(Disruption::LoseReceipt) {
            self.unconfirmed = send.sequence_id.filter(|_| !is_lost);
            self.cut();
            return Ok(None);
        }
        self.stored += 1;
        // Deduplication confirms a duplicate with the id -1:-1.
        let (ledger_id, entry_id) = match self.unconfirmed.take() == send.sequence_id {
            true => (u64::MAX, u64::MAX),
            false => (3, self.stored),
        };
        reply(Cmd::SendReceipt(CommandSendReceipt {
            producer_id: send.producer_id,
            sequence_id: send.sequence_id,
            message_id: Some(MessageIdData {
                ledger_id: Some(ledger_id),
                entry_id: Some(entry_id),
                ..MessageIdData::default()
            }),
            highest_sequence_id: Some(send.highest_sequence_id()),
        }))
    }
}
