//! Exit and cleanup of CLI commands on Ctrl-C.

use crate::support::{Broker, hulse, send_signal, wait_for_exit, wait_with_timeout};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::time::Duration;

/// Reads a child's stdout up to a line that starts with `prefix`.
fn wait_for(child: &mut Child, prefix: &str) {
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let found = lines.any(|line| line.unwrap().starts_with(prefix));
    assert!(found, "no line started with {prefix:?}");
    std::thread::spawn(move || lines.count());
}

#[test]
fn interrupted_bench_cleans_up() {
    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        let mut command = hulse(&[
            "bench",
            "--only",
            "latency",
            "--seconds",
            "600",
            "--dir",
            path,
        ]);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut bench = command.spawn().unwrap();
        wait_for(&mut bench, "one message at a time");
        send_signal(signal, bench.id());
        assert_eq!(wait_for_exit(bench).status.code(), Some(code));
        assert_eq!(std::fs::read_dir(path).unwrap().count(), 0);
        let processes = std::fs::read_dir("/proc").unwrap();
        let commands = processes.filter_map(|one| {
            let command = std::fs::read(one.ok()?.path().join("cmdline")).ok()?;
            Some(String::from_utf8_lossy(&command).into_owned())
        });
        let left: Vec<String> = commands.filter(|command| command.contains(path)).collect();
        assert!(left.is_empty(), "{left:?}");
    }
}

#[test]
fn consume_exits_on_interrupt_when_the_broker_hangs() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    let mut command = broker.consumer();
    let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut consumer = command.spawn().unwrap();
    wait_for(&mut consumer, "one");
    send_signal("STOP", broker.pid());
    send_signal("INT", consumer.id());
    // Stay below 30 seconds, after which the client would time out anyway.
    let end = wait_with_timeout(Duration::from_secs(25), consumer);
    assert_eq!(end.status.code(), Some(0));
}

#[test]
fn interrupted_produce_reports_what_was_stored() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["first"]);
    let mut command = hulse(&["produce", "t", "--url", &broker.url]);
    let command = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut producer = command.spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"second\n").unwrap();
    let mut consumer = broker.consumer().stdout(Stdio::piped()).spawn().unwrap();
    wait_for(&mut consumer, "second");
    send_signal("INT", consumer.id());
    wait_for_exit(consumer);
    send_signal("TERM", producer.id());
    let end = wait_for_exit(producer);
    let error = String::from_utf8(end.stderr).unwrap();
    // The receipt may still be on its way.
    let counts = [
        "1 messages were stored, and the outcome of 0",
        "0 messages were stored, and the outcome of 1",
    ];
    assert!(counts.iter().any(|it| error.contains(it)), "{error}");
    assert_eq!(end.status.code(), Some(143));
}
