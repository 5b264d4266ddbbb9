use crate::config::cluster::{SETTERS, StoreSettings, setter};
use crate::config::table::{broker_rows, find};
use crate::config::{Deployment, RawConfig, ValidConfig, check};
use hulse_broker::ClusterSettings;
use std::time::Duration;

fn checked(sets: &[&str]) -> Result<ValidConfig, String> {
    let mut config = RawConfig::new(Deployment::Cluster);
    for set in ["clusterName=c", "metadataStoreUrl=zk:a:1"]
        .iter()
        .chain(sets)
    {
        config.read_set(set).unwrap();
    }
    check(&config).map_err(|errors| errors.to_string())
}

#[test]
fn every_supported_key_has_one_setter_and_pulsars_default() {
    for row in broker_rows() {
        let is_cluster_only = row.is_supported() && !find(row.name).unwrap().is_supported();
        assert_eq!(setter(row.name).is_some(), is_cluster_only, "{}", row.name);
    }
    for (name, set) in SETTERS {
        let key = Deployment::Cluster.find(name).unwrap();
        assert!(key.is_supported(), "{name}");
        if !key.default.is_empty() {
            let (mut cluster, mut stores) = Default::default();
            set(&mut cluster, &mut stores, key.parse(key.default).unwrap()).unwrap();
            assert_eq!(cluster, ClusterSettings::default(), "{name}");
            assert_eq!(stores, StoreSettings::default(), "{name}");
        }
    }
}

#[test]
fn missing_and_conflicting_keys_are_named() {
    for (set, expected) in [
        ("clusterName=", "clusterName is not set"),
        ("metadataStoreUrl=", "metadataStoreUrl is not set"),
        (
            "managedLedgerDefaultAckQuorum=3",
            "each must be at least the next",
        ),
        (
            "managedLedgerDefaultWriteQuorum=3",
            "each must be at least the next",
        ),
        (
            "bookkeeperMetadataServiceUri=etcd+hierarchical://a:1/x",
            "expected zk+null",
        ),
    ] {
        let error = checked(&[set]).unwrap_err();
        assert!(error.contains(expected), "{set}: {error}");
    }
}

#[test]
fn old_names_have_pulsars_precedence() {
    let stores = |sets| checked(sets).unwrap().stores;
    assert_eq!(stores(&["zookeeperServers=b:2"]).metadata_url, "zk:a:1");
    assert_eq!(
        stores(&["zookeeperServers=b:2", "metadataStoreUrl="]).metadata_url,
        "b:2"
    );
    let both = [
        "configurationStoreServers=old",
        "configurationMetadataStoreUrl=new",
    ];
    assert_eq!(stores(&both).configuration_url.unwrap(), "new");
    let both = [
        "zooKeeperSessionTimeoutMillis=500",
        "metadataStoreSessionTimeoutMillis=900",
    ];
    assert_eq!(
        stores(&both).options.session_timeout,
        Duration::from_millis(500)
    );
}

#[test]
fn bookkeepers_uri_gives_a_store_and_a_root() {
    for (uri, url, root) in [
        ("zk+null://a:1;b:2/bk/ledgers", "zk:a:1,b:2/bk", "/ledgers"),
        ("etcd:http://a:1/bk", "etcd:http://a:1/bk", "/ledgers"),
        (
            "metadata-store:etcd:http://a:1",
            "etcd:http://a:1",
            "/ledgers",
        ),
    ] {
        let stores = checked(&[&format!("bookkeeperMetadataServiceUri={uri}")])
            .unwrap()
            .stores;
        assert_eq!(stores.bookkeeper_url.unwrap(), url);
        assert_eq!(stores.bookkeeper.ledgers_root, root);
    }
}

#[test]
fn a_cluster_key_without_effect_is_reported() {
    let warnings = checked(&["bookkeeperEnableStickyReads=false"])
        .unwrap()
        .warnings;
    assert!(warnings[0].contains("not supported in this version: bookkeeperEnableStickyReads"));
}

#[test]
fn a_password_in_a_stores_url_is_not_shown() {
    for key in [
        "metadataStoreUrl",
        "bookkeeperMetadataServiceUri",
        "zkServers",
    ] {
        assert_eq!(
            crate::config::secrets::redact(key, "etcd:http://me:hunter2@a:1"),
            "********"
        );
    }
}

#[test]
fn batching_keys_only_lower_the_size_of_a_batch() {
    for (is_enabled, given, expected) in [(true, 1000, 128), (true, 16, 16), (false, 16, 1)] {
        let config = checked(&[
            &format!("metadataStoreBatchingEnabled={is_enabled}"),
            &format!("metadataStoreBatchingMaxOperations={given}"),
        ]);
        assert_eq!(
            config.unwrap().stores.options.batch_operations_max,
            expected
        );
    }
}
