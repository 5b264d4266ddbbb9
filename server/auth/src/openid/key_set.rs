//! JSON Web Key Sets (RFC 7517).

use crate::jwt::decode_part;
use crate::keys::VerifyingKey;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Keys by id.
pub(crate) type KeySet = BTreeMap<String, Arc<PublishedKey>>;

pub(crate) struct PublishedKey {
    pub key: VerifyingKey,
    /// The only algorithm that the issuer uses with this key, if it names one.
    pub algorithm: Option<String>,
}

/// The RSA and EC signature keys of a key set. Other keys, secret ones above all, are left out.
pub(crate) fn parse(document: &Value) -> Option<KeySet> {
    let keys = document["keys"].as_array()?.iter();
    Some(keys.filter_map(parse_key).collect())
}

fn parse_key(key: &Value) -> Option<(String, Arc<PublishedKey>)> {
    if key["use"].as_str().is_some_and(|usage| usage != "sig") {
        return None;
    }
    let bytes = |name: &str| decode_part(key[name].as_str()?);
    let verifying = match key["kty"].as_str()? {
        "RSA" => VerifyingKey::rsa_components(&bytes("n")?, &bytes("e")?)?,
        "EC" => {
            let length = match key["crv"].as_str()? {
                "P-256" => 32,
                "P-384" => 48,
                "P-521" => 66,
                _ => return None,
            };
            let (x, y) = (pad(&bytes("x")?, length)?, pad(&bytes("y")?, length)?);
            VerifyingKey::ecdsa(&[vec![4], x, y].concat())?
        }
        _ => return None,
    };
    let published = PublishedKey {
        key: verifying,
        algorithm: key["alg"].as_str().map(str::to_owned),
    };
    Some((key["kid"].as_str()?.to_owned(), Arc::new(published)))
}

/// Gives a number exactly `length` bytes. Some issuers drop leading zeros or add a sign byte.
fn pad(number: &[u8], length: usize) -> Option<Vec<u8>> {
    let number = number.strip_prefix(&[0]).unwrap_or(number);
    let mut padded = vec![0; length.checked_sub(number.len())?];
    padded.extend_from_slice(number);
    Some(padded)
}
