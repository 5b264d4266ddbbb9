//! The configuration of both brokers, and the credentials that each call is tried with.

use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;
use std::sync::LazyLock;

/// The role in `superUserRoles`.
pub const SUPERUSER: &str = "superuser";

/// A superuser that is also in `proxyRoles`.
const PROXY: &str = "proxy";

/// The key of brokers that run for one test on loopback, and the same in Base64.
const KEY: [u8; 33] = [0; 33];
const KEY_BASE64: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Who makes a call. The names are the columns of the recorded table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    None,
    /// The superuser's token, signed with another key.
    Invalid,
    /// The superuser's token, expired.
    Expired,
    /// A valid token of this role.
    Role(&'static str),
    /// The proxy, with `consumer` as the original principal.
    Proxied,
}

/// The admin of another tenant.
pub(super) const FOREIGN: Caller = Caller::Role("foreign");

/// From least to most privileged, so that denied calls find the resources unchanged.
pub(super) const CALLERS: [Caller; 10] = [
    Caller::None,
    Caller::Invalid,
    Caller::Expired,
    FOREIGN,
    // `produce` on the namespace.
    Caller::Role("producer"),
    // `produce` and `consume` on the topic alone.
    Caller::Role("topic-user"),
    // `consume` on the namespace.
    Caller::Role("consumer"),
    Caller::Proxied,
    Caller::Role("tenant-admin"),
    Caller::Role(SUPERUSER),
];

static INVALID: LazyLock<String> = LazyLock::new(|| sign(&json!({"sub": SUPERUSER}), &[1; 33]));
static EXPIRED: LazyLock<String> =
    LazyLock::new(|| sign(&json!({"sub": SUPERUSER, "exp": 1_000_000_000}), &KEY));

/// The `KEY=VALUE` settings for both brokers.
#[must_use]
pub fn settings() -> Vec<String> {
    vec![
        "authenticationEnabled=true".to_owned(),
        "authenticationProviders=org.apache.pulsar.broker.authentication.AuthenticationProviderToken".to_owned(),
        format!("tokenSecretKey=data:;base64,{KEY_BASE64}"),
        "brokerClientAuthenticationPlugin=org.apache.pulsar.client.impl.auth.AuthenticationToken".to_owned(),
        format!("brokerClientAuthenticationParameters=token:{}", token(SUPERUSER)),
        "authorizationEnabled=true".to_owned(),
        "authorizationAllowWildcardsMatching=true".to_owned(),
        format!("superUserRoles={SUPERUSER},{PROXY}"),
        format!("proxyRoles={PROXY}"),
    ]
}

/// A token of this role that is valid under [`settings`].
#[must_use]
pub fn token(role: &str) -> String {
    sign(&json!({"sub": role}), &KEY)
}

/// Like [`token`], valid for this many seconds.
#[must_use]
pub fn expiring_token(role: &str, seconds: u64) -> String {
    let expiry = jsonwebtoken::get_current_timestamp() + seconds;
    sign(&json!({"sub": role, "exp": expiry}), &KEY)
}

fn sign(claims: &serde_json::Value, key: &[u8]) -> String {
    EncodingKey::from_secret(key)
        .and_then(|key| jsonwebtoken::encode(&Header::default(), claims, &key))
        .expect("Invariant: the keys are long enough for HS256")
}

impl Caller {
    pub fn name(self) -> &'static str {
        match self {
            Caller::None => "none",
            Caller::Invalid => "invalid",
            Caller::Expired => "expired",
            Caller::Role(role) => role,
            Caller::Proxied => "proxied-consumer",
        }
    }

    pub fn token(self) -> Option<String> {
        match self {
            Caller::None => None,
            Caller::Invalid => Some(INVALID.clone()),
            Caller::Expired => Some(EXPIRED.clone()),
            Caller::Role(role) => Some(token(role)),
            Caller::Proxied => Some(token(PROXY)),
        }
    }

    pub fn original_principal(self) -> Option<&'static str> {
        (self == Caller::Proxied).then_some("consumer")
    }
}
