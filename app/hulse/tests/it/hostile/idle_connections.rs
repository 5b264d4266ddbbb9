//! Many connections that never send CONNECT.

use crate::hostile::canary::Canary;
use crate::hostile::resources::{MIB, assert_memory_growth_below, await_cleanup, resident};
use crate::peer::{Peer, connect};
use crate::support::Broker;
use rustix::process::{Resource, getrlimit, setrlimit};

const CONNECTIONS: u64 = 10_000;

/// File descriptors that the test needs in addition to the connections.
const OWN_FILES: u64 = 500;

/// Broker memory allowed per connection.
const BYTES_PER_CONNECTION: u64 = 12 * 1024;

/// Raises the open file limit and returns how many connections fit in it.
pub fn connection_count() -> u64 {
    let mut limit = getrlimit(Resource::Nofile);
    let usual = limit.current;
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap_or_else(|error| println!("{error}"));
    let max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let count = CONNECTIONS.min(max.saturating_sub(OWN_FILES));
    println!("{count} connections; the limit of open files was {usual:?} and is {max}");
    count
}

#[test]
fn idle_connections_do_not_affect_other_clients() {
    let folder = tempfile::tempdir().unwrap();
    let count = connection_count();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    let mut peers = Vec::new();
    for number in 0..count {
        peers.push(Peer::without_handshake(&broker));
        if number % 1000 == 0 {
            canary.round_trip();
        }
    }
    canary.round_trip();
    assert_memory_growth_below(&broker, before, count * BYTES_PER_CONNECTION + 8 * MIB);
    drop(peers);
    canary.round_trip();
    await_cleanup(&broker);
}

#[test]
fn connection_without_handshake_is_closed() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["keepAliveIntervalSeconds=1"]);
    let mut peers: Vec<Peer> = (0..100).map(|_| Peer::without_handshake(&broker)).collect();
    // Neither a partial CONNECT nor a PING completes the handshake.
    peers[0].write(&connect()[..9]);
    peers[1].send_text("PING");
    assert_eq!(peers[1].receive_text(), "PONG");
    for peer in &mut peers {
        assert_eq!(peer.receive_text(), "closed");
    }
}
