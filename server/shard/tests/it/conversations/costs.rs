//! Checks that payloads are not copied between sockets, and that allocations grow with entries, not
//! with batched messages. The in-memory disk's share does not depend on an entry's contents.

use crate::conversations::runner::test_broker::{ClientEvent, TestBroker};
use bytes::Bytes;
use hulse_model::SessionId;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandConnect, CommandFlow, CommandProducer, CommandSend, CommandSubscribe,
    MessageIdData, MessageMetadata,
};

const ENTRIES: u64 = 100;

/// A broker with a producer and a consumer of one topic.
struct Fixture {
    broker: TestBroker,
    client: SessionId,
    sent: u64,
    ack_type: AckType,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with(SubType::Shared, AckType::Individual)
    }

    fn with(sub_type: SubType, ack_type: AckType) -> Fixture {
        let mut broker = TestBroker::new(1);
        broker.open();
        let client = broker.connect();
        let mut fixture = Fixture {
            broker,
            client,
            sent: 0,
            ack_type,
        };
        fixture.send(Cmd::Connect(CommandConnect {
            client_version: Some("Pulsar-Java-v4.0.0".to_owned()),
            protocol_version: Some(21),
            ..Default::default()
        }));
        fixture.send(Cmd::Producer(CommandProducer {
            topic: Some("t".to_owned()),
            producer_id: Some(1),
            request_id: Some(1),
            ..Default::default()
        }));
        fixture.send(Cmd::Subscribe(CommandSubscribe {
            topic: Some("t".to_owned()),
            subscription: Some("s".to_owned()),
            sub_type: Some(sub_type as i32),
            consumer_id: Some(1),
            request_id: Some(2),
            ..Default::default()
        }));
        fixture.send(Cmd::Flow(CommandFlow {
            consumer_id: Some(1),
            message_permits: Some(u32::MAX / 2),
        }));
        fixture
    }

    fn send(&mut self, command: Cmd) {
        self.broker.send(self.client, command, None);
        self.broker.run_until_idle();
        self.broker.take_received();
    }

    /// Publishes, receives and acknowledges an entry.
    fn round_trip(&mut self, entry: &Bytes, messages: i32) -> Bytes {
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(self.sent),
            num_messages: Some(messages),
            ..Default::default()
        };
        self.sent += 1;
        let (broker, client) = (&mut self.broker, self.client);
        broker.send(client, Cmd::Send(send), Some(entry.clone()));
        broker.run_until_idle();
        let mut got = None;
        for (_, arrival) in broker.take_received() {
            if let ClientEvent::Frame(command, Some(payload)) = arrival
                && let Some(Cmd::Message(message)) = command.cmd
            {
                got = message.message_id.zip(Some(payload));
            }
        }
        let (id, payload) = got.expect("the message comes back");
        self.send(ack(id, self.ack_type));
        payload
    }

    /// Publishes the first of two chunks of this many messages.
    fn begin_messages(&mut self, count: u64) {
        for number in 0..count {
            let metadata = MessageMetadata {
                producer_name: Some("p".to_owned()),
                sequence_id: Some(number),
                publish_time: Some(1),
                uuid: Some(format!("p-{number}")),
                chunk_id: Some(0),
                num_chunks_from_msg: Some(2),
                total_chunk_msg_size: Some(2),
                ..Default::default()
            };
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(self.sent),
                is_chunk: Some(true),
                ..Default::default()
            };
            self.sent += 1;
            let chunk = encode_entry(&metadata, b"x");
            self.broker.send(self.client, Cmd::Send(send), Some(chunk));
        }
        self.broker.run_until_idle();
        self.broker.take_received();
    }

    /// Allocations per entry of `messages` messages.
    fn allocations(&mut self, messages: i32) -> u64 {
        let entry = entry(messages, 1000);
        // Warm up so that buffer growth is not counted.
        (0..ENTRIES).for_each(|_| drop(self.round_trip(&entry, messages)));
        let counted = allocation_counter::measure(|| {
            (0..ENTRIES).for_each(|_| drop(self.round_trip(&entry, messages)));
        });
        counted.count_total / ENTRIES
    }
}

fn ack(id: MessageIdData, ack_type: AckType) -> Cmd {
    Cmd::Ack(CommandAck {
        consumer_id: Some(1),
        ack_type: Some(ack_type as i32),
        message_id: vec![id],
        ..Default::default()
    })
}

fn entry(messages: i32, bytes: usize) -> Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: (messages > 1).then_some(messages),
        ..Default::default()
    };
    encode_entry(&metadata, &vec![b'x'; bytes])
}

#[test]
fn a_payload_is_not_copied_between_the_sockets() {
    let mut fixture = Fixture::new();
    let sent = entry(1, 64 * 1024);
    let got = fixture.round_trip(&sent, 1);
    assert_eq!(got, sent);
    assert_eq!(got.as_ptr_range(), sent.as_ptr_range(), "the same bytes");
}

#[test]
fn a_hundred_messages_in_an_entry_cost_no_more_allocations_than_one() {
    let mut fixture = Fixture::new();
    let of_one = fixture.allocations(1);
    let of_hundred = fixture.allocations(100);
    println!("allocations for an entry, with those of clients and disk: {of_one} and {of_hundred}");
    assert!(of_hundred <= of_one + 2, "{of_hundred} instead of {of_one}");
}

#[test]
fn a_thousand_incomplete_messages_cost_others_no_more_allocations_than_one() {
    for (sub_type, ack_type) in [
        (SubType::Shared, AckType::Individual),
        (SubType::Exclusive, AckType::Cumulative),
    ] {
        let [with_one, with_thousand] = [1, 1000].map(|incomplete| {
            let mut fixture = Fixture::with(sub_type, ack_type);
            fixture.begin_messages(incomplete);
            fixture.allocations(1)
        });
        assert!(
            with_thousand <= with_one + 2,
            "{ack_type:?}: {with_thousand} instead of {with_one}"
        );
    }
}
