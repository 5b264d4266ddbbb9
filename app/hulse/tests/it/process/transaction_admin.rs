//! Transactions as the command line shows them, and the life of the coordinators' topic.

use crate::peer::Peer;
use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::http::call;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const ENABLED: &str = "transactionCoordinatorEnabled=true";
const TOPIC: &str = "/admin/v2/persistent/public/default/t";
const COORDINATORS: &str =
    "/admin/v2/persistent/pulsar/system/transaction_coordinator_assign/partitions";

fn change(broker: &Broker, method: &str, path: &str, body: &str) {
    let response = call(&broker.web, method, path, body).unwrap();
    assert_eq!(response.status, 204, "{path}: {}", response.body);
}

/// Sends a message in a new transaction, and returns that one's sequence number.
fn send_in_transaction(broker: &Broker) -> u64 {
    let mut peer = Peer::connected(broker);
    peer.send_text("NEW_TXN request_id=1 tc_id=0 txn_ttl_millis=600000");
    let Some(Cmd::NewTxnResponse(begun)) = peer.receive() else {
        panic!("no transaction")
    };
    let id = begun.txnid_least_bits();
    let add =
        format!(r#"ADD_PARTITION_TO_TXN request_id=2 txnid_least_bits={id} partitions=["t"]"#);
    peer.expect(&add, "RESPONSE");
    peer.expect(
        r#"PRODUCER topic="t" producer_id=1 request_id=3"#,
        "SUCCESS",
    );
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..Default::default()
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        txnid_most_bits: Some(0),
        txnid_least_bits: Some(id),
        ..Default::default()
    };
    peer.publish(send, &encode_entry(&metadata, b"x"));
    assert!(matches!(peer.receive(), Some(Cmd::SendReceipt(_))));
    id
}

#[test]
fn commands_and_peeks_show_open_and_aborted_messages() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[ENABLED]);
    change(&broker, "PUT", &format!("{TOPIC}/subscription/s"), "");
    let [aborted, open] = [(); 2].map(|()| send_in_transaction(&broker));
    broker.produce("t", &["plain"]);
    let url = format!("http://{}", broker.web);
    let output = |arguments: &[&str]| text(run(hulse(arguments).args(["--url", &url])));
    output(&["transactions", "abort", &format!("0:{aborted}"), "--yes"]);
    let listed = output(&["transactions", "list"]);
    assert!(listed.contains(&format!("(0,{open})  ")), "{listed}");
    let described = output(&["transactions", "describe", &format!("(0,{open})")]);
    assert!(described.contains("PRODUCED TO\nt\n"), "{described}");
    let (lag, why) = (output(&["lag", "t"]), output(&["why", "t", "s"]));
    assert!(
        lag.contains(&format!(":1 by transaction (0,{open}), open for ")),
        "{lag}"
    );
    assert!(
        why.contains(&format!("transaction (0,{open}) holds back")),
        "{why}"
    );
    let rows = output(&[
        "lens",
        "sql",
        "--json",
        "SELECT txn_id, txn_state FROM messages",
    ]);
    let expected = json!([
        {"txn_id": format!("(0,{aborted})"), "txn_state": "aborted"},
        {"txn_id": format!("(0,{open})"), "txn_state": "open"},
        {"txn_id": null, "txn_state": "held-back"},
    ]);
    assert_eq!(serde_json::from_str::<Value>(&rows).unwrap(), expected);
    for (n, expected) in [
        (1, "uncommitted: false, aborted: true"),
        (2, "uncommitted: true, aborted: false"),
        (3, "uncommitted: true"),
    ] {
        let (mut socket, mut response) = (TcpStream::connect(&broker.web).unwrap(), Vec::new());
        let path = format!("{TOPIC}/examinemessage?initialPosition=earliest&messagePosition={n}");
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_end(&mut response).unwrap();
        let response = String::from_utf8_lossy(&response);
        let headers = response
            .lines()
            .filter_map(|line| line.strip_prefix("X-Pulsar-txn-"));
        assert_eq!(Vec::from_iter(headers).join(", "), expected);
    }
}

#[test]
fn the_unused_topic_of_the_coordinators_is_not_inactive() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(
        folder.path(),
        &[
            ENABLED,
            "brokerDeleteInactiveTopicsEnabled=true",
            "brokerDeleteInactivePartitionedTopicMetadataEnabled=true",
            "brokerDeleteInactiveTopicsFrequencySeconds=1",
            "brokerDeleteInactiveTopicsMaxInactiveDurationSeconds=1",
        ],
    );
    // Topics are deleted in the order of their names.
    let last = "/admin/v2/persistent/pulsar/system/z";
    change(&broker, "PUT", &format!("{last}/partitions"), "1");
    change(&broker, "DELETE", &format!("{last}-partition-0"), "");
    let is_deleted = || broker.get(&format!("{last}/partitions")).0 == 404;
    hulse_test_servers::wait_until(Duration::from_secs(30), is_deleted).unwrap();
    assert!(broker.get(COORDINATORS).1.contains(r#""partitions":1"#));
    broker.kill();

    let broker = Broker::start(folder.path(), &[]);
    assert_eq!(broker.get("/admin/v3/transactions/coordinators").0, 503);
    change(&broker, "DELETE", COORDINATORS, "");
}

#[test]
fn an_unfinished_transaction_keeps_its_coordinator_and_can_be_aborted_while_transactions_are_off() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[ENABLED]);
    let id = send_in_transaction(&broker);
    broker.kill();
    let broker = Broker::start(folder.path(), &["forceDeleteNamespaceAllowed=true"]);
    for path in [COORDINATORS, "/admin/v2/namespaces/pulsar/system"] {
        let response = call(&broker.web, "DELETE", &format!("{path}?force=true"), "").unwrap();
        assert_eq!(response.status, 412, "{}", response.body);
        assert!(
            response.body.contains(&format!("(0,{id}) is unfinished")),
            "{}",
            response.body
        );
    }
    let url = format!("http://{}", broker.web);
    let output = |arguments: &[&str]| text(run(hulse(arguments).args(["--url", &url])));
    let name = format!("(0,{id})");
    assert!(output(&["transactions", "list"]).contains(&name));
    output(&["transactions", "abort", &name, "--yes"]);
    assert!(!output(&["transactions", "list"]).contains(&name));
    change(&broker, "DELETE", COORDINATORS, "");
    assert_eq!(
        broker.get("/admin/v3/transactions/slowTransactions/0").0,
        503
    );
}
