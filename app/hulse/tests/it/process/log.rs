//! Logging to stderr, including a blocked stderr.

use crate::support::{Broker, failure, hulse, run, standalone};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

#[test]
fn blocked_stderr_does_not_block_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = standalone(folder.path(), &[]);
    let command = command.env("RUST_LOG", "debug").stderr(Stdio::piped());
    let mut broker = Broker::spawn(command);
    let mut unread = broker.stderr();
    // Each connection logs a line or two; a pipe holds 64 KiB.
    for _ in 0..1500 {
        let mut socket = TcpStream::connect(&broker.binary).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        socket.write_all(&[0xff; 8]).unwrap();
        match socket.read_to_end(&mut Vec::new()) {
            Err(error) if error.kind() != ErrorKind::ConnectionReset => panic!("{error}"),
            _ => {}
        }
    }
    broker.produce("t", &["still here"]);
    let (code, output) = broker.signal("TERM");
    assert_eq!((code, output.as_str()), (Some(0), "hulse has stopped\n"));
    let mut text = Vec::new();
    unread.read_to_end(&mut text).unwrap();
    assert!(text.len() > 60_000, "the pipe was not full: {}", text.len());
}

#[test]
fn empty_rust_log_uses_the_default_level() {
    let mut command = hulse(&["config", "--changed", "--set", "lazyCursorRecovery=true"]);
    let output = run(command.env("RUST_LOG", ""));
    let output = String::from_utf8(output.stderr).unwrap();
    assert!(output.contains("not supported in this version"), "{output}");
}

#[test]
fn fatal_errors_are_printed_at_any_level() {
    let mut command = hulse(&["standalone", "-c", "no-such-file.conf"]);
    let (_, output) = failure(run(command.env("RUST_LOG", "off")));
    assert!(output.contains("no-such-file.conf"), "{output}");
}

#[test]
fn memory_budget_is_logged_at_startup() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = standalone(folder.path(), &[]);
    let mut broker = Broker::spawn(command.stderr(Stdio::piped()));
    let mut output = broker.stderr();
    broker.signal("TERM");
    let mut text = String::new();
    output.read_to_string(&mut text).unwrap();
    let line = text
        .lines()
        .find(|line| line.contains("queues and caches may take"))
        .unwrap_or_else(|| panic!("{text}"));
    let sum = text_between(line, "may take ", " MB");
    let listed = String::from_utf8(run(&mut hulse(&["config"])).stdout).unwrap();
    assert!(
        listed.contains(&format!("{sum} MB")),
        "{sum} of {line}, but\n{listed}"
    );
}

fn text_between<'a>(line: &'a str, before: &str, after: &str) -> &'a str {
    let rest = line.split_once(before).unwrap().1;
    rest.split_once(after).unwrap().0
}

/// The stderr of `hulse config` with a setting that causes a warning.
fn warning_with(arguments: &[&str], environment: &[(&str, &str)]) -> String {
    let mut command = hulse(&["config", "--set", "lazyCursorRecovery=true"]);
    let output = run(command.args(arguments).envs(environment.iter().copied()));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn log_level_option_overrides_the_environment() {
    assert_eq!(warning_with(&["--log-level", "ERROR"], &[]), "");
    assert_eq!(warning_with(&[], &[("PULSAR_LOG_LEVEL", "error")]), "");
    assert_ne!(warning_with(&[], &[("PULSAR_LOG_LEVEL", "all")]), "");
    assert_ne!(
        warning_with(&["--log-level", "warn"], &[("RUST_LOG", "off")]),
        ""
    );
    let (code, output) = failure(run(&mut hulse(&["config", "--log-level", "loud"])));
    assert_eq!(code, Some(2));
    assert!(output.contains("warn, info, debug"), "{output}");
}

#[test]
fn json_format_covers_log_events_and_fatal_errors() {
    let warning = warning_with(&["--log-format", "json"], &[]);
    let mut command = hulse(&["--log-format", "json", "standalone", "-c", "no-such.conf"]);
    let (_, error) = failure(run(&mut command));
    for (line, level, part) in [
        (warning, "WARN", "lazyCursor"),
        (error, "ERROR", "no-such.conf"),
    ] {
        let event: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(event["level"], level);
        assert!(event["message"].as_str().unwrap().contains(part), "{line}");
        assert!(
            event["timestamp"].as_str().unwrap().ends_with('Z'),
            "{line}"
        );
    }
}

#[test]
fn topic_loads_deletions_and_refusals_are_logged() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = standalone(folder.path(), &[]);
    let mut broker = Broker::spawn(command.stderr(Stdio::piped()));
    let mut output = broker.stderr();
    broker.produce("t", &["one"]);
    let topic = "/admin/v2/persistent/public/default/t";
    let call = |method, path: &str| hulse_admin_compare::http::call(&broker.web, method, path, "");
    call("POST", &format!("{topic}/terminate")).unwrap();
    failure(run(&mut hulse(&[
        "produce",
        "t",
        "-m",
        "two",
        "--url",
        &broker.url,
    ])));
    call("DELETE", topic).unwrap();
    broker.signal("TERM");
    let mut text = String::new();
    output.read_to_string(&mut text).unwrap();
    for expected in [
        "loaded topic persistent://public/default/t",
        "refused a request from 127.0.0.1:",
        "with TopicTerminatedError: ",
        "deleted topic persistent://public/default/t",
    ] {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
    assert!(!text.contains("without authentication"), "{text}");
}
