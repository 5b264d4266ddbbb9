//! `AuthenticationProviderOpenID` against a local issuer.

mod kubernetes;

use crate::tokens::{APACHE_TOKENS, secret_settings};
use crate::{NOW, authenticator, settings};
use hulse_auth::test_issuer::{AUDIENCE, TestIssuer};
use hulse_auth::{AuthenticationSettings, Authenticator, OpenIdSettings};
use hulse_util::tls::Acceptor;
use hulse_util::tls::test_certificates::TestCa;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const UNKNOWN_KEY: &str = "the issuer does not publish the token's key";
const NO_KEYS: &str = "the keys of the token's issuer cannot be fetched";

fn trusting(
    issuer: &TestIssuer,
    change: impl FnOnce(&mut OpenIdSettings),
) -> AuthenticationSettings {
    let mut settings = settings(&["oidc.AuthenticationProviderOpenID"]);
    settings.openid.issuers = vec![issuer.url().to_owned()];
    settings.openid.audiences = vec!["other".to_owned(), AUDIENCE.to_owned()];
    settings.openid.require_https = false;
    change(&mut settings.openid);
    settings
}

fn claims(issuer: &TestIssuer) -> Value {
    json!({"iss": issuer.url(), "aud": AUDIENCE, "sub": "a", "iat": NOW, "exp": NOW + 60})
}

fn token(issuer: &TestIssuer) -> String {
    issuer.sign(&claims(issuer))
}

/// The role, or the reason for the rejection.
async fn outcome(authenticator: &Authenticator, token: &str) -> String {
    let result = authenticator
        .authenticate("token", token.as_bytes(), None)
        .await;
    result.map_or_else(|error| error.to_string(), |identity| identity.role)
}

#[tokio::test]
async fn claims_are_checked_with_cached_keys() {
    let (issuer, stranger) = (TestIssuer::start(0), TestIssuer::start(0));
    let authenticator = authenticator(&trusting(&issuer, |it| it.leeway = Duration::from_secs(5)));
    let incomplete = "the token lacks iat, exp or sub";
    for (name, value, expected) in [
        ("aud", json!(["x", AUDIENCE]), "a"),
        ("aud", json!("x"), "the token is for another audience"),
        ("aud", Value::Null, "the token is for another audience"),
        ("exp", json!(NOW - 4), "a"),
        ("exp", json!(NOW - 6), "the token has expired"),
        ("iat", json!(NOW + 6), "the token is not valid yet"),
        ("exp", Value::Null, incomplete),
        ("iat", Value::Null, incomplete),
        ("sub", Value::Null, incomplete),
        (
            "iss",
            json!(stranger.url()),
            "the token's issuer is not allowed",
        ),
    ] {
        let mut claims = claims(&issuer);
        claims[name] = value;
        assert_eq!(
            outcome(&authenticator, &issuer.sign(&claims)).await,
            expected,
            "{claims}"
        );
    }
    let forged = stranger.sign(&claims(&issuer));
    assert_eq!(
        outcome(&authenticator, &forged).await,
        "the token's signature is invalid"
    );
    issuer.rotate("ES256");
    assert_eq!(outcome(&authenticator, &token(&issuer)).await, UNKNOWN_KEY);
    assert_eq!((issuer.requests("/keys"), stranger.requests("/")), (1, 0));
}

#[tokio::test]
async fn concurrent_requests_share_the_fetch_of_a_rotated_key() {
    let issuer = TestIssuer::start(0);
    let settings = trusting(&issuer, |it| it.miss_refresh_after = Duration::ZERO);
    let (authenticator, old) = (Arc::new(authenticator(&settings)), token(&issuer));
    assert_eq!(outcome(&authenticator, &old).await, "a");
    issuer.rotate("RS256");
    let mut requests = JoinSet::new();
    for _ in 0..20 {
        let (authenticator, token) = (Arc::clone(&authenticator), token(&issuer));
        requests.spawn(async move { outcome(&authenticator, &token).await });
    }
    assert_eq!(requests.join_all().await, ["a"; 20]);
    assert_eq!(issuer.requests("/keys"), 2);
    assert_eq!(outcome(&authenticator, &old).await, UNKNOWN_KEY);
}

#[tokio::test]
async fn old_keys_are_refreshed_in_the_background() {
    let issuer = TestIssuer::start(0);
    let authenticator = authenticator(&trusting(&issuer, |it| it.refresh_after = Duration::ZERO));
    let old = token(&issuer);
    assert_eq!(outcome(&authenticator, &old).await, "a");
    issuer.rotate("ES384");
    let withdrawn = async {
        while outcome(&authenticator, &old).await == "a" {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), withdrawn)
        .await
        .unwrap();
    assert_eq!(outcome(&authenticator, &token(&issuer)).await, "a");
}

#[tokio::test]
async fn expired_keys_are_not_used_while_the_issuer_fails() {
    let issuer = TestIssuer::start(0);
    let authenticator = authenticator(&trusting(&issuer, |it| it.expire_after = Duration::ZERO));
    assert_eq!(outcome(&authenticator, &token(&issuer)).await, "a");
    issuer.set_discovery("jwks_uri", &format!("{}/missing", issuer.url()));
    assert_eq!(outcome(&authenticator, &token(&issuer)).await, NO_KEYS);
}

#[tokio::test]
async fn a_faulty_issuer_gives_no_keys() {
    for (name, path) in [
        ("issuer", "/other"),
        ("jwks_uri", "/large"),
        ("jwks_uri", "/moved"),
    ] {
        let issuer = TestIssuer::start(0);
        issuer.set_discovery(name, &format!("{}{path}", issuer.url()));
        let authenticator = authenticator(&trusting(&issuer, |_| ()));
        assert_eq!(
            outcome(&authenticator, &token(&issuer)).await,
            NO_KEYS,
            "{path}"
        );
        assert_eq!(issuer.requests("/keys"), 0);
    }
    let settings = trusting(&TestIssuer::start(0), |it| it.require_https = true);
    assert!(
        settings
            .validate()
            .unwrap_err()
            .to_string()
            .contains("expected https")
    );
}

#[tokio::test]
async fn two_providers_share_the_method_token() {
    let issuer = TestIssuer::start(0);
    let mut both = trusting(&issuer, |_| ());
    both.providers
        .extend(settings(&["AuthenticationProviderToken"]).providers);
    both.token = secret_settings();
    let mut expired = claims(&issuer);
    expired["exp"] = json!(NOW - 1);
    for _ in 0..2 {
        let authenticator = authenticator(&both);
        assert_eq!(outcome(&authenticator, &token(&issuer)).await, "a");
        assert_eq!(outcome(&authenticator, APACHE_TOKENS[0].1).await, "alice");
        assert_eq!(
            outcome(&authenticator, &issuer.sign(&expired)).await,
            "the token has expired"
        );
        both.providers.reverse();
    }
}

#[tokio::test]
async fn an_https_issuer_needs_a_trusted_certificate_and_an_https_key_set() {
    let directory = tempfile::tempdir().unwrap();
    let (issuer, authority) = (TestIssuer::start(0), TestCa::new(directory.path()));
    let acceptor = Acceptor::new(&authority.server_settings()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let plain_address = issuer.url().replace("http://", "");
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(mut client) = acceptor.accept(socket).await {
                let mut plain = TcpStream::connect(&plain_address).await.unwrap();
                drop(tokio::io::copy_bidirectional(&mut client, &mut plain).await);
            }
        }
    });
    issuer.set_discovery("issuer", &url);
    let mut claims = claims(&issuer);
    claims["iss"] = json!(url);
    let trusted = authority.certificate_path().display().to_string();
    for (trust, keys_at, expected) in [
        (&*trusted, &*url, "a"),
        ("", &url, NO_KEYS),
        (&trusted, issuer.url(), NO_KEYS),
    ] {
        issuer.set_discovery("jwks_uri", &format!("{keys_at}/keys"));
        let authenticator = authenticator(&trusting(&issuer, |it| {
            (it.issuers, it.require_https) = (vec![url.clone()], true);
            it.trust_certificates = trust.to_owned();
        }));
        assert_eq!(
            outcome(&authenticator, &issuer.sign(&claims)).await,
            expected,
            "{trust} {keys_at}"
        );
    }
}
