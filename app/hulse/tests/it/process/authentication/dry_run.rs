//! `hulse config` fails where a start would.

use super::*;
use std::fs;
use std::net::TcpListener;

fn run_in(folder: &Path, arguments: &[&str], sets: &str) -> std::process::Output {
    let sets = format!("bindAddress=127.0.0.1 brokerServicePort=0 webServicePort=0 {sets}");
    let sets = sets.split_whitespace().flat_map(|set| ["--set", set]);
    run(hulse(arguments).current_dir(folder).args(sets))
}

#[test]
fn config_fails_where_a_standalone_start_does() {
    let folder = tempfile::tempdir().unwrap();
    let pem = fs::read_to_string(TestCa::new(folder.path()).certificate_path()).unwrap();
    fs::write(folder.path().join("joined.pem"), pem.trim().repeat(2)).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let (port, basic) = (peer.port(), TOKEN.replace("Token", "Basic"));
    let tls = "tlsCertificateFilePath=ca.pem tlsKeyFilePath=lost";
    let openid = format!("{ENABLED} {OPENID} openIDAllowedAudiences=a");
    let kubernetes = format!(
        "openIDFallbackDiscoveryMode=KUBERNETES_DISCOVER_PUBLIC_KEYS hulse.kubernetesApiUrl=https://{peer}"
    );
    let edge = format!(
        "hulse.edge.name=e hulse.edge.pullTopics=t hulse.edge.serviceUrl=pulsar+ssl://{peer}"
    );
    let nats = format!("hulse.storage=tls://{peer} hulse.natsTlsTrustCertsFilePath");
    #[rustfmt::skip]
    let cases = [
        (format!("{ENABLED} {TOKEN} tokenSecretKey=file:lost"), "lost"),
        (format!("{ENABLED} {TOKEN} tokenPublicKey=ca.pem"), "tokenPublicKey"),
        (format!("{ENABLED} {basic} basicAuthConf=file:lost"), "lost"),
        (format!("{openid} {kubernetes} hulse.kubernetesServiceAccountDirectory=lost"), "lost"),
        (format!("{tls} brokerServicePortTls=0"), "lost"),
        (format!("{tls} webServicePortTls=0 webServiceTlsProtocols=SSLv3"), "use TLSv1.3"),
        (format!("{edge} hulse.edge.tlsTrustCertsFilePath=lost"), "lost"),
        (format!("{nats}=lost"), "lost"),
        (format!("{nats}=joined.pem"), "at the start of a line"),
        (format!("brokerServicePort={port} webServicePort={port}"), "brokerServicePort"),
        ("hulse.dataDirectory=.".to_owned(), "no broker data"),
        ("hulse.dataDirectory=ca.pem/data".to_owned(), "ca.pem/data"),
    ];
    for (sets, cause) in cases {
        for (command, expected) in [("config", 2), ("standalone", 1)] {
            let (code, error) = failure(run_in(folder.path(), &[command], &sets));
            assert!(
                code == Some(expected) && error.contains(cause),
                "{command} {sets}: {error}"
            );
        }
    }
}

#[test]
fn config_reads_the_files_of_a_cluster_and_connects_to_nothing() {
    let folder = tempfile::tempdir().unwrap();
    // The byte order mark must not hide the line that turns TLS on.
    fs::write(
        folder.path().join("zk"),
        "\u{feff}zookeeper.client.secure=true",
    )
    .unwrap();
    let store = TcpListener::bind("127.0.0.1:0").unwrap();
    let cluster = format!(
        "clusterName=c metadataStoreUrl=zk:{}",
        store.local_addr().unwrap()
    );
    let config = |sets| {
        run_in(
            folder.path(),
            &["config", "--broker"],
            &format!("{cluster} {sets}"),
        )
    };
    text(config(""));
    for (sets, cause) in [
        ("metadataStoreConfigPath=lost", "lost"),
        ("metadataStoreConfigPath=zk", "trust store is not set"),
        ("brokerClientTrustCertsFilePath=lost", "lost"),
        (
            "bookkeeperTLSClientAuthentication=true bookkeeperTLSTrustCertsFilePath=lost",
            "lost",
        ),
    ] {
        let (code, error) = failure(config(sets));
        assert!(code == Some(2) && error.contains(cause), "{sets}: {error}");
    }
    store.set_nonblocking(true).unwrap();
    assert!(store.accept().is_err());
}

#[test]
fn config_creates_nothing_and_passes_beside_a_running_broker() {
    let folder = tempfile::tempdir().unwrap();
    text(run_in(folder.path(), &["config", "--strict"], ""));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    let broker = Broker::start(folder.path(), &[]);
    let port = broker.web.rsplit(':').next().unwrap();
    let sets = format!("hulse.dataDirectory=. webServicePort={port}");
    text(run_in(folder.path(), &["config"], &sets));
}

#[test]
fn an_unknown_key_gets_a_suggestion_and_fails_only_with_strict() {
    let folder = tempfile::tempdir().unwrap();
    let (set, advice) = (
        "bindAdress=a",
        "bindAdress (--set); did you mean bindAddress?",
    );
    text(run_in(folder.path(), &["config"], set));
    let (code, error) = failure(run_in(folder.path(), &["config", "--strict"], set));
    assert!(
        code == Some(2) && error.contains(&format!("unknown key {advice}")),
        "{error}"
    );
    let log = folder.path().join("log");
    let mut command = standalone(&folder.path().join("data"), &[set]);
    let _broker = Broker::spawn(command.stderr(File::create(&log).unwrap()));
    assert!(fs::read_to_string(log).unwrap().contains(advice));
}

#[test]
fn a_cluster_name_must_fit_into_a_metadata_path() {
    let folder = tempfile::tempdir().unwrap();
    for name in [".", "..", &"a".repeat(8192)] {
        let set = format!("clusterName={name}");
        let (code, error) = failure(run_in(folder.path(), &["config"], &set));
        assert!(code == Some(2) && error.contains("clusterName"), "{error}");
    }
}

#[test]
fn an_unusable_object_store_gets_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    for (key, value, is_usable) in [
        ("s3ManagedLedgerOffloadServiceEndpoint", "a.test:1", false),
        (
            "managedLedgerOffloadServiceEndpoint",
            "http://a.test#",
            false,
        ),
        ("hulse.offloadAllowedEndpoints", "http://a.test,b", false),
        ("hulse.offloadAllowedEndpoints", "HTTP://a.test", true),
        ("s3ManagedLedgerOffloadCredentialId", "half", false),
        (
            "gcsManagedLedgerOffloadServiceAccountKeyFile",
            "lost",
            false,
        ),
        ("fileSystemURI", "lost", false),
        ("fileSystemURI", "/dev/null", false),
        ("fileSystemURI", ".", true),
    ] {
        let output = run_in(folder.path(), &["config"], &format!("{key}={value}"));
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{log}");
        assert_eq!(log.contains(key), !is_usable, "{value}: {log}");
    }
}
