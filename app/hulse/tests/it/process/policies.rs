//! Policies set over HTTP are enforced on producers and consumers.

use crate::process::regions::wait_for;
use crate::support::{Broker, failure, hulse, run};
use hulse_admin_compare::http::call;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

const NAMESPACE: &str = "/admin/v2/namespaces/public/default";

/// Sends a request that must succeed without a warning, and returns the body.
fn admin_ok(broker: &Broker, method: &str, path: &str, body: &str) -> String {
    let response = call(&broker.web, method, path, body).unwrap();
    assert!(
        (200..300).contains(&response.status),
        "{path}: {response:?}"
    );
    let warning = response.headers.iter().find(|(name, _)| name == "warning");
    assert_eq!(warning, None, "{path}");
    response.body
}

fn produce_error(broker: &Broker, topic: &str) -> String {
    let produce = ["produce", topic, "-m", "more", "--url", &broker.url];
    failure(run(&mut hulse(&produce))).1
}

/// Creates a subscription with a backlog of more than 2000 bytes.
fn fill(broker: &Broker, topic: &str) {
    let subscription = format!("/admin/v2/persistent/public/default/{topic}/subscription/s");
    admin_ok(broker, "PUT", &subscription, "");
    let message = "x".repeat(500);
    broker.produce(topic, &[message.as_str(); 4]);
}

fn backlog(broker: &Broker, topic: &str) -> i64 {
    let stats = format!("/admin/v2/persistent/public/default/{topic}/stats");
    let stats: serde_json::Value =
        serde_json::from_str(&admin_ok(broker, "GET", &stats, "")).unwrap();
    assert_eq!(stats["backlogQuotaLimitSize"], 2000);
    stats["subscriptions"]["s"]["msgBacklog"].as_i64().unwrap()
}

#[test]
fn backlog_quota_blocks_producers_until_drained() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["backlogQuotaDefaultLimitBytes=2000"]);
    fill(&broker, "full");
    let produce = ["produce", "full", "-m", "room", "--url", &broker.url];
    let mut waiting = hulse(&produce).stderr(Stdio::piped()).spawn().unwrap();
    let mut output = String::new();
    let mut errors = BufReader::new(waiting.stderr.take().unwrap());
    errors.read_line(&mut output).unwrap();
    assert!(output.contains("backlog quota exceeded"), "{output}");
    broker.consume("full", 4, &["-s", "s"]);
    assert!(waiting.wait().unwrap().success());
    assert_eq!(broker.consume("full", 1, &["-s", "s"]), ["room"]);
}

#[test]
fn namespace_quota_overrides_the_default_and_persists() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let quota = format!("{NAMESPACE}/backlogQuota");
    let exception = r#"{"limitSize":2000,"limitTime":-1,"policy":"producer_exception"}"#;
    admin_ok(&broker, "POST", &quota, exception);
    fill(&broker, "full");
    let output = produce_error(&broker, "full");
    assert!(output.contains("backlog quota exceeded"), "{output}");
    broker.kill();

    let broker = Broker::start(folder.path(), &[]);
    let output = produce_error(&broker, "full");
    assert!(output.contains("backlog quota exceeded"), "{output}");
    let eviction = r#"{"limitSize":2000,"limitTime":-1,"policy":"consumer_backlog_eviction"}"#;
    admin_ok(&broker, "POST", &quota, eviction);
    broker.produce("full", &["more"]);
    admin_ok(&broker, "GET", "/admin/v2/brokers/backlog-quota-check", "");
    // The eviction of one of the five messages reads their sizes first.
    wait_for(|| backlog(&broker, "full"), 4);
    let evictions = "pulsar_storage_backlog_quota_exceeded_evictions_total";
    assert_eq!(broker.metric(evictions), Some(1.0));
    admin_ok(&broker, "DELETE", &quota, "");
    broker.produce("full", &["no", "limit"]);
}

#[test]
fn a_topics_own_quota_holds_for_its_partitions_and_no_other_topic() {
    let topics = "/admin/v2/persistent/public/default";
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    admin_ok(&broker, "PUT", &format!("{topics}/wide/partitions"), "2");
    for topic in ["held", "free", "wide-partition-1"] {
        fill(&broker, topic);
    }
    let exception = r#"{"limitSize":2000,"policy":"producer_exception"}"#;
    for topic in ["held", "wide"] {
        let quota = format!("{topics}/{topic}/backlogQuota");
        admin_ok(&broker, "POST", &quota, exception);
    }
    let types = format!("{topics}/free/subscriptionTypesEnabled");
    admin_ok(&broker, "POST", &types, r#"["Failover"]"#);
    let assert_enforced = |broker: &Broker| {
        for topic in ["held", "wide-partition-1"] {
            let output = produce_error(broker, topic);
            assert!(
                output.contains("backlog quota exceeded"),
                "{topic}: {output}"
            );
        }
        broker.produce("free", &["more"]);
        broker.produce("wide-partition-0", &["more"]);
        let shared = ["consume", "free", "--type", "shared", "-s", "new"];
        let output = failure(run(hulse(&shared).args(["--url", &broker.url]))).1;
        assert!(
            output.contains("doesn't support Shared sub type"),
            "{output}"
        );
    };
    assert_enforced(&broker);
    broker.kill();

    let broker = Broker::start(folder.path(), &[]);
    assert_enforced(&broker);
    // A recreated topic does not inherit the policies.
    admin_ok(&broker, "DELETE", &format!("{topics}/held"), "");
    fill(&broker, "held");
    broker.produce("held", &["more"]);
    broker.kill();

    let broker = Broker::start(folder.path(), &["topicLevelPoliciesEnabled=false"]);
    broker.produce("wide-partition-1", &["more"]);
    let quotas = format!("{topics}/wide/backlogQuotaMap");
    assert_eq!(call(&broker.web, "GET", &quotas, "").unwrap().status, 405);
}

#[test]
fn auto_creation_follows_the_configured_topic_type() {
    let folder = tempfile::tempdir().unwrap();
    let sets = [
        "allowAutoTopicCreationType=partitioned",
        "defaultNumPartitions=3",
    ];
    let broker = Broker::start(folder.path(), &sets);
    let partitions = |topic: &str| {
        let path = format!(
            "/admin/v2/persistent/public/default/{topic}/partitions?checkAllowAutoCreation=true"
        );
        admin_ok(&broker, "GET", &path, "")
    };
    assert!(partitions("wide").contains(r#""partitions":3"#));
    assert!(
        partitions("wide").contains(r#""partitions":3"#),
        "and stays so"
    );
    assert!(partitions("wide-s-DLQ").contains(r#""partitions":0"#));
    let path = format!("{NAMESPACE}/autoTopicCreation");
    let plain = r#"{"allowAutoTopicCreation":true,"topicType":"non-partitioned"}"#;
    admin_ok(&broker, "POST", &path, plain);
    assert!(partitions("narrow").contains(r#""partitions":0"#));
    let none = r#"{"allowAutoTopicCreation":false}"#;
    admin_ok(&broker, "POST", &path, none);
    assert!(produce_error(&broker, "another").contains("another"));
}

#[test]
fn schema_validation_covers_the_raw_messages_of_a_typed_producer() {
    let raw =
        r#"GET_OR_CREATE_SCHEMA request_id=2 topic="t" schema={name="" schema_data="" type=None}"#;
    for is_policy in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let broker = Broker::start(
            folder.path(),
            &[&format!("isSchemaValidationEnforced={}", !is_policy)],
        );
        admin_ok(
            &broker,
            "POST",
            &format!("{NAMESPACE}/schemaValidationEnforced"),
            &is_policy.to_string(),
        );
        broker.produce("t", &["m"]);
        let mut peer = crate::peer::Peer::connected(&broker);
        peer.expect(raw, "schema_version=");
        peer.expect(&raw.replace("None", "String"), "schema_version=");
        peer.expect(raw, "IncompatibleSchema");
    }
}
