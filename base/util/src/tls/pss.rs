//! The RSA-PSS signatures on certificates that rustls lacks: those with the longest possible salt,
//! as OpenSSL 3.0 makes them, and those of a key whose type is RSA-PSS. AWS-LC verifies them.
//!
//! webpki selects an algorithm by the bytes of its identifier, so each salt length is one of its own.

use aws_lc_rs::signature::{self, RsaParameters, RsaPssSaltLength, VerificationAlgorithm};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use std::sync::LazyLock;

const KEY_BITS: [u16; 4] = [2048, 3072, 4096, 8192];

/// The encoded `id-RSASSA-PSS` and `id-mgf1` of RFC 4055.
const PSS: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";
const MGF1: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x08";

/// The encoded identifier of a SHA-2 hash, without its last arc.
const SHA2: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02";

#[derive(Debug)]
struct Pss {
    key_id: AlgorithmIdentifier,
    signature_id: AlgorithmIdentifier,
    parameters: RsaParameters,
}

pub(crate) fn all() -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    static ALL: LazyLock<Vec<Pss>> = LazyLock::new(build);
    ALL.iter().map(|algorithm| algorithm as _)
}

fn build() -> Vec<Pss> {
    let mut all = Vec::new();
    for (arc, hash_bytes, base) in [
        (1, 32, signature::RSA_PSS_2048_8192_SHA256),
        (2, 48, signature::RSA_PSS_2048_8192_SHA384),
        (3, 64, signature::RSA_PSS_2048_8192_SHA512),
    ] {
        let longest = KEY_BITS.map(|bits| bits / 8 - hash_bytes - 2);
        for salt in longest.into_iter().chain([hash_bytes]) {
            // A hash's parameters are NULL or absent.
            for null in [&[5, 0][..], &[]] {
                let signature_id = identifier(&encode(0x30, &[SHA2, &[arc], null]), salt);
                let key_ids = [alg_id::RSA_ENCRYPTION, AlgorithmIdentifier::from_slice(PSS)];
                all.extend(key_ids.map(|key_id| Pss {
                    key_id,
                    signature_id,
                    parameters: base.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt)),
                }));
            }
        }
    }
    all
}

/// `id-RSASSA-PSS` with its `RSASSA-PSS-params`.
fn identifier(hash: &[u8], salt: u16) -> AlgorithmIdentifier {
    let salt = encode(2, &[&salt.to_be_bytes()[usize::from(salt < 128)..]]);
    let mask = encode(0x30, &[MGF1, hash]);
    let fields = [
        encode(0xa0, &[hash]),
        encode(0xa1, &[&mask]),
        encode(0xa2, &[&salt]),
    ];
    AlgorithmIdentifier::from_slice([PSS, &encode(0x30, &[&fields.concat()])].concat().leak())
}

/// A DER value of less than 128 bytes.
fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [vec![tag, content.len() as u8], content].concat()
}

impl SignatureVerificationAlgorithm for Pss {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let verified = self.parameters.verify_sig(key, message, signature);
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key_id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature_id
    }
}
