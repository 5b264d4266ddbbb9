//! The warnings that do not depend on a library, and where they show. `guests/transactions/warnings.txt`
//! has the others. Each test makes its mistake on the topic `wrong`, and avoids it on `right`.

use super::regions::{TOPICS, admin, block_on, get, publish, record, stats, texts, wait_for};
use super::replicators::{region, replicate};
use crate::support::{Broker, failure, run};
use hulse_client::Client;
use hulse_client::schema::{Int64, Utf8};
use serde_json::{Value, json};
use std::time::Duration;

const NONE: [&str; 0] = [];

fn with_broker(settings: &[&str], test: impl FnOnce(&Broker)) {
    let folder = tempfile::tempdir().unwrap();
    test(&Broker::start(folder.path(), settings));
}

fn list(broker: &Broker, topic: &str) -> Vec<Value> {
    serde_json::from_value(get(broker, &format!("/hulse/warnings/{TOPICS}/{topic}"))).unwrap()
}

fn codes(broker: &Broker, topic: &str) -> Vec<String> {
    let all = list(broker, topic);
    let mut codes = Vec::from_iter(all.iter().map(|it| it["code"].as_str().unwrap().to_owned()));
    codes.sort();
    codes
}

#[track_caller]
fn only_wrong_has(broker: &Broker, code: &str) {
    wait_for(|| codes(broker, "wrong"), [code]);
    assert_eq!(codes(broker, "right"), NONE);
}

/// Gives both topics the subscription `s` and two messages. Only `right` has consumed them.
fn with_backlog_on_wrong(broker: &Broker) {
    for topic in ["wrong", "right"] {
        broker.run(&format!("topics create {topic}"));
        broker.run(&format!("subscriptions create {topic} s"));
        publish(broker, topic, &texts("m", 0..2), |it| it.batching(None));
    }
    broker.run("consume right -s s -n 2");
}

#[test]
fn a_warning_shows_in_its_command_in_why_and_in_the_metric_until_it_is_silenced() {
    with_broker(&["hulse.shards=2"], |broker| {
        broker.run("topics create t --partitions 2");
        assert_eq!(broker.run("warnings"), "no warnings\n");
        for partition in ["t-partition-0", "t-partition-1"] {
            broker.produce(partition, &["early"]);
        }
        block_on(async {
            let client = Client::connect(&broker.url).await.unwrap();
            let consumer = client.consumer("s").topic("t").name("red\x1b[31m");
            consumer.subscribe().await.unwrap();
        });
        wait_for(|| codes(broker, "t"), ["late-subscription"]);
        let all: Value =
            serde_json::from_str(&broker.run("warnings public/default --json")).unwrap();
        assert_eq!(all[0]["topic"], "persistent://public/default/t");
        assert_eq!(
            (&all[0]["subscription"], &all[0]["count"]),
            (&json!("s"), &json!(2))
        );
        assert_eq!(all[0]["client"]["name"], "red\x1b[31m");
        assert_eq!(list(broker, "t-partition-1")[0]["count"], 1);

        let printed = broker.run("warnings t");
        assert!(
            printed.starts_with(
                "late-subscription on persistent://public/default/t, subscription 's'"
            )
        );
        assert!(printed.contains("`--position earliest`") && !printed.contains(['\x1b']));
        assert!(!printed.contains("Java"), "{printed}");

        let why = run(&mut broker.command("why t s --json"));
        let reasons: Value = serde_json::from_slice(&why.stdout).unwrap();
        assert_eq!(reasons[0]["reason"], "caught-up");
        let logged = String::from_utf8(why.stderr).unwrap();
        assert!(
            logged.contains("does not get those") && !logged.contains('\x1b'),
            "{logged}"
        );

        let metric = r#"hulse_warnings{cluster="standalone",namespace="public/default",code="late-subscription"}"#;
        assert_eq!(broker.metric(metric), Some(2.0));
        broker.run("policies set public/default silenced-warnings late-subscription,moved-keys");
        assert_eq!(codes(broker, "t"), NONE);
        assert_eq!(broker.metric(metric), None);

        let (_, error) = failure(run(
            &mut broker.command("policies set t silenced-warnings late")
        ));
        assert!(error.contains("late-subscription"), "{error}");
        for missing in ["warnings typo", "warnings public/typo"] {
            let (_, error) = failure(run(&mut broker.command(missing)));
            assert!(error.contains("not"), "{error}");
        }
    });
}

#[test]
fn unretained_messages_are_a_warning_until_something_retains_them() {
    with_broker(&[], |broker| {
        for remedy in [
            "subscriptions create t s --position earliest",
            "policies set t retention time=1h size=1G",
            "policies set t compaction-threshold 1M",
            "topics delete t --yes",
        ] {
            broker.produce("t", &["m"]);
            admin(broker, "PUT", &format!("{TOPICS}/t/unload"), Value::Null);
            assert_eq!(codes(broker, "t"), ["unretained-messages"], "{remedy}");
            broker.run(remedy);
            wait_for(|| broker.run("warnings"), "no warnings\n");
            run(&mut broker.command("topics delete t --yes --force"));
        }
    });
}

#[test]
fn an_operators_subscription_after_the_messages_is_late_until_it_is_reset() {
    with_broker(&[], |broker| {
        broker.produce("t", &["m"]);
        broker.run("subscriptions create t s");
        wait_for(|| codes(broker, "t"), ["late-subscription"]);
        broker.run("subscriptions reset t s --to earliest --yes");
        assert_eq!(codes(broker, "t"), NONE);
    });
}

#[test]
fn the_ttl_is_a_warning_if_it_takes_messages() {
    with_broker(&[], |broker| {
        with_backlog_on_wrong(broker);
        // Each change of the policy starts a check.
        let mut seconds = [1, 2].into_iter().cycle();
        let expire = || {
            let ttl = seconds.next().unwrap();
            broker.run(&format!("policies set public/default message-ttl {ttl}s"));
            stats(broker, "wrong")["subscriptions"]["s"]["msgBacklog"].take()
        };
        wait_for(expire, 0);
        only_wrong_has(broker, "expired-messages");
        assert_eq!(list(broker, "wrong")[0]["count"], 2);
    });
}

#[test]
fn a_delivery_after_the_ttl_is_a_warning() {
    with_broker(&[], |broker| {
        for (topic, ttl) in [("wrong", "1s"), ("right", "1h")] {
            broker.run(&format!("topics create {topic}"));
            broker.run(&format!("subscriptions create {topic} s"));
            broker.run(&format!("policies set {topic} message-ttl {ttl}"));
            broker.produce(topic, &["m"]);
        }
        let age =
            || get(broker, &format!("/hulse/lag/{TOPICS}/wrong"))[0]["oldestAgeMillis"].as_u64();
        wait_for(|| age() > Some(1000), true);
        broker.run("consume wrong -s s -n 1");
        broker.run("consume right -s s -n 1");
        only_wrong_has(broker, "expired-delivery");
    });
}

#[test]
fn an_eviction_is_a_warning() {
    with_broker(&["backlogQuotaCheckIntervalInSeconds=1"], |broker| {
        with_backlog_on_wrong(broker);
        let quota = json!({"limitSize": 1, "policy": "consumer_backlog_eviction"});
        admin(
            broker,
            "POST",
            "namespaces/public/default/backlogQuota",
            quota,
        );
        only_wrong_has(broker, "evicted-messages");
    });
}

#[test]
fn a_replicator_that_starts_late_or_is_removed_early_is_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (region(&folder, "a", &[]), region(&folder, "b", &[]));
    a.produce("wrong", &["early"]);
    a.run("topics create right");
    replicate(&a, "b", record(&b));
    only_wrong_has(&a, "late-replication");

    a.produce("right", &["sent"]);
    wait_for(
        || stats(&a, "right")["replication"]["b"]["replicationBacklog"].take(),
        0,
    );
    b.kill();
    a.produce("wrong", &["unsent"]);
    admin(
        &a,
        "POST",
        "namespaces/public/default/replication",
        json!(["a"]),
    );
    wait_for(
        || codes(&a, "wrong"),
        ["deleted-backlog", "late-replication"],
    );
    assert_eq!(codes(&a, "right"), NONE);
}

#[test]
fn a_cluster_that_does_not_answer_snapshots_is_a_warning_until_it_does() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        "replicatedSubscriptionsSnapshotFrequencyMillis=100",
        "replicatedSubscriptionsSnapshotTimeoutSeconds=1",
    ];
    let (a, b) = (region(&folder, "a", &settings), region(&folder, "b", &[]));
    replicate(&a, "b", record(&b));
    block_on(async {
        let client = Client::connect(&a.url).await.unwrap();
        let consumer = client
            .consumer("s")
            .topic("t")
            .replicate_subscription_state(true);
        let _consumer = consumer.subscribe().await.unwrap();
        a.produce("t", &["m"]);
        wait_for(|| codes(&a, "t"), ["stale-subscription-position"]);
        let text = list(&a, "t")[0]["text"].to_string();
        assert!(text.contains("no answer from b"), "{text}");
        replicate(&b, "a", record(&a));
        wait_for(|| codes(&a, "t"), NONE);
    });
}

#[test]
fn forgetting_a_named_producer_is_a_warning() {
    let settings = [
        "brokerDeduplicationEnabled=true",
        "brokerDeduplicationMaxNumberOfProducers=2",
        "brokerDeduplicationEntriesInterval=1",
    ];
    with_broker(&settings, |broker| {
        with_backlog_on_wrong(broker);
        for number in 0..6 {
            broker.run(&format!("produce wrong -m m --producer-name p{number}"));
            broker.run("produce right -m m");
        }
        only_wrong_has(broker, "forgotten-producer");
    });
}

#[test]
fn new_partitions_under_a_keyed_backlog_are_a_warning() {
    with_broker(&[], |broker| {
        for (topic, key) in [("wrong", " -k k"), ("right", " -k k"), ("keyless", "")] {
            broker.run(&format!("topics create {topic} --partitions 2"));
            broker.run(&format!("subscriptions create {topic} s"));
            broker.run(&format!("produce {topic} -m m{key}"));
            if topic == "right" {
                broker.run("consume right -s s -n 1");
            }
            admin(broker, "POST", &format!("{TOPICS}/{topic}/partitions"), 3);
        }
        only_wrong_has(broker, "moved-keys");
        assert_eq!(codes(broker, "keyless"), NONE);
    });
}

#[test]
fn compacting_after_a_deletion_or_without_keys_is_a_warning() {
    let settings = [
        "managedLedgerMaxEntriesPerLedger=1",
        "managedLedgerMinLedgerRolloverTimeMinutes=0",
    ];
    with_broker(&settings, |broker| {
        broker.run("topics create right");
        broker.run("policies set right compaction-threshold 1G");
        for topic in ["wrong", "right"] {
            admin(
                broker,
                "PUT",
                &format!("{TOPICS}/{topic}/subscription/s"),
                Value::Null,
            );
            broker.run(&format!("produce {topic} -k k -m m"));
            broker.run(&format!("produce {topic} -k l -m m"));
            broker.run(&format!("consume {topic} -s s -n 2"));
        }
        let internal = || get(broker, &format!("/admin/v2/{TOPICS}/wrong/internalStats"));
        wait_for(|| internal()["numberOfEntries"].as_u64() < Some(2), true);
        broker.produce("wrong", &["keyless"]);
        for topic in ["right", "wrong"] {
            let path = format!("{TOPICS}/{topic}/compaction");
            admin(broker, "PUT", &path, Value::Null);
            wait_for(
                || get(broker, &format!("/admin/v2/{path}"))["status"].take(),
                "SUCCESS",
            );
        }
        assert_eq!(
            codes(broker, "wrong"),
            ["keyless-compaction", "late-compaction"]
        );
        assert_eq!(codes(broker, "right"), NONE);
    });
}

#[test]
fn skipping_what_a_consumer_has_is_a_warning() {
    with_broker(&[], |broker| {
        block_on(async {
            let client = Client::connect(&broker.url).await.unwrap();
            for topic in ["right", "wrong"] {
                let consumer = client.consumer("s").topic(topic).subscribe().await.unwrap();
                broker.produce(topic, &["m"]);
                consumer.receive().await.unwrap();
                if topic == "right" {
                    consumer.close().await.unwrap();
                }
                let skip = format!("{TOPICS}/{topic}/subscription/s/skip/1");
                admin(broker, "POST", &skip, Value::Null);
            }
        });
        only_wrong_has(broker, "skipped-after-delivery");
    });
}

#[test]
fn a_dead_letter_topic_that_refuses_a_schema_is_a_warning() {
    with_broker(&[], |broker| {
        block_on(async {
            let client = Client::connect(&broker.url).await.unwrap();
            for topic in ["t-s-DLQ", "ordinary"] {
                client.producer(topic).schema(Utf8).create().await.unwrap();
                assert!(client.producer(topic).schema(Int64).create().await.is_err());
            }
        });
        assert_eq!(codes(broker, "t-s-DLQ"), ["dead-letter-schema"]);
        assert_eq!(codes(broker, "ordinary"), NONE);
    });
}

#[test]
fn a_commit_after_the_timeout_is_a_warning() {
    with_broker(&["transactionCoordinatorEnabled=true"], |broker| {
        block_on(async {
            let client = Client::connect(&broker.url).await.unwrap();
            let in_time = client.transaction(Duration::from_secs(300)).await.unwrap();
            in_time.commit().await.unwrap();
            assert_eq!(broker.run("warnings"), "no warnings\n");

            let late = client.transaction(Duration::from_millis(1)).await.unwrap();
            wait_for(
                || broker.run("transactions list --json").trim().to_owned(),
                "{}",
            );
            assert!(late.commit().await.is_err());
        });
        let printed = broker.run("warnings pulsar/system");
        assert!(printed.starts_with("late-commit on "), "{printed}");
    });
}
