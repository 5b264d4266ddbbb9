//! Many consumers that subscribe and never read, while producers send maximum-size messages.
//!
//! Even one in-flight entry per consumer would exceed the broker's memory bound.

use crate::hostile::canary::{Canary, entry};
use crate::hostile::resources::{
    MIB, assert_memory_growth_below, await_cleanup, peak, peak_of_data, resident,
};
use crate::peer::Peer;
use crate::support::Broker;
use hulse_pulsar_wire::proto::CommandSend;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The broker's peak memory bound, even with a thousand stalled consumers.
const RESIDENT_MAX: u64 = 256_000_000;

/// The six budgets that this load fills, which are 206 MB, and a little for the connections.
const DATA_MAX: u64 = 216_000_000;

/// Just under the maximum message size.
const MESSAGE_BYTES: usize = 5 * 1024 * 1024 - 1024;

/// In-flight messages per producer. 200 such messages keep any disk busy for seconds.
const WINDOW: u64 = 1;

/// `HULSE_LONG=1` scales this to 1,000 consumers and 200 producers. On a busy machine a receipt may
/// then time out. The cause is unproven; kernel socket memory is nearly exhausted by then.
const STALLED_CONSUMERS: usize = 250;

const PRODUCERS: usize = 50;

fn scale() -> usize {
    match std::env::var_os("HULSE_LONG") {
        Some(_) => 4,
        None => 1,
    }
}

/// The test ends after this many messages or after `DURATION`.
const MESSAGES: u64 = 600;
const DURATION: Duration = Duration::from_secs(15);

#[test]
fn consumers_that_never_read_take_no_memory_from_others() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let consumers: Vec<Peer> = (0..STALLED_CONSUMERS * scale())
        .map(|number| stalled_consumer(&broker, number))
        .collect();
    let (ended, stored) = (AtomicBool::new(false), AtomicU64::new(0));
    let mut longest = Duration::ZERO;
    let mut rounds = 0;
    std::thread::scope(|scope| {
        for number in 0..PRODUCERS * scale() {
            let (broker, ended, stored) = (&broker, &ended, &stored);
            scope.spawn(move || publish(broker, number, ended, stored));
        }
        let begin = Instant::now();
        while begin.elapsed() < DURATION && stored.load(Ordering::Relaxed) < MESSAGES {
            // Use a new connection each time, which the broker has not yet seen reading.
            let sent_at = Instant::now();
            Canary::connect(&broker).round_trip();
            longest = longest.max(sent_at.elapsed());
            rounds += 1;
        }
        ended.store(true, Ordering::Relaxed);
    });
    let (peak, data) = (peak(&broker), peak_of_data(&broker));
    println!(
        "{} messages of 5 MiB, {rounds} canary round trips, the slowest took {longest:?}; peak {} MiB",
        stored.load(Ordering::Relaxed),
        peak / MIB
    );
    assert!(data < DATA_MAX, "the data took {} MiB", data / MIB);
    assert!(peak < RESIDENT_MAX, "peak memory was {} MiB", peak / MIB);
    drop(consumers);
    let _canary = Canary::connect(&broker);
    await_cleanup(&broker);
}

#[test]
fn idle_http_connection_releases_large_response() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut producer = Peer::connected(&broker);
    producer.send_text(r#"PRODUCER topic="large" producer_id=1 request_id=1"#);
    assert!(matches!(producer.receive(), Some(Cmd::ProducerSuccess(_))));
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..CommandSend::default()
    };
    producer.publish(send, &entry(&vec![7; MESSAGE_BYTES]));
    assert!(matches!(producer.receive(), Some(Cmd::SendReceipt(_))));
    let before = resident(&broker);
    let examine = |_| {
        let mut socket = TcpStream::connect(&broker.web).unwrap();
        let path =
            "/admin/v2/persistent/public/default/large/examinemessage?initialPosition=earliest";
        write!(socket, "GET {path} HTTP/1.1\r\nHost: h\r\n\r\n").unwrap();
        socket.read_exact(&mut vec![0; MESSAGE_BYTES]).unwrap();
        socket
    };
    let _idle: Vec<TcpStream> = (0..30).map(examine).collect();
    assert_memory_growth_below(&broker, before, 64 * MIB);
}

/// Subscribes, grants 1,000 permits and never reads again.
fn stalled_consumer(broker: &Broker, number: usize) -> Peer {
    let mut peer = Peer::connected(broker);
    // A thousand 1 MB receive buffers would exhaust kernel socket memory and throttle all sockets.
    peer.shrink_receive_buffer();
    peer.send_text(&format!(
        r#"SUBSCRIBE topic="large-{}" subscription="{number}" subType=Exclusive consumer_id=1 request_id=1"#,
        number % (PRODUCERS * scale())
    ));
    assert!(matches!(peer.receive(), Some(Cmd::Success(_))));
    peer.send_text("FLOW consumer_id=1 messagePermits=1000");
    peer
}

fn publish(broker: &Broker, number: usize, ended: &AtomicBool, stored: &AtomicU64) {
    let mut peer = Peer::connected(broker);
    peer.send_text(&format!(
        r#"PRODUCER topic="large-{number}" producer_id=1 request_id=1"#
    ));
    assert!(matches!(peer.receive(), Some(Cmd::ProducerSuccess(_))));
    let entry = entry(&vec![7; MESSAGE_BYTES]);
    let mut sent = 0;
    let mut confirmed = 0;
    let mut sent_at = Instant::now();
    while !ended.load(Ordering::Relaxed) || confirmed < sent {
        if sent < confirmed + WINDOW && !ended.load(Ordering::Relaxed) {
            let send = CommandSend {
                producer_id: Some(1),
                sequence_id: Some(sent),
                ..CommandSend::default()
            };
            sent_at = Instant::now();
            peer.publish(send, &entry);
            sent += 1;
            continue;
        }
        match peer.receive() {
            Some(Cmd::SendReceipt(_)) => {}
            other => panic!("no receipt after {:?}: {other:?}", sent_at.elapsed()),
        }
        confirmed += 1;
        stored.fetch_add(1, Ordering::Relaxed);
    }
}
