//! How the admin API treats unusual, incomplete and hostile requests. Cases in which Hulse answers
//! exactly like Pulsar are rows of `tests/data/admin-of-pulsar-4.0.8.tsv`.

use crate::peer::Peer;
use crate::support::{Broker, standalone};
use hulse_admin_compare::http::call;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{CommandSend, KeyValue, MessageMetadata};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use tempfile::TempDir;

const NAMESPACE: &str = "namespaces/public/default";
const TOPIC: &str = "persistent/public/default/t";

fn start(sets: &[&str]) -> (TempDir, Broker) {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), sets);
    (folder, broker)
}

/// Sends an admin request, checks its status and returns the body.
#[track_caller]
fn expect(broker: &Broker, status: u16, method: &str, path: &str, body: &str) -> String {
    let response = call(&broker.web, method, &format!("/admin/v2/{path}"), body).unwrap();
    assert_eq!(
        response.status, status,
        "{method} {path}: {}",
        response.body
    );
    response.body
}

#[track_caller]
fn get_json(broker: &Broker, path: &str) -> Value {
    serde_json::from_str(&expect(broker, 200, "GET", path, "")).unwrap()
}

/// Sends a request with extra header lines and returns the response as it was on the wire.
fn raw(broker: &Broker, method: &str, path: &str, headers: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(&broker.web).unwrap();
    let (host, length) = (&broker.web, body.len());
    let request = format!(
        "{method} /admin/v2/{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\
         Content-Length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

fn producer(broker: &Broker, topic: &str) -> Peer {
    let mut peer = Peer::connected(broker);
    peer.send_text(&format!(
        "PRODUCER topic=\"{topic}\" producer_id=1 request_id=1"
    ));
    let response = peer.receive_text();
    assert!(response.starts_with("PRODUCER_SUCCESS"), "{response}");
    peer
}

/// Its receipts would be for messages that no new consumer finds.
#[test]
fn a_producer_does_not_create_the_partitions_of_a_deleted_topic_again() {
    let (_folder, broker) = start(&[]);
    let partitions = format!("{TOPIC}/partitions");
    expect(&broker, 204, "PUT", &partitions, "4");
    let mut peer = producer(&broker, "t-partition-3");
    expect(
        &broker,
        204,
        "DELETE",
        &format!("{partitions}?force=true"),
        "",
    );
    assert!(peer.receive_text().starts_with("CLOSE_PRODUCER"));
    peer.expect(
        r#"PRODUCER topic="t-partition-3" producer_id=1 request_id=2"#,
        "ERROR",
    );
    assert_eq!(get_json(&broker, "persistent/public/default"), json!([]));
    expect(&broker, 204, "PUT", &partitions, "2");
    producer(&broker, "t-partition-1");
}

#[test]
fn a_producer_creates_a_partition_of_a_topic_that_never_existed() {
    let (_folder, broker) = start(&[]);
    producer(&broker, "t-partition-2");
    assert_eq!(
        get_json(&broker, "persistent/public/default"),
        json!(["persistent://public/default/t-partition-2"])
    );
    expect(&broker, 409, "PUT", &format!("{TOPIC}/partitions"), "3");

    let schema = "schemas/public/default/t/schema";
    expect(&broker, 200, "POST", schema, r#"{"type":"STRING"}"#);
    expect(&broker, 404, "DELETE", TOPIC, "");
    assert_eq!(get_json(&broker, schema)["type"], "STRING");
    for namesake in [TOPIC, "non-persistent/public/default/t"] {
        expect(&broker, 204, "PUT", namesake, "");
        expect(&broker, 204, "DELETE", namesake, "");
        assert_eq!(get_json(&broker, schema)["type"], "STRING");
    }

    expect(
        &broker,
        204,
        "DELETE",
        &format!("{TOPIC}-partition-2?force=true"),
        "",
    );
    producer(&broker, "t-partition-2");
}

#[test]
fn a_partitioned_topic_is_not_created_over_a_plain_one() {
    let (_folder, broker) = start(&[]);
    expect(&broker, 204, "PUT", &format!("{TOPIC}2/partitions"), "2");
    for domain in ["persistent", "non-persistent"] {
        let plain = format!("{domain}/public/default/plain");
        expect(&broker, 204, "PUT", &plain, "");
        expect(&broker, 409, "PUT", &format!("{plain}/partitions"), "2");
    }
    assert_eq!(
        get_json(&broker, "persistent/public/default/partitioned"),
        json!(["persistent://public/default/t2"])
    );
}

/// Pulsar answers 500 for the subscription, and stores the schema under the topic `a b`.
#[test]
fn names_that_pulsar_decodes_too_often_stay_usable() {
    let (_folder, broker) = start(&[]);
    expect(
        &broker,
        204,
        "PUT",
        &format!("{TOPIC}/subscription/100%25"),
        "",
    );
    assert_eq!(
        get_json(&broker, &format!("{TOPIC}/subscriptions")),
        json!(["100%"])
    );
    let schema = |topic: &str| format!("schemas/public/default/{topic}/schema");
    expect(
        &broker,
        200,
        "POST",
        &schema("a%2Bb"),
        r#"{"type":"STRING"}"#,
    );
    expect(&broker, 200, "GET", &schema("a%2Bb"), "");
    expect(&broker, 404, "GET", &schema("a+b"), "");
}

/// Pulsar takes 0 for the omitted field, which discards the backlog or the retained messages.
#[test]
fn omitted_field_that_would_delete_data_is_refused_by_name() {
    let (_folder, broker) = start(&[]);
    broker.produce("t", &["kept"]);
    let forever = r#"{"retentionSizeInMB":-1,"retentionTimeInMinutes":-1}"#;
    expect(
        &broker,
        204,
        "POST",
        &format!("{NAMESPACE}/retention"),
        forever,
    );
    let refused = |method: &str, path: &str, body: &str, field: &str| {
        let reason = expect(&broker, 400, method, path, body);
        assert!(reason.contains(field), "{path} {body}: {reason}");
    };
    let by_age = r#"{"limitTime":3600,"policy":"consumer_backlog_eviction"}"#;
    let before = get_json(&broker, NAMESPACE);
    for owner in [NAMESPACE, TOPIC] {
        for (policy, body, field) in [
            ("backlogQuota", by_age, "limitSize"),
            (
                "backlogQuota",
                r#"{"limitSize":null,"policy":"consumer_backlog_eviction"}"#,
                "limitSize",
            ),
            ("retention", "{}", "retentionSizeInMB"),
            (
                "retention",
                r#"{"retentionTime":10,"retentionSizeInMB":0}"#,
                "retentionTimeInMinutes",
            ),
            (
                "inactiveTopicPolicies",
                r#"{"deleteWhileInactive":true}"#,
                "maxInactiveDurationSeconds",
            ),
        ] {
            refused("POST", &format!("{owner}/{policy}"), body, field);
        }
    }
    refused(
        "POST",
        &format!("{NAMESPACE}/retention"),
        "",
        "retentionSizeInMB",
    );
    refused(
        "POST",
        &format!("{NAMESPACE}/deduplication"),
        "",
        "cannot be empty",
    );
    refused("POST", &format!("{TOPIC}/messageTTL"), "3600", "messageTTL");
    let policies = format!(r#"{{"backlog_quota_map":{{"destination_storage":{by_age}}}}}"#);
    refused("PUT", "namespaces/public/new", &policies, "limitSize");
    assert_eq!(get_json(&broker, NAMESPACE), before);
    assert_eq!(
        get_json(&broker, &format!("{TOPIC}/backlogQuotaMap")),
        json!({})
    );
    expect(
        &broker,
        204,
        "POST",
        &format!("{TOPIC}/backlogQuota?backlogQuotaType=message_age"),
        by_age,
    );
    assert_eq!(broker.consume("t", 1, &["-s", "s"]), ["kept"]);
}

#[test]
fn web_page_from_another_origin_cannot_change_state() {
    let (_folder, broker) = start(&[]);
    let ttl = format!("{NAMESPACE}/messageTTL");
    expect(&broker, 204, "POST", &ttl, "7");
    for origin in [
        "http://example.com",
        "null",
        "file://",
        "http://127.0.0.1:1",
    ] {
        let headers = format!("Origin: {origin}\r\nContent-Type: text/plain\r\n");
        for (method, path) in [("POST", &*ttl), ("DELETE", &ttl), ("PUT", TOPIC)] {
            let response = raw(&broker, method, path, &headers, "1");
            assert!(
                response.starts_with("HTTP/1.1 403") && response.contains(origin),
                "{response}"
            );
        }
        assert!(raw(&broker, "GET", &ttl, &headers, "").ends_with("\r\n7"));
    }
    for headers in [
        // What `curl -d` sends.
        "Content-Type: application/x-www-form-urlencoded\r\n",
        &format!("Origin: http://{}\r\n", broker.web),
        "Origin: https://console.example.com\r\nX-Forwarded-Host: console.example.com\r\n",
        "Origin: https://console.example.com\r\nSec-Fetch-Site: same-origin\r\n",
    ] {
        let response = raw(&broker, "POST", &ttl, headers, "1");
        assert!(
            response.starts_with("HTTP/1.1 204"),
            "{headers}: {response}"
        );
    }
}

#[test]
fn json_with_too_many_values_is_refused_and_no_body_is_echoed() {
    let (_folder, broker) = start(&[]);
    let objects = |count: usize| format!("[{}]", vec![r#"{"":0}"#; count].join(","));
    let retention = format!("{NAMESPACE}/retention");
    let reason = expect(&broker, 400, "POST", &retention, &objects(140_000));
    assert!(reason.contains("too many JSON values"), "{reason}");
    for body in [objects(5_000), format!("\"{}\"", "x".repeat(1_000_000))] {
        for (method, path) in [
            ("POST", &*retention),
            ("PUT", &format!("{NAMESPACE}/properties")),
            ("PUT", &format!("{TOPIC}/partitions")),
            ("PUT", "tenants/new"),
        ] {
            let reason = expect(&broker, 400, method, path, &body);
            assert!(reason.len() < 2_000, "{path}: {} bytes", reason.len());
        }
    }
    let properties: Value = (0..20_000).map(|n| (format!("key{n}"), "value")).collect();
    expect(
        &broker,
        204,
        "PUT",
        &format!("{NAMESPACE}/properties"),
        &properties.to_string(),
    );
}

#[test]
fn names_that_are_too_long_are_refused_with_the_limit() {
    let (_folder, broker) = start(&[]);
    let long = "x".repeat(9_000);
    // The name fits, but not with `-partition-1`.
    let almost = "x".repeat(8_128 - "persistent://public/default/".len());
    let tenant = r#"{"allowedClusters":["standalone"]}"#;
    let of_long_cluster = json!({"allowedClusters": [long]}).to_string();
    for (method, path, body) in [
        ("PUT", format!("namespaces/public/{long}"), ""),
        ("GET", format!("namespaces/public/{long}/retention"), ""),
        ("GET", format!("persistent/public/{long}"), ""),
        ("PUT", format!("tenants/{long}"), tenant),
        ("PUT", "tenants/new".to_owned(), &of_long_cluster),
        ("PUT", format!("clusters/{long}"), "{}"),
        ("PUT", format!("persistent/public/default/{long}"), ""),
        (
            "PUT",
            format!("persistent/public/default/{almost}/partitions"),
            "2",
        ),
        ("PUT", format!("{TOPIC}/subscription/{long}"), ""),
    ] {
        let reason = expect(&broker, 412, method, &path, body);
        assert!(reason.contains("long") && reason.len() < 2_000, "{reason}");
    }
    let longest = format!("namespaces/public/{}", &long[..8_128 - "public".len()]);
    expect(&broker, 204, "PUT", &longest, "");
    expect(&broker, 204, "DELETE", &longest, "");
}

/// The Java admin client compares the names that start with `X-Pulsar-PROPERTY` case-sensitively.
#[test]
fn message_headers_have_pulsars_exact_spelling() {
    let (_folder, broker) = start(&[]);
    let mut peer = producer(&broker, "t");
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        properties: vec![KeyValue {
            key: Some("color".to_owned()),
            value: Some("red".to_owned()),
        }],
        ..MessageMetadata::default()
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..CommandSend::default()
    };
    peer.publish(send, &encode_entry(&metadata, b"x"));
    assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
    let ledger = &get_json(&broker, &format!("{TOPIC}/lastMessageId"))["ledgerId"];
    for path in [
        "subscription/s/position/1",
        "examinemessage",
        &format!("ledger/{ledger}/entry/0"),
    ] {
        let response = raw(&broker, "GET", &format!("{TOPIC}/{path}"), "", "");
        for line in [
            r#"X-Pulsar-PROPERTY: {"color":"red"}"#,
            &format!("X-Pulsar-Message-ID: {ledger}:0"),
            "X-Pulsar-publish-time: 1970-01-01T00:00:00.001Z",
        ] {
            assert!(
                response.lines().any(|found| found == line),
                "{line}: {response}"
            );
        }
    }
}

/// Pulsar refuses these too, except `""` and `0.5`, which it takes for 0 or false.
#[test]
fn values_without_a_clear_meaning_are_not_coerced() {
    let (_folder, broker) = start(&[]);
    for body in [r#""3.0""#, r#""three""#, "true", "[3]", r#""""#, "0.5"] {
        expect(&broker, 400, "PUT", &format!("{TOPIC}/partitions"), body);
        expect(
            &broker,
            400,
            "POST",
            &format!("{NAMESPACE}/messageTTL"),
            body,
        );
    }
    for (policy, body) in [
        (
            "backlogQuota",
            r#"{"limitSize":0.5,"policy":"consumer_backlog_eviction"}"#,
        ),
        (
            "retention",
            r#"{"retentionTimeInMinutes":0.5,"retentionSizeInMB":0.5}"#,
        ),
    ] {
        expect(&broker, 400, "POST", &format!("{NAMESPACE}/{policy}"), body);
    }
    for body in [r#""yes""#, r#""tRue""#, r#""1""#, "1.0", r#""""#] {
        expect(
            &broker,
            400,
            "POST",
            &format!("{NAMESPACE}/deduplication"),
            body,
        );
    }
}

/// Pulsar 4.0.8 allows the same methods, and OPTIONS.
#[test]
fn wrong_method_gets_405_with_the_allowed_ones() {
    let (_folder, broker) = start(&[]);
    for (method, path, allowed) in [
        ("DELETE", "tenants", "GET"),
        ("PATCH", "tenants/public", "DELETE, GET, POST, PUT"),
        ("GET", TOPIC, "DELETE, PUT"),
        ("GET", &format!("{TOPIC}/unload"), "PUT"),
        ("GET", &format!("{NAMESPACE}/backlogQuota"), "DELETE, POST"),
        (
            "PUT",
            &format!("{NAMESPACE}/retention"),
            "DELETE, GET, POST",
        ),
        (
            "POST",
            &format!("{NAMESPACE}/properties"),
            "DELETE, GET, PUT",
        ),
    ] {
        let response = raw(&broker, method, path, "", "");
        assert!(
            response.starts_with("HTTP/1.1 405")
                && response.contains(&format!("\nallow: {allowed}\r")),
            "{response}"
        );
    }
    expect(
        &broker,
        400,
        "POST",
        "namespaces/grantPermissionsOnTopics",
        "[]",
    );
    expect(
        &broker,
        204,
        "PUT",
        "persistent/public/default/partitioned",
        "",
    );
}

#[test]
fn applied_policies_are_inherited() {
    let (_folder, broker) = start(&["isSchemaValidationEnforced=true"]);
    expect(&broker, 204, "PUT", TOPIC, "");
    let offload = |owner: &str| format!("{owner}/offloadPolicies");
    let applied = || get_json(&broker, &format!("{}?applied=true", offload(TOPIC)));
    let mut policies =
        json!({"managedLedgerOffloadDriver": "aws-s3", "managedLedgerOffloadBucket": "a"});
    expect(
        &broker,
        204,
        "POST",
        &offload(NAMESPACE),
        &policies.to_string(),
    );
    assert_eq!(applied(), policies);
    assert_eq!(expect(&broker, 200, "GET", &offload(TOPIC), ""), "");
    expect(
        &broker,
        204,
        "PUT",
        &format!("{NAMESPACE}/offloadThreshold"),
        "100",
    );
    let own = r#"{"managedLedgerOffloadBucket":"b","managedLedgerOffloadDriver":null}"#;
    expect(&broker, 204, "POST", &offload(TOPIC), own);
    policies["managedLedgerOffloadBucket"] = json!("b");
    policies["managedLedgerOffloadThresholdInBytes"] = json!(100);
    assert_eq!(applied(), policies);
    let validation = format!("{NAMESPACE}/schemaValidationEnforced");
    assert_eq!(get_json(&broker, &validation), false);
    assert_eq!(
        get_json(&broker, &format!("{validation}?applied=true")),
        true
    );
}

/// As in Pulsar, the call fails but the other partitions comply.
#[test]
fn partition_without_the_subscription_does_not_stop_the_others() {
    let (_folder, broker) = start(&[]);
    expect(&broker, 204, "PUT", &format!("{TOPIC}/partitions"), "3");
    for index in [0, 2] {
        expect(
            &broker,
            204,
            "PUT",
            &format!("{TOPIC}-partition-{index}/subscription/s"),
            "",
        );
        broker.produce(&format!("t-partition-{index}"), &["one"]);
    }
    for (action, backlog) in [("skip_all", 0), ("resetcursor/0", 2)] {
        expect(
            &broker,
            404,
            "POST",
            &format!("{TOPIC}/subscription/s/{action}"),
            "",
        );
        let stats = get_json(&broker, &format!("{TOPIC}/partitioned-stats"));
        assert_eq!(
            stats["subscriptions"]["s"]["msgBacklog"], backlog,
            "{action}"
        );
    }
}

#[test]
fn changes_and_refusals_are_logged_escaped_and_rate_limited() {
    let folder = tempfile::tempdir().unwrap();
    let mut broker = Broker::spawn(standalone(folder.path(), &[]).stderr(Stdio::piped()));
    let mut stderr = broker.stderr();
    let log = std::thread::spawn(move || std::io::read_to_string(&mut stderr).unwrap());
    expect(
        &broker,
        404,
        "DELETE",
        "persistent/public/default/a%1B%0Ab",
        "",
    );
    expect(
        &broker,
        412,
        "POST",
        "brokers/configuration/nope/secret",
        "",
    );
    expect(&broker, 404, "GET", "tenants/absent", "");
    let started = std::time::Instant::now();
    for _ in 0..200 {
        expect(&broker, 412, "PUT", "tenants/flood", "");
    }
    let allowed = 20 * (started.elapsed().as_secs() as usize + 2);
    expect(
        &broker,
        204,
        "POST",
        &format!("{NAMESPACE}/messageTTL"),
        "60",
    );
    broker.signal("TERM");
    let log = log.join().unwrap();
    for text in [
        "admin change: POST /admin/v2/namespaces/public/default/messageTTL from 127.0.0.1:",
        r"with 404: Topic persistent://public/default/a\u{1b}\nb not found",
        "refused POST /admin/v2/brokers/configuration/nope from",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
    assert!(!log.contains("secret") && !log.contains("absent"), "{log}");
    assert!(log.matches("tenants/flood").count() <= allowed, "{log}");
}

#[test]
fn status_page_follows_its_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (_folder, broker) = start(&[&format!("statusFilePath={}", file.path().display())]);
    assert_eq!(broker.get("/status.html"), (200, "OK".to_owned()));
    file.close().unwrap();
    assert_eq!(broker.get("/status.html").0, 404);
    assert_eq!(broker.get("/admin/clusters").1, r#"["standalone"]"#);
}

/// The field names are those of Pulsar 4.0.8.
#[test]
fn internal_info_lists_ledgers_and_cursors() {
    let (_folder, broker) = start(&[]);
    expect(&broker, 404, "GET", &format!("{TOPIC}/internal-info"), "");
    expect(&broker, 204, "PUT", &format!("{TOPIC}/partitions"), "1");
    let (partition, subscription) = (
        format!("{TOPIC}-partition-0"),
        format!("{TOPIC}/subscription/a%252Fb"),
    );
    expect(&broker, 204, "PUT", &subscription, "");
    broker.produce("t-partition-0", &["one"]);
    expect(
        &broker,
        204,
        "POST",
        &format!("{subscription}/skip_all"),
        "",
    );
    let ledger = &get_json(&broker, &format!("{partition}/lastMessageId"))["ledgerId"];
    let info = get_json(&broker, &format!("{partition}/internal-info"));
    assert_eq!(
        info["ledgers"],
        json!([{"ledgerId": ledger, "isOffloaded": false}])
    );
    assert_eq!(
        info["cursors"]["a%2Fb"]["markDelete"],
        json!({"ledgerId": ledger, "entryId": 0})
    );
    let all = get_json(&broker, &format!("{TOPIC}/internal-info"));
    assert_eq!(
        all["partitions"]["persistent://public/default/t-partition-0"],
        info
    );
}

/// As in Pulsar 4.0.8, except for the ledger's id.
#[test]
fn empty_topic_reports_one_empty_open_ledger() {
    let (_folder, broker) = start(&[]);
    expect(&broker, 204, "PUT", TOPIC, "");
    let stats = get_json(&broker, &format!("{TOPIC}/internalStats"));
    assert_eq!(stats["state"], "LedgerOpened");
    let ledger = json!({"ledgerId": -1, "entries": 0, "size": 0, "offloaded": false, "underReplicated": false});
    assert_eq!(stats["ledgers"], json!([ledger]));
    assert_eq!(stats["lastConfirmedEntry"], "-1:-1");
}

/// The Go client sends null for maps that it has not filled.
#[test]
fn null_subscription_permissions_read_as_none() {
    let (_folder, broker) = start(&[]);
    let policies = r#"{"auth_policies":{"subscription_auth_roles":null}}"#;
    expect(&broker, 204, "PUT", "namespaces/public/n", policies);
    let roles = get_json(&broker, "namespaces/public/n/permissions/subscription");
    assert_eq!(roles, json!({}));
}

#[test]
fn a_compacted_topic_gets_more_partitions() {
    use crate::process::regions::{TOPICS, admin, stats, wait_for};
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    admin(&broker, "PUT", &format!("{TOPICS}/t/partitions"), 1);
    broker.produce("t", &["m"]);
    admin(&broker, "PUT", &format!("{TOPICS}/t/compaction"), ());
    wait_for(
        || stats(&broker, "t-partition-0")["subscriptions"]["__compaction"].is_object(),
        true,
    );
    admin(&broker, "POST", &format!("{TOPICS}/t/partitions"), 2);
    // Without it, the new partition's keys would be deleted before the next compaction.
    wait_for(
        || stats(&broker, "t-partition-1")["subscriptions"]["__compaction"].is_object(),
        true,
    );
}

#[test]
fn reserved_and_partition_names_and_defaults_are_answered_as_by_pulsar() {
    let (_folder, broker) = start(&["managedLedgerOffloadAutoTriggerSizeThresholdBytes=5000"]);
    expect(&broker, 204, "PUT", TOPIC, "");
    let applied = get_json(&broker, &format!("{TOPIC}/offloadPolicies?applied=true"));
    assert_eq!(applied["managedLedgerOffloadThresholdInBytes"], 5000);

    let wide = "persistent/public/default/u";
    expect(&broker, 204, "PUT", &format!("{wide}/partitions"), "1");
    for topic in [TOPIC, wide] {
        let properties = || {
            call(
                &broker.web,
                "GET",
                &format!("/admin/v2/{topic}/properties"),
                "",
            )
            .unwrap()
            .body
        };
        let before = properties();
        expect(
            &broker,
            204,
            "DELETE",
            &format!("{topic}/properties?key=a"),
            "",
        );
        assert_eq!(properties(), before);
    }
    for (method, route) in [
        ("DELETE", "partitions"),
        ("POST", "createMissedPartitions"),
        ("GET", "partitioned-stats"),
    ] {
        expect(
            &broker,
            412,
            method,
            &format!("{wide}-partition-0/{route}"),
            "",
        );
    }
    expect(&broker, 404, "GET", "non-persistent/public/missing", "");
    expect(
        &broker,
        200,
        "PUT",
        "clusters/global",
        r#"{"serviceUrl":"http://x:1"}"#,
    );
    assert_eq!(get_json(&broker, "clusters"), json!(["standalone"]));
}

#[test]
fn a_warning_of_too_little_memory_names_each_key_once() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let mut command = standalone(
        &folder.path().join("data"),
        &["managedLedgerCacheSizeMB=1000000"],
    );
    let _broker = Broker::spawn(command.stderr(std::fs::File::create(&log).unwrap()));
    let read = || std::fs::read_to_string(&log).unwrap();
    crate::process::regions::wait_for(|| read().contains("may be killed"), true);
    assert_eq!(read().matches("hulse.shards").count(), 1, "{}", read());
}
