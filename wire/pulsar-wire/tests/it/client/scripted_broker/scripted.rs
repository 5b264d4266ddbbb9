//! A fixture in which the test plays the broker.

use bytes::Bytes;
use hulse_model::Now;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::client::{
    Client, ClientEffect, ClientEvent, ClientFrame, ClientInput, ClientRequest, ClientSettings,
    CreateProducer, InitialPosition, OutMessage, SubType, Subscribe,
};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use std::time::Duration;

/// A client and its recorded effects.
pub struct Fixture {
    pub client: Client,
    pub now: Now,
    pub sent: Vec<ClientFrame>,
    pub events: Vec<ClientEvent>,
    pub reconnects: Vec<Duration>,
    pub closes: Vec<String>,
    pub challenges: usize,
}

impl Fixture {
    pub fn with_settings(settings: ClientSettings) -> Fixture {
        Fixture {
            client: Client::new(settings),
            now: Now::at_millis(0),
            sent: vec![],
            events: vec![],
            reconnects: vec![],
            closes: vec![],
            challenges: 0,
        }
    }

    /// Creates a client with producer 1 and Failover consumer 1 (queue size 4) open.
    pub fn open() -> Fixture {
        let mut fixture = Fixture::with_settings(ClientSettings::default());
        fixture.handle(ClientInput::Connected);
        fixture.receive(connected());
        fixture.request(ClientRequest::CreateProducer(CreateProducer {
            producer_id: 1,
            topic: "t".to_owned(),
            ..Default::default()
        }));
        fixture.complete_lookup(0);
        fixture.receive(producer_success(fixture.last_request()));
        fixture.request(subscribe());
        fixture.complete_lookup(0);
        fixture.receive(success(fixture.last_request()));
        fixture.clear();
        fixture
    }

    pub fn handle(&mut self, input: ClientInput) {
        let mut effects = vec![];
        self.client.handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                ClientEffect::SendFrame(frame) => self.sent.push(frame),
                ClientEffect::Event(event) => self.events.push(event),
                ClientEffect::Reconnect { after } => self.reconnects.push(after),
                ClientEffect::Close { reason } => self.closes.push(reason),
                ClientEffect::AuthChallenge => self.challenges += 1,
                ClientEffect::WakeAt(_) => {}
            }
        }
    }

    pub fn request(&mut self, request: ClientRequest) {
        self.handle(ClientInput::Request(request));
    }

    pub fn receive(&mut self, command: Cmd) {
        let command = BaseCommand::new(command);
        self.handle(ClientInput::Frame(Frame {
            command,
            payload: None,
        }));
    }

    pub fn receive_message(&mut self, message: CommandMessage, entry: Bytes) {
        let command = BaseCommand::new(Cmd::Message(message));
        self.handle(ClientInput::Frame(Frame {
            command,
            payload: Some(entry),
        }));
    }

    pub fn wait(&mut self, millis: u64) {
        self.now = Now::at_millis(self.now.wall.0 + millis);
        self.handle(ClientInput::Timeout);
    }

    /// Responds to PARTITIONED_METADATA and LOOKUP.
    pub fn complete_lookup(&mut self, partitions: u32) {
        self.respond_partitions(partitions);
        if partitions == 0 {
            self.receive(lookup_response(self.last_request(), 1));
        }
    }

    pub fn respond_partitions(&mut self, partitions: u32) {
        self.receive(Cmd::PartitionMetadataResponse(
            CommandPartitionedTopicMetadataResponse {
                request_id: Some(self.last_request()),
                response: Some(0),
                partitions: Some(partitions),
                ..Default::default()
            },
        ));
    }

    pub fn last(&self) -> &Cmd {
        self.sent
            .last()
            .and_then(|frame| frame.command.cmd.as_ref())
            .expect("a command")
    }

    pub fn last_request(&self) -> u64 {
        match self.last() {
            Cmd::PartitionMetadata(request) => request.request_id(),
            Cmd::LookupTopic(request) => request.request_id(),
            Cmd::Producer(request) => request.request_id(),
            Cmd::Subscribe(request) => request.request_id(),
            Cmd::CloseProducer(request) => request.request_id(),
            Cmd::CloseConsumer(request) => request.request_id(),
            other => panic!("{other:?} is not a request"),
        }
    }

    pub fn clear(&mut self) {
        self.sent.clear();
        self.events.clear();
    }

    pub fn send(&mut self, token: u64) {
        let messages = vec![OutMessage::default()];
        self.request(ClientRequest::Send {
            producer_id: 1,
            token,
            messages,
            batch: false,
        });
    }
}

pub fn connected() -> Cmd {
    Cmd::Connected(CommandConnected {
        server_version: Some("x".to_owned()),
        ..Default::default()
    })
}

pub fn producer_success(request_id: u64) -> Cmd {
    let (request_id, producer_name) = (Some(request_id), Some("p".to_owned()));
    Cmd::ProducerSuccess(CommandProducerSuccess {
        request_id,
        producer_name,
        ..Default::default()
    })
}

pub fn success(request_id: u64) -> Cmd {
    Cmd::Success(CommandSuccess {
        request_id: Some(request_id),
        schema: None,
    })
}

pub fn lookup_response(request_id: u64, response: i32) -> Cmd {
    let broker_service_url = Some("pulsar://other:6650".to_owned());
    Cmd::LookupTopicResponse(CommandLookupTopicResponse {
        request_id: Some(request_id),
        response: Some(response),
        broker_service_url,
        ..Default::default()
    })
}

pub fn receipt(sequence_id: u64) -> Cmd {
    Cmd::SendReceipt(CommandSendReceipt {
        producer_id: Some(1),
        sequence_id: Some(sequence_id),
        ..Default::default()
    })
}

pub fn send_error(sequence_id: u64, error: ServerError) -> Cmd {
    Cmd::SendError(CommandSendError {
        producer_id: Some(1),
        sequence_id: Some(sequence_id),
        error: Some(error as i32),
        message: Some("no".to_owned()),
    })
}

pub fn subscribe() -> ClientRequest {
    ClientRequest::Subscribe(Subscribe {
        consumer_id: 1,
        topic: "t".to_owned(),
        subscription: "s".to_owned(),
        subscription_type: SubType::Failover,
        initial_position: InitialPosition::Latest,
        queue_size: 4,
        name: "c".to_owned(),
        manual_permits: false,
        ..Subscribe::default()
    })
}

pub fn message(permits: u32, epoch: u64) -> CommandMessage {
    CommandMessage {
        consumer_id: Some(1),
        message_id: Some(MessageIdData {
            ledger_id: Some(3),
            entry_id: Some(4),
            ..Default::default()
        }),
        consumer_epoch: Some(epoch),
        message_permits: Some(permits),
        ..Default::default()
    }
}

pub fn entry(batch: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for payload in batch {
        builder.push(SingleMessageMetadata::default(), payload.as_bytes());
    }
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: Some(batch.len() as i32),
        ..Default::default()
    };
    encode_entry(&metadata, &builder.finish())
}
