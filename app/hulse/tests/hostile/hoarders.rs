//! Consumers that take messages and never acknowledge them, under `maxUnackedMessagesPerBroker`.

use crate::house::PATIENCE;
use crate::neighbour::{Neighbour, entry};
use crate::peer::Peer;
use crate::support::Broker;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageIdData};
use std::time::Instant;

/// Messages that all consumers together may hold.
const LIMIT: u64 = 10;

fn publish(peer: &mut Peer, sequence_id: u64) {
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(sequence_id),
        ..CommandSend::default()
    };
    peer.publish(send, &entry(b"mine"));
    assert!(matches!(peer.hear(), Some(Cmd::SendReceipt(_))));
}

fn next_id(peer: &mut Peer) -> MessageIdData {
    match peer.hear() {
        Some(Cmd::Message(message)) => message.message_id.unwrap(),
        other => panic!("no message: {other:?}"),
    }
}

#[test]
fn who_hoards_gets_no_more_and_others_go_on() {
    let folder = tempfile::tempdir().unwrap();
    let limit = format!("maxUnackedMessagesPerBroker={LIMIT}");
    let broker = Broker::start(folder.path(), &[&limit]);
    let mut neighbour = Neighbour::at(&broker);
    let mut producer = Peer::connected(&broker);
    producer.say(r#"PRODUCER topic="hoard" producer_id=1 request_id=1"#);
    assert!(matches!(producer.hear(), Some(Cmd::ProducerSuccess(_))));
    let mut hoarder = Peer::connected(&broker);
    hoarder.say(
        r#"SUBSCRIBE topic="hoard" subscription="s" subType=Shared consumer_id=1 request_id=1"#,
    );
    assert!(matches!(hoarder.hear(), Some(Cmd::Success(_))));
    hoarder.say("FLOW consumer_id=1 messagePermits=1000");
    (0..LIMIT).for_each(|number| publish(&mut producer, number));
    let held: Vec<MessageIdData> = (0..LIMIT).map(|_| next_id(&mut hoarder)).collect();
    // The broker looks once a second.
    let blocked = r#"pulsar_subscription_blocked_on_unacked_messages{cluster="standalone",namespace="public/default",topic="persistent://public/default/hoard""#;
    let begin = Instant::now();
    while broker.metric(blocked) != Some(1.0) {
        assert!(begin.elapsed() < PATIENCE, "it is never blocked");
    }

    publish(&mut producer, LIMIT);
    let (_, why) = broker.get("/hulse/why/persistent/public/default/hoard?subscription=s");
    assert!(why.contains("maxUnackedMessagesPerBroker"), "{why}");
    neighbour.round_trip();

    for id in &held {
        hoarder.say(&format!(
            "ACK consumer_id=1 ack_type=Individual message_id=[{{ledgerId={} entryId={}}}]",
            id.ledger_id(),
            id.entry_id()
        ));
    }
    let last = next_id(&mut hoarder);
    assert_eq!(last.entry_id(), held[held.len() - 1].entry_id() + 1);
}
