//! `hulse top`, and the commands that need a terminal or find the HTTP port themselves.

use crate::support::{Broker, failure, hulse, run, text};
use hulse_test_servers::{Process, wait_until};
use serde_json::Value;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Names the broker by its binary port, which is not the standard one.
fn command(broker: &Broker, line: &str) -> Command {
    let mut command = hulse(&Vec::from_iter(line.split(' ')));
    command.env("HULSE_URL", &broker.url);
    command
}

fn json(broker: &Broker, line: &str) -> Value {
    text(run(command(broker, line).arg("--json")))
        .parse()
        .unwrap()
}

/// Runs a command on a terminal of 50 columns and 12 rows, and returns what that has shown.
fn on_terminal(broker: &Broker, line: &str, input: &str) -> String {
    let line = format!(
        "stty cols 50 rows 12; {} {line}",
        env!("CARGO_BIN_EXE_hulse")
    );
    let mut script = Command::new("script");
    script
        .args(["-qc", &line, "/dev/null"])
        .env("HULSE_URL", &broker.url);
    let script = script
        .env_remove("COLUMNS")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = script.spawn().unwrap();
    let mut keyboard = child.stdin.take().unwrap();
    keyboard.write_all(input.as_bytes()).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

#[test]
fn rates_are_live_and_a_subscription_that_acknowledges_is_not_stalled() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for line in [
        "topics create t",
        "subscriptions create t idle",
        "subscriptions create t busy",
    ] {
        text(run(&mut command(&broker, line)));
    }
    let _clients = ["consume t -s busy", "produce t -m x -n 1000000000"]
        .map(|line| Process::spawn(command(&broker, line).stdout(Stdio::null())).unwrap());
    let is_shown = || {
        let overview = json(&broker, "top --stalled-after 2s --sort name");
        let (busy, stalled) = (&overview["subscriptions"]["rows"][0], &overview["stalled"]);
        let rates = [
            &overview["total"]["rateIn"],
            &busy["rateOut"],
            &busy["ackRate"],
        ];
        rates.iter().all(|it| it.as_f64() > Some(0.0))
            && stalled["count"] == 1
            && stalled["rows"][0]["name"] == "idle"
    };
    wait_until(Duration::from_secs(60), is_shown).unwrap();
    assert_eq!(
        json(&broker, "top --stalled-after 1h")["stalled"]["count"],
        0
    );
}

#[test]
fn an_unloaded_topic_keeps_its_lag_and_stays_unloaded() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for line in [
        "topics create t -p 2",
        "subscriptions create t s",
        "produce t -m x -n 5",
    ] {
        text(run(&mut command(&broker, line)));
    }
    let lag = json(&broker, "lag t");
    assert_eq!(lag["total"][0]["messages"], 5);
    assert_eq!(lag["total"][0]["stalled"], false);
    assert_eq!(lag["partitions"].as_array().unwrap().len(), 2);
    // The scan that follows the broker's start may load the topic once.
    let stays_unloaded = || {
        text(run(&mut command(&broker, "topics unload t")));
        let overview = json(&broker, "top --stalled-after 0s");
        assert_eq!(overview["stalled"]["rows"][0]["lag"], 5, "{overview}");
        json(&broker, "top")["brokers"][0]["loadedTopics"] == 0
    };
    wait_until(Duration::from_secs(30), stays_unloaded).unwrap();
    // After a load, the messages' age is unknown.
    json(&broker, "subscriptions list t");
    assert_eq!(
        json(&broker, "top --stalled-after 1h")["stalled"]["count"],
        0
    );
    assert_eq!(
        json(&broker, "top --stalled-after 0s")["stalled"]["count"],
        1
    );
}

#[test]
fn a_fresh_message_is_not_behind_and_q_ends_the_view() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for line in [
        "topics create t",
        "subscriptions create t s",
        "produce t -m x",
    ] {
        broker.run(line);
    }
    let shown = on_terminal(&broker, "top; stty -a", "q");
    assert!(
        shown.contains("\nok ") && shown.contains(" icanon") && shown.contains(" echo "),
        "{shown}"
    );
}

#[test]
fn a_token_in_the_wrong_place_is_not_printed() {
    for options in [
        [
            "--url",
            "http://127.0.0.1:1",
            "--token-file",
            "eyJhbGc.secret.x",
        ],
        ["--url", "http://127.0.0.1:1/?token=secret", "--token", "x"],
    ] {
        let (status, error) = failure(run(hulse(&["topics", "list"]).args(options)));
        assert!(status == Some(2) && !error.contains("secret"), "{error}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_terminal_gets_wrapped_help_and_a_question_before_a_deletion() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["x"]);
    let help = on_terminal(&broker, "--help | cat", "");
    assert!(help.lines().all(|it| it.trim_end().len() <= 50), "{help}");
    let refused = on_terminal(&broker, "topics delete t", "n\n");
    assert!(refused.contains("all its messages? [y/N]"), "{refused}");
    text(run(&mut command(&broker, "topics describe t")));
    on_terminal(&broker, "topics delete t", "y\n");
    assert_eq!(
        failure(run(&mut command(&broker, "topics describe t"))).0,
        Some(3)
    );
}

#[test]
fn a_subscription_that_is_stalled_in_one_partition_has_its_consumer() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for line in [
        "topics create t -p 2",
        "subscriptions create t s",
        "produce t-partition-1 -m x",
    ] {
        broker.run(line);
    }
    let mut peer = crate::peer::Peer::connected(&broker);
    let mut subscribe = |id: u32, partition: u32| {
        let topic = format!("topic=\"t-partition-{partition}\" subscription=\"s\"");
        let ids = format!("consumer_id={id} request_id={id}");
        peer.expect(
            &format!("SUBSCRIBE {topic} subType=Shared {ids}"),
            "SUCCESS",
        );
    };
    let overview = |query: &str| -> Value {
        let path = format!("/hulse/overview?stalledAfter=0{query}");
        let response = hulse_admin_compare::http::call(&broker.web, "GET", &path, "");
        response.unwrap().body.parse().unwrap()
    };
    subscribe(1, 0);
    subscribe(2, 1);
    assert_eq!(overview("")["stalled"]["rows"][0]["consumers"], 1);
    // Another consumer has only the partition that is not stalled.
    subscribe(3, 0);
    let both = overview("&subscriptions=lag");
    assert_eq!(both["stalled"]["rows"][0]["consumers"], 2);
    assert_eq!(both["stalled"], both["subscriptions"]);
}
