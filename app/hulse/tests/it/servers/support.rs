//! Runs the binary's commands and servers.

use hulse_test_servers::{Broker, Metadata, Server, free_port};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub const HULSE: &str = env!("CARGO_BIN_EXE_hulse");

/// Returns the output, or the errors of a command that fails.
pub fn hulse(arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(HULSE);
    let output = command.args(arguments).env_clear().output().unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

pub fn initialize(url: &str, cluster: &str, more: &[&str]) -> Result<String, String> {
    let command = ["initialize-cluster-metadata", "-uw", "http://127.0.0.1:1"];
    hulse(&[&command[..], &["-c", cluster, "-md", url], more].concat())
}

pub fn status(arguments: &[&str]) -> Value {
    let output = hulse(&[&["cluster", "status", "--json"], arguments].concat());
    serde_json::from_str(&output.unwrap()).unwrap()
}

pub fn spawn_bookie(metadata: &Metadata, settings: &[&str]) -> Server {
    let bookie = metadata.spawn_hulse_bookie(Path::new(HULSE), free_port().unwrap(), settings);
    bookie.unwrap()
}

/// Its ledgers have one copy, unless the settings say otherwise.
pub fn spawn_broker(metadata: &Metadata, settings: &[&str]) -> Broker {
    let quorum = [
        "managedLedgerDefaultEnsembleSize=1",
        "managedLedgerDefaultWriteQuorum=1",
        "managedLedgerDefaultAckQuorum=1",
    ];
    let broker = metadata.spawn_hulse_broker(Path::new(HULSE), &[&quorum, settings].concat());
    broker.unwrap()
}

pub fn wait_until_ready<const N: usize>(servers: [&mut Server; N]) {
    for server in servers {
        server.wait_for_output("hulse is ready").unwrap();
    }
}

/// Returns the status and the body. `server` is `HOST:PORT` or an HTTP URL.
pub fn http(server: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let address = server.trim_start_matches("http://");
    let response = hulse_admin_compare::http::call(address, method, path, body).unwrap();
    (response.status, response.body)
}

pub fn wait_until_healthy(server: &str) {
    eventually(|| http(server, "GET", "/admin/v2/brokers/health", "").0 == 200);
}

pub fn produce(broker: &Broker, topic: &str, message: &str) {
    hulse(&["produce", topic, "-m", message, "--url", &broker.url]).unwrap();
}

/// The first message of a topic.
pub fn consume(broker: &Broker, topic: &str) -> String {
    let options = ["-s", "s", "-p", "earliest", "-n", "1", "--url", &broker.url];
    let output = hulse(&[&["consume", topic], &options[..]].concat());
    output.unwrap().trim_end().to_owned()
}

pub fn assert_delivers(broker: &Broker, topic: &str) {
    produce(broker, topic, "hello");
    assert_eq!(consume(broker, topic), "hello");
}

#[track_caller]
pub fn eventually(holds: impl FnMut() -> bool) {
    hulse_test_servers::wait_until(Duration::from_secs(60), holds).unwrap();
}
