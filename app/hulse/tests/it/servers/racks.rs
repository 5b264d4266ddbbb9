//! Racks and affinity groups, when BookKeeper's metadata has a URI of its own.

use crate::servers::support::*;
use hulse_test_servers::{CLUSTER_NAME, Metadata, MetadataKind};
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};

fn new_chroot(metadata: &Metadata) -> String {
    format!(
        "{}/racks-{:x}",
        metadata.url(),
        RandomState::new().hash_one(0)
    )
}

/// With one of four bookies alone in its rack, every ledger of two copies has one there.
fn check_placement(metadata: &Metadata, url: &str, uri: &str) {
    let (store, ledgers) = (
        format!("metadataStoreUrl={url}"),
        format!("metadataServiceUri={uri}"),
    );
    let mut bookies = [(); 4].map(|()| spawn_bookie(metadata, &[&ledgers]));
    let settings = [
        &store,
        &format!("bookkeeperMetadataServiceUri={uri}"),
        "managedLedgerDefaultEnsembleSize=2",
        "managedLedgerDefaultWriteQuorum=2",
    ];
    wait_until_ready(bookies.each_mut());
    let mut broker = spawn_broker(metadata, &settings);
    wait_until_ready([&mut broker.server]);
    let (_, all) = http(&broker.http, "GET", "/admin/v2/bookies/all", "");
    for (bookie, rack) in bookies.iter().zip(["alone", "other", "other", "other"]) {
        assert!(all.contains(bookie.address()), "{all}");
        let path = format!(
            "/admin/v2/bookies/racks-info/{}?group=default",
            bookie.address()
        );
        let body = json!({ "rack": rack }).to_string();
        assert_eq!(http(&broker.http, "POST", &path, &body).0, 204);
        let problems = &status(&["--set", &store, "--set", &ledgers])["problems"];
        let is_last = bookie.address() == bookies[3].address();
        assert_eq!(
            problems.to_string().contains("bookieWithoutRack"),
            !is_last,
            "{problems}"
        );
    }
    let copies = |arguments: &[&str]| {
        let status = status(&[arguments, &["--ledgers", "--set", &ledgers]].concat());
        assert_eq!(status["brokers"][0]["url"], broker.url);
        ["alone", "other"].map(|rack| -> u64 {
            let bookies = status["bookies"].as_array().unwrap().iter();
            let count = |bookie: &Value| bookie["ledgers"].as_u64().unwrap();
            bookies.filter(|it| it["rack"] == rack).map(count).sum()
        })
    };
    // The first ledger may be placed before the broker is notified of the racks.
    produce(&broker, "first", "m");
    let before = copies(&["--metadata-store", url]);
    for index in 0..12 {
        produce(&broker, &format!("topic-{index}"), "m");
    }
    let after = copies(&["--set", &store]);
    let [alone, other] = [0, 1].map(|rack| after[rack] - before[rack]);
    assert!(alone >= 12 && alone == other, "{before:?} {after:?}");

    for bookie in &bookies[2..] {
        let path = format!(
            "/admin/v2/bookies/racks-info/{}?group=own",
            bookie.address()
        );
        assert_eq!(
            http(&broker.http, "POST", &path, r#"{"rack":"other"}"#).0,
            204
        );
    }
    let path = "/admin/v2/namespaces/public/default/persistence/bookieAffinity";
    assert_eq!(
        http(
            &broker.http,
            "POST",
            path,
            r#"{"bookkeeperAffinityGroupPrimary":"own"}"#
        )
        .0,
        204
    );
    produce(&broker, "isolated", "m");
    assert_eq!(copies(&["--set", &store]), [after[0], after[1] + 2]);
}

#[test]
#[ignore = "needs ZooKeeper"]
fn in_the_brokers_zookeeper_chroot() {
    let metadata = Metadata::shared(MetadataKind::ZooKeeper).unwrap();
    let url = new_chroot(&metadata);
    initialize(&url, CLUSTER_NAME, &[]).unwrap();
    let uri = format!("{url}/ledgers").replace("zk:", "zk+hierarchical://");
    check_placement(&metadata, &url, &uri.replace(',', ";"));
}

#[test]
#[ignore = "needs etcd"]
fn in_a_separate_etcd() {
    let metadata = Metadata::shared(MetadataKind::Etcd).unwrap();
    let (url, bookkeeper) = (
        new_chroot(&metadata),
        Metadata::start_small_etcd(&[]).unwrap(),
    );
    initialize(bookkeeper.url(), "bookies", &[]).unwrap();
    let existing = ["--existing-bk-metadata-service-uri", bookkeeper.url()];
    initialize(&url, CLUSTER_NAME, &existing).unwrap();
    check_placement(&metadata, &url, bookkeeper.url());
}
