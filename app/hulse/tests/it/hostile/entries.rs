//! Oversized messages, and SENDs for unknown producers.

use crate::hostile::canary::{Canary, entry};
use crate::hostile::resources::await_cleanup;
use crate::peer::Peer;
use crate::support::Broker;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, ServerError};

fn send(producer_id: u64, sequence_id: u64) -> CommandSend {
    CommandSend {
        producer_id: Some(producer_id),
        sequence_id: Some(sequence_id),
        ..CommandSend::default()
    }
}

#[test]
fn oversized_message_is_rejected_and_oversized_frame_disconnects() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["maxMessageSize=100000"]);
    let mut canary = Canary::connect(&broker);
    let mut peer = Peer::connected(&broker);
    peer.send_text(r#"PRODUCER topic="t" producer_id=1 request_id=1"#);
    assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
    peer.publish(send(1, 0), &entry(&[7; 100_000]));
    assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
    // Within the frame's padding, which is for headers.
    peer.publish(send(1, 1), &entry(&[7; 110_000]));
    match peer.receive() {
        Some(Cmd::SendError(error)) => assert_eq!(error.error(), ServerError::NotAllowedError),
        other => panic!("{other:?}"),
    }
    peer.publish(send(1, 2), &entry(&[7; 111_000]));
    assert_eq!(peer.receive_text(), "closed");
    canary.round_trip();
    await_cleanup(&broker);
}

#[test]
fn send_for_unknown_producer_disconnects() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    let mut peer = Peer::connected(&broker);
    peer.publish(send(9, 0), &entry(b"x"));
    assert_eq!(peer.receive_text(), "closed");
    canary.round_trip();
    await_cleanup(&broker);
}
