//! `hulse lens proxy` between the CLI clients and a broker, and the command line of `check-client`.

use crate::support::{Broker, failure, hulse, run, send_signal, text};
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

#[test]
fn clients_recover_from_injected_faults() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(
        &folder.path().join("data"),
        &["brokerDeduplicationEnabled=true"],
    );
    let (rules, recording) = (folder.path().join("rules"), folder.path().join("recording"));
    let lines = [
        "refuse PRODUCER times=1",
        "cut SEND_RECEIPT times=1 topic=t",
        "delay SUBSCRIBE time=5ms times=1",
        "corrupt MESSAGE times=1",
    ];
    std::fs::write(&rules, lines.join("\n")).unwrap();
    let mut command = hulse(&[
        "lens",
        "proxy",
        "--listen",
        "127.0.0.1:0",
        "--to",
        &broker.url,
    ]);
    command
        .arg("--faults")
        .arg(&rules)
        .arg("--file")
        .arg(&recording);
    let mut proxy = command.stderr(Stdio::piped()).spawn().unwrap();
    let (mut log, mut output) = (BufReader::new(proxy.stderr.take().unwrap()), String::new());
    log.read_line(&mut output).unwrap();
    let url = output
        .split(' ')
        .find(|word| word.starts_with("pulsar://"))
        .unwrap()
        .to_owned();

    text(run(&mut hulse(&[
        "produce", "t", "-m", "damaged", "--url", &url,
    ])));
    broker.produce("t", &["intact"]);
    let consume = [
        "consume", "t", "-s", "s", "-n", "2", "-p", "earliest", "--url", &url,
    ];
    // The damaged message comes again, before or after the other.
    let consumed = text(run(&mut hulse(&consume)));
    let mut consumed = Vec::from_iter(consumed.lines());
    consumed.sort_unstable();
    assert_eq!(consumed, ["damaged", "intact"]);
    assert_eq!(
        broker.consume("t", 2, &["-s", "direct"]),
        ["damaged", "intact"]
    );

    send_signal("INT", proxy.id());
    log.read_to_string(&mut output).unwrap();
    assert!(proxy.wait().unwrap().success());
    for (number, line) in (1..).zip(lines) {
        let expected = format!("Line {number} ({line}): applied to 1 of");
        assert!(output.contains(&expected), "{output}");
    }
    let recorded = std::fs::read_to_string(&recording).unwrap();
    assert!(recorded.contains("B ERROR request_id="), "{recorded}");
    let explained = run(hulse(&["lens", "explain"]).arg(&recording)).stdout;
    let explained = String::from_utf8(explained).unwrap();
    assert!(explained.contains("bad-checksum"), "{explained}");
}

#[test]
fn a_bad_rule_file_is_reported_line_by_line() {
    let folder = tempfile::tempdir().unwrap();
    let rules = folder.path().join("rules");
    let start = || {
        failure(run(hulse(&[
            "lens",
            "proxy",
            "--listen",
            "127.0.0.1:0",
            "--faults",
        ])
        .arg(&rules)))
    };
    let (code, output) = start();
    assert!(
        code == Some(2) && output.contains("cannot read"),
        "{output}"
    );
    std::fs::write(&rules, "delay SEND\n\ncut SNED\n").unwrap();
    let (code, output) = start();
    assert_eq!(code, Some(2));
    assert!(
        output.contains("rules, line 1: delay needs a time"),
        "{output}"
    );
    assert!(
        output.contains("rules, line 3: unknown command"),
        "{output}"
    );
}

#[test]
fn check_client_explains_why_it_cannot_test() {
    for (arguments, expected) in [
        (
            &["--", "/nonexistent"][..],
            "/nonexistent: cannot start the program",
        ),
        (&["--", "sh", "-c", "exit 3"], "did not connect"),
        (
            &["--timeout", "1", "--", "sleep", "600"],
            "waited 1s for a SUBSCRIBE",
        ),
        (&["--only", "nope", "--", "true"], "no such scenario"),
        (
            &["--only", "cut", "--skip", "cut", "--", "true"],
            "leave no scenario",
        ),
        (&["--seed", "2", "--", "true"], "--fuzz"),
    ] {
        let (code, output) = failure(run(hulse(&["lens", "check-client"]).args(arguments)));
        assert!(code == Some(2) && output.contains(expected), "{output}");
    }
}

#[test]
fn the_manual_lists_every_scenario() {
    let manual = include_str!("../../../../../docs/use/testing-clients.md");
    for line in text(run(&mut hulse(&["lens", "check-client", "--list"]))).lines() {
        let (name, description) = line.split_once(' ').unwrap();
        let row = format!("| `{name}` | {} |", description.trim());
        assert!(manual.contains(&row), "{row}");
    }
}
