//! Malformed frames and incomplete commands.

use crate::hostile::canary::Canary;
use crate::hostile::reflected::{every_command, frame_of, omit_each_required_field};
use crate::hostile::resources::{MIB, assert_memory_growth_below, await_cleanup, resident};
use crate::peer::{Peer, connect, frame};
use crate::support::Broker;
use hulse_pulsar_wire::frame::{DEFAULT_MAX_MESSAGE_SIZE, max_frame_size};
use hulse_pulsar_wire::proto::CommandPing;
use hulse_pulsar_wire::proto::base_command::Cmd;

#[test]
fn a_command_without_a_required_field_ends_its_connection() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    let mut count = 0;
    for (command, payload) in every_command() {
        for lacking in omit_each_required_field(&command) {
            // An incomplete CONNECT is rejected too.
            let mut peer = match lacking.message.as_str() {
                "CommandConnect" => Peer::without_handshake(&broker),
                _ => Peer::connected(&broker),
            };
            peer.write(&frame_of(&lacking.bytes, payload));
            let response = peer.receive_text();
            let (message, field) = (&lacking.message, &lacking.field);
            assert_eq!(response, "closed", "{message} without {field}");
            count += 1;
        }
    }
    assert!(count > 250, "{count}");
    canary.round_trip();
    await_cleanup(&broker);
}

#[test]
fn invalid_lengths_close_the_connection() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    let ping = frame(Cmd::Ping(CommandPing {}));
    let command = &ping[8..];
    let with = |total: u32, length: u32| {
        let lengths = [total.to_be_bytes(), length.to_be_bytes()].concat();
        [&lengths, command].concat()
    };
    let fitting = 4 + command.len() as u32;
    let max = max_frame_size(DEFAULT_MAX_MESSAGE_SIZE);
    let all = [
        ("frame size 0", with(0, 0)),
        ("frame too short for the command size", with(3, 0)),
        ("no command", with(4, 0)),
        ("a command beyond its frame", with(fitting, fitting - 3)),
        ("a huge command", with(fitting, u32::MAX)),
        ("a frame that is too large", with(max + 1, 4)),
        ("a huge frame", with(u32::MAX, 4)),
        (
            "another protocol",
            b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        ),
        (
            "an unknown command type",
            vec![0, 0, 0, 6, 0, 0, 0, 2, 8, 99],
        ),
        (
            "noise",
            vec![0, 0, 0, 9, 0, 0, 0, 5, 255, 255, 255, 255, 255],
        ),
    ];
    for (what, bytes) in &all {
        for mut peer in [Peer::without_handshake(&broker), Peer::connected(&broker)] {
            peer.write(bytes);
            assert_eq!(peer.receive_text(), "closed", "{what}");
        }
    }
    canary.round_trip();
    await_cleanup(&broker);
}

#[test]
fn declared_frame_size_is_not_preallocated() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    canary.round_trip();
    let before = resident(&broker);
    let max = max_frame_size(DEFAULT_MAX_MESSAGE_SIZE);
    let mut peers = Vec::new();
    for _ in 0..500 {
        let mut peer = Peer::connected(&broker);
        peer.write(&[&max.to_be_bytes()[..], &[0, 0, 0, 16], &[0; 16]].concat());
        peers.push(peer);
    }
    canary.round_trip();
    // The declared sizes total 2,500 MiB.
    assert_memory_growth_below(&broker, before, 32 * MIB);
    drop(peers);
    await_cleanup(&broker);
}

#[test]
fn a_frame_may_come_byte_by_byte() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut canary = Canary::connect(&broker);
    let mut peers: Vec<Peer> = (0..200).map(|_| Peer::without_handshake(&broker)).collect();
    for byte in connect() {
        for peer in &mut peers {
            peer.write(&[byte]);
        }
        canary.round_trip();
    }
    for peer in &mut peers {
        assert!(matches!(peer.receive(), Some(Cmd::Connected(_))));
    }
    drop(peers);
    await_cleanup(&broker);
}

/// On a slow link, a large message can take longer than the keepalive interval.
#[test]
fn slow_frame_does_not_trigger_keepalive_timeout() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["keepAliveIntervalSeconds=1"]);
    let mut peer = Peer::connected(&broker);
    let ping = frame(Cmd::Ping(CommandPing {}));
    // This test needs real time: the frame takes five keepalive intervals.
    for byte in ping.iter() {
        std::thread::sleep(std::time::Duration::from_millis(5000 / ping.len() as u64));
        peer.write(&[*byte]);
    }
    assert!(matches!(peer.receive(), Some(Cmd::Pong(_))));
}
