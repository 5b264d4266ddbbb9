//! Clients that ask and ask, or get and get, and read nothing.
//!
//! Whoever does not read is not read from: at most some answers are kept for him, and a bounded number of questions is
//! under way. What that costs is `BYTES_MAX`, whatever is asked.

use crate::house::{MIB, assert_grew_less, await_peace, resident};
use crate::neighbour::{Neighbour, entry};
use crate::peer::{Peer, frame, message};
use crate::support::Broker;
use bytes::Bytes;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::*;

/// What one client that does not read may cost the program: answers kept for it (8 MiB), what is under way to them, and
/// what an allocator does not give back.
const BYTES_MAX: u64 = 64 * MIB;

/// More than a broker takes that stops reading: what its system takes for it, and what it answered before it stopped.
const TAKEN_MAX: usize = 64 * MIB as usize;

/// A connection may have 100 000 producers, and as many consumers; each costs less than that, bytes.
const HANDLES_BYTES_MAX: u64 = 100_000 * 1536;

/// Floods a broker from two connections, one after the other: the second must find no less room than the first.
fn flood(bytes_max: u64, prepare: fn(&Broker), frames: fn(u64) -> Bytes) {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    prepare(&broker);
    let mut neighbour = Neighbour::at(&broker);
    neighbour.round_trip();
    let before = resident(&broker);
    for _ in 0..2 {
        let mut peer = Peer::connected(&broker);
        let count = peer.flood(TAKEN_MAX, frames);
        println!("{count} frames were taken");
        neighbour.round_trip();
        assert_grew_less(&broker, before, bytes_max);
        drop(peer);
        neighbour.round_trip();
        await_peace(&broker);
    }
}

fn nothing(_: &Broker) {}

/// A topic that must be made first would stop a flood before it begins.
fn topic_is_there(broker: &Broker) {
    let mut peer = Peer::connected(broker);
    peer.send(producer("flooded".to_owned(), 1));
    assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
    peer.send(consumer(1));
    assert!(matches!(peer.hear(), Some(Cmd::Success(_))));
}

/// So many that a batch is written at once.
fn many(number: u64, one: impl Fn(u64) -> Cmd) -> Bytes {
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
    flood(BYTES_MAX, nothing, |number| {
        many(number, |_| Cmd::Ping(CommandPing {}))
    });
}

#[test]
fn lookups_of_ever_new_topics() {
    flood(BYTES_MAX, nothing, |number| {
        many(number, |number| {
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
            assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
        }
    };
    flood(BYTES_MAX, prepare, |number| {
        many(number, |number| {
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
    flood(BYTES_MAX + HANDLES_BYTES_MAX, topic_is_there, |number| {
        many(number, |number| producer("flooded".to_owned(), number))
    });
}

#[test]
fn consumers() {
    flood(BYTES_MAX + HANDLES_BYTES_MAX, topic_is_there, |number| {
        many(number, consumer)
    });
}

#[test]
fn messages_whose_receipts_are_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["managedLedgerCacheSizeMB=8"]);
    let mut neighbour = Neighbour::at(&broker);
    neighbour.round_trip();
    let before = resident(&broker);
    let mut peer = Peer::connected(&broker);
    peer.say(r#"PRODUCER topic="non-persistent://public/default/t" producer_id=1 request_id=1"#);
    assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
    let entry = entry(b"x");
    let one = |number| {
        let send = CommandSend {
            producer_id: Some(1),
            sequence_id: Some(number),
            ..CommandSend::default()
        };
        message(send, &entry)
    };
    peer.flood(TAKEN_MAX, |number| {
        let frames = (number * 64..(number + 1) * 64).map(one);
        frames.flatten().collect()
    });
    neighbour.round_trip();
    assert_grew_less(&broker, before, BYTES_MAX);
    drop(peer);
    await_peace(&broker);
}

#[test]
fn messages_that_wait_for_the_rate_of_their_topic() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        "maxPublishRatePerTopicInMessages=1",
        "maxMessagePublishBufferSizeInMB=16",
    ];
    let broker = Broker::start(folder.path(), &settings);
    let mut neighbour = Neighbour::at(&broker);
    neighbour.round_trip();
    let before = resident(&broker);
    let entry = entry(&[7; 100_000]);
    let mut peers = Vec::new();
    for _ in 0..8 {
        let mut peer = Peer::connected(&broker);
        peer.say(r#"PRODUCER topic="slow" producer_id=1 request_id=1"#);
        assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
        peer.flood(TAKEN_MAX, |number| {
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(number),
                ..CommandSend::default()
            };
            message(send, &entry)
        });
        // Others are read from all the while, though all the memory for messages is taken.
        neighbour.round_trip();
        peers.push(peer);
    }
    assert_grew_less(&broker, before, BYTES_MAX);
}

#[test]
fn a_consumer_that_never_reads_holds_nobody_up() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["managedLedgerCacheSizeMB=8"]);
    let mut neighbour = Neighbour::at(&broker);
    neighbour.round_trip();
    let before = resident(&broker);
    let mut deaf = Peer::connected(&broker);
    deaf.say(
        r#"SUBSCRIBE topic="t" subscription="deaf" subType=Exclusive consumer_id=1 request_id=1"#,
    );
    assert!(matches!(deaf.hear(), Some(Cmd::Success(_))));
    deaf.say("FLOW consumer_id=1 messagePermits=1000000");
    // 100 MB of messages, by several producers.
    let entry = entry(&[7; 50_000]);
    for number in 0..4 {
        let mut peer = Peer::connected(&broker);
        peer.say(r#"PRODUCER topic="t" producer_id=1 request_id=1"#);
        assert!(matches!(peer.hear(), Some(Cmd::ProducerSuccess(_))));
        for sequence_id in 0..500 {
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(sequence_id),
                ..CommandSend::default()
            };
            peer.publish(send, &entry);
            if sequence_id >= 50 {
                assert!(matches!(peer.hear(), Some(Cmd::SendReceipt(_))));
            }
        }
        for _ in 0..50 {
            assert!(matches!(peer.hear(), Some(Cmd::SendReceipt(_))), "{number}");
        }
        neighbour.round_trip();
    }
    // As many bytes of their messages are on their way to the disk and in the cache.
    assert_grew_less(&broker, before, BYTES_MAX + 32 * MIB);
    // The rest is there for who reads it.
    assert_eq!(broker.consume("t", 2000, &["-s", "ears"]).len(), 2000);
    drop(deaf);
    await_peace(&broker);
}
