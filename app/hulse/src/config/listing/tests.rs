//! Compares the output of `hulse config` with the snapshots in `tests/data/config`.
//! `HULSE_WRITE_GOLDEN=1` regenerates them.

use crate::config::layers::{Origin, RawConfig};
use crate::config::listing::{KeySelection, as_json, as_text, rows};
use crate::config::table::keys;
use std::path::{Path, PathBuf};

fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/data")
        .join(name)
}

fn assert_golden(name: &str, text: &str) {
    let path = data("config").join(name);
    if std::env::var_os("HULSE_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    for (line, (actual, expected)) in text.lines().zip(golden.lines()).enumerate() {
        assert_eq!(actual, expected, "{name}, line {}", line + 1);
    }
    assert_eq!(text, golden, "{name}");
}

/// A shipped file, under a name that is the same on every machine.
fn shipped(name: &str) -> RawConfig {
    let mut read = RawConfig::default();
    read.read_file(&data(&format!("pulsar-{name}.conf")))
        .unwrap();
    let mut config = RawConfig::default();
    for (key, value) in read.iter() {
        let Origin::File(_, line) = value.origin else {
            panic!("not from a file: {value:?}");
        };
        let origin = Origin::File(PathBuf::from("conf"), line);
        config.put(key.into(), value.text.clone(), origin).unwrap();
    }
    config
}

#[test]
fn the_listing_of_each_shipped_file() {
    for name in [
        "4.0-broker",
        "4.0-standalone",
        "4.2-broker",
        "4.2-standalone",
    ] {
        let config = shipped(name);
        assert_golden(
            &format!("{name}.txt"),
            &as_text(&rows(&config, KeySelection::SupportedOrSet)),
        );
        assert_golden(
            &format!("{name}.changed.txt"),
            &as_text(&rows(&config, KeySelection::Changed)),
        );
    }
    let changed = rows(&shipped("4.2-standalone"), KeySelection::Changed);
    assert_golden(
        "4.2-standalone.changed.json",
        &format!("{:#}\n", as_json(&changed)),
    );
}

#[test]
fn the_listing_without_a_file() {
    let empty = RawConfig::default();
    assert_golden(
        "nothing.txt",
        &as_text(&rows(&empty, KeySelection::SupportedOrSet)),
    );
    assert_eq!(rows(&empty, KeySelection::All).len(), keys().len());
    assert!(rows(&empty, KeySelection::Changed).is_empty());
}

#[test]
fn listing_masks_secrets_and_shows_origins() {
    let mut config = RawConfig::default();
    for set in [
        "tokenSecretKey=data:;base64,c2VjcmV0",
        "brokerClientAuthenticationParameters=token:c2VjcmV0",
        "myPlugin.password=c2VjcmV0",
        "myPlugin.size=7",
        "tlsKeyStorePassword=",
        "hulse.shards=3",
        "bookkeeper_x=1",
        "authenticationEnabled=true",
        "journalSyncData=false",
        "numIOThreads=4",
    ] {
        config.read_set(set).unwrap();
    }
    let origin = Origin::Environment("PULSAR_PREFIX_clusterName".into());
    config
        .put("clusterName".into(), "c".into(), origin)
        .unwrap();
    let rows = rows(&config, KeySelection::Changed);
    assert_golden("mixed.txt", &as_text(&rows));
    assert!(!as_text(&rows).contains("c2VjcmV0"));
    assert!(!as_json(&rows).to_string().contains("c2VjcmV0"));
}
