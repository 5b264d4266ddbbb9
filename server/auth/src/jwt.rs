//! Signed JSON Web Tokens in the compact form, and their registered claims.

use crate::keys::{Algorithm, SigningKey, VerifyingKey};
use crate::{Identity, Rejection, SetupError};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};
use std::time::Duration;

/// The size limit of a token.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

const MALFORMED: Rejection = Rejection::new("ERROR_DECODING_JWT", "the token is not a signed JWT");
const UNSUPPORTED: Rejection = Rejection::new(
    "UNSUPPORTED_ALGORITHM",
    "the token uses an unsupported algorithm or extension",
);
pub(crate) const WRONG_ALGORITHM: Rejection = Rejection::new(
    "ALGORITHM_MISMATCH",
    "the token's algorithm does not match the key",
);
pub(crate) const BAD_SIGNATURE: Rejection = Rejection::new(
    "ERROR_VERIFYING_JWT_SIGNATURE",
    "the token's signature is invalid",
);
pub(crate) const EXPIRED: Rejection = Rejection::new("EXPIRED_JWT", "the token has expired");
pub(crate) const PREMATURE: Rejection = invalid_claim("the token is not valid yet");
pub(crate) const WRONG_AUDIENCE: Rejection = invalid_claim("the token is for another audience");

pub(crate) const fn invalid_claim(text: &'static str) -> Rejection {
    Rejection::new("INVALID_JWT_CLAIM", text)
}

/// A JSON object.
pub type Object = Map<String, Value>;

/// A decoded token whose signature has not been checked.
pub struct Unverified<'a> {
    header: Object,
    claims: Object,
    signed: &'a str,
    signature: Vec<u8>,
}

/// The claims of a token that is authentic and valid now.
pub struct Verified {
    claims: Object,
    expires_at_ms: Option<u64>,
}

impl<'a> Unverified<'a> {
    /// Decodes a token, ignoring white space around it.
    pub fn decode(token: &'a str) -> Result<Unverified<'a>, Rejection> {
        let decode = || {
            let (signed, signature) = token.trim().rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            let object = |part| serde_json::from_slice::<Object>(&decode_part(part)?).ok();
            Some(Unverified {
                header: object(header)?,
                claims: object(claims)?,
                signature: decode_part(signature)?,
                signed,
            })
        };
        let is_short = token.len() <= TOKEN_BYTES_MAX;
        is_short.then(decode).flatten().ok_or(MALFORMED)
    }

    /// The header and the claims as the token spells them.
    pub fn texts(&self) -> Vec<String> {
        let parts = self.signed.split('.').filter_map(decode_part);
        parts
            .map(|it| String::from_utf8_lossy(&it).into_owned())
            .collect()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.header.get(name)?.as_str()
    }

    pub(crate) fn issuer(&self) -> Option<&str> {
        self.claims.get("iss")?.as_str()
    }

    /// Checks the signature, then `exp` and `nbf` if present, allowing clocks to differ by `leeway`.
    pub fn verify(
        self,
        key: &VerifyingKey,
        now_ms: u64,
        leeway: Duration,
    ) -> Result<Verified, Rejection> {
        let algorithm = self.header("alg").and_then(Algorithm::parse);
        let algorithm = algorithm.filter(|_| !self.header.contains_key("crit"));
        match key.verify(
            algorithm.ok_or(UNSUPPORTED)?,
            self.signed.as_bytes(),
            &self.signature,
        ) {
            None => return Err(WRONG_ALGORITHM),
            Some(false) => return Err(BAD_SIGNATURE),
            Some(true) => {}
        }
        let expires_at_ms = time_ms(&self.claims, "exp")?;
        if expires_at_ms.is_some_and(|at| add(at, leeway) <= now_ms) {
            return Err(EXPIRED);
        }
        if time_ms(&self.claims, "nbf")?.is_some_and(|at| at > add(now_ms, leeway)) {
            return Err(PREMATURE);
        }
        Ok(Verified {
            claims: self.claims,
            expires_at_ms,
        })
    }
}

impl Verified {
    /// All claims.
    pub fn claims(&self) -> &Object {
        &self.claims
    }

    /// The strings of a claim that is a string or a list.
    pub(crate) fn strings(&self, claim: &str) -> impl Iterator<Item = &str> {
        self.values(claim).iter().filter_map(Value::as_str)
    }

    fn values(&self, claim: &str) -> &[Value] {
        match self.claims.get(claim) {
            None => &[],
            Some(Value::Array(values)) => values,
            Some(value) => std::slice::from_ref(value),
        }
    }

    /// The role is the claim, or its first element.
    pub(crate) fn identity(&self, role_claim: &str) -> Result<Identity, Rejection> {
        let role = self.values(role_claim).first().and_then(Value::as_str);
        let role = role.filter(|role| !role.trim().is_empty());
        Ok(Identity {
            role: role
                .ok_or(invalid_claim("the token has no role"))?
                .to_owned(),
            expires_at_ms: self.expires_at_ms,
        })
    }
}

/// Signs `claims`. The key decides `alg` in the header.
pub fn sign(key: &SigningKey, mut header: Object, claims: Object) -> Result<String, SetupError> {
    header.insert("alg".to_owned(), key.algorithm().name().into());
    let encode = |object| URL_SAFE_NO_PAD.encode(Value::Object(object).to_string());
    let signed = format!("{}.{}", encode(header), encode(claims));
    let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())?);
    Ok(format!("{signed}.{signature}"))
}

/// Decodes base64url. Some issuers add padding.
pub(crate) fn decode_part(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()
}

/// A time claim in Unix milliseconds.
pub(crate) fn time_ms(claims: &Object, name: &str) -> Result<Option<u64>, Rejection> {
    let Some(value) = claims.get(name).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    let seconds = value.as_f64();
    let seconds = seconds.ok_or(invalid_claim("a time in the token is not a number"))?;
    // The cast saturates: a negative time is in the past.
    Ok(Some((seconds * 1000.0) as u64))
}

pub(crate) fn add(time_ms: u64, duration: Duration) -> u64 {
    time_ms.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
