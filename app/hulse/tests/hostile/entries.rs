//! Messages that are too large, and SENDs of nobody.

use crate::house::await_peace;
use crate::neighbour::{Neighbour, entry};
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
fn a_message_too_large_is_refused_and_a_frame_too_large_ends_the_connection() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["maxMessageSize=100000"]);
    let mut neighbour = Neighbour::at(&broker);
    let mut peer = Peer::connected(&broker);
    peer.say(r#"PRODUCER topic="t" producer_id=1 request_id=1"#);
    assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
    peer.publish(send(1, 0), &entry(&[7; 100_000]));
    assert!(matches!(peer.hear(), Some(Cmd::SendReceipt(_))));
    // Within the frame's padding, which is for headers.
    peer.publish(send(1, 1), &entry(&[7; 110_000]));
    match peer.hear() {
        Some(Cmd::SendError(no)) => assert_eq!(no.error(), ServerError::NotAllowedError),
        other => panic!("{other:?}"),
    }
    peer.publish(send(1, 2), &entry(&[7; 111_000]));
    assert_eq!(peer.hears(), "closed");
    neighbour.round_trip();
    await_peace(&broker);
}

#[test]
fn a_send_of_nobody_ends_the_connection() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut neighbour = Neighbour::at(&broker);
    let mut peer = Peer::connected(&broker);
    peer.publish(send(9, 0), &entry(b"x"));
    assert_eq!(peer.hears(), "closed");
    neighbour.round_trip();
    await_peace(&broker);
}
