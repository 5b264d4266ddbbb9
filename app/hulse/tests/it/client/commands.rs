//! The commands of `hulse` that manage a broker or read without a subscription.

use crate::client::support::{Fixture, eventually, run, run_with_broker_stats};
use crate::support::{self, failure, hulse, text};
use hulse_client::Position;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

/// `NS` stands for the test's namespace, and `_` for a space.
fn command(it: &Fixture, line: &str) -> Command {
    let words = line
        .split(' ')
        .map(|word| word.replace('_', " ").replace("NS", &it.namespace));
    let mut command = hulse(&[]);
    command
        .args(words)
        .env("HULSE_URL", format!("http://{}", it.web));
    command
}

fn output(it: &Fixture, line: &str) -> Output {
    support::run(&mut command(it, line))
}

pub fn ok(it: &Fixture, line: &str) -> String {
    text(output(it, line))
}

fn json(it: &Fixture, line: &str) -> Value {
    serde_json::from_str(&ok(it, &format!("{line} --json"))).unwrap()
}

fn code(it: &Fixture, line: &str) -> Option<i32> {
    output(it, line).status.code()
}

#[test]
fn topics_are_created_listed_in_pages_and_deleted_only_with_consent() {
    run(async |it| {
        ok(it, "topics create NS/a_b?c");
        ok(it, "topics create NS/p -p 2");
        ok(it, "topics partitions NS/p 3");
        assert_eq!(code(it, "topics create NS/p"), Some(4));
        let all = [("a b?c", 0), ("p", 3)]
            .map(|(name, count)| json!({"name": it.topic(name), "partitions": count}));
        assert_eq!(json(it, "topics list NS"), json!(all));
        assert_eq!(json(it, "topics list NS --limit 1"), json!(all[..1]));
        assert_eq!(json(it, "topics list NS --after NS/a_b?c"), json!(all[1..]));
        for line in [
            "topics describe NS/typo",
            "subscriptions create NS/typo s",
            "tail NS/typo",
        ] {
            assert_eq!(code(it, line), Some(3), "{line}");
        }
        assert_eq!(code(it, "topics delete NS/p-partition-1 --yes"), Some(2));
        assert_eq!(code(it, "schemas create NS/typo -t string"), Some(3));
        let (status, error) = failure(output(it, "topics delete NS/p"));
        assert!(status == Some(2) && error.contains("--yes"), "{error}");
        assert_eq!(json(it, "topics list NS"), json!(all));
        ok(it, "topics delete NS/p --yes");
        ok(it, "topics delete NS/a_b?c --yes");
        assert_eq!(json(it, "topics list NS"), json!([]));
        assert_eq!(code(it, "topics list --url http://127.0.0.1:1"), Some(6));
    });
}

#[test]
fn a_list_warns_of_a_partition_beyond_its_topics_count() {
    run(async |it| {
        // From 4.1 on, Apache Pulsar creates no partition without its topic.
        if !it.is_hulse {
            return;
        }
        it.publish("t-partition-2", 0..1, 1).await;
        let policy =
            r#"{"allowAutoTopicCreation":true,"topicType":"partitioned","defaultNumPartitions":2}"#;
        it.admin(
            "POST",
            &format!("namespaces/{}/autoTopicCreation", it.namespace),
            policy,
        );
        it.publish("t", 0..1, 1).await;
        let warnings = String::from_utf8(output(it, "topics list NS").stderr).unwrap();
        assert!(warnings.contains("t-partition-2"), "{warnings}");
        assert_eq!(warnings.lines().count(), 1);
    });
}

#[test]
fn tenants_namespaces_clusters_and_brokers_are_managed() {
    run(async |it| {
        let name = it.namespace.replace("public/", "");
        let own = |line: &str| line.replace("OWN", &name);
        ok(
            it,
            &own(
                "clusters create OWN http://127.0.0.1:1 pulsar://127.0.0.1:1 --remote-auth-params token:t \
                 --remote-auth-plugin org.apache.pulsar.client.impl.auth.AuthenticationToken",
            ),
        );
        let cluster = json(it, &own("clusters describe OWN"));
        assert_eq!(cluster["brokerServiceUrl"], "pulsar://127.0.0.1:1");
        assert_eq!(cluster["authenticationParameters"], "(hidden)");
        ok(it, &own("clusters delete OWN --yes"));
        assert_eq!(code(it, &own("clusters describe OWN")), Some(3));
        assert_eq!(code(it, "clusters delete standalone --yes"), Some(4));

        ok(
            it,
            &own("tenants create OWN --admin-roles a --clusters standalone"),
        );
        ok(it, &own("tenants update OWN --admin-roles b"));
        ok(it, &own("namespaces create OWN/n --bundles 2"));
        let expected = json!({"name": name, "adminRoles": ["b"], "allowedClusters": ["standalone"],
            "namespaces": [own("OWN/n")]});
        assert_eq!(json(it, &own("tenants describe OWN")), expected);
        assert_eq!(json(it, &own("namespaces describe OWN/n"))["bundles"], 2);
        ok(it, &own("namespaces unload OWN/n"));
        assert_eq!(code(it, &own("tenants delete OWN --yes")), Some(4));
        ok(it, &own("namespaces delete OWN/n --yes"));
        ok(it, &own("tenants delete OWN --yes"));

        ok(it, "produce NS/t -k k -m old -m new");
        ok(it, "topics compact NS/t");
        ok(it, "topics unload NS/t");
        let compacted = it.client.reader(it.topic("t")).start(Position::Earliest);
        let compacted = compacted.read_compacted(true).open().await.unwrap();
        assert_eq!(compacted.receive().await.unwrap().payload()[..], *b"new");
        let id = json(it, "brokers list")[0]["id"].take();
        let bundles = ok(it, &format!("brokers describe {}", id.as_str().unwrap()));
        assert!(bundles.contains(&it.namespace), "{bundles}");
        assert_eq!(ok(it, "brokers health"), "ok\n");
    });
}

#[test]
fn top_adds_up_partitions_and_shows_what_is_stalled_first() {
    run_with_broker_stats(async |it| {
        it.partition("p", 2);
        ok(it, "subscriptions create NS/p idle");
        ok(it, "produce NS/p -m x -n 6");
        ok(it, "subscriptions create NS/p a-new");
        let top = || json(it, "top NS --stalled-after 0s");
        eventually(|| top()["total"]["lag"] == 6).await;
        let overview = top();
        let row =
            |table: &str| ["topic", "name", "lag"].map(|it| overview[table]["rows"][0][it].clone());
        assert_eq!(json!(row("stalled")), json!([it.topic("p"), "idle", 6]));
        assert_eq!(json!(row("topics")), json!([it.topic("p"), null, 6]));
        assert_eq!(overview["subscriptions"]["count"], 2);
        let text = ok(it, "top NS --stalled-after 0s --sort name");
        let lines = Vec::from_iter(text.lines().rev().map(|it| it.split(' ').next().unwrap()));
        assert_eq!(lines[..3], ["ok", "STALLED", "STATE"], "{text}");
        assert_eq!(code(it, "top NS-missing"), Some(3));
    });
}

#[test]
fn a_subscription_is_skipped_reset_and_deleted() {
    run(async |it| {
        let ids = it.publish("t", 0..5, 1).await;
        ok(it, "subscriptions create NS/t s -p earliest");
        let fourth = format!("reset NS/t s --to {}:{}", ids[3].ledger(), ids[3].entry());
        for (change, backlog) in [
            ("skip NS/t s -n 2", 3),
            ("reset NS/t s --to earliest", 5),
            (&fourth, 2),
            ("reset NS/t s --to latest", 0),
            ("reset NS/t s --to 1h", 5),
            ("expire NS/t s --older-than 1h", 5),
            ("skip NS/t s --all", 0),
        ] {
            assert_eq!(code(it, &format!("subscriptions {change}")), Some(2));
            ok(it, &format!("subscriptions {change} --yes"));
            assert_eq!(
                json(it, "subscriptions describe NS/t s")["msgBacklog"],
                backlog,
                "{change}"
            );
        }
        let text = ok(it, "subscriptions describe NS/t s");
        assert!(
            text.contains(&format!("  {}:{}", ids[4].ledger(), ids[4].entry())),
            "{text}"
        );
        // As a path, this name would be the topic.
        assert_eq!(code(it, "subscriptions delete NS/t .. --yes"), Some(2));
        ok(it, "subscriptions delete NS/t s --yes");
        assert_eq!(code(it, "subscriptions describe NS/t s"), Some(3));
    });
}

#[test]
fn a_subscription_on_some_partitions_is_changed_there_and_reported_as_done() {
    run(async |it| {
        ok(it, "topics create NS/p -p 3");
        for partition in [0, 2] {
            ok(
                it,
                &format!("subscriptions create NS/p-partition-{partition} s"),
            );
        }
        // Keeps the acknowledged messages.
        ok(it, "subscriptions create NS/p other");
        ok(it, "produce NS/p-partition-0 -m x -n 2");
        for (change, backlog) in [
            ("expire NS/p s --older-than 1h", 2),
            ("skip NS/p s --all", 0),
            ("expire NS/p s --older-than 1h", 0),
            ("reset NS/p s --to earliest", 2),
        ] {
            ok(it, &format!("subscriptions {change} --yes"));
            let found = json(it, "subscriptions describe NS/p s");
            assert_eq!(found["msgBacklog"], backlog, "{change}");
        }
        assert_eq!(
            code(it, "subscriptions expire NS/p s --older-than 0s -y"),
            Some(2)
        );
        assert_eq!(
            json(it, "subscriptions list NS/p-partition-1").get("s"),
            None
        );

        let consumer = it.client.consumer("s").topic(it.topic("p-partition-0"));
        let consumer = consumer.subscribe().await.unwrap();
        let (status, error) = failure(output(it, "subscriptions delete NS/p s --yes"));
        assert!(
            status == Some(4) && error.contains("done for 1 of 2"),
            "{error}"
        );
        consumer.close().await.unwrap();
        ok(it, "subscriptions delete NS/p s --yes");
        assert_eq!(code(it, "subscriptions delete NS/p s --yes"), Some(3));
    });
}

#[test]
fn a_name_that_looks_encoded_addresses_no_other_subscription() {
    run(async |it| {
        ok(it, "topics create NS/t");
        for name in ["a_b", "a+b", "a%20b", "a/b", "100%"] {
            ok(it, &format!("subscriptions create NS/t {name}"));
        }
        for name in ["a+b", "a%20b", "100%"] {
            ok(it, &format!("subscriptions skip NS/t {name} --all --yes"));
            ok(it, &format!("subscriptions delete NS/t {name} --yes"));
        }
        let left = json(it, "subscriptions list NS/t");
        assert_eq!(
            Vec::from_iter(left.as_object().unwrap().keys()),
            ["a b", "a/b"]
        );
    });
}

#[test]
fn a_revocation_that_leaves_access_or_finds_no_grant_fails() {
    run(async |it| {
        ok(it, "topics create NS/t");
        ok(it, "permissions grant NS r consume");
        ok(it, "permissions grant NS/t r produce");
        assert_eq!(code(it, "permissions revoke NS typo"), Some(3));
        assert_eq!(code(it, "permissions revoke NS/t r"), Some(4));
        assert_eq!(json(it, "permissions list NS/t"), json!({"r": ["consume"]}));
        ok(it, "permissions revoke NS r");
        assert_eq!(json(it, "permissions list NS/t"), json!({}));
    });
}

#[test]
fn a_subscription_grant_keeps_the_other_roles() {
    run(async |it| {
        for role in ["a+b", "c"] {
            ok(it, &format!("permissions grant-subscription NS s/1 {role}"));
        }
        assert_eq!(
            code(it, "permissions revoke-subscription NS s/1 typo"),
            Some(3)
        );
        ok(it, "permissions revoke-subscription NS s/1 c");
        assert_eq!(
            json(it, "permissions list-subscriptions NS"),
            json!({"s/1": ["a+b"]})
        );
        assert!(ok(it, "permissions revoke-subscription NS s/1 a+b").contains("every role"));
    });
}

#[test]
fn an_update_of_a_subscription_keeps_its_other_properties() {
    run(async |it| {
        ok(it, "topics create NS/p -p 2");
        ok(it, "subscriptions create NS/p s");
        ok(
            it,
            "subscriptions update NS/p s --property a=1 --property b=2",
        );
        ok(
            it,
            "subscriptions update NS/p s --property c=x=y --remove-property a",
        );
        assert!(!ok(it, "subscriptions describe NS/p s").contains("Replicated"));
        ok(it, "subscriptions update NS/p s --replicated true");
        assert_eq!(
            code(it, "subscriptions update NS/p s --remove-property a"),
            Some(3)
        );
        assert_eq!(code(it, "subscriptions update NS/p s"), Some(2));
        for partition in 0..2 {
            let line = format!("subscriptions describe NS/p-partition-{partition} s");
            assert_eq!(
                json(it, &line)["subscriptionProperties"],
                json!({"b": "2", "c": "x=y"})
            );
            let text = ok(it, &line);
            assert!(
                text.contains("Replicated") && text.contains("x=y"),
                "{text}"
            );
        }
        ok(it, "subscriptions update NS/p-partition-1 s --property b=3");
        let text = ok(it, "subscriptions describe NS/p s");
        assert!(
            text.contains("3 (on 1 of 2 partitions)") && text.contains("x=y\n"),
            "{text}"
        );
    });
}

#[test]
fn a_new_rack_keeps_the_group_that_a_namespace_has_chosen() {
    run(async |it| {
        ok(it, "racks set 127.0.0.1:1 a --group own");
        assert!(ok(it, "racks set 127.0.0.1:1 b").contains("no bookie has started"));
        let row = json!({"bookie": "127.0.0.1:1", "rack": "b", "group": "own"});
        let is_listed = || json(it, "racks list").as_array().unwrap().contains(&row);
        eventually(is_listed).await;

        let primary =
            || json(it, "namespaces bookie-groups NS")["bookkeeperAffinityGroupPrimary"].take();
        assert_eq!(
            code(it, "namespaces bookie-groups NS --secondary own"),
            Some(2)
        );
        ok(
            it,
            "namespaces bookie-groups NS --primary own --secondary *",
        );
        assert!(ok(it, "namespaces bookie-groups NS --primary own").contains('*'));
        assert_eq!(
            code(it, "namespaces bookie-groups NS --primary own,typo"),
            Some(3)
        );
        assert_eq!(primary(), "own");
        ok(it, "namespaces bookie-groups NS --remove");
        assert_eq!(primary(), Value::Null);
        assert_eq!(code(it, "namespaces bookie-groups NS-typo"), Some(3));
        ok(it, "racks remove 127.0.0.1:1");
        eventually(|| !is_listed()).await;
    });
}

#[test]
fn a_policy_takes_units_keeps_its_other_fields_and_names_its_level() {
    run(async |it| {
        ok(it, "topics create NS/t");
        ok(it, "policies set NS retention time=7d size=20GiB");
        let stored = it.admin("GET", &format!("namespaces/{}/retention", it.namespace), "");
        let retention =
            |minutes| json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": 20480});
        assert_eq!(stored.parse::<Value>().unwrap(), retention(10080));
        let is = |level: &str, minutes| {
            json(it, "policies get NS/t retention")
                == json!({"policy": "retention", "level": level, "value": retention(minutes)})
        };
        assert!(is("namespace", 10080));
        ok(it, "policies set NS/t retention time=1h");
        eventually(|| is("topic", 60)).await;
        ok(it, "policies remove NS/t retention");
        eventually(|| is("namespace", 10080)).await;
        assert_eq!(json(it, "policies get NS/t message-ttl")["level"], "broker");
        for value in [
            "time=7",
            "time=90s",
            "size=1XB",
            "tim=1h",
            "time=1h time=2h",
        ] {
            assert_eq!(
                code(it, &format!("policies set NS retention {value}")),
                Some(2),
                "{value}"
            );
        }
    });
}

/// A value of the policies, as `get` prints it. Those that name other resources are left out.
const POLICIES: &str = "anti-affinity group
auto-subscription-creation allow=true
auto-topic-creation allow=true partitions=2 type=partitioned
backlog-quota size=1GiB policy=producer-exception
backlog-quota-age age=10m policy=producer-exception
subscribe-rate period=1m subscribes=9
compaction-threshold 10MiB
deduplication true
deduplication-snapshot-interval 2m
delayed-delivery active=true max-delay=1d tick=2s
dispatcher-pause-on-ack-state-persistent true
encryption-required true
inactive-topic-policies delete=false mode=delete-when-subscriptions-caught-up after=1h
is-allow-auto-update-schema false
max-consumers-per-subscription 3
max-consumers-per-topic 4
max-message-size 1MiB
max-producers-per-topic 5
max-subscriptions-per-topic 6
max-topics-per-namespace 70
max-unacked-messages-per-consumer 8
max-unacked-messages-per-subscription 9
message-ttl 2h
offload-deletion-lag-ms 1h
offload-threshold 1GiB
offload-threshold-in-seconds 1d
persistence ack-quorum=1 ensemble=1 write-quorum=1 mark-delete-rate=2.5
publish-rate bytes=1MiB messages=100
replicator-dispatch-rate bytes=1MiB messages=100 period=1s relative=false
retention size=20GiB time=1d
schema-compatibility-strategy BACKWARD
schema-validation-enforced true
subscription-dispatch-rate bytes=1MiB messages=100 period=1s relative=false
subscription-auth-mode Prefix
subscription-expiration-time 1d
subscription-types-enabled Shared
dispatch-rate bytes=1MiB messages=100 period=1s relative=false";

#[test]
fn policies_are_set_read_back_and_removed_at_each_of_their_levels() {
    run(async |it| {
        ok(it, "topics create NS/t");
        let inherited = json(it, "policies get NS/t subscription-expiration-time");
        assert_eq!(inherited["level"], "broker");
        ok(it, "policies get NS/t");
        let catalog = json(it, "policies list");
        for (name, value) in POLICIES.lines().map(|line| line.split_once(' ').unwrap()) {
            let mut all = catalog.as_array().unwrap().iter();
            let levels = &all.find(|it| it["policy"] == name).unwrap()["levels"];
            for level in levels
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it.as_str().unwrap())
            {
                // Pulsar 4.0 lacks this route.
                if !it.is_hulse && (name, level) == ("subscription-expiration-time", "topic") {
                    continue;
                }
                let target = if level == "topic" { "NS/t" } else { "NS" };
                let is_set = || {
                    let table = ok(it, &format!("policies get {target} {name}")).replace('_', "-");
                    let row = Vec::from_iter(table.split_whitespace().skip(3)).join(" ");
                    eprintln!("{row}");
                    row == format!("{name} {level} {value}")
                };
                ok(it, &format!("policies set {target} {name} {value}"));
                eventually(is_set).await;
                ok(it, &format!("policies remove {target} {name}"));
                eventually(|| !is_set()).await;
            }
        }
    });
}

#[test]
fn json_is_encoded_and_decoded_by_the_topics_schema() {
    run(async |it| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let record = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"long"}]}"#;
        std::fs::write(&file, record).unwrap();
        ok(it, "topics create NS/t");
        assert_eq!(code(it, "produce NS/t --encode -m {}"), Some(1));
        text(support::run(
            command(it, "schemas create NS/t -t avro -f").arg(file.path()),
        ));
        ok(it, r#"produce NS/t --encode -k k -p x=y=z -m {"a":27}"#);
        let (_, error) = failure(output(it, r#"produce NS/t --encode -m {"a":1,"b":2}"#));
        assert!(error.contains("no field 'b'"), "{error}");
        let raw = output(it, "produce NS/t -m raw");
        assert!(
            String::from_utf8_lossy(&raw.stderr).contains("--encode"),
            "{raw:?}"
        );
        assert_eq!(ok(it, "tail NS/t --from earliest --exit"), "\x36\nraw\n");
        assert_eq!(
            ok(it, "tail NS/t --from 1h --exit --decode"),
            "{\"a\":27}\nraw\n"
        );
        assert_eq!(json(it, "subscriptions list NS/t"), json!({}));
        let message = json(it, "consume NS/t -s s -p earliest -n 1");
        let fields = ["key", "properties", "value"].map(|field| &message[field]);
        assert_eq!(json!(fields), json!(["k", {"x": "y=z"}, {"a": 27}]));
        let from = message["id"].as_str().unwrap();
        assert_eq!(
            json(it, &format!("tail NS/t --from {from} -n 1"))["id"],
            from
        );
        assert_eq!(json(it, "schemas list NS/t").as_array().unwrap().len(), 1);
        ok(it, "schemas delete NS/t --force -y");
        ok(it, "schemas create NS/t -t string");
        assert_eq!(json(it, "schemas list NS/t")[0]["type"], "STRING");
    });
}

#[test]
fn a_reader_that_gets_nothing_says_why() {
    run(async |it| {
        it.publish("t", 0..1, 1).await;
        for line in ["tail NS/t -n 1", "consume NS/t -s s -n 1"] {
            let mut command = command(it, line);
            let mut child = command
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            let (mut errors, mut hint) =
                (BufReader::new(child.stderr.take().unwrap()), String::new());
            errors.read_line(&mut hint).unwrap();
            it.publish("t", 1..2, 1).await;
            assert_eq!(text(support::wait_for_exit(child)), "1\n");
            assert!(hint.contains("at the end of the topic"), "{hint}");
        }
    });
}

#[test]
fn a_context_names_both_urls_and_keeps_its_token_from_other_brokers() {
    run(async |it| {
        let home = tempfile::tempdir().unwrap();
        let run = |line: &str| {
            support::run(
                command(it, line)
                    .env_remove("HULSE_URL")
                    .env("XDG_CONFIG_HOME", home.path()),
            )
        };
        text(run(&format!(
            "contexts save c {} http://{} --token secret",
            it.url, it.web
        )));
        text(run("contexts use c"));
        assert!(!text(run("contexts list --json")).contains("secret"));
        text(run(&format!("topics create NS/t --url {}", it.url)));
        text(run("produce NS/t -m a"));
        let file = home.path().join("hulse/contexts/c.conf");
        let mut listed = command(it, "topics list NS --client-conf");
        assert!(text(support::run(listed.arg(&file))).contains(&it.topic("t")));
        let mode = std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap());
        assert_eq!(mode & 0o077, 0);

        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let line = format!("tenants list --url http://{}", other.local_addr().unwrap());
        for (options, has_token) in [("", false), (" --context c", true)] {
            std::thread::scope(|scope| {
                scope.spawn(|| run(&format!("{line}{options}")));
                let lines = BufReader::new(other.accept().unwrap().0)
                    .lines()
                    .map(Result::unwrap);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                assert_eq!(head.contains("Bearer secret"), has_token, "{head}");
            });
        }
    });
}
