//! Encrypts a data key for an elliptic-curve key, as Bouncy Castle's `ECIES` cipher does with the Java
//! client's parameters: IEEE 1363a in DHAES mode, with KDF2 as a stream cipher and HMAC, both on SHA-1.
//!
//! The result is an ephemeral public key as an uncompressed point, the encrypted bytes and their tag.

use aws_lc_rs::agreement::{
    self, Algorithm, ECDH_P256, ECDH_P384, ECDH_P521, PrivateKey, UnparsedPublicKey,
};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA1_FOR_LEGACY_USE_ONLY};

/// Each with the size of its uncompressed points.
const CURVES: [(&Algorithm, usize); 3] = [(&ECDH_P256, 65), (&ECDH_P384, 97), (&ECDH_P521, 133)];

const MAC_KEY_BYTES: usize = 16;
const SECRET_BYTES_MAX: usize = 32;

/// What the tag covers after the encrypted bytes: the length of the encoding parameters, which are absent.
const NO_PARAMETERS: [u8; 8] = [0; 8];

pub struct Private {
    key: PrivateKey,
    curve: &'static Algorithm,
    point_bytes: usize,
}

/// `None` unless `public`, a `SubjectPublicKeyInfo`, has a point of a supported curve.
pub fn encrypt(public: &[u8], secret: &[u8]) -> Option<Vec<u8>> {
    CURVES.into_iter().find_map(|(curve, point_bytes)| {
        // The point is the last field. The library would refuse a curve that is given by its parameters,
        // as in Pulsar's manual, but it checks that the point is on the curve.
        let (head, point) = public.split_at(public.len().checked_sub(point_bytes)?);
        head.ends_with(&[point_bytes as u8 + 1, 0]).then_some(())?;
        let ephemeral = PrivateKey::generate(curve).ok()?;
        let mut sealed = ephemeral.compute_public_key().ok()?.as_ref().to_vec();
        let (mac_key, stream) = derive(&ephemeral, curve, point, &sealed)?;
        sealed.extend(secret.iter().zip(stream).map(|(byte, key)| byte ^ key));
        let tag = hmac::sign(&mac_key, &[&sealed[point_bytes..], &NO_PARAMETERS].concat());
        Some([&sealed, tag.as_ref()].concat())
    })
}

impl Private {
    /// Takes PKCS #8 or SEC 1.
    pub fn parse(der: &[u8]) -> Option<Private> {
        CURVES.into_iter().find_map(|(curve, point_bytes)| {
            let key = PrivateKey::from_private_key_der(curve, der).ok()?;
            Some(Private {
                key,
                curve,
                point_bytes,
            })
        })
    }

    pub fn decrypt(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (point, rest) = sealed.split_at_checked(self.point_bytes)?;
        let (encrypted, tag) = rest.split_at(rest.len().checked_sub(SHA1_OUTPUT_LEN)?);
        let (mac_key, stream) = derive(&self.key, self.curve, point, point)?;
        hmac::verify(&mac_key, &[encrypted, &NO_PARAMETERS].concat(), tag).ok()?;
        let secret = encrypted.iter().zip(stream).map(|(byte, key)| byte ^ key);
        (encrypted.len() <= SECRET_BYTES_MAX).then(|| secret.collect())
    }
}

/// The key of the tag, and the bytes that encrypt the secret.
fn derive(
    own: &PrivateKey,
    curve: &'static Algorithm,
    peer: &[u8],
    ephemeral: &[u8],
) -> Option<(hmac::Key, Vec<u8>)> {
    let peer = UnparsedPublicKey::new(curve, peer);
    let mut bytes = agreement::agree(own, peer, (), |shared| {
        let block = |counter: u32| {
            let input = [ephemeral, shared, &counter.to_be_bytes()].concat();
            digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
        };
        Ok(Vec::from_iter(
            (1..).flat_map(block).take(MAC_KEY_BYTES + SECRET_BYTES_MAX),
        ))
    })
    .ok()?;
    let stream = bytes.split_off(MAC_KEY_BYTES);
    Some((
        hmac::Key::new(HMAC_SHA1_FOR_LEGACY_USE_ONLY, &bytes),
        stream,
    ))
}
