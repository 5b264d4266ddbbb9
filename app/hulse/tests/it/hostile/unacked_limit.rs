//! Consumers that take messages and never acknowledge them, under `maxUnackedMessagesPerBroker`.

use crate::hostile::canary::{Canary, entry};
use crate::hostile::resources::TIMEOUT;
use crate::peer::Peer;
use crate::support::Broker;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageIdData};
use std::time::Instant;

/// The broker-wide limit of unacknowledged messages.
const LIMIT: u64 = 10;

fn publish(peer: &mut Peer, sequence_id: u64) {
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(sequence_id),
        ..CommandSend::default()
    };
    peer.publish(send, &entry(b"mine"));
    assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
}

fn next_id(peer: &mut Peer) -> MessageIdData {
    match peer.receive() {
        Some(Cmd::Message(message)) => message.message_id.unwrap(),
        other => panic!("no message: {other:?}"),
    }
}

#[test]
fn broker_unacked_limit_blocks_only_the_offender() {
    let folder = tempfile::tempdir().unwrap();
    let limit = format!("maxUnackedMessagesPerBroker={LIMIT}");
    let broker = Broker::start(folder.path(), &[&limit]);
    let mut canary = Canary::connect(&broker);
    let mut producer = Peer::connected(&broker);
    producer.send_text(r#"PRODUCER topic="hoard" producer_id=1 request_id=1"#);
    assert!(matches!(producer.receive(), Some(Cmd::ProducerSuccess(_))));
    let mut consumer = Peer::connected(&broker);
    consumer.send_text(
        r#"SUBSCRIBE topic="hoard" subscription="s" subType=Shared consumer_id=1 request_id=1"#,
    );
    assert!(matches!(consumer.receive(), Some(Cmd::Success(_))));
    consumer.send_text("FLOW consumer_id=1 messagePermits=1000");
    (0..LIMIT).for_each(|number| publish(&mut producer, number));
    let held: Vec<MessageIdData> = (0..LIMIT).map(|_| next_id(&mut consumer)).collect();
    // The broker checks the limit once per second.
    let blocked = r#"pulsar_subscription_blocked_on_unacked_messages{cluster="standalone",namespace="public/default",topic="persistent://public/default/hoard""#;
    let begin = Instant::now();
    while broker.metric(blocked) != Some(1.0) {
        assert!(
            begin.elapsed() < TIMEOUT,
            "the subscription was never blocked"
        );
    }

    publish(&mut producer, LIMIT);
    let (_, why) = broker.get("/hulse/why/persistent/public/default/hoard?subscription=s");
    assert!(why.contains("maxUnackedMessagesPerBroker"), "{why}");
    canary.round_trip();

    for id in &held {
        consumer.send_text(&format!(
            "ACK consumer_id=1 ack_type=Individual message_id=[{{ledgerId={} entryId={}}}]",
            id.ledger_id(),
            id.entry_id()
        ));
    }
    let last = next_id(&mut consumer);
    assert_eq!(last.entry_id(), held[held.len() - 1].entry_id() + 1);
}
