use crate::config::check::check;
use crate::config::layers::{Origin, RawConfig};
use std::path::{Path, PathBuf};
use std::time::Duration;

fn config(sets: &[&str]) -> RawConfig {
    let mut config = RawConfig::default();
    for set in sets {
        config.read_set(set).unwrap();
    }
    config
}

fn warnings(sets: &[&str]) -> Vec<String> {
    check(&config(sets)).unwrap().warnings
}

fn error(sets: &[&str]) -> String {
    check(&config(sets)).unwrap_err().to_string()
}

#[test]
fn empty_config_uses_pulsar_defaults() {
    let checked = check(&RawConfig::default()).unwrap();
    assert_eq!(checked.settings, hulse_broker::BrokerSettings::default());
    assert!(checked.warnings.is_empty());
}

#[test]
fn later_value_wins() {
    let mut raw = RawConfig::default();
    let origin = Origin::File(PathBuf::from("broker.conf"), 7);
    raw.put("brokerServicePort".into(), "6651".into(), origin)
        .unwrap();
    assert_eq!(check(&raw).unwrap().settings.binary_port, 6651);
    raw.read_set("brokerServicePort = 6652").unwrap();
    raw.read_set("keepAliveIntervalSeconds=7").unwrap();
    let settings = check(&raw).unwrap().settings;
    assert_eq!(settings.binary_port, 6652);
    assert_eq!(settings.keep_alive_interval, Duration::from_secs(7));
}

#[test]
fn a_bad_value_names_key_value_origin_and_what_is_allowed() {
    let mut raw = RawConfig::default();
    let origin = Origin::File(PathBuf::from("broker.conf"), 7);
    raw.put("brokerServicePort".into(), "66500".into(), origin)
        .unwrap();
    assert_eq!(
        check(&raw).unwrap_err().to_string(),
        "brokerServicePort=66500 (broker.conf:7) is not allowed: \
         expected a port number from 0 (any free port) to 65535"
    );
    assert!(error(&["allowAutoTopicCreation=yes"]).contains("expected true or false"));
    assert!(error(&["maxMessageSize=-1"]).contains("(--set)"));
}

#[test]
fn empty_value_means_default_except_for_ports() {
    assert!(
        check(&config(&[
            "advertisedAddress=",
            "managedLedgerCacheSizeMB="
        ]))
        .is_ok()
    );
    assert!(error(&["webServicePort="]).contains("webServicePort="));
}

#[test]
fn conflicting_values_are_rejected() {
    let text = error(&["managedLedgerMinLedgerRolloverTimeMinutes=500"]);
    assert!(
        text.contains("managedLedgerMaxLedgerRolloverTimeMinutes=240"),
        "{text}"
    );
    let text = error(&["maxMessageSize=40000000"]);
    assert!(text.contains("hulse.segmentSizeMb"), "{text}");
}

#[test]
fn too_small_disk_limit_is_rejected() {
    let text = error(&["hulse.diskSpaceMb=127"]);
    assert!(text.contains("128 MB"), "{text}");
    assert!(check(&config(&["hulse.diskSpaceMb=128"])).is_ok());
    let text = error(&["hulse.diskSpaceMb=319", "hulse.segmentSizeMb=32"]);
    assert!(text.contains("hulse.segmentSizeMb=32"), "{text}");
    assert!(
        check(&config(&[
            "hulse.diskSpaceMb=320",
            "hulse.segmentSizeMb=32"
        ]))
        .is_ok()
    );
}

#[test]
fn unsupported_key_warns_once_unless_default() {
    assert_eq!(
        warnings(&[
            "lazyCursorRecovery=true",
            "functionsWorkerEnabled=true",
            "numIOThreads=16",
            "bookkeeper_throttle=5"
        ]),
        [
            "Pulsar settings not supported in this version: functionsWorkerEnabled (--set), \
             lazyCursorRecovery (--set)",
            "Pulsar settings that do not apply to Hulse: bookkeeper_throttle (--set), numIOThreads (--set)"
        ]
    );
    let usual = [
        "lazyCursorRecovery=FALSE",
        "tlsCertificateFilePath=",
        "managedLedgerDefaultMarkDeleteRateLimit=0.10",
        "supportedNamespaceBundleSplitAlgorithms=topic_count_equally_divide, range_equally_divide,\
         specified_positions_divide,flow_or_qps_equally_divide",
    ];
    assert!(warnings(&usual).is_empty(), "{:?}", warnings(&usual));
}

#[test]
fn retention_with_one_zero_limit_warns() {
    let (time, size) = (
        "defaultRetentionTimeInMinutes=60",
        "defaultRetentionSizeInMB=-1",
    );
    let output = warnings(&[time]).join("\n");
    assert!(
        output.contains("while defaultRetentionSizeInMB is 0"),
        "{output}"
    );
    let output = warnings(&[size]).join("\n");
    assert!(
        output.contains("while defaultRetentionTimeInMinutes is 0"),
        "{output}"
    );
    assert!(warnings(&[time, size]).is_empty());
}

#[test]
fn warnings_omit_values() {
    let text = warnings(&["bookkeeperClientAuthenticationParameters=secret"]).join("\n");
    assert!(
        text.contains("bookkeeperClientAuthenticationParameters"),
        "{text}"
    );
    assert!(!text.contains("secret"), "{text}");
}

#[test]
fn an_unknown_key_is_named_with_the_nearest_known_one() {
    assert_eq!(
        warnings(&["brokerServisePort=1", "somethingElseEntirely=1"]),
        [
            "unknown settings, ignored: brokerServisePort (--set); did you mean brokerServicePort?, \
         somethingElseEntirely (--set)"
        ]
    );
}

#[test]
fn unknown_hulse_key_is_an_error() {
    assert_eq!(
        error(&["hulse.shard=1"]),
        "hulse.shard (--set) is not a key: did you mean hulse.shards?"
    );
    let text = error(&["hulse.fsync=false"]);
    for key in ["hulse.dataDirectory, ", "hulse.shards, "] {
        assert!(text.contains(key), "{text}");
    }
}

#[test]
fn durability_cannot_be_weakened_by_pulsars_keys() {
    assert_eq!(
        warnings(&["journalSyncData=false", "journalWriteData=false"]),
        [
            "journalSyncData=false (--set) is ignored because it would weaken durability",
            "journalWriteData=false (--set) is ignored because it would weaken durability"
        ]
    );
    assert!(warnings(&["journalSyncData=true", "journalWriteData=True"]).is_empty());
    let text = warnings(&["managedLedgerDefaultWriteQuorum=2"]).join("");
    assert!(text.contains("keeps one copy"), "{text}");
    assert!(warnings(&["managedLedgerDefaultWriteQuorum=1"]).is_empty());
}

#[test]
fn all_errors_are_reported_together() {
    assert_eq!(
        error(&["maxMessageSize=big", "maxTenants=1", "hulse.shards=0"])
            .lines()
            .count(),
        3
    );
}

fn shipped_file_warnings(name: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/data/pulsar-{name}.conf"));
    let mut raw = RawConfig::default();
    raw.read_file(&path).unwrap();
    let checked = check(&raw).unwrap();
    assert_eq!(checked.settings.binary_port, 6650, "{name}");
    let path_text = path.display().to_string();
    let without_path = |warning: &String| warning.replace(&path_text, "conf");
    checked.warnings.iter().map(without_path).collect()
}

#[test]
fn shipped_files_load_with_warnings() {
    for (name, sync) in [("4.0-standalone", 300), ("4.2-standalone", 306)] {
        assert_eq!(
            shipped_file_warnings(name),
            [format!(
                "journalSyncData=false (conf:{sync}) is ignored because it would weaken durability"
            ),],
            "{name}"
        );
    }
    for (name, line) in [("4.0-broker", 296), ("4.2-broker", 297)] {
        assert_eq!(
            shipped_file_warnings(name),
            [format!(
                "managedLedgerDefaultWriteQuorum=2 (conf:{line}) requests copies on several bookies: \
                 Hulse keeps one copy, synced to this disk"
            )],
            "{name}"
        );
    }
}

#[test]
fn listeners_must_have_addresses_and_a_proxy_where_they_are_encrypted() {
    let advertised =
        "advertisedListeners=outside:pulsar://b.example:6650,outside:pulsar+ssl://b.example:6651";
    let inside = "internalListenerName=inside";
    // Shipped files name an internal listener without advertising any.
    assert_eq!(warnings(&[inside]), Vec::<String>::new());
    let output = error(&[advertised, inside]);
    assert!(output.contains("internalListenerName=inside"), "{output}");
    let output = warnings(&[
        advertised,
        "internalListenerName=outside",
        "bindAddresses=outside:pulsar://0.0.0.0:6652,beside:pulsar://0.0.0.0:6653",
    ]);
    assert_eq!(output.len(), 2, "{output:?}");
    assert!(
        output[0].contains("pulsar+ssl://b.example:6651"),
        "{output:?}"
    );
    assert!(output[1].contains("listener beside"), "{output:?}");
    let output = error(&["bindAddresses=outside:http://0.0.0.0:6653"]);
    assert!(
        output.starts_with("bindAddresses=outside:http://0.0.0.0:6653 (--set) is not allowed: expected NAME:pulsar://"),
        "{output}"
    );
    assert!(error(&["advertisedListeners=b.example"]).contains("advertisedListeners=b.example"));
}
