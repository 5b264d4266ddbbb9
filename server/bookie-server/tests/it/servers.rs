//! Apache BookKeeper's Java client against bookies in this process.

use hulse_bookie_server::{DataDirectory, Server, Settings};
use hulse_util::tls::ServerSettings;
use hulse_util::tls::test_certificates::TestCa;
use tokio::net::TcpListener;

/// The number of checks in the Java program.
const CHECKS: usize = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Java and Apache Pulsar's jars"]
async fn apaches_client_uses_every_operation() {
    let directory = tempfile::tempdir().unwrap();
    let secrets = directory.path().join("tls");
    let ca = TestCa::new(&secrets);
    let client = ca.issue_rsa("apache", &[]);
    std::fs::copy(client.certificate, secrets.join("client.cert.pem")).unwrap();
    std::fs::copy(client.key, secrets.join("client.key.pem")).unwrap();
    let (mut servers, mut addresses) = (Vec::new(), Vec::new());
    for number in 0..4 {
        let settings = Settings {
            data_directory: directory.path().join(number.to_string()),
            segment_bytes: 1024 * 1024,
            frame_bytes_max: 256 * 1024,
            disk_usage_threshold: 1.0,
            tls: Some(ServerSettings {
                require_client_certificate: true,
                ..ca.server_settings()
            }),
            ..Settings::default()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let locked = DataDirectory::lock(&settings).unwrap();
        servers.push(Server::start(locked, &settings, listener).unwrap());
    }
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/servers/ApacheClient.java"
    );
    let environment = [
        ("BOOKIES", &addresses.join(",")[..]),
        ("TLS_DIRECTORY", secrets.to_str().unwrap()),
    ];
    // The runtime's workers serve the bookies while this thread waits.
    let output = hulse_test_servers::run_java_program(source, &environment).unwrap();
    let passed = output.lines().filter(|line| line.starts_with("passed "));
    assert_eq!(passed.count(), CHECKS, "{output}");
    for server in servers {
        server.shutdown().await;
    }
}
