//! Entry points for fuzzers: the parsers that see input before a client is authenticated. Each
//! panics on a bug. `fuzz/` runs them with libFuzzer, and the tests with seeded input.

use crate::basic::BasicProvider;
use crate::jwt::Unverified;
use crate::keys::{SigningKey, VerifyingKey};
use crate::openid::key_set;
use crate::{HttpCredentials, jwt};
use std::time::Duration;

/// A token must not verify with an unknown key. As signed claims, the input must not panic.
pub fn fuzz_token(data: &[u8]) {
    let secret = || b"a secret that the input is not signed with".to_vec();
    let (Ok(signing), Ok(key)) = (SigningKey::secret(secret()), VerifyingKey::secret(secret()))
    else {
        unreachable!("the secret is long enough");
    };
    let verify = |token: &str| Unverified::decode(token)?.verify(&key, 1 << 40, Duration::MAX);
    assert!(verify(&String::from_utf8_lossy(data)).is_err());
    if let Ok(claims) = serde_json::from_slice(data)
        && let Ok(token) = jwt::sign(&signing, jwt::Object::new(), claims)
        && let Ok(identity) = verify(&token).and_then(|token| token.identity("sub"))
    {
        assert!(!identity.role.is_empty());
    }
}

/// The input as an `Authorization` header, a query and a password, none of which is valid.
pub fn fuzz_http(data: &[u8]) {
    let Ok(passwords) = BasicProvider::parse(b"user:ab01234567890") else {
        unreachable!("the file is valid");
    };
    let text = String::from_utf8_lossy(data);
    for authorization in [Some(data), None] {
        let request = HttpCredentials {
            authorization,
            query: Some(&text),
            ..HttpCredentials::default()
        };
        assert_eq!(request.data_for("tls"), None);
        fuzz_token(&request.data_for("token").unwrap_or_default());
        let pair = request.data_for("basic").unwrap_or_else(|| data.to_vec());
        assert!(
            passwords
                .authenticate(&String::from_utf8_lossy(&pair))
                .is_err()
        );
    }
}

/// The input as an issuer's key set. No published key may accept a token signed with a secret.
pub fn fuzz_key_set(data: &[u8]) {
    let document = serde_json::from_slice(data).unwrap_or_default();
    for published in key_set::parse(&document).unwrap_or_default().values() {
        let token = Unverified::decode("eyJhbGciOiJIUzI1NiJ9.e30.AAAA");
        let verified = token.and_then(|token| token.verify(&published.key, 0, Duration::ZERO));
        assert_eq!(verified.err(), Some(jwt::WRONG_ALGORITHM));
    }
}
