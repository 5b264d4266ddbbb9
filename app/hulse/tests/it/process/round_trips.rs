//! Producing and consuming through a real broker process, including restarts and kills.

use crate::support::{Broker, failure, hulse, run, text, wait_for_exit};
use std::io::Write;
use std::process::Stdio;

fn names(from: usize, to: usize) -> Vec<String> {
    (from..to).map(|number| format!("m{number}")).collect()
}

fn publish(broker: &Broker, topic: &str, from: usize, to: usize) {
    let messages = names(from, to);
    let messages: Vec<&str> = messages.iter().map(String::as_str).collect();
    broker.produce(topic, &messages);
}

#[test]
fn messages_are_consumed_in_order() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let output = broker.produce("t", &["hello", "", "wörld"]);
    assert!(
        output.starts_with("3 messages stored in persistent://public/default/t, the last at "),
        "{output}"
    );
    for kind in ["exclusive", "shared", "failover"] {
        assert_eq!(
            broker.consume("t", 3, &["-s", kind, "-t", kind]),
            ["hello", "", "wörld"],
            "{kind}"
        );
    }
}

#[test]
fn lines_of_stdin_are_messages_and_keys_travel_with_them() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["hulse.shards=3"]);
    let mut produce = hulse(&["produce", "t", "--key", "k", "--url", &broker.url]);
    let mut child = produce
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(b"one\r\ntwo\nthree")
        .unwrap();
    assert!(child.wait().unwrap().success());
    let lines = broker.consume("t", 3, &["-s", "s", "--long"]);
    let contents: Vec<&str> = lines
        .iter()
        .map(|line| line.split_once('\t').unwrap().1)
        .collect();
    assert_eq!(contents, ["one", "two", "three"]);
    assert!(lines[0].contains(" key=k\t"), "{lines:?}");
}

#[test]
fn messages_and_acks_survive_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    // Retain acknowledged messages so that a new subscription can check them.
    let retention = [
        "defaultRetentionTimeInMinutes=-1",
        "defaultRetentionSizeInMB=-1",
    ];
    let broker = Broker::start(folder.path(), &retention);
    publish(&broker, "t", 0, 20);
    assert_eq!(broker.consume("t", 12, &["-s", "s"]), names(0, 12));
    broker.kill();
    let broker = Broker::start(folder.path(), &retention);
    publish(&broker, "t", 20, 22);
    assert_eq!(broker.consume("t", 10, &["-s", "s"]), names(12, 22));
    assert_eq!(broker.consume("t", 22, &["-s", "new"]), names(0, 22));
}

#[test]
fn subscription_resumes_after_restart() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["hulse.shards=3"]);
    for topic in ["a", "b", "c", "d"] {
        publish(&broker, topic, 0, 6);
        assert_eq!(
            broker.consume(topic, 2, &["-s", "s", "-t", "shared"]),
            names(0, 2)
        );
    }
    assert_eq!(broker.signal("TERM").0, Some(0));
    // With a different shard count, topics may move between shards but keep their data.
    let broker = Broker::start(folder.path(), &["hulse.shards=2"]);
    for topic in ["a", "b", "c", "d"] {
        assert_eq!(
            broker.consume(topic, 4, &["-s", "s", "-t", "shared"]),
            names(2, 6)
        );
    }
}

#[test]
fn consume_survives_a_broker_restart() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    publish(&broker, "t", 0, 1);
    let url = broker.url.clone();
    let mut consume = hulse(&[
        "consume", "t", "-s", "s", "-n", "2", "-p", "earliest", "--url", &url,
    ]);
    let consumer = consume
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    while broker.metric("pulsar_subscription_back_log{") != Some(0.0) {
        std::thread::yield_now();
    }
    let port = broker.binary.rsplit(':').next().unwrap().to_owned();
    assert_eq!(broker.signal("TERM").0, Some(0));
    let broker = Broker::start(folder.path(), &[&format!("brokerServicePort={port}")]);
    publish(&broker, "t", 1, 2);
    let output = consumer.wait_with_output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "m0\nm1\n");
}

/// The consumer checks for partitions every minute and after each reconnect.
#[test]
fn a_consumer_finds_partitions_that_are_added() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "/admin/v2/persistent/public/default/wide/partitions";
    let call = |broker: &Broker, method, count| {
        let response = hulse_admin_compare::http::call(&broker.web, method, path, count).unwrap();
        assert_eq!(response.status, 204);
    };
    call(&broker, "PUT", "1");
    broker.produce("wide-partition-0", &["old"]);
    let url = broker.url.clone();
    let mut consume = hulse(&[
        "consume", "wide", "-s", "s", "-n", "2", "-p", "earliest", "--url", &url,
    ]);
    let consume = consume.stdout(Stdio::piped()).stderr(Stdio::null());
    let consumer = consume.spawn().unwrap();
    while broker.metric("pulsar_subscription_back_log{") != Some(0.0) {
        std::thread::yield_now();
    }
    call(&broker, "POST", "2");
    broker.produce("wide-partition-1", &["new"]);
    let port = broker.binary.rsplit(':').next().unwrap().to_owned();
    assert_eq!(broker.signal("TERM").0, Some(0));
    let _broker = Broker::start(folder.path(), &[&format!("brokerServicePort={port}")]);
    let output = wait_for_exit(consumer);
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "old\nnew\n");
}

#[test]
fn a_topic_with_partitions_is_written_and_read_as_one() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "/admin/v2/persistent/public/default/wide/partitions";
    let created = hulse_admin_compare::http::call(&broker.web, "PUT", path, "3").unwrap();
    assert_eq!(created.status, 204);
    broker.produce("wide", &["0", "1", "2", "3", "4", "5"]);
    let each = ["wide-partition-0", "wide-partition-1", "wide-partition-2"];
    for partition in each {
        assert_eq!(broker.consume(partition, 2, &["-s", "each"]).len(), 2);
    }
    let mut got = broker.consume("wide", 6, &["-s", "all"]);
    got.sort();
    assert_eq!(got, ["0", "1", "2", "3", "4", "5"]);

    let keyed = [
        "produce",
        "wide",
        "-k",
        "a",
        "-n",
        "4",
        "-m",
        "x",
        "--url",
        &broker.url,
    ];
    text(run(&mut hulse(&keyed)));
    // "a".hashCode() is 97.
    assert_eq!(broker.consume(each[97 % 3], 4, &["-s", "all"]), ["x"; 4]);
}

#[test]
fn broker_errors_are_printed() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["allowAutoTopicCreation=false"]);
    let mut produce = hulse(&["produce", "no-such-topic", "-m", "x", "--url", &broker.url]);
    let (code, output) = failure(run(&mut produce));
    assert_eq!(code, Some(3));
    assert!(output.contains("no-such-topic"), "{output}");
    let mut produce = hulse(&[
        "produce",
        "no-such-tenant/n/t",
        "-m",
        "x",
        "--url",
        &broker.url,
    ]);
    let (code, output) = failure(run(&mut produce));
    assert_eq!(code, Some(3));
    assert!(output.contains("no-such-tenant/n"), "{output}");
}

#[test]
fn why_explains_undelivered_messages() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    broker.consume("t", 1, &["-s", "s"]);
    broker.produce("t", &["two", "three"]);
    let url = format!("http://{}", broker.web);
    let why = |arguments: &[&str]| {
        let mut all = vec!["why", "t"];
        all.extend(arguments);
        all.extend(["--url", &url]);
        run(&mut hulse(&all))
    };
    let output = "subscription 's', message 1:1: no consumer is connected\n";
    assert_eq!(text(why(&[])), output);
    assert_eq!(text(why(&["s"])), output);
    assert!(text(why(&["s", "1:7"])).contains("there is no such message; the last one is 1:2"));
    broker.consume("t", 2, &["-s", "s"]);
    assert_eq!(
        text(why(&["s"])),
        "subscription 's': everything is acknowledged\n"
    );
    let (code, error) = failure(why(&["other"]));
    assert_eq!(code, Some(3));
    assert!(error.contains("Subscription other not found"), "{error}");
    let (_, error) = failure(why(&["s", "x"]));
    assert!(error.contains("'x' is not a message id"), "{error}");
}

#[test]
fn a_seek_to_a_negative_time_goes_to_the_first_message() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["a", "b"]);
    let mut peer = crate::peer::Peer::connected(&broker);
    peer.expect(
        r#"SUBSCRIBE topic="t" subscription="s" subType=Shared consumer_id=1 request_id=1"#,
        "SUCCESS",
    );
    let time = (-60_i64).cast_unsigned();
    peer.expect(
        &format!("SEEK consumer_id=1 request_id=2 message_publish_time={time}"),
        "CLOSE_CONSUMER",
    );
    assert!(peer.receive_text().starts_with("SUCCESS"));
    assert_eq!(broker.consume("t", 2, &["-s", "s"]), ["a", "b"]);
}
