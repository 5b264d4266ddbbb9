//! Authentication on both protocols, `hulse tokens`, and the places where a secret must not appear.

mod access;
mod dry_run;

use crate::peer::Peer;
use crate::support::{Broker, failure, hulse, run, standalone, text};
use hulse_auth::test_issuer::{AUDIENCE, TestIssuer};
use hulse_connection::{Connection, ConnectionSettings};
use hulse_pulsar_wire::client::{ClientEvent, ClientRequest, CreateProducer};
use hulse_util::credentials::{Credentials, OAuth2Settings};
use hulse_util::tls::test_certificates::TestCa;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const ENABLED: &str = "authenticationEnabled=true";
const TOKEN: &str =
    "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken";
const OPENID: &str = "authenticationProviders=org.apache.pulsar.broker.authentication.oidc.AuthenticationProviderOpenID";
const KEY: &str = "data:,canary-canary-canary-canary-canary";
const CLUSTERS: &str = "GET /admin/v2/clusters";
const REFUSED: &str = r#"error=AuthenticationError message="Failed to authenticate""#;

fn tokens(arguments: &[&str]) -> String {
    text(run(hulse(&["tokens"]).args(arguments)))
        .trim()
        .to_owned()
}

fn token_for(role: &str) -> String {
    tokens(&["create", "-sk", KEY, "-s", role])
}

fn with_tokens(data: &Path, sets: &[&str]) -> Broker {
    let key = format!("tokenSecretKey={KEY}");
    Broker::start(data, &[&[ENABLED, TOKEN, &key], sets].concat())
}

/// Sends `METHOD PATH` with headers, and returns the status and the whole response.
fn http(broker: &Broker, request: &str, headers: &[&str]) -> (u16, String) {
    let mut socket = TcpStream::connect(&broker.web).unwrap();
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let request = format!("{request} HTTP/1.1\r\nHost: h\r\nConnection: close\r\n{headers}\r\n");
    socket.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    (response[9..12].parse().unwrap(), response)
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}")
}

/// Sends CONNECT with a token, and returns the response.
fn connect(broker: &Broker, token: &str, more: &str) -> (Peer, String) {
    let mut peer = Peer::without_handshake(broker);
    peer.send_text(&format!(
        r#"CONNECT client_version="c" protocol_version=21 auth_method_name="token" auth_data="{token}"{more}"#
    ));
    let response = peer.receive_text();
    (peer, response)
}

/// Whether both protocols accept the token. They must agree.
fn accepts(broker: &Broker, token: &str) -> bool {
    let (mut peer, response) = connect(broker, token, "");
    let is_accepted = response.starts_with("CONNECTED");
    assert!(
        is_accepted || response.ends_with(REFUSED) && peer.receive().is_none(),
        "{response}"
    );
    let (status, response) = http(broker, CLUSTERS, &[&bearer(token)]);
    assert_eq!(status, if is_accepted { 200 } else { 401 }, "{response}");
    is_accepted
}

#[test]
fn keys_and_tokens_of_the_tool_work_with_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name).to_str().unwrap().to_owned();
    let (private, public) = (path("private.key"), path("public.key"));
    let create = [
        "create-key-pair",
        "-a",
        "ES256",
        "--output-private-key",
        &private,
        "--output-public-key",
        &public,
    ];
    tokens(&create);
    assert_eq!(
        std::fs::metadata(&private).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert!(
        failure(run(hulse(&["tokens"]).args(create)))
            .1
            .contains("is not empty")
    );
    let token = tokens(&[
        "create", "-a", "ES256", "-pk", &private, "-s", "alice", "-hs", "kid=1",
    ]);
    let shown = "{\"alg\":\"ES256\",\"kid\":\"1\"}\n---\n{\"sub\":\"alice\"}";
    assert_eq!(tokens(&["show", &token]), shown);
    assert_eq!(
        tokens(&["validate", "-a", "ES256", "-pk", &public, &token]),
        "{sub=alice}"
    );
    let expired = tokens(&[
        "create", "-a", "ES256", "-pk", &private, "-s", "alice", "-e", "0s",
    ]);
    let mut validate = hulse(&["tokens", "validate", "-a", "ES256", "--public-key", &public]);
    let (code, error) = failure(run(validate.env("TOKEN", &expired)));
    assert_eq!(
        (code, error.contains("has expired")),
        (Some(1), true),
        "{error}"
    );
    assert_eq!(
        tokens(&["create-secret-key", "-a", "HS384", "-b"]).len(),
        64
    );

    let mut command = standalone(
        &folder.path().join("data"),
        &[ENABLED, TOKEN, "tokenSettingPrefix=my_"],
    );
    command.env(
        "PULSAR_PREFIX_my_tokenPublicKey",
        format!("file://{public}"),
    );
    command.env("PULSAR_PREFIX_my_tokenPublicAlg", "ES256");
    command.env("PULSAR_PREFIX_tokenSecretKey", KEY);
    let broker = Broker::spawn(command.stderr(std::process::Stdio::null()));
    assert!(accepts(&broker, &token));
    for rejected in [&expired, &token_for("alice"), "nonsense"] {
        assert!(!accepts(&broker, rejected), "{rejected}");
    }
    let successes = broker.metric("pulsar_authentication_success_total{");
    assert_eq!(
        (successes, broker.metric("pulsar_expired_token_total{")),
        (Some(2.0), Some(2.0))
    );
}

#[test]
fn only_the_status_page_and_optionally_metrics_need_no_credentials() {
    let token = token_for("alice");
    for (set, metrics) in [
        ("authenticateMetricsEndpoint=false", 200),
        ("authenticateMetricsEndpoint=true", 401),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let broker = with_tokens(folder.path(), &[set, "statusFilePath=Cargo.toml"]);
        for (request, expected) in [
            ("GET /status.html", 200),
            ("GET /metrics", metrics),
            ("GET /metrics/", metrics),
            ("GET /metrics/../admin/v2/clusters", 401),
            ("GET /admin/v2/brokers/health", 401),
            ("GET /lookup/v2/topic/persistent/public/default/t", 401),
            ("DELETE /admin/v2/tenants/public", 401),
            ("GET /unknown", 401),
            (&format!("GET /metrics?token={token}"), 200),
        ] {
            assert_eq!(http(&broker, request, &[]).0, expected, "{request}");
        }
        // The body is not waited for.
        assert_eq!(
            http(&broker, "PUT /admin/v2/tenants/t", &["Content-Length: 9"]).0,
            401
        );
        let mut peer = Peer::without_handshake(&broker);
        peer.write(&crate::peer::connect());
        assert!(peer.receive_text().ends_with(REFUSED));
        assert_eq!(connect(&broker, &"a".repeat(64 * 1024), "").1, "closed");
    }
}

#[test]
fn settings_that_cannot_authenticate_stop_the_start() {
    for (sets, code, expected) in [
        (&[ENABLED][..], 2, "authenticationProviders"),
        (
            &[ENABLED, "authenticationProviders=com.example.Mine"],
            2,
            "\"com.example.Mine\" is not supported",
        ),
        (
            &[ENABLED, TOKEN, "authenticationRefreshCheckSeconds=0"],
            2,
            "authenticationRefreshCheckSeconds of at least 1",
        ),
        (
            &[ENABLED, TOKEN, "tokenSecretKey=file:///missing.key"],
            1,
            "tokenSecretKey: cannot read /missing.key",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let (actual, error) = failure(run(&mut standalone(folder.path(), sets)));
        assert!(
            actual == Some(code) && error.contains(expected),
            "{actual:?} {error}"
        );
    }
}

#[test]
fn certificates_and_passwords_work_on_the_tls_ports() {
    let folder = tempfile::tempdir().unwrap();
    let [ca, other] = ["ca", "other"].map(|name| TestCa::new(&folder.path().join(name)));
    let (server, package) = (
        ca.server_settings(),
        "org.apache.pulsar.broker.authentication",
    );
    let broker = Broker::start(
        &folder.path().join("data"),
        &[
            ENABLED,
            &format!(
                "authenticationProviders={package}.AuthenticationProviderTls,{package}.AuthenticationProviderBasic"
            ),
            "basicAuthConf=data:,bob:abNANd1rDfiNc",
            "brokerServicePortTls=0",
            "webServicePortTls=0",
            // A certificate that only this lets through must give no role.
            "tlsAllowInsecureConnection=true",
            &format!("tlsCertificateFilePath={}", server.certificate.display()),
            &format!("tlsKeyFilePath={}", server.key.display()),
            &format!("tlsTrustCertsFilePath={}", ca.certificate_path().display()),
        ],
    );
    let certificate = |ca: &TestCa| {
        let issued = ca.issue("alice", &[]);
        format!(
            "tlsCertFile:{},tlsKeyFile:{}",
            issued.certificate.display(),
            issued.key.display()
        )
    };
    for (plugin, parameters, is_valid) in [
        ("tls", &*certificate(&ca), true),
        ("tls", &certificate(&other), false),
        ("basic", "userId:bob,password:secret", true),
        ("basic", "userId:bob,password:wrong", false),
    ] {
        for (arguments, url, refusal) in [
            (
                &["produce", "t", "-m", "m"][..],
                &broker.urls[2],
                "Failed to authenticate",
            ),
            (&["lag", "t"], &broker.urls[3], "Authentication required"),
        ] {
            let mut command = hulse(arguments);
            command.args([
                "--url",
                url,
                "--auth-plugin",
                plugin,
                "--auth-params",
                parameters,
            ]);
            let output = run(command.env("HULSE_TLS_TRUST_CERTS", ca.certificate_path()));
            let is_refused = String::from_utf8_lossy(&output.stderr).contains(refusal);
            assert_eq!(
                (output.status.success(), is_refused),
                (is_valid, !is_valid),
                "{parameters}: {output:?}"
            );
        }
    }
}

fn with_issuer(data: &Path, issuer: &TestIssuer) -> Broker {
    let mut command = standalone(
        data,
        &[
            ENABLED,
            OPENID,
            &format!("openIDAllowedTokenIssuers={}", issuer.url()),
            &format!("openIDAllowedAudiences={AUDIENCE}"),
            "openIDRequireIssuersUseHttps=false",
            "openIDKeyIdCacheMissRefreshSeconds=0",
            "authenticationRefreshCheckSeconds=2",
        ],
    );
    // A plain issuer must work on a machine without trusted certificates.
    command.envs(["SSL_CERT_FILE", "SSL_CERT_DIR"].map(|name| (name, data.join("missing"))));
    Broker::spawn(command.stderr(std::process::Stdio::null()))
}

#[test]
fn openid_follows_a_key_rotation_and_contacts_no_other_issuer() {
    let folder = tempfile::tempdir().unwrap();
    let (issuer, stranger) = (TestIssuer::start(600), TestIssuer::start(600));
    let broker = with_issuer(folder.path(), &issuer);
    let old = issuer.token("alice");
    assert!(accepts(&broker, &old));
    assert!(!accepts(&broker, &stranger.token("alice")));
    assert_eq!((issuer.requests("/keys"), stranger.requests("/")), (1, 0));
    issuer.rotate("RS256");
    assert!(accepts(&broker, &issuer.token("alice")));
    assert!(!accepts(&broker, &old));
}

#[tokio::test]
async fn an_expired_token_is_refreshed_or_its_connection_is_closed() {
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestIssuer::start(2);
    let broker = with_issuer(folder.path(), &issuer);
    let oauth2 = OAuth2Settings::with_client_secret(issuer.url(), "alice", "secret");
    let settings = ConnectionSettings {
        credentials: Credentials::oauth2(oauth2).unwrap(),
        ..ConnectionSettings::default()
    };
    let mut connection = Connection::open_with_settings(&broker.url, settings)
        .await
        .unwrap();
    assert!(matches!(
        connection.next().await,
        Ok(ClientEvent::Ready { .. })
    ));
    // These connect later, so the first connection would be closed before them.
    let [mut silent, mut unable] =
        [" feature_flags={supports_auth_refresh=true}", ""].map(|more| {
            let (peer, response) = connect(&broker, &issuer.token("alice"), more);
            assert!(response.starts_with("CONNECTED"), "{response}");
            peer
        });
    let others = tokio::task::spawn_blocking(move || {
        assert!(silent.receive_text().starts_with("AUTH_CHALLENGE"));
        assert_eq!(
            [silent.receive_text(), unable.receive_text()],
            ["closed"; 2]
        );
    });
    tokio::select! {
        event = connection.next() => panic!("{event:?}"),
        closed = others => closed.unwrap(),
    }
    connection.request(ClientRequest::CreateProducer(CreateProducer {
        topic: "t".to_owned(),
        ..Default::default()
    }));
    let event = connection.next().await;
    assert!(
        matches!(event, Ok(ClientEvent::ProducerCreated { .. })),
        "{event:?}"
    );
    assert!(issuer.requests("/token") >= 2);
}

#[test]
fn secrets_appear_in_no_output() {
    let folder = tempfile::tempdir().unwrap();
    let key = format!("tokenSecretKey={KEY}");
    let sets = [
        ENABLED,
        &format!("{TOKEN},org.apache.pulsar.broker.authentication.AuthenticationProviderBasic"),
        &key,
        "basicAuthConf=data:,user:$2y$canary",
        "brokerClientAuthenticationParameters=token:canary",
        "misspelled=data:;base64,canary",
    ];
    let mut outputs = Vec::new();
    let mut output_of = |command: &mut std::process::Command| {
        let output = run(command);
        outputs.push(String::from_utf8([output.stdout, output.stderr].concat()).unwrap());
    };
    for arguments in [
        &["config"][..],
        &["config", "--json", "--all"],
        &["config", "--set", "tokenSecretKey:canary"],
    ] {
        output_of(hulse(arguments).args(sets.iter().flat_map(|set| ["--set", set])));
    }
    output_of(&mut standalone(
        &folder.path().join("a"),
        &[ENABLED, TOKEN, "tokenSecretKey=canary!"],
    ));
    output_of(&mut hulse(&[
        "tokens", "validate", "-sk", "canary!", "canary",
    ]));

    let log = folder.path().join("log");
    let mut command = standalone(&folder.path().join("b"), &sets);
    let broker = Broker::spawn(
        command
            .env("RUST_LOG", "trace")
            .stderr(File::create(&log).unwrap()),
    );
    let token = token_for("alice");
    assert!(accepts(&broker, &token) && !accepts(&broker, "canary"));
    for request in [
        "GET /admin/v2/brokers/configuration/runtime",
        "GET /admin/v2/brokers/configuration/values",
        "GET /admin/v2/brokers/internal-configuration",
        "GET /metrics",
        &format!("PUT /admin/v2/namespaces/public/n?token={token}"),
    ] {
        let (status, response) = http(&broker, request, &[&bearer(&token)]);
        assert!(status < 300, "{response}");
        outputs.push(response);
    }
    outputs.push(http(&broker, "GET /admin/v2/clusters?token=canary", &[]).1);
    for path in [
        "tokenSecretKey/canary",
        "tokenSecretKey/data:;base64,a/canary",
    ] {
        let request = format!("POST /admin/v2/brokers/configuration/{path}");
        assert!(http(&broker, &request, &[&bearer(&token)]).0 >= 400);
    }
    let recording = folder.path().join("recording");
    let (recorder, url) = crate::process::recording::record(&broker, &recording);
    text(run(&mut hulse(&[
        "produce", "t", "-m", "m", "--url", &url, "--token", &token,
    ])));
    crate::process::recording::stop(recorder);
    broker.signal("TERM");
    let [log, recording] = [log, recording].map(|path| std::fs::read_to_string(path).unwrap());
    assert!(
        log.contains("authentication failed") && log.contains("admin change"),
        "{log}"
    );
    assert!(
        recording.contains("auth_method_name=\"token\""),
        "{recording}"
    );
    let signature = token.rsplit('.').next().unwrap();
    for output in outputs.iter().chain([&log, &recording]) {
        assert!(
            !output.is_empty() && !output.contains("canary") && !output.contains(signature),
            "{output}"
        );
    }
}
