//! How an operator of a cluster gets past an entry of which no bookie has an intact copy.

use crate::servers::support::*;
use hulse_test_servers::{Metadata, MetadataKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Changes the first byte of `text` in every segment below `directory`. Returns how many had it.
fn corrupt(directory: &Path, text: &[u8]) -> usize {
    let mut count = 0;
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            count += corrupt(&path, text);
        } else if path.extension().is_some_and(|it| it == "seg") {
            let bytes = std::fs::read(&path).unwrap();
            if let Some(at) = bytes.windows(text.len()).position(|it| it == text) {
                let file = std::fs::File::options().write(true).open(path).unwrap();
                file.write_all_at(b"?", at as u64).unwrap();
                count += 1;
            }
        }
    }
    count
}

#[test]
#[ignore = "needs ZooKeeper"]
fn an_entry_without_an_intact_copy_is_explained_and_given_up() {
    let store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let mut bookie = spawn_bookie(&store, &[]);
    let mut broker = spawn_broker(&store, &[]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    let admin = |method, path: &str| http(&broker.http, method, &format!("/admin/v2/{path}"), "");
    let topic = "persistent/public/default/t";
    assert_eq!(admin("PUT", &format!("{topic}/subscription/s")).0, 204);
    produce(&broker, "t", "doomed");
    produce(&broker, "t", "intact");
    assert_eq!(admin("PUT", &format!("{topic}/unload")).0, 204);
    assert_eq!(corrupt(bookie.directory(), b"doomed"), 1);

    let (status, error) = admin("GET", &format!("{topic}/subscription/s/position/1"));
    assert!(status >= 500, "{status}");
    assert!(error.contains("autoSkipNonRecoverableData"), "{error}");
    let give_up = "brokers/configuration/autoSkipNonRecoverableData/true";
    assert!(admin("POST", give_up).0 < 300);
    assert_eq!(consume(&broker, "t"), "intact");
}

#[test]
#[ignore = "needs ZooKeeper"]
fn a_topic_opens_after_a_repair_although_its_last_entry_has_no_intact_copy() {
    let store = Metadata::start(MetadataKind::ZooKeeper, 1).unwrap();
    store.initialize().unwrap();
    let mut bookie = spawn_bookie(&store, &[]);
    let mut broker = spawn_broker(&store, &["metadataStoreSessionTimeoutMillis=4000"]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    let address = broker.http.clone();
    let admin = |method, path: &str| http(&address, method, &format!("/admin/v2/{path}"), "");
    let topic = "persistent/public/default/t";
    assert_eq!(admin("PUT", &format!("{topic}/subscription/s")).0, 204);
    produce(&broker, "t", "intact");
    produce(&broker, "t", "doomed");
    broker.server.kill().unwrap();
    assert_eq!(corrupt(bookie.directory(), b"doomed"), 1);
    broker.server.restart().unwrap();
    wait_until_healthy(&address);

    let stats = format!("{topic}/stats");
    eventually(|| admin("GET", &stats).1.contains("check --repair"));
    let repair = [
        "cluster",
        "check",
        "--repair",
        "--metadata-store",
        store.url(),
    ];
    assert!(hulse(&repair).is_err(), "the entry is still damaged");
    eventually(|| admin("GET", &stats).0 == 200);
    assert_eq!(consume(&broker, "t"), "intact");
    let (_, error) = admin("GET", &format!("{topic}/subscription/s/position/1"));
    assert!(error.contains("autoSkipNonRecoverableData"), "{error}");
    produce(&broker, "t", "later");
    let give_up = "brokers/configuration/autoSkipNonRecoverableData/true";
    assert!(admin("POST", give_up).0 < 300);
    assert_eq!(consume(&broker, "t"), "later");
}
