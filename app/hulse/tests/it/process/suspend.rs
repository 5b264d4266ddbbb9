//! A suspended broker process, as after laptop sleep or VM migration.

use crate::peer::Peer;
use crate::support::{Broker, hulse, text};
use std::process::{Command, Stdio};
use std::time::Duration;

fn signal(broker: &Broker, name: &str) {
    let pid = broker.pid().to_string();
    let sent = Command::new("kill").args([name, &pid]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn suspended_broker_resumes() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let consumer = |more: &[&str]| {
        hulse(&["consume", "-p", "earliest", "--url", &broker.url])
            .args(more)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let connected = consumer(&["asleep", "-s", "connected", "-n", "2"]);
    broker.produce("asleep", &["before"]);
    signal(&broker, "-STOP");
    // The requests wait in the socket buffer until the broker resumes.
    let waiting = consumer(&["asleep", "-s", "s", "-n", "1"]);
    signal(&broker, "-CONT");
    assert_eq!(text(waiting.wait_with_output().unwrap()), "before\n");
    broker.produce("asleep", &["after"]);
    assert_eq!(broker.consume("asleep", 1, &["-s", "s"]), ["after"]);
    let output = connected.wait_with_output().unwrap();
    assert_eq!(
        text(output),
        "before\nafter\n",
        "the consumer that stayed connected"
    );
}

#[test]
fn suspension_does_not_time_out_clients() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["keepAliveIntervalSeconds=2"]);
    let mut peer = Peer::connected(&broker);
    signal(&broker, "-STOP");
    // This sleep is the suspension itself. It exceeds the keepalive timeout.
    std::thread::sleep(Duration::from_secs(5));
    signal(&broker, "-CONT");
    for _ in 0..2 {
        peer.send_text("PING");
        assert_eq!(peer.receive_text(), "PONG");
    }
}
