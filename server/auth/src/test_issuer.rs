//! An OpenID Connect and OAuth 2.0 issuer on loopback, for tests. It signs and publishes its keys
//! with `jsonwebtoken`, which the providers do not use.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a failure fails the test"
)]

use crate::keys::{self, Algorithm};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::UNIX_EPOCH;

/// The audience of the issuer's tokens.
pub const AUDIENCE: &str = "pulsar";

/// An issuer that runs until the process ends. Its token endpoint accepts any secret, and uses the
/// client id as the subject.
#[derive(Clone)]
pub struct TestIssuer {
    url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    key: Option<(Header, EncodingKey)>,
    keys_made: u32,
    discovery: Value,
    lifetime_seconds: u64,
    requests: Vec<String>,
}

impl TestIssuer {
    /// Starts with an ES256 key. Tokens are valid for `lifetime_seconds`.
    pub fn start(lifetime_seconds: u64) -> TestIssuer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let discovery = json!({
            "issuer": url,
            "jwks_uri": format!("{url}/keys"),
            "token_endpoint": format!("{url}/token"),
        });
        let state = Arc::new(Mutex::new(State {
            discovery,
            lifetime_seconds,
            ..State::default()
        }));
        let issuer = TestIssuer { url, state };
        issuer.rotate("ES256");
        let server = issuer.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                drop(server.serve(socket));
            }
        });
        issuer
    }

    /// The issuer's URL, which is also the claim `iss`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Replaces the only key with a new one for `algorithm`.
    pub fn rotate(&self, algorithm: &str) {
        let (der, _) = keys::generate_pair(Algorithm::parse(algorithm).unwrap()).unwrap();
        let label = "PRIVATE KEY-----";
        let pem = format!(
            "-----BEGIN {label}\n{}\n-----END {label}",
            STANDARD.encode(&der)
        );
        let key = match algorithm.starts_with("ES") {
            true => EncodingKey::from_ec_der(&der),
            false => EncodingKey::from_rsa_pem(pem.as_bytes()).unwrap(),
        };
        let mut state = self.state();
        state.keys_made += 1;
        let mut header = Header::new(algorithm.parse().unwrap());
        header.kid = Some(format!("key-{}", state.keys_made));
        state.key = Some((header, key));
    }

    /// Changes a field of the discovery document.
    pub fn set_discovery(&self, name: &str, value: &str) {
        self.state().discovery[name] = value.into();
    }

    /// A token for `subject`.
    pub fn token(&self, subject: &str) -> String {
        let (now, lifetime) = (
            UNIX_EPOCH.elapsed().unwrap().as_secs(),
            self.state().lifetime_seconds,
        );
        // `exp` is rounded up, so that the token lives no shorter than `expires_in` says.
        self.sign(&json!({
            "iss": self.url, "aud": AUDIENCE, "sub": subject, "iat": now, "exp": now + lifetime + 1,
        }))
    }

    /// A token with exactly these claims.
    pub fn sign(&self, claims: &Value) -> String {
        let state = self.state();
        let (header, key) = state.key.as_ref().unwrap();
        jsonwebtoken::encode(header, claims, key).unwrap()
    }

    /// The published key set.
    pub fn key_set(&self) -> Value {
        let state = self.state();
        let (header, key) = state.key.as_ref().unwrap();
        let mut key = Jwk::from_encoding_key(key, header.alg).unwrap();
        key.common.key_id = header.kid.clone();
        json!({ "keys": [{ "kty": "oct", "kid": "secret", "k": "AAAA" }, key] })
    }

    /// The number of requests so far whose path starts with `prefix`.
    pub fn requests(&self, prefix: &str) -> usize {
        let state = self.state();
        state
            .requests
            .iter()
            .filter(|it| it.starts_with(prefix))
            .count()
    }

    fn serve(&self, socket: TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(socket);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| {
            line.to_lowercase()
                .strip_prefix("content-length: ")?
                .parse()
                .ok()
        });
        let mut form = String::new();
        reader
            .by_ref()
            .take(length.unwrap_or(0))
            .read_to_string(&mut form)?;
        let path = head
            .first()
            .and_then(|line| line.split(' ').nth(1))
            .unwrap_or_default();
        self.state().requests.push(path.to_owned());
        let is_credential = |line: &String| line.to_lowercase().starts_with("authorization:");
        let (status, body) = match path {
            // The broker has no credentials for an issuer.
            _ if path != "/token" && head.iter().any(is_credential) => {
                ("400 Bad Request", Value::Null)
            }
            "/.well-known/openid-configuration" => ("200 OK", self.state().discovery.clone()),
            "/keys" => ("200 OK", self.key_set()),
            "/large" => (
                "200 OK",
                json!({ "keys": [], "padding": " ".repeat(1 << 20) }),
            ),
            "/moved" => ("302 Found\r\nLocation: /keys", Value::Null),
            "/token" => {
                let id = form.split('&').find_map(|it| it.strip_prefix("client_id="));
                let (token, lifetime) = (
                    self.token(id.unwrap_or_default()),
                    self.state().lifetime_seconds,
                );
                (
                    "200 OK",
                    json!({ "access_token": token, "token_type": "Bearer", "expires_in": lifetime }),
                )
            }
            _ => ("404 Not Found", Value::Null),
        };
        let body = body.to_string();
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{body}",
            body.len()
        );
        reader.get_mut().write_all(response.as_bytes())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}
