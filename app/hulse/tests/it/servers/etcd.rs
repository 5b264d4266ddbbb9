//! A cluster on an etcd that is full, or that requires a password.

use crate::servers::support::*;
use hulse_test_servers::{CLUSTER_NAME, Metadata};

#[test]
#[ignore = "needs etcd"]
fn running_paused_and_new_servers_recover_when_a_full_store_has_space_again() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    initialize(etcd.url(), CLUSTER_NAME, &[]).unwrap();
    let mut bookie = spawn_bookie(&etcd, &["zkTimeout=3000"]);
    let mut broker = spawn_broker(&etcd, &["metadataStoreSessionTimeoutMillis=3000"]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    produce(&broker, "old", "before");
    etcd.fill().unwrap();

    let (code, body) = http(&broker.http, "PUT", "/admin/v2/namespaces/public/new", "");
    assert!(
        code >= 500 && body.contains("metadata store is full"),
        "{code} {body}"
    );
    let status = || status(&["--metadata-store", etcd.url()]);
    let writable = || status()["bookies"].to_string().matches("writable").count();
    let brokers = || status()["brokers"].as_array().unwrap().len();
    assert_eq!((writable(), brokers()), (1, 1));

    let (mut new_bookie, mut new_broker) = (spawn_bookie(&etcd, &[]), spawn_broker(&etcd, &[]));
    bookie.pause().unwrap();
    broker.server.pause().unwrap();
    eventually(|| (writable(), brokers()) == (0, 0));
    for server in [&mut bookie, &mut broker.server] {
        server.resume().unwrap();
        server
            .wait_for_output("connected to the metadata store")
            .unwrap();
    }
    assert_eq!(
        http(&broker.http, "GET", "/admin/v2/tenants/public", "").0,
        200
    );
    for server in [&mut new_bookie, &mut new_broker.server] {
        server.wait_for_output("metadata store is full").unwrap();
    }

    etcd.free_space().unwrap();
    wait_until_ready([&mut new_bookie, &mut new_broker.server]);
    eventually(|| (writable(), brokers()) == (2, 2));
    assert_eq!(consume(&broker, "old"), "before");
    assert_delivers(&new_broker, "new");
}

#[test]
#[ignore = "needs etcd"]
fn every_command_logs_in_and_none_prints_the_password() {
    let etcd = Metadata::start_small_etcd(&[]).unwrap();
    etcd.require_user("hulse", r"hunter\2").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let [right, wrong] = [r"hunter\2", "hunter3"].map(|password| {
        let path = directory.path().join(password.len().to_string());
        std::fs::write(&path, format!("user: hulse\npassword: {password}\n")).unwrap();
        path.display().to_string()
    });
    let mut printed = initialize(etcd.url(), CLUSTER_NAME, &["-mscp", &wrong]).unwrap_err();
    assert!(printed.contains("invalid user ID or password"), "{printed}");
    initialize(etcd.url(), CLUSTER_NAME, &["-mscp", &right]).unwrap();

    let of_bookie = format!("hulse.metadataStoreConfigPath={right}");
    let of_broker = format!("metadataStoreConfigPath={right}");
    let mut bookie = spawn_bookie(&etcd, &[&of_bookie]);
    let mut broker = spawn_broker(&etcd, &[&of_broker]);
    wait_until_ready([&mut bookie, &mut broker.server]);
    etcd.set_password("hulse", r"hunter\2").unwrap();
    assert_delivers(&broker, "topic");
    let status = status(&["--metadata-store", etcd.url(), "--set", &of_bookie]);
    assert_eq!(status["bookies"][0]["state"], "writable");

    let mut without = spawn_broker(&etcd, &[]);
    without
        .server
        .wait_for_output("requires a user and password")
        .unwrap();
    for route in ["configuration/runtime", "internal-configuration"] {
        let (code, body) = http(
            &broker.http,
            "GET",
            &format!("/admin/v2/brokers/{route}"),
            "",
        );
        assert_eq!(code, 200);
        printed += &body;
    }
    printed.extend([bookie.log(), broker.server.log()]);
    assert!(!printed.contains("hunter"), "{printed}");
}
