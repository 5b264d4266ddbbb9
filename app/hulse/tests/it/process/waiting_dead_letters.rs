//! Waiting dead letters in `hulse top`, `hulse lag` and the metrics.

use crate::client::support::{block_on, builder};
use crate::support::{Broker, run, text};
use hulse_admin_compare::authorization::{SUPERUSER, settings, token};
use hulse_client::SubscriptionType;
use hulse_test_servers::{Process, wait_until};
use serde_json::Value;
use std::process::Stdio;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Makes a message look like a client's dead letter from the subscription `s` of `t`.
const ORIGIN: &str = "-p REAL_TOPIC=t -p REAL_SUBSCRIPTION=s";

fn json(broker: &Broker, line: &str) -> Value {
    broker.run(&format!("{line} --json")).parse().unwrap()
}

/// The first overview with so many dead letters.
fn overview_with(broker: &Broker, count: u64) -> Value {
    let mut overview = Value::Null;
    let has_count = || {
        overview = json(broker, "top --sort name");
        overview["total"]["deadLetters"] == count
    };
    wait_until(TIMEOUT, has_count).unwrap();
    overview
}

/// The subscription `s` of `t`, which has three partitions, rejects six messages. `other` acknowledges them.
fn fail_six_messages(broker: &Broker) {
    broker.run("topics create t -p 3");
    broker.run("subscriptions create t other");
    broker.run("subscriptions create t s");
    broker.run("subscriptions update t s --property hulse.dead-letter.max-deliveries=1");
    for partition in 0..3 {
        broker.produce(&format!("t-partition-{partition}"), &["a", "b"]);
    }
    broker.consume("t", 6, &["-s", "other"]);
    block_on(async {
        let client = builder(&broker.url).connect().await.unwrap();
        let options = client.consumer("s").topic("t");
        let options = options.subscription_type(SubscriptionType::Shared);
        let options = options.nack_backoff(Duration::ZERO, Duration::ZERO);
        let consumer = options.subscribe().await.unwrap();
        for _ in 0..6 {
            consumer.nack(&consumer.receive().await.unwrap());
        }
        let is_done = || json(broker, "lag t s")["total"][0]["messages"] == 0;
        wait_until(TIMEOUT, is_done).unwrap();
    });
}

#[test]
fn they_are_shown_once_until_they_are_returned() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    fail_six_messages(&broker);

    let overview = overview_with(&broker, 6);
    let subscriptions = &overview["subscriptions"]["rows"];
    assert_eq!(subscriptions[0]["deadLetters"], 0, "{overview}");
    for row in [&subscriptions[1], &overview["topics"]["rows"][0]] {
        assert_eq!(row["deadLetters"], 6, "{overview}");
        assert!(row["oldestDeadLetterAgeMillis"].is_u64(), "{overview}");
    }
    let first_page = broker.run("top --sort name --limit 1");
    assert!(
        first_page.contains("PROBLEM: 6 dead letters wait") && first_page.contains("  s on t\n"),
        "{first_page}"
    );
    assert!(broker.run("top").contains("\ndead-letters  0 "));
    assert_eq!(broker.get("/admin/v2/brokers/health").0, 200);

    let lag = json(&broker, "lag t");
    assert_eq!(lag["total"][0]["deadLetters"], 0, "{lag}");
    assert_eq!(lag["total"][1]["deadLetters"], 6, "{lag}");
    let partitions = lag["partitions"].as_array().unwrap().iter();
    let sum: u64 = partitions
        .map(|it| it["deadLetters"].as_u64().unwrap())
        .sum();
    assert_eq!(sum, 6, "{lag}");
    let lines = broker.run("lag t");
    assert_eq!(lines.matches("dead letter").count(), 1, "{lines}");
    assert!(lines.contains("'s': 6 dead letters waiting, the oldest for "));
    let lines = broker.run("lag t-partition-2 s");
    assert!(lines.contains("6 dead letters waiting from all partitions"));

    let series = "hulse_subscription_dead_letters{cluster=\"standalone\",namespace=\"public/default\",\
                  topic=\"persistent://public/default/t\",subscription=\"s\",";
    assert_eq!(broker.metric(series), Some(6.0));

    broker.run("subscriptions redrive t s --yes");
    let overview = overview_with(&broker, 0);
    assert_eq!(overview["deadLetters"]["count"], 0, "{overview}");
    assert!(!overview["problems"].to_string().contains("dead-letters"));
    assert!(!broker.run("lag t").contains("dead letter"));
}

#[test]
fn their_rate_follows_the_traffic() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.run("topics create t");
    broker.run("subscriptions create t s");
    let line = format!("produce t-s-DLQ {ORIGIN} -m x -n 1000000000");
    let producer = Process::spawn(broker.command(&line).stdout(Stdio::null())).unwrap();
    let rates = || {
        let top = &json(&broker, "top")["subscriptions"]["rows"][0];
        let lag = &json(&broker, "lag t")["total"][0];
        [top, lag].map(|row| row["deadLetterRate"].as_f64())
    };
    wait_until(TIMEOUT, || rates().iter().all(|it| *it > Some(0.0))).unwrap();
    drop(producer);
    wait_until(TIMEOUT, || rates() == [Some(0.0); 2]).unwrap();
}

#[test]
fn those_without_a_subscription_count_on_the_only_one() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.run("topics create t");
    broker.run("subscriptions create t s");
    broker.run("produce x-failed -p REAL_TOPIC=t -m x");
    let overview = overview_with(&broker, 1);
    assert_eq!(overview["subscriptions"]["rows"][0]["deadLetters"], 1);

    broker.run("subscriptions create t second");
    // The filter leaves one of the two.
    let overview = json(&broker, "top --filter second");
    assert_eq!(overview["subscriptions"]["rows"][0]["deadLetters"], 0);
    let overview = overview_with(&broker, 1);
    assert_eq!(overview["topics"]["rows"][0]["deadLetters"], 1);
}

#[test]
fn they_are_shown_after_a_restart_without_any_use_of_their_topic() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    fail_six_messages(&broker);
    broker.kill();
    let broker = Broker::start(folder.path(), &[]);
    let overview = overview_with(&broker, 6);
    assert_eq!(overview["deadLetters"]["rows"][0]["name"], "s");
    assert_eq!(broker.metric("hulse_subscription_dead_letters{"), Some(6.0));
}

#[test]
fn a_topic_in_another_namespace_counts_only_for_those_who_may_see_it() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings();
    let settings = Vec::from_iter(settings.iter().map(String::as_str));
    let broker = Broker::start(folder.path(), &settings);
    let run_as =
        |role: &str, line: &str| text(run(broker.command(line).env("HULSE_TOKEN", token(role))));
    for line in [
        "topics create t",
        "subscriptions create t s",
        "namespaces create public/shared",
        "permissions grant public/default owner consume",
        "permissions grant public/shared neighbour consume",
        &format!("produce t-s-DLQ {ORIGIN} -m x"),
        &format!("produce public/shared/failed {ORIGIN} -m x -n 2"),
    ] {
        run_as(SUPERUSER, line);
    }
    let total = |role: &str| -> Value {
        let overview: Value = run_as(role, "top public/default --json").parse().unwrap();
        assert_eq!(overview["topics"]["count"], 2, "{overview}");
        assert!(!overview.to_string().contains("shared"), "{overview}");
        overview["total"]["deadLetters"].clone()
    };
    wait_until(TIMEOUT, || total(SUPERUSER) == 3).unwrap();
    assert_eq!(total("owner"), 1);
    let of_neighbour = run_as("neighbour", "top public/shared --json");
    assert!(!of_neighbour.contains("public/default"), "{of_neighbour}");

    run_as(
        SUPERUSER,
        "permissions grant public/shared/failed owner consume",
    );
    wait_until(TIMEOUT, || total("owner") == 3).unwrap();
}
