//! Tiered storage in a directory. `cargo xtask test offload` covers S3 and failures.

use crate::support::{Broker, hulse, run, text};
use hulse_admin_compare::http::call;
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;

const NAMESPACE: &str = "/admin/v2/namespaces/public/default";
const TOPIC: &str = "/admin/v2/persistent/public/default/t";
const ALL_LEDGERS: &str = r#"{"ledgerId":9223372036854775807,"entryId":0}"#;

fn start(data: &TempDir, objects: &TempDir) -> Broker {
    let uri = format!("fileSystemURI=file://{}", objects.path().display());
    let sets = [
        "managedLedgerOffloadDriver=filesystem",
        &uri,
        "managedLedgerOffloadDeletionLagMs=0",
        "defaultRetentionTimeInMinutes=-1",
        "defaultRetentionSizeInMB=-1",
    ];
    Broker::start(data.path(), &sets)
}

#[track_caller]
fn expect(broker: &Broker, status: u16, method: &str, path: &str, body: &str) -> Value {
    let response = call(&broker.web, method, path, body).unwrap();
    assert_eq!(
        response.status, status,
        "{method} {path}: {}",
        response.body
    );
    serde_json::from_str(&response.body).unwrap_or_default()
}

#[track_caller]
fn of_topic(broker: &Broker, route: &str) -> Value {
    expect(broker, 200, "GET", &format!("{TOPIC}/{route}"), "")
}

#[track_caller]
fn wait_until(condition: impl FnMut() -> bool) {
    hulse_test_servers::wait_until(Duration::from_secs(60), condition).unwrap();
}

fn add_ledger(broker: &Broker, messages: &[&str]) {
    broker.produce("t", messages);
    expect(broker, 204, "PUT", &format!("{TOPIC}/unload"), "");
}

fn offload(broker: &Broker, message_id: &str) -> Value {
    expect(broker, 204, "PUT", &format!("{TOPIC}/offload"), message_id);
    wait_until(|| of_topic(broker, "offload")["status"] != "RUNNING");
    of_topic(broker, "offload")
}

fn files(directory: &TempDir) -> usize {
    std::fs::read_dir(directory.path()).unwrap().count()
}

#[test]
fn offloaded_ledgers_are_read_reported_and_removed() {
    let (data, objects) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let broker = start(&data, &objects);
    add_ledger(&broker, &["a", "b"]);
    add_ledger(&broker, &["c"]);
    let ledgers = of_topic(&broker, "internalStats")["ledgers"].take();
    let (first, second) = (&ledgers[0]["ledgerId"], &ledgers[1]["ledgerId"]);
    let status = offload(
        &broker,
        &json!({"ledgerId": second, "entryId": 0}).to_string(),
    );
    assert_eq!(status["status"], "SUCCESS", "{status}");
    assert_eq!(status["firstUnoffloadedMessage"]["ledgerId"], *second);
    let internal = of_topic(&broker, "internalStats");
    assert_eq!(internal["ledgers"][0]["offloaded"], true);
    assert_eq!(internal["ledgers"][1]["offloaded"], false);
    let stats = of_topic(&broker, "stats");
    assert_eq!(stats["offloadedStorageSize"], ledgers[0]["size"]);
    assert_eq!(stats["lastOffloadLedgerId"], *first);
    assert_ne!(stats["lastOffloadSuccessTimeStamp"], 0);
    assert_eq!(
        broker.metric("pulsar_storage_offloaded_size"),
        ledgers[0]["size"].as_f64()
    );

    // The threshold reaches a topic that is not loaded.
    expect(&broker, 204, "PUT", &format!("{TOPIC}/unload"), "");
    expect(
        &broker,
        204,
        "PUT",
        &format!("{NAMESPACE}/offloadThreshold"),
        "0",
    );
    wait_until(|| files(&objects) == 4);
    wait_until(|| of_topic(&broker, "internal-info")["ledgers"][1]["bookkeeperDeleted"] == true);
    broker.kill();

    let broker = start(&data, &objects);
    assert_eq!(broker.consume("t", 3, &["-s", "s"]), ["a", "b", "c"]);
    expect(
        &broker,
        204,
        "POST",
        &format!("{TOPIC}/subscription/s/resetcursor/1"),
        "",
    );
    assert_eq!(broker.consume("t", 3, &["-s", "s"]), ["a", "b", "c"]);
    assert!(broker.metric("pulsar_ledgeroffloader_read_bytes") > Some(0.0));
    let retention = json!({"retentionTimeInMinutes": 0, "retentionSizeInMB": 0}).to_string();
    expect(
        &broker,
        204,
        "POST",
        &format!("{NAMESPACE}/retention"),
        &retention,
    );
    wait_until(|| files(&objects) == 0);
}

#[test]
fn a_policy_cannot_name_a_directory_or_an_endpoint() {
    let [data, objects, other] = [(); 3].map(|()| TempDir::new().unwrap());
    let broker = start(&data, &objects);
    add_ledger(&broker, &["a"]);
    let directory =
        json!({"managedLedgerOffloadDriver": "filesystem", "fileSystemURI": other.path()});
    let endpoint = json!({
        "managedLedgerOffloadDriver": "aws-s3",
        "s3ManagedLedgerOffloadBucket": "b",
        "s3ManagedLedgerOffloadServiceEndpoint": format!("http://{}", broker.web),
        "s3ManagedLedgerOffloadCredentialId": "id",
        "s3ManagedLedgerOffloadCredentialSecret": "secret",
    });
    for (policy, reason) in [
        (directory, "fileSystemURI"),
        (endpoint, "hulse.offloadAllowedEndpoints"),
    ] {
        let path = format!("{NAMESPACE}/offloadPolicies");
        let response = call(&broker.web, "POST", &path, &policy.to_string()).unwrap();
        let mut headers = response.headers.iter();
        assert!(headers.any(|(name, text)| name == "warning" && text.contains(reason)));
        let status = offload(&broker, ALL_LEDGERS);
        assert!(status["lastError"].to_string().contains(reason), "{status}");
    }
    assert_eq!((files(&objects), files(&other)), (0, 0));
}

/// The statuses and bodies are those of Apache Pulsar 4.0.8 without an offloader.
#[test]
fn the_routes_answer_like_pulsars() {
    let data = TempDir::new().unwrap();
    let broker = Broker::start(data.path(), &[]);
    let route = format!("{TOPIC}/offload");
    expect(&broker, 404, "GET", &route, "");
    expect(&broker, 204, "PUT", TOPIC, "");
    let none = json!({"ledgerId": -1, "entryId": -1, "partitionIndex": -1, "batchSize": 0, "batchIndex": -1});
    let not_run = json!({"status": "NOT_RUN", "lastError": "", "firstUnoffloadedMessage": none});
    assert_eq!(of_topic(&broker, "offload"), not_run);
    assert_eq!(
        expect(&broker, 400, "PUT", &route, "")["reason"],
        "messageId is null"
    );
    assert_eq!(offload(&broker, ALL_LEDGERS)["status"], "ERROR");
    expect(&broker, 204, "PUT", &format!("{TOPIC}2/partitions"), "2");
    for route in [
        format!("{TOPIC}2/offload"),
        route.replace("/persistent", "/non-persistent"),
    ] {
        expect(&broker, 404, "GET", &route, "");
        expect(&broker, 404, "PUT", &route, ALL_LEDGERS);
    }
    for (driver, reason) in [
        ("x", "The driver is not supported"),
        ("S3", "The bucket must be specified"),
    ] {
        let policy = json!({"managedLedgerOffloadDriver": driver}).to_string();
        let error = expect(
            &broker,
            412,
            "POST",
            &format!("{NAMESPACE}/offloadPolicies"),
            &policy,
        );
        assert!(error["reason"].to_string().contains(reason), "{error}");
    }
}

#[test]
fn the_configuration_listing_hides_the_credentials() {
    let sets =
        ["Id", "Secret"].map(|part| format!("s3ManagedLedgerOffloadCredential{part}=hunter2"));
    let listing = text(run(&mut hulse(&[
        "config", "--set", &sets[0], "--set", &sets[1],
    ])));
    assert!(
        listing.contains("s3ManagedLedgerOffloadCredentialSecret"),
        "{listing}"
    );
    assert!(!listing.contains("hunter2"), "{listing}");
}
