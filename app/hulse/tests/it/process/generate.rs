//! `hulse cluster generate`. The stage `machines` runs what it writes.

use crate::support::{failure, hulse, run, text};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn generate(out: &Path, hosts: &str, more: &[&str]) -> Output {
    let mut command = hulse(&["cluster", "generate", "--hosts", hosts, "--out"]);
    run(command.arg(out).args(more))
}

/// The contents of all files below a directory. Only their owner may use them.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let mode = path.metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}", path.display());
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

fn openssl(directory: &Path, line: &str) -> Output {
    let mut command = Command::new("openssl");
    run(command.args(line.split(' ')).current_dir(directory))
}

#[test]
fn a_second_run_adds_a_host_and_renews_certificates_and_keeps_keys_and_edits() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("cluster");
    text(generate(&out, "a,b.example.com,10.0.0.3", &[]));
    let edited = out.join("hosts/a/broker.conf");
    fs::write(&edited, "maxMessageSize=1000\n").unwrap();
    let before = files(&out);
    let printed = text(generate(&out, "a,b.example.com,10.0.0.3,d", &[]));
    assert!(printed.contains("hosts/a/broker.conf differs"), "{printed}");
    let after = files(&out);
    for (path, contents) in &before {
        let is_renewed = path.ends_with("broker.pem") || path.ends_with("storage.pem");
        let may_differ = ["broker.jwt", "admin.jwt", "client.conf", "cluster.json"];
        if !may_differ.iter().any(|name| path.ends_with(name)) {
            assert_eq!(after[path] != *contents, is_renewed, "{}", path.display());
        }
    }
    assert!(out.join("hosts/d/broker.key").exists() && !out.join("hosts/d/etcd.env").exists());
    for (host, name) in [("a", "hostname"), ("d", "hostname"), ("10.0.0.3", "ip")] {
        let verify = format!("verify -x509_strict -verify_{name} {host} -CAfile");
        let [broker, storage] =
            ["broker", "storage"].map(|kind| format!("hosts/{host}/{kind}.pem"));
        text(openssl(&out, &format!("{verify} admin/ca.pem {broker}")));
        text(openssl(
            &out,
            &format!("{verify} hosts/a/storage-ca.pem {storage}"),
        ));
        failure(openssl(
            &out,
            &format!("{verify} hosts/a/storage-ca.pem {broker}"),
        ));
    }
}

#[test]
fn no_host_gets_a_key_that_issues_credentials() {
    let folder = tempfile::tempdir().unwrap();
    text(generate(folder.path(), "a,b,c", &[]));
    let handed_out = files(&folder.path().join("hosts"));
    for name in [
        "authority/ca.key",
        "authority/storage-ca.key",
        "authority/token-private.key",
        "admin/admin.jwt",
    ] {
        let secret = fs::read(folder.path().join(name)).unwrap();
        assert!(handed_out.values().all(|contents| *contents != secret));
    }
}

#[test]
fn a_missing_key_is_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    text(generate(folder.path(), "a,b,c", &[]));
    for name in [
        "authority/ca.key",
        "authority/storage-ca.key",
        "authority/token-private.key",
        "hosts/c/storage.key",
    ] {
        let (key, moved) = (folder.path().join(name), folder.path().join("moved"));
        fs::rename(&key, &moved).unwrap();
        let before = files(folder.path());
        let (_, error) = failure(generate(folder.path(), "a,b,c", &[]));
        assert!(error.contains(&format!("{name} is missing")), "{error}");
        assert!(files(folder.path()) == before);
        fs::rename(moved, key).unwrap();
    }
}

#[test]
fn the_operators_authority_issues_the_brokers_certificates() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["own", "other"] {
        let line = format!(
            "req -x509 -newkey rsa:2048 -nodes -subj /O=Shop/CN={name} -keyout {name}.key -out {name}.pem"
        );
        text(openssl(folder.path(), &line));
    }
    let out = folder.path().join("cluster");
    let with = |certificate: &str, key: &str| {
        let [certificate, key] =
            [certificate, key].map(|name| folder.path().join(name).display().to_string());
        generate(
            &out,
            "a,b,c",
            &["--ca-cert", &certificate, "--ca-key", &key],
        )
    };
    assert!(
        failure(with("own.pem", "other.key"))
            .1
            .contains("not that of")
    );
    assert!(!out.exists());
    text(with("own.pem", "own.key"));
    text(openssl(
        folder.path(),
        "verify -CAfile own.pem cluster/hosts/a/broker.pem",
    ));
    failure(openssl(
        folder.path(),
        "verify -CAfile own.pem cluster/hosts/a/storage.pem",
    ));
    assert!(!out.join("authority/ca.key").exists());
    assert!(
        failure(with("other.pem", "other.key"))
            .1
            .contains("another authority")
    );
    assert!(
        failure(generate(&out, "a,b,c", &[]))
            .1
            .contains("--ca-key again")
    );
}

#[test]
fn bad_input_names_its_cause_and_writes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("cluster");
    for (hosts, cause) in [
        ("a,b", "needs 3"),
        ("a,b,A", "names a twice"),
        ("a,b,c:6650", "without a port"),
        ("a,b,../c", "expected a host name"),
        ("a,b,$(c)", "expected a host name"),
        ("a,b,127.0.0.1", "could not reach it"),
    ] {
        let (_, error) = failure(generate(&out, hosts, &[]));
        assert!(error.contains(cause) && !out.exists(), "{hosts}: {error}");
    }
    text(generate(&out, "a,b,c", &[]));
    assert!(failure(generate(&out, "a,b,d", &[])).1.contains("lacks c"));
    assert!(
        failure(generate(&out, "a,b,c", &["--name", "x"]))
            .1
            .contains("cannot be changed")
    );
    assert!(
        failure(generate(folder.path(), "a,b,c", &[]))
            .1
            .contains("has other files")
    );
}
