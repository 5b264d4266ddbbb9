//! The keys of tokens, in the formats of `pulsar tokens`: raw secrets, PKCS #8 private keys and
//! X.509 public keys in DER. All cryptography is AWS-LC's.

use crate::SetupError;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{self, KeySize};
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair, ParsedPublicKey, UnparsedPublicKey,
    VerificationAlgorithm,
};
use aws_lc_rs::{hmac, rand};
use hulse_util::credentials::url;
use std::path::Path;

const RSA_BYTES_MIN: usize = 256;

/// A signature algorithm of RFC 7518.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Algorithm {
    family: Family,
    hash: Hash,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Hmac,
    Rsa,
    RsaPss,
    Ecdsa,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    const STRONGEST_FIRST: [Hash; 3] = [Hash::Sha512, Hash::Sha384, Hash::Sha256];

    fn select<T>(self, sha256: T, sha384: T, sha512: T) -> T {
        match self {
            Hash::Sha256 => sha256,
            Hash::Sha384 => sha384,
            Hash::Sha512 => sha512,
        }
    }

    /// The length of a digest, which is also the shortest secret.
    fn bytes(self) -> usize {
        self.select(32, 48, 64)
    }

    fn hmac_key(self, secret: &[u8]) -> hmac::Key {
        let algorithm = self.select(hmac::HMAC_SHA256, hmac::HMAC_SHA384, hmac::HMAC_SHA512);
        hmac::Key::new(algorithm, secret)
    }

    fn rsa_size(self) -> KeySize {
        self.select(KeySize::Rsa2048, KeySize::Rsa3072, KeySize::Rsa4096)
    }

    fn ecdsa_signing(self) -> &'static EcdsaSigningAlgorithm {
        self.select(
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        )
    }

    fn ecdsa(self) -> &'static dyn VerificationAlgorithm {
        self.select(
            &signature::ECDSA_P256_SHA256_FIXED,
            &signature::ECDSA_P384_SHA384_FIXED,
            &signature::ECDSA_P521_SHA512_FIXED,
        )
    }
}

impl Algorithm {
    /// Parses an upper-case name such as `RS256`. `none` is not an algorithm.
    pub fn parse(name: &str) -> Option<Algorithm> {
        let (family, bits) = name.split_at_checked(2)?;
        Some(Algorithm {
            family: match family {
                "HS" => Family::Hmac,
                "RS" => Family::Rsa,
                "PS" => Family::RsaPss,
                "ES" => Family::Ecdsa,
                _ => return None,
            },
            hash: match bits {
                "256" => Hash::Sha256,
                "384" => Hash::Sha384,
                "512" => Hash::Sha512,
                _ => return None,
            },
        })
    }

    /// The name in a token's header.
    pub fn name(self) -> String {
        let family = match self.family {
            Family::Hmac => "HS",
            Family::Rsa => "RS",
            Family::RsaPss => "PS",
            Family::Ecdsa => "ES",
        };
        format!("{family}{}", self.hash.bytes() * 8)
    }

    fn no_key_pair(self) -> SetupError {
        SetupError(format!("{} uses a secret key, not a key pair", self.name()))
    }
}

/// Reads a key as Pulsar does: from a `file:` or `data:` URL, a path, or base64.
pub fn read(location: &str) -> Result<Vec<u8>, SetupError> {
    let location = location.trim();
    if let Some(result) = url::read(location) {
        return result.map_err(|error| match url::file_path(location) {
            Some(path) => SetupError(format!("cannot read {}: {error}", path.display())),
            None => SetupError(error.to_string()),
        });
    }
    if Path::new(location).exists() {
        return hulse_util::text_file::read_bytes(location.as_ref())
            .map_err(|error| SetupError(format!("cannot read {location}: {error}")));
    }
    // The path of a missing file can be valid base64, and would be a key that is easy to guess.
    let inline = url::decode_base64(location).filter(|_| !location.starts_with('/'));
    inline.ok_or_else(|| SetupError::new("no such file; write a key itself as data:;base64,KEY"))
}

/// Generates a secret key.
pub fn generate_secret(algorithm: Algorithm) -> Result<Vec<u8>, SetupError> {
    if algorithm.family != Family::Hmac {
        let name = algorithm.name();
        return Err(SetupError(format!(
            "{name} uses a key pair, not a secret key"
        )));
    }
    let mut secret = vec![0; algorithm.hash.bytes()];
    rand::fill(&mut secret).map_err(failed)?;
    Ok(secret)
}

/// Generates a private key and its public key.
pub fn generate_pair(algorithm: Algorithm) -> Result<(Vec<u8>, Vec<u8>), SetupError> {
    let generate = || match algorithm.family {
        Family::Hmac => Ok(None),
        Family::Rsa | Family::RsaPss => {
            let pair = rsa::KeyPair::generate(algorithm.hash.rsa_size())?;
            let (private, public) = (pair.as_der()?, pair.public_key().as_der()?);
            Ok(Some((private.as_ref().to_vec(), public.as_ref().to_vec())))
        }
        Family::Ecdsa => {
            let pair = EcdsaKeyPair::generate(algorithm.hash.ecdsa_signing())?;
            let (private, public) = (pair.to_pkcs8v1()?, pair.public_key().as_der()?);
            Ok(Some((private.as_ref().to_vec(), public.as_ref().to_vec())))
        }
    };
    generate()
        .map_err(failed)?
        .ok_or_else(|| algorithm.no_key_pair())
}

fn failed(_: Unspecified) -> SetupError {
    SetupError::new("the cryptographic library failed")
}

/// The strongest hash that a secret is long enough for.
fn hash_for_secret(secret: &[u8]) -> Result<Hash, SetupError> {
    let mut hashes = Hash::STRONGEST_FIRST.into_iter();
    hashes.find(|it| it.bytes() <= secret.len()).ok_or_else(|| {
        let bytes = secret.len();
        SetupError(format!(
            "the secret key has {bytes} bytes, but needs at least 32"
        ))
    })
}

/// A key that checks signatures. It accepts only algorithms of its own kind, so a token cannot
/// have a public key used as a secret.
pub struct VerifyingKey(Verifying);

enum Verifying {
    Secret(Vec<u8>),
    Rsa(Vec<u8>),
    Ecdsa(Hash, ParsedPublicKey),
}

impl VerifyingKey {
    /// A secret of at least 32 bytes.
    pub fn secret(secret: Vec<u8>) -> Result<VerifyingKey, SetupError> {
        hash_for_secret(&secret)?;
        Ok(VerifyingKey(Verifying::Secret(secret)))
    }

    /// A public key. As in Pulsar, `algorithm` only chooses between RSA and ECDSA.
    pub fn public(der: &[u8], algorithm: Algorithm) -> Result<VerifyingKey, SetupError> {
        let (key, expected) = match algorithm.family {
            Family::Hmac => return Err(algorithm.no_key_pair()),
            Family::Rsa | Family::RsaPss => (Self::rsa(der), "an RSA key of at least 2048 bits"),
            Family::Ecdsa => (Self::ecdsa(der), "a P-256, P-384 or P-521 key"),
        };
        key.ok_or_else(|| {
            SetupError(format!(
                "{} needs {expected} as an X.509 public key in DER; `openssl pkey -pubin -outform \
                 DER` converts PEM",
                algorithm.name()
            ))
        })
    }

    fn rsa(der: &[u8]) -> Option<VerifyingKey> {
        let key = rsa::PublicKey::from_der(der).ok()?;
        let is_strong = key.modulus_len() >= RSA_BYTES_MIN;
        is_strong.then(|| VerifyingKey(Verifying::Rsa(der.to_vec())))
    }

    pub(crate) fn rsa_components(modulus: &[u8], exponent: &[u8]) -> Option<VerifyingKey> {
        // Some issuers keep the sign byte.
        let n = modulus.strip_prefix(&[0]).unwrap_or(modulus);
        let components = rsa::PublicKeyComponents { n, e: exponent };
        Self::rsa(components.as_der().ok()?.as_ref())
    }

    /// Takes DER or an uncompressed point.
    pub(crate) fn ecdsa(bytes: &[u8]) -> Option<VerifyingKey> {
        Hash::STRONGEST_FIRST.into_iter().find_map(|hash| {
            let key = ParsedPublicKey::new(hash.ecdsa(), bytes).ok()?;
            Some(VerifyingKey(Verifying::Ecdsa(hash, key)))
        })
    }

    /// Whether the signature is valid; `None` if the key is not for this algorithm.
    pub(crate) fn verify(&self, algorithm: Algorithm, message: &[u8], tag: &[u8]) -> Option<bool> {
        let hash = algorithm.hash;
        let result = match (&self.0, algorithm.family) {
            (Verifying::Secret(secret), Family::Hmac) if secret.len() >= hash.bytes() => {
                hmac::verify(&hash.hmac_key(secret), message, tag)
            }
            (Verifying::Rsa(der), Family::Rsa) => {
                let parameters = hash.select(
                    &signature::RSA_PKCS1_2048_8192_SHA256,
                    &signature::RSA_PKCS1_2048_8192_SHA384,
                    &signature::RSA_PKCS1_2048_8192_SHA512,
                );
                UnparsedPublicKey::new(parameters, der).verify(message, tag)
            }
            (Verifying::Rsa(der), Family::RsaPss) => {
                let parameters = hash.select(
                    &signature::RSA_PSS_2048_8192_SHA256,
                    &signature::RSA_PSS_2048_8192_SHA384,
                    &signature::RSA_PSS_2048_8192_SHA512,
                );
                UnparsedPublicKey::new(parameters, der).verify(message, tag)
            }
            (Verifying::Ecdsa(curve, key), Family::Ecdsa) if *curve == hash => {
                key.verify_sig(message, tag)
            }
            _ => return None,
        };
        Some(result.is_ok())
    }
}

/// A key that signs. As in Pulsar, it uses the strongest algorithm that its size allows.
pub struct SigningKey(Hash, Signing);

enum Signing {
    Secret(Vec<u8>),
    Rsa(rsa::KeyPair),
    Ecdsa(EcdsaKeyPair),
}

impl SigningKey {
    /// A secret of at least 32 bytes.
    pub fn secret(secret: Vec<u8>) -> Result<SigningKey, SetupError> {
        Ok(SigningKey(
            hash_for_secret(&secret)?,
            Signing::Secret(secret),
        ))
    }

    /// A private key. As in Pulsar, `algorithm` only chooses between RSA and ECDSA.
    pub fn private(der: &[u8], algorithm: Algorithm) -> Result<SigningKey, SetupError> {
        let mut hashes = Hash::STRONGEST_FIRST.into_iter();
        let key = match algorithm.family {
            Family::Hmac => return Err(algorithm.no_key_pair()),
            Family::Rsa | Family::RsaPss => rsa::KeyPair::from_pkcs8(der).ok().and_then(|pair| {
                let hash = hashes.find(|it| it.rsa_size().len() <= pair.public_modulus_len())?;
                Some(SigningKey(hash, Signing::Rsa(pair)))
            }),
            Family::Ecdsa => hashes.find_map(|hash| {
                let pair = EcdsaKeyPair::from_pkcs8(hash.ecdsa_signing(), der).ok()?;
                Some(SigningKey(hash, Signing::Ecdsa(pair)))
            }),
        };
        key.ok_or_else(|| {
            SetupError(format!(
                "not a private key for {} as PKCS #8 in DER; `openssl pkcs8 -topk8 -nocrypt \
                 -outform DER` converts PEM",
                algorithm.name()
            ))
        })
    }

    pub(crate) fn algorithm(&self) -> Algorithm {
        let family = match self.1 {
            Signing::Secret(_) => Family::Hmac,
            Signing::Rsa(_) => Family::Rsa,
            Signing::Ecdsa(_) => Family::Ecdsa,
        };
        Algorithm {
            family,
            hash: self.0,
        }
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SetupError> {
        let (hash, random) = (self.0, SystemRandom::new());
        match &self.1 {
            Signing::Secret(secret) => Ok(hmac::sign(&hash.hmac_key(secret), message)
                .as_ref()
                .to_vec()),
            Signing::Rsa(pair) => {
                let padding = hash.select(
                    &signature::RSA_PKCS1_SHA256,
                    &signature::RSA_PKCS1_SHA384,
                    &signature::RSA_PKCS1_SHA512,
                );
                let mut tag = vec![0; pair.public_modulus_len()];
                pair.sign(padding, &random, message, &mut tag)
                    .map_err(failed)?;
                Ok(tag)
            }
            Signing::Ecdsa(pair) => Ok(pair
                .sign(&random, message)
                .map_err(failed)?
                .as_ref()
                .to_vec()),
        }
    }
}
