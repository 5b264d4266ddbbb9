//! A well-behaved client that checks that the broker still works.

use crate::peer::Peer;
use crate::support::Broker;
use bytes::Bytes;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};

/// A producer and a consumer on one connection and one topic.
pub struct Canary {
    peer: Peer,
    sent: u64,
}

impl Canary {
    /// Connects and creates the producer and the consumer.
    pub fn connect(broker: &Broker) -> Canary {
        let mut peer = Peer::connected(broker);
        peer.send_text(r#"PRODUCER topic="neighbour" producer_id=1 request_id=1"#);
        assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
        peer.send_text(
            r#"SUBSCRIBE topic="neighbour" subscription="s" subType=Shared consumer_id=1 request_id=2"#,
        );
        assert!(matches!(peer.receive(), Some(Cmd::Success(_))));
        Canary { peer, sent: 0 }
    }

    /// Publishes a message, awaits its receipt, receives it and acknowledges it.
    pub fn round_trip(&mut self) {
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(self.sent),
            ..CommandSend::default()
        };
        self.sent += 1;
        self.peer.publish(send, &entry(b"hello"));
        self.peer.send_text("FLOW consumer_id=1 messagePermits=1");
        let mut is_stored = false;
        let mut got = None;
        while !is_stored || got.is_none() {
            match self.peer.receive() {
                Some(Cmd::SendReceipt(_)) => is_stored = true,
                Some(Cmd::Message(message)) => got = message.message_id,
                other => panic!("unexpected response to SEND: {other:?}"),
            }
        }
        let id = got.unwrap();
        self.peer.send_text(&format!(
            "ACK consumer_id=1 ack_type=Individual message_id=[{{ledgerId={} entryId={}}}] request_id=3",
            id.ledger_id(),
            id.entry_id()
        ));
        assert!(matches!(self.peer.receive(), Some(Cmd::AckResponse(_))));
    }
}

/// A message as a producer sends it.
pub fn entry(payload: &[u8]) -> Bytes {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    encode_entry(&metadata, payload)
}
