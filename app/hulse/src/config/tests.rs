//! Tests that unsupported security, durability and limit settings prevent startup instead of being
//! ignored.

use super::check::check;
use super::layers::RawConfig;
use super::table::{self, Class};
use std::ffi::OsString;

/// Every `guards` key, with values that Pulsar supports and Hulse does not.
const REJECTED_VALUES: &[(&str, &[&str])] = &[
    (
        "metadataStoreUrl",
        &["zk:one:2181,two:2181/chroot", "rocksdb://data"],
    ),
    ("configurationMetadataStoreUrl", &["etcd:http://one:2379"]),
    ("zookeeperServers", &["one:2181"]),
    ("globalZookeeperServers", &["one:2184"]),
    ("configurationStoreServers", &["one:2184"]),
    (
        "bookkeeperMetadataServiceUri",
        &["zk+hierarchical://one:2181/ledgers"],
    ),
    ("maxTenants", &["1"]),
    ("maxNamespacesPerTenant", &["1"]),
    ("maxSameAddressProducersPerTopic", &["1"]),
    ("maxSameAddressConsumersPerTopic", &["1"]),
    ("brokerInterceptors", &["audit"]),
    ("brokerEntryPayloadProcessors", &["org.example.Seal"]),
    ("clientLibraryVersionCheckEnabled", &["true"]),
    ("managedLedgerDefaultEnsembleSize", &["3"]),
    ("managedLedgerDefaultWriteQuorum", &["3"]),
    ("managedLedgerDefaultAckQuorum", &["3"]),
    ("managedLedgerDigestType", &["MAC"]),
    (
        "bookkeeperClientEnforceMinNumRacksPerWriteQuorum",
        &["true"],
    ),
];

fn check_set(set: &str) -> Result<(), String> {
    let mut config = RawConfig::default();
    config.read_set(set).unwrap();
    check(&config)
        .map(|_| ())
        .map_err(|errors| errors.to_string())
}

#[test]
fn each_guard_keeps_the_program_from_starting_and_says_what_to_do() {
    for (key, values) in REJECTED_VALUES {
        let note = table::find(key).unwrap().note;
        for value in *values {
            assert_eq!(
                check_set(&format!("{key}={value}")),
                Err(format!(
                    "{key}={value} (--set) is not supported, and must not be ignored: {note}"
                ))
            );
            assert!(note.contains(": "), "{key}: what is lost, then what to do");
        }
    }
}

#[test]
fn every_guard_is_tested() {
    let tested: Vec<&str> = REJECTED_VALUES.iter().map(|(key, _)| *key).collect();
    let mut guards: Vec<&str> = table::keys()
        .iter()
        .filter(|key| key.class == Class::Guards)
        .map(|key| key.name)
        .collect();
    guards.retain(|key| !tested.contains(key));
    assert!(guards.is_empty(), "{guards:?}");
}

#[test]
fn guard_accepts_default_values() {
    for (key, _) in REJECTED_VALUES {
        let default = table::find(key).unwrap().default;
        assert_eq!(check_set(&format!("{key}={default}")), Ok(()));
    }
    for set in [
        "metadataStoreUrl=",
        "authenticationEnabled=False",
        "ttlDurationDefaultInSeconds=-1",
        "maxNamespacesPerTenant=0",
        "managedLedgerDefaultEnsembleSize=1",
        "managedLedgerDigestType=crc32",
    ] {
        assert_eq!(check_set(set), Ok(()), "{set}");
    }
}

#[test]
fn a_guard_in_the_environment_counts_with_and_without_the_prefix() {
    for name in [
        "PULSAR_PREFIX_clientLibraryVersionCheckEnabled",
        "clientLibraryVersionCheckEnabled",
    ] {
        let mut config = RawConfig::default();
        let variable = (OsString::from(name), OsString::from("true"));
        config.read_environment([variable].into_iter()).unwrap();
        let text = check(&config).unwrap_err().to_string();
        assert!(
            text.starts_with(&format!(
                "clientLibraryVersionCheckEnabled=true (environment variable {name}) is not supported"
            )),
            "{text}"
        );
    }
}

#[test]
fn later_layer_overrides_a_guarded_value() {
    let mut config = RawConfig::default();
    config
        .read_set("clientLibraryVersionCheckEnabled=true")
        .unwrap();
    config
        .read_set("clientLibraryVersionCheckEnabled=false")
        .unwrap();
    assert!(check(&config).is_ok());
}

#[test]
fn authentication_is_not_left_off_because_a_variable_lacks_the_prefix() {
    let mut config = RawConfig::default();
    let variable = (
        OsString::from("authenticationEnabled"),
        OsString::from("true"),
    );
    config.read_environment([variable].into_iter()).unwrap();
    let text = check(&config).unwrap_err().to_string();
    assert!(
        text.contains("PULSAR_PREFIX_authenticationEnabled"),
        "{text}"
    );
}

#[test]
fn a_variable_without_the_prefix_prevents_startup_only_if_it_would_protect_something() {
    for (name, is_refused_with_authentication) in [
        ("strictAuthMethod", true),
        ("brokerClientTlsEnabled", false),
    ] {
        let mut config = RawConfig::default();
        let variable = (OsString::from(name), OsString::from("true"));
        config.read_environment([variable].into_iter()).unwrap();
        assert!(check(&config).is_ok(), "{name}");
        for set in [
            "authenticationEnabled=true",
            "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderTls",
        ] {
            config.read_set(set).unwrap();
        }
        assert_eq!(
            check(&config).is_err(),
            is_refused_with_authentication,
            "{name}"
        );
    }
}
