use crate::config::bookie::{BookieConfig, check};
use crate::config::{Deployment, RawConfig};
use hulse_auto_recovery::Election;
use std::path::Path;
use std::time::Duration;

/// Apache's file with these settings on top.
fn checked(sets: &[&str]) -> Result<BookieConfig, String> {
    let mut config = RawConfig::new(Deployment::Cluster);
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let stock = data.join("pulsar-4.0-bookkeeper.conf");
    config.read_file(&stock).unwrap();
    sets.iter().for_each(|set| config.read_set(set).unwrap());
    check(&config).map_err(|errors| errors.to_string())
}

const TLS: [&str; 4] = [
    "tlsProviderFactoryClass=org.apache.bookkeeper.tls.TLSContextFactory",
    "tlsKeyStore=/key.pem",
    "tlsCertificatePath=/cert.pem",
    "tlsTrustStore=/ca.pem",
];

#[test]
fn apaches_file_loads_without_a_warning() {
    let config = checked(&[]).unwrap();
    assert_eq!(config.warnings, [""; 0]);
    assert!(config.without_effect.contains(&"journalDirectory".into()));
    assert_eq!(config.stores.metadata_url, "zk:localhost:2181");
    assert_eq!(config.stores.bookkeeper.ledgers_root, "/ledgers");
    assert_eq!(config.recovery.election, Election::Votes);
    assert_eq!(config.network.port, 3181);
    assert_eq!(config.network.http, Some((None, 8000)));
    assert_eq!(config.gc_interval, Duration::from_secs(900));
    assert_eq!(
        config.server.data_directory,
        Path::new("data/bookkeeper/ledgers")
    );
    assert_eq!(config.server.frame_bytes_max, 5_253_120);
    assert!(config.runs_auto_recovery && config.server.tls.is_none());
}

#[test]
fn the_uri_selects_the_store_and_the_election() {
    for (uri, url, root, election) in [
        (
            "zk+null://a:1;b:2/x/ledgers",
            "zk:a:1,b:2/x",
            "/ledgers",
            Election::Votes,
        ),
        ("zk://a:1/l/", "zk:a:1", "/l", Election::Votes),
        (
            "zk:a:1,b:2/x",
            "zk:a:1,b:2/x",
            "/ledgers",
            Election::LeaderKey,
        ),
        (
            "etcd:http://a:1,http://b:2",
            "etcd:http://a:1,http://b:2",
            "/ledgers",
            Election::LeaderKey,
        ),
        (
            "metadata-store:etcd:http://a:1;http://b:2",
            "etcd:http://a:1,http://b:2",
            "/ledgers",
            Election::LeaderKey,
        ),
    ] {
        let config = checked(&[&format!("metadataServiceUri={uri}")]).unwrap();
        assert_eq!(config.stores.metadata_url, url);
        assert_eq!(config.stores.bookkeeper.ledgers_root, root);
        assert_eq!(config.recovery.election, election);
    }
}

#[test]
fn the_brokers_store_is_the_bookies_unless_they_have_their_own() {
    let stores = |sets| checked(sets).unwrap().stores;
    let shared = stores(&["metadataStoreUrl=etcd:http://a:1", "zkServers="]);
    assert_eq!(shared.metadata_url, "etcd:http://a:1");
    assert_eq!(shared.bookkeeper_url, None);
    let separate = stores(&["metadataStoreUrl=etcd:http://a:1", "zkServers=b:2"]);
    assert_eq!(separate.metadata_url, "etcd:http://a:1");
    assert_eq!(separate.bookkeeper_url.unwrap(), "zk:b:2");
}

#[test]
fn client_certificates_shut_out_plain_clients_and_auto_recovery_presents_one() {
    assert!(!checked(&TLS).unwrap().server.requires_tls);
    for key in [
        "tlsClientAuthentication=true",
        "onlySecureClientsAllowed=true",
    ] {
        let config = checked(&[&TLS[..], &[key]].concat()).unwrap();
        assert!(config.server.requires_tls);
        let client = config.recovery.tls.unwrap();
        assert_eq!(client.key, Some("/key.pem".into()));
        assert_eq!(client.trust_certificates, Some("/ca.pem".into()));
        assert!(checked(&[key]).err().unwrap().contains("needs TLS"));
    }
    let error = checked(&[&TLS[..], &["tlsKeyStoreType=JKS"]].concat()).err();
    assert!(error.unwrap().contains("expected PEM"));
}

#[test]
fn bad_values_and_missing_protections_are_errors() {
    for (set, cause) in [
        ("bookiePort=0", "a number from 1 to 65535"),
        ("bookieId=a/b", "letters, digits"),
        ("bookieId=readonly", "letters, digits"),
        ("allowLoopback=maybe", "true or false"),
        ("diskUsageThreshold=NaN", "a number from"),
        ("diskUsageLwmThreshold=0.99", "from 0.001 to 0.95"),
        ("ledgerDirectories=/a,/b", "one directory"),
        ("metadataServiceUri=zk+flat://a:1/ledgers", "zk+null://"),
        ("zkServers=", "metadataServiceUri is not set"),
        ("zkEnableSecurity=true", "must not be ignored"),
        ("bookieAuthProviderFactoryClass=a.B", "must not be ignored"),
        ("hulse.bindAdress=1", "did you mean hulse.bindAddress?"),
    ] {
        let error = checked(&[set]).err().unwrap_or_default();
        assert!(error.contains(cause), "{set}: {error}");
    }
}

#[test]
fn typos_and_requests_for_less_durability_are_warnings() {
    let warnings = checked(&["journalSyncData=false", "bookiPort=1"])
        .unwrap()
        .warnings;
    assert!(
        warnings[0].contains("every entry is synced"),
        "{warnings:?}"
    );
    assert!(
        warnings[1].contains("did you mean bookiePort?"),
        "{warnings:?}"
    );
}
