//! Brokers and bookies that start before their metadata store or its initialization.

use crate::servers::support::*;
use hulse_test_servers::{CLUSTER_NAME, Metadata, MetadataKind};

fn start_backwards(kind: MetadataKind, initialize: impl Fn(&Metadata)) {
    let mut metadata = Metadata::start(kind, 1).unwrap();
    metadata.servers[0].kill().unwrap();
    let mut broker = spawn_broker(&metadata, &["metadataStoreOperationTimeoutSeconds=2"]);
    let mut bookie = spawn_bookie(&metadata, &[]);
    for server in [&mut broker.server, &mut bookie] {
        server
            .wait_for_output("waiting for the metadata store")
            .unwrap();
    }
    metadata.servers[0].restart().unwrap();
    for server in [&mut broker.server, &mut bookie] {
        server
            .wait_for_output("initialize-cluster-metadata")
            .unwrap();
        assert!(server.terminate().unwrap(), "{}", server.log());
        server.spawn_again().unwrap();
        server.wait_for_output("waiting to start").unwrap();
    }
    initialize(&metadata);
    wait_until_ready([&mut broker.server, &mut bookie]);
    assert_delivers(&broker, "first");
    assert!(broker.server.terminate().unwrap());
    broker.server.restart().unwrap();
    assert_delivers(&broker, "second");
}

#[test]
#[ignore = "needs etcd"]
fn on_etcd_with_hulses_initializer() {
    start_backwards(MetadataKind::Etcd, |metadata| {
        initialize(metadata.url(), CLUSTER_NAME, &[]).unwrap();
    });
}

#[test]
#[ignore = "needs ZooKeeper"]
fn on_zookeeper_with_apaches_initializer() {
    start_backwards(MetadataKind::ZooKeeper, |metadata| {
        metadata.initialize().unwrap()
    });
}
