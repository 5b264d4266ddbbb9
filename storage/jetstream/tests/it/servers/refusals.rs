//! Servers, streams and credentials that do not work are refused by name.

use crate::servers::support::{Process, api, bodies, refusal, settings, state};
use hulse_jetstream::Settings;
use hulse_test_servers::Nats;
use hulse_util::tls::test_certificates::TestCa;
use serde_json::{Value, json};

type Change<'a> = &'a dyn Fn(&mut Settings);

#[track_caller]
fn assert_refused(settings: &Settings, cause: &str) {
    let reason = refusal(settings);
    assert!(reason.contains(cause), "{reason}");
    assert!(!reason.contains("s3cret"), "{reason}");
}

#[test]
fn invalid_settings_are_named_without_their_values() {
    let valid = || settings("nats://a:1, tls://[::1]/".to_owned());
    assert_eq!(valid().check(), Ok(()));
    assert_eq!(valid().addresses(), "a:1,[::1]:4222");
    let secret = || Some("s3cret".to_owned());
    let changes: [(Change<'_>, &str); 9] = [
        (&|it| it.url = "nats://u:s3cret@a".into(), "credentials"),
        (&|it| it.url = "nats://a?s3cret".into(), "nats://HOST:PORT"),
        (&|it| it.url = "ws://a:1".into(), "nats://HOST:PORT"),
        (&|it| it.url = "nats://a:99999".into(), "nats://HOST:PORT"),
        (&|it| it.url = "nats://".into(), "nats://HOST:PORT"),
        (&|it| it.stream = "a.>".into(), "hulse.natsStream"),
        (&|it| it.password = secret(), "hulse.natsUser"),
        (&|it| it.key = Some("k".into()), "CertificateFilePath"),
        (
            &|it| (it.user, it.password, it.token) = (secret(), secret(), secret()),
            "not both",
        ),
    ];
    for (change, cause) in changes {
        let mut settings = valid();
        change(&mut settings);
        let text = format!("{} {settings:?}", settings.check().unwrap_err());
        assert!(text.contains(cause) && !text.contains("s3cret"), "{text}");
    }
}

#[test]
#[ignore = "needs nats-server"]
fn an_unsuitable_server_is_refused() {
    for (configuration, cause) in [
        ("", "without JetStream"),
        (
            "max_payload: 2000\njetstream { store_dir: data }",
            "max_payload=2000",
        ),
    ] {
        let mut nats = Nats::start_with(configuration).unwrap();
        assert_refused(&settings(nats.url()), cause);
        nats.server.kill().unwrap();
        assert_refused(&settings(nats.url()), "cannot connect to NATS at 127.0.0.1");
    }
}

#[test]
#[ignore = "needs nats-server"]
fn an_unsuitable_stream_is_refused_and_left_alone() {
    let nats = Nats::start().unwrap();
    let mut settings = settings(nats.url());
    let foreign = json!({ "name": "hulse", "subjects": ["orders"] });
    api(&nats, "STREAM.CREATE.hulse", foreign);
    assert_refused(&settings, "not Hulse's");
    assert_eq!(state(&nats, "last_seq"), 0);
    api(&nats, "STREAM.DELETE.hulse", Value::Null);

    drop(Process::start(&settings));
    settings.replicas = 3;
    assert_refused(&settings, "num_replicas=1");
    let mut configuration = api(&nats, "STREAM.INFO.hulse", Value::Null)["config"].take();
    configuration["max_age"] = 3_600_000_000_000_u64.into();
    api(&nats, "STREAM.UPDATE.hulse", configuration);
    assert_refused(&settings, "max_age=3600000000000");
}

#[test]
#[ignore = "needs nats-server"]
fn incomplete_metadata_is_refused_and_nothing_is_deleted() {
    let nats = Nats::start().unwrap();
    let settings = settings(nats.url());
    let process = Process::start(&settings);
    process.filled(&bodies([10]));
    process.put("/a", "1".into());
    let sequence = state(&nats, "last_seq");
    process.put("/b", "2".into());
    drop(process);
    api(&nats, "STREAM.MSG.DELETE.hulse", json!({ "seq": sequence }));
    assert_refused(&settings, "commit 3 follows commit 1");
    let metadata = json!({ "filter": "hulse.metadata" });
    api(&nats, "STREAM.PURGE.hulse", metadata);
    for _ in 0..2 {
        assert_refused(&settings, "messages on hulse.ledger.1");
    }
}

#[test]
#[ignore = "needs nats-server"]
fn a_password_or_a_token_is_presented() {
    let text = |text: &str| Some(text.to_owned());
    for (authorization, user, password, token) in [
        ("user: u, password: s3cret", text("u"), text("s3cret"), None),
        ("token: s3cret", None, None, text("s3cret")),
    ] {
        let configuration =
            format!("jetstream {{ store_dir: data }}\nauthorization {{ {authorization} }}");
        let nats = Nats::start_with(&configuration).unwrap();
        let mut settings = settings(nats.url());
        settings.token = text("other-s3cret");
        assert_refused(&settings, "authorization violation");
        (settings.user, settings.password, settings.token) = (user, password, token);
        Process::start(&settings).filled(&bodies([10]));
    }
}

#[test]
#[ignore = "needs nats-server"]
fn tls_verifies_both_sides_and_is_never_left_out() {
    let directory = tempfile::tempdir().unwrap();
    let [ca, other] = ["ca", "other"].map(|name| TestCa::new(&directory.path().join(name)));
    let (server, client) = (ca.issue("nats", &["127.0.0.1"]), ca.issue("hulse", &[]));
    let nats = Nats::start_with(&format!(
        "jetstream {{ store_dir: data }}\n\
         tls {{ cert_file: {:?}, key_file: {:?}, ca_file: {:?}, verify: true, timeout: 60 }}",
        server.certificate,
        server.key,
        ca.certificate_path()
    ))
    .unwrap();
    let mut settings = settings(format!("tls://{}", nats.server.address()));
    settings.trust_certificates = Some(ca.certificate_path());
    assert_refused(&settings, "cannot connect");
    (settings.certificate, settings.key) = (Some(client.certificate), Some(client.key));
    Process::start(&settings).filled(&bodies([10]));
    settings.trust_certificates = Some(other.certificate_path());
    assert_refused(&settings, "certificate");

    let plain = Nats::start().unwrap();
    settings.url = plain.url();
    assert_refused(&settings, "cannot connect");
    settings.key = Some(directory.path().join("missing.key"));
    assert_refused(&settings, "missing.key");
}
