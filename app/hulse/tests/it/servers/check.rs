//! `hulse cluster check` on metadata that has lost keys.

use crate::servers::support::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use hulse_model::paths::ledgers::ledger_path;
use hulse_test_servers::{CLUSTER_NAME, Metadata};
use serde_json::{Value, json};
use std::process::Command;

#[test]
#[ignore = "needs etcd"]
fn missing_and_unreferenced_ledgers_are_found_on_etcd() {
    let metadata = Metadata::start_small_etcd(&[]).unwrap();
    initialize(metadata.url(), CLUSTER_NAME, &[]).unwrap();
    let mut bookie = spawn_bookie(&metadata, &[]);
    wait_until_ready([&mut bookie]);
    let mut broker = spawn_broker(&metadata, &[]);
    wait_until_ready([&mut broker.server]);
    let [orphan, lost] = ["a", "b"].map(|topic| {
        produce(&broker, topic, "m");
        let path = format!("/admin/v2/persistent/public/default/{topic}/internalStats");
        let stats: Value = serde_json::from_str(&http(&broker.http, "GET", &path, "").1).unwrap();
        stats["ledgers"][0]["ledgerId"].as_i64().unwrap()
    });
    drop(broker);
    let check_without = |key: &str, finding: &str, ledger: i64| {
        let body = json!({"key": BASE64_STANDARD.encode(key)}).to_string();
        let (_, answer) = http(
            &metadata.addresses()[0],
            "POST",
            "/v3/kv/deleterange",
            &body,
        );
        assert!(answer.contains("deleted"), "{answer}");
        let arguments = [
            "cluster",
            "check",
            "--json",
            "--metadata-store",
            metadata.url(),
        ];
        let output = Command::new(HULSE).args(arguments).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let found = report[finding].as_array().unwrap();
        assert!(found.iter().any(|it| it["id"] == ledger), "{report}");
        output.status.code()
    };
    let topic = "/managed-ledgers/public/default/persistent/a";
    assert_eq!(check_without(topic, "unreferenced", orphan), Some(0));
    assert_eq!(check_without(&ledger_path(lost), "missing", lost), Some(1));
}
