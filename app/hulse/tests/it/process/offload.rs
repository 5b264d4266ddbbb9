//! Tiered storage in a directory, and its settings. `cargo xtask test offload` covers S3 and failures.

use crate::support::{Broker, hulse, run, standalone, text};
use hulse_admin_compare::http::call;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::mpsc;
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
fn the_command_offloads_the_closed_ledgers() {
    let (data, objects) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let broker = start(&data, &objects);
    add_ledger(&broker, &["a"]);
    broker.produce("t", &["b"]);
    let mut command = crate::support::hulse(&["topics", "offload", "t", "--url", &broker.url]);
    crate::support::text(crate::support::run(&mut command));
    let ledgers = of_topic(&broker, "internalStats")["ledgers"].take();
    assert_eq!(
        [&ledgers[0]["offloaded"], &ledgers[1]["offloaded"]],
        [true, false]
    );
    // Until the next message, no ledger is open.
    expect(&broker, 204, "PUT", &format!("{TOPIC}/unload"), "");
    crate::support::text(crate::support::run(&mut command));
    let ledgers = of_topic(&broker, "internalStats")["ledgers"].take();
    assert_eq!(ledgers[1]["offloaded"], true);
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

#[test]
fn all_ways_to_set_and_read_a_setting_agree() {
    let data = TempDir::new().unwrap();
    let sets = [
        "managedLedgerOffloadDriver=filesystem",
        "s3ManagedLedgerOffloadCredentialSecret=hunter2",
        "managedLedgerOffloadThresholdInBytes=1",
        "managedLedgerOffloadAutoTriggerSizeThresholdBytes=9",
        "managedLedgerOffloadThresholdInSeconds=1",
        "managedLedgerOffloadDeletionLagInMillis=1",
        "managedLedgerOffloadDeletionLagMs=9",
        "managedLedgerOffloadedReadPriority=bookkeeper-first",
    ];
    let broker = Broker::start(data.path(), &sets);
    let get = |path: &str| expect(&broker, 200, "GET", path, "");
    let change = |method, path: &str, body: &str| expect(&broker, 204, method, path, body);
    let runtime = get("/admin/v2/brokers/configuration/runtime");
    assert_eq!(runtime["managedLedgerOffloadDeletionLagMs"], "1");
    for (route, separate, field) in [
        ("offloadThreshold", "offload_threshold", "ThresholdInBytes"),
        (
            "offloadThresholdInSeconds",
            "offload_threshold_in_seconds",
            "ThresholdInSeconds",
        ),
        (
            "offloadDeletionLagMs",
            "offload_deletion_lag_ms",
            "DeletionLagInMillis",
        ),
    ] {
        let namespace = format!("/admin/v2/namespaces/public/{route}");
        let topic = format!("/admin/v2/persistent/public/{route}/t");
        let [route, policy] = [route, "offloadPolicies"].map(|it| format!("{namespace}/{it}"));
        let field = &format!("managedLedgerOffload{field}");
        let applied = || get(&format!("{topic}/offloadPolicies?applied=true"));
        let all = || {
            [
                get(&route),
                get(&policy)[field].take(),
                applied()[field].take(),
            ]
        };
        change("PUT", &namespace, &json!({separate: 2}).to_string());
        change("PUT", &topic, "");
        assert_eq!(all(), [2; 3], "{field}");
        let three = json!({"managedLedgerOffloadDriver": "filesystem", field: 3}).to_string();
        change("POST", &policy, &three);
        assert_eq!(all(), [3; 3], "{field}");
        for value in [-1, 1_i64 << 40] {
            change("PUT", &route, &value.to_string());
            assert_eq!(all(), [value; 3], "{field}");
        }
        change("DELETE", &format!("{namespace}/removeOffloadPolicies"), "");
        assert_eq!(applied()[field], 1, "{field}");
        change(
            "POST",
            &format!("{topic}/offloadPolicies?isGlobal=true"),
            &three,
        );
        assert_eq!(applied()[field], 3, "{field}");
        assert_eq!(
            applied()["managedLedgerOffloadedReadPriority"],
            "BOOKKEEPER_FIRST"
        );
        assert!(!applied().to_string().contains("hunter2"));
    }
}

/// Answers every request with 200. Returns the URL and the heads of the requests.
fn accepting_endpoint() -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let body = json!({"token_endpoint": url, "access_token": "t", "expires_in": 3600}).to_string();
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            drop(sender.send(lines.take_while(|line| !line.is_empty()).collect()));
            let head = "HTTP/1.1 200 OK\r\nETag: 1\r\nConnection: close\r\nContent-Length";
            drop(write!(socket, "{head}: {}\r\n\r\n{body}", body.len()));
            drop(std::io::copy(&mut socket, &mut std::io::sink()));
        }
    });
    (url, requests)
}

#[test]
fn plain_http_needs_no_certificates_and_goes_only_to_the_configured_endpoint() {
    let [data, empty] = [(); 2].map(|()| TempDir::new().unwrap());
    let [(own, requests), (other, stray_requests)] = [(); 2].map(|()| accepting_endpoint());
    let environment = [
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", empty.path().to_str().unwrap()),
        ("AWS_ACCESS_KEY_ID", "BROKER\n"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_METADATA_ENDPOINT", &other),
        ("AWS_ENDPOINT_URL_S3", &other),
        ("ALL_PROXY", &other),
    ];
    let start = |endpoint: &str| {
        let sets = [
            "managedLedgerOffloadDriver=aws-s3",
            "s3ManagedLedgerOffloadBucket=b",
            &format!("s3ManagedLedgerOffloadServiceEndpoint={endpoint}"),
            "defaultRetentionTimeInMinutes=-1",
            "defaultRetentionSizeInMB=-1",
        ];
        let mut command = standalone(data.path(), &sets);
        let broker = Broker::spawn(command.env_clear().envs(environment).stderr(Stdio::null()));
        add_ledger(&broker, &["a"]);
        broker
    };
    let broker = start(&own);
    let status = offload(&broker, ALL_LEDGERS);
    assert_eq!(status["status"], "SUCCESS", "{status}");
    assert!(requests.recv().unwrap().contains("Credential=BROKER/"));

    // The same holds for an OAuth 2.0 issuer.
    let key = r#"data:application/json,{"client_id":"a","client_secret":"b"}"#;
    let parameters = json!({"issuerUrl": own, "privateKey": key}).to_string();
    let plugin = "org.apache.pulsar.client.impl.auth.oauth2.AuthenticationOAuth2";
    let mut produce = hulse(&["produce", "t", "-m", "b", "--url", &broker.url]);
    produce.args(["--auth-plugin", plugin, "--auth-params", &parameters]);
    text(run(produce.env_clear().envs(environment)));
    assert!(requests.try_iter().any(|head| head.starts_with("POST / ")));
    broker.kill();

    let status = offload(&start(""), ALL_LEDGERS).to_string();
    assert!(
        status.contains("set managedLedgerOffloadServiceEndpoint"),
        "{status}"
    );
    assert_eq!(stray_requests.try_recv().ok(), None);
}

#[test]
fn an_unusable_trust_file_is_a_configuration_error() {
    let mut config = hulse(&[
        "config",
        "--set",
        "hulse.offloadTrustCertsFilePath=/dev/null",
    ]);
    let output = config.output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("/dev/null"));
}
