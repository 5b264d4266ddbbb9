//! Admin API tests on topics and namespaces that are in use.

use crate::peer::Peer;
use crate::support::{Broker, hulse, run};
use hulse_admin_compare::http::call;
use hulse_model::hash::consistent_sticky_key_hash;
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

/// Sends an admin request and returns the status and body.
fn admin(broker: &Broker, method: &str, path: &str, body: &str) -> (u16, String) {
    let response = call(&broker.web, method, &format!("/admin/v2/{path}"), body).unwrap();
    (response.status, response.body)
}

fn get_json(broker: &Broker, path: &str) -> Value {
    let (status, body) = admin(broker, "GET", path, "");
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn subscribe(broker: &Broker, topic: &str) -> Peer {
    let mut consumer = Peer::connected(broker);
    consumer.send_text(&format!(
        "SUBSCRIBE topic=\"{topic}\" subscription=\"s\" subType=Shared consumer_id=1 request_id=1"
    ));
    assert_eq!(consumer.receive_text(), "SUCCESS request_id=1");
    consumer
}

#[test]
fn active_non_persistent_topic_blocks_namespace_deletion() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    assert_eq!(admin(&broker, "PUT", "namespaces/public/n", "").0, 204);
    let mut consumer = subscribe(&broker, "non-persistent://public/n/t");
    let (status, body) = admin(&broker, "DELETE", "namespaces/public/n", "");
    assert_eq!(status, 409, "{body}");
    assert!(body.contains("Cannot delete non empty namespace"), "{body}");
    consumer.send_text("CLOSE_CONSUMER consumer_id=1 request_id=2");
    assert_eq!(consumer.receive_text(), "SUCCESS request_id=2");
    assert_eq!(admin(&broker, "DELETE", "namespaces/public/n", "").0, 204);
}

#[test]
fn a_subscription_is_deleted_on_all_partitions_or_on_none() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let topic = "persistent/public/default/wide";
    let subscription = format!("{topic}/subscription/s");
    assert_eq!(
        admin(&broker, "PUT", &format!("{topic}/partitions"), "3").0,
        204
    );
    assert_eq!(admin(&broker, "PUT", &subscription, "").0, 204);
    let _consumer = subscribe(&broker, "wide-partition-1");
    let of_namespace = "namespaces/public/default/unsubscribe/s";
    for (method, path) in [("DELETE", &subscription[..]), ("POST", of_namespace)] {
        let (status, body) = admin(&broker, method, path, "");
        assert_eq!(status, 412, "{body}");
        for partition in 0..3 {
            let path = format!("{topic}-partition-{partition}/subscriptions");
            assert_eq!(get_json(&broker, &path), json!(["s"]), "{method}");
        }
    }
}

#[test]
fn a_partitioned_topic_is_deleted_whole_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let partitions = "persistent/public/default/wide/partitions";
    assert_eq!(admin(&broker, "PUT", partitions, "3").0, 204);
    broker.produce("wide-partition-0", &["kept"]);
    let _consumer = subscribe(&broker, "wide-partition-1");
    let (status, body) = admin(&broker, "DELETE", partitions, "");
    assert_eq!(status, 412, "{body}");
    let kept = broker.consume("wide-partition-0", 1, &["-s", "s"]);
    assert_eq!(kept, ["kept"]);
    // Python capitalizes booleans.
    let forced = format!("{partitions}?force=True");
    assert_eq!(admin(&broker, "DELETE", &forced, "").0, 204);
    assert_eq!(get_json(&broker, "persistent/public/default"), json!([]));
}

#[test]
fn topic_recreated_during_deletion_keeps_its_schema() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    // Repeat, because a late schema deletion does not always race with the new producer.
    for topic in (0..40).map(|index| format!("t{index}")) {
        let open = format!(
            "PRODUCER topic=\"{topic}\" producer_id=1 request_id=1 schema={{name=\"s\" schema_data=\"\" type=String}}"
        );
        let mut producer = Peer::connected(&broker);
        producer.send_text(&open);
        assert!(producer.receive_text().starts_with("PRODUCER_SUCCESS"));
        let path = format!("persistent/public/default/{topic}");
        let forced = format!("{path}?force=true");
        let policy = format!("{path}/maxProducers");
        assert_eq!(admin(&broker, "POST", &policy, "5").0, 204);
        std::thread::scope(|scope| {
            let deleted = scope.spawn(|| admin(&broker, "DELETE", &forced, "").0);
            assert!(producer.receive_text().starts_with("CLOSE_PRODUCER"));
            // Retry until the producer is accepted.
            loop {
                producer.send_text(&open);
                let response = producer.receive_text();
                if response.starts_with("PRODUCER_SUCCESS") {
                    break;
                }
                assert!(response.contains("ServiceNotReady"), "{response}");
            }
            assert_eq!(deleted.join().unwrap(), 204);
        });
        let schema = get_json(&broker, &format!("schemas/public/default/{topic}/schema"));
        assert_eq!(schema["type"], "STRING", "{topic}");
    }
}

#[test]
fn stats_report_earliest_time_in_backlog() {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let earliest = |broker: &Broker| {
        let path = "persistent/public/default/t/stats?getEarliestTimeInBacklog=true";
        let stats = get_json(broker, path);
        let of = |name: &str| {
            let found = &stats["subscriptions"][name]["earliestMsgPublishTimeInBacklog"];
            found.as_i64().unwrap()
        };
        let of_all = stats["earliestMsgPublishTimeInBacklogs"].as_i64().unwrap();
        (of("behind"), of("done"), of_all)
    };
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let before = now().as_millis();
    for name in ["behind", "done"] {
        let path = format!("persistent/public/default/t/subscription/{name}");
        broker.produce("t", &[name]);
        assert_eq!(admin(&broker, "PUT", &path, r#""earliest""#).0, 204);
    }
    broker.consume("t", 2, &["-s", "done"]);
    let after = now().as_millis();
    let (behind, done, all) = earliest(&broker);
    assert!((before..=after).contains(&u128::try_from(behind).unwrap()));
    assert_eq!((done, all), (-1, behind));
    // After a restart the time must be read from the entry.
    broker.signal("TERM");
    let broker = Broker::start(folder.path(), &[]);
    let (behind, done, all) = earliest(&broker);
    assert!((before..=after).contains(&u128::try_from(behind).unwrap()));
    assert_eq!((done, all), (-1, behind));
}

#[test]
fn a_backlog_quota_and_retention_fit_together_whichever_is_set_first() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let set = |policy: &str, body: &str| {
        admin(
            &broker,
            "POST",
            &format!("namespaces/public/default/{policy}"),
            body,
        )
    };
    let retention = |megabytes: u32| {
        let body = format!(r#"{{"retentionTimeInMinutes":-1,"retentionSizeInMB":{megabytes}}}"#);
        set("retention", &body)
    };
    let quota = |megabytes: u32| {
        let bytes = megabytes * 1024 * 1024;
        let body = format!(r#"{{"limitSize":{bytes},"policy":"producer_exception"}}"#);
        set("backlogQuota", &body)
    };
    assert_eq!(retention(10).0, 204);
    let (status, body) = quota(10);
    assert_eq!(status, 412, "{body}");
    assert!(
        body.contains("Backlog Quota exceeds configured retention"),
        "{body}"
    );
    assert_eq!(quota(9).0, 204);
    let (status, body) = retention(9);
    assert_eq!(status, 412, "{body}");
    assert!(
        body.contains("Retention Quota must exceed configured backlog quota"),
        "{body}"
    );
}

#[test]
fn initial_namespace_policies_are_validated() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let create = |name: &str, body: &str| {
        let path = format!("namespaces/public/{name}");
        admin(&broker, "PUT", &path, body)
    };
    let half = r#"{"retention_policies":{"retentionTimeInMinutes":10,"retentionSizeInMB":0}}"#;
    assert_eq!(create("n", half).0, 400);
    let (status, body) = create("n", r#"{"replication_clusters":["typo"]}"#);
    assert_eq!(status, 403, "{body}");
    assert!(body.contains("Cluster [typo]"), "{body}");
    assert_eq!(create("n", r#"{"message_ttl_in_seconds":"60"}"#).0, 204);
    let policies = get_json(&broker, "namespaces/public/n");
    assert_eq!(policies["message_ttl_in_seconds"], 60);
    // The policies returned for one namespace are valid for creating another.
    let path = "/admin/v2/namespaces/public/copy";
    let copied = call(&broker.web, "PUT", path, &policies.to_string()).unwrap();
    assert_eq!(copied.status, 204, "{copied:?}");
    // Default values cause no warning.
    assert!(copied.headers.iter().all(|(name, _)| name != "warning"));
    assert_eq!(get_json(&broker, "namespaces/public/copy"), policies);
}

#[test]
fn namespace_clear_backlog_and_unsubscribe_cover_all_topics() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let subscription = |topic: &str, name: &str| {
        let path = format!("persistent/public/default/{topic}/subscription/{name}");
        assert_eq!(admin(&broker, "PUT", &path, r#""earliest""#).0, 204);
    };
    for topic in ["a", "b"] {
        broker.produce(topic, &["one", "two"]);
        subscription(topic, "other");
    }
    subscription("a", "s");
    let backlogs = || {
        let of = |topic: &str, name: &str| {
            let stats = get_json(&broker, &format!("persistent/public/default/{topic}/stats"));
            stats["subscriptions"][name]["msgBacklog"].as_i64()
        };
        [of("a", "s"), of("a", "other"), of("b", "other")]
    };
    let namespace = |path: &str| {
        let path = format!("namespaces/public/default/{path}");
        admin(&broker, "POST", &path, "").0
    };
    assert_eq!(namespace("clearBacklog/s"), 204);
    assert_eq!(backlogs(), [Some(0), Some(2), Some(2)]);
    assert_eq!(namespace("0x00000000_0x10000000/clearBacklog"), 412);
    assert_eq!(namespace("clearBacklog"), 204);
    assert_eq!(backlogs(), [Some(0), Some(0), Some(0)]);
    let consumer = subscribe(&broker, "a");
    assert_eq!(namespace("unsubscribe/s"), 412);
    drop(consumer);
    assert_eq!(namespace("unsubscribe/other"), 204);
    assert_eq!(backlogs(), [Some(0), None, None]);
}

/// Terraform reads the anti-affinity group of every namespace that it manages, even if none is set.
#[test]
fn anti_affinity_group_round_trips() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "namespaces/public/default/antiAffinity";
    let group = || admin(&broker, "GET", path, "");
    assert_eq!(group(), (200, String::new()));
    assert_eq!(admin(&broker, "POST", path, r#"" ""#).0, 412);
    assert_eq!(admin(&broker, "POST", path, r#""apart""#).0, 204);
    assert_eq!(group(), (200, r#""apart""#.to_owned()));
    assert_eq!(admin(&broker, "DELETE", path, "").0, 204);
    assert_eq!(group(), (200, String::new()));
}

#[test]
fn producer_on_partitioned_base_name_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    // Simulates a client that fetched the partition metadata before the topic was created.
    let partitions = "persistent/public/default/wide/partitions";
    assert_eq!(admin(&broker, "PUT", partitions, "3").0, 204);
    let mut producer = Peer::connected(&broker);
    producer.send_text("PRODUCER topic=\"wide\" producer_id=1 request_id=1");
    let response = producer.receive_text();
    assert!(response.contains("NotAllowedError"), "{response}");
    assert!(response.contains("is a partitioned topic"), "{response}");
    let listed = get_json(&broker, "persistent/public/default");
    assert_eq!(listed.as_array().map(Vec::len), Some(3), "{listed}");
}

#[test]
fn partitioned_topic_tolerates_a_deleted_partition() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "persistent/public/default/wide";
    let partitions = format!("{path}/partitions");
    let given = json!({"partitions": 3, "properties": {"owner": "a"}});
    let created = admin(&broker, "PUT", &partitions, &given.to_string());
    assert_eq!(created.0, 204, "{created:?}");
    let subscription = format!("{path}/subscription/s");
    assert_eq!(admin(&broker, "PUT", &subscription, "\"earliest\"").0, 204);
    let one = format!("{path}-partition-1");
    assert_eq!(admin(&broker, "DELETE", &one, "").0, 204);

    let metadata = json!({"partitions": 3, "deleted": false, "properties": {"owner": "a"}});
    assert_eq!(get_json(&broker, &partitions), metadata);
    assert_eq!(
        get_json(&broker, &format!("{path}/subscriptions")),
        json!(["s"])
    );
    for endpoint in ["partitioned-stats", "partitioned-internalStats"] {
        let stats = get_json(&broker, &format!("{path}/{endpoint}"));
        assert_eq!(stats["metadata"], metadata, "{endpoint}");
        let count = stats["partitions"].as_object().map(|all| all.len());
        assert_eq!(count, Some(2), "{endpoint}");
    }
    // Operations on all partitions continue past the deleted one.
    broker.produce("wide-partition-2", &["x"]);
    let backlog = || {
        let stats = get_json(&broker, &format!("{path}-partition-2/stats"));
        stats["subscriptions"]["s"]["msgBacklog"].clone()
    };
    assert_eq!(backlog(), 1);
    let expired = format!("{path}/all_subscription/expireMessages/1000");
    let (status, text) = admin(&broker, "POST", &expired, "");
    assert_ne!(status, 404, "{text}");
    let (status, text) = admin(&broker, "DELETE", &format!("{path}/truncate"), "");
    assert_eq!((status, backlog()), (204, json!(0)), "{text}");
    for (wanted, status) in [("0", 422), ("2", 422), ("4", 204)] {
        assert_eq!(
            admin(&broker, "POST", &partitions, wanted).0,
            status,
            "{wanted}"
        );
    }
    let plain = "persistent/public/default/plain";
    assert_eq!(admin(&broker, "PUT", plain, "").0, 204);
    let grown = admin(&broker, "POST", &format!("{plain}/partitions"), "0");
    assert_eq!(grown.0, 409, "{grown:?}");
}

#[test]
fn clearing_all_backlogs_keeps_the_uncompacted_messages() {
    let folder = tempfile::tempdir().unwrap();
    let settings = ["brokerServiceCompactionThresholdInBytes=1000000"];
    let broker = Broker::start(folder.path(), &settings);
    let path = "persistent/public/default/t";
    assert_eq!(admin(&broker, "PUT", path, "").0, 204);
    let subscription = format!("{path}/subscription/s");
    assert_eq!(admin(&broker, "PUT", &subscription, "\"earliest\"").0, 204);
    broker.produce("t", &["x"]);
    let backlogs = || {
        let stats = get_json(&broker, &format!("{path}/stats"));
        ["s", "__compaction"].map(|name| stats["subscriptions"][name]["msgBacklog"].as_u64())
    };
    let clear = "namespaces/public/default/clearBacklog";
    assert_eq!(admin(&broker, "POST", clear, "").0, 204);
    let truncate = format!("{path}/truncate");
    assert_eq!(admin(&broker, "DELETE", &truncate, "").0, 204);
    assert_eq!(backlogs(), [Some(0), Some(1)]);
    let named = format!("{clear}/__compaction");
    assert_eq!(admin(&broker, "POST", &named, "").0, 204);
    assert_eq!(backlogs(), [Some(0), Some(0)]);
}

#[test]
fn http_lookup_does_not_create_the_topic() {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        "allowAutoTopicCreationType=partitioned",
        "defaultNumPartitions=8",
    ];
    let broker = Broker::start(folder.path(), &settings);
    let path = "/lookup/v2/topic/persistent/public/default/typo";
    let response = call(&broker.web, "GET", path, "").unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    assert_eq!(
        get_json(&broker, "persistent/public/default/partitioned"),
        json!([])
    );
}

#[test]
fn backlog_age_is_reported_without_a_quota() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let _consumer = subscribe(&broker, "t");
    broker.produce("t", &["waits"]);
    let stats = get_json(&broker, "persistent/public/default/t/stats");
    let age = stats["oldestBacklogMessageAgeSeconds"].as_i64();
    assert!(age.is_some_and(|age| (0..60).contains(&age)), "{age:?}");
    assert_eq!(stats["oldestBacklogMessageSubscriptionName"], "s");
}

#[test]
fn why_covers_partitions_with_the_subscription() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let partitions = "persistent/public/default/wide/partitions";
    assert_eq!(admin(&broker, "PUT", partitions, "2").0, 204);
    let _consumer = subscribe(&broker, "wide-partition-0");
    broker.produce("wide-partition-0", &["waits"]);
    let web = format!("http://{}", broker.web);
    let why = |arguments: &[&str]| {
        let mut command = hulse(&["why", "wide", "--url", &web]);
        let output = run(command.args(arguments));
        let text = if output.status.success() {
            output.stdout
        } else {
            output.stderr
        };
        String::from_utf8(text).unwrap()
    };
    assert!(why(&["s"]).contains("permits"), "{}", why(&["s"]));
    assert!(why(&["none"]).contains("Subscription none not found"));
    // Ids as clients print them name the partition.
    let of_first = why(&["s", "1:0:0"]);
    assert!(of_first.contains("permits"), "{of_first}");
    assert!(why(&["s", "1:0"]).contains("LEDGER:ENTRY:PARTITION"));
    assert!(why(&["s", "1:0:2"]).contains("has 2 partitions"));
}

/// A tool that copies a topic passes on all properties of the source topic.
#[test]
fn a_topic_is_made_with_its_properties_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let path = "persistent/public/default/copy";
    let large = json!({"a": "x".repeat(300_000)}).to_string();
    for rejected in [r#"{"hulse.own": "1"}"#, &large] {
        let (status, text) = admin(&broker, "PUT", path, rejected);
        assert_eq!(status, 412, "{text}");
        assert_eq!(admin(&broker, "GET", &format!("{path}/stats"), "").0, 404);
    }
    let copied = r#"{"pulsar.topic.epoch": "7", "hulse.dead-letters": "true", "a": "b"}"#;
    assert_eq!(admin(&broker, "PUT", path, copied).0, 204);
    let kept = get_json(&broker, &format!("{path}/properties"));
    assert_eq!(kept, json!({"a": "b"}));
}

#[test]
fn stats_show_hash_ranges_and_draining_hashes() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let join = |name: &str| {
        let mut consumer = Peer::connected(&broker);
        consumer.send_text(&format!(
            r#"SUBSCRIBE topic="t" subscription="s" subType=Key_Shared consumer_id=1 request_id=1 consumer_name="{name}""#
        ));
        assert_eq!(consumer.receive_text(), "SUCCESS request_id=1");
        consumer
    };
    let mut first = join("first");
    first.send_text("FLOW consumer_id=1 messagePermits=100");
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for key in keys {
        run(&mut hulse(&[
            "produce",
            "t",
            "-k",
            key,
            "-m",
            "m",
            "--url",
            &broker.url,
        ]));
        assert!(first.receive_text().starts_with("MESSAGE"));
    }
    let _second = join("second");

    let stats = get_json(&broker, "persistent/public/default/t/stats");
    let consumers = &stats["subscriptions"]["s"]["consumers"];
    let ranges: Vec<[u32; 2]> =
        serde_json::from_value(consumers[1]["keyHashRangeArrays"].clone()).unwrap();
    let mut moved = Vec::from(keys.map(|key| consistent_sticky_key_hash(key.as_bytes())));
    moved.retain(|hash| ranges.iter().any(|[from, to]| (from..=to).contains(&hash)));
    moved.sort_unstable();
    assert!((1..keys.len()).contains(&moved.len()), "{moved:?}");
    let draining = moved
        .iter()
        .map(|hash| json!({"hash": hash, "unackMsgs": 1, "blockedAttempts": 0}));
    assert_eq!(consumers[0]["drainingHashes"], Value::from_iter(draining));
    assert_eq!(consumers[0]["drainingHashesCount"], moved.len());
    assert_eq!(consumers[1]["drainingHashes"], json!([]));
}

#[test]
fn subscription_operations_work_while_one_partition_remains() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    for (method, path, body, status) in [
        ("PUT", "p/partitions", "2", 204),
        ("PUT", "p/subscription/s", "", 204),
        ("DELETE", "p-partition-0", "", 204),
        ("GET", "p/subscription/s/properties", "", 200),
        (
            "GET",
            "p/subscription/s/replicatedSubscriptionStatus",
            "",
            200,
        ),
        ("POST", "p/subscription/s/skip_all", "", 204),
        ("DELETE", "p/subscription/s", "", 204),
        ("DELETE", "p-partition-1", "", 204),
        ("POST", "p/subscription/s/skip_all", "", 404),
        ("DELETE", "p/subscription/s", "", 404),
    ] {
        let response = admin(
            &broker,
            method,
            &format!("persistent/public/default/{path}"),
            body,
        );
        assert_eq!(response.0, status, "{method} {path}: {}", response.1);
    }
}
