//! `hulse consume` with a closed or slow stdout, and with unprintable messages.

use crate::peer::Peer;
use crate::support::{Broker, failure, run, wait_for_exit};
use bytes::Bytes;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{
    CommandSend, CompressionType, EncryptionKeys, MessageMetadata, SingleMessageMetadata,
};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};

const BACKLOG: &str = "pulsar_subscription_back_log{";

/// Publishes `count` messages of 1 kB.
fn publish(broker: &Broker, count: usize) -> Vec<String> {
    let messages: Vec<String> = (0..count).map(|number| format!("{number:01000}")).collect();
    let texts: Vec<&str> = messages.iter().map(String::as_str).collect();
    broker.produce("t", &texts);
    messages
}

/// Publishes an entry with metadata that `hulse produce` cannot create.
fn publish_entry(broker: &Broker, metadata: MessageMetadata, payload: &[u8]) {
    let mut peer = Peer::connected(broker);
    peer.send_text(r#"PRODUCER topic="t" producer_id=1 request_id=1"#);
    assert!(peer.receive_text().starts_with("PRODUCER_SUCCESS"));
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..metadata
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        num_messages: metadata.num_messages_in_batch,
        ..CommandSend::default()
    };
    peer.publish(send, &encode_entry(&metadata, payload));
    assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
}

/// Returns the process and its stdout.
fn spawn_consumer(command: &mut Command) -> (Child, BufReader<ChildStdout>) {
    let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let out = BufReader::new(child.stdout.take().unwrap());
    (child, out)
}

#[test]
fn messages_printed_before_an_error_are_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    publish(&broker, 200);
    let encrypted = MessageMetadata {
        encryption_keys: vec![EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some(Bytes::from_static(b"v")),
            ..EncryptionKeys::default()
        }],
        ..MessageMetadata::default()
    };
    publish_entry(&broker, encrypted, b"secret");
    let output = run(&mut broker.consumer());
    assert_eq!(output.stdout.len(), 200 * 1001);
    let (code, output) = failure(output);
    assert_eq!(code, Some(1));
    assert!(
        output.contains("was left unacknowledged: the message is encrypted"),
        "{output}"
    );
    assert_eq!(broker.metric(BACKLOG), Some(1.0));
}

/// Encodes an LZ4 block that contains only literals.
fn lz4(plain: &[u8]) -> Vec<u8> {
    let beyond = plain.len() - 15;
    let mut block = vec![0xf0];
    block.resize(1 + beyond / 255, 255);
    block.push((beyond % 255) as u8);
    block.extend_from_slice(plain);
    block
}

#[test]
fn message_limit_applies_within_a_compressed_batch() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut batch = BatchBuilder::new();
    for text in ["one", "two", "three", "four", "five"] {
        batch.push(SingleMessageMetadata::default(), text.as_bytes());
    }
    let metadata = MessageMetadata {
        num_messages_in_batch: Some(5),
        compression: Some(CompressionType::Lz4 as i32),
        uncompressed_size: Some(batch.size_bytes() as u32),
        ..MessageMetadata::default()
    };
    publish_entry(&broker, metadata, &lz4(&batch.finish()));
    assert_eq!(broker.consume("t", 2, &["-s", "s"]), ["one", "two"]);
    assert_eq!(broker.consume("t", 1, &["-s", "s"]), ["three"]);
    assert_eq!(broker.consume("t", 2, &["-s", "s"]), ["four", "five"]);
    assert_eq!(broker.metric(BACKLOG), Some(0.0));
}

#[test]
fn consume_exits_when_stdout_closes() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    publish(&broker, 1);
    let (consumer, mut out) = spawn_consumer(&mut broker.consumer());
    out.read_line(&mut String::new()).unwrap();
    drop(out);
    // The process must exit without a further message.
    assert!(wait_for_exit(consumer).status.success());
    assert_eq!(broker.metric(BACKLOG), Some(0.0));
}

#[test]
fn a_slow_reader_gets_every_message_once() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["keepAliveIntervalSeconds=1"]);
    let messages = publish(&broker, 300);
    let (consumer, mut out) = spawn_consumer(broker.consumer().args(["-n", "300"]));
    let mut output = String::new();
    out.read_line(&mut output).unwrap();
    // Each idle connection is closed after a second, so this outlasts the consumer's two-second
    // keepalive timeout.
    for _ in 0..4 {
        assert_eq!(Peer::without_handshake(&broker).receive_text(), "closed");
    }
    out.read_to_string(&mut output).unwrap();
    assert!(wait_for_exit(consumer).status.success());
    let output: Vec<&str> = output.lines().collect();
    assert!(output == messages, "{} lines", output.len());
    assert_eq!(broker.metric(BACKLOG), Some(0.0));
}
