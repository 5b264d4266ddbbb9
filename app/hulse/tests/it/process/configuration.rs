//! Configuration layers and the output of `hulse config`, tested on the real binary.

use crate::support::{failure, hulse, run, standalone, text};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

fn shipped(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/data")
        .join(name)
}

/// The columns of a key's row.
fn line<'a>(output: &'a str, key: &str) -> Vec<&'a str> {
    let mut lines = output
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    lines
        .find(|words| words.first() == Some(&key))
        .unwrap_or_else(|| panic!("{key}: {output}"))
}

#[test]
fn every_layer_is_shown_with_its_origin() {
    let file = shipped("pulsar-4.2-standalone.conf");
    let mut command = hulse(&[
        "config",
        "--set",
        "maxMessageSize=2048",
        "--data-dir",
        "d",
        "-c",
    ]);
    command
        .arg(&file)
        .env("PULSAR_PREFIX_maxMessageSize", "4096")
        .env("PULSAR_PREFIX_hulse.shards", "3");
    let output = text(run(&mut command));
    assert_eq!(
        line(&output, "maxMessageSize"),
        ["maxMessageSize", "2048", "5242880", "--set", "yes"]
    );
    assert_eq!(
        line(&output, "hulse.shards"),
        [
            "hulse.shards",
            "3",
            "-",
            "PULSAR_PREFIX_hulse.shards",
            "yes"
        ]
    );
    assert_eq!(
        line(&output, "hulse.dataDirectory")[3..],
        ["--data-dir", "yes"]
    );
    let (_, memory) = output.split_once("MEMORY").unwrap();
    assert!(
        memory.contains("48 MB  commands queued for shards (hulse.shards)"),
        "{memory}"
    );
    assert!(memory.contains("old segments of the log"), "{memory}");
    let sync = line(&output, "journalSyncData").join(" ");
    assert!(
        sync.contains("standalone.conf:") && sync.ends_with("not followed: true it is"),
        "{sync}"
    );
}

#[test]
fn all_changed_and_json_options() {
    let all = text(run(&mut hulse(&["config", "--all"])));
    assert!(all.lines().count() > 600, "{all}");
    let set = ["--set", "hulse.shards=2"];
    let changed = text(run(hulse(&["config", "--changed"]).args(set)));
    assert_eq!(changed.lines().count(), 2, "{changed}");
    let json = text(run(hulse(&["config", "--changed", "--json"]).args(set)));
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(
        json,
        serde_json::json!({"keys": [
            {"key": "hulse.shards", "value": "2", "default": "", "origin": "--set", "acts": "yes"}
        ]})
    );
    let json = text(run(hulse(&["config", "--json"]).args(set)));
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let memory = json["memory"].as_array().unwrap();
    let shard_queues = "commands queued for shards";
    let shard_queues = memory.iter().find(|it| it["what"] == shard_queues).unwrap();
    assert_eq!(
        (&shard_queues["bytes"], &shard_queues["key"]),
        (&(32 << 20).into(), &"hulse.shards".into())
    );
    assert!(json["openFiles"]["segments"].as_u64() > Some(0));
}

#[test]
fn guarded_settings_exit_with_2_before_startup() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let sets = ["maxNamespacesPerTenant=1", "maxTenants=1"];
    let (code, output) = failure(run(&mut standalone(&data, &sets)));
    assert_eq!(code, Some(2));
    for set in sets {
        assert!(
            output.contains(&format!("{set} (--set) is not supported")),
            "{output}"
        );
    }
    assert!(!data.exists());
    let mut command = hulse(&["config"]);
    let output = run(command.env("PULSAR_PREFIX_maxTenants", "1"));
    let shown = String::from_utf8(output.stdout.clone()).unwrap();
    assert_eq!(line(&shown, "maxTenants").last(), Some(&"refused"));
    let (code, output) = failure(output);
    assert_eq!(code, Some(2));
    assert!(
        output.contains("(environment variable PULSAR_PREFIX_maxTenants)"),
        "{output}"
    );
}

#[test]
fn shipped_files_start_and_warn_once() {
    for name in [
        "pulsar-4.0-broker.conf",
        "pulsar-4.0-standalone.conf",
        "pulsar-4.2-broker.conf",
        "pulsar-4.2-standalone.conf",
    ] {
        let mut command = hulse(&["config", "-c"]);
        let output = run(command.arg(shipped(name)));
        assert!(output.status.success(), "{name}: {output:?}");
        let warnings = String::from_utf8(output.stderr).unwrap();
        let about_sync = warnings.matches("journalSyncData").count();
        assert_eq!(
            about_sync,
            usize::from(name.contains("standalone")),
            "{warnings}"
        );
        let folder = tempfile::tempdir().unwrap();
        let mut child = standalone(folder.path(), &[])
            .arg("-c")
            .arg(shipped(name))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(line.starts_with("hulse is ready: "), "{name}: {line}");
    }
}

#[test]
fn pulsar_standalone_conf_names_the_file_unless_the_option_does() {
    let folder = tempfile::tempdir().unwrap();
    let [variable, option] = ["variable", "option"].map(|name| {
        let file = folder.path().join(name);
        std::fs::write(&file, format!("clusterName={name}")).unwrap();
        file
    });
    let mut command = hulse(&["config"]);
    let mut cluster = |file: &Path, arguments: &[&str]| {
        let output = text(run(command
            .env("PULSAR_STANDALONE_CONF", file)
            .args(arguments)));
        line(&output, "clusterName")[1].to_owned()
    };
    assert_eq!(cluster(&variable, &[]), "variable");
    assert_eq!(cluster(Path::new(""), &[]), "standalone");
    assert_eq!(
        cluster(&variable, &["-c", option.to_str().unwrap()]),
        "option"
    );
    let mut command = hulse(&["config"]);
    let (_, output) = failure(run(command.env("PULSAR_STANDALONE_CONF", "none.conf")));
    assert!(output.contains("none.conf"), "{output}");
}

#[test]
fn advertised_address_with_a_port_is_rejected() {
    let (code, output) = failure(run(&mut hulse(&[
        "config",
        "--set",
        "advertisedAddress=localhost:6650",
    ])));
    assert_eq!(code, Some(2));
    assert!(output.contains("localhost:6650 (--set) is not allowed: expected a host name or an IP address, without a scheme or port"), "{output}");
}
