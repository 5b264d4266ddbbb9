//! Input and error reporting of `hulse produce`.

use crate::support::{Broker, failure, hulse, text, wait_for_exit};
use std::io::Write;
use std::process::{Child, Stdio};

/// The broker's default `maxMessageSize`.
const MESSAGE_SIZE_MAX: usize = 5 * 1024 * 1024;

fn spawn_producer(broker: &Broker) -> Child {
    let mut command = hulse(&["produce", "t", "--url", &broker.url]);
    let command = command.stdin(Stdio::piped()).stdout(Stdio::null());
    command.stderr(Stdio::piped()).spawn().unwrap()
}

#[test]
fn everything_that_was_stored_before_a_failure_is_counted() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut producer = spawn_producer(&broker);
    let mut lines = "small\n".repeat(100);
    // The payload fits, but not together with its metadata.
    lines.push_str(&"x".repeat(MESSAGE_SIZE_MAX));
    lines.push_str("\nafter\n");
    let mut stdin = producer.stdin.take().unwrap();
    // The process may exit before reading everything.
    let _ = stdin.write_all(lines.as_bytes());
    // The process must exit although stdin is still open.
    let (code, output) = failure(wait_for_exit(producer));
    drop(stdin);
    assert_eq!(code, Some(1));
    assert!(
        output.contains("100 messages were stored, then one failed: "),
        "{output}"
    );
    assert_eq!(broker.consume("t", 100, &["-s", "s"]).len(), 100);
    assert_eq!(broker.metric("pulsar_subscription_back_log{"), Some(0.0));
}

#[test]
fn oversized_line_is_rejected_before_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut producer = spawn_producer(&broker);
    let mut stdin = producer.stdin.take().unwrap();
    stdin.write_all(b"small\n").unwrap();
    // The process may exit before reading everything.
    let _ = stdin.write_all(&vec![b'x'; MESSAGE_SIZE_MAX + 100_000]);
    let (code, output) = failure(wait_for_exit(producer));
    drop(stdin);
    assert_eq!(code, Some(1));
    assert!(output.contains("1 messages were stored"), "{output}");
    assert!(
        output.contains("line 2 is longer than 5242880 bytes"),
        "{output}"
    );
}

#[test]
fn each_line_of_stdin_is_sent_n_times() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let mut command = hulse(&["produce", "t", "-n", "2", "--url", &broker.url]);
    let mut producer = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    producer.stdin.take().unwrap().write_all(b"a\nb\n").unwrap();
    let output = text(wait_for_exit(producer));
    assert!(output.starts_with("4 messages stored"), "{output}");
    assert_eq!(broker.consume("t", 4, &["-s", "s"]), ["a", "a", "b", "b"]);
}
