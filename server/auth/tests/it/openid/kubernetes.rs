//! `openIDFallbackDiscoveryMode` against a mock of the Kubernetes API server.

use super::*;
use hulse_auth::KubernetesDiscovery::{self, PublicKeys, TrustedIssuer};
use std::fs;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Serves the name and keys of `issuer` to the holder of the current token in the returned
/// directory. Its `jwks_uri`, and a redirect below `/moved`, point to the issuer.
async fn api_server(
    issuer: &TestIssuer,
    mode: KubernetesDiscovery,
) -> (TempDir, AuthenticationSettings) {
    let account = tempfile::tempdir().unwrap();
    let (authority, token) = (TestCa::new(account.path()), account.path().join("token"));
    fs::copy(authority.certificate_path(), account.path().join("ca.crt")).unwrap();
    fs::write(&token, "first").unwrap();
    let acceptor = Acceptor::new(&authority.server_settings()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = trusting(issuer, |it| {
        (it.issuers, it.kubernetes_discovery) = (Vec::new(), Some(mode));
        it.kubernetes_url = format!("https://{}", listener.local_addr().unwrap());
        it.service_account_directory = account.path().display().to_string();
    });
    let issuer = issuer.clone();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut client) = acceptor.accept(socket).await else {
                continue;
            };
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(client.read_u8().await.unwrap().into());
            }
            let response = respond(&head, &fs::read_to_string(&token).unwrap(), &issuer);
            client.write_all(response.as_bytes()).await.unwrap();
            drop(client.shutdown().await);
        }
    });
    (account, settings)
}

fn respond(head: &str, token: &str, issuer: &TestIssuer) -> String {
    let keys_at = format!("{}/keys", issuer.url());
    let (status, body) = match head.split(' ').nth(1).unwrap() {
        _ if !head.contains(&format!("authorization: Bearer {token}\r\n")) => (401, Value::Null),
        "/.well-known/openid-configuration" => {
            (200, json!({"issuer": issuer.url(), "jwks_uri": keys_at}))
        }
        "/openid/v1/jwks" if head.contains("application/jwk-set+json") => (200, issuer.key_set()),
        path if path.starts_with("/moved") => (307, Value::Null),
        _ => (406, Value::Null),
    };
    format!("HTTP/1.1 {status} \r\nLocation: {keys_at}\r\nConnection: close\r\n\r\n{body}")
}

/// `TestIssuer` refuses a request that carries a token.
#[tokio::test]
async fn only_the_clusters_issuer_is_trusted_and_only_the_api_server_gets_the_token() {
    for (mode, requests) in [(PublicKeys, 0), (TrustedIssuer, 2)] {
        let (issuer, stranger) = (TestIssuer::start(0), TestIssuer::start(0));
        let (account, settings) = api_server(&issuer, mode).await;
        let authenticator = authenticator(&settings);
        fs::write(account.path().join("token"), "replaced").unwrap();
        for (token, expected) in [
            (token(&stranger), "the token's issuer is not allowed"),
            (token(&issuer), "a"),
            (
                issuer.sign(&claims(&stranger)),
                "the token's issuer is not allowed",
            ),
            (
                stranger.sign(&claims(&issuer)),
                "the token's signature is invalid",
            ),
        ] {
            assert_eq!(outcome(&authenticator, &token).await, expected, "{mode:?}");
        }
        assert_eq!(
            (issuer.requests("/"), stranger.requests("/")),
            (requests, 0)
        );
    }
}

#[tokio::test]
async fn a_redirect_a_plain_issuer_or_an_unverified_server_gives_no_keys() {
    let issuer = TestIssuer::start(0);
    let (_account, settings) = api_server(&issuer, TrustedIssuer).await;
    let (_other_account, other) = api_server(&issuer, TrustedIssuer).await;
    let [mut moved, mut plain, mut unverified] = [(); 3].map(|()| settings.clone());
    moved.openid.kubernetes_url += "/moved";
    plain.openid.require_https = true;
    unverified.openid.kubernetes_url = other.openid.kubernetes_url;
    for settings in [moved, plain, unverified] {
        assert_eq!(
            outcome(&authenticator(&settings), &token(&issuer)).await,
            NO_KEYS
        );
    }
    assert_eq!(issuer.requests("/"), 0);
}

#[tokio::test]
async fn a_missing_file_or_a_plain_url_stops_the_start() {
    let issuer = TestIssuer::start(0);
    let (account, mut settings) = api_server(&issuer, PublicKeys).await;
    let error =
        |it: &AuthenticationSettings| Authenticator::new(it, || 0).err().unwrap().to_string();
    for name in ["ca.crt", "token"] {
        fs::remove_file(account.path().join(name)).unwrap();
        assert!(error(&settings).contains(&format!("{name}: No such file")));
    }
    settings.openid.kubernetes_url = issuer.url().to_owned();
    assert!(error(&settings).contains("expected an https:// URL"));
}
