//! TLS and credentials, against brokers that require them.

use crate::client::support::{block_on, consume, consumer, eventually};
use crate::support::{Broker, hulse, run, run_apache, text};
use hulse_admin_compare::http::call_with_headers;
use hulse_auth::test_issuer::{AUDIENCE, TestIssuer};
use hulse_client::{Client, ClientBuilder, Credentials, ErrorKind, OAuth2, Tls};
use hulse_test_servers::free_port;
use hulse_util::tls::test_certificates::TestCa;
use std::path::{Path, PathBuf};

const PACKAGE: &str = "org.apache.pulsar.broker.authentication";
const KEY: &str = "data:,a-key-of-at-least-thirty-two-bytes";

async fn round_trip(client: ClientBuilder) -> Result<(), ErrorKind> {
    let client = client.connect().await.map_err(|error| error.kind())?;
    let producer = client.producer("t").create().await;
    let producer = producer.map_err(|error| error.kind())?;
    // More than a TLS record and a read buffer.
    producer
        .send(format!("{}7", "0".repeat(300_000)))
        .await
        .unwrap();
    let consumer = consumer(&client, "t").subscribe().await.unwrap();
    assert_eq!(consume(&consumer, 1).await, [7]);
    client.close().await;
    Ok(())
}

#[test]
fn each_kind_of_credentials_works_over_https() {
    try_each_kind_of_credentials(|data, settings| {
        let port = free_port().unwrap();
        let web = format!("webServicePortTls={port}");
        let ports = ["brokerServicePortTls=0", "brokerServicePort=", &web];
        let broker = Broker::start(data, &[settings, &ports].concat());
        (format!("https://127.0.0.1:{port}"), broker)
    });
}

#[test]
fn each_kind_of_credentials_works_over_tls() {
    try_each_kind_of_credentials(|data, settings| {
        let ports = ["brokerServicePortTls=0", "brokerServicePort="];
        let broker = Broker::start(data, &[settings, &ports].concat());
        let url = broker.urls.iter().find(|it| it.starts_with("pulsar+ssl"));
        (url.unwrap().clone(), broker)
    });
}

/// An Apache Pulsar standalone in a directory, killed on drop.
struct Apache(PathBuf);

impl Drop for Apache {
    fn drop(&mut self) {
        run_apache("kill", &self.0, &[]);
    }
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_accepts_each_kind_of_credentials_over_tls() {
    try_each_kind_of_credentials(|data, settings| {
        let [plain, secure, web] = [(); 3].map(|()| free_port().unwrap());
        let more = [
            &format!("brokerServicePort={plain}"),
            &format!("brokerServicePortTls={secure}"),
            &format!("webServicePort={web}"),
            "brokerClientAuthenticationPlugin=org.apache.pulsar.client.impl.auth.AuthenticationToken",
            &format!(
                "brokerClientAuthenticationParameters={}",
                token("bob").trim()
            ),
        ];
        let apache = Apache(data.to_owned());
        assert!(run_apache("start", data, &[settings, &more].concat()));
        // It answers before it has created its namespace.
        let bearer = format!("Authorization: Bearer {}\r\n", token("bob").trim());
        let (web, path) = (
            format!("127.0.0.1:{web}"),
            "/admin/v2/namespaces/public/default",
        );
        let status = || {
            call_with_headers(&web, "GET", path, &bearer, "")
                .unwrap()
                .status
        };
        block_on(eventually(|| status() == 200));
        (format!("pulsar+ssl://127.0.0.1:{secure}"), apache)
    });
}

fn token(role: &str) -> String {
    text(run(&mut hulse(&[
        "tokens", "create", "-sk", KEY, "-s", role,
    ])))
}

/// `start` takes a data directory and settings, and returns the TLS URL and the running broker.
fn try_each_kind_of_credentials<B>(start: impl FnOnce(&Path, &[&str]) -> (String, B)) {
    let folder = tempfile::tempdir().unwrap();
    let ca = TestCa::new(&folder.path().join("ca"));
    let server = ca.server_settings();
    let providers =
        ["Token", "Tls", "Basic"].map(|it| format!("{PACKAGE}.AuthenticationProvider{it}"));
    let (url, _broker) = start(
        &folder.path().join("data"),
        &[
            "authenticationEnabled=true",
            "authorizationEnabled=true",
            "superUserRoles=bob",
            &format!("authenticationProviders={}", providers.join(",")),
            &format!("tokenSecretKey={KEY}"),
            "basicAuthConf=data:,bob:abNANd1rDfiNc",
            &format!("tlsCertificateFilePath={}", server.certificate.display()),
            &format!("tlsKeyFilePath={}", server.key.display()),
            &format!("tlsTrustCertsFilePath={}", ca.certificate_path().display()),
        ],
    );
    let (bob, file) = (token("bob"), folder.path().join("token"));
    std::fs::write(&file, &bob).unwrap();
    let certificate = ca.issue("bob", &[]);
    let supplied = bob.clone();
    block_on(async {
        let client = Client::builder(&url);
        let trusting = Tls::new().trust_certificates(ca.certificate_path());
        for (credentials, expected) in [
            (Credentials::token(&bob), Ok(())),
            (Credentials::token_file(file), Ok(())),
            (
                Credentials::token_supplier(move || Ok(supplied.clone())),
                Ok(()),
            ),
            (Credentials::basic("bob", "secret"), Ok(())),
            (
                Credentials::tls(certificate.certificate, certificate.key),
                Ok(()),
            ),
            (Credentials::from_plugin("token", &bob).unwrap(), Ok(())),
            (Credentials::default(), Err(ErrorKind::Authentication)),
            (
                Credentials::basic("bob", "wrong"),
                Err(ErrorKind::Authentication),
            ),
            (
                Credentials::token(token("eve")),
                Err(ErrorKind::Authorization),
            ),
        ] {
            let client = client
                .clone()
                .tls(trusting.clone())
                .credentials(credentials);
            let shown = format!("{client:?}");
            assert!(!shown.contains(bob.trim()) && !shown.contains("secret"));
            assert_eq!(round_trip(client).await, expected, "{shown}");
        }
        let plain = Client::builder("pulsar://127.0.0.1:1").tls(trusting);
        assert_eq!(round_trip(plain).await, Err(ErrorKind::InvalidInput));
        let other = TestCa::new(&folder.path().join("other"));
        let untrusting = Tls::new().trust_certificates(other.certificate_path());
        let client = client.credentials(Credentials::token(&bob));
        let refused = round_trip(client.clone().tls(untrusting.clone())).await;
        assert_eq!(refused, Err(ErrorKind::Authentication));
        round_trip(client.tls(untrusting.allow_insecure(true)))
            .await
            .unwrap();
    });
}

#[test]
fn an_expired_oauth2_token_is_replaced_on_the_same_connection() {
    let folder = tempfile::tempdir().unwrap();
    let issuer = TestIssuer::start(2);
    let broker = Broker::start(
        folder.path(),
        &[
            "authenticationEnabled=true",
            &format!("authenticationProviders={PACKAGE}.oidc.AuthenticationProviderOpenID"),
            &format!("openIDAllowedTokenIssuers={}", issuer.url()),
            &format!("openIDAllowedAudiences={AUDIENCE}"),
            "openIDRequireIssuersUseHttps=false",
            "authenticationRefreshCheckSeconds=1",
        ],
    );
    let key = r#"data:application/json,{"client_id":"alice","client_secret":"secret"}"#;
    let credentials = Credentials::oauth2(OAuth2::new(issuer.url(), key).audience(AUDIENCE));
    block_on(async {
        let client = Client::builder(&broker.url).credentials(credentials.unwrap());
        let client = client.connect().await.unwrap();
        let producer = client.producer("t").create().await.unwrap();
        let consumer = consumer(&client, "t").subscribe().await.unwrap();
        producer.send("0").await.unwrap();
        // A reconnect would redeliver it.
        consumer.receive().await.unwrap();
        let requests = issuer.requests("/token");
        eventually(|| issuer.requests("/token") > requests).await;
        producer.send("1").await.unwrap();
        assert_eq!(consume(&consumer, 1).await, [1]);
    });
}
