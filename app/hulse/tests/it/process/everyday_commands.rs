//! The commands agree with each other, and take back what they print.

use crate::client::support::{block_on, builder, publish_padded};
use crate::support::{Broker, failure, hulse, run, run_with_input, text};
use hulse_admin_compare::http::call;
use serde_json::{Value, json};

fn with_broker(test: impl FnOnce(&Broker)) {
    let folder = tempfile::tempdir().unwrap();
    test(&Broker::start(
        folder.path(),
        &["allowAutoTopicCreation=false"],
    ));
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|it| it.parse().unwrap()).collect()
}

#[test]
fn one_cause_has_one_exit_status() {
    with_broker(|broker| {
        for line in [
            "topics describe t",
            "topics peek t",
            "topics truncate t -y",
            "subscriptions list t",
            "why t",
            "lag t",
            "tail t",
            "produce t -m x",
            "consume t -s s",
            "policies get t",
            "subscriptions list a/b",
            "top a/b",
        ] {
            assert_eq!(failure(run(&mut broker.command(line))).0, Some(3), "{line}");
            for url in ["http://127.0.0.1:1", "pulsar://127.0.0.1:1"] {
                assert_eq!(
                    failure(run(broker.command(line).args(["--url", url]))).0,
                    Some(6),
                    "{line} {url}"
                );
            }
        }
    });
}

#[test]
fn a_printed_id_names_its_message_to_every_command() {
    with_broker(|broker| {
        for (topic, option) in [("plain", ""), ("wide", " -p 2")] {
            broker.run(&format!("topics create {topic}{option}"));
            broker.run(&format!("subscriptions create {topic} s"));
            block_on(async {
                let client = builder(&broker.url).connect().await.unwrap();
                let producer = client
                    .producer(topic)
                    .batching(crate::client::support::batches(3));
                publish_padded(producer, 0..3, |_| 2).await;
            });
            let all = objects(&broker.run(&format!("tail {topic} --from earliest --exit --json")));
            let id = |index: usize| all[index]["id"].as_str().unwrap();
            assert_eq!(
                objects(&broker.run(&format!("topics peek {topic} -n 1 --json")))[0][0]["id"],
                id(2)
            );
            let rest =
                objects(&broker.run(&format!("tail {topic} --from {} --exit --json", id(1))));
            assert_eq!(rest, all[1..]);
            assert!(
                objects(&broker.run(&format!("why {topic} s {} --json", id(0))))[0][0]["reason"]
                    .is_string()
            );
            broker.run(&format!(
                "subscriptions skip {topic} s -y --message-id {}",
                id(0)
            ));
            let lag = || {
                objects(&broker.run(&format!("lag {topic} --json")))[0]["total"][0]["messages"]
                    .clone()
            };
            assert_eq!(lag(), 2);
            broker.run(&format!("subscriptions reset {topic} s -y --to {}", id(0)));
            assert_eq!(lag(), 3);
        }
    });
}

#[test]
fn produce_takes_what_consume_prints() {
    with_broker(|broker| {
        for (kind, input) in [
            ("", &b"k\tone\n\t\xff\n"[..]),
            ("string", b"k\t\"a\\\"\"\nl\tb\n"),
            ("double", b"k\tNaN\nl\t1.5\n"),
        ] {
            let [first, second, third] = ["a", "b", "c"].map(|it| format!("{it}{kind}"));
            for topic in [&first, &second, &third] {
                broker.run(&format!("topics create {topic}"));
                if !kind.is_empty() {
                    broker.run(&format!("schemas create {topic} -t {kind}"));
                }
            }
            let encode = if kind.is_empty() { "" } else { " --encode" };
            text(run_with_input(
                &mut broker.command(&format!(r"produce {first} -K \t -p a=b{encode}")),
                input,
            ));
            let tail = |topic: &str, option| {
                run(&mut broker.command(&format!("tail {topic} --from earliest --exit {option}")))
                    .stdout
            };
            text(run_with_input(
                &mut broker.command(&format!("produce {second} --from-json")),
                &tail(&first, "--json"),
            ));
            let contents =
                |topic| {
                    let all = objects(str::from_utf8(&tail(topic, "--json")).unwrap());
                    Vec::from_iter(all.iter().map(|it| {
                        json!([it["key"], it["properties"], it["value"], it["valueBase64"]])
                    }))
                };
            assert_eq!(contents(&first), contents(&second));
            assert_eq!(contents(&first)[0][0], "k");
            text(run_with_input(
                &mut broker.command(&format!("produce {third}{encode}")),
                &tail(&first, "--decode"),
            ));
            assert_eq!(tail(&first, "--decode"), tail(&third, "--decode"));
        }
        let (_, error) = failure(run(&mut broker.command("produce a -K : -m nokey")));
        assert!(error.contains("lacks the key separator"), "{error}");
    });
}

#[test]
fn peek_consumes_nothing_and_truncate_keeps_the_subscriptions() {
    with_broker(|broker| {
        for line in [
            "topics create t",
            "topics create u -p 2",
            "subscriptions create t s",
            "subscriptions create u s",
        ] {
            broker.run(line);
        }
        broker.run("produce t -m a -m b -m c");
        broker.run("produce u -m later --delay 1h");
        let values = |line| {
            Vec::from_iter(
                objects(&broker.run(line))[0]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| it["value"].clone()),
            )
        };
        assert_eq!(values("topics peek t -n 2 --json"), ["b", "c"]);
        assert_eq!(values("subscriptions peek t s -n 2 --json"), ["a", "b"]);
        assert_eq!(values("subscriptions peek u s --json"), ["later"]);
        let peeked = broker
            .get("/hulse/peek/persistent/public/default/u-partition-0")
            .1
            .parse::<Value>()
            .unwrap();
        let [at, published] =
            ["deliverAt", "publishTime"].map(|it| peeked["entries"][0][it].as_i64().unwrap());
        assert!((3_590_000..3_610_000).contains(&(at - published)));
        let backlogs = || {
            let all = objects(&broker.run("subscriptions list public/default --json")).remove(0);
            ["t", "u"].map(|it| {
                all[format!("persistent://public/default/{it}")]["s"]["msgBacklog"].clone()
            })
        };
        assert_eq!(backlogs(), [3, 1]);
        assert_eq!(
            failure(run(&mut broker.command("topics truncate t"))).0,
            Some(2)
        );
        broker.run("topics truncate t -y");
        assert_eq!(backlogs(), [0, 1]);
        assert_eq!(broker.run("topics peek t"), "there is no message\n");
    });
}

#[test]
fn policies_and_hints_read_as_people_expect() {
    with_broker(|broker| {
        broker.run("topics create t");
        assert!(
            broker
                .run("policies set t retention time=1d size=20G")
                .contains("size=20GiB")
        );
        text(run(broker
            .command("policies set t retention")
            .arg("size=1GB time=2h")));
        assert!(
            broker
                .run("policies get t retention")
                .contains("size=954MiB time=2h")
        );
        for target in ["t", "public/default"] {
            assert!(
                broker
                    .run(&format!("policies get {target} persistence"))
                    .contains("ack-quorum=1 ensemble=1")
            );
        }
        let hint = run(&mut broker.command("tail t --exit")).stderr;
        assert!(
            hint.starts_with(b"hulse: no message yet"),
            "{}",
            String::from_utf8_lossy(&hint)
        );
    });
}

/// The expected parts are those of Java's `String.split`.
#[test]
fn pulsar_client_splits_at_a_regular_expression() {
    with_broker(|broker| {
        for (index, (separator, given, expected)) in [
            (r"\t", "test text", "test text\n"),
            (r"\t", "a\tb", "a\nb\n"),
            (r"\s*;\s*", ";a ; b;;", "\na\nb\n"),
            (r"\|", "a|b", "a\nb\n"),
            ("|", "ab", "a\nb\n"),
            (",", "", "\n"),
        ]
        .into_iter()
        .enumerate()
        {
            let topic = format!("t{index}");
            broker.run(&format!("topics create {topic}"));
            text(run(&mut hulse(&[
                "pulsar-client",
                "--url",
                &broker.url,
                "produce",
                &topic,
                "-s",
                separator,
                "-m",
                given,
            ])));
            assert_eq!(
                broker.run(&format!("tail {topic} --from earliest --exit")),
                expected,
                "{separator}"
            );
        }
    });
}

#[test]
fn a_client_of_a_partitioned_topic_counts_once() {
    with_broker(|broker| {
        broker.run("topics create t -p 4");
        block_on(async {
            let client = builder(&broker.url).connect().await.unwrap();
            let _consumer = client.consumer("s").topic("t").subscribe().await.unwrap();
            let _producer = client.producer("t").create().await.unwrap();
            let path = "/hulse/overview?topics=name&subscriptions=name&connections=name";
            let overview: Value = call(&broker.web, "GET", path, "")
                .unwrap()
                .body
                .parse()
                .unwrap();
            for (table, producers) in [("topics", 1), ("subscriptions", 0), ("connections", 1)] {
                let row = &overview[table]["rows"][0];
                assert_eq!(
                    [&row["producers"], &row["consumers"]],
                    [producers, 1],
                    "{table}: {row}"
                );
            }
        });
    });
}

#[test]
fn the_id_of_why_and_an_ordering_key_are_taken_back() {
    with_broker(|broker| {
        broker.run("topics create t -p 1");
        broker.run("subscriptions create t s");
        let line = br#"{"value": "a", "orderingKeyBase64": "/w=="}"#;
        text(run_with_input(
            &mut broker.command("produce t --from-json"),
            line,
        ));
        let message = objects(&broker.run("tail t --from earliest --exit --json")).remove(0);
        assert_eq!(message["orderingKeyBase64"], "/w==");
        let id = objects(&broker.run("why t s --json"))[0][0]["message"].take();
        broker.run(&format!(
            "subscriptions skip t s -y --message-id {}",
            id.as_str().unwrap()
        ));
        assert!(broker.run("why t s").contains("everything is acknowledged"));
    });
}

#[test]
fn the_program_and_its_broker_name_the_version_with_the_commit() {
    let mut git = std::process::Command::new("git");
    with_broker(|broker| {
        let version = broker.run("brokers version");
        assert_eq!(
            text(run(&mut hulse(&["--version"]))),
            format!("hulse {version}")
        );
        let identity = call(&broker.web, "GET", "/hulse/identity", "")
            .unwrap()
            .body;
        assert_eq!(objects(&identity)[0]["version"], version.trim());
        let (number, commit) = version.trim().split_once('+').unwrap();
        assert_eq!(number, env!("CARGO_PKG_VERSION"));
        assert_eq!(text(run(git.args(["cat-file", "-t", commit]))), "commit\n");
    });
}

#[test]
fn a_running_broker_takes_settings_coordinators_and_the_unload_of_a_bundle() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["transactionCoordinatorEnabled=true"]);
    let get = |path| objects(&call(&broker.web, "GET", path, "").unwrap().body).remove(0);
    let key = "allowAutoTopicCreation";
    broker.run(&format!("brokers set {key} false"));
    assert_eq!(
        objects(&broker.run("brokers settings --json"))[0][key],
        "false"
    );
    broker.run(&format!("brokers unset {key}"));
    assert_eq!(get("/admin/v2/brokers/configuration/values"), json!({}));

    let (_, error) = failure(run(&mut broker.command("brokers set typo 1")));
    assert!(error.contains("hulse brokers settings"), "{error}");

    (0..2).for_each(|_| drop(broker.run("transactions scale 17")));
    let path = "/admin/v2/persistent/pulsar/system/transaction_coordinator_assign/partitions";
    assert_eq!(get(path)["partitions"], 17);

    broker.run("namespaces create public/one --bundles 1");
    let unload = "namespaces unload public/one --bundle";
    broker.run(&format!("{unload} public/one/0x00000000_0xffffffff"));
    let (_, error) = failure(run(
        &mut broker.command(&format!("{unload} 0x00000000_0x00000001"))
    ));
    assert!(error.to_lowercase().contains("bundle"), "{error}");
}

#[test]
fn the_backlog_of_a_replicator_is_shown_and_skipped() {
    with_broker(|broker| {
        broker.run("clusters create west http://127.0.0.1:1 pulsar://127.0.0.1:1");
        broker.run("tenants create a --clusters standalone,west");
        broker.run("namespaces create a/b --clusters standalone,west");
        broker.run("topics create a/b/t");
        (0..3).for_each(|_| drop(broker.run("produce a/b/t -m x")));
        broker.run("subscriptions skip a/b/t pulsar.repl.west -n 1 -y");
        let described = broker.run("subscriptions describe a/b/t pulsar.repl.west --json");
        assert_eq!(objects(&described)[0]["replicationBacklog"], 2);
        let text = broker.run("topics describe a/b/t");
        assert!(
            text.lines()
                .any(|it| it.split_whitespace().take(3).eq(["west", "false", "2"])),
            "{text}"
        );
    });
}
