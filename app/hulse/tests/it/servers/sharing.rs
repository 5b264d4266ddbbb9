//! Clusters that share a store or bookies, and brokers that share a name.

use crate::servers::support::*;
use hulse_test_servers::{CLUSTER_NAME, Metadata};

#[test]
#[ignore = "needs etcd"]
fn a_second_cluster_may_share_the_bookies_but_needs_its_own_path_in_etcd() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    for cluster in [CLUSTER_NAME, "west"] {
        initialize(etcd.url(), cluster, &[]).unwrap();
    }
    let (mut bookie, mut east) = (spawn_bookie(&etcd, &[]), spawn_broker(&etcd, &[]));
    wait_until_ready([&mut bookie, &mut east.server]);
    let mut refused = spawn_broker(&etcd, &["clusterName=west"]);
    refused
        .server
        .wait_for_output("belongs to the cluster \"c\"")
        .unwrap();

    let url = format!("{}/west", etcd.url());
    initialize(
        &url,
        "west",
        &["--existing-bk-metadata-service-uri", etcd.url()],
    )
    .unwrap();
    let store = format!("metadataStoreUrl={url}");
    let ledgers = format!("bookkeeperMetadataServiceUri={}", etcd.url());
    let mut west = spawn_broker(&etcd, &["clusterName=west", &store, &ledgers]);
    wait_until_ready([&mut west.server]);
    let topic = "pulsar/system/orders";
    let replication = "/admin/v2/namespaces/pulsar/system/replication";
    assert_eq!(http(&east.http, "POST", replication, r#"["c"]"#).0, 204);
    for (broker, name) in [(&east, "east"), (&west, "west")] {
        produce(broker, topic, name);
    }
    // After a restart, the messages come from the bookie.
    for broker in [&mut east, &mut west] {
        assert!(broker.server.terminate().unwrap());
        broker.server.restart().unwrap();
    }
    assert_eq!(
        [consume(&east, topic), consume(&west, topic)],
        ["east", "west"]
    );
}

#[test]
#[ignore = "needs etcd"]
fn of_two_brokers_with_one_name_on_etcd_the_second_serves_only_after_the_first() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    initialize(etcd.url(), CLUSTER_NAME, &[]).unwrap();
    let (mut bookie, mut first) = (spawn_bookie(&etcd, &[]), spawn_broker(&etcd, &[]));
    wait_until_ready([&mut bookie, &mut first.server]);
    produce(&first, "orders", "from the first");

    let (_, port) = first.http.rsplit_once(':').unwrap();
    let (same_port, web) = (
        format!("webServicePort={port}"),
        format!("127.0.0.2:{port}"),
    );
    let mut second = spawn_broker(&etcd, &["bindAddress=127.0.0.2", &same_port]);
    second
        .server
        .wait_for_output("is already registered")
        .unwrap();
    wait_until_ready([&mut second.server]);
    assert_eq!(http(&web, "GET", "/admin/v2/brokers/health", "").0, 503);
    assert_delivers(&first, "other");

    assert!(first.server.terminate().unwrap());
    wait_until_healthy(&web);
    let path = "/admin/v2/persistent/public/default/orders/examinemessage?initialPosition=earliest&messagePosition=1";
    assert_eq!(
        http(&web, "GET", path, ""),
        (200, "from the first".to_owned())
    );
}
