//! `AuthenticationProviderBasic`: passwords checked against an htpasswd file. As in Pulsar, the
//! hashes are Apache's MD5 (`htpasswd -m`) and crypt (`htpasswd -d`).

use crate::{Identity, Rejection, SetupError};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use crypt3_rs::crypt::{apr1, unix};
use std::collections::BTreeMap;

/// htpasswd's limit. The cost of a hash grows with the password's length.
const PASSWORD_BYTES_MAX: usize = 255;

const WRONG: &str = "unknown user or invalid password";

pub(crate) struct BasicProvider {
    hashes: BTreeMap<String, String>,
}

impl BasicProvider {
    pub fn parse(file: &[u8]) -> Result<BasicProvider, SetupError> {
        let mut hashes = BTreeMap::new();
        let text = hulse_util::text_file::decode_lossy(file);
        let text = text.map_err(|error| SetupError(error.to_string()))?;
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let entry = line.split_once(':').filter(|(user, _)| !user.is_empty());
            let Some((user, hash)) = entry else {
                return Err(SetupError(format!("line {number} is not USER:HASH")));
            };
            if user.contains(char::REPLACEMENT_CHARACTER) {
                tracing::warn!("basicAuthConf: {}", hulse_util::text_file::not_utf8(number));
                continue;
            }
            let is_crypt = hash.len() == 13 && !hash.starts_with('$');
            if hash.is_ascii() && (hash.starts_with("$apr1$") || is_crypt) {
                hashes.insert(user.to_owned(), hash.to_owned());
            } else {
                hashes.remove(user);
                tracing::warn!(
                    "basicAuthConf: the user in line {number} cannot log in, because the hash is \
                     not supported; create it with `htpasswd -m`"
                );
            }
        }
        Ok(BasicProvider { hashes })
    }

    /// Checks `user:password`.
    pub fn authenticate(&self, pair: &str) -> Result<Identity, Rejection> {
        let pair = pair.split_once(':');
        let Some((user, password)) = pair.filter(|(_, it)| it.len() <= PASSWORD_BYTES_MAX) else {
            let text = "expected USER:PASSWORD with a password of at most 255 bytes";
            return Err(Rejection::new("INVALID_AUTH_DATA", text));
        };
        let own = self.hashes.get(user);
        // An unknown user takes as long as a known one.
        let hash = own.or_else(|| self.hashes.values().next());
        match (own, hash.is_some_and(|hash| matches(password, hash))) {
            (Some(_), true) => Ok(Identity::permanent(user)),
            (Some(_), false) => Err(Rejection::new("INVALID_TOKEN", WRONG)),
            (None, _) => Err(Rejection::new("INVALID_AUTH_DATA", WRONG)),
        }
    }
}

#[expect(
    deprecated,
    reason = "the library's `verify` does not compare in constant time"
)]
fn matches(password: &str, hash: &str) -> bool {
    let computed = match hash.starts_with('$') {
        true => apr1::hash_with(hash, password),
        false => unix::hash_with(hash, password),
    };
    computed
        .is_ok_and(|it| verify_slices_are_equal(it.as_str().as_bytes(), hash.as_bytes()).is_ok())
}
