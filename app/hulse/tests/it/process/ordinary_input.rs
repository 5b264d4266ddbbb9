//! Requests and commands that Apache Pulsar takes, and what the commands print themselves.

use super::values::with_broker;
use crate::client::support::block_on;
use crate::support::{Broker, failure, run, text};
use crate::websocket_client::{Socket, payload};
use hulse_admin_compare::http::call;
use serde_json::{Value, json};

const NAMESPACE: &str = "/admin/v2/namespaces/public/default";
const TOPIC: &str = "/admin/v2/persistent/public/default/t";

fn request(broker: &Broker, method: &str, path: &str, body: &str) -> Value {
    let response = call(&broker.web, method, path, body).unwrap();
    assert!(response.status < 300, "{path} {body}: {response:?}");
    response.body.parse().unwrap_or_default()
}

fn get(broker: &Broker, path: &str) -> Value {
    request(broker, "GET", path, "")
}

#[test]
fn the_gateway_drops_the_fraction_of_an_integer() {
    with_broker(|broker| {
        let fields = [
            r#""deliverAt": 1700000000000.9"#,
            r#""deliverAfterMs": 1500.5"#,
            r#""eventTime": 1700000000000.5, "sequenceId": 7.5"#,
        ];
        block_on(async {
            let open = async |path| Socket::open(&broker.web, path).await.unwrap();
            let mut consumer =
                open("v2/consumer/persistent/public/default/t/s?pullMode=true").await;
            let mut producer = open("v2/producer/persistent/public/default/t").await;
            for field in fields {
                let answer = producer
                    .call(format!(r#"{{"payload": "YQ==", {field}}}"#))
                    .await;
                assert_eq!(answer["result"], "ok", "{answer}");
            }
            let answer = producer.call(r#"{"payload": "", "deliverAt": 1e30}"#).await;
            assert_eq!(answer["result"], "send-error:7");
            let message = consumer
                .call(r#"{"type": "permit", "permitMessages": 1.5}"#)
                .await;
            assert_eq!(payload(&message), "a");
        });
        let messages = fields
            .map(|it| format!(r#"{{"payload": "a", {it}}}"#))
            .join(",");
        let body = format!(r#"{{"schemaVersion": -1.0, "messages": [{messages}]}}"#);
        request(broker, "POST", "/topics/persistent/public/default/t", &body);
        let all: Vec<Value> = serde_json::from_str(&broker.run("topics peek t --json")).unwrap();
        assert_eq!(all.len(), 6);
        for sent in all.chunks(3) {
            assert_eq!(sent[0]["deliverAt"], "2023-11-14T22:13:20Z");
            assert!(sent[1]["deliverAt"].is_string());
            assert_eq!(sent[2]["eventTime"], "2023-11-14T22:13:20Z");
        }
    });
}

#[test]
fn a_new_namespace_takes_any_form_of_its_number_of_bundles() {
    with_broker(|broker| {
        for (index, count) in ["3.0", "3.7", "3e0", "\"3\""].iter().enumerate() {
            let path = format!("/admin/v2/namespaces/public/n{index}");
            request(
                broker,
                "PUT",
                &path,
                &format!(r#"{{"bundles": {{"numBundles": {count}}}}}"#),
            );
            assert_eq!(get(broker, &format!("{path}/bundles"))["numBundles"], 3);
        }
    });
}

#[test]
fn an_offload_limit_with_a_point_is_not_ignored() {
    with_broker(|broker| {
        for route in [
            "offloadThreshold",
            "offloadThresholdInSeconds",
            "offloadDeletionLagMs",
        ] {
            let path = format!("{NAMESPACE}/{route}");
            request(broker, "PUT", &path, "4.0");
            assert_eq!(get(broker, &path), json!(4), "{route}");
        }
        broker.run("topics create t");
        let field = "managedLedgerOffloadThresholdInBytes";
        for path in [NAMESPACE, TOPIC].map(|it| format!("{it}/offloadPolicies")) {
            let policy = json!({"managedLedgerOffloadDriver": "filesystem", field: 5.0});
            request(broker, "POST", &path, &policy.to_string());
            assert_eq!(get(broker, &path)[field], json!(5), "{path}");
        }
    });
}

#[test]
fn a_quota_is_set_as_the_broker_prints_it() {
    with_broker(|broker| {
        let set = |policy: &str, value: &Value| {
            let line = format!("policies set public/copy {policy}");
            run(broker.command(&line).arg(format!("{value:#}")))
        };
        broker.run("namespaces create public/copy");
        broker.run("policies set public/default backlog-quota size=2KiB policy=producer_exception");
        broker
            .run("policies set public/default backlog-quota-age age=1h policy=producer_exception");
        let printed = get(broker, &format!("{NAMESPACE}/backlogQuotaMap"));
        for is_whole in [false, true] {
            for (policy, kind) in [
                ("backlog-quota", "destination_storage"),
                ("backlog-quota-age", "message_age"),
            ] {
                broker.run(&format!("policies remove public/copy {policy}"));
                text(set(
                    policy,
                    if is_whole { &printed } else { &printed[kind] },
                ));
            }
            assert_eq!(
                get(broker, "/admin/v2/namespaces/public/copy/backlogQuotaMap"),
                printed
            );
        }
        let output = text(set("backlog-quota", &json!({"limit": 1024})));
        assert!(output.contains("size=1KiB"), "{output}");
        for mistake in [
            json!({"limitTime": 60, "policy": "producer_exception"}),
            json!({"message_age": printed["message_age"]}),
        ] {
            assert_eq!(
                failure(set("backlog-quota", &mistake)).0,
                Some(2),
                "{mistake}"
            );
        }
    });
}

#[test]
fn every_policy_is_set_as_it_is_printed() {
    with_broker(|broker| {
        broker.run("topics create t");
        let offload = json!({"managedLedgerOffloadDriver": "filesystem", "managedLedgerOffloadBucket": "",
            "managedLedgerExtraConfigurations": {}, "managedLedgerOffloadMaxThreads": 2, "fileSystemURI": "file:///a b"});
        let filter = json!({"entryFilterNames": "hulse:key=='a' ||key=='b'"});
        for path in [NAMESPACE, TOPIC] {
            request(
                broker,
                "POST",
                &format!("{path}/offloadPolicies"),
                &offload.to_string(),
            );
            request(
                broker,
                "POST",
                &format!("{path}/entryFilters"),
                &filter.to_string(),
            );
        }
        let list: Vec<Value> = serde_json::from_str(&broker.run("policies list --json")).unwrap();
        for (level, target) in [("namespace", "public/default"), ("topic", "t")] {
            let has_level = |it: &&Value| it["levels"].as_array().unwrap().contains(&json!(level));
            for name in list
                .iter()
                .filter(has_level)
                .map(|it| it["policy"].as_str().unwrap())
            {
                let get = format!("policies get {target} {name}");
                let shown = || {
                    let table = broker.run(&get);
                    let column = table.find("VALUE").unwrap();
                    table.lines().nth(1).unwrap()[column..].to_owned()
                };
                let (before, whole) = (shown(), broker.run(&format!("{get} --json")));
                if before == "-" {
                    continue;
                }
                let value = whole.parse::<Value>().unwrap()["value"].take();
                // A bare number is refused where its unit would surprise.
                let alone = (!value.is_number()).then(|| value.to_string());
                for form in alone.iter().chain([&whole, &before]) {
                    text(run(broker
                        .command(&format!("policies set {target} {name}"))
                        .arg(form)));
                    assert_eq!(shown(), before, "{name} {form}");
                }
            }
        }
        let stored = get(broker, &format!("{TOPIC}/offloadPolicies"));
        assert_eq!(stored["managedLedgerExtraConfigurations"], json!({}));
        assert_eq!(stored["managedLedgerOffloadMaxThreads"], 2);
    });
}

/// `guests/java-tools/commands.txt` compares these with Apache Pulsar's tool.
#[test]
fn pulsar_admin_has_the_older_policy_commands_of_topics() {
    with_broker(|broker| {
        broker.run("topics create t");
        for (command, route, pointer, expected) in [
            (
                "enable-deduplication",
                "deduplicationEnabled",
                "",
                json!(true),
            ),
            (
                "disable-deduplication",
                "deduplicationEnabled",
                "",
                json!(false),
            ),
            (
                "set-deduplication-snapshot-interval -i 9",
                "deduplicationSnapshotInterval",
                "",
                json!(9),
            ),
            (
                "set-max-subscriptions -m 8",
                "maxSubscriptionsPerTopic",
                "",
                json!(8),
            ),
            (
                "set-replication-clusters -c standalone",
                "replication",
                "/0",
                json!("standalone"),
            ),
            (
                "set-subscribe-rate -sr 7",
                "subscribeRate",
                "/ratePeriodInSecond",
                json!(30),
            ),
            (
                "set-replicator-dispatch-rate -md 6",
                "replicatorDispatchRate",
                "/dispatchThrottlingRateInMsg",
                json!(6),
            ),
            (
                "set-schema-validation-enforce -e",
                "schemaValidationEnforced",
                "",
                json!(true),
            ),
            (
                "set-schema-validation-enforce",
                "schemaValidationEnforced",
                "",
                json!(false),
            ),
            (
                "set-offload-policies -d filesystem -dl 2m",
                "offloadPolicies",
                "/managedLedgerOffloadDeletionLagInMillis",
                json!(120_000),
            ),
        ] {
            broker.run(&format!("pulsar-admin topics {command} t"));
            let stored = get(broker, &format!("{TOPIC}/{route}"));
            assert_eq!(stored.pointer(pointer), Some(&expected), "{command}");
        }
    });
}

#[test]
fn a_policy_takes_a_whole_number_with_a_point() {
    with_broker(|broker| {
        let set = "policies set public/default max-producers-per-topic";
        broker.run(&format!("{set} 5.0"));
        assert_eq!(get(broker, &format!("{NAMESPACE}/maxProducersPerTopic")), 5);
        let refused = run(&mut broker.command(&format!("{set} 5.5")));
        assert!(!refused.status.success());
    });
}
