//! Admin API tests. `tests/data/admin-of-pulsar-4.0.8.tsv` holds requests, in order, with the
//! responses of Apache Pulsar 4.0.8.

use crate::process::formats::open_format_1;
use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::differences::Difference;
use hulse_admin_compare::{AdminClient, Differences, Table, mismatches};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Status, the `Warning` header if there is one, and the body.
fn call(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, Option<String>, String) {
    let response = hulse_admin_compare::http::call(&broker.web, method, path, body).unwrap();
    let mut headers = response.headers.into_iter();
    let warning = headers.find(|(name, _)| name == "warning");
    (
        response.status,
        warning.map(|(_, text)| text),
        response.body,
    )
}

/// Responses must match the table, except for the differences listed in `docs/reference/differences`.
#[test]
fn responses_match_pulsar() {
    let folder = tempfile::tempdir().unwrap();
    // As in the configuration file that comes with Pulsar.
    let sets = [
        "backlogQuotaDefaultLimitGB=10",
        "brokerDeleteInactiveTopicsEnabled=true",
        "managedLedgerDefaultMarkDeleteRateLimit=0.1",
    ];
    let broker = Broker::start(folder.path(), &sets);
    let table = Table::parse(include_str!("../../data/admin-of-pulsar-4.0.8.tsv")).unwrap();
    let known = include_str!("../../../../../docs/reference/differences/admin.tsv");
    let differences = Differences::parse(known).unwrap();
    let mut client = AdminClient::new(&broker.web);
    let mut matched = BTreeSet::new();
    let mut wrong = Vec::new();
    for row in &table.rows {
        if row.is_send() {
            text(run(
                hulse(&row.produce_arguments()).args(["--url", &broker.url])
            ));
            continue;
        }
        let response = client.send(row).unwrap();
        let found = mismatches(
            (row.status, &row.response),
            (response.status, &response.body),
        );
        let left = differences.unexplained(&row.name(), found, &mut matched);
        wrong.extend(left.into_iter().map(|left| (row.name(), left)));
    }
    assert_eq!(wrong, []);
    assert_eq!(differences.stale(&matched), Vec::<&Difference>::new());
    assert!(table.rows.len() > 250, "{}", table.rows.len());
}

#[test]
fn unenforced_policies_are_stored_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "/admin/v2/namespaces/public/default/subscriptionAuthMode";
    let (status, warning, _) = call(&broker, "POST", path, r#""Prefix""#);
    assert_eq!(status, 204);
    let warning = warning.unwrap();
    assert!(
        warning.contains("is false: subscription_auth_mode"),
        "{warning}"
    );
    let path = "/admin/v2/namespaces/public/default/dispatchRate";
    let relative = r#"{"dispatchThrottlingRateInMsg":10,"relativeToPublishRate":true}"#;
    let (_, warning, _) = call(&broker, "POST", path, relative);
    assert!(warning.unwrap().contains("not enforced"));
    let body = r#"{"retention_policies":{"retentionTimeInMinutes":1,"retentionSizeInMB":1},"resource_group_name":"g","bundles":{"numBundles":8}}"#;
    let (status, warning, _) = call(&broker, "PUT", "/admin/v2/namespaces/public/n", body);
    assert_eq!(status, 204);
    assert!(
        warning
            .unwrap()
            .ends_with(r#"version: resource_group_name""#)
    );
    let (_, _, policies) = call(&broker, "GET", "/admin/v2/namespaces/public/n", "");
    let policies: Value = serde_json::from_str(&policies).unwrap();
    assert_eq!(
        policies["bundles"]["boundaries"].as_array().unwrap().len(),
        9
    );
    assert_eq!(policies["retention_policies"]["retentionSizeInMB"], 1);
}

/// The topic has one entry: a batch of eight.
#[test]
fn expiring_part_of_a_batch_keeps_the_rest() {
    let folder = tempfile::tempdir().unwrap();
    let broker = open_format_1(&folder);
    let topic = "/admin/v2/persistent/public/default/batched";
    let json = |path: &str| -> Value {
        let (status, _, body) = call(&broker, "GET", &format!("{topic}/{path}"), "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    };
    let subscription = format!("{topic}/subscription/s");
    assert_eq!(call(&broker, "PUT", &subscription, r#""earliest""#).0, 204);
    let ledger = &json("messageid/0")["ledgerId"];
    for (index, excluded, left) in [(3, false, 1), (7, true, 1), (7, false, 0)] {
        let body =
            json!({"ledgerId": ledger, "entryId": 0, "batchIndex": index, "excluded": excluded});
        let expire = format!("{subscription}/expireMessages");
        let (status, _, response) = call(&broker, "POST", &expire, &body.to_string());
        assert_eq!(status, 204, "{response}");
        let backlog = &json("stats")["subscriptions"]["s"]["msgBacklog"];
        assert_eq!(*backlog, left, "up to {index}, excluded: {excluded}");
    }
}

/// Pulsar Manager polls this endpoint every minute. Topics are grouped by namespace, bundle and
/// domain.
#[test]
fn broker_stats_list_all_topics() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["hulse.shards=3"]);
    for topic in ["a", "b", "c"] {
        broker.produce(topic, &["x", "y"]);
    }
    broker.consume("a", 2, &["-s", "reads"]);
    let (status, _, body) = call(&broker, "GET", "/admin/v2/broker-stats/topics", "");
    assert_eq!(status, 200, "{body}");
    let all: Value = serde_json::from_str(&body).unwrap();
    let bundles = all["public/default"].as_object().unwrap();
    let mut found = BTreeSet::new();
    for (bundle, domains) in bundles {
        assert!(bundle.starts_with("0x"), "{bundle}");
        for (topic, stats) in domains["persistent"].as_object().unwrap() {
            let path = format!("/lookup/v2/topic/{}/bundle", topic.replace("://", "/"));
            assert_eq!(call(&broker, "GET", &path, "").2, *bundle);
            assert_eq!(stats["msgInCount"], 2, "{topic}: {stats}");
            assert!(stats["storageSize"].as_u64() > Some(0), "{topic}: {stats}");
            assert_eq!(stats["publishers"], json!([]));
            found.insert(topic.rsplit('/').next().unwrap().to_owned());
            if topic.ends_with("/a") {
                assert_eq!(stats["subscriptions"]["reads"]["consumers"], json!([]));
            }
        }
    }
    assert_eq!(found, BTreeSet::from(["a", "b", "c"].map(str::to_owned)));
    let path = "/admin/v2/brokers/standalone/any/ownedNamespaces";
    let owned: Value = serde_json::from_str(&call(&broker, "GET", path, "").2).unwrap();
    assert_eq!(owned.as_object().unwrap().len(), bundles.len(), "{owned}");
}

#[test]
fn invalid_bodies_and_paths_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &["maxNumPartitionsPerPartitionedTopic=5"]);
    let status = |method: &str, path: &str, body: &str| call(&broker, method, path, body).0;
    assert_eq!(status("PUT", "/admin/v2/tenants/t", "{bad"), 400);
    assert_eq!(status("PUT", "/admin/v2/tenants/..", "{}"), 412);
    assert_eq!(status("PUT", "/admin/v2/namespaces/public/..", ""), 412);
    assert_eq!(status("PUT", "/admin/v2/namespaces/public/n", "[]"), 412);
    let partitions = "/admin/v2/persistent/public/default/p/partitions";
    assert_eq!(status("PUT", partitions, "many"), 400);
    assert_eq!(status("PUT", partitions, "-1"), 406);
    assert_eq!(status("PUT", partitions, "6"), 406);
    assert_eq!(status("PUT", partitions, "99999999999"), 406);
    assert_eq!(
        status(
            "PUT",
            partitions,
            r#"{"partitions":5,"properties":{"a":"b"}}"#
        ),
        204
    );
    let long = "x".repeat(2 << 20);
    assert_eq!(
        status(
            "POST",
            "/admin/v2/namespaces/public/default/properties",
            &long
        ),
        413
    );
    assert_eq!(status("PATCH", "/admin/v2/tenants/public", ""), 405);
    // A topic's partitions survive a stop and take messages.
    broker.produce("p-partition-4", &["one"]);
    broker.signal("TERM");
    let broker = Broker::start(folder.path(), &[]);
    let (_, _, body) = call(&broker, "GET", partitions, "");
    assert_eq!(
        serde_json::from_str::<Value>(&body).unwrap()["partitions"],
        5
    );
    assert_eq!(broker.consume("p-partition-4", 1, &["-s", "s"]), ["one"]);
}

#[test]
fn topics_are_deleted_with_all_they_held() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let base = "/admin/v2/persistent/public/default";
    let delete = |path: &str| {
        let (status, _, body) = call(&broker, "DELETE", &format!("{base}/{path}"), "");
        (status, body)
    };
    broker.produce("plain", &["one", "two"]);
    broker.consume("plain", 1, &["-s", "s"]);
    assert_eq!(delete("plain").0, 204);
    assert_eq!(
        delete("plain"),
        (
            404,
            r#"{"reason":"Topic persistent://public/default/plain not found"}"#.to_owned()
        )
    );
    broker.produce("plain", &["three"]);
    assert_eq!(broker.consume("plain", 1, &["-s", "s"]), ["three"]);

    let partitions = format!("{base}/wide/partitions");
    assert_eq!(call(&broker, "PUT", &partitions, "2").0, 204);
    broker.produce("wide-partition-1", &["one"]);
    let (status, body) = delete("wide");
    assert!(
        status == 409 && body.contains("please call delete-partitioned-topic"),
        "{status} {body}"
    );
    let (status, body) = delete("plain/partitions");
    assert!(
        status == 409 && body.contains("please call delete."),
        "{status} {body}"
    );
    assert_eq!(delete("wide/partitions").0, 204);
    assert_eq!(delete("wide/partitions").0, 404);
    let topics = call(&broker, "GET", base, "").2;
    assert_eq!(topics, r#"["persistent://public/default/plain"]"#);
    broker.signal("TERM");
    let broker = Broker::start(folder.path(), &[]);
    assert_eq!(call(&broker, "GET", base, "").2, topics);
    assert_eq!(call(&broker, "GET", &partitions, "").0, 404);
}

#[test]
fn deleting_non_persistent_topic_keeps_persistent_topic_schemas() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    broker.produce("t", &["one"]);
    let schema = "/admin/v2/schemas/public/default/t/schema";
    let text = r#"{"type":"STRING","schema":"","properties":{}}"#;
    assert_eq!(call(&broker, "POST", schema, text).0, 200);
    let delete = |domain: &str| {
        let path = format!("/admin/v2/{domain}/public/default/t");
        call(&broker, "DELETE", &path, "").0
    };
    assert_eq!(delete("non-persistent"), 404);
    assert_eq!(call(&broker, "GET", schema, "").0, 200);
    assert_eq!(delete("persistent"), 204);
    assert_eq!(call(&broker, "GET", schema, "").0, 404);
}
