//! End-to-end encryption in the format of the Java client's `MessageCryptoBc`.
//!
//! The payload is encrypted with AES-256-GCM under a random data key, and the 12-byte nonce goes
//! into `encryption_param`. The data key is encrypted with RSA-OAEP (SHA-1) or ECIES once for
//! each recipient and goes into `encryption_keys`.

use super::{EncryptionError, KeyReader, ecies};
use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::rsa::{
    KeyPair, OAEP_SHA1_MGF1SHA1, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
    PrivateDecryptingKey, PublicEncryptingKey,
};
use bytes::Bytes;
use hulse_pulsar_wire::proto::{EncryptionKeys, MessageMetadata};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(crate) const NO_KEYS: &str = "the message is encrypted, and the consumer has no keys";

const TAG_BYTES: usize = 16;

/// A producer replaces its data key, and reads the public keys again, as often as Java's does.
const DATA_KEY_LIFETIME: Duration = Duration::from_secs(4 * 3600);

/// Random nonces are safe for 2^32 messages under one key.
const DATA_KEY_USES_MAX: u32 = 1 << 31;

/// The data keys that a consumer remembers.
const CACHED_KEYS_MAX: usize = 1024;

/// The private-key operations that one message may cause, each of which takes a millisecond or more.
const ATTEMPTS_MAX: usize = 16;

impl EncryptionError {
    fn of_key(name: &str, cause: &str) -> EncryptionError {
        EncryptionError(format!("encryption key {name:?}: {cause}"))
    }
}

/// Encrypts the entries of one producer.
pub(crate) struct Encryptor {
    reader: Arc<dyn KeyReader>,
    names: Vec<String>,
    data_key: RandomizedNonceKey,
    recipients: Vec<EncryptionKeys>,
    created: Instant,
    uses: u32,
}

impl Encryptor {
    pub(crate) fn new(
        reader: Arc<dyn KeyReader>,
        names: Vec<String>,
    ) -> Result<Encryptor, EncryptionError> {
        if names.is_empty() {
            return Err(EncryptionError::new("encryption needs a key name"));
        }
        let mut secret = [0; 32];
        let data_key = aws_lc_rs::rand::fill(&mut secret)
            .and_then(|()| RandomizedNonceKey::new(&AES_256_GCM, &secret))
            .map_err(|_| EncryptionError::new("no data key could be generated"))?;
        let recipient = |name: &String| match wrap(&*reader, name, &secret) {
            Ok(wrapped) => Ok(EncryptionKeys {
                key: Some(name.clone()),
                value: Some(wrapped.into()),
                metadata: Vec::new(),
            }),
            Err(cause) => Err(EncryptionError::of_key(name, &cause)),
        };
        let recipients = names.iter().map(recipient).collect::<Result<_, _>>()?;
        Ok(Encryptor {
            reader,
            names,
            data_key,
            recipients,
            created: Instant::now(),
            uses: 0,
        })
    }

    /// Encrypts a payload, which is already compressed, and records the keys in `metadata`.
    pub(crate) fn encrypt(
        &mut self,
        metadata: &mut MessageMetadata,
        payload: &[u8],
    ) -> Result<Bytes, EncryptionError> {
        if self.uses >= DATA_KEY_USES_MAX || self.created.elapsed() >= DATA_KEY_LIFETIME {
            *self = Encryptor::new(self.reader.clone(), self.names.clone())?;
        }
        self.uses += 1;
        let mut sealed = Vec::with_capacity(payload.len() + TAG_BYTES);
        sealed.extend_from_slice(payload);
        let nonce = self
            .data_key
            .seal_in_place_append_tag(Aad::empty(), &mut sealed)
            .map_err(|_| EncryptionError::new("the payload could not be encrypted"))?;
        metadata.encryption_param = Some(Bytes::copy_from_slice(nonce.as_ref()));
        metadata.encryption_keys.clone_from(&self.recipients);
        Ok(sealed.into())
    }

    /// An upper bound on the bytes that encryption adds to the metadata and payload.
    pub(crate) fn overhead(&self) -> usize {
        const FRAMING: usize = 16;
        let size = |key: &EncryptionKeys| key.key().len() + key.value().len() + FRAMING;
        self.recipients.iter().map(size).sum::<usize>() + NONCE_LEN + FRAMING + TAG_BYTES
    }
}

/// Decrypts the entries of one consumer.
pub(crate) struct Decryptor {
    reader: Arc<dyn KeyReader>,
    /// Data keys by their encrypted form.
    data_keys: HashMap<Vec<u8>, RandomizedNonceKey>,
}

impl Decryptor {
    pub(crate) fn new(reader: Arc<dyn KeyReader>) -> Decryptor {
        Decryptor {
            reader,
            data_keys: HashMap::new(),
        }
    }

    pub(crate) fn decrypt(
        &mut self,
        metadata: &MessageMetadata,
        payload: &[u8],
    ) -> Result<Bytes, EncryptionError> {
        let nonce = Nonce::try_assume_unique_for_key(metadata.encryption_param())
            .map_err(|_| EncryptionError::new("the message has no 12-byte nonce"))?;
        let data_key = self.data_key(&metadata.encryption_keys)?;
        let mut opened = payload.to_vec();
        let length = data_key
            .open_in_place(nonce, Aad::empty(), &mut opened)
            .map_err(|_| EncryptionError::new("the encrypted payload is damaged"))?
            .len();
        opened.truncate(length);
        Ok(opened.into())
    }

    fn data_key(
        &mut self,
        recipients: &[EncryptionKeys],
    ) -> Result<&RandomizedNonceKey, EncryptionError> {
        let mut wrapped = recipients.iter().map(EncryptionKeys::value);
        if let Some(known) = wrapped.find(|wrapped| self.data_keys.contains_key(*wrapped)) {
            return Ok(&self.data_keys[known]);
        }
        let mut error = EncryptionError::new("the message names no encryption key");
        let mut attempts = 0;
        for recipient in recipients {
            let unwrapped = match self.reader.private_key(recipient.key()) {
                Ok(_) if attempts == ATTEMPTS_MAX => break,
                Ok(pem) => {
                    attempts += 1;
                    unwrap(&pem, recipient.value())
                }
                // A key that exists and fails says more than one that is missing.
                Err(_) if attempts > 0 => continue,
                Err(cause) => Err(cause.to_string()),
            };
            match unwrapped {
                Ok(key) => {
                    if self.data_keys.len() >= CACHED_KEYS_MAX {
                        self.data_keys.clear();
                    }
                    let wrapped = recipient.value().to_vec();
                    return Ok(self.data_keys.entry(wrapped).or_insert(key));
                }
                Err(cause) => error = EncryptionError::of_key(recipient.key(), &cause),
            }
        }
        Err(error)
    }
}

const UNSUPPORTED: &str =
    "neither an RSA key of 2048 to 8192 bits nor one of the curves P-256, P-384 and P-521";

fn text(pem: &[u8]) -> Result<String, String> {
    hulse_util::text_file::decode_lossy(pem).map_err(|error| format!("not PEM: {error}"))
}

fn wrap(reader: &dyn KeyReader, name: &str, secret: &[u8]) -> Result<Vec<u8>, String> {
    let pem = reader.public_key(name).map_err(|error| error.to_string())?;
    let der = SubjectPublicKeyInfoDer::from_pem_slice(text(&pem)?.as_bytes())
        .map_err(|_| "not PEM with a PUBLIC KEY section")?;
    let Ok(key) = PublicEncryptingKey::from_der(&der) else {
        return Ok(ecies::encrypt(&der, secret).ok_or(UNSUPPORTED)?);
    };
    let key = OaepPublicEncryptingKey::new(key).map_err(|_| UNSUPPORTED)?;
    let mut buffer = vec![0; key.ciphertext_size()];
    let wrapped = key.encrypt(&OAEP_SHA1_MGF1SHA1, secret, &mut buffer, None);
    Ok(wrapped.map_err(|_| UNSUPPORTED)?.to_vec())
}

const WRONG_KEY: &str = "it does not decrypt the message's data key";

fn unwrap(pem: &[u8], wrapped: &[u8]) -> Result<RandomizedNonceKey, String> {
    let der = PrivateKeyDer::from_pem_slice(text(pem)?.as_bytes())
        .map_err(|_| "not PEM with a PRIVATE KEY, RSA PRIVATE KEY or EC PRIVATE KEY section")?;
    let secret = match ecies::Private::parse(der.secret_der()) {
        Some(key) => key.decrypt(wrapped).ok_or(WRONG_KEY)?,
        None => unwrap_rsa(der, wrapped)?,
    };
    // Java runtimes with a restricted cryptography policy use 128 bits.
    let algorithm = match secret.len() {
        16 => &AES_128_GCM,
        _ => &AES_256_GCM,
    };
    Ok(RandomizedNonceKey::new(algorithm, &secret).map_err(|_| WRONG_KEY)?)
}

fn unwrap_rsa(der: PrivateKeyDer<'_>, wrapped: &[u8]) -> Result<Vec<u8>, String> {
    let key = match der {
        PrivateKeyDer::Pkcs1(der) => {
            let pair = KeyPair::from_der(der.secret_pkcs1_der()).map_err(|_| UNSUPPORTED)?;
            let pkcs8: Pkcs8V1Der<'_> = pair.as_der().map_err(|_| UNSUPPORTED)?;
            PrivateDecryptingKey::from_pkcs8(pkcs8.as_ref())
        }
        other => PrivateDecryptingKey::from_pkcs8(other.secret_der()),
    };
    let key = key.map_err(|_| UNSUPPORTED)?;
    let key = OaepPrivateDecryptingKey::new(key).map_err(|_| UNSUPPORTED)?;
    let mut buffer = vec![0; key.min_output_size()];
    let secret = key.decrypt(&OAEP_SHA1_MGF1SHA1, wrapped, &mut buffer, None);
    Ok(secret.map_err(|_| WRONG_KEY)?.to_vec())
}

#[cfg(test)]
mod tests;
