//! Clients that keep sending requests or receiving messages but never read their socket.
//!
//! The broker stops reading from such a client, and bounds its buffered responses and in-flight
//! requests. The memory cost stays below `BYTES_MAX` for any request type.

use crate::hostile::canary::{Canary, entry};
use crate::hostile::resources::{MIB, assert_memory_growth_below, await_cleanup, resident};
use crate::peer::{Peer, frame, message};
use crate::support::Broker;
use bytes::Bytes;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::*;

/// Memory allowed for one such client: buffered responses (8 MiB), in-flight requests and memory
/// retained by the allocator.
const BYTES_MAX: u64 = 64 * MIB;

/// Upper bound on the bytes accepted before backpressure: socket buffers plus the requests already
/// served.
const ACCEPTED_BYTES_MAX: usize = 64 * MIB as usize;

/// Memory allowed for a connection's maximum of 100,000 producers or consumers.
const HANDLES_BYTES_MAX: u64 = 100_000 * 1536;

/// Floods a broker from two successive connections. Both must stay within the same memory bound.
fn flood(bytes_max: u64, prepare: fn(&Broker), frames: fn(u64) -> Bytes) {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    prepare(&broker);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    for _ in 0..2 {
        let mut peer = Peer::connected(&broker);
        let count = peer.flood(ACCEPTED_BYTES_MAX, frames);
        println!("{count} frames were accepted");
        canary.round_trip();
        assert_memory_growth_below(&broker, before, bytes_max);
        drop(peer);
        canary.round_trip();
        await_cleanup(&broker);
    }
}

fn no_setup(_: &Broker) {}

/// Creates the topic in advance, because waiting for its creation would stall the flood.
fn create_topic(broker: &Broker) {
    let mut peer = Peer::connected(broker);
    peer.send(producer("flooded".to_owned(), 1));
    assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
    peer.send(consumer(1));
    assert!(matches!(peer.receive(), Some(Cmd::Success(_))));
}

/// Builds 64 frames for a single write.
fn frame_batch(number: u64, one: impl Fn(u64) -> Cmd) -> Bytes {
    let frames = (number * 64..(number + 1) * 64).map(|number| frame(one(number)));
    frames.flatten().collect()
}

fn producer(topic: String, number: u64) -> Cmd {
    Cmd::Producer(CommandProducer {
        topic: Some(topic),
        producer_id: Some(number),
        request_id: Some(number),
        ..CommandProducer::default()
    })
}

fn consumer(number: u64) -> Cmd {
    Cmd::Subscribe(CommandSubscribe {
        topic: Some("flooded".to_owned()),
        subscription: Some("s".to_owned()),
        sub_type: Some(SubType::Shared as i32),
        consumer_id: Some(number),
        request_id: Some(number),
        ..CommandSubscribe::default()
    })
}

#[test]
fn pings() {
    flood(BYTES_MAX, no_setup, |number| {
        frame_batch(number, |_| Cmd::Ping(CommandPing {}))
    });
}

#[test]
fn lookups_of_ever_new_topics() {
    flood(BYTES_MAX, no_setup, |number| {
        frame_batch(number, |number| {
            Cmd::LookupTopic(CommandLookupTopic {
                topic: Some(format!("{}-{number}", "long".repeat(20))),
                request_id: Some(number),
                ..CommandLookupTopic::default()
            })
        })
    });
}

#[test]
fn lists_of_topics() {
    let prepare = |broker: &Broker| {
        // 1 000 topics with names of 900 bytes: a list is nearly a mebibyte long.
        let mut peer = Peer::connected(broker);
        for number in 0..1000 {
            peer.send(producer(format!("{}-{number}", "x".repeat(860)), number));
        }
        for _ in 0..1000 {
            assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
        }
    };
    flood(BYTES_MAX, prepare, |number| {
        frame_batch(number, |number| {
            Cmd::GetTopicsOfNamespace(CommandGetTopicsOfNamespace {
                request_id: Some(number),
                namespace: Some("public/default".to_owned()),
                ..CommandGetTopicsOfNamespace::default()
            })
        })
    });
}

#[test]
fn producers() {
    flood(BYTES_MAX + HANDLES_BYTES_MAX, create_topic, |number| {
        frame_batch(number, |number| producer("flooded".to_owned(), number))
    });
}

#[test]
fn consumers() {
    flood(BYTES_MAX + HANDLES_BYTES_MAX, create_topic, |number| {
        frame_batch(number, consumer)
    });
}

#[test]
fn messages_whose_receipts_are_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["managedLedgerCacheSizeMB=8"]);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    let mut peer = Peer::connected(&broker);
    peer.send_text(
        r#"PRODUCER topic="non-persistent://public/default/t" producer_id=1 request_id=1"#,
    );
    assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
    let entry = entry(b"x");
    let one = |number| {
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(number),
            ..CommandSend::default()
        };
        message(send, &entry)
    };
    peer.flood(ACCEPTED_BYTES_MAX, |number| {
        let frames = (number * 64..(number + 1) * 64).map(one);
        frames.flatten().collect()
    });
    canary.round_trip();
    assert_memory_growth_below(&broker, before, BYTES_MAX);
    drop(peer);
    await_cleanup(&broker);
}

#[test]
fn rate_limited_messages() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        "maxPublishRatePerTopicInMessages=1",
        "maxMessagePublishBufferSizeInMB=16",
    ];
    let broker = Broker::start(folder.path(), &settings);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    let entry = entry(&[7; 100_000]);
    let mut peers = Vec::new();
    for _ in 0..8 {
        let mut peer = Peer::connected(&broker);
        peer.send_text(r#"PRODUCER topic="slow" producer_id=1 request_id=1"#);
        assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
        peer.flood(ACCEPTED_BYTES_MAX, |number| {
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(number),
                ..CommandSend::default()
            };
            message(send, &entry)
        });
        // Other clients are still served although the publish buffer is full.
        canary.round_trip();
        peers.push(peer);
    }
    assert_memory_growth_below(&broker, before, BYTES_MAX);
}

#[test]
fn stalled_consumer_does_not_block_other_clients() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["managedLedgerCacheSizeMB=8"]);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    let mut stalled = Peer::connected(&broker);
    stalled.send_text(
        r#"SUBSCRIBE topic="t" subscription="deaf" subType=Exclusive consumer_id=1 request_id=1"#,
    );
    assert!(matches!(stalled.receive(), Some(Cmd::Success(_))));
    stalled.send_text("FLOW consumer_id=1 messagePermits=1000000");
    // 100 MB of messages, by several producers.
    let entry = entry(&[7; 50_000]);
    for number in 0..4 {
        let mut peer = Peer::connected(&broker);
        peer.send_text(r#"PRODUCER topic="t" producer_id=1 request_id=1"#);
        assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
        for sequence_id in 0..500 {
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(sequence_id),
                ..CommandSend::default()
            };
            peer.publish(send, &entry);
            if sequence_id >= 50 {
                assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
            }
        }
        for _ in 0..50 {
            assert!(
                matches!(peer.receive(), Some(Cmd::SendReceipt(_))),
                "{number}"
            );
        }
        canary.round_trip();
    }
    // Allow extra memory for pending writes and the cache.
    assert_memory_growth_below(&broker, before, BYTES_MAX + 32 * MIB);
    // Another subscription can still read all messages.
    assert_eq!(broker.consume("t", 2000, &["-s", "ears"]).len(), 2000);
    drop(stalled);
    await_cleanup(&broker);
}
