//! `AuthenticationProviderToken` and the keys of `hulse tokens`.

use crate::{NOW, authenticator, settings};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hulse_auth::keys::{self, Algorithm, SigningKey, VerifyingKey};
use hulse_auth::{AuthenticationSettings, Authenticator, TokenSettings, jwt};
use hulse_util::credentials::Secret;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use std::time::Duration;

/// Made by `pulsar tokens create -s alice` of Apache Pulsar 4.0.8 with the secrets 0, 1, 2, … of
/// these lengths.
pub const APACHE_TOKENS: [(u8, &str); 3] = [
    (
        32,
        "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbGljZSJ9.8NGGwZMI-Q1CUFu4qOonLEO86Loc5qCfao9NN8yfiuM",
    ),
    (
        48,
        "eyJhbGciOiJIUzM4NCJ9.eyJzdWIiOiJhbGljZSJ9.47xf-pHRdk5T3HsijvB_B6ZWm3tHMLbBYAzs91vAQBNeDojqbMp3hZ51Nb_b2UQX",
    ),
    (
        64,
        "eyJhbGciOiJIUzUxMiJ9.eyJzdWIiOiJhbGljZSJ9.lfBKEtSTz6zPc5CvxYYXT-n0aCNo_v2DUdRzHXIKQRY8Rc9bTEKZruIwEVJ0jWRk7sVuUcfAwpsd_yaoBu0JAg",
    ),
];

fn secret(length: u8) -> Vec<u8> {
    (0..length).collect()
}

fn data_url(bytes: &[u8]) -> String {
    format!("data:;base64,{}", STANDARD.encode(bytes))
}

pub fn secret_settings() -> TokenSettings {
    TokenSettings {
        secret_key: Secret::new(data_url(&secret(32))),
        ..TokenSettings::default()
    }
}

fn with(token: TokenSettings) -> AuthenticationSettings {
    AuthenticationSettings {
        token,
        ..settings(&["AuthenticationProviderToken"])
    }
}

/// Signs with another implementation.
pub fn sign(claims: &Value) -> String {
    sign_with(&secret(32), claims)
}

fn sign_with(secret: &[u8], claims: &Value) -> String {
    let key = EncodingKey::from_secret(secret).unwrap();
    jsonwebtoken::encode(&Header::default(), claims, &key).unwrap()
}

/// The role, or the reason for the rejection.
async fn outcome(settings: &TokenSettings, token: &str) -> String {
    let authenticator = authenticator(&with(settings.clone()));
    let result = authenticator
        .authenticate("token", token.as_bytes(), None)
        .await;
    result.map_or_else(|error| error.to_string(), |identity| identity.role)
}

#[tokio::test]
async fn tokens_and_public_keys_of_apache_pulsar() {
    let rows = include_str!("apache-tokens.tsv").lines().skip(1);
    let rows: Vec<Vec<&str>> = rows.map(|row| row.split('\t').collect()).collect();
    assert_eq!(rows.len(), 5);
    for key in &rows {
        let settings = TokenSettings {
            public_algorithm: key[0].to_lowercase(),
            public_key: key[1].to_owned(),
            ..TokenSettings::default()
        };
        for token in &rows {
            let is_accepted = outcome(&settings, token[2]).await == "alice";
            assert_eq!(is_accepted, key == token, "{} {}", key[0], token[0]);
        }
        let forged = sign_with(&STANDARD.decode(key[1]).unwrap(), &json!({"sub": "admin"}));
        let expected = "the token's algorithm does not match the key";
        assert_eq!(outcome(&settings, &forged).await, expected);
    }
}

#[test]
fn a_secret_signs_the_same_token_as_apache_pulsar() {
    for (length, expected) in APACHE_TOKENS {
        let key = SigningKey::secret(secret(length)).unwrap();
        let claims = jwt::Object::from_iter([("sub".to_owned(), json!("alice"))]);
        assert_eq!(
            jwt::sign(&key, jwt::Object::new(), claims).unwrap(),
            expected
        );
    }
}

#[test]
fn generated_key_pairs_sign_and_verify() {
    for name in ["RS256", "ES256", "ES384", "ES512"] {
        let algorithm = Algorithm::parse(name).unwrap();
        let (private, public) = keys::generate_pair(algorithm).unwrap();
        let key = SigningKey::private(&private, algorithm).unwrap();
        let token = jwt::sign(&key, jwt::Object::new(), jwt::Object::new()).unwrap();
        let token = jwt::Unverified::decode(&token).unwrap();
        assert_eq!(token.texts()[0], format!(r#"{{"alg":"{name}"}}"#));
        let key = VerifyingKey::public(&public, algorithm).unwrap();
        assert!(token.verify(&key, 0, Duration::ZERO).is_ok(), "{name}");
    }
}

#[tokio::test]
async fn every_form_of_key_location() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("secret.key");
    let (bytes, token) = (secret(64), APACHE_TOKENS[2].1);
    std::fs::write(&path, &bytes).unwrap();
    let (path, base64) = (path.to_str().unwrap(), STANDARD.encode(&bytes));
    for location in [
        path.to_owned(),
        format!("file:{path}"),
        format!("file://{path} "),
        format!("data:;base64,{base64}"),
        format!("data:application/octet-stream;base64,{base64}"),
        base64,
    ] {
        let settings = TokenSettings {
            secret_key: Secret::new(&location),
            ..TokenSettings::default()
        };
        assert_eq!(outcome(&settings, token).await, "alice", "{location}");
    }
}

#[test]
fn an_unusable_key_is_an_error_that_does_not_quote_it() {
    for (location, expected) in [
        // Valid base64 of 36 bytes, which Pulsar would take for the key.
        (
            "/no/such/directory/with/a/canary/key/for/tokens0",
            "no such file",
        ),
        ("data:;base64,canary!", "not valid base64"),
        ("data:,canary", "has 6 bytes"),
        ("canary!", "no such file"),
    ] {
        let settings = with(TokenSettings {
            secret_key: Secret::new(location),
            ..TokenSettings::default()
        });
        let error = Authenticator::new(&settings, || 0)
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.starts_with("tokenSecretKey: ") && error.contains(expected),
            "{error}"
        );
        assert!(
            !format!("{error} {settings:?}").contains("canary"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn unsigned_and_altered_tokens_are_rejected() {
    let parts: Vec<&str> = APACHE_TOKENS[0].1.split('.').collect();
    let encode = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let (none, admin) = (encode(r#"{"alg":"none"}"#), encode(r#"{"sub":"admin"}"#));
    for (token, expected) in [
        (format!("{none}.{admin}."), "unsupported algorithm"),
        (
            format!("{}.{admin}.{}", parts[0], parts[2]),
            "signature is invalid",
        ),
        (
            format!("{}.{}.", parts[0], parts[1]),
            "signature is invalid",
        ),
        (format!("{}.{}", parts[0], parts[1]), "not a signed JWT"),
        (APACHE_TOKENS[2].1.to_owned(), "does not match the key"),
        (
            sign(&json!({"sub": "a".repeat(50_000)})),
            "not a signed JWT",
        ),
    ] {
        let outcome = outcome(&secret_settings(), &token).await;
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[tokio::test]
async fn times_with_and_without_clock_skew() {
    let (expired, early) = ("the token has expired", "the token is not valid yet");
    for (claim, value, skew, expected) in [
        ("exp", json!(NOW + 1), 0, "a"),
        ("exp", json!(NOW - 1), 0, expired),
        ("exp", json!(NOW - 9), 10, "a"),
        ("exp", json!(NOW - 11), 10, expired),
        ("exp", json!(-1), 0, expired),
        (
            "exp",
            json!("never"),
            0,
            "a time in the token is not a number",
        ),
        ("nbf", json!(NOW), 0, "a"),
        ("nbf", json!(NOW + 1), 0, early),
        ("nbf", json!(NOW + 9), 10, "a"),
    ] {
        let settings = TokenSettings {
            clock_skew: Duration::from_secs(skew),
            ..secret_settings()
        };
        let token = sign(&json!({"sub": "a", claim: value}));
        assert_eq!(
            outcome(&settings, &token).await,
            expected,
            "{claim} {value}"
        );
    }
}

#[tokio::test]
async fn audience_and_role_claims() {
    let settings = TokenSettings {
        role_claim: "roles".to_owned(),
        audience_claim: "for".to_owned(),
        audience: "us".to_owned(),
        ..secret_settings()
    };
    let (foreign, no_role) = ("the token is for another audience", "the token has no role");
    for (claims, expected) in [
        (json!({"for": "us", "roles": "a", "sub": "b"}), "a"),
        (json!({"for": ["them", "us"], "roles": ["a", "b"]}), "a"),
        (json!({"for": "them", "roles": "a"}), foreign),
        (json!({"aud": "us", "roles": "a"}), foreign),
        (json!({"for": "us", "sub": "b"}), no_role),
        (json!({"for": "us", "roles": ""}), no_role),
        (json!({"for": "us", "roles": [1, "a"]}), no_role),
    ] {
        assert_eq!(
            outcome(&settings, &sign(&claims)).await,
            expected,
            "{claims}"
        );
    }
}
