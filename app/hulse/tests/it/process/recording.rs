//! `hulse record` between the CLI clients and a broker.

use crate::support::{Broker, failure, hulse, run};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Starts a recorder on a free port and returns its URL.
pub fn record(broker: &Broker, file: &Path) -> (Child, String) {
    record_with(&["--to", &broker.url], file)
}

pub fn record_with(options: &[&str], file: &Path) -> (Child, String) {
    let mut command = hulse(&["record", "--listen", "127.0.0.1:0"]);
    let mut child = command
        .args(options)
        .arg("--file")
        .arg(file)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = String::new();
    let mut err = BufReader::new(child.stderr.take().unwrap());
    err.read_line(&mut output).unwrap();
    let url = output
        .split_whitespace()
        .find(|word| word.starts_with("pulsar://"));
    let url = url
        .unwrap_or_else(|| panic!("no url of a recorder: {output:?}"))
        .to_owned();
    // Drain stderr so that the recorder can keep writing to it.
    std::thread::spawn(move || std::io::copy(&mut err, &mut std::io::sink()));
    (child, url)
}

pub fn stop(mut recorder: Child) {
    let pid = recorder.id().to_string();
    let sent = Command::new("kill").args(["-INT", &pid]).status().unwrap();
    assert!(sent.success());
    assert!(recorder.wait().unwrap().success());
}

#[test]
fn both_directions_are_recorded_and_forwarded() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    let file = folder.path().join("said.txt");
    let (recorder, url) = record(&broker, &file);
    run(&mut hulse(&["produce", "t", "-m", "hello", "--url", &url]));
    let consume = [
        "consume", "t", "-s", "s", "-n", "1", "-p", "earliest", "--url", &url,
    ];
    assert_eq!(run(&mut hulse(&consume)).stdout, b"hello\n");
    stop(recorder);
    let text = std::fs::read_to_string(&file).unwrap();
    let mut from = 0;
    for step in [
        "1 opened",
        "1 C CONNECT",
        "1 B CONNECTED",
        "1 C SEND producer_id=1",
        "1 B SEND_RECEIPT",
        "1 closed by client",
        "2 opened",
        "2 C SUBSCRIBE topic=\"persistent://public/default/t\"",
        "2 B MESSAGE consumer_id=1",
        "2 C ACK consumer_id=1",
    ] {
        let found = text[from..].find(step);
        from += found.unwrap_or_else(|| panic!("{step} is missing from\n{text}"));
    }
    let line: hulse_transcript::Line = text.lines().next().unwrap().parse().unwrap();
    assert_eq!(line.event, hulse_transcript::LineEvent::Opened);
}

#[test]
fn a_recording_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("said.txt");
    std::fs::write(&file, "precious").unwrap();
    let mut command = hulse(&["record", "--listen", "127.0.0.1:0", "--file"]);
    let (code, output) = failure(run(command.arg(&file)));
    assert_eq!(code, Some(1));
    assert!(output.contains("already exists"), "{output}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "precious");
}

#[test]
fn a_recorder_that_cannot_work_says_why() {
    let run_failing = |arguments: &[&str]| failure(run(&mut hulse(arguments)));
    let (code, text) = run_failing(&["record", "--to", "localhost"]);
    assert_eq!(code, Some(2));
    assert!(text.contains("expected pulsar://host:port"), "{text}");
    let (code, text) = run_failing(&["record", "--tls-allow-insecure"]);
    assert_eq!(code, Some(2));
    assert!(text.contains("need a pulsar+ssl://"), "{text}");
    let (code, text) = run_failing(&["record", "--listen", "203.0.113.1:1"]);
    assert_eq!(code, Some(1));
    assert!(text.contains("cannot listen on 203.0.113.1:1"), "{text}");
}

#[test]
fn the_question_of_a_command_for_its_broker_is_not_recorded() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"), &[]);
    let file = folder.path().join("said.txt");
    let (recorder, url) = record(&broker, &file);
    assert!(
        run(&mut hulse(&["topics", "list", "--url", &url]))
            .status
            .success()
    );
    stop(recorder);
    assert!(run(hulse(&["lens", "explain"]).arg(&file)).status.success());
}
