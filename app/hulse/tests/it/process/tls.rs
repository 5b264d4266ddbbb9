//! The TLS ports, and the TLS options of the command line.

use crate::process::recording::{record_with, stop};
use crate::support::{Broker, failure, hulse, run, standalone, text};
use hulse_util::tls::ServerSettings;
use hulse_util::tls::test_certificates::TestCa;
use std::process::{Command, Stdio};
use tempfile::TempDir;

struct Setup {
    folder: TempDir,
    ca: TestCa,
    server: ServerSettings,
}

impl Setup {
    fn new() -> Setup {
        let folder = tempfile::tempdir().unwrap();
        let ca = TestCa::new(&folder.path().join("tls"));
        let server = ca.server_settings();
        Setup { folder, ca, server }
    }

    fn standalone(&self, sets: &[&str]) -> Command {
        let files = [
            format!(
                "tlsCertificateFilePath={}",
                self.server.certificate.display()
            ),
            format!("tlsKeyFilePath={}", self.server.key.display()),
            format!(
                "tlsTrustCertsFilePath={}",
                self.ca.certificate_path().display()
            ),
        ];
        let mut all = vec!["brokerServicePortTls=0", "webServicePortTls=0"];
        all.extend(files.iter().map(String::as_str).chain(sets.iter().copied()));
        standalone(&self.folder.path().join("data"), &all)
    }

    fn start(&self, sets: &[&str]) -> Broker {
        Broker::spawn(self.standalone(sets).stderr(Stdio::null()))
    }

    /// A command that trusts the authority.
    fn client(&self, arguments: &str, url: &str) -> Command {
        let mut command = hulse(&arguments.split(' ').collect::<Vec<_>>());
        command.args(["--url", url]);
        command.env("HULSE_TLS_TRUST_CERTS", self.ca.certificate_path());
        command
    }
}

#[test]
fn messages_pass_through_a_broker_with_only_tls_ports() {
    let setup = Setup::new();
    let broker = setup.start(&["brokerServicePort=", "webServicePort="]);
    let [binary, web] = &broker.urls[..] else {
        panic!("{:?}", broker.urls);
    };
    assert!(binary.starts_with("pulsar+ssl://") && web.starts_with("https://"));
    // From less than a TLS record to more than the socket buffers.
    let lines = [1, 20_000, 300_000, 4_000_000, 7]
        .map(|bytes| "abc".repeat(bytes)[..bytes].to_owned() + "\n");
    let input = setup.folder.path().join("input");
    std::fs::write(&input, lines.concat()).unwrap();
    text(run(setup
        .client("produce t", binary)
        .stdin(std::fs::File::open(input).unwrap())));
    let received = text(run(
        &mut setup.client("consume t -s s -p earliest -n 5", binary)
    ));
    assert!(received == lines.concat());
    let lag = text(run(&mut setup.client("lag t", web)));
    assert!(lag.contains("everything is acknowledged"), "{lag}");
    // A context keeps the authority, and the binary port tells the HTTPS one.
    let home = setup.folder.path();
    let mut save = hulse(&["contexts", "save", "c", binary, "--tls-trust-certs"]);
    text(run(save
        .arg(setup.ca.certificate_path())
        .env("XDG_CONFIG_HOME", home)));
    let mut list = hulse(&["tenants", "list", "--context", "c"]);
    assert!(text(run(list.env("XDG_CONFIG_HOME", home))).contains("public\n"));
    let mut sql = setup.client("lens sql", web);
    let names = text(run(sql.arg("SELECT name FROM subscription_cursor")));
    assert_eq!(
        names,
        "name
----
s
"
    );
}

#[test]
fn lookups_and_the_cluster_record_have_both_kinds_of_url() {
    let setup = Setup::new();
    let broker = setup.start(&[]);
    let json = |path| serde_json::from_str::<serde_json::Value>(&broker.get(path).1).unwrap();
    let lookup = json("/lookup/v2/topic/persistent/public/default/t");
    let fields = ["brokerUrl", "httpUrl", "brokerUrlTls", "httpUrlTls"];
    assert_eq!(fields.map(|field| lookup[field].clone())[..], broker.urls);
    let cluster = json("/admin/v2/clusters/standalone");
    let fields = [
        "brokerServiceUrl",
        "serviceUrl",
        "brokerServiceUrlTls",
        "serviceUrlTls",
    ];
    assert_eq!(fields.map(|field| cluster[field].clone())[..], broker.urls);
}

#[test]
fn a_required_client_certificate_is_enforced_on_both_ports() {
    let setup = Setup::new();
    let broker = setup.start(&["tlsRequireTrustedClientCertOnConnect=true"]);
    let other = TestCa::new(&setup.folder.path().join("other"));
    for (arguments, url) in [
        ("produce t -m a", &broker.urls[2]),
        ("why t", &broker.urls[3]),
    ] {
        let presenting = |ca: &TestCa| {
            let (files, mut command) = (ca.issue("app", &[]), setup.client(arguments, url));
            command.arg("--tls-cert").arg(files.certificate);
            run(command.arg("--tls-key").arg(files.key))
        };
        text(presenting(&setup.ca));
        failure(presenting(&other));
        failure(run(&mut setup.client(arguments, url)));
    }
}

#[test]
fn a_new_certificate_is_served_without_a_restart() {
    let setup = Setup::new();
    let broker = setup.start(&["tlsCertRefreshCheckDurationSec=0"]);
    broker.produce("t", &["a"]);
    let renewed = setup.ca.issue("server", &["elsewhere.test"]);
    std::fs::copy(renewed.certificate, &setup.server.certificate).unwrap();
    let commands = || {
        [("produce t -m a", 2), ("why t", 3)]
            .map(|(arguments, url)| setup.client(arguments, &broker.urls[url]))
    };
    for mut command in commands() {
        text(run(&mut command));
    }
    std::fs::copy(renewed.key, &setup.server.key).unwrap();
    for mut command in commands() {
        let (_, error) = failure(run(&mut command));
        assert!(error.contains("elsewhere.test"), "{error}");
        text(run(command.arg("--tls-no-hostname-verification")));
    }
}

#[test]
fn a_key_store_stops_the_start_and_names_the_conversion() {
    let setup = Setup::new();
    std::fs::write(&setup.server.key, b"\xfe\xed\xfe\xed\0\0\0\x02").unwrap();
    let (_, error) = failure(run(&mut setup.standalone(&[])));
    assert!(error.contains("keytool -importkeystore"), "{error}");
}

#[test]
fn the_recorder_reaches_a_broker_over_tls() {
    let setup = Setup::new();
    let broker = setup.start(&["brokerServicePort="]);
    let (file, trust) = (
        setup.folder.path().join("transcript"),
        setup.ca.certificate_path(),
    );
    let options = [
        "--to",
        &broker.urls[0],
        "--tls-trust-certs",
        trust.to_str().unwrap(),
    ];
    let (recorder, url) = record_with(&options, &file);
    text(run(&mut hulse(&["produce", "t", "-m", "a", "--url", &url])));
    stop(recorder);
    assert!(
        std::fs::read_to_string(file)
            .unwrap()
            .contains("B SEND_RECEIPT")
    );
}

#[test]
fn a_plain_web_port_does_not_carry_a_binary_protocol_that_needs_tls() {
    let setup = Setup::new();
    let broker = setup.start(&["brokerServicePort="]);
    let url = |scheme| {
        broker
            .urls
            .iter()
            .find(|it| it.starts_with(scheme))
            .unwrap()
    };
    let answer = hulse_admin_compare::http::call(&url("http:")[7..], "GET", "/hulse/connect", "");
    assert_eq!(answer.unwrap().status, 412);
    failure(run(&mut setup.client("produce t -m x", url("http:"))));
    text(run(&mut setup.client("produce t -m x", url("https:"))));
}
