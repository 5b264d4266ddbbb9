//! Commands in the wrong state, for unknown ids, or in the wrong direction. `conversations/oracle`
//! has Pulsar 4.0.8's responses for connected clients.

use crate::hostile::canary::Canary;
use crate::hostile::reflected::{every_command, frame_of};
use crate::hostile::resources::await_cleanup;
use crate::peer::Peer;
use crate::support::Broker;
use prost_reflect::DynamicMessage;

/// Commands that clients send. Only brokers send the others.
const CLIENT_COMMANDS: [&str; 38] = [
    "connect",
    "subscribe",
    "producer",
    "send",
    "ack",
    "flow",
    "unsubscribe",
    "close_producer",
    "close_consumer",
    "ping",
    "pong",
    "redeliverUnacknowledgedMessages",
    "partitionMetadata",
    "lookupTopic",
    "consumerStats",
    "seek",
    "getLastMessageId",
    "getTopicsOfNamespace",
    "getSchema",
    "authResponse",
    "getOrCreateSchema",
    "newTxn",
    "addPartitionToTxn",
    "addSubscriptionToTxn",
    "endTxn",
    "endTxnOnPartition",
    "endTxnOnSubscription",
    "tcClientConnectRequest",
    "watchTopicList",
    "watchTopicListClose",
    "scalableTopicLookup",
    "scalableTopicClose",
    "scalableTopicSubscribe",
    "scalableTopicUnsubscribe",
    "watchScalableTopics",
    "watchScalableTopicsClose",
    "watchTcAssignments",
    "watchTcAssignmentsClose",
];

/// The name of a command's body.
fn body_of(command: &DynamicMessage) -> String {
    let last = command.fields().last();
    last.unwrap().0.name().to_owned()
}

#[test]
fn only_ping_and_pong_are_allowed_before_connect() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    for (command, payload) in every_command() {
        let body = body_of(&command);
        let mut peer = Peer::without_handshake(&broker);
        peer.write(&frame_of(&command, payload));
        match body.as_str() {
            "connect" => assert!(peer.receive_text().starts_with("CONNECTED ")),
            "ping" => assert_eq!(peer.receive_text(), "PONG"),
            "pong" => {
                peer.send_text("PING");
                assert_eq!(peer.receive_text(), "PONG");
            }
            name => assert_eq!(peer.receive_text(), "closed", "{name}"),
        }
    }
    canary.round_trip();
    await_cleanup(&broker);
}

#[test]
fn broker_only_commands_close_the_connection() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut count = 0;
    for (command, payload) in every_command() {
        let body = body_of(&command);
        if CLIENT_COMMANDS.contains(&body.as_str()) {
            continue;
        }
        let mut peer = Peer::connected(&broker);
        peer.write(&frame_of(&command, payload));
        assert_eq!(peer.receive_text(), "closed", "{}", body.as_str());
        count += 1;
    }
    assert_eq!(count, 71 - CLIENT_COMMANDS.len());
    Canary::connect(&broker).round_trip();
    await_cleanup_with_new_canary(&broker);
}

#[test]
fn unknown_ids_are_rejected_or_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    let not_found = r#"ERROR request_id=5 error=MetadataError message="Consumer not found""#;
    for (request, response) in [
        (r#"CONNECT client_version="again""#, "closed"),
        (
            "CLOSE_PRODUCER producer_id=9 request_id=5",
            "SUCCESS request_id=5",
        ),
        (
            "CLOSE_CONSUMER consumer_id=9 request_id=5",
            "SUCCESS request_id=5",
        ),
        ("UNSUBSCRIBE consumer_id=9 request_id=5", not_found),
        (
            "SEEK consumer_id=9 request_id=5 message_publish_time=1",
            not_found,
        ),
        ("GET_LAST_MESSAGE_ID consumer_id=9 request_id=5", not_found),
        // These have no response, so the PONG comes next.
        ("FLOW consumer_id=9 messagePermits=1", "PONG"),
        ("REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=9", "PONG"),
        (
            "ACK consumer_id=9 ack_type=Individual message_id=[{ledgerId=1 entryId=1}]",
            "PONG",
        ),
    ] {
        let mut peer = Peer::connected(&broker);
        peer.send_text(request);
        peer.send_text("PING");
        assert_eq!(peer.receive_text(), response, "{request}");
    }
    canary.round_trip();
    await_cleanup(&broker);
}

/// Waits until all earlier clients are cleaned up.
fn await_cleanup_with_new_canary(broker: &Broker) {
    Canary::connect(broker).round_trip();
    let _last = Canary::connect(broker);
    await_cleanup(broker);
}
