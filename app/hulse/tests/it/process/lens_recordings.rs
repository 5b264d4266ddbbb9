//! `hulse lens explain`, `replay` and `sql --file` on recordings.

use crate::process::recording::{record, record_with, stop};
use crate::support::{Broker, failure, hulse, run, text};
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_lens::analysis::{Analyzer, FindingKind};
use hulse_lens::recording::Recording;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Output;

fn recorded(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../conversations/recorded")
        .join(name)
}

fn lens(command: &str, file: &Path, options: &[&str]) -> Output {
    run(hulse(&["lens", command]).arg(file).args(options))
}

/// The output of a command that has found something.
fn findings(output: Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn real_clients_get_no_false_findings() {
    let mut count = 0;
    for file in std::fs::read_dir(recorded("")).unwrap() {
        let path = file.unwrap().path();
        if path.ends_with("README.md") {
            continue;
        }
        let mut analyzer = Analyzer::default();
        for line in Recording::open(&path).unwrap().map(Result::unwrap) {
            analyzer.observe(line.number, &line.line);
        }
        analyzer.finish();
        let mut found = analyzer.take_findings();
        // Clients exit, and brokers are killed, with requests in flight.
        found.retain(|finding| finding.kind != FindingKind::UnansweredRequest);
        // This client sends an ACK after it has closed the consumer.
        if path.ends_with("java-4.0-seek_chunks.txt") {
            assert_eq!(found.remove(0).kind, FindingKind::UnknownAck);
        }
        assert_eq!(found, [], "{}", path.display());
        count += 1;
    }
    assert!(count > 100);
}

#[test]
fn a_damaged_recording_is_explained_with_its_frames() {
    let folder = tempfile::tempdir().unwrap();
    let original = recorded("java-4.0-batches_and_partial_acks.txt");
    assert!(text(lens("explain", &original, &[])).ends_with("no problems\n"));
    let damaged = std::fs::read_to_string(&original).unwrap();
    let damaged =
        damaged
            .replacen("0e01ebae", "0e01ebaf", 1)
            .replacen("B PRODUCER_SUCCESS", "B PONG\n# ", 1);
    let file = folder.path().join("damaged.txt");
    std::fs::write(&file, &damaged).unwrap();
    let report = findings(lens("explain", &file, &[]));
    assert!(report.contains(": C SEND producer_id=0"), "{report}");
    let report: Value =
        serde_json::from_str(&findings(lens("explain", &file, &["--json"]))).unwrap();
    let lines: Vec<&str> = damaged.lines().collect();
    let shown = |kind: &str| {
        let all = report["findings"].as_array().unwrap();
        let frame = &all.iter().find(|it| it["kind"] == kind).unwrap()["frames"][0];
        let line = lines[usize::try_from(frame["line"].as_u64().unwrap()).unwrap() - 1];
        assert!(
            line.contains(frame["text"].as_str().unwrap()),
            "{frame}: {line}"
        );
        line
    };
    assert!(shown("bad-checksum").contains("0e01ebaf"));
    assert!(shown("unanswered-request").contains("C PRODUCER "));
    let query = "SELECT command FROM frames WHERE NOT checksum_valid";
    let rows = text(run(
        hulse(&["lens", "sql", "--json", query, "--file"]).arg(&file)
    ));
    assert_eq!(
        serde_json::from_str::<Value>(&rows).unwrap(),
        json!([{"command": "SEND"}])
    );

    std::fs::write(&file, "").unwrap();
    assert!(text(lens("explain", &file, &[])).starts_with("incomplete: "));
    std::fs::write(&file, "0 1 opened\n1 1 C NONSENSE\n").unwrap();
    let (code, error) = failure(lens("explain", &file, &[]));
    assert!(
        code == Some(2) && error.contains("damaged.txt: line 2: unknown command"),
        "{error}"
    );
}

#[test]
fn a_replay_translates_ids_and_shows_what_differs() {
    let folder = tempfile::tempdir().unwrap();
    let first = Broker::start(&folder.path().join("first"), &[]);
    let file = folder.path().join("recording.txt");
    let (recorder, url) = record(&first, &file);
    text(run(&mut hulse(&[
        "produce", "t", "-m", "hello", "--url", &url,
    ])));
    text(run(&mut hulse(&[
        "consume", "t", "-s", "s", "-n", "1", "-p", "earliest", "--url", &url,
    ])));
    stop(recorder);

    // Another topic takes the recorded ledger id.
    let second = Broker::start(&folder.path().join("second"), &[]);
    second.produce("other", &["m"]);
    let report = text(lens(
        "replay",
        &file,
        &["--to", &second.url, "--timeout", "50"],
    ));
    assert!(report.ends_with("0 skipped: no differences\n"), "{report}");
    // The acknowledgement reached the right entry, so only a new message is left.
    second.produce("t", &["next"]);
    assert_eq!(second.consume("t", 1, &["-s", "s"]), ["next"]);

    let third = Broker::start(&folder.path().join("third"), &["maxMessageSize=2000"]);
    third.produce("t", &["earlier"]);
    // With a permit for both messages, the replay need not wait for its timeout.
    let recording = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, recording.replace("Permits=1\n", "Permits=2\n")).unwrap();
    let report = findings(lens(
        "replay",
        &file,
        &["--to", &third.url, "--timeout", "50"],
    ));
    for expected in [
        "CONNECTED differs in max_message_size",
        "MESSAGE is not in the recording",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    assert_eq!(third.consume("t", 1, &["-s", "s"]), ["earlier"]);
}

#[test]
fn a_replay_presents_its_own_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings();
    let settings = Vec::from_iter(settings.iter().map(String::as_str));
    let broker = Broker::start(&folder.path().join("data"), &settings);
    let (file, root) = (folder.path().join("recording.txt"), token(SUPERUSER));
    let (recorder, url) = record_with(&["--to", &broker.url], &file);
    text(run(&mut hulse(&[
        "produce", "t", "-m", "m", "--url", &url, "--token", &root,
    ])));
    stop(recorder);
    text(lens(
        "replay",
        &file,
        &["--to", &broker.url, "--timeout", "50", "--token", &root],
    ));
    let report = findings(lens("replay", &file, &["--to", &broker.url]));
    assert!(
        report.contains("ERROR arrived instead of CONNECTED"),
        "{report}"
    );
}
